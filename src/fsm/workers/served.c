/* Match topics against a worker's names and patterns, and keep those within its user's grants.
 *
 *   x_state   "worker_wanted" \0 id -> the topics of its registration, separated by commas, if it has a pattern */
#include "fsm/workers/served.h"

#include "fsm/members/members_internal.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/topics/topics_internal.h"
#include "fsm/workers/workers_internal.h"

#define KIND STR_LIT("worker_wanted")

bool fsm_topics_match(struct str topics, struct str topic)
{
	for (struct str pattern; fsm_names_next(&topics, &pattern);)
		if (pattern_matches(pattern, topic))
			return true;
	return false;
}

void fsm_served_close(struct fsm_served_iter *it)
{
	store_cursor_close(it->cursor);
	it->cursor = NULL;
}

/* Reads the next row of x_topic that the current item matches, or else the first one of the next item. */
static int read_row(struct fsm_served_iter *it, struct str *name, struct str *row)
{
	int rc;
	if (it->cursor) {
		rc = store_cursor_next(it->cursor, name, row);
	} else {
		(void)fsm_names_next(&it->topics, name);
		if (!pattern_has_wildcard(*name))
			return store_get(it->txn, STORE_X_TOPIC, *name, row);
		it->prefix = pattern_prefix(*name);
		rc = store_cursor_open(it->txn, STORE_X_TOPIC, &it->cursor);
		if (rc == 0)
			rc = store_cursor_seek(it->cursor, it->prefix, name, row);
	}
	if (rc == 0 && str_starts(*name, it->prefix))
		return 0;
	fsm_served_close(it);
	return rc ? rc : ERR_NOTFOUND;
}

bool fsm_served_next(struct fsm_served_iter *it, struct fsm_topic *out)
{
	struct str row;
	out->record = STR_LIT("");
	while (it->cursor || it->topics.len > 0)
		if (read_row(it, &out->name, &row) == 0 && packed_read_topic(row, out) && out->stateless)
			return true;
	return false;
}

/* ---- Grants ---- */

int fsm_get_wanted_topics(struct store_txn *txn, struct str id, struct str *out)
{
	uint8_t key[STORE_KEY_MAX];
	const int rc = store_get(txn, STORE_X_STATE, key_pair(key, KIND, id), out);
	return rc == ERR_NOTFOUND ? worker_get_topics(txn, id, out) : rc;
}

bool fsm_worker_serves(struct store_txn *txn, struct str id, struct str topic)
{
	struct str topics;
	return worker_get_topics(txn, id, &topics) == 0 && fsm_topics_match(topics, topic);
}

/* The list is complete before any shard changes, because a write invalidates the iterator. */
static int list_unserved(struct apply *a, struct str id, struct str_list topics, struct buf *out)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	int rc = fsm_held_open(&it, a->txn, id, NULL);
	while (rc == 0 && (rc = fsm_place_next(&it, &at)) == 0) {
		if (patterns_match(topics.items, topics.count, at.topic))
			continue;
		at.topic = arena_str(a->arena, at.topic);
		buf_put(out, &at, sizeof(at));
	}
	fsm_place_close(&it);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

/* An owner keeps the shard until it has released it, so that no successor starts early. A move to it is aborted. */
static int withdraw_shard(struct apply *a, struct str id, const struct fsm_place *at)
{
	struct place p;
	const int rc = place_load(a, at->topic, at->partition, &p);
	if (rc)
		return rc;
	if (str_eq(p.owner, id))
		return shard_recall(a, at->topic, at->partition, id);
	struct place aborted = p;
	aborted.target = STR_LIT("");
	return place_store(a, &p, &aborted);
}

static int withdraw_unserved(struct apply *a, struct str id, struct str_list topics)
{
	struct buf list = { 0 };
	int rc = list_unserved(a, id, topics, &list);
	for (size_t i = 0; rc == 0 && i < list.len / sizeof(struct fsm_place); i++)
		rc = withdraw_shard(a, id, (const struct fsm_place *)list.data + i);
	buf_fini(&list);
	return rc;
}

int fsm_worker_topics(struct apply *a, const void *command)
{
	const struct cmd_worker_topics *c = command;
	uint8_t key[STORE_KEY_MAX];
	struct member_row row;
	struct str wanted;
	for (size_t i = 0; i < c->topics.count; i++)
		if (!worker_topic_is_valid(c->topics.items[i]))
			return FSM_INVALID;
	int rc = c->topics.count > 0 && rule_member_id(c->id) ? member_row_load(a, c->id, &row) : FSM_INVALID;
	if (rc || row.kind != FSM_KIND_WORKER || !str_eq(row.session, c->session))
		return rc;
	rc = fsm_get_wanted_topics(a->txn, c->id, &wanted);
	if (rc || is_judging(a))
		return rc;
	fsm_note(a, FSM_DOMAIN_MEMBERS, c->id, FSM_OP_PUT);
	rc = fsm_put(a, STORE_X_STATE, key_pair(key, KIND, c->id), arena_str(a->arena, wanted), 0);
	if (rc == 0)
		rc = worker_store_topics(a, c->id, c->topics);
	return rc ? rc : withdraw_unserved(a, c->id, c->topics);
}

int served_forget_worker(struct apply *a, struct str id)
{
	uint8_t key[STORE_KEY_MAX];
	return fsm_del(a, STORE_X_STATE, key_pair(key, KIND, id));
}
