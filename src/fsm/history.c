/* Maintain x_history. Its key is a member id, or topic \0 u16be.
 *
 *   0 u8 version   1 u64 Unix seconds   9 u32 status changes
 *   version 1:     13 preferred leader
 *   version 2:     13 u8 had   14 u8 length, preferred leader   the cause, as in causes.c
 *
 * A row of zeros is not stored, so older data needs no migration. The partitions that are placed along with their topic
 * share one row for that cause, under topic \0. */
#include "fsm/history.h"

#include "fsm/partitions/partitions_internal.h"
#include "fsm/reports/load.h"
#include "fsm/topics/topics_internal.h"

#define ROW_HEADER 13
#define ROW_MAX (ROW_HEADER + 2 + MEMBER_ID_MAX + FSM_CAUSE_BYTES_MAX)

static_assert(MEMBER_ID_MAX <= UINT8_MAX, "a length is one byte");

static bool decode_row(struct str row, struct fsm_history *out)
{
	if (row.len < ROW_HEADER || (row.p[0] != 1 && (row.p[0] != 2 || row.len < ROW_HEADER + 2)))
		return false;
	const bool has_cause = row.p[0] == 2;
	const size_t start = ROW_HEADER + (has_cause ? 2 : 0);
	const size_t len = has_cause ? (uint8_t)row.p[ROW_HEADER + 1] : row.len - start;
	if (len > MEMBER_ID_MAX || start + len > row.len)
		return false;
	out->at = (int64_t)(get_le64(row.p + 1) & INT64_MAX);
	out->changes = get_le32(row.p + 9);
	out->had = has_cause ? (uint8_t)row.p[ROW_HEADER] : 0;
	memcpy(out->preferred, row.p + start, len);
	return !has_cause || fsm_cause_decode((struct str){ row.p + start + len, row.len - start - len }, &out->cause);
}

static int read_row(struct store_txn *txn, struct str key, struct fsm_history *out)
{
	struct str row;
	const int rc = store_get(txn, STORE_X_HISTORY, key, &row);
	*out = (struct fsm_history){ 0 };
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	return decode_row(row, out) ? 0 : store_report_damage(txn, STORE_X_HISTORY, "unsupported row format");
}

static int write_row(struct apply *a, struct str key, const struct fsm_history *h)
{
	const bool has_cause = h->had || h->cause.change;
	const size_t preferred_len = strlen(h->preferred);
	size_t len = ROW_HEADER;
	char row[ROW_MAX];
	if (!h->at && !h->changes && !preferred_len && !has_cause)
		return fsm_del(a, STORE_X_HISTORY, key);
	row[0] = has_cause ? 2 : 1;
	put_le64(row + 1, (uint64_t)h->at);
	put_le32(row + 9, h->changes);
	if (has_cause) {
		row[len++] = (char)h->had;
		row[len++] = (char)preferred_len;
	}
	memcpy(row + len, h->preferred, preferred_len);
	len += preferred_len;
	len += has_cause ? fsm_cause_encode(&h->cause, row + len) : 0;
	return fsm_put(a, STORE_X_HISTORY, key, (struct str){ row, len }, PUT_NEW);
}

/* ---- members ---- */

int fsm_get_member_history(struct store_txn *txn, struct str id, struct fsm_history *out)
{
	return read_row(txn, id, out);
}

uint32_t fsm_history_recent_changes(const struct fsm_history *h, int64_t now_s)
{
	return now_s - h->at < FSM_STABLE_S ? h->changes : 0;
}

void fsm_history_note_status(struct fsm_history *h, int64_t now_s)
{
	h->changes = fsm_history_recent_changes(h, now_s) + 1;
	h->at = now_s;
}

int history_update_member(struct apply *a, const struct member *old, const struct member *now)
{
	const int64_t now_s = (int64_t)(a->time_ms / 1000);
	struct fsm_history h = { .at = now_s };
	if ((old && str_eq(old->status, now->status)) || format_of(a) < FSM_FORMAT_2)
		return 0;
	if (old) {
		const int rc = read_row(a->txn, now->id, &h);
		if (rc)
			return rc;
		fsm_history_note_status(&h, now_s);
	}
	return write_row(a, now->id, &h);
}

