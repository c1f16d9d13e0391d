/* Replication as docs/brokers/README.md wants it of a partition's leader, run against the service and the real log:
 * members die, pause and come back, messages are late or lost, leaders change hands, copies come and go.
 *
 * The cluster is one process and one seed. Five brokers keep a log each, believe what they heard last, and append,
 * copy, report and acknowledge in an order drawn from the seed. What is checked after every step:
 *
 *   - a partition has at most one leader in an epoch, and epochs only grow;
 *   - a new leader was in sync;
 *   - every copy that the log says is in sync has every record that was ever acknowledged.
 *
 * Each of that page's rules is also broken on purpose, and then some seed must lose a record; what a late report does
 * in a session that goes on is in test_service_copies.c. REPLICATION_SEEDS=n runs so many (default 2000; the sanitized
 * build runs few, and looks for other things). */
#include "base/mem.h"
#include "base/rand.h"
#include "fsm/partitions/assignments.h"
#include "fsm/reader.h"
#include "tests/support/service_world.h"

#define BROKERS 5
#define RECORDS 400
#define STEPS 1000
#define LAG 4
#define EPOCHS 400

enum flaw {
	FLAW_NONE,
	FLAW_ASKED,    /* 1: what was reported as past the high watermark does not count yet */
	FLAW_REMOVAL,  /* 2: a copy that lags stops counting with the report */
	FLAW_TRUNCATE, /* 3: the end of a copy counts before it cut off what the leader lacks */
	FLAW_START,    /* 3: a new leader reports the high watermark that it happens to know */
	FLAW_COUNT
};

/* ---- brokers ---- */

struct broker {
	bool up, paused;
	char session[24];
	unsigned sessions;
	uint32_t log[RECORDS]; /* records by offset; each has a number of its own */
	size_t end;
	/* what it believes, from watch */
	uint64_t epoch;
	int leader;  /* -1: nobody */
	bool is_cut; /* in this epoch: the leader has all that it has */
	/* while it leads */
	uint64_t acked, start; /* start: the end its log had when it began */
	bool is_told;          /* who is in sync */
	raft_index told_at;
	unsigned in_sync, asked; /* sets, a bit each */
	uint64_t ends[BROKERS];
	unsigned heard;        /* whose ends were heard in this epoch */
	struct message *waits; /* its report that is under way */
	bool must_register;
};

/* A report on its way, or its answer. */
struct message {
	struct message *next;
	int from;
	uint64_t epoch;
	char body[512], session[24];
	struct svc_request rq;
	struct answered answer;
	bool is_sent; /* the service has it */
};

static struct {
	struct rand rand;
	enum flaw flaw;
	unsigned seed;
	char topic[32], id[17];
	struct broker brokers[BROKERS];
	struct message *messages;
	uint32_t next_record;
	uint32_t acked[RECORDS]; /* by offset */
	size_t acked_count;
	int leaders[EPOCHS]; /* by epoch; -1: none yet */
	uint64_t epoch;
	unsigned in_sync; /* a bit each, when last looked at */
	struct fsm_reader reader;
	char lost[256]; /* what went wrong; "" = nothing */
	unsigned long acknowledged, elections;
} sim;

static unsigned draw(unsigned n)
{
	return (unsigned)rand_below(&sim.rand, n);
}

static void lose(const char *what, int who)
{
	if (!sim.lost[0])
		snprintf(sim.lost, sizeof(sim.lost), "seed %u: %s (b%d)", sim.seed, what, who);
}

/* ---- the state that counts ---- */

struct row {
	struct fsm_owner owner;
	struct fsm_replicas set;
	const struct fsm_members *members;
};

static int number_of(struct str id)
{
	return id.len == 2 ? id.p[1] - '0' : -1;
}

static struct str name_of(int broker)
{
	static const char names[] = "b0b1b2b3b4";

	return (struct str){ names + 2 * (size_t)broker, 2 };
}

/* Borrowed until the next call. */
static struct row read_row(void)
{
	struct fsm_topic t;
	struct store_txn *txn;
	struct row r;
	struct err e;

	assert_int_equal(fsm_read(&sim.reader, &txn, &e), 0);
	assert_int_equal(fsm_reader_members(&sim.reader, &r.members, &e), 0);
	assert_int_equal(fsm_get_topic(txn, str_of(sim.topic), &t), 0);
	assert_int_equal(fsm_get_replicas(txn, t.name, 0, &r.set), 0);
	fsm_topic_owner(&t, 0, &r.owner);
	return r;
}

