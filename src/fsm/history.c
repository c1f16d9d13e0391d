/* Maintain x_history. Its key is a member id, or topic \0 u16be.
 *
 *   0 u8 version 1   1 u64 Unix seconds   9 u32 status changes   13 preferred leader
 *
 * A row of zeros is not stored, so creating a topic writes none, and older data needs no migration. */
#include "fsm/history.h"

#include "fsm/fsm_internal.h"
#include "fsm/reports/load.h"

#define ROW_VERSION 1
#define ROW_HEADER 13

static int read_row(struct store_txn *txn, struct str key, struct fsm_history *out)
{
	struct str row;
	const int rc = store_get(txn, STORE_X_HISTORY, key, &row);
	*out = (struct fsm_history){ 0 };
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	if (row.len < ROW_HEADER || row.len > ROW_HEADER + MEMBER_ID_MAX || row.p[0] != ROW_VERSION)
		return store_report_damage(txn, STORE_X_HISTORY, "unsupported row format");
	out->at = (int64_t)(get_le64(row.p + 1) & INT64_MAX);
	out->changes = get_le32(row.p + 9);
	memcpy(out->preferred, row.p + ROW_HEADER, row.len - ROW_HEADER);
	return 0;
}

static int write_row(struct apply *a, struct str key, const struct fsm_history *h)
{
	char row[ROW_HEADER + sizeof(h->preferred)] = { ROW_VERSION };
	if (!h->at && !h->changes && !h->preferred[0])
		return fsm_del(a, STORE_X_HISTORY, key);
	put_le64(row + 1, (uint64_t)h->at);
	put_le32(row + 9, h->changes);
	memcpy(row + ROW_HEADER, h->preferred, sizeof(h->preferred));
	return fsm_put(a, STORE_X_HISTORY, key, (struct str){ row, ROW_HEADER + strlen(h->preferred) }, PUT_NEW);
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

int history_update_place(struct apply *a, const struct place *before, const struct place *now)
{
	const struct fsm_holders was = { before->owner, &before->set }, is = { now->owner, &now->set };
	uint8_t bytes[STORE_KEY_MAX];
	struct fsm_history old;
	if (!is_placed(was) || has_same_holders(before, now) || format_of(a) < FSM_FORMAT_2)
		return 0;
	const struct str key = key_place(bytes, now->topic, now->partition);
	const int rc = read_row(a->txn, key, &old);
	if (rc)
		return rc;
	struct fsm_history h = old;
	update_ledgers(a, now, was, is);
	fsm_history_note_holders(&h, was, is, (int64_t)(a->time_ms / 1000));
	return h.at == old.at && strcmp(h.preferred, old.preferred) == 0 ? 0 : write_row(a, key, &h);
}

void fsm_write_partition_history(struct json_writer *w, const struct fsm_history *h, const struct fsm_replicas *set)
{
	if (h->at)
		json_field_i64(w, "moved_at", h->at);
	if (set->count)
		json_field_str(w, "preferred", fsm_history_preferred(h, set));
}
