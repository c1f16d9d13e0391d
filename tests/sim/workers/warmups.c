/* The warm-ups of a model worker, and the check that no shard stops before its successor is warm. */
#include "fsm/workers/failures.h"
#include "workers.h"

void warmups_take(struct worker *k, struct str body)
{
	const struct str list = body_field(body, "warmups");
	unsigned active = 0;
	for (int i = 0; i < TOPICS * SHARDS_MAX; i++)
		k->warmups[i / SHARDS_MAX][i % SHARDS_MAX].is_listed = false;
	for (size_t i = 0; list.len > 0 && body_item(list, i).len > 0; i++) {
		const struct str item = body_item(list, i);
		const uint64_t move_id = body_number(item, "move_id");
		struct warmup *u =
		    &k->warmups[str_is(body_field(item, "topic"), worker_topics[1])][body_number(item, "partition")];
		if (u->move_id != move_id)
			*u = (struct warmup){ .move_id = move_id,
				              .ends_us = w.now_us + world_draw(w.healing ? 200 * MS : 2 * SECOND),
				              .fails = !w.healing && crew.releases_with_errors && world_draw(6) == 0 };
		u->is_listed = true;
		u->is_known = body_flag(item, "warm");
		active += !u->is_known;
	}
	if (active > 0 && k->warm_limit == 0)
		world_fail("%s must warm a shard up, but has no warm-up", k->id);
}

bool warmups_report(struct worker *k, struct buf *body)
{
	bool has_news = false;
	buf_printf(body, ",\"warm_limit\":%u,\"warmed\":[", k->warm_limit);
	for (int i = 0, listed = 0; i < TOPICS * SHARDS_MAX; i++) {
		struct warmup *u = &k->warmups[i / SHARDS_MAX][i % SHARDS_MAX];
		if (!u->is_listed || u->is_known || w.now_us < u->ends_us)
			continue;
		has_news |= !u->has_ended;
		u->has_ended = true;
		buf_printf(body, "%s{\"topic\":\"%s\",\"partition\":%d,\"move_id\":%" PRIu64 ",\"error\":\"%s\"}",
		           listed++ ? "," : "", worker_topics[i / SHARDS_MAX], i % SHARDS_MAX, u->move_id,
		           u->fails ? "no snapshot" : "");
	}
	buf_putc(body, ']');
	return has_news;
}

/* Only a drain hands over cold, and only after failed warm-ups. */
void warmups_check_release(struct store_txn *txn, const struct worker *target, struct str item, raft_index move_id)
{
	const struct str topic = body_field(item, "topic");
	const uint32_t partition = (uint32_t)body_number(item, "partition");
	const struct warmup *u = &target->warmups[str_is(topic, worker_topics[1])][partition];
	if (!target->declared_index || move_id <= target->declared_index ||
	    fsm_get_shard_history(txn, topic, partition).failures >= 5)
		return;
	if (u->move_id != move_id || !u->has_ended || u->fails)
		world_fail("cold release: " STR_FMT "/%u must stop, but %s has not warmed it up", STR_ARG(topic),
		           partition, target->id);
}