static bool is_alive(const struct row *r, int broker)
{
	const struct fsm_member *m = fsm_members_find(r->members, name_of(broker));

	return m && m->alive;
}

/* After each change of the state, and each acknowledgement. */
static void check(void)
{
	const struct row r = read_row();
	const int leader = number_of(r.owner.owner);

	if (r.set.epoch < sim.epoch)
		lose("an epoch went back", leader);
	if (r.set.epoch > sim.epoch && leader >= 0 && !(sim.in_sync & 1u << leader))
		lose("a new leader was not in sync", leader);
	sim.epoch = r.set.epoch;
	assert_true(sim.epoch < EPOCHS);
	if (leader >= 0 && sim.leaders[sim.epoch] >= 0 && sim.leaders[sim.epoch] != leader)
		lose("two leaders in one epoch", leader);
	if (leader >= 0)
		sim.leaders[sim.epoch] = leader;
	sim.in_sync = 0;
	for (size_t i = 0; i < r.set.count; i++) {
		const int who = number_of(r.set.items[i].id);
		const struct broker *b = &sim.brokers[who];

		sim.in_sync |= r.set.items[i].in_sync ? 1u << who : 0;
		if (r.set.items[i].in_sync &&
		    (b->end < sim.acked_count || memcmp(b->log, sim.acked, sim.acked_count * sizeof(*sim.acked)) != 0))
			lose("a copy in sync lacks an acknowledged record", who);
	}
}

/* ---- what a broker does ---- */

static void begin_to_lead(struct broker *b)
{
	b->start = b->end;
	b->acked = 0;
	b->is_told = false;
	b->told_at = 0;
	b->in_sync = b->asked = b->heard = 0;
	b->waits = NULL;
}

/* Watch tells it how the partition stands. */
static void look(int who)
{
	struct broker *b = &sim.brokers[who];
	const struct row r = read_row();
	const int leader = number_of(r.owner.owner);

	if (r.set.epoch == b->epoch && leader == b->leader)
		return;
	b->is_cut = r.set.epoch == b->epoch && b->is_cut;
	if (leader == who && r.set.epoch != b->epoch)
		begin_to_lead(b);
	b->epoch = r.set.epoch;
	b->leader = leader;
}

static void append(int who)
{
	struct broker *b = &sim.brokers[who];

	if (b->leader == who && b->end < RECORDS)
		b->log[b->end++] = sim.next_record++;
}

/* It says how far it is, and gets what comes next. */
static void copy(int who)
{
	struct broker *b = &sim.brokers[who];
	struct broker *from = b->leader >= 0 ? &sim.brokers[b->leader] : NULL;
	size_t same = 0;

	if (!from || b->leader == who || !from->up || from->paused || from->epoch != b->epoch ||
	    from->leader != b->leader)
		return;
	while (same < b->end && same < from->end && b->log[same] == from->log[same])
		same++;
	if (sim.flaw == FLAW_TRUNCATE && !b->is_cut) {
		from->ends[who] = b->end < from->end ? b->end : from->end;
		from->heard |= 1u << who;
	}
	b->end = b->is_cut ? b->end : same;
	b->is_cut = true;
	if (sim.flaw != FLAW_TRUNCATE || b->end > from->ends[who])
		from->ends[who] = b->end;
	from->heard |= 1u << who;
	for (unsigned n = draw(5); n > 0 && b->end < from->end; n--) {
		b->log[b->end] = from->log[b->end];
		b->end++;
	}
}

static void acknowledge(int who)
{
	struct broker *b = &sim.brokers[who];
	uint64_t least = b->end;

	if (b->leader != who || !b->is_told)
		return;
	for (int i = 0; i < BROKERS; i++) {
		const uint64_t end = b->heard & 1u << i ? b->ends[i] : 0;

		if (i != who && (b->in_sync | b->asked) & 1u << i && end < least)
			least = end;
	}
	for (; b->acked < least; b->acked++) {
		if (b->acked < sim.acked_count && sim.acked[b->acked] != b->log[b->acked])
			lose("two records were acknowledged at one offset", who);
		if (b->acked < sim.acked_count)
			continue;
		sim.acked[sim.acked_count++] = b->log[b->acked];
		sim.acknowledged++;
	}
	check();
}

