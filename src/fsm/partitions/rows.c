/* One row of `assignments`, and everything that is derived from rows: packed owners, partitions by member, counts,
 * moves, orphans. A row changes only here. */
#include <assert.h>
#include <string.h>

#include "base/mem.h"
#include "fsm/changes/changes_internal.h"
#include "fsm/members/members_internal.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/recovery/recovery_internal.h"
#include "fsm/serving/serving_internal.h"

/* ---- x_member ----
 *
 *   0 u8 version 3   1 u8 kind   2 u8 offers   3 u8 cordoned   4 u32 owned   8 u32 coming   12 u32 leaving
 *   16 u32 leads   20 u32 follows   24 u32 bytes of tags   28 u32 bytes of labels   32 u8 bytes of session
 *   33 u8 bytes of store id   34 tags and labels (JSON), session, store id
 *
 * A row that says nothing but the defaults is not kept. */

#define MEMBER_ROW_HEADER 34

const struct member_row member_row_default = {
	.kind = FSM_KIND_SERVER,
	.offers = true,
	.tags = { "", 0 },
	.labels = { "", 0 },
	.session = { "", 0 },
	.store_id = { "", 0 },
};

bool member_row_is_default(const struct member_row *row)
{
	const struct member_row *d = &member_row_default;
	return row->kind == d->kind && row->offers == d->offers && row->cordoned == d->cordoned && !row->tags.len &&
	       !row->labels.len && !row->session.len && !row->store_id.len && !row->counts.owned &&
	       !row->counts.coming && !row->counts.leaving && !row->counts.leads && !row->counts.follows;
}

static struct str cut(const char **at, size_t len)
{
	const struct str s = { *at, len };
	*at += len;
	return s;
}

bool member_row_decode(struct str bytes, struct member_row *out)
{
	const uint8_t *b = (const uint8_t *)bytes.p;
	if (bytes.len < MEMBER_ROW_HEADER || b[0] != FORMAT_X_MEMBER || b[1] > FSM_KIND_WORKER || b[2] > 1 || b[3] > 1)
		return false;
	const uint64_t tags = get_le32(b + 24), labels = get_le32(b + 28), session = b[32], store = b[33];
	const char *at = bytes.p + MEMBER_ROW_HEADER;
	if (bytes.len != MEMBER_ROW_HEADER + tags + labels + session + store)
		return false;
	*out = (struct member_row){
		.kind = (enum fsm_member_kind)b[1],
		.offers = b[2] != 0,
		.cordoned = b[3] != 0,
		.counts = { get_le32(b + 4), get_le32(b + 8), get_le32(b + 12), get_le32(b + 16), get_le32(b + 20) },
	};
	out->tags = cut(&at, tags);
	out->labels = cut(&at, labels);
	out->session = cut(&at, session);
	out->store_id = cut(&at, store);
	return true;
}

int member_row_load(struct apply *a, struct str id, struct member_row *out)
{
	struct str v;
	int rc = fsm_get_copy(a, STORE_X_MEMBER, id, &v);
	if (rc == ERR_NOTFOUND) {
		*out = member_row_default;
		return 0;
	}
	if (rc)
		return rc;
	return member_row_decode(v, out) ? 0 : fsm_corrupt(a, STORE_X_MEMBER, id, "unsupported row format");
}

