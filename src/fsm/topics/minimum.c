/* A topic's wanted min_in_sync.
 *
 *   x_pending   "min_in_sync" \0 topic \0 0 -> nothing */
#include "fsm/topics/minimum.h"

#include "fsm/members/maintenance.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/topics/topics_internal.h"

int fsm_count_shortfall(struct store_txn *txn, struct str topic, int64_t minimum, uint32_t limit,
                        struct fsm_shortfall *out)
{
	struct fsm_topic t;
	int rc = fsm_get_topic(txn, topic, &t);
	*out = (struct fsm_shortfall){ 0 };
	/* From the end, because replicas are added from the start. */
	for (uint32_t p = rc ? 0 : t.partition_count; rc == 0 && p-- > 0 && out->in_sync < limit;) {
		struct fsm_replicas set;
		struct fsm_owner o;
		fsm_topic_owner(&t, p, &o);
		rc = fsm_get_replicas(txn, topic, p, &set);
		int64_t in_sync = set.count == 0, replicas = in_sync;
		for (size_t i = 0; i < set.count; i++) {
			const bool stays = !fsm_has_maintenance(txn, set.items[i].id);
			in_sync += stays && set.items[i].in_sync;
			replicas += stays && !set.items[i].coming;
			out->has_maintenance |= !stays;
		}
		if (o.owner.len || o.leaderless) {
			out->in_sync += in_sync < minimum;
			out->replicas += replicas < minimum;
		}
	}
	return rc;
}

int fsm_next_wanted_minimum(struct store_txn *txn, struct str after, struct str *out)
{
	struct fsm_place_iter it = { 0 };
	const struct fsm_place from = { .topic = after };
	struct fsm_place at = { 0 };
	int rc = place_prefix_open(&it, txn, STORE_X_PENDING, PENDING_MINIMUM, after.len ? &from : NULL);
	if (rc == 0)
		rc = fsm_place_next(&it, &at);
	fsm_place_close(&it);
	*out = at.topic;
	return rc;
}

int minimum_forget(struct apply *a, struct str topic)
{
	uint8_t key[STORE_KEY_MAX];
	return fsm_del(a, STORE_X_PENDING, key_held(key, PENDING_MINIMUM, topic, 0));
}

static int check_activation(struct apply *a, const struct cmd_min_in_sync_wanted *c, const struct topic_extra *extra)
{
	struct fsm_shortfall lacking;
	if (extra->min_in_sync_wanted != c->min_in_sync || c->min_in_sync == 0)
		return FSM_TOPIC_CHANGED;
	const int rc = fsm_count_shortfall(a->txn, c->topic, c->min_in_sync, 1, &lacking);
	return rc || lacking.in_sync == 0 ? rc : FSM_NOT_IN_SYNC;
}

int fsm_min_in_sync_wanted(struct apply *a, const void *command)
{
	const struct cmd_min_in_sync_wanted *c = command;
	uint8_t key[STORE_KEY_MAX];
	struct topic_extra extra;
	struct topic_state t;
	int rc = topic_extra_begin(a, c->topic, c->expect_id, &t, &extra);
	if (rc == 0 && (c->min_in_sync < 0 || c->min_in_sync == 1 || c->min_in_sync > extra.replicas))
		rc = FSM_INVALID;
	if (rc == 0 && c->activates)
		rc = check_activation(a, c, &extra);
	if (rc || is_judging(a))
		return rc;
	extra.min_in_sync = c->activates ? c->min_in_sync : extra.min_in_sync;
	extra.min_in_sync_wanted = c->activates ? 0 : c->min_in_sync;
	rc = extra.min_in_sync_wanted
	         ? fsm_put(a, STORE_X_PENDING, key_held(key, PENDING_MINIMUM, c->topic, 0), STR_LIT(""), 0)
	         : minimum_forget(a, c->topic);
	return rc ? rc : topic_extra_end(a, &t, &extra);
}