static void take_part(int who)
{
	struct broker *b = &sim.brokers[who];

	snprintf(b->session, sizeof(b->session), "b%d:%08x%08x", who, sim.seed, ++b->sessions);

	const struct cmd_member_register c = {
		.id = name_of(who), .addr = S("h:1"), .store_id = S(""), .session = str_of(b->session + 3), .at = 1
	};

	assert_int_equal(apply_command(CMD_MEMBER_REGISTER, &c), 0);
	b->must_register = false;
}

/* ---- reports ---- */

static void report(int who)
{
	struct broker *b = &sim.brokers[who];
	const int about = (int)draw(BROKERS);
	const uint64_t acked = sim.flaw == FLAW_START || b->acked > b->start ? b->acked : b->start;

	if (b->leader != who || b->waits || about == who || !(b->heard & 1u << about))
		return;
	if (b->must_register) {
		take_part(who);
		return;
	}

	struct message *m = mem_zalloc(sizeof(*m));

	m->from = who;
	m->epoch = b->epoch;
	snprintf(m->session, sizeof(m->session), "%s", b->session);
	snprintf(m->body, sizeof(m->body),
	         "{\"reports\":[{\"topic\":\"%s\",\"topic_id\":\"%s\",\"partition\":0,\"leader_epoch\":%llu,"
	         "\"replica\":\"b%d\","
	         "\"leo\":%llu,\"leader_leo\":%llu,\"high_watermark\":%llu}]}",
	         sim.topic, sim.id, (unsigned long long)b->epoch, about, (unsigned long long)b->ends[about],
	         (unsigned long long)b->end, (unsigned long long)acked);
	m->next = sim.messages;
	sim.messages = m;
	b->waits = m;
	if (b->ends[about] >= acked && sim.flaw != FLAW_ASKED)
		b->asked |= 1u << about;
	if (sim.flaw == FLAW_REMOVAL && b->ends[about] + LAG < b->end)
		b->in_sync &= ~(1u << about);
}

static void take_answer(struct broker *b, const struct message *m)
{
	const char *set = strstr(m->answer.body, "\"in_sync\":");

	b->waits = NULL;
	if (b->epoch != m->epoch || m->answer.status != 200 || !set || m->answer.index < b->told_at) {
		b->must_register = m->answer.status == 503 || m->answer.status == 409;
		return;
	}
	b->in_sync = b->asked = 0;
	for (int i = 0; i < BROKERS; i++) {
		char id[16];

		snprintf(id, sizeof(id), "\"b%d\"", i);
		b->in_sync |= strstr(set, id) ? 1u << i : 0;
	}
	b->is_told = true;
	b->told_at = m->answer.index;
}

/* Any message goes on: to the service, or as answer to its sender, who may not wait any more. */
static void deliver(void)
{
	struct message **at = &sim.messages;
	unsigned count = 0;

	for (const struct message *m = sim.messages; m; m = m->next)
		count++;
	for (unsigned n = count ? draw(count) : 0; n > 0; n--)
		at = &(*at)->next;

	struct message *m = *at;

	if (!m || (m->is_sent && m->answer.count == 0))
		return;
	if (!m->is_sent) {
		m->is_sent = true;
		m->rq = request_of(SVC_REPLICAS_FETCH, NULL, m->body);
		m->rq.session = str_of(m->session);
		svc_run(world.svc[0], &m->rq, on_done, &m->answer);
		return;
	}

	struct broker *b = &sim.brokers[m->from];

	if (b->waits == m && b->up)
		take_answer(b, m);
	*at = m->next;
	mem_free(m);
}

/* It does not wait for the answer any more, and does not know what came of its report. */
static void give_up(int who)
{
	struct broker *b = &sim.brokers[who];

	if (!b->waits)
		return;
	b->waits = NULL;
	b->must_register = true;
}

/* The metadata leader goes on with what waits there. */
static void go_on(void)
{
	if (world.read_count > 0 && (world.proposal_count == 0 || draw(2) == 0))
		answer_read(0, world.index);
	else if (world.proposal_count > 0)
		commit_one();
	check();
}

/* ---- what the control plane does ---- */

