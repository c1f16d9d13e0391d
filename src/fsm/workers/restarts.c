/* Advance each topic's restart as its shards stop, run and fail.
 *
 *   x_state   "restart" \0 topic -> struct fsm_restart as MessagePack */
#include "fsm/workers/restarts.h"

#include "fsm/partitions/partitions_internal.h"
#include "fsm/topics/topics_internal.h"
#include "fsm/workers/workers_internal.h"

#define KIND STR_LIT("restart")

static const struct field restart_fields[] = {
	FIELD(U64, fsm_restart, index, "index", 0),
	FIELD(U32, fsm_restart, first, "first", 0),
	FIELD(U32, fsm_restart, last, "last", 0),
	FIELD(U32, fsm_restart, current, "current", 0),
	FIELD(STR, fsm_restart, error, "error", FIELD_OMITEMPTY),
};
static const struct record_type restart_type = RECORD_TYPE("restart", fsm_restart, restart_fields);

int fsm_get_restart(struct store_txn *txn, struct str topic, struct fsm_restart *out)
{
	uint8_t key[STORE_KEY_MAX];
	*out = (struct fsm_restart){ 0 };
	return worker_row_get(txn, key_pair(key, KIND, topic), &restart_type, out);
}

static bool get_active(struct apply *a, struct str topic, struct fsm_restart *out)
{
	return fsm_get_restart(a->txn, topic, out) == 0 && fsm_restart_is_active(out);
}

static int store_restart(struct apply *a, struct str topic, const struct fsm_restart *r)
{
	uint8_t key[STORE_KEY_MAX];
	return worker_row_put(a, key_pair(key, KIND, topic), &restart_type, r);
}

/* A shard without an owner has nothing to stop. It may be resting after failures that the operator has now fixed. */
static int restart_current(struct apply *a, struct str topic, const struct fsm_restart *r)
{
	int rc = store_restart(a, topic, r);
	if (rc || r->current > r->last)
		return rc;
	rc = places_flush(a); /* The entry may have changed owners that are not stored yet. */
	if (rc)
		return rc;
	const struct str owner = arena_str(a->arena, fsm_shard_owner(a->txn, topic, r->current).owner);
	return owner.len > 0 ? shard_recall(a, topic, r->current, owner) : failures_end_pause(a, topic, r->current);
}

int fsm_shards_restart(struct apply *a, const void *command)
{
	const struct cmd_shards_restart *c = command;
	struct topic topic;
	const int rc = topic_record_load(a, c->topic, c->expect_id, &topic);
	if (rc)
		return rc;
	if (!fsm_topic_is_stateless(a->txn, c->topic) || c->first > c->last || c->last >= topic.partitions)
		return FSM_INVALID;
	if (fsm_topic_is_stopped(a->txn, c->topic))
		return FSM_STOPPED;
	if (is_judging(a))
		return 0;
	return restart_current(
	    a, c->topic,
	    &(struct fsm_restart){ .index = a->index, .first = c->first, .last = c->last, .current = c->first });
}

int restarts_on_run(struct apply *a, struct str topic, uint32_t partition)
{
	struct fsm_restart r;
	if (!get_active(a, topic, &r) || r.current != partition ||
	    fsm_shard_is_recalled(a->txn, topic, partition, NULL))
		return 0;
	const struct fsm_run run = fsm_get_run(a->txn, topic, partition);
	if (run.state != SHARD_RUNNING || run.is_checking)
		return 0;
	r.current++;
	return restart_current(a, topic, &r);
}

int restarts_abort(struct apply *a, struct str topic, struct str reason)
{
	struct fsm_restart r;
	if (!get_active(a, topic, &r))
		return 0;
	r.error = reason;
	return store_restart(a, topic, &r);
}

/* A failure under the old token shows nothing about the new start, and may be why the operator wants one. */
int restarts_on_failure(struct apply *a, struct str topic, uint32_t partition, struct str owner, struct str reason)
{
	struct fsm_restart r;
	if (!get_active(a, topic, &r) || partition < r.first || partition > r.current ||
	    fsm_shard_is_recalled(a->txn, topic, partition, NULL))
		return 0;
	return restarts_abort(
	    a, topic,
	    str_of(arena_printf(a->arena, STR_FMT "/%u failed on " STR_FMT "%s" STR_FMT, STR_ARG(topic), partition,
	                        STR_ARG(owner), reason.len ? ": " : "", STR_ARG(reason))));
}

int restarts_forget_topic(struct apply *a, struct str topic)
{
	uint8_t key[STORE_KEY_MAX];
	return fsm_del(a, STORE_X_STATE, key_pair(key, KIND, topic));
}
