/* Copies of partitions: types 80 to 84.
 *
 * A partition of a topic with `replicas` above 1 has a row in x_replicas: the epoch of its leader and who has a copy,
 * the leader first. The leader is the owner of Narad's row; a partition with copies and without a leader has no such
 * row, and is not unplaced: its copies hold data.
 *
 *   0 u8 version 1   1 u8 copies   2 u64 epoch   10 per copy: u8 state, u8 length + id, u8 length + id it replaces
 *
 * A copy's state: 0 lacks something, 1 in sync, 2 was added and has not been in sync yet, 3 eligible. A row without
 * copies keeps the epoch of a partition that lost them: the next leader's is another, so that nobody takes it for the
 * one before.
 *
 * Every change names the epoch it is based on. A leader that was replaced meanwhile changes nothing. */
#include <assert.h>
#include <string.h>

#include "base/fault.h"
#include "fsm/members/maintenance.h"
#include "fsm/partitions/protocol_internal.h"
#include "fsm/recovery/recovery_internal.h"
#include "fsm/serving/serving.h"
#include "model/rules.h"

#define HEADER 10
enum copy_state { COPY_BEHIND, COPY_IN_SYNC, COPY_COMING, COPY_ELIGIBLE };

static const struct str nothing = { "", 0 };

/* ---- the row ---- */

static bool take_name(struct str *rest, struct str *out)
{
	const size_t n = rest->len ? (uint8_t)rest->p[0] : 0;
	if (rest->len < 1 + n)
		return false;
	*out = (struct str){ rest->p + 1, n };
	*rest = (struct str){ rest->p + 1 + n, rest->len - 1 - n };
	return true;
}

bool replicas_decode(struct str row, struct fsm_replicas *out)
{
	const uint8_t *b = (const uint8_t *)row.p;
	struct str rest;
	if (row.len < HEADER || b[0] != FORMAT_X_REPLICAS || b[1] > FSM_REPLICAS_MAX)
		return false;
	out->epoch = get_le64(b + 2);
	out->count = b[1];
	rest = (struct str){ row.p + HEADER, row.len - HEADER };
	for (size_t i = 0; i < out->count; i++) {
		struct fsm_replica *r = &out->items[i];
		if (rest.len == 0 || (uint8_t)rest.p[0] > COPY_ELIGIBLE)
			return false;
		*r = (struct fsm_replica){ .in_sync = rest.p[0] == COPY_IN_SYNC,
			                   .coming = rest.p[0] == COPY_COMING,
			                   .eligible = rest.p[0] == COPY_ELIGIBLE };
		rest = (struct str){ rest.p + 1, rest.len - 1 };
		if (!take_name(&rest, &r->id) || r->id.len == 0 || !take_name(&rest, &r->replaces))
			return false;
	}
	return rest.len == 0;
}

static void put_name(struct buf *out, struct str name)
{
	assert(name.len <= UINT8_MAX);
	buf_putc(out, (char)name.len);
	buf_put(out, name.p, name.len);
}

static enum copy_state state_of(const struct fsm_replica *r)
{
	if (fsm_replica_is_complete(r))
		return r->in_sync ? COPY_IN_SYNC : COPY_ELIGIBLE;
	return r->coming ? COPY_COMING : COPY_BEHIND;
}

static void encode(const struct fsm_replicas *r, struct buf *out)
{
	uint8_t head[HEADER] = { FORMAT_X_REPLICAS, (uint8_t)r->count };
	put_le64(head + 2, r->epoch);
	buf_put(out, head, sizeof(head));
	for (size_t i = 0; i < r->count; i++) {
		const struct fsm_replica *one = &r->items[i];
		buf_putc(out, (char)state_of(one));
		put_name(out, r->items[i].id);
		put_name(out, r->items[i].replaces);
	}
}

int fsm_get_replicas(struct store_txn *txn, struct str topic, uint32_t partition, struct fsm_replicas *out)
{
	uint8_t key[STORE_KEY_MAX];
	struct str row;
	store_request_bulk(txn);
	int rc = store_get(txn, STORE_X_REPLICAS, key_place(key, topic, partition), &row);
	out->epoch = 0;
	out->count = 0;
	out->shows_log_epoch = false;
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	return replicas_decode(row, out) ? 0 : ERR_CORRUPT;
}

const struct fsm_replica *fsm_replicas_find(const struct fsm_replicas *r, struct str id)
{
	for (size_t i = 0; i < r->count; i++)
		if (str_eq(r->items[i].id, id))
			return &r->items[i];
	return NULL;
}