int member_row_store(struct apply *a, struct str id, const struct member_row *row)
{
	const struct fsm_member_counts *n = &row->counts;
	uint8_t b[MEMBER_ROW_HEADER] = { FORMAT_X_MEMBER, (uint8_t)row->kind, row->offers, row->cordoned };
	if (member_row_is_default(row))
		return fsm_del(a, STORE_X_MEMBER, id);
	assert(row->session.len <= UINT8_MAX && row->store_id.len <= UINT8_MAX);
	put_le32(b + 4, n->owned);
	put_le32(b + 8, n->coming);
	put_le32(b + 12, n->leaving);
	put_le32(b + 16, n->leads);
	put_le32(b + 20, n->follows);
	put_le32(b + 24, (uint32_t)row->tags.len);
	put_le32(b + 28, (uint32_t)row->labels.len);
	b[32] = (uint8_t)row->session.len;
	b[33] = (uint8_t)row->store_id.len;
	buf_clear(&a->value);
	buf_put(&a->value, b, sizeof(b));
	buf_put(&a->value, row->tags.p, row->tags.len);
	buf_put(&a->value, row->labels.p, row->labels.len);
	buf_put(&a->value, row->session.p, row->session.len);
	buf_put(&a->value, row->store_id.p, row->store_id.len);
	return fsm_put(a, STORE_X_MEMBER, id, (struct str){ (const char *)a->value.data, a->value.len }, 0);
}

/* ---- who holds what ---- */

uint8_t place_roles(const struct place *p, struct str member)
{
	return (uint8_t)((str_eq(p->owner, member) ? FSM_ROLE_OWNER : 0) |
	                 (str_eq(p->target, member) ? FSM_ROLE_TARGET : 0) |
	                 (fsm_replicas_find(&p->set, member) ? FSM_ROLE_REPLICA : 0));
}

static void count_in(struct fsm_member_counts *n, const struct place *p, struct str member, uint32_t by)
{
	if (str_eq(p->owner, member)) {
		n->owned += by;
		n->leaving += p->target.len ? by : 0;
		n->leads += p->set.count ? by : 0;
	} else {
		n->follows += fsm_replicas_find(&p->set, member) ? by : 0;
	}
	if (str_eq(p->target, member))
		n->coming += by;
}

/* ---- what places share ----
 *
 * A topic's packed list and the counts of a member are touched by each of their partitions. While placements follow
 * each other in an entry, as they do behind a new topic, these stay open and are written once, behind the last. Nothing
 * that a placement judges reads them. */

struct open_member {
	struct str id;
	struct member_row row;
	struct fsm_member_counts was; /* as stored */
	struct open_member *next, *same_hash;
};

struct places_open {
	struct open_member *members, *by_hash[64];
};

/* In the arena, as the entry is. */
static struct places_open *places_open(struct apply *a)
{
	if (!a->places)
		a->places = arena_zalloc(a->arena, sizeof(*a->places));
	return a->places;
}

static int open_member(struct apply *a, struct str id, struct open_member **out)
{
	struct places_open *o = places_open(a);
	struct open_member **bucket = &o->by_hash[fsm_hash(id) % ARRAY_LEN(o->by_hash)];
	for (struct open_member *m = *bucket; m; m = m->same_hash) {
		if (str_eq(m->id, id)) {
			*out = m;
			return 0;
		}
	}
	struct open_member *m = arena_alloc(a->arena, sizeof(*m));
	int rc = member_row_load(a, id, &m->row);
	m->id = id;
	m->was = m->row.counts;
	m->next = o->members;
	m->same_hash = *bucket;
	if (rc == 0)
		*out = *bucket = o->members = m;
	return rc;
}

int places_flush(struct apply *a)
{
	int rc = slots_flush(a);
	const struct open_member *m = a->places ? a->places->members : NULL;
	a->places = NULL;
	for (; rc == 0 && m; m = m->next) {
		if (memcmp(&m->was, &m->row.counts, sizeof(m->was)) != 0)
			rc = member_row_store(a, m->id, &m->row);
		if (rc == 0 && m->was.leads > 0 && m->row.counts.leads == 0)
			rc = broker_finish_stop(a, m->id);
	}
	return rc;
}