void fsm_write_member_history(struct json_writer *w, const struct fsm_history *h, int64_t now_s)
{
	if (!h->at)
		return;
	json_field_i64(w, "status_since", h->at);
	json_field_u64(w, "status_changes", fsm_history_recent_changes(h, now_s));
}

/* ---- partitions ---- */

int fsm_get_partition_history(struct store_txn *txn, struct str topic, uint32_t partition, struct fsm_history *out)
{
	uint8_t key[STORE_KEY_MAX];
	return read_row(txn, key_place(key, topic, partition), out);
}

static struct str key_topic(uint8_t out[STORE_KEY_MAX], struct str topic)
{
	const struct str key = key_place(out, topic, 0);
	return (struct str){ key.p, key.len - sizeof(uint16_t) };
}

int fsm_get_cause(struct store_txn *txn, struct str topic, uint32_t partition, struct fsm_cause *out)
{
	uint8_t key[STORE_KEY_MAX];
	struct fsm_history h;
	int rc = fsm_get_partition_history(txn, topic, partition, &h);
	if (rc == 0 && !h.cause.change)
		rc = read_row(txn, key_topic(key, topic), &h);
	*out = h.cause;
	return rc;
}

int history_forget_topic(struct apply *a, struct str topic)
{
	uint8_t key[STORE_KEY_MAX];
	return format_of(a) < FSM_FORMAT_4 ? 0 : fsm_del(a, STORE_X_HISTORY, key_topic(key, topic));
}

static uint8_t count_established(const struct fsm_replicas *set)
{
	int count = 0;
	for (size_t i = 0; i < set->count; i++)
		count += !set->items[i].coming && !fsm_replicas_find(set, set->items[i].replaces);
	return (uint8_t)count;
}

bool fsm_history_is_raised(const struct fsm_history *h, const struct fsm_replicas *set)
{
	return h->had > 0 && count_established(set) >= h->had;
}

void fsm_history_note_raise(struct fsm_history *h, const struct fsm_replicas *set, int64_t old_count)
{
	if (h->had == 0 || h->had > old_count || count_established(set) >= old_count)
		h->had = (uint8_t)old_count;
}

int history_note_raise(struct apply *a, const struct topic_state *t, int64_t old_count)
{
	int rc = 0;
	for (uint32_t p = 0; rc == 0 && p < t->packed.count && format_of(a) >= FSM_FORMAT_4; p++) {
		uint8_t bytes[STORE_KEY_MAX];
		const struct str key = key_place(bytes, t->rec.name, p);
		struct fsm_history h;
		struct place row;
		if (slot_is_unplaced(&t->packed.slots[p]) || (rc = place_load(a, t->rec.name, p, &row)) != 0 ||
		    (rc = read_row(a->txn, key, &h)) != 0)
			continue;
		fsm_history_note_raise(&h, &row.set, old_count);
		rc = write_row(a, key, &h);
	}
	return rc;
}

struct str fsm_history_preferred(const struct fsm_history *h, const struct fsm_replicas *set)
{
	const struct fsm_replica *r = fsm_replicas_find(set, str_of(h->preferred));
	return r ? r->id : set->count ? set->items[0].id : STR_LIT("");
}

static bool stores(struct fsm_holders h, struct str id)
{
	const struct fsm_replica *r = fsm_replicas_find(h.set, id);
	return r ? !r->coming : str_eq(h.owner, id);
}

size_t fsm_holders_subtract(struct fsm_holders x, struct fsm_holders y, struct str out[FSM_REPLICAS_MAX])
{
	size_t n = 0;
	if (x.set->count == 0 && x.owner.len && !stores(y, x.owner))
		out[n++] = x.owner;
	for (size_t i = 0; i < x.set->count; i++) {
		if (!x.set->items[i].coming && !stores(y, x.set->items[i].id))
			out[n++] = x.set->items[i].id;
	}
	return n;
}

/* The preference passes to the replica that replaces the preferred one. NULL: it was removed without a replacement. */
static const struct fsm_replica *next_preferred(struct str id, const struct fsm_replicas *before,
                                                const struct fsm_replicas *now)
{
	const struct fsm_replica *r = fsm_replicas_find(now, id);
	for (size_t i = 0; !r && i < before->count; i++) {
		if (str_eq(before->items[i].replaces, id))
			r = fsm_replicas_find(now, before->items[i].id);
	}
	return r;
}

