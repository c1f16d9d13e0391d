/* The value of x_topic: what a GET needs beside the stored record, in one piece. Little-endian:
 *
 *    0 u8  version 3        1 u8 replicated 2 u16 names        4 u32 schema version
 *    8 u64 last change of assignments      16 u64 of the schema
 *   24 u32 slots           28 u32 bytes of names               32 u32 bytes of tail   36 u8 stateless
 *   37 u8  stopped         38 u16 zero
 *   40 slots, 24 each:     u16 owner, u16 target, u32 flags, u64 version, u64 move id
 *                          (a name: 0 = none, else 1 + its position among the names)
 *         with replicas:   u32 epoch, u8 flags, u8 states, u16 epoch's high bits, u64 version, four u16 replicas
 *                          (the first is the owner, unless it is leaderless; such a row has version 4)
 *      offsets of names:   u32 each, from the first name
 *      names:              u8 length, bytes
 *      tail
 *
 * Names stand once, in the order in which the slots first mention them, so equal contents are equal bytes. What most
 * changes of a topic move is not here, so that they need not write it: retention, quotas, the time of the last change.
 */
#include <assert.h>
#include <string.h>

#include "base/mem.h"
#include "fsm/topics/topics_internal.h"

#define HEADER 40
#define SLOT 24
#define OFFSET 4
#define SLOT_LEADERLESS 1u
#define SLOT_PINNED 2u
#define SLOT_HAS_REPLICAS 4u
#define EPOCH_BITS 48

static_assert(FSM_PARTITIONS_MAX <= UINT16_MAX / SLOT_REPLICAS_MAX, "the names are counted in 16 bits");

struct layout {
	uint32_t names, slots, names_len, tail_len;
	const uint8_t *slot, *offset, *name, *tail; /* where each part begins */
};

static bool lay_out(struct str bytes, struct layout *l)
{
	const uint8_t *b = (const uint8_t *)bytes.p;
	if (bytes.len < HEADER || b[0] < FORMAT_X_TOPIC || b[0] > FORMAT_X_TOPIC_NEWEST)
		return false;
	l->names = get_le16(b + 2);
	l->slots = get_le32(b + 24);
	l->names_len = get_le32(b + 28);
	l->tail_len = get_le32(b + 32);
	if (l->slots > FSM_PARTITIONS_MAX)
		return false;
	l->slot = b + HEADER;
	l->offset = l->slot + (size_t)l->slots * SLOT;
	l->name = l->offset + (size_t)l->names * OFFSET;
	l->tail = l->name + l->names_len;
	return bytes.len ==
	       HEADER + (size_t)l->slots * SLOT + (size_t)l->names * OFFSET + l->names_len + (size_t)l->tail_len;
}

/* The ref-th name; "" for 0 and for a reference that leads nowhere. */
static struct str name_at(const struct layout *l, uint32_t ref)
{
	if (ref == 0 || ref > l->names)
		return (struct str){ "", 0 };
	const size_t at = get_le32(l->offset + (size_t)(ref - 1) * OFFSET);
	if (at >= l->names_len || at + 1 + l->name[at] > l->names_len)
		return (struct str){ "", 0 };
	return (struct str){ (const char *)l->name + at + 1, l->name[at] };
}

static uint16_t replica_ref(const uint8_t *slot, size_t i)
{
	return get_le16(slot + 16 + 2 * i);
}

static void replicas_at(const struct layout *l, const uint8_t *slot, struct slot_replicas *out)
{
	out->epoch = get_le32(slot) | (uint64_t)get_le16(slot + 6) << 32;
	out->states = slot[5];
	for (out->count = 0; out->count < SLOT_REPLICAS_MAX && replica_ref(slot, out->count); out->count++)
		out->ids[out->count] = name_at(l, replica_ref(slot, out->count));
}

/* With `replicas` NULL, the slot's replicas are skipped. */
static inline void slot_at(const struct layout *l, uint32_t p, struct slot *out, struct slot_replicas *replicas)
{
	const uint8_t *s = l->slot + (size_t)p * SLOT;
	const bool has_replicas = s[4] & SLOT_HAS_REPLICAS;
	out->leaderless = s[4] & SLOT_LEADERLESS;
	out->pinned = s[4] & SLOT_PINNED;
	out->version = get_le64(s + 8);
	out->owner = name_at(l, !has_replicas ? get_le16(s) : out->leaderless ? 0 : replica_ref(s, 0));
	out->target = name_at(l, has_replicas ? 0 : get_le16(s + 2));
	out->move_id = has_replicas ? 0 : get_le64(s + 16);
	out->replicas = has_replicas ? replicas : NULL;
	if (has_replicas && replicas)
		replicas_at(l, s, replicas);
}

bool packed_get_slot(struct str row, uint32_t partition, struct slot *out, struct slot_replicas *replicas)
{
	struct layout l;
	if (!lay_out(row, &l) || partition >= l.slots)
		return false;
	slot_at(&l, partition, out, replicas);
	return true;
}

static struct fsm_topic_versions read_versions(const uint8_t *b)
{
	return (struct fsm_topic_versions){ get_le64(b + 8), get_le64(b + 16) };
}

