#include <errno.h>
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/log.h"
#include "base/mem.h"
#include "sim.h"

#define POLL_US 50000

struct sim_world w;

/* ---- trace ---- */

static jmp_buf failed;

void world_trace(const char *fmt, ...)
{
	char line[512];
	va_list ap;
	va_start(ap, fmt);
	int n = vsnprintf(line, sizeof(line), fmt, ap);
	va_end(ap);
	if (n >= (int)sizeof(line))
		n = (int)sizeof(line) - 1;
	/* FNV-1a over time and text: any difference in order or content shows. */
	uint64_t h = w.trace_hash ^ w.now_us;
	for (int i = 0; i < n; i++)
		h = (h ^ (uint8_t)line[i]) * 1099511628211u;
	w.trace_hash = h;
	if (w.verbose)
		printf("%10.3f ms  %s\n", (double)w.now_us / 1000.0, line);
}

void world_fail(const char *fmt, ...)
{
	va_list ap;
	va_start(ap, fmt);
	vsnprintf(w.failure, sizeof(w.failure), fmt, ap);
	va_end(ap);
	w.failed = true;
	longjmp(failed, 1);
}

static void on_log(void *arg, enum log_level level, const char *line)
{
	(void)arg;
	(void)level;
	api_log(line);
	if (w.verbose)
		printf("%10.3f ms  log %s", (double)w.now_us / 1000.0, line);
}

struct sim_node *world_find(const char *name)
{
	for (int i = 0; i < w.plan.nodes; i++) {
		if (strcmp(w.nodes[i].name, name) == 0)
			return &w.nodes[i];
	}
	return NULL;
}

uint64_t world_draw(uint64_t n)
{
	return rand_below(&w.rand, n);
}

/* ---- events: a heap by time, then by order of making ---- */

struct event {
	uint64_t at_us;
	uint64_t seq;
	world_event run;
	uint64_t a, b;
	void *p;
};

static struct {
	struct event *items;
	size_t count, cap;
	uint64_t seq;
} heap;

static bool before(const struct event *x, const struct event *y)
{
	return x->at_us != y->at_us ? x->at_us < y->at_us : x->seq < y->seq;
}

void world_at(uint64_t delay_us, world_event run, uint64_t a, uint64_t b, void *p)
{
	if (heap.count == heap.cap) {
		heap.cap = heap.cap ? heap.cap * 2 : 1024;
		heap.items = mem_realloc(heap.items, heap.cap * sizeof(*heap.items));
	}
	size_t i = heap.count++;
	heap.items[i] = (struct event){ w.now_us + delay_us, ++heap.seq, run, a, b, p };
	while (i && before(&heap.items[i], &heap.items[(i - 1) / 2])) {
		const struct event tmp = heap.items[i];
		heap.items[i] = heap.items[(i - 1) / 2];
		heap.items[(i - 1) / 2] = tmp;
		i = (i - 1) / 2;
	}
}

static struct event take_event(void)
{
	const struct event first = heap.items[0];
	heap.items[0] = heap.items[--heap.count];
	for (size_t i = 0;;) {
		size_t least = i;
		for (size_t k = 2 * i + 1; k <= 2 * i + 2 && k < heap.count; k++) {
			if (before(&heap.items[k], &heap.items[least]))
				least = k;
		}
		if (least == i)
			return first;
		const struct event tmp = heap.items[i];
		heap.items[i] = heap.items[least];
		heap.items[least] = tmp;
		i = least;
	}
}

/* ---- the run ---- */

static void step(void)
{
	const struct event e = take_event();
	w.now_us = e.at_us;
	w.current = -1;
	e.run(e.a, e.b, e.p);
	w.current = -1;
	life_bury_dead();
	life_schedule_woken();
}

void world_pass(uint64_t us)
{
	const uint64_t until_us = w.now_us + us;
	while (us && heap.count && heap.items[0].at_us <= until_us)
		step();
	if (w.now_us < until_us) /* another wait inside this one may have ended later */
		w.now_us = until_us;
}

bool world_wait(bool (*done)(void), uint64_t limit_ms)
{
	for (const uint64_t until_us = w.now_us + limit_ms * 1000; w.now_us < until_us; world_pass(POLL_US)) {
		if (done())
			return true;
	}
	return false;
}

void world_heal(void)
{
	world_trace("healing");
	w.healing = true;
	strike_heal();
}

static void build(uint64_t seed)
{
	char root[256];
	sim_root(seed, root, sizeof(root));
	if (mkdir(root, 0700) != 0 && errno != EEXIST)
		world_fail("cannot make %s: %s", root, strerror(errno));
	disk_init(root);
	rand_seed(&w.rand, seed);
	w.plan.seed = seed;
	w.scenario->draw_plan(&w.plan);
	net_reset();
	world_trace("seed %" PRIu64 " nodes %d%s%s", seed, w.plan.nodes, w.plan.stall_leaders ? " stalls" : "",
	            w.plan.sync_fsm ? " sync=fsm" : "");
	for (int i = 0; i < w.plan.nodes; i++) {
		struct sim_node *s = &w.nodes[i];
		s->number = i;
		snprintf(s->name, sizeof(s->name), "n%d", i + 1);
		snprintf(s->addr, sizeof(s->addr), "127.0.0.1:%d", 7000 + i);
		snprintf(s->dir, sizeof(s->dir), "%s/%s", root, s->name);
		if (mkdir(s->dir, 0700) != 0)
			world_fail("cannot make %s: %s", s->dir, strerror(errno));
		life_start_later(i, world_draw(300000));
	}
}

void world_run(const struct sim_scenario *scenario, uint64_t seed, bool verbose)
{
	memset(&w, 0, sizeof(w));
	w.current = -1;
	w.scenario = scenario;
	w.verbose = verbose;
	log_configure(LOG_LEVEL_INFO, LOG_FORMAT_TEXT);
	log_set_sink(on_log, NULL);
	if (setjmp(failed))
		return;
	build(seed);
	scenario->run();
	world_trace("end");
}