static bool is_placed(struct fsm_holders h)
{
	return h.owner.len || h.set->count;
}

void fsm_history_note_holders(struct fsm_history *h, struct fsm_holders before, struct fsm_holders now, int64_t now_s)
{
	struct str gained[FSM_REPLICAS_MAX];
	const struct fsm_replica *r = next_preferred(fsm_history_preferred(h, before.set), before.set, now.set);
	h->preferred[0] = '\0';
	if (r && r != &now.set->items[0] && r->id.len < sizeof(h->preferred)) {
		memcpy(h->preferred, r->id.p, r->id.len);
		h->preferred[r->id.len] = '\0';
	}
	if (h->had > 0 && count_established(now.set) > h->had)
		h->had = count_established(now.set);
	if (!is_placed(before) || !is_placed(now))
		h->at = 0;
	else if (fsm_holders_subtract(now, before, gained) > 0)
		h->at = now_s;
}

static bool has_same_holders(const struct place *x, const struct place *y)
{
	bool same = x->set.count > 0 && x->set.count == y->set.count;
	for (size_t i = 0; same && i < x->set.count; i++)
		same =
		    str_eq(x->set.items[i].id, y->set.items[i].id) && x->set.items[i].coming == y->set.items[i].coming;
	return same;
}

/* Only a node that has led has reports. An error here must not change the entry's result. */
static void update_ledgers(struct apply *a, const struct place *p, struct fsm_holders was, struct fsm_holders is)
{
	struct fsm_report_key key = { FSM_REPORT_PARTITION_STATS, p->partition, 0 };
	struct fsm_topic t;
	if (fsm_reports_ever_had_load(a->reports) && fsm_get_topic(a->txn, p->topic, &t) == 0 &&
	    fsm_topic_key(&t, a->arena, &key.subject) == 0)
		fsm_load_note_holders(a->reports, key, was, is, (int64_t)(a->time_ms / 1000));
}

/* Creating a topic writes one row, however many partitions it has. */
static int note_creation(struct apply *a, struct entry_cause *entry, struct str topic)
{
	uint8_t key[STORE_KEY_MAX];
	if (str_eq(entry->noted_topic, topic))
		return 0;
	entry->noted_topic = arena_str(a->arena, topic);
	return write_row(a, key_topic(key, topic), &(struct fsm_history){ .cause = entry->cause });
}

int history_update_place(struct apply *a, const struct place *before, const struct place *now)
{
	const struct fsm_holders was = { before->owner, &before->set, before->target };
	const struct fsm_holders is = { now->owner, &now->set, now->target };
	const enum fsm_format format = format_of(a);
	const bool has_other_holders = is_placed(was) && !has_same_holders(before, now) && format >= FSM_FORMAT_2;
	const enum fsm_effect change =
	    format >= FSM_FORMAT_4 && a->entry && is_placed(is) ? cause_classify(before, now) : FSM_EFFECT_UNKNOWN;
	struct entry_cause *entry = NULL;
	uint8_t bytes[STORE_KEY_MAX];
	struct fsm_history old;
	int rc = change ? cause_of_entry(a, change, &entry) : 0;
	if (rc || !(entry || has_other_holders))
		return rc;
	if (change == FSM_EFFECT_PLACED && entry && entry->creates_topic)
		return note_creation(a, entry, now->topic);
	const struct str key = key_place(bytes, now->topic, now->partition);
	rc = read_row(a->txn, key, &old);
	if (rc)
		return rc;
	struct fsm_history h = old;
	if (has_other_holders) {
		update_ledgers(a, now, was, is);
		fsm_history_note_holders(&h, was, is, (int64_t)(a->time_ms / 1000));
	}
	if (entry)
		h.cause = entry->cause;
	if (!is_placed(is))
		h = (struct fsm_history){ 0 };
	else if (!entry && h.at == old.at && h.had == old.had && strcmp(h.preferred, old.preferred) == 0)
		return 0;
	return is_placed(is) || old.at || old.had || old.cause.change || old.preferred[0] ? write_row(a, key, &h) : 0;
}

void fsm_write_partition_history(struct json_writer *w, const struct fsm_history *h, const struct fsm_replicas *set)
{
	if (h->at)
		json_field_i64(w, "moved_at", h->at);
	if (set->count)
		json_field_str(w, "preferred", fsm_history_preferred(h, set));
}