bool packed_decode(struct str bytes, struct arena *a, struct packed *out)
{
	struct layout l;
	if (!lay_out(bytes, &l))
		return false;
	const uint8_t *b = (const uint8_t *)bytes.p;
	out->replicated = b[1] != 0;
	out->stateless = b[36] != 0;
	out->stopped = b[37] != 0;
	out->schema_version = get_le32(b + 4);
	out->changed = read_versions(b);
	out->count = l.slots;
	out->slots = arena_alloc(a, (size_t)l.slots * sizeof(*out->slots));
	struct slot_replicas *sets = b[0] > FORMAT_X_TOPIC ? arena_alloc(a, (size_t)l.slots * sizeof(*sets)) : NULL;
	for (uint32_t p = 0; p < l.slots; p++)
		slot_at(&l, p, &out->slots[p], sets ? &sets[p] : NULL);
	out->tail = (struct str){ (const char *)l.tail, l.tail_len };
	return true;
}

/* ---- writing ---- */

struct names {
	struct str *list; /* SLOT_REPLICAS_MAX per slot */
	uint16_t *refs;   /* hash table of references into `list`; 0 = free */
	size_t mask;
	uint32_t count;
	size_t len; /* bytes of all, with their length bytes */
};

static uint16_t name_ref(struct names *n, struct str name)
{
	if (name.len == 0)
		return 0;
	size_t at = fsm_hash(name) & n->mask;
	for (; n->refs[at]; at = (at + 1) & n->mask)
		if (str_eq(n->list[n->refs[at] - 1], name))
			return n->refs[at];
	assert(name.len <= UINT8_MAX);
	n->list[n->count++] = name;
	n->len += 1 + name.len;
	return n->refs[at] = (uint16_t)n->count;
}

/* `refs` names the replicas, or without any the owner and the target. */
static void put_slot(const struct slot *s, const uint16_t refs[SLOT_REPLICAS_MAX], uint8_t *to)
{
	put_le32(to + 4, (s->leaderless ? SLOT_LEADERLESS : 0) | (s->pinned ? SLOT_PINNED : 0) |
	                     (s->replicas ? SLOT_HAS_REPLICAS : 0));
	put_le64(to + 8, s->version);
	if (!s->replicas) {
		put_le16(to, refs[0]);
		put_le16(to + 2, refs[1]);
		put_le64(to + 16, s->move_id);
		return;
	}
	put_le32(to, (uint32_t)s->replicas->epoch);
	to[5] = s->replicas->states;
	put_le16(to + 6, (uint16_t)(s->replicas->epoch >> 32));
	for (size_t i = 0; i < SLOT_REPLICAS_MAX; i++)
		put_le16(to + 16 + 2 * i, refs[i]);
}

/* In the order of their ids, so that an election leaves the list of names as it is. */
static void name_replicas(struct names *n, const struct slot_replicas *r, uint16_t refs[SLOT_REPLICAS_MAX])
{
	for (size_t done = 0; done < r->count; done++) {
		size_t least = 0;
		for (size_t i = 1; i < r->count; i++)
			if (!refs[i] && (refs[least] || str_cmp(r->ids[i], r->ids[least]) < 0))
				least = i;
		refs[least] = name_ref(n, r->ids[least]);
	}
}

/* Returns the version of the layout that they need. */
static uint8_t put_slots(const struct packed *p, struct names *n, uint8_t *to)
{
	uint8_t version = FORMAT_X_TOPIC;
	for (uint32_t i = 0; i < p->count; i++, to += SLOT) {
		const struct slot *s = &p->slots[i];
		uint16_t refs[SLOT_REPLICAS_MAX] = { 0 };
		if (s->replicas) {
			name_replicas(n, s->replicas, refs);
			version = FORMAT_X_TOPIC_NEWEST;
		} else {
			refs[0] = name_ref(n, s->owner);
			refs[1] = name_ref(n, s->target);
		}
		put_slot(s, refs, to);
	}
	return version;
}

static void put_names(const struct names *n, struct buf *out)
{
	uint8_t offset[OFFSET];
	uint32_t at = 0;
	for (uint32_t i = 0; i < n->count; i++) {
		put_le32(offset, at);
		buf_put(out, offset, sizeof(offset));
		at += 1 + (uint32_t)n->list[i].len;
	}
	for (uint32_t i = 0; i < n->count; i++) {
		buf_putc(out, (char)n->list[i].len);
		buf_put(out, n->list[i].p, n->list[i].len);
	}
}