/* Index and counts of one member that the row named before, names now, or both. */
static int update_member(struct apply *a, struct str member, const struct place *before, const struct place *now)
{
	uint8_t key[STORE_KEY_MAX];
	const struct str held = key_held(key, member, now->topic, now->partition);
	const uint8_t was = place_roles(before, member), is = place_roles(now, member);
	struct open_member *m = NULL;
	int rc = 0;
	if (is == was && !before->target.len == !now->target.len && !before->set.count == !now->set.count)
		return 0;
	if (is == 0)
		rc = fsm_del(a, STORE_X_BY_MEMBER, held);
	else if (is != was)
		rc = fsm_put(a, STORE_X_BY_MEMBER, held, (struct str){ (const char *)&is, 1 }, was ? 0 : PUT_NEW);
	if (rc == 0)
		rc = open_member(a, member, &m);
	if (rc)
		return rc;
	count_in(&m->row.counts, before, member, (uint32_t)-1);
	count_in(&m->row.counts, now, member, 1);
	if (m->row.kind != FSM_KIND_WORKER)
		return 0;
	/* A new target is woken too, because the handover waits for its heartbeat. */
	const bool must_confirm = (is & FSM_ROLE_TARGET) && format_of(a) >= FSM_FORMAT_5;
	return ((was | is) & FSM_ROLE_OWNER) || must_confirm ? broker_note_revoked(a, member) : 0;
}

/* Everybody that a place names, each once. */
static size_t named(const struct place *before, const struct place *now, struct str out[4 + 2 * FSM_REPLICAS_MAX])
{
	struct str all[4 + 2 * FSM_REPLICAS_MAX] = { before->owner, before->target, now->owner, now->target };
	size_t n = 4, count = 0;
	for (size_t i = 0; i < before->set.count; i++)
		all[n++] = before->set.items[i].id;
	for (size_t i = 0; i < now->set.count; i++)
		all[n++] = now->set.items[i].id;
	for (size_t i = 0; i < n; i++) {
		bool done = all[i].len == 0;
		for (size_t k = 0; k < count && !done; k++)
			done = str_eq(all[i], out[k]);
		if (!done)
			out[count++] = all[i];
	}
	return count;
}

static int update_members(struct apply *a, const struct place *before, const struct place *now)
{
	struct str all[4 + 2 * FSM_REPLICAS_MAX];
	const size_t count = named(before, now, all);
	for (size_t i = 0; i < count; i++) {
		int rc = update_member(a, all[i], before, now);
		if (rc)
			return rc;
	}
	return 0;
}

/* ---- what is derived per place ---- */

static int update_move(struct apply *a, const struct place *before, const struct place *now)
{
	uint8_t key[STORE_KEY_MAX];
	const struct str at = key_place(key, now->topic, now->partition);
	if (str_eq(before->target, now->target))
		return 0;
	return now->target.len ? fsm_put(a, STORE_X_MOVE, at, now->target, 0) : fsm_del(a, STORE_X_MOVE, at);
}

static bool is_leaderless(const struct place *p)
{
	return p->owner.len == 0 && p->set.count > 0;
}

static int update_leaderless(struct apply *a, const struct place *before, const struct place *now)
{
	uint8_t key[STORE_KEY_MAX];
	const struct str at = key_place(key, now->topic, now->partition);
	if (is_leaderless(before) == is_leaderless(now))
		return 0;
	if (is_leaderless(now))
		return fsm_put(a, STORE_X_LEADERLESS, at, (struct str){ "", 0 }, 0);
	const int rc = fsm_del(a, STORE_X_LEADERLESS, at);
	return rc ? rc : inventory_on_leader(a, now->topic, now->partition);
}

/* Leaves the owner and the target empty if there is no row. */
static int load_row(struct apply *a, struct place *p)
{
	char key[ROW_KEY_MAX];
	struct assignment row = { 0 };
	const struct str at = { key, row_key(key, p->topic, p->partition) };
	const int rc = fsm_get_record(a, STORE_ASSIGNMENTS, at, &assignment_type, &row);
	if (rc == 0 && (!str_eq(row.topic, p->topic) || row.partition != p->partition || row.owner_id.len == 0))
		return fsm_corrupt(a, STORE_ASSIGNMENTS, at, "the row does not match its key");
	p->owner = row.owner_id;
	p->target = row.target_id;
	return rc == ERR_NOTFOUND ? 0 : rc;
}

