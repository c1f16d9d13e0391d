/* Runs seeds, each in a process of its own: a crash or a hang of one is one failed seed.
 *
 *   simulator run            seeds FIRST.. (environment, default 1), SEEDS of them (default 100)
 *   simulator seed N         one seed, with its trace; FAULT=NAME switches a deliberate fault on
 *   simulator faults         searches a catching seed for each deliberate fault, or FAULT, at most SEEDS (default 1000)
 *   simulator recorded       the same, but tries the recorded seed of each fault first
 *   simulator check          the short form: same seed same trace, SEEDS seeds, each fault from its recorded seed
 *   simulator full           the same with more seeds
 *
 * Each command covers all scenarios unless SCENARIO names one. `seed` defaults to `servers`.
 */
#include <errno.h>
#include <ftw.h>
#include <inttypes.h>
#include <malloc.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/fault.h"
#include "base/mem.h"
#include "model/commands.h"
#include "sim.h"

#define SEED_CPU_S 120  /* of processor time: a seed that takes more hangs, however busy the machine is */
#define SEED_WALL_S 600 /* of any: it waits for what never comes, a lock say, and takes none */
#define WORKERS_MAX 16
#define VARIANTS_TRIED 40

static const struct sim_scenario *const scenarios[] = { &servers_scenario, &brokers_scenario, &workers_scenario };
static const struct sim_scenario *scenario;

const char *sim_active_fault;

bool sim_fault(const char *name)
{
	return sim_active_fault && strcmp(sim_active_fault, name) == 0;
}

static pid_t run_id; /* of the process that hands out seeds: lives longer than all their directories */

void sim_root(uint64_t seed, char *out, size_t cap)
{
	const char *tmp = access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp";
	snprintf(out, cap, "%s/veena-sim-%d-%" PRIu64, tmp, (int)run_id, seed);
}

static int remove_one(const char *path, const struct stat *st, int type, struct FTW *where)
{
	(void)st;
	(void)type;
	(void)where;
	return remove(path);
}

static void remove_tree(uint64_t seed)
{
	char root[256];
	sim_root(seed, root, sizeof(root));
	if (nftw(root, remove_one, 16, FTW_DEPTH | FTW_PHYS) != 0 && errno != ENOENT)
		fprintf(stderr, "sim: could not remove %s: %s\n", root, strerror(errno));
}

/* What a child tells its parent through a pipe. */
struct verdict {
	bool failed;
	uint64_t hash;
	char why[512];
	bool applied_types[256];
	uint8_t coverage[SVC_OP_END];
};

static int run_child(uint64_t seed, const char *fault, int out)
{
	setrlimit(RLIMIT_CPU, &(struct rlimit){ SEED_CPU_S, SEED_CPU_S + 1 });
	alarm(SEED_WALL_S);
	remove_tree(seed); /* of an earlier run of this number */
	sim_active_fault = fault;
	world_run(scenario, seed, false);
	struct verdict v = { .failed = w.failed, .hash = w.trace_hash };
	snprintf(v.why, sizeof(v.why), "%s", w.failure);
	memcpy(v.applied_types, w.applied_types, sizeof(v.applied_types));
	memcpy(v.coverage, w.coverage, sizeof(v.coverage));
	const ssize_t n = write(out, &v, sizeof(v));
	_exit(n == (ssize_t)sizeof(v) ? 0 : 1);
}

static unsigned applied_types[256]; /* in so many seeds so far */
static uint8_t coverage[SVC_OP_END];

struct worker {
	pid_t pid;
	uint64_t seed;
	int in;
};

static void spawn(struct worker *k, uint64_t seed, const char *fault)
{
	int ends[2];
	if (pipe(ends) != 0) {
		perror("sim: pipe");
		exit(1);
	}
	fflush(stdout);
	k->seed = seed;
	k->in = ends[0];
	k->pid = fork();
	if (k->pid == 0) {
		if (fault && !freopen("/dev/null", "w", stderr)) /* a fault may end in an assertion: expected noise */
			_exit(1);
		run_child(seed, fault, ends[1]);
	}
	close(ends[1]);
}

static struct verdict collect(struct worker *k)
{
	struct verdict v = { .failed = true };
	const ssize_t n = read(k->in, &v, sizeof(v));
	int status = 0;
	while (waitpid(k->pid, &status, 0) < 0 && errno == EINTR)
		;
	close(k->in);
	if (n != (ssize_t)sizeof(v)) {
		v.failed = true;
		if (WIFSIGNALED(status))
			snprintf(v.why, sizeof(v.why), "died of signal %d (%s)", WTERMSIG(status),
			         strsignal(WTERMSIG(status)));
		else
			snprintf(v.why, sizeof(v.why), "ended with status %d", WEXITSTATUS(status));
	}
	for (size_t i = 0; i < ARRAY_LEN(applied_types); i++)
		applied_types[i] += v.applied_types[i];
	for (size_t i = 0; i < ARRAY_LEN(coverage); i++)
		coverage[i] |= v.coverage[i];
	remove_tree(k->seed);
	k->pid = 0;
	return v;
}

