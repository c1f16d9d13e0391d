/* Explain the states that only a shard can be in: why it has no owner, is being handed over, or does not run. */
#include <inttypes.h>
#include <stdio.h>

#include "fsm/workers/runs.h"
#include "fsm/workers/warmups.h"
#include "fsm/workers/workers.h"
#include "service/status/blame.h"
#include "service/status/why_internal.h"

#define RETRY_MS 2000 /* A shard that has no worker this long after its pause has another obstacle. */

void why_explain_fenced_shard(struct why *y)
{
	if (y->state.blocker.len > 0) {
		snprintf(y->next, sizeof(y->next),
		         "the shard is placed after that; restart " STR_FMT " unless it is finishing a job",
		         STR_ARG(y->state.blocker));
		return;
	}
	snprintf(y->next, sizeof(y->next), "the shard is placed once those have run out, which takes up to %d s",
	         WORKER_LEASE_MAX_MS / 1000);
}

void why_explain_stopped_shard(struct why *y)
{
	snprintf(y->next, sizeof(y->next), "`veena topics start " STR_FMT "` starts it", STR_ARG(y->topic->name));
}

void why_explain_recall(struct why *y)
{
	snprintf(y->next, sizeof(y->next), "it ends once " STR_FMT " has released it or lost its lease",
	         STR_ARG(y->o.owner));
}

void why_explain_stuck_recall(struct why *y)
{
	snprintf(y->next, sizeof(y->next), "restart " STR_FMT " unless it is finishing a job", STR_ARG(y->o.owner));
}

void why_explain_unplaced_shard(struct why *y)
{
	if (fsm_topic_has_receiver(y->members, y->topic->name, STR_LIT(""))) {
		why_explain_unplaced(y);
		return;
	}
	y->state.code = "no_receivers";
	snprintf(y->reason, sizeof(y->reason), "no worker accepts shards of the topic");
	why_set_next(y, POLICY_PLACEMENT, "start or uncordon a worker, such as with `veena worker`");
}

void why_explain_resting_shard(struct why *y)
{
	const struct fsm_place at = { .topic = y->topic->name, .partition = y->partition };
	const struct fsm_shard_history h = fsm_get_shard_history(y->txn, at.topic, at.partition);

	if (h.paused_until_ms && fsm_steady_ms(y->svc->shared->fsm) < h.paused_until_ms + RETRY_MS)
		snprintf(y->next, sizeof(y->next), "%s", svc_describe_retry(y->svc, at, &h));
	else
		why_explain_unplaced_shard(y);
}

void why_explain_growth(struct why *y)
{
	snprintf(y->next, sizeof(y->next), "all shards start once the old ones have stopped or lost their leases");
}

void why_explain_stuck_growth(struct why *y)
{
	snprintf(y->next, sizeof(y->next),
	         "no shard of the topic can start until then; stop " STR_FMT " unless it is finishing a job",
	         STR_ARG(y->state.blocker));
}

static const char *describe_awaited(struct why *y)
{
	const struct fsm_member *target = fsm_members_find_any(y->members, y->o.target);
	const struct opt_u64 age_ms =
	    fsm_warmup_age_ms(y->txn, y->topic->name, y->partition, fsm_steady_ms(y->svc->shared->fsm));

	if (age_ms.set)
		return arena_printf(&y->svc->arena, "has warmed it up, which has taken %" PRIu64 " s so far",
		                    age_ms.value / 1000);
	if (fsm_warmup_failed_recently(y->txn, y->topic->name, y->partition, fsm_steady_ms(y->svc->shared->fsm)))
		return "has warmed it up; the last warm-up has failed, so the next follows a pause";
	if (target && target->worker.warm_limit > 0)
		return arena_printf(&y->svc->arena, "has warmed it up; that worker warms up at most %u at once",
		                    target->worker.warm_limit);
	return "has sent a heartbeat";
}

static void describe_handover_step(struct why *y, const char *advice)
{
	if (fsm_handover_is_confirmed(y->txn, y->topic->name, y->partition, y->o.move_id)) {
		y->state.blocker = y->o.owner;
		snprintf(y->next, sizeof(y->next),
		         STR_FMT " starts once " STR_FMT " has released the shard or lost its lease%s",
		         STR_ARG(y->o.target), STR_ARG(y->o.owner), advice);
		return;
	}
	y->state.blocker = y->o.target;
	snprintf(y->next, sizeof(y->next), STR_FMT " keeps the shard until " STR_FMT " %s", STR_ARG(y->o.owner),
	         STR_ARG(y->o.target), describe_awaited(y));
}

void why_explain_stuck_handover(struct why *y)
{
	describe_handover_step(y, "; restart the owner unless it is finishing a job");
}

void why_explain_handover(struct why *y)
{
	if (!why_find_decision(y, POLICY_REBALANCE, y->o.move_id))
		snprintf(y->reason, sizeof(y->reason), "the shard is moving to " STR_FMT, STR_ARG(y->o.target));
	describe_handover_step(y, "");
}

static void explain_idle_shard(struct why *y, const char *next)
{
	snprintf(y->reason, sizeof(y->reason), "not running on " STR_FMT ": " STR_FMT, STR_ARG(y->o.owner),
	         STR_ARG(y->state.fault.reason));
	snprintf(y->next, sizeof(y->next), "%s", next);
}

void why_explain_starting_shard(struct why *y)
{
	explain_idle_shard(y, "the route is alive once the worker reports that the shard runs");
}

void why_explain_failed_shard(struct why *y)
{
	const struct fsm_shard_history h = fsm_get_shard_history(y->txn, y->topic->name, y->partition);

	explain_idle_shard(y, "see the worker's log; another worker tries once this one gives the shard up or stops");
	if (h.verdict.blame == BLAME_SHARD)
		snprintf(y->next, sizeof(y->next), "see the worker's log; the shard is at fault: %s",
		         blame_verdict_describe(&h.verdict, &y->svc->arena));
}

void why_explain_retried_shard(struct why *y)
{
	snprintf(y->next, sizeof(y->next), STR_FMT " runs it now; if it fails there too, another worker tries",
	         STR_ARG(y->o.owner));
}

/* Any other change came after the expiry, or had begun before it. */
void why_add_expired_owner(struct why *y)
{
	const struct str expired = fsm_find_expired_owner(y->txn, y->topic->name, y->partition);

	if (expired.len > 0 && y->cause_text && y->cause.change == FSM_EFFECT_PLACED)
		y->cause_text =
		    arena_printf(&y->svc->arena, "moved because its worker " STR_FMT " failed and lost its lease; %s",
		                 STR_ARG(expired), y->cause_text);
}