static void change_leader(void)
{
	const struct row r = read_row();
	const int old = number_of(r.owner.owner);
	struct cmd_leader_change c = {
		.topic = str_of(sim.topic), .expect_id = str_of(sim.id), .expect_epoch = r.set.epoch, .reason = S("")
	};
	const struct fsm_replica *heir = &r.set.items[draw((unsigned)r.set.count)];

	if (old >= 0 && sim.brokers[old].up && !sim.brokers[old].paused && draw(3) != 0)
		return; /* it does its work; now and then it hands over */
	c.leader = heir->id;
	if (!heir->in_sync && number_of(heir->id) != old)
		assert_int_equal(apply_command(CMD_LEADER_CHANGE, &c), FSM_NOT_IN_SYNC); /* whoever asks */
	if (!heir->in_sync || !is_alive(&r, number_of(heir->id)) || number_of(heir->id) == old) {
		if (old < 0 || is_alive(&r, old))
			return;
		c.leader = S("");
	}
	assert_int_equal(apply_command(CMD_LEADER_CHANGE, &c), 0);
	sim.elections += c.leader.len > 0;
	check();
}

static void change_copies(void)
{
	const struct row r = read_row();
	const int more = (int)draw(BROKERS);
	const struct fsm_replica *less = &r.set.items[draw((unsigned)r.set.count)];
	const struct cmd_replicas_change c = {
		.topic = str_of(sim.topic),
		.expect_id = str_of(sim.id),
		.expect_epoch = r.set.epoch,
		.add = is_alive(&r, more) && !fsm_replicas_find(&r.set, name_of(more)) ? name_of(more) : S(""),
		.remove = r.set.count > 2 ? less->id : S(""),
		.reason = S(""),
	};

	(void)apply_command(CMD_REPLICAS_CHANGE, &c); /* some are refused */
	check();
}

static void mark_dead(int who)
{
	const struct cmd_name c = { name_of(who) };

	if (!sim.brokers[who].up || sim.brokers[who].paused)
		assert_int_equal(apply_command(CMD_MEMBER_DEAD, &c), 0);
}

static void disturb(int who)
{
	struct broker *b = &sim.brokers[who];

	switch (draw(4)) {
	case 0: b->up = false; break;
	case 1: b->paused = b->up; break;
	default:
		if (!b->up) { /* its log is there, what it knew is not */
			b->epoch = 0;
			b->leader = -1;
			b->is_cut = false;
			b->waits = NULL;
		}
		if (!b->up || !is_alive(&(struct row){ .members = read_row().members }, who))
			take_part(who);
		b->up = true;
		b->paused = false;
	}
}

/* ---- one seed ---- */

static void begin(unsigned seed, enum flaw flaw)
{
	struct str ids[4] = { name_of(0), name_of(1), name_of(2), name_of(3) };

	memset(sim.brokers, 0, sizeof(sim.brokers));
	memset(sim.leaders, 0xff, sizeof(sim.leaders));
	rand_seed(&sim.rand, seed);
	sim.seed = seed;
	sim.flaw = flaw;
	sim.epoch = sim.acked_count = sim.next_record = 0;
	sim.in_sync = ~0u;
	sim.lost[0] = '\0';
	snprintf(sim.topic, sizeof(sim.topic), "t%u-%d", seed, (int)flaw);
	snprintf(sim.id, sizeof(sim.id), "%08x%08x", seed, (unsigned)flaw);
	for (int i = 0; i < BROKERS; i++) {
		sim.brokers[i].leader = -1;
		sim.brokers[i].up = true;
		take_part(i);
	}

	const struct topic t = { .name = str_of(sim.topic), .id = str_of(sim.id), .partitions = 1, .created_at = 1 };
	const struct cmd_topic_replicas wants = { .topic = t.name,
		                                  .expect_id = t.id,
		                                  .replicas = { .value = 4, .set = true },
		                                  .replica_lag = { .value = LAG, .set = true } };
	const struct cmd_replicas_place place = { t.name, t.id, 0, { ids, 4 } };

	assert_int_equal(apply_command(CMD_TOPIC_CREATE, &t), 0);
	assert_int_equal(apply_command(CMD_TOPIC_REPLICAS, &wants), 0);
	assert_int_equal(apply_command(CMD_REPLICAS_PLACE, &place), 0);
}

