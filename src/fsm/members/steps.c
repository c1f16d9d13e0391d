/* Row of x_state, keyed by "steps" \0 member, while partitions are left to visit:
 *   0 u8 events, bit N for enum partition_event_kind N   1 u16 last partition visited   3 its topic, empty at the start
 */
#include "fsm/members/steps.h"

#include <string.h>

#include "fsm/members/members_internal.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/recovery/recovery_internal.h"

#define PREFIX STR_LIT("steps")
#define HEADER 3

struct progress {
	unsigned events;
	struct fsm_place last;
};

int fsm_next_member_with_steps(struct store_txn *txn, struct str after, struct str *id)
{
	uint8_t buffer[STORE_KEY_MAX];
	const struct str from = key_pair(buffer, PREFIX, after), prefix = { from.p, from.len - after.len };
	struct str key;
	const int rc = store_find(txn, STORE_X_STATE, from, true, &key, NULL);
	if (rc || !str_starts(key, prefix))
		return rc ? rc : ERR_NOTFOUND;
	*id = (struct str){ key.p + prefix.len, key.len - prefix.len };
	return 0;
}

bool fsm_member_has_steps(struct store_txn *txn, struct str id)
{
	uint8_t key[STORE_KEY_MAX];
	struct str found;
	if (id.len == 0)
		return fsm_next_member_with_steps(txn, STR_LIT(""), &found) != ERR_NOTFOUND;
	return store_get(txn, STORE_X_STATE, key_pair(key, PREFIX, id), &found) != ERR_NOTFOUND;
}

bool fsm_member_is_stepping(struct store_txn *txn, struct str id)
{
	return fsm_member_has_steps(txn, id) && !fsm_is_rolled_back(txn);
}

static int load_progress(struct apply *a, struct str id, struct progress *out)
{
	uint8_t key[STORE_KEY_MAX];
	struct str row;
	const int rc = fsm_get_copy(a, STORE_X_STATE, key_pair(key, PREFIX, id), &row);
	*out = (struct progress){ 0 };
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	if (row.len < HEADER || row.len > HEADER + STORE_KEY_MAX || row.p[0] == 0)
		return fsm_corrupt(a, STORE_X_STATE, id, "unsupported row format");
	out->events = (uint8_t)row.p[0];
	out->last.partition = get_le16((const uint8_t *)row.p + 1);
	out->last.topic = (struct str){ row.p + HEADER, row.len - HEADER };
	return 0;
}

/* Without events, deletes the row. The members' version tells the controller to look for new work. */
static int store_progress(struct apply *a, struct str id, const struct progress *p)
{
	uint8_t key[STORE_KEY_MAX], row[HEADER + STORE_KEY_MAX] = { (uint8_t)p->events };
	const struct str at = key_pair(key, PREFIX, id);
	fsm_touch(a, FSM_DOMAIN_MEMBERS);
	if (p->events == 0)
		return fsm_del(a, STORE_X_STATE, at);
	put_le16(row + 1, (uint16_t)p->last.partition);
	if (p->last.topic.len)
		memcpy(row + HEADER, p->last.topic.p, p->last.topic.len);
	return fsm_put(a, STORE_X_STATE, at, (struct str){ (const char *)row, HEADER + p->last.topic.len }, 0);
}

/* Copy first: a write invalidates the cursor. */
static int list_partitions(struct apply *a, struct str id, const struct fsm_place *after, size_t limit, struct buf *out)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	int rc = fsm_held_open(&it, a->txn, id, after->topic.len ? after : NULL);
	for (size_t n = 0; rc == 0 && n < limit && (rc = fsm_place_next(&it, &at)) == 0; n++) {
		at.topic = arena_str(a->arena, at.topic);
		buf_put(out, &at, sizeof(at));
	}
	fsm_place_close(&it);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

static bool is_release(enum partition_event_kind event)
{
	return event == EVENT_DISK_LOST || event == EVENT_LOST;
}

