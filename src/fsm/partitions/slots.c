/* Read and change the partitions' slots in x_topic while an entry is applied.
 *
 * From format 4 a slot also holds its partition's replicas, so that a report or an eviction changes a single row. A set
 * that does not fit, such as one with a replacement in flight, has a row in x_replicas instead.
 *
 * One topic at a time stays open until slots_flush. Most changes keep a slot's members, and patch the encoded row. Any
 * other decodes all its slots. */
#include <assert.h>

#include "fsm/partitions/partitions_internal.h"
#include "fsm/topics/topics_internal.h"

struct open_topic {
	struct str name;
	bool is_decoded; /* `packed` is current. Otherwise the row is in work->topic. */
	struct packed was, packed;
};

static struct str encoded_row(const struct apply *a)
{
	return (struct str){ (const char *)a->work->topic.data, a->work->topic.len };
}

static struct open_topic *find_open(const struct apply *a, struct str name)
{
	return a->open_topic && str_eq(a->open_topic->name, name) ? a->open_topic : NULL;
}

void places_begin(struct apply *a, struct str topic, const struct packed *packed)
{
	const struct open_topic open = { .name = topic, .is_decoded = true, .packed = *packed };
	assert(!a->open_topic);
	a->open_topic = arena_dup(a->arena, &open, sizeof(open));
}

int slots_flush(struct apply *a)
{
	const struct open_topic *o = a->open_topic;
	a->open_topic = NULL;
	if (!o)
		return 0;
	return o->is_decoded ? packed_store(a, o->name, &o->was, &o->packed)
	                     : fsm_put(a, STORE_X_TOPIC, o->name, encoded_row(a), 0);
}

/* ERR_NOTFOUND: there is no such topic. */
static int open_topic(struct apply *a, struct str name)
{
	struct fsm_topic header;
	struct str row;
	if (find_open(a, name))
		return 0;
	int rc = slots_flush(a);
	if (rc || (rc = store_get(a->txn, STORE_X_TOPIC, name, &row)))
		return rc;
	if (!packed_read_topic(row, &header))
		return fsm_corrupt(a, STORE_X_TOPIC, name, "unsupported row format");
	buf_clear(&a->work->topic);
	buf_put(&a->work->topic, row.p, row.len);
	a->open_topic = arena_dup(a->arena, &(struct open_topic){ .name = name }, sizeof(struct open_topic));
	return 0;
}

/* The slots take up to 1 MB and an entry may open a topic for each command, so they stay out of the entry's arena. */
static struct packed *decode_open_topic(struct apply *a)
{
	struct open_topic *o = a->open_topic;
	if (!o->is_decoded) {
		struct arena *arena = &a->work->decoded;
		arena_reset(arena);
		o->is_decoded = packed_decode(encoded_row(a), arena, &o->was);
		assert(o->is_decoded);
		o->packed = o->was;
		o->packed.slots = arena_dup(arena, o->was.slots, o->was.count * sizeof(*o->was.slots));
	}
	return &o->packed;
}

/* The result is valid until the next write. ERR_NOTFOUND: there is no such topic or partition. */
static int get_slot(struct apply *a, struct str topic, uint32_t partition, struct slot *out,
                    struct slot_replicas *replicas)
{
	const struct open_topic *o = find_open(a, topic);
	struct str row;
	if (o && o->is_decoded) {
		if (partition >= o->packed.count)
			return ERR_NOTFOUND;
		*out = o->packed.slots[partition];
		return 0;
	}
	if (o) {
		row = encoded_row(a);
	} else {
		/* Flush while the store's cursor is on the open row, which saves finding and verifying it again. */
		int rc = slots_flush(a);
		if (rc || (rc = store_get(a->txn, STORE_X_TOPIC, topic, &row)))
			return rc;
	}
	return packed_get_slot(row, partition, out, replicas) ? 0 : ERR_NOTFOUND;
}

int place_version(struct apply *a, struct str topic, uint32_t partition, raft_index *out)
{
	struct slot slot = { 0 };
	const int rc = get_slot(a, topic, partition, &slot, NULL);
	*out = slot.version;
	return rc;
}

int slots_load(struct apply *a, struct place *p)
{
	struct slot_replicas replicas;
	struct slot slot;
	if (!is_judging(a) && format_of(a) < FSM_FORMAT_4)
		return ERR_NOTFOUND;
	const int rc = get_slot(a, p->topic, p->partition, &slot, &replicas);
	if (rc || !slot.replicas)
		return rc ? rc : ERR_NOTFOUND;
	packed_expand_replicas(slot.replicas, &p->set);
	for (size_t i = 0; i < p->set.count; i++)
		p->set.items[i].id = arena_str(a->arena, p->set.items[i].id);
	p->owner = slot.leaderless ? STR_LIT("") : p->set.items[0].id;
	p->target = STR_LIT("");
	return 0;
}