/* One that has something to say; NULL when none is at work. */
static struct worker *wait_any(struct worker *workers, size_t count)
{
	struct pollfd fds[WORKERS_MAX];
	size_t busy = 0;
	for (size_t i = 0; i < count; i++) {
		fds[i] = (struct pollfd){ .fd = workers[i].pid ? workers[i].in : -1, .events = POLLIN };
		busy += workers[i].pid != 0;
	}
	while (busy && poll(fds, count, -1) < 0 && errno == EINTR)
		;
	for (size_t i = 0; busy && i < count; i++) {
		if (fds[i].revents)
			return &workers[i];
	}
	return NULL;
}

static size_t worker_count(void)
{
	const char *wanted = getenv("WORKERS");
	const long cores = wanted && *wanted ? strtol(wanted, NULL, 10) : sysconf(_SC_NPROCESSORS_ONLN);
	return cores < 1 ? 1 : cores > WORKERS_MAX ? WORKERS_MAX : (size_t)cores;
}

/* Runs seeds first..first+count-1; stops at the first failure if told to. Returns failures; *failing gets a seed. */
static uint64_t run_seeds(uint64_t first, uint64_t count, const char *fault, bool stop, uint64_t *ran,
                          uint64_t *failing, struct verdict *why)
{
	struct worker workers[WORKERS_MAX] = { 0 };
	const size_t worker_max = worker_count();
	uint64_t next = first;
	uint64_t failures = 0;
	*ran = 0;
	for (;;) {
		for (size_t i = 0; i < worker_max; i++) {
			if (!workers[i].pid && next < first + count && !(stop && failures))
				spawn(&workers[i], next++, fault);
		}
		struct worker *k = wait_any(workers, worker_max);
		if (!k)
			return failures;
		const uint64_t seed = k->seed;
		const struct verdict v = collect(k);
		++*ran;
		if (!v.failed)
			continue;
		if (failures++ == 0) {
			*failing = seed;
			*why = v;
		}
		if (!stop)
			printf("seed %" PRIu64 ": %s\n  replay: make sim-seed SCENARIO=%s SEED=%" PRIu64 "\n", seed,
			       v.why, scenario->name, seed);
	}
}

static uint64_t number_from(const char *name, uint64_t otherwise)
{
	const char *text = getenv(name);
	return text && *text ? strtoull(text, NULL, 10) : otherwise;
}

static const char *text_from(const char *name)
{
	const char *text = getenv(name);
	return text && *text ? text : NULL;
}

/* What all parts of a run passed and failed. */
struct tally {
	uint64_t passed;
	uint64_t failed;
};

static void run_range(uint64_t first, uint64_t count, struct tally *t)
{
	uint64_t ran;
	uint64_t failing;
	struct verdict why;
	printf("sim: %s, seeds %" PRIu64 "..%" PRIu64 "\n", scenario->name, first, first + count - 1);
	const uint64_t failures = run_seeds(first, count, NULL, false, &ran, &failing, &why);
	t->passed += ran - failures;
	t->failed += failures;
}

static bool lacks_type(void)
{
#define TYPE(name, number, text, tag, type) || !applied_types[number]
	return false COMMAND_MAP(TYPE);
#undef TYPE
}

/* An entry type that no seed applied was not tried: command_random.h says what to do about it. Some types are applied
 * in few seeds, so further ones run until each has been. */
