#include "service/status/blame.h"

#include <inttypes.h>

#include "fsm/workers/names.h"

#define COUNTDOWN_MAX_S (30 * 86400)

const char *svc_describe_retry(struct svc *s, struct fsm_place at, const struct fsm_shard_history *h)
{
	const uint64_t now_ms = fsm_steady_ms(s->shared->fsm);
	const uint64_t left_s = h->paused_until_ms > now_ms ? (h->paused_until_ms - now_ms + 999) / 1000 : 0;
	const char *when = "veena does not retry it";

	if (left_s == 0)
		return "its pause has ended, and veena is retrying it";
	if (left_s <= COUNTDOWN_MAX_S)
		when = arena_printf(&s->arena, "veena retries it in %" PRIu64 " s", left_s);
	return arena_printf(&s->arena, "%s; to retry it now, run `veena moves set " STR_FMT "/%u WORKER`", when,
	                    STR_ARG(at.topic), at.partition);
}

static bool has_expired_on(struct store_txn *txn, struct fsm_place at, const struct fsm_shard_history *h,
                           struct str name)
{
	for (uint64_t number = fsm_first_kept_failure(h); number < h->failures; number++) {
		struct fsm_failure f;

		if (fsm_get_failure(txn, at, number, &f) == 0 && f.kind == FSM_FAILURE_EXPIRY &&
		    str_eq(fsm_worker_name_of(f.worker), name))
			return true;
	}
	return false;
}

bool svc_crashes_are_explained(struct store_txn *txn, struct str name)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	bool found = false;

	for (struct str id = { 0 }; fsm_next_worker_named(txn, name, &id) == 0;)
		if (fsm_get_worker_history(txn, id).verdict.blame == BLAME_RELEASE)
			return true;
	for (int rc = fsm_shard_histories_open(&it, txn); rc == 0 && !found && fsm_place_next(&it, &at) == 0;) {
		const struct fsm_shard_history h = fsm_get_shard_history(txn, at.topic, at.partition);

		found = h.verdict.blame == BLAME_SHARD && has_expired_on(txn, at, &h, name);
	}
	fsm_place_close(&it);
	return found;
}

static const char *count_others(size_t count, const char *noun, struct arena *arena)
{
	if (count == 1)
		return "";
	return arena_printf(arena, " (and %zu other %s%s)", count - 1, noun, count == 2 ? "" : "s");
}

static void report_shards(struct svc *s, struct store_txn *txn, svc_alarm_fn *fn, void *arg)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at, first = { 0 };
	size_t count = 0;

	for (int rc = fsm_shard_histories_open(&it, txn); rc == 0 && fsm_place_next(&it, &at) == 0;)
		if (fsm_shard_is_blamed(txn, at.topic, at.partition) && count++ == 0)
			first = at;
	fsm_place_close(&it);
	if (count == 0)
		return;
	const struct fsm_shard_history h = fsm_get_shard_history(txn, first.topic, first.partition);

	fn(arg, SVC_ALARM_BAD_SHARD,
	   arena_printf(&s->arena, STR_FMT "/%u%s is at fault: %s", STR_ARG(first.topic), first.partition,
	                count_others(count, "shard", &s->arena), blame_verdict_describe(&h.verdict, &s->arena)),
	   0);
}

/* NULL if no worker has this blame. */
static const char *describe_workers(struct svc *s, struct store_txn *txn, const struct fsm_members *workers,
                                    enum blame blame)
{
	struct str first = { 0 };
	size_t count = 0;

	FSM_EACH_MEMBER (m, workers)
		if (fsm_get_worker_history(txn, m->id).verdict.blame == blame && count++ == 0)
			first = m->id;
	if (count == 0)
		return NULL;
	const struct fsm_worker_history h = fsm_get_worker_history(txn, first);

	return arena_printf(&s->arena, "the %s of " STR_FMT "%s is at fault: %s", blame_names[blame], STR_ARG(first),
	                    count_others(count, "worker", &s->arena), blame_verdict_describe(&h.verdict, &s->arena));
}

void svc_blame_alarms(struct svc *s, struct store_txn *txn, svc_alarm_fn *fn, void *arg)
{
	const struct fsm_members *members;
	struct err e;

	report_shards(s, txn, fn, arg);
	if (fsm_reader_members(&s->reader, &members, &e) != 0)
		return;
	const char *machine = describe_workers(s, txn, members->workers, BLAME_MACHINE);
	const char *release = describe_workers(s, txn, members->workers, BLAME_RELEASE);

	if (machine)
		fn(arg, SVC_ALARM_BAD_MACHINE, machine, 0);
	if (release)
		fn(arg, SVC_ALARM_BAD_RELEASE, release, 0);
}
