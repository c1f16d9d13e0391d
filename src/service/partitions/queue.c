#include "service/partitions/queue.h"

#include <inttypes.h>

#include "fsm/policies/policies.h"

/* The last pass may have reported a queue, but it is out of date as soon as no further pass can run. */
const struct svc_queue_gap *svc_read_queue(struct svc *s, struct store_txn *txn, struct str topic,
                                           struct svc_queue *out)
{
	static const struct svc_queue_gap paused = { "paused", "the rebalance is paused" };
	static const struct svc_queue_gap no_slots = { "max_moves", "max_moves is 0" };
	static const struct svc_queue_gap not_leader = { "not_leader", "only the Raft leader knows the queue" };
	static const struct svc_queue_gap not_reported = {
		"not_reported", "no recent pass of the rebalance policy has reported a queue"
	};
	struct control_pause pause;

	if (fsm_get_pause(txn, POLICY_REBALANCE, fsm_steady_ms(s->shared->fsm), &s->arena, &pause) == 0)
		return &paused;
	if (svc_setting(s->shared, FSM_SETTING_MAX_MOVES) <= 0)
		return &no_slots;
	if (!node_is_leader(s->shared->node))
		return &not_leader;
	return svc_control_queue(topic, &s->arena, out) ? NULL : &not_reported;
}

static const char *name_moves(enum move_cause cause, uint64_t count, struct arena *arena)
{
	const char *ending = count == 1 ? "" : "s";

	switch (cause) {
	case MOVE_CAUSE_UNKNOWN: return arena_printf(arena, "%" PRIu64 " move%s", count, ending);
	case MOVE_CAUSE_REPAIR: return arena_printf(arena, "%" PRIu64 " repair%s", count, ending);
	case MOVE_CAUSE_DRAIN: return arena_printf(arena, "%" PRIu64 " move%s of a drain", count, ending);
	case MOVE_CAUSE_GOAL: return arena_printf(arena, "%" PRIu64 " move%s for a goal", count, ending);
	case MOVE_CAUSE_FULL_DISK: return arena_printf(arena, "%" PRIu64 " move%s off a full disk", count, ending);
	default:
		return arena_printf(arena, "%" PRIu64 " move%s for " STR_FMT, count, ending,
		                    STR_ARG(move_cause_name(cause)));
	}
}

const char *svc_describe_hold(const struct move_hold *hold, struct arena *arena)
{
	return arena_printf(arena, "the rule " STR_FMT " holds back %s (" STR_FMT "/%" PRIu32 "%s" STR_FMT ")",
	                    STR_ARG(hold->rule), name_moves(hold->cause, hold->count, arena), STR_ARG(hold->topic),
	                    hold->partition, hold->reason.len ? ": " : "", STR_ARG(hold->reason));
}

static void put_hold(struct json_writer *w, const struct move_hold *hold, struct arena *arena)
{
	json_begin_object(w);
	json_field_str(w, "name", hold->rule);
	if (hold->cause != MOVE_CAUSE_UNKNOWN)
		json_field_str(w, "cause", move_cause_name(hold->cause));
	json_field_u64(w, "count", hold->count);
	json_field_cstr(w, "message", svc_describe_hold(hold, arena));
	json_end_object(w);
}

static void put_known(struct json_writer *w, const struct svc_queue *queue, struct arena *arena)
{
	const struct move_backlog *backlog = &queue->moves.backlog;

	json_field_u64(w, "repairs", backlog->repairs);
	json_field_u64(w, "repair_bytes", backlog->repair_bytes);
	json_field_u64(w, "drains", backlog->drains);
	json_field_u64(w, "drain_bytes", backlog->drain_bytes);
	if (queue->time_left_s >= 0)
		json_field_i64(w, "time_left_s", queue->time_left_s);
	json_key(w, "rules");
	json_begin_array(w);
	for (size_t i = 0; i < queue->moves.hold_count; i++)
		put_hold(w, &queue->moves.holds[i], arena);
	json_end_array(w);
}

void svc_put_queue(struct json_writer *w, struct svc *s, struct store_txn *txn)
{
	struct svc_queue queue;
	const struct svc_queue_gap *gap = svc_read_queue(s, txn, STR_LIT(""), &queue);

	json_key(w, "queue");
	json_begin_object(w);
	if (gap) {
		json_field_cstr(w, "unknown", gap->code);
		json_field_cstr(w, "message", gap->message);
	} else {
		put_known(w, &queue, &s->arena);
	}
	json_end_object(w);
}
