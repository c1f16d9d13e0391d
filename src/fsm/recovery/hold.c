/* The cluster-wide recovery hold: beginning it, lifting it, and the marks that it keeps. */
#include <string.h>

#include "base/fault.h"
#include "base/mem.h"
#include "base/slab.h"
#include "fsm/members/members_internal.h"
#include "fsm/retired/holds.h"
#include "fsm/workers/workers_internal.h"

#define KEY_HOLD STR_LIT("hold")
#define PREDECESSOR STR_LIT("predecessor")
#define DELETED STR_LIT("deleted")
#define FORKED STR_LIT("forked")
#define UNCLEAN STR_LIT("unclean")
#define EVIDENCE STR_LIT("evidence")
#define ALL STR_LIT("all")
#define STORE STR_LIT("store")
#define HOLD_BYTES 9
#define HOLD_RESTORED 1
#define HOLD_SINCE_FORMAT_5 2

static const struct str empty = { "", 0 };

int recovery_find_prefix(struct store_txn *txn, enum store_db db, struct str prefix, struct str *key)
{
	const int rc = store_find(txn, db, prefix, false, key, NULL);
	return rc == 0 && !str_starts(*key, prefix) ? ERR_NOTFOUND : rc;
}

int recovery_delete_prefix(struct apply *a, enum store_db db, struct str prefix)
{
	char copy[STORE_KEY_MAX];
	struct str key;
	int rc;
	while ((rc = recovery_find_prefix(a->txn, db, prefix, &key)) == 0) {
		memcpy(copy, key.p, key.len); /* A write invalidates LMDB pointers. */
		rc = fsm_del(a, db, (struct str){ copy, key.len });
		if (rc)
			return rc;
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}

/* ---- reading ---- */

static int count_evidence(struct store_txn *txn, uint64_t *out)
{
	uint64_t marks = 0;
	int rc = store_count(txn, STORE_X_INVENTORY, out);
	if (rc == 0)
		rc = store_count(txn, STORE_X_RECOVERY, &marks);
	*out += marks;
	return rc;
}

/* 0 if nothing was noted, as always in format 2. */
static int get_noted_evidence(struct store_txn *txn, uint64_t *out)
{
	struct str row;
	const int rc = recovery_get_mark(txn, EVIDENCE, empty, &row);
	*out = rc == 0 && row.len == sizeof(*out) ? get_le64(row.p) : 0;
	return rc == ERR_NOTFOUND ? 0 : rc;
}

int fsm_get_recovery(struct store_txn *txn, struct fsm_recovery *out)
{
	struct str row;
	uint64_t noted;
	*out = (struct fsm_recovery){ 0 };
	int rc = recovery_find_prefix(txn, STORE_X_RECOVERY, MARK_AHEAD, &row);
	out->rolled_back = rc == 0;
	if (rc == 0 || rc == ERR_NOTFOUND)
		rc = count_evidence(txn, &out->evidence);
	if (rc == 0)
		rc = store_get(txn, STORE_X_RECOVERY, KEY_HOLD, &row);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	if (row.len != HOLD_BYTES)
		return ERR_CORRUPT;
	out->index = get_le64(row.p);
	out->restored = row.p[8] & HOLD_RESTORED;
	out->is_legacy = !(row.p[8] & HOLD_SINCE_FORMAT_5);
	out->keeps_all = out->restored || recovery_get_mark(txn, ALL, empty, &row) != ERR_NOTFOUND;
	out->forked = recovery_get_mark(txn, FORKED, empty, &row) != ERR_NOTFOUND;
	rc = get_noted_evidence(txn, &noted);
	out->evidence += noted << 32;
	return rc ? rc : store_count(txn, STORE_X_HELD, &out->held);
}

/* `name` may come straight from a request. */
int recovery_get_mark(struct store_txn *txn, struct str kind, struct str name, struct str *value)
{
	uint8_t key[STORE_KEY_MAX];
	if (name.len > MEMBER_ID_MAX)
		return ERR_NOTFOUND;
	return store_get(txn, STORE_X_RECOVERY, key_pair(key, kind, name), value);
}

bool fsm_is_predecessor(struct store_txn *txn, struct str cluster_id)
{
	struct str value;
	return recovery_get_mark(txn, PREDECESSOR, cluster_id, &value) == 0;
}

size_t fsm_list_predecessors(struct store_txn *txn, uint64_t *out, size_t cap)
{
	uint8_t bytes[STORE_KEY_MAX];
	const struct str prefix = key_pair(bytes, PREDECESSOR, empty);
	struct str key = prefix;
	size_t count = 0;
	while (count < cap && store_find(txn, STORE_X_RECOVERY, key, true, &key, NULL) == 0 &&
	       str_starts(key, prefix)) {
		if (hex64_parse((struct str){ key.p + prefix.len, key.len - prefix.len }, &out[count]))
			count++;
	}
	return count;
}

bool fsm_recovery_is_precaution(struct store_txn *txn)
{
	struct fsm_recovery hold;
	struct str key;
	return fsm_get_recovery(txn, &hold) == 0 && hold.index && !hold.keeps_all && !hold.rolled_back &&
	       recovery_find_prefix(txn, STORE_X_RECOVERY, PREDECESSOR, &key) == ERR_NOTFOUND &&
	       inventory_find_at_risk(txn, &hold, empty, empty) == ERR_NOTFOUND;
}

bool recovery_has_reviewed(struct store_txn *txn, struct str member)
{
	struct str session;
	return recovery_get_mark(txn, MARK_REPORTED, member, &session) == 0;
}

bool fsm_member_must_report_again(struct store_txn *txn, struct str member)
{
	struct str value;
	return recovery_get_mark(txn, MARK_AGAIN, member, &value) != ERR_NOTFOUND;
}

bool fsm_member_has_reported(struct store_txn *txn, struct str member)
{
	struct fsm_member_extra extra;
	struct str session;
	return recovery_get_mark(txn, MARK_REPORTED, member, &session) == 0 &&
	       fsm_get_member_extra(txn, member, &extra) == 0 && str_eq(session, extra.session);
}

bool fsm_member_missed_restore(struct store_txn *txn, struct str member)
{
	struct fsm_member_extra extra;
	struct str row;
	if (!rule_member_id(member) || recovery_find_prefix(txn, STORE_X_RECOVERY, PREDECESSOR, &row) == ERR_NOTFOUND)
		return false;
	const int rc = fsm_get_member_record(txn, member, &row);
	if (rc)
		return fsm_get_tombstone(txn, member, NULL) != 0;
	if (fsm_get_member_extra(txn, member, &extra) != 0)
		return true;
	/* A 0.1.0 broker beside a server never registers. */
	return extra.session.len == 0 &&
	       (extra.kind == FSM_KIND_BROKER || store_get(txn, STORE_X_BROKER, member, &row) != ERR_NOTFOUND);
}

static struct str store_name(char out[HEX64_SIZE], struct str store_id)
{
	hex64(out, fsm_hash(store_id));
	return str_of(out);
}

bool recovery_knew_store(struct store_txn *txn, struct str store_id)
{
	char name[HEX64_SIZE];
	struct str value;
	return store_id.len && recovery_get_mark(txn, STORE, store_name(name, store_id), &value) != ERR_NOTFOUND;
}

struct str recovery_topic_key(uint8_t *out, struct str kind, struct str topic, struct str id)
{
	uint8_t name[STORE_KEY_MAX];
	return key_pair(out, kind, key_pair(name, topic, id));
}

static bool has_topic_mark(struct store_txn *txn, struct str kind, struct str topic, struct str id)
{
	uint8_t bytes[STORE_KEY_MAX];
	struct str found;
	if (topic.len > TOPIC_STORED_NAME_MAX || id.len > INCARNATION_LEN)
		return false;
	const struct str key = recovery_topic_key(bytes, kind, topic, id);
	return recovery_find_prefix(txn, STORE_X_RECOVERY, key, &found) == 0 && (!id.p || found.len == key.len);
}

bool recovery_has_deleted(struct store_txn *txn, struct str topic, struct str id)
{
	return has_topic_mark(txn, DELETED, topic, id);
}

bool fsm_topic_was_deleted(struct store_txn *txn, struct str topic, struct str id)
{
	return recovery_has_deleted(txn, topic, id) || tombstone_version(txn, topic, id) > 0;
}

bool fsm_topic_was_replaced(struct store_txn *txn, struct str topic, struct str id)
{
	return has_topic_mark(txn, MARK_REPLACED, topic, id);
}

bool recovery_was_unclean(struct store_txn *txn, struct str topic)
{
	return has_topic_mark(txn, UNCLEAN, topic, empty);
}

bool fsm_hold_keeps_topic(struct store_txn *txn, const struct fsm_recovery *hold, struct str topic, struct str id,
                          bool is_current)
{
	return hold->index && (hold->keeps_all || (!is_current && !fsm_topic_was_deleted(txn, topic, id)));
}

/* ---- commands ---- */

int recovery_put_mark(struct apply *a, struct str kind, struct str name, struct str value)
{
	uint8_t key[STORE_KEY_MAX];
	return fsm_put(a, STORE_X_RECOVERY, key_pair(key, kind, name), value, 0);
}

int recovery_note_evidence(struct apply *a)
{
	struct str row;
	uint64_t noted;
	char bytes[sizeof(noted)];
	int rc = format_of(a) < FSM_FORMAT_3 ? ERR_NOTFOUND : store_get(a->txn, STORE_X_RECOVERY, KEY_HOLD, &row);
	if (rc == 0)
		rc = get_noted_evidence(a->txn, &noted);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	put_le64(bytes, noted + 1);
	return recovery_put_mark(a, EVIDENCE, empty, (struct str){ bytes, sizeof(bytes) });
}

int recovery_on_topic_deleted(struct apply *a, const struct topic *topic)
{
	uint8_t key[STORE_KEY_MAX];
	struct fsm_recovery hold;
	int rc = fsm_get_recovery(a->txn, &hold);
	if (rc == 0)
		rc = tombstone_add(a, topic);
	if (rc == 0 && hold.index)
		rc = recovery_delete_prefix(a, STORE_X_RESUMED, key_pair(key, topic->name, empty));
	if (rc == 0)
		rc = recovery_delete_prefix(a, hold.index ? STORE_X_HELD : STORE_X_INVENTORY,
		                            key_pair(key, topic->name, empty));
	if (rc || !hold.index || topic->id.len > INCARNATION_LEN)
		return rc;
	return fsm_put(a, STORE_X_RECOVERY, recovery_topic_key(key, DELETED, topic->name, topic->id), empty, 0);
}

int recovery_on_unclean_disabled(struct apply *a, struct str topic)
{
	uint8_t key[STORE_KEY_MAX];
	struct fsm_recovery hold;
	const int rc = fsm_get_recovery(a->txn, &hold);
	if (rc || !hold.index || format_of(a) != FSM_FORMAT_4)
		return rc;
	return fsm_put(a, STORE_X_RECOVERY, recovery_topic_key(key, UNCLEAN, topic, empty), empty, 0);
}

int recovery_on_id_replaced(struct apply *a, const struct topic *topic, struct str id)
{
	uint8_t key[STORE_KEY_MAX];
	if (format_of(a) < FSM_FORMAT_3 || topic->id.len > INCARNATION_LEN || SIM_FAULT("hold-forgets-replaced-id"))
		return recovery_on_topic_deleted(a, topic);
	int rc = recovery_delete_prefix(a, STORE_X_HELD, key_pair(key, topic->name, empty));
	if (rc == 0)
		rc = recovery_delete_prefix(a, STORE_X_RESUMED, key_pair(key, topic->name, empty));
	if (rc == 0)
		rc = legacy_unaccount(a, topic);
	if (rc == 0)
		rc = fsm_del(a, STORE_X_RECOVERY, recovery_topic_key(key, MARK_REPLACED, topic->name, id));
	return rc ? rc
	          : fsm_put(a, STORE_X_RECOVERY, recovery_topic_key(key, MARK_REPLACED, topic->name, topic->id), empty,
	                    0);
}

/* A member's row forgets its store when the member gets another or is removed, so the stores are marked too. */
static int end_sessions(struct apply *a)
{
	struct str id = empty;
	int rc = recovery_delete_prefix(a, STORE_X_RECOVERY, STORE);
	while (rc == 0 && (rc = store_find(a->txn, STORE_X_MEMBER, id, id.len > 0, &id, NULL)) == 0) {
		char name[HEX64_SIZE];
		struct member_row row;
		id = arena_str(a->arena, id);
		rc = member_row_load(a, id, &row);
		row.session = empty;
		if (rc == 0)
			rc = member_row_store(a, id, &row);
		if (rc == 0 && row.store_id.len && format_of(a) >= FSM_FORMAT_3)
			rc = recovery_put_mark(a, STORE, store_name(name, row.store_id), empty);
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}

static int clear_marks(struct apply *a)
{
	const struct str kinds[] = { MARK_REPORTED, MARK_AHEAD,   MARK_AGAIN,       MARK_OUTDATED,
		                     MARK_REHELD,   DELETED,      MARK_REPLACED,    EVIDENCE,
		                     ALL,           MARK_GUESSED, MARK_PROVISIONAL, MARK_UNPROVEN };
	int rc = recovery_delete_prefix(a, STORE_X_RESUMED, empty);
	for (size_t i = 0; rc == 0 && i < ARRAY_LEN(kinds); i++)
		rc = recovery_delete_prefix(a, STORE_X_RECOVERY, kinds[i]);
	return rc;
}

static int distrust_state(struct apply *a, bool rolled_back)
{
	int rc = clear_marks(a);
	if (rc == 0)
		rc = tokens_on_restore(a);
	if (rc == 0)
		rc = stores_on_restore(a);
	if (rc == 0)
		rc = workers_on_restore(a);
	if (rc == 0 && rolled_back && format_of(a) >= FSM_FORMAT_3)
		rc = recovery_put_mark(a, FORKED, empty, empty);
	if (rc == 0)
		rc = recovery_delete_prefix(a, STORE_X_INVENTORY, empty);
	if (rc == 0 && !SIM_FAULT("restore-keeps-leaders"))
		rc = recovery_hold_all(a);
	return rc ? rc : end_sessions(a);
}

/* The workers of an earlier cluster may still hold leases. Any hold can mean that there was one, as after a load, but a
 * cluster that has run workers of its own must not stop their failover. */
static int fence_predecessor(struct apply *a, bool restored)
{
	struct str unused;
	const int rc = restored ? ERR_NOTFOUND : store_get(a->txn, STORE_X_STATE, KEY_SHARD_TOKEN, &unused);
	if (rc != ERR_NOTFOUND)
		return rc;
	return SIM_FAULT("restore-forgets-leases") ? 0 : fence_add(a, empty, WORKER_LEASE_MAX_MS);
}

int fsm_recovery_begin(struct apply *a, const void *command)
{
	const struct cmd_recovery_begin *c = command;
	uint8_t key[STORE_KEY_MAX];
	const bool is_legacy = format_of(a) < FSM_FORMAT_5;
	char row[HOLD_BYTES] = { [8] = (char)((c->restored ? HOLD_RESTORED : 0) |
		                              (is_legacy ? 0 : HOLD_SINCE_FORMAT_5)) };
	struct fsm_recovery hold;
	if (c->predecessor.len && !rule_incarnation(c->predecessor))
		return FSM_INVALID;
	int rc = fsm_get_recovery(a->txn, &hold);
	if (rc || is_judging(a))
		return rc;
	if (c->predecessor.len)
		rc = fsm_put(a, STORE_X_RECOVERY, key_pair(key, PREDECESSOR, c->predecessor), empty, 0);
	if (rc == 0 && (c->restored || !hold.index))
		rc = fence_predecessor(a, c->restored);
	if (rc || (hold.index && !c->restored))
		return rc;
	put_le64(row, a->index);
	rc = fsm_put(a, STORE_X_RECOVERY, KEY_HOLD, (struct str){ row, sizeof(row) }, 0);
	if (rc == 0 && c->restored)
		return distrust_state(a, hold.rolled_back || fsm_has_unproven_reports(a->txn));
	return rc || is_legacy ? rc : inventory_on_hold(a);
}

/* A rehold may have asked for an inventory from after `since`, and an earlier one must not satisfy it. */
static bool has_later_request(struct apply *a, struct str id, uint64_t since)
{
	struct str mark;
	return format_of(a) >= FSM_FORMAT_5 && recovery_get_mark(a->txn, MARK_AGAIN, id, &mark) == 0 &&
	       mark.len == sizeof(since) && get_le64(mark.p) > since;
}

static int ask_all_for_reports(struct apply *a, uint64_t since)
{
	char bytes[sizeof(since)];
	struct str id = empty;
	int rc;
	put_le64(bytes, since);
	while ((rc = store_find(a->txn, STORE_X_MEMBER, id, id.len > 0, &id, NULL)) == 0) {
		struct member_row row;
		id = arena_str(a->arena, id);
		rc = member_row_load(a, id, &row);
		if (rc == 0 && row.session.len && row.kind != FSM_KIND_WORKER && !has_later_request(a, id, since))
			rc = recovery_put_mark(a, MARK_AGAIN, id, (struct str){ bytes, sizeof(bytes) });
		if (rc)
			return rc;
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}

/* An active hold starts over. A topic that was deleted during it can be adopted only from reports that show its final
 * logs, so its mark goes when new reports are requested. Its tombstone still shows that it was deleted. */
int fsm_recovery_hold(struct apply *a, const void *command)
{
	const struct cmd_recovery_hold *c = command;
	int rc = fsm_recovery_begin(a, &(struct cmd_recovery_begin){ .predecessor = empty });
	if (rc || is_judging(a))
		return rc;
	rc = recovery_put_mark(a, ALL, empty, empty);
	if (rc == 0)
		rc = recovery_delete_prefix(a, STORE_X_RECOVERY, DELETED);
	if (rc == 0)
		rc = ask_all_for_reports(a, c->since < a->index ? c->since : a->index);
	return rc ? rc : recovery_note_evidence(a);
}

int fsm_recovery_finish(struct apply *a, const void *command)
{
	const struct cmd_recovery_finish *c = command;
	struct fsm_recovery hold;
	int rc = fsm_get_recovery(a->txn, &hold);
	/* Held partitions can resume only after a rollback is dismissed, so that takes a finish of its own. */
	const bool dismisses = rollback_check(a) != 0;
	if (rc == 0 && ((hold.held > 0 && !dismisses) || hold.evidence != c->evidence))
		rc = FSM_RECOVERY_CHANGED;
	if (rc == 0 && dismisses && !is_judging(a))
		rc = rollback_dismiss(a);
	if (rc || is_judging(a) || hold.held > 0)
		return rc;
	rc = fsm_del(a, STORE_X_RECOVERY, KEY_HOLD);
	if (rc == 0)
		rc = recovery_delete_prefix(a, STORE_X_RECOVERY, FORKED);
	if (rc == 0)
		rc = recovery_delete_prefix(a, STORE_X_RECOVERY, UNCLEAN);
	if (rc == 0)
		rc = clear_marks(a);
	return rc ? rc : inventory_prune(a);
}

/* The command is applied as an entry that no log holds: the new cluster's log starts after it. */
int fsm_begin_recovery(struct fsm *f, uint64_t predecessor, uint64_t time_ms, uint64_t now_ms, struct err *e)
{
	char hex[HEX64_SIZE] = "";
	struct entry_builder b;
	struct fsm_result result;
	struct slab *bytes;
	if (predecessor)
		hex64(hex, predecessor);
	entry_builder_init(&b);
	/* The new cluster's one server would migrate at once. Starting here gives the hold the newest rules. */
	const uint32_t migration = fsm_formats[fsm_format_of_type(f->max_entry_type)].migrate_type;
	if (migration != 0)
		entry_builder_add(&b, (enum command_type)migration, &(struct cmd_migrate){ 1 });
	entry_builder_add(&b, CMD_RECOVERY_BEGIN, &(struct cmd_recovery_begin){ true, str_of(hex) });
	int rc = entry_builder_finish(&b, &(struct entry_header){ .actor = empty, .origin = empty }, &bytes, e);
	entry_builder_fini(&b);
	if (rc)
		return rc;
	entry_stamp_time(bytes, time_ms);
	const struct entry entry = {
		.index = tokens_first_index(&f->state, now_ms),
		.term = f->state.term,
		.kind = ENTRY_COMMAND,
		.data = bytes->data,
		.len = (uint32_t)bytes->len,
	};
	f->state.applied = entry.index - 1;
	fsm_expect(f, UINT64_MAX); /* There are no watchers to collect changes for. */
	rc = fsm_apply(f, &entry, 1, &result, e);
	fsm_expect(f, 0);
	slab_unref(bytes);
	if (rc == 0 && result.refusal)
		return err_set(e, ERR_CORRUPT, "could not start the recovery hold: %s",
		               fsm_refusal_word(result.refusal));
	return rc;
}