static void check_types(struct tally *t)
{
	size_t missing = 0;
	unsigned rarest = CMD_TOPIC_CREATE;
	scenario = &servers_scenario;
	for (uint64_t more = 0; more < 400 && lacks_type(); more += 10)
		run_range(scenario->full_seeds + 1 + more, 10, t);
#define TYPE(name, number, text, tag, type)                                                                            \
	rarest = applied_types[number] < applied_types[rarest] ? (number) : rarest;                                    \
	if (!applied_types[number]) {                                                                                  \
		printf("sim: CMD_" #name " was never applied: see tests/support/command_random.h\n");                  \
		missing++;                                                                                             \
	}
	COMMAND_MAP(TYPE)
#undef TYPE
	printf("sim: the rarest entry type is %u, applied in %u seeds\n", rarest, applied_types[rarest]);
	t->passed += missing == 0;
	t->failed += missing;
}

static int close_tally(const struct tally *t)
{
	printf("%" PRIu64 " passed, %" PRIu64 " failed\n", t->passed, t->failed);
	return t->failed || !t->passed ? 1 : 0;
}

static int run_one(uint64_t seed, const char *fault, bool verbose)
{
	remove_tree(seed);
	sim_active_fault = fault;
	world_run(scenario, seed, verbose);
	if (verbose && w.failed)
		printf("FAILED: %s\n", w.failure);
	printf("seed %" PRIu64 " %s hash %016" PRIx64 "\n", seed, w.failed ? "failed" : "passed", w.trace_hash);
	remove_tree(seed);
	return w.failed ? 1 : 0;
}

/* Searches a seed that catches the fault, the recorded one and its variants first. */
static bool catch_fault(const char *fault, uint64_t recorded, uint64_t limit)
{
	uint64_t ran = 0;
	uint64_t seed = 0;
	struct verdict why = { 0 };
	uint64_t caught = recorded ? run_seeds(recorded, 1, fault, true, &ran, &seed, &why) : 0;
	for (uint64_t i = 1; i < VARIANTS_TRIED && !caught && recorded && scenario->has_variants; i++)
		caught = run_seeds(recorded + i * SIM_VARIANT_STEP, 1, fault, true, &ran, &seed, &why);
	if (!caught)
		caught = run_seeds(recorded ? 1 : number_from("FIRST", 1), limit, fault, true, &ran, &seed, &why);
	if (caught && seed != recorded && run_seeds(seed, 1, NULL, true, &(uint64_t){ 0 }, &seed, &why)) {
		printf("UNPROVEN %s: seed %" PRIu64 " also fails without it: %s\n", fault, seed, why.why);
		return false;
	}
	if (caught)
		printf("caught %s seed %" PRIu64 " after %" PRIu64 " seeds: %s\n", fault, seed, ran, why.why);
	else
		printf("SURVIVED %s: %" PRIu64 " seeds did not catch it\n", fault, ran);
	fflush(stdout);
	return caught > 0;
}

static void run_faults(bool anew, struct tally *t)
{
	const uint64_t limit = anew ? number_from("SEEDS", 1000) : 1000;
	const struct sim_known_fault *faults = scenario->faults;
	const char *only = text_from("FAULT");
	for (size_t i = 0; i < scenario->fault_count; i++) {
		if (only && strcmp(only, faults[i].name) != 0)
			continue;
		if (catch_fault(faults[i].name, anew ? 0 : faults[i].seed, limit))
			t->passed++;
		else
			t->failed++;
	}
}

/* The same seed twice, in two processes, gives the same trace. */
static void run_twice(uint64_t seed, struct tally *t)
{
	struct worker k = { 0 };
	spawn(&k, seed, NULL);
	const struct verdict a = collect(&k);
	spawn(&k, seed, NULL);
	const struct verdict b = collect(&k);
	const bool same = a.hash == b.hash && a.hash != 0;
	printf("sim: seed %" PRIu64 " twice: %016" PRIx64 " %016" PRIx64 " %s\n", seed, a.hash, b.hash,
	       same ? "same" : "DIFFERENT");
	t->passed += same;
	t->failed += !same;
}

/* SCENARIO selects a scenario, and FAULT the one that lists the fault. */
static bool is_selected(void)
{
	const char *name = text_from("SCENARIO"), *fault = text_from("FAULT");
	bool has_fault = !fault;
	for (size_t i = 0; i < scenario->fault_count && !has_fault; i++)
		has_fault = strcmp(fault, scenario->faults[i].name) == 0;
	return has_fault && (!name || strcmp(name, scenario->name) == 0);
}

static void run_verb(const char *verb, struct tally *t)
{
	const uint64_t first = number_from("FIRST", 1);
	const bool full = strcmp(verb, "full") == 0;
	if (strcmp(verb, "run") == 0) {
		run_range(first, number_from("SEEDS", 100), t);
	} else if (strcmp(verb, "faults") == 0) {
		run_faults(true, t);
	} else if (strcmp(verb, "recorded") == 0) {
		run_faults(false, t);
	} else if (full || strcmp(verb, "check") == 0) {
		for (uint64_t seed = 1; seed <= 5; seed++)
			run_twice(seed, t);
		run_range(first, number_from("SEEDS", full ? scenario->full_seeds : scenario->short_seeds), t);
		if (scenario->check_coverage) {
			const size_t missing = scenario->check_coverage(coverage);
			t->passed += missing == 0;
			t->failed += missing;
		}
		run_faults(false, t);
	}
}

int main(int argc, char **argv)
{
	const char *verb = argc > 1 ? argv[1] : "run";
	struct tally t = { 0 };
	run_id = getpid();
	/* The MiB of a list of changes come zeroed as they are touched; LMDB's 2 MiB for each entry stay in the
	 * heap. */
	mallopt(M_MMAP_THRESHOLD, 4 << 20);
	mallopt(M_TRIM_THRESHOLD, 1 << 30);
	for (size_t i = 0; i < ARRAY_LEN(scenarios); i++) {
		scenario = scenarios[i];
		if (!is_selected())
			continue;
		if (strcmp(verb, "seed") == 0 && argc > 2)
			return run_one(strtoull(argv[2], NULL, 10), text_from("FAULT"), true);
		run_verb(verb, &t);
	}
	if ((strcmp(verb, "check") == 0 || strcmp(verb, "full") == 0) && !text_from("SCENARIO") && !text_from("FAULT"))
		check_types(&t);
	if (t.passed + t.failed > 0)
		return close_tally(&t);
	fprintf(stderr, "usage: [SCENARIO=servers|brokers|workers] [FAULT=NAME] simulator run | seed N | faults | "
	                "recorded | check | full\n");
	return 2;
}