bool replicas_equal(const struct fsm_replicas *x, const struct fsm_replicas *y)
{
	if (x->count != y->count || x->epoch != y->epoch)
		return false;
	for (size_t i = 0; i < x->count; i++) {
		const struct fsm_replica *p = &x->items[i], *q = &y->items[i];
		if (!str_eq(p->id, q->id) || state_of(p) != state_of(q) || !str_eq(p->replaces, q->replaces))
			return false;
	}
	return true;
}

int replicas_load(struct apply *a, struct str topic, uint32_t partition, struct fsm_replicas *out)
{
	uint8_t key[STORE_KEY_MAX];
	struct str row;
	const struct str at = key_place(key, topic, partition);
	store_request_bulk(a->txn);
	int rc = fsm_get_copy(a, STORE_X_REPLICAS, at, &row);
	out->epoch = out->count = 0;
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	return replicas_decode(row, out) ? 0 : fsm_corrupt(a, STORE_X_REPLICAS, at, "unsupported row format");
}

int replicas_save(struct apply *a, const struct place *before, const struct place *now)
{
	uint8_t key[STORE_KEY_MAX];
	const struct str at = key_place(key, now->topic, now->partition);
	if (replicas_equal(&before->set, &now->set))
		return 0;
	if (now->set.epoch == 0)
		return fsm_del(a, STORE_X_REPLICAS, at);
	buf_clear(&a->value);
	encode(&now->set, &a->value);
	return fsm_put(a, STORE_X_REPLICAS, at, (struct str){ (const char *)a->value.data, a->value.len },
	               before->set.epoch ? 0 : PUT_NEW);
}

/* The first row of the topic, its partition. ERR_NOTFOUND: there is none. */
static int first_of(struct apply *a, struct str topic, uint32_t *partition)
{
	uint8_t key[STORE_KEY_MAX];
	struct str found, name;
	int rc = store_find(a->txn, STORE_X_REPLICAS, key_place(key, topic, 0), false, &found, NULL);
	if (rc)
		return rc;
	return key_place_parse(found, &name, partition) && str_eq(name, topic) ? 0 : ERR_NOTFOUND;
}