void packed_encode(const struct packed *p, struct buf *out)
{
	assert(p->count <= FSM_PARTITIONS_MAX);
	const size_t most = SLOT_REPLICAS_MAX * (size_t)p->count;
	struct names names = { .list = mem_alloc((most + 1) * sizeof(struct str)), .mask = 7 };
	while (names.mask < most + most / 2)
		names.mask = 2 * names.mask + 1;
	names.refs = mem_zalloc((names.mask + 1) * sizeof(*names.refs));
	const size_t start = out->len;
	const size_t fixed = HEADER + (size_t)p->count * SLOT;
	buf_reserve(out, fixed);
	buf_advance(out, fixed);

	uint8_t *b = out->data + start;
	b[0] = put_slots(p, &names, b + HEADER);
	b[1] = p->replicated;
	put_le16(b + 2, (uint16_t)names.count);
	put_le32(b + 4, p->schema_version);
	put_le64(b + 8, p->changed.assignments);
	put_le64(b + 16, p->changed.schema);
	put_le32(b + 24, p->count);
	put_le32(b + 28, (uint32_t)names.len);
	put_le32(b + 32, (uint32_t)p->tail.len);
	put_le32(b + 36, p->stateless);
	b[37] = p->stopped;
	put_names(&names, out);
	buf_put(out, p->tail.p, p->tail.len);
	mem_free(names.list);
	mem_free(names.refs);
}

/* The reference with which an encoded slot names this replica, or 0. */
static uint16_t find_replica(const struct layout *l, const uint8_t *slot, struct str id)
{
	for (size_t i = 0; i < SLOT_REPLICAS_MAX; i++)
		if (str_eq(name_at(l, replica_ref(slot, i)), id))
			return replica_ref(slot, i);
	return 0;
}

bool packed_patch_slot(struct buf *row, uint32_t partition, const struct slot *now, raft_index index)
{
	uint16_t refs[SLOT_REPLICAS_MAX] = { 0 };
	struct slot_replicas replicas;
	struct layout l;
	struct slot old;
	const bool ok = lay_out((struct str){ (const char *)row->data, row->len }, &l);
	assert(ok && partition < l.slots);
	uint8_t *at = row->data + HEADER + (size_t)partition * SLOT;
	slot_at(&l, partition, &old, &replicas);
	if (old.replicas && now->replicas && old.replicas->count == now->replicas->count) {
		for (size_t i = 0; i < now->replicas->count; i++)
			if ((refs[i] = find_replica(&l, at, now->replicas->ids[i])) == 0)
				return false;
	} else if (!old.replicas && !now->replicas && old.owner.len && str_eq(old.owner, now->owner) &&
	           !old.target.len && !now->target.len) {
		refs[0] = get_le16(at);
	} else {
		return false;
	}
	put_slot(now, refs, at);
	put_le64(row->data + 8, index);
	return true;
}

bool packed_fit_replicas(const struct place *p, struct slot_replicas *out)
{
	const struct fsm_replicas *set = &p->set;
	if (set->count == 0 || set->count > SLOT_REPLICAS_MAX || set->epoch >> EPOCH_BITS || p->target.len ||
	    (p->owner.len && !str_eq(p->owner, set->items[0].id)))
		return false;
	*out = (struct slot_replicas){ .epoch = set->epoch, .count = (uint8_t)set->count };
	for (size_t i = 0; i < set->count; i++) {
		if (set->items[i].replaces.len)
			return false;
		out->ids[i] = set->items[i].id;
		out->states |= (uint8_t)(fsm_replica_state(&set->items[i]) << 2 * i);
	}
	return true;
}

void packed_expand_replicas(const struct slot_replicas *from, struct fsm_replicas *out)
{
	out->epoch = from->epoch;
	out->count = from->count;
	for (size_t i = 0; i < from->count; i++)
		out->items[i] = fsm_replica_of(from->ids[i], (enum fsm_replica_state)(from->states >> 2 * i & 3));
}

uint32_t packed_unplaced(const struct packed *p)
{
	uint32_t n = 0;
	for (uint32_t i = 0; i < p->count && !p->stopped; i++)
		n += p->slots[i].owner.len == 0 && !p->slots[i].leaderless;
	return n;
}

void fsm_put_topic_tail(const struct topic *t, const struct topic_extra *x, struct buf *out)
{
	assert(x->replicas > 0); /* TOPIC_EXTRA_DEFAULT is what a topic without additions has */
	if (t->role.len == 0)
		buf_puts(out, ",\"role\":\"" TOPIC_ROLE_STANDALONE "\"");
	/* An object goes on where another one ends. */
	const size_t at = out->len;
	record_put_json(&topic_extra_type, x, out);
	out->data[at] = ',';
	out->len--;
}

/* ---- readers ---- */

void fsm_topic_owner(const struct fsm_topic *t, uint32_t p, struct fsm_owner *out)
{
	struct layout l;
	struct slot s;
	const bool ok = lay_out(t->packed, &l);
	assert(ok && p < l.slots);
	slot_at(&l, p, &s, NULL);
	*out = (struct fsm_owner){ s.owner, s.target, s.version, s.move_id, s.leaderless, s.pinned };
}

bool packed_read_topic(struct str bytes, struct fsm_topic *out)
{
	struct layout l;
	if (!lay_out(bytes, &l))
		return false;
	const uint8_t *b = (const uint8_t *)bytes.p;
	out->packed = bytes;
	out->replicated = b[1] != 0;
	out->stateless = b[36] != 0;
	out->schema_version = get_le32(b + 4);
	out->changed = read_versions(b);
	out->stopped = b[37] != 0;
	out->partition_count = l.slots;
	out->tail = (struct str){ (const char *)l.tail, l.tail_len };
	return true;
}