static void set_slot(struct apply *a, uint32_t partition, struct slot slot)
{
	if (!a->open_topic->is_decoded && packed_patch_slot(&a->work->topic, partition, &slot, a->index))
		return;
	struct packed *packed = decode_open_topic(a);
	if (slot.replicas)
		slot.replicas = arena_dup(a->arena, slot.replicas, sizeof(*slot.replicas));
	packed->changed.assignments = a->index;
	packed->slots[partition] = slot;
}

static int store_orphan(struct apply *a, const struct place *before, const struct place *now)
{
	uint8_t key[STORE_KEY_MAX];
	const struct str at = key_place(key, now->topic, now->partition);
	const int rc = now->owner.len ? fsm_put(a, STORE_X_ORPHAN, at, STR_LIT(""), 0) : fsm_del(a, STORE_X_ORPHAN, at);
	return rc ? rc : replicas_save(a, before, now);
}

int slots_store(struct apply *a, const struct place *before, const struct place *now)
{
	static const struct place without_row;
	uint8_t key[STORE_KEY_MAX];
	struct slot_replicas old_replicas, replicas;
	struct slot old;
	int rc = open_topic(a, now->topic);
	if (rc == 0)
		rc = get_slot(a, now->topic, now->partition, &old, &old_replicas);
	if (rc)
		return rc == ERR_NOTFOUND ? store_orphan(a, before, now) : rc;
	/* The slot has a checksum and the row has none, so damage must not pass from the row to the slot. */
	if (format_of(a) >= FSM_FORMAT_2 && (!str_eq(old.owner, before->owner) || !str_eq(old.target, before->target)))
		return store_report_damage(a->txn, STORE_ASSIGNMENTS, "a row differs from its topic's owner list");
	/* The migrations to formats 2 and 3 walk x_replicas, so a row must stay there until they have seen it. */
	const bool fits =
	    (old.replicas || a->work->state.migrated >= FSM_FORMAT_4) && packed_fit_replicas(now, &replicas);
	const bool leaderless = now->owner.len == 0 && now->set.count > 0;
	const struct slot slot = {
		.owner = now->owner,
		.target = now->target,
		.version = version_of(a),
		.move_id = now->target.len ? a->index : 0, /* Only a new target or source stores a row with a target. */
		.leaderless = leaderless,
		.pinned = old.pinned && (now->owner.len > 0 || (leaderless && format_of(a) >= FSM_FORMAT_3)),
		.replicas = fits ? &replicas : NULL,
	};
	set_slot(a, now->partition, slot);
	if (!fits)
		return replicas_save(a, old.replicas ? &without_row : before, now);
	return old.replicas ? 0 : fsm_del(a, STORE_X_REPLICAS, key_place(key, now->topic, now->partition));
}

/* The version stays, so brokers and watchers see no change. */
int slots_backfill(struct apply *a, struct str key)
{
	struct slot_replicas replicas;
	struct place p;
	if (!key_place_parse(key, &p.topic, &p.partition))
		return fsm_corrupt(a, STORE_X_REPLICAS, key, "invalid key");
	int rc = place_load(a, p.topic, p.partition, &p);
	if (rc || !packed_fit_replicas(&p, &replicas) || (rc = open_topic(a, p.topic)))
		return rc == ERR_NOTFOUND ? 0 : rc;
	struct packed *packed = decode_open_topic(a);
	if (p.partition >= packed->count || !str_eq(packed->slots[p.partition].owner, p.owner))
		return store_report_damage(a->txn, STORE_ASSIGNMENTS, "a row differs from its topic's owner list");
	packed->slots[p.partition].replicas = arena_dup(a->arena, &replicas, sizeof(replicas));
	return fsm_del(a, STORE_X_REPLICAS, key);
}

int place_pin(struct apply *a, struct str topic, uint32_t partition, bool pinned)
{
	struct packed old, packed;
	int rc = packed_load(a, topic, &old);
	if (rc)
		return rc;
	assert(partition < old.count);
	if (old.slots[partition].pinned == pinned)
		return 0;
	packed = old;
	packed.slots = arena_dup(a->arena, old.slots, old.count * sizeof(*old.slots));
	packed.changed.assignments = a->index;
	packed.slots[partition].pinned = pinned;
	packed.slots[partition].version = version_of(a);
	fsm_touch(a, FSM_DOMAIN_ASSIGNMENTS);
	return packed_store(a, topic, &old, &packed);
}
