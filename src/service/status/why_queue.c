/* Explain what holds back the move of a partition, from the queue that the rebalance has reported. */
#include <inttypes.h>

#include "fsm/workers/workers.h"
#include "service/partitions/queue.h"
#include "service/status/why_internal.h"

int why_read_queue(struct svc *s, struct store_txn *txn, const struct fsm_topic *topic, struct why_queue *out)
{
	uint64_t moves = 0;
	uint64_t copies = 0;

	out->is_known = svc_read_queue(s, txn, topic->name, &out->queue) == NULL;
	out->slots = "";
	if (!out->is_known || topic->stateless)
		return 0;
	int rc = fsm_count_stored_moves(txn, &moves);

	if (rc == 0)
		rc = fsm_count_copying(txn, &copies);
	out->slots = arena_printf(&s->arena, "; %" PRIu64 " of %" PRId64 " move slots are in use", moves + copies,
	                          svc_setting(s->shared, FSM_SETTING_MAX_MOVES));
	return rc;
}

/* A member may be in the queue for only some of its replicas, such as those that have stalled. */
static bool must_leave(const struct why *y, const struct move_source *source)
{
	const struct fsm_replica *replica = fsm_replicas_find(&y->set, source->id);

	if (!replica)
		return source->cause == MOVE_CAUSE_DRAIN && !y->o.pinned && str_eq(y->o.owner, source->id);
	if (source->cause == MOVE_CAUSE_DRAIN || !replica->in_sync)
		return true;
	const struct fsm_member *member = fsm_members_find(y->members, source->id);

	return !member || !member->alive;
}

static bool has_lost_replica(const struct why *y)
{
	struct fsm_history history;

	return y->set.count > 0 && (int64_t)y->set.count < y->facts->options.replicas &&
	       fsm_get_partition_history(y->txn, y->topic->name, y->partition, &history) == 0 &&
	       !fsm_history_is_raised(&history, &y->set);
}

/* Returns MOVE_CAUSE_UNKNOWN if the partition is not in the queue. */
static enum move_cause find_queued_cause(const struct why *y)
{
	const struct move_queue *queue = &y->queue->queue.moves;
	enum move_cause cause = MOVE_CAUSE_UNKNOWN;

	if (queue->backlog.repairs > 0 && has_lost_replica(y))
		return MOVE_CAUSE_REPAIR;
	for (size_t i = 0; i < queue->source_count && cause != MOVE_CAUSE_REPAIR; i++) {
		if (must_leave(y, &queue->sources[i]))
			cause = queue->sources[i].cause;
	}
	return cause;
}

/* The pass has not reached this partition, so a rule that holds back its like may hold it back too. */
static struct str describe_turn(const struct why *y, enum move_cause cause)
{
	const struct move_queue *queue = &y->queue->queue.moves;
	struct arena *arena = &y->svc->arena;
	const char *text = arena_printf(arena, "it waits its turn%s", y->queue->slots);

	if (queue->is_repairs_only && cause != MOVE_CAUSE_REPAIR)
		return STR_LIT("the rebalance policy fails, so only repairs may start; see `veena policy`");
	for (size_t i = 0; i < queue->hold_count; i++) {
		if (queue->holds[i].cause == cause)
			return str_of(arena_printf(arena, "%s, and the rule " STR_FMT " holds back other such moves",
			                           text, STR_ARG(queue->holds[i].rule)));
	}
	return str_of(text);
}

static struct move_wait find_wait(const struct why *y)
{
	const struct move_queue *queue = &y->queue->queue.moves;

	for (size_t i = 0; i < queue->wait_count; i++) {
		if (queue->waits[i].partition == y->partition)
			return queue->waits[i];
	}
	const enum move_cause cause = find_queued_cause(y);

	if (cause == MOVE_CAUSE_UNKNOWN)
		return (struct move_wait){ 0 };
	return (struct move_wait){ .cause = cause, .code = STR_LIT("queued"), .reason = describe_turn(y, cause) };
}

void why_add_wait(struct why *y)
{
	if (!y->queue->is_known || y->moves.count > 0)
		return;
	y->wait = find_wait(y);
	if (y->wait.code.len > 0 && y->state.id == SVC_STATE_ONLINE)
		why_set_next(y, POLICY_REBALANCE, "the rebalance starts its move once nothing holds it back");
}

void why_put_wait(const struct why *y, struct json_writer *w)
{
	if (y->wait.code.len == 0)
		return;
	json_key(w, "waiting_move");
	json_begin_object(w);
	if (y->wait.cause != MOVE_CAUSE_UNKNOWN)
		json_field_str(w, "cause", move_cause_name(y->wait.cause));
	json_field_str(w, "code", y->wait.code);
	if (y->wait.rule.len > 0)
		json_field_str(w, "rule", y->wait.rule);
	json_field_str(w, "reason", y->wait.reason);
	json_end_object(w);
}