/* Most events leave most of a member's partitions alone, and its roles show that without loading them. */
static bool is_affected(struct apply *a, const struct fsm_place *at, enum partition_event_kind event)
{
	const bool leads = at->roles & FSM_ROLE_OWNER, is_replica = at->roles & FSM_ROLE_REPLICA;
	const bool may_have_lost = event == EVENT_RESTARTED || event == EVENT_EMPTIED;
	return is_release(event) || ((is_replica || (leads && may_have_lost)) && !(leads && event == EVENT_STOPPED) &&
	                             !fsm_partition_is_held(a->txn, at->topic, at->partition));
}

static int visit_partition(struct apply *a, struct str id, const struct fsm_place *at, unsigned events)
{
	bool released = false;
	int rc = 0;
	for (enum partition_event_kind event = 0; rc == 0 && event <= EVENT_LOST; event++) {
		struct place p;
		if (!(events & 1u << event) || !is_affected(a, at, event))
			continue;
		/* Released formats write the topic's row after each released partition. */
		a->places_follow = !is_release(event) || format_of(a) >= FSM_FORMAT_3;
		rc = place_load(a, at->topic, at->partition, &p);
		if (rc == 0)
			rc = place_apply(a, &p, &(struct partition_event){ .kind = event, .replica = id });
		released |= rc == 0 && is_release(event);
	}
	a->places_follow = false;
	if (rc != ERR_NOTFOUND)
		return rc;
	return released ? 0 : fsm_corrupt(a, STORE_X_BY_MEMBER, id, "it names a partition without a row");
}

/* Advances `p` by at most `limit` partitions, and clears its events after the last one. */
static int visit(struct apply *a, struct str id, struct progress *p, size_t limit)
{
	struct buf list = { 0 };
	int rc = list_partitions(a, id, &p->last, limit, &list);
	const struct fsm_place *all = (const void *)list.data;
	const size_t count = list.len / sizeof(*all);
	for (size_t i = 0; rc == 0 && i < count; i++) {
		rc = visit_partition(a, id, &all[i], p->events);
		p->last = all[i];
	}
	if (count < limit)
		p->events = 0;
	buf_fini(&list);
	return rc ? rc : places_flush(a);
}

/* Another event that comes while steps are left starts them again, for both events. Repeating one is safe.
 *
 * The same event continues the steps. It is the retry of a request that timed out, and starting again would keep every
 * later retry from ending too. The visited partitions need no second visit: the broker has had no response, so it has
 * not served since. A rolled-back cluster does respond before the last step. */
int member_on_event(struct apply *a, struct str id, enum partition_event_kind event)
{
	struct member_row row;
	struct progress before;
	int rc = member_row_load(a, id, &row);
	if (rc == 0)
		rc = load_progress(a, id, &before);
	if (rc)
		return rc;
	struct progress now = { .events = before.events | 1u << event };
	if (now.events == before.events && !rollback_check(a))
		now.last = before.last;
	const uint64_t held = (uint64_t)row.counts.owned + row.counts.coming + row.counts.follows;
	if ((a->step_partitions == 0 || held <= a->step_partitions) && !rollback_check(a))
		rc = visit(a, id, &now, SIZE_MAX);
	return rc || (before.events == 0 && now.events == 0) ? rc : store_progress(a, id, &now);
}

int fsm_member_step(struct apply *a, const void *command)
{
	const struct cmd_member_step *c = command;
	struct progress p;
	if (!rule_member_id(c->id) || c->partitions == 0)
		return FSM_INVALID;
	int rc = load_progress(a, c->id, &p);
	a->step_partitions = c->partitions;
	if (rc || is_judging(a) || p.events == 0 || rollback_check(a))
		return rc;
	rc = visit(a, c->id, &p, c->partitions);
	return rc ? rc : store_progress(a, c->id, &p);
}

int member_finish_steps(struct apply *a)
{
	struct str id = STR_LIT("");
	int rc = 0;
	while (rc == 0 && (rc = fsm_next_member_with_steps(a->txn, id, &id)) == 0) {
		struct progress p;
		id = arena_str(a->arena, id);
		rc = load_progress(a, id, &p);
		if (rc == 0)
			rc = visit(a, id, &p, SIZE_MAX);
		if (rc == 0)
			rc = store_progress(a, id, &p);
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}
