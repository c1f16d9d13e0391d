/* Explain the states that only a shard can be in: why it has no owner, is being handed over, or does not run. */
#include <stdio.h>

#include "fsm/workers/runs.h"
#include "fsm/workers/workers.h"
#include "service/status/why_internal.h"

void why_explain_fenced_shard(struct why *y)
{
	snprintf(y->next, sizeof(y->next), "the shard is placed once those have run out, which takes up to %d s",
	         WORKER_LEASE_MAX_MS / 1000);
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
	snprintf(y->next, sizeof(y->next), STR_FMT " keeps the shard until " STR_FMT " has sent a heartbeat",
	         STR_ARG(y->o.owner), STR_ARG(y->o.target));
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
	explain_idle_shard(y, "see the worker's log; another worker tries once this one gives the shard up or stops");
}

void why_explain_retried_shard(struct why *y)
{
	snprintf(y->next, sizeof(y->next), STR_FMT " runs it now; if it fails there too, another worker tries",
	         STR_ARG(y->o.owner));
}
