#include "service/partitions/slow_replicas.h"

#include <inttypes.h>

#include "fsm/reports/kept_out.h"
#include "service/task.h"

static uint64_t period_ms(const struct svc *s)
{
	return (uint64_t)svc_setting(s->shared, FSM_SETTING_FAILOVER_AFTER_S) * 1000;
}

void svc_note_wait(struct svc *s, struct fsm_wait wait)
{
	/* A leader may count its own slow takeover as its followers' lag, so one report must not set a follower aside.
	 */
	const uint64_t longest_ms = str_eq(wait.leader, wait.replica) ? wait.lag_ms : period_ms(s) / 2;
	const uint64_t span_ms = wait.lag_ms < longest_ms ? wait.lag_ms : longest_ms;

	wait.last_ms = fsm_steady_ms(s->shared->fsm);
	wait.first_ms = wait.last_ms > span_ms ? wait.last_ms - span_ms : 0;
	fsm_note_wait(s->shared->reports, &wait, period_ms(s));
}

void svc_note_kept_out(struct svc *s, const struct fsm_member *m, uint64_t lag_ms, bool keeps_up)
{
	const uint64_t now_ms = fsm_steady_ms(s->shared->fsm);
	struct fsm_kept_out news = { .measure_ms = m->observed.liveness.measures[MEASURE_SET_ASIDE].since_ms };

	if (fsm_wait_is_long(&(struct fsm_wait){ .lag_ms = lag_ms }, period_ms(s))) {
		news.lag_ms = lag_ms;
		news.lag_at_ms = now_ms;
	} else if (keeps_up) { /* A short lag alone shows nothing, because every long one starts short. */
		news.keeps_up_since_ms = now_ms;
	}
	fsm_note_kept_out(s->shared->reports, m->id, news);
}

struct svc_waits svc_list_waits(struct svc *s, const struct fsm_members *members)
{
	const struct fsm_wait_query q = { members, fsm_steady_ms(s->shared->fsm), period_ms(s), .with_ended = false };
	struct svc_waits lasting = { 0 };
	const size_t count = fsm_list_waits(s->shared->reports, q, &s->arena, &lasting.items);

	for (size_t i = 0; i < count; i++) {
		if (lasting.items[i].last_ms >= lasting.items[i].first_ms + q.period_ms / 2)
			lasting.items[lasting.count++] = lasting.items[i];
	}
	return lasting;
}

const struct fsm_wait *svc_worst_wait(struct svc_waits waits, struct str leader)
{
	const struct fsm_wait *worst = NULL;

	for (size_t i = 0; i < waits.count; i++) {
		const struct fsm_wait *w = &waits.items[i];

		if ((!leader.len || str_eq(leader, w->leader)) && w->involved > (worst ? worst->involved : 0))
			worst = w;
	}
	return worst;
}

const char *svc_describe_wait(const struct fsm_wait *wait, struct arena *arena)
{
	if (wait->is_link)
		return arena_printf(arena,
		                    "writes to " STR_FMT "/%" PRIu32 " wait %.1f s for the link between " STR_FMT
		                    " and " STR_FMT "; check the network between those brokers",
		                    STR_ARG(wait->topic), wait->partition, (double)wait->lag_ms / 1000,
		                    STR_ARG(fsm_wait_other_end(wait)), STR_ARG(wait->cause->id));
	return arena_printf(arena,
	                    "writes to " STR_FMT "/%" PRIu32 " wait %.1f s for %s" STR_FMT
	                    "; check the disk, CPU and network of that broker",
	                    STR_ARG(wait->topic), wait->partition, (double)wait->lag_ms / 1000,
	                    str_eq(wait->cause->id, wait->leader) ? "its leader " : "", STR_ARG(wait->cause->id));
}