int replicas_clear_topic(struct apply *a, struct str topic)
{
	struct place place;
	uint32_t p;
	int rc;
	while ((rc = first_of(a, topic, &p)) == 0) {
		const struct place gone = { .topic = topic, .partition = p };
		rc = place_load(a, topic, p, &place);
		if (rc == 0 || rc == ERR_NOTFOUND) /* an epoch alone */
			rc = place_store(a, &place, &gone);
		if (rc)
			return rc;
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}

/* ---- changing a set ---- */

void place_end_epoch(struct apply *a, struct place *p)
{
	struct str topic;
	/* An orphan, whose topic is gone, has no epoch. */
	if (p->set.count == 0 && p->owner.len && format_of(a) >= FSM_FORMAT_3 &&
	    store_get(a->txn, STORE_TOPICS, p->topic, &topic) != ERR_NOTFOUND && !SIM_FAULT("single-owner-keeps-epoch"))
		p->set.epoch++;
}

/* A new one: whole from the beginning, or on its way. */
static struct fsm_replica copy_on(struct str id, bool in_sync, struct str replaces)
{
	return (struct fsm_replica){ .id = id, .in_sync = in_sync, .coming = !in_sync, .replaces = replaces };
}

void replicas_set_in_sync(struct fsm_replica *r, bool in_sync)
{
	r->in_sync = in_sync;
	r->eligible = false;
	r->coming = r->coming && !in_sync;
}

static struct fsm_replica *find(struct fsm_replicas *r, struct str id)
{
	return (struct fsm_replica *)fsm_replicas_find(r, id);
}

void replicas_drop(struct fsm_replicas *r, struct str id)
{
	size_t n = 0;
	for (size_t i = 0; i < r->count; i++)
		if (!str_eq(r->items[i].id, id))
			r->items[n++] = r->items[i];
	r->count = n;
	for (size_t i = 0; i < n; i++)
		if (str_eq(r->items[i].replaces, id))
			r->items[i].replaces = nothing;
}

static void put_first(struct fsm_replicas *r, struct str id)
{
	size_t at = 0;
	while (!str_eq(r->items[at].id, id))
		at++;
	const struct fsm_replica leader = r->items[at];
	memmove(&r->items[1], &r->items[0], at * sizeof(leader));
	r->items[0] = leader;
}

size_t replicas_count_in_sync(const struct fsm_replicas *r)
{
	size_t n = 0;
	for (size_t i = 0; i < r->count; i++)
		n += r->items[i].in_sync;
	return n;
}

/* A member whose copy may go: the one made in its place is in sync, and it does not lead. "" = there is none. */
static struct str find_replaced(const struct place *p)
{
	for (size_t i = 0; i < p->set.count; i++) {
		const struct fsm_replica *r = &p->set.items[i];
		if (r->in_sync && r->replaces.len && !str_eq(r->replaces, p->owner))
			return r->replaces;
	}
	return nothing;
}

void replicas_drop_replaced(struct place *p)
{
	for (struct str gone = find_replaced(p); gone.len; gone = find_replaced(p))
		replicas_drop(&p->set, gone);
}

/* ---- what every command on a set begins with ---- */

int replicas_load_partition(struct apply *a, struct str topic, struct str topic_id, int64_t partition,
                            struct place *out)
{
	struct topic record;
	int rc = topic_record_load(a, topic, topic_id, &record);
	if (rc == 0 && (partition < 0 || partition >= record.partitions))
		rc = FSM_PARTITION_RANGE;
	if (rc == 0)
		rc = recovery_check_partition(a, topic, partition);
	if (rc)
		return rc;
	rc = place_load(a, topic, partition, out);
	if (rc)
		return rc == ERR_NOTFOUND ? FSM_ASSIGNMENT_NOT_FOUND : rc;
	if (out->set.count == 0)
		return FSM_NOT_REPLICATED;
	return 0;
}

static int load_set(struct apply *a, struct str name, struct str expect_id, int64_t partition, uint64_t epoch,
                    struct place *out)
{
	const int rc = replicas_load_partition(a, name, expect_id, partition, out);
	return rc || out->set.epoch == epoch ? rc : FSM_STALE_EPOCH;
}

/* ---- 80 ---- */

/* What is there becomes the first copy; or the leader's copy becomes the only one. */
static int convert(struct apply *a, const struct topic_state *t, bool replicated)
{
	for (uint32_t p = 0; p < t->packed.count; p++) {
		struct place before, now;
		if (slot_is_unplaced(&t->packed.slots[p]))
			continue;
		int rc = place_load(a, t->rec.name, p, &before);
		if (rc == ERR_NOTFOUND)
			continue;
		if (rc)
			return rc;
		now = before;
		now.set = (struct fsm_replicas){ .epoch = before.set.epoch };
		if (replicated) {
			now.set.epoch++;
			now.set.count = 1;
			now.set.items[0] = copy_on(before.owner, true, nothing);
		}
		rc = place_store(a, &before, &now);
		if (rc)
			return rc;
	}
	return 0;
}

static int judge_conversion(const struct topic_state *t, bool replicated)
{
	for (uint32_t p = 0; p < t->packed.count; p++) {
		if (replicated && t->packed.slots[p].target.len)
			return FSM_MOVE_CHANGED;
		if (!replicated && t->packed.slots[p].leaderless)
			return FSM_NOT_IN_SYNC;
	}
	return 0;
}

/* Only the leaders' replicas remain, so none may be on a broker that is down, may stop or may have lost its data. */
static int check_leaders_are_up(struct apply *a, const struct topic_state *t)
{
	for (uint32_t p = 0; p < t->packed.count && format_of(a) >= FSM_FORMAT_3; p++) {
		const struct str leader = t->packed.slots[p].owner;
		struct fsm_broker b;
		const int rc = fsm_get_broker(a->txn, leader, &b);
		if (rc)
			return rc;
		if (b.status != FSM_BROKER_ACTIVE ||
		    (leader.len && (fsm_replica_is_in_doubt(a->txn, leader, t->rec.name, p) ||
		                    fsm_has_maintenance(a->txn, leader)))) {
			fsm_set_hint(a, leader);
			return FSM_OWNER_DOWN;
		}
	}
	return 0;
}

/* An unclean election that was planned while the topic allowed it names the version before this one. */
static int void_planned_elections(struct apply *a, const struct topic_state *t)
{
	int rc = 0;
	a->places_follow = true;
	for (uint32_t p = 0; rc == 0 && p < t->packed.count; p++) {
		struct place place;
		if (slot_is_unplaced(&t->packed.slots[p]))
			continue;
		rc = place_load(a, t->rec.name, p, &place);
		if (rc == 0)
			rc = place_store(a, &place, &place);
	}
	a->places_follow = false;
	return rc ? rc : places_flush(a);
}

int fsm_topic_replicas(struct apply *a, const void *command)
{
	const struct cmd_topic_replicas *c = command;
	struct topic_extra old, now;
	struct topic_state t;
	int rc = topic_extra_begin(a, c->topic, c->expect_id, &t, &old);
	if (rc)
		return rc;
	if (topic_is_stub(&t.rec))
		return FSM_STUB_IMMUTABLE;
	now = old;
	if (c->replicas.set)
		now.replicas = c->replicas.value;
	if (c->unclean.set)
		now.unclean = c->unclean.value;
	if (c->replica_lag.set)
		now.replica_lag = c->replica_lag.value;
	if (now.replicas < 1 || now.replicas > FSM_REPLICAS_MAX || now.replica_lag < 0)
		return FSM_INVALID;
	const bool was = old.replicas > 1, is = now.replicas > 1;
	if (was != is)
		rc = recovery_check_topic(a, &t.rec);
	if (rc == 0 && was != is)
		rc = judge_conversion(&t, is);
	if (rc == 0 && was && !is)
		rc = check_leaders_are_up(a, &t);
	if (rc || is_judging(a))
		return rc;
	if (was != is || (is && old.unclean && !now.unclean && format_of(a) >= FSM_FORMAT_3)) {
		rc = was != is ? convert(a, &t, is) : void_planned_elections(a, &t);
		if (rc == 0)
			rc = topic_state_load(a, c->topic, &t);
	}
	if (rc == 0 && old.replicas != now.replicas)
		rc = copies_want(a, &t, old.replicas, now.replicas);
	return rc ? rc : topic_extra_end(a, &t, &now);
}

/* ---- 81 ---- */

static int judge_members(struct apply *a, const struct str_list *ids)
{
	if (ids->count == 0 || ids->count > FSM_REPLICAS_MAX)
		return FSM_INVALID;
	for (size_t i = 0; i < ids->count; i++) {
		int rc = judge_placeable_owner(a, ids->items[i]);
		for (size_t k = 0; k < i && rc == 0; k++)
			rc = str_eq(ids->items[i], ids->items[k]) ? FSM_INVALID : 0;
		if (rc)
			return rc;
	}
	return 0;
}

int fsm_replicas_place(struct apply *a, const void *command)
{
	const struct cmd_replicas_place *c = command;
	struct topic_extra extra;
	struct place row = { 0 };
	struct topic t;
	int rc = topic_record_load(a, c->topic, c->expect_id, &t);
	if (rc == 0)
		rc = topic_extra_load(a, c->topic, &extra);
	if (rc)
		return rc;
	if (extra.replicas <= 1)
		return FSM_NOT_REPLICATED;
	if (c->partition < 0 || c->partition >= t.partitions)
		return FSM_PARTITION_RANGE;
	rc = judge_members(a, &c->replicas);
	if (rc == 0)
		rc = recovery_check_partition(a, c->topic, c->partition);
	if (rc == 0) {
		rc = place_load(a, c->topic, c->partition, &row);
		rc = rc == 0 ? FSM_PARTITION_ASSIGNED : rc == ERR_NOTFOUND ? 0 : rc;
	}
	if (rc || is_judging(a))
		return rc;
	const struct place before = { .topic = c->topic, .partition = (uint32_t)c->partition, .set = row.set };
	struct place now = before;
	now.owner = c->replicas.items[0];
	now.set.epoch++;
	for (size_t i = 0; i < c->replicas.count; i++)
		now.set.items[now.set.count++] = copy_on(c->replicas.items[i], true, nothing);
	return place_store(a, &before, &now);
}

/* ---- 82 ---- */

/* The old leader stays: its copy is whole up to what was acknowledged, and it may lead again once it followed. */
static void elect(struct place *now, struct str leader, bool unclean)
{
	const struct str old = now->owner;
	struct fsm_replica *r = find(&now->set, leader);
	assert(r); /* judged before */
	const bool was_in_sync = r->in_sync;
	for (size_t i = 0; i < now->set.count; i++)
		if ((unclean && !was_in_sync) || str_eq(now->set.items[i].id, old))
			replicas_set_in_sync(&now->set.items[i], false);
	replicas_set_in_sync(r, true);
	now->owner = r->id;
	now->set.epoch++;
	put_first(&now->set, leader);
	replicas_drop_replaced(now);
}

void fsm_replicas_elect(struct fsm_replicas *r, struct str *owner, struct str leader, bool unclean)
{
	struct place now = { .owner = *owner, .set = *r };
	elect(&now, leader, unclean);
	*r = now.set;
	*owner = now.owner;
}

int fsm_leader_change(struct apply *a, const void *command)
{
	const struct cmd_leader_change *c = command;
	struct place before;
	int rc = load_set(a, c->topic, c->expect_id, c->partition, c->expect_epoch, &before);
	if (rc)
		return rc;
	const struct fsm_replica *r = fsm_replicas_find(&before.set, c->leader);
	if (c->leader.len && str_eq(c->leader, before.owner))
		return FSM_PARTITION_ASSIGNED;
	if (c->leader.len && (!r || (!r->in_sync && !c->unclean)))
		return FSM_NOT_IN_SYNC;
	if (is_judging(a) || (c->leader.len == 0 && before.owner.len == 0))
		return 0;
	struct place now = before;
	if (c->leader.len)
		elect(&now, c->leader, c->unclean);
	else
		now.owner = nothing; /* those in sync stay so: whoever of them comes back first may lead */
	return place_store(a, &before, &now);
}

/* ---- 83 ---- */

int fsm_in_sync_change(struct apply *a, const void *command)
{
	const struct cmd_in_sync_change *c = command;
	struct place before;
	int rc = load_set(a, c->topic, c->expect_id, c->partition, c->epoch, &before);
	if (rc)
		return rc;
	if (before.owner.len == 0)
		return FSM_STALE_EPOCH; /* the reporter was the leader of this epoch, and is not any more */
	if (str_eq(c->replica, before.owner))
		return c->in_sync ? 0 : FSM_LAST_IN_SYNC;
	struct place now = before;
	struct fsm_replica *r = find(&now.set, c->replica);
	if (!r) {
		rc = judge_placeable_owner(a, c->replica);
		if (rc == 0 && now.set.count == FSM_REPLICAS_MAX)
			rc = FSM_REPLICA_LIMIT;
		if (rc)
			return rc;
		r = &now.set.items[now.set.count++];
		*r = copy_on(c->replica, false, nothing);
	} else if (r->in_sync == c->in_sync) {
		return 0;
	}
	if (is_judging(a))
		return 0;
	replicas_set_in_sync(r, c->in_sync);
	replicas_drop_replaced(&now);
	return place_store(a, &before, &now);
}

/* ---- 84 ---- */

static int judge_removal(struct apply *a, const struct place *p, struct str id, bool at_once)
{
	const struct fsm_replica *r = fsm_replicas_find(&p->set, id);
	if (!r)
		return FSM_NOT_IN_SYNC;
	/* One that is to be replaced stays until the other is in sync, and while it leads. */
	if (!at_once)
		return 0;
	if (str_eq(id, p->owner) || (r->in_sync && replicas_count_in_sync(&p->set) == 1))
		return FSM_LAST_IN_SYNC;
	/* While no other replica is complete, this one may have the best log. */
	if (!member_has_stand_in(a->txn, p, id) && format_of(a) >= FSM_FORMAT_3 &&
	    !SIM_FAULT("removal-checked-before-apply"))
		return FSM_LAST_IN_SYNC;
	return maintenance_check_removal(a, p, id);
}

void fsm_replicas_put(struct fsm_replicas *r, struct str add, struct str remove)
{
	if (add.len)
		r->items[r->count++] = copy_on(add, false, remove);
	else
		replicas_drop(r, remove);
}

int fsm_replicas_change(struct apply *a, const void *command)
{
	const struct cmd_replicas_change *c = command;
	struct place before;
	int rc = load_set(a, c->topic, c->expect_id, c->partition, c->expect_epoch, &before);
	if (rc)
		return rc;
	if (c->add.len == 0 && c->remove.len == 0)
		return FSM_INVALID;
	if (c->add.len) {
		rc = judge_placeable_owner(a, c->add);
		if (rc == 0 && fsm_replicas_find(&before.set, c->add))
			rc = FSM_PARTITION_ASSIGNED;
		if (rc == 0 && before.set.count == FSM_REPLICAS_MAX)
			rc = FSM_REPLICA_LIMIT;
		if (rc == 0)
			rc = recovery_check_receiver(a, &before, c->add);
		if (rc == 0)
			rc = maintenance_check_receiver(a, c->add);
	}
	if (rc == 0 && c->remove.len)
		rc = judge_removal(a, &before, c->remove, c->add.len == 0);
	if (rc || is_judging(a))
		return rc;
	struct place now = before;
	fsm_replicas_put(&now.set, c->add, c->remove);
	return place_store(a, &before, &now);
}