int place_load(struct apply *a, struct str topic, int64_t partition, struct place *out)
{
	if (topic.len > TOPIC_STORED_NAME_MAX || partition < 0 || partition > PARTITION_MAX)
		return ERR_NOTFOUND;
	*out = (struct place){ .topic = topic, .partition = (uint32_t)partition };
	store_request_bulk(a->txn);
	int rc = slots_load(a, out);
	if (rc == 0 && !is_judging(a)) /* Validation and fsm_check still read Narad's row. */
		return 0;
	if (rc == ERR_NOTFOUND)
		rc = replicas_load(a, topic, out->partition, &out->set);
	if (rc == 0)
		rc = load_row(a, out);
	return rc || out->owner.len || out->set.count ? rc : ERR_NOTFOUND;
}

/* The row as Narad would have it. Its end is no end of the partition while copies are there. */
static int store_row(struct apply *a, const struct place *before, const struct place *now)
{
	char key[ROW_KEY_MAX];
	char shown[ROW_KEY_MAX];
	const struct str at = { key, row_key(key, now->topic, now->partition) };
	const struct assignment row = { now->topic, now->partition, now->owner, now->target };
	assert(at.len);
	if (now->owner.len) {
		fsm_touch(a, FSM_DOMAIN_ASSIGNMENTS); /* notes_holders notifies the watchers. */
		/* A row with replicas has been written here before, so it already has the canonical encoding. */
		if (before->set.count && str_eq(before->owner, now->owner) && str_eq(before->target, now->target))
			return 0;
		return fsm_put_record(a, STORE_ASSIGNMENTS, at, &assignment_type, &row,
		                      PUT_QUIET | (before->owner.len ? 0 : PUT_NEW));
	}
	int rc = before->owner.len ? fsm_del(a, STORE_ASSIGNMENTS, at) : 0;
	if (rc || (now->set.count == 0 && (before->owner.len || before->set.count == 0)))
		return rc;
	memcpy(shown, key, at.len);
	shown[now->topic.len] = '/';
	fsm_note(a, FSM_DOMAIN_ASSIGNMENTS, (struct str){ shown, at.len }, now->set.count ? FSM_OP_PUT : FSM_OP_DELETE);
	return 0;
}

static int store_place(struct apply *a, const struct place *before, const struct place *now)
{
	assert(str_eq(before->topic, now->topic) && before->partition == now->partition);
	assert(now->owner.len || now->target.len == 0);
	int rc = store_row(a, before, now);
	if (rc == 0 && !str_eq(before->owner, now->owner) && (now->owner.len || now->set.count))
		rc = broker_note_revoked(a, before->owner);
	/* An owner without replicas sends no report, so only its lease can show that it has seen the assignment. */
	if (rc == 0 && !str_eq(before->owner, now->owner) && now->owner.len && !now->set.count &&
	    format_of(a) >= FSM_FORMAT_4)
		rc = broker_note_revoked(a, now->owner);
	if (rc == 0)
		rc = update_members(a, before, now);
	if (rc == 0)
		rc = update_move(a, before, now);
	if (rc == 0)
		rc = move_causes_update_place(a, before, now);
	if (rc == 0)
		rc = update_leaderless(a, before, now);
	if (rc == 0)
		rc = copies_update(a, before, now);
	if (rc == 0)
		rc = redundancy_update_place(a, before, now);
	if (rc == 0)
		rc = history_update_place(a, before, now);
	if (rc == 0)
		rc = conditions_update_place(a, before, now);
	if (rc == 0)
		notes_holders(a, before, now);
	if (rc == 0)
		rc = slots_store(a, before, now);
	return rc || a->places_follow ? rc : places_flush(a);
}

int place_store(struct apply *a, const struct place *before, const struct place *now)
{
	if (!recovery_is_active(a))
		return store_place(a, before, now);
	struct place reviewed = *now;
	const int rc = recovery_review(a, &reviewed);
	return rc ? rc : store_place(a, before, &reviewed);
}