static void step(void)
{
	const int leader = sim.leaders[sim.epoch];
	const int who =
	    leader >= 0 && draw(2) == 0 ? leader : (int)draw(BROKERS); /* most of the work is the leader's */
	const struct broker *b = &sim.brokers[who];
	const unsigned what = draw(100);

	if (what < 25)
		go_on();
	else if (what < 40)
		deliver();
	else if (what < 43)
		change_leader();
	else if (what < 44)
		change_copies();
	else if (what < 45)
		mark_dead(who);
	else if (what < 47)
		disturb(who);
	else if (!b->up || b->paused)
		return;
	else if (what < 49)
		give_up(who);
	else if (what < 53)
		look(who);
	else if (what < 65)
		append(who);
	else if (what < 80)
		copy(who);
	else if (what < 90)
		report(who);
	else
		acknowledge(who);
}

/* What is still under way comes to an end, and counts for nothing any more. */
static void end(void)
{
	while (world.read_count + world.proposal_count > 0) {
		if (world.read_count > 0)
			answer_read(0, world.index);
		else
			commit_one();
	}
	while (sim.messages) {
		struct message *m = sim.messages;

		sim.messages = m->next;
		mem_free(m);
	}
	fsm_read_end(&sim.reader);
}

static bool run_seed(unsigned seed, enum flaw flaw)
{
	begin(seed, flaw);
	for (int i = 0; i < STEPS && !sim.lost[0]; i++)
		step();
	end();
	return !sim.lost[0];
}

/* The world keeps its log for tests that read it; here it only fills up. */
static void renew_world(void **state)
{
	if (world.index < WORLD_LOG / 2)
		return;
	fsm_reader_fini(&sim.reader);
	world_teardown(state);
	world_setup(state);
	fsm_reader_init(&sim.reader, world.fsm);
}

static void drop_line(void *arg, enum log_level level, const char *line)
{
	(void)arg;
	(void)level;
	(void)line;
}

/* What the service says about refused reports is no news here. */
static int setup(void **state)
{
	log_set_sink(drop_line, NULL);
	return world_setup(state);
}

static int teardown(void **state)
{
	log_set_sink(NULL, NULL);
	return world_teardown(state);
}

#ifdef __SANITIZE_ADDRESS__
#define SEEDS 50
#else
#define SEEDS 2000
#endif

static unsigned seed_count(void)
{
	const char *text = getenv("REPLICATION_SEEDS");

	return text ? (unsigned)strtoul(text, NULL, 10) : SEEDS;
}

static void test_nothing_acknowledged_is_lost(void **state)
{
	const unsigned seeds = seed_count();

	fsm_reader_init(&sim.reader, world.fsm);
	sim.acknowledged = sim.elections = 0;
	for (unsigned seed = 1; seed <= seeds; seed++) {
		renew_world(state);
		if (!run_seed(seed, FLAW_NONE))
			break;
	}
	fsm_reader_fini(&sim.reader);
	if (sim.lost[0])
		fail_msg("%s", sim.lost);
	print_message("%u seeds: %lu records acknowledged, %lu elections, none lost\n", seeds, sim.acknowledged,
	              sim.elections);
	/* A run in which nothing happens shows nothing. */
	assert_true(sim.acknowledged > 5ul * seeds && sim.elections > seeds);
}

#ifndef __SANITIZE_ADDRESS__
/* Without any one of the rules records are lost, and the check sees it. */
static void test_each_rule_is_needed(void **state)
{
	static const char *const names[FLAW_COUNT] = { "", "asked", "removal", "truncate", "start" };

	int caught = 0;

	fsm_reader_init(&sim.reader, world.fsm);
	for (int flaw = 1; flaw < FLAW_COUNT; flaw++) {
		unsigned seed = 1;

		while (seed <= 5000 && run_seed(seed, (enum flaw)flaw)) {
			seed++;
			renew_world(state);
		}
		print_message("without rule \"%s\": %s\n", names[flaw], sim.lost[0] ? sim.lost : "nothing is lost");
		caught += sim.lost[0] != '\0';
	}
	fsm_reader_fini(&sim.reader);
	assert_int_equal(caught, FLAW_COUNT - 1);
}
#endif

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_nothing_acknowledged_is_lost, setup, teardown),
#ifndef __SANITIZE_ADDRESS__
		cmocka_unit_test_setup_teardown(test_each_rule_is_needed, setup, teardown),
#endif
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
