/* Partitions that a release has resumed before their leader reported.
 *
 * That leader may have given the partition away since the backup. A broker serves nothing until it has reported, so its
 * inventory is the last moment at which the partition can be kept from starting empty.
 *
 *   x_recovery   "provisional" \0 topic \0 u16be -> the topic's id */
#include <string.h>

#include "fsm/members/members_internal.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/recovery/reconcile.h"
#include "fsm/recovery/recovery_internal.h"

#define PLACE_SUFFIX_BYTES 3 /* The NUL after the topic, and the partition. */

struct reported_mark {
	struct str key, member;
	bool awaits_others;
};

int fsm_recovery_provisional(struct apply *a, const void *command)
{
	const struct cmd_recovery_resume *c = command;
	uint8_t key[STORE_KEY_MAX], place[STORE_KEY_MAX];
	const int rc = fsm_recovery_resume(a, c);
	if (rc || is_judging(a))
		return rc;
	return fsm_put(a, STORE_X_RECOVERY, key_pair(key, MARK_PROVISIONAL, key_place(place, c->topic, c->partition)),
	               c->expect_id.len ? c->expect_id : STR_LIT(""), 0);
}

/* Fills in the partition that a mark names. ERR_NOTFOUND: the mark is obsolete. */
static int load_marked(struct apply *a, struct str key, struct inventory_row *row, struct place *p)
{
	const size_t topic_at = MARK_PROVISIONAL.len + 1;
	struct fsm_topic topic;
	struct str id;
	if (key.len <= topic_at + PLACE_SUFFIX_BYTES)
		return ERR_CORRUPT;
	row->topic = (struct str){ key.p + topic_at, key.len - topic_at - PLACE_SUFFIX_BYTES };
	row->partition = get_be16(key.p + key.len - 2);
	int rc = store_get(a->txn, STORE_X_RECOVERY, key, &id);
	if (rc == 0)
		rc = fsm_get_topic(a->txn, row->topic, &topic);
	if (rc)
		return rc;
	if (!str_eq(fsm_topic_id(topic.record), id) || fsm_partition_is_held(a->txn, row->topic, row->partition))
		return ERR_NOTFOUND;
	row->topic_id = arena_str(a->arena, id);
	return place_load(a, row->topic, row->partition, p);
}

/* An empty follower must not take over from a leader that has yet to report. */
static int remove_from_sync(struct apply *a, const struct place *before, struct str member)
{
	struct place now = *before;
	for (size_t i = 0; i < now.set.count; i++)
		if (str_eq(now.set.items[i].id, member))
			replicas_set_in_sync(&now.set.items[i], false);
	return place_store(a, before, &now);
}

/* Returns 0 if some member has reported records of the row's partition, and otherwise ERR_NOTFOUND. */
static int find_records(struct apply *a, const struct inventory_row *row)
{
	struct inventory_row *rows;
	size_t count;
	const int rc = inventory_load_partition(a, row->topic, row->topic_id, row->partition, &rows, &count);
	for (size_t i = 0; rc == 0 && i < count; i++)
		if (rows[i].log.end.leo > 0)
			return 0;
	return rc ? rc : ERR_NOTFOUND;
}

static int review_mark(struct apply *a, const void *arg)
{
	const struct reported_mark *mark = arg;
	struct inventory_row row = { .member = mark->member };
	struct place p;
	int rc = load_marked(a, mark->key, &row, &p);
	if (rc)
		return rc == ERR_NOTFOUND ? fsm_del(a, STORE_X_RECOVERY, mark->key) : rc;
	const struct fsm_replica *replica = fsm_replicas_find(&p.set, mark->member);
	const bool is_leader = str_eq(p.owner, mark->member);
	if (!is_leader && !(replica && replica->in_sync))
		return 0;
	rc = inventory_get(a->txn, &row);
	if (rc && rc != ERR_NOTFOUND)
		return rc;
	const bool has_records = rc == 0 && row.log.end.leo > 0;
	rc = find_records(a, &row);
	if (rc && rc != ERR_NOTFOUND)
		return rc;
	const bool may_have_records_elsewhere = rc == 0 || mark->awaits_others;
	if (has_records || !may_have_records_elsewhere)
		return is_leader ? fsm_del(a, STORE_X_RECOVERY, mark->key) : 0;
	if (!is_leader && p.owner.len)
		return remove_from_sync(a, &p, mark->member);
	rc = recovery_hold_again(a, &p, &(struct cmd_recovery_rehold){ .member = STR_LIT("") });
	return rc ? rc : fsm_del(a, STORE_X_RECOVERY, mark->key);
}

int provisional_on_inventory(struct apply *a, struct str member)
{
	char copy[STORE_KEY_MAX];
	struct reported_mark mark = { .member = member };
	const struct fsm_members *members;
	struct str key;
	int rc = recovery_find_prefix(a->txn, STORE_X_RECOVERY, MARK_PROVISIONAL, &key);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	rc = fsm_members_load(a->txn, &members);
	if (rc)
		return rc;
	mark.awaits_others = fsm_recovery_find_unreported(a->txn, members).len > 0;
	fsm_members_unref(members);
	do {
		/* Copy first: a write invalidates LMDB pointers. */
		mark.key = (struct str){ memcpy(copy, key.p, key.len), key.len };
		rc = recovery_run_step(a, review_mark, &mark);
		if (rc)
			return rc;
		rc = store_find(a->txn, STORE_X_RECOVERY, mark.key, true, &key, NULL);
	} while (rc == 0 && str_starts(key, MARK_PROVISIONAL));
	return rc == ERR_NOTFOUND ? 0 : rc;
}
