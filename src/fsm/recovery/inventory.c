/* What brokers report that they store. During a hold every report is kept; otherwise only those of leaderless
 * partitions are. A report counts only while its session lasts, because a restart may shorten the log. */
#include <string.h>

#include "fsm/members/members_internal.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/retired/holds.h"
#include "fsm/serving/serving_internal.h"

#define ROW_HEADER 25
#define ROW_ACCOUNTED 1u
#define ROW_UNREPLICATED 2u
#define ROW_EPOCHS 4u
#define ROW_NATIVE 8u
#define ROW_WAS_IN_SYNC 16u
#define ROW_UNREAD 32u
#define ROW_EXPIRED 64u
#define EPOCH_MAX (1ull << 52) /* leaves room to count on in clients that parse numbers as doubles */

const char *fsm_inventory_item_fault(const struct inventory_item *item)
{
	if (!rule_stored_topic_name(item->topic))
		return "topic";
	if (item->topic_id.len && !rule_incarnation(item->topic_id))
		return "topic_id";
	if (item->partition >= FSM_PARTITIONS_MAX)
		return "partition";
	if (item->epoch > EPOCH_MAX)
		return "epoch";
	return log_epochs_are_valid(item) ? NULL : "epochs";
}

/* ---- rows ---- */

/* Without a member, this is the prefix of the partition's rows. */
static struct str key_of(uint8_t *out, const struct inventory_row *row)
{
	/* Old logs may hold topics with longer ids, which cannot be reported. */
	const struct str id = row->topic_id.len > INCARNATION_LEN ? STR_LIT("?") : row->topic_id;
	const struct str prefix = key_held(out, row->topic, id, row->partition);
	if (row->member.len)
		memcpy(out + prefix.len, row->member.p, row->member.len);
	return (struct str){ prefix.p, prefix.len + row->member.len };
}

static bool take_name(struct str *rest, struct str *name)
{
	const char *nul = memchr(rest->p, '\0', rest->len);
	if (!nul)
		return false;
	*name = (struct str){ rest->p, (size_t)(nul - rest->p) };
	*rest = (struct str){ nul + 1, rest->len - name->len - 1 };
	return true;
}

static int decode_value(struct str value, struct inventory_row *out)
{
	if (value.len < ROW_HEADER)
		return ERR_CORRUPT;
	const uint8_t flags = (uint8_t)value.p[24];
	struct str rest = { value.p + ROW_HEADER, value.len - ROW_HEADER };
	out->log =
	    (struct fsm_log){ { get_le64(value.p), get_le64(value.p + 8) }, flags & ROW_UNREPLICATED, { "", 0 } };
	if (flags & ROW_EPOCHS) {
		const size_t len = rest.len ? (size_t)(uint8_t)rest.p[0] * LOG_EPOCH_BYTES : 0;
		if (rest.len < 1 + len)
			return ERR_CORRUPT;
		out->log.epochs = (struct str){ rest.p + 1, len };
		rest = (struct str){ rest.p + 1 + len, rest.len - 1 - len };
	}
	out->leader_epoch = get_le64(value.p + 16);
	out->accounted = flags & ROW_ACCOUNTED;
	out->is_expired = flags & ROW_EXPIRED;
	out->origin = (struct report_origin){ .is_native = flags & ROW_NATIVE,
		                              .was_in_sync = flags & ROW_WAS_IN_SYNC,
		                              .is_unread = flags & ROW_UNREAD };
	out->session = rest;
	return 0;
}

int inventory_put(struct apply *a, const struct inventory_row *row)
{
	uint8_t key[STORE_KEY_MAX];
	const struct fsm_log *log = &row->log;
	uint8_t head[ROW_HEADER] = {
		[24] = (uint8_t)((row->accounted ? ROW_ACCOUNTED : 0) | (row->origin.is_native ? ROW_NATIVE : 0) |
		                 (row->origin.was_in_sync ? ROW_WAS_IN_SYNC : 0) |
		                 (row->origin.is_unread ? ROW_UNREAD : 0) | (log->unreplicated ? ROW_UNREPLICATED : 0) |
		                 (log->epochs.len ? ROW_EPOCHS : 0) | (row->is_expired ? ROW_EXPIRED : 0))
	};
	put_le64(head, log->end.epoch);
	put_le64(head + 8, log->end.leo);
	put_le64(head + 16, row->leader_epoch);
	buf_clear(&a->value);
	buf_put(&a->value, head, sizeof(head));
	if (log->epochs.len) {
		buf_putc(&a->value, (char)(log->epochs.len / LOG_EPOCH_BYTES));
		buf_put(&a->value, log->epochs.p, log->epochs.len);
	}
	buf_put(&a->value, row->session.p, row->session.len);
	return fsm_put(a, STORE_X_INVENTORY, key_of(key, row),
	               (struct str){ (const char *)a->value.data, a->value.len }, 0);
}

int inventory_get_any(struct store_txn *txn, struct inventory_row *row)
{
	uint8_t key[STORE_KEY_MAX];
	struct str value;
	const int rc = store_get(txn, STORE_X_INVENTORY, key_of(key, row), &value);
	return rc ? rc : decode_value(value, row);
}

int inventory_next(struct store_txn *txn, struct row_iter *it, struct inventory_row *out)
{
	struct str key, value;
	const struct str from = it->len ? (struct str){ it->key, it->len } : it->prefix;
	const int rc = store_find(txn, STORE_X_INVENTORY, from, it->len > 0, &key, &value);
	if (rc || !str_starts(key, it->prefix))
		return rc ? rc : ERR_NOTFOUND;
	memcpy(it->key, key.p, key.len);
	it->len = key.len;
	if (!take_name(&key, &out->topic) || !take_name(&key, &out->topic_id) || key.len < 3)
		return ERR_CORRUPT;
	out->partition = get_be16(key.p);
	out->member = (struct str){ key.p + 2, key.len - 2 };
	return decode_value(value, out);
}

/* ---- reading ---- */

/* ERR_NOTFOUND: the session that sent the row has ended. */
static int check_session(struct store_txn *txn, const struct inventory_row *row)
{
	struct fsm_member_extra extra;
	const int rc = fsm_get_member_extra(txn, row->member, &extra);
	return rc == 0 && !str_eq(extra.session, row->session) ? ERR_NOTFOUND : rc;
}

/* ERR_NOTFOUND also if the inventory that followed a rehold has left the log out. */
static int check_still_reported(struct store_txn *txn, const struct fsm_recovery *hold, const struct inventory_row *row)
{
	struct risk_basis basis;
	int rc = check_session(txn, row);
	if (rc || !row->is_expired)
		return rc;
	rc = risk_load(txn, hold, row, &basis);
	return rc == 0 && !risk_is_outdated(txn, &basis, row->member) ? ERR_NOTFOUND : rc;
}

int inventory_get(struct store_txn *txn, struct inventory_row *row)
{
	const int rc = inventory_get_any(txn, row);
	if (rc)
		return rc;
	return row->is_expired ? ERR_NOTFOUND : check_session(txn, row);
}

int fsm_get_log_end(struct store_txn *txn, struct str topic, struct str topic_id, uint32_t partition,
                    uint64_t leader_epoch, struct str member, struct fsm_log_end *out)
{
	struct inventory_row row = { .topic = topic, .topic_id = topic_id, .partition = partition, .member = member };
	const int rc = inventory_get(txn, &row);
	*out = row.log.end;
	return rc == 0 && row.leader_epoch != leader_epoch ? ERR_NOTFOUND : rc;
}

int inventory_list(struct store_txn *txn, const struct fsm_recovery *hold, struct str topic, struct buf *out,
                   struct buf *missing)
{
	uint8_t prefix[STORE_KEY_MAX];
	struct row_iter it = { .prefix = key_pair(prefix, topic, STR_LIT("")) };
	struct inventory_row row;
	int rc;
	buf_clear(out);
	buf_clear(missing);
	while ((rc = inventory_next(txn, &it, &row)) == 0) {
		rc = check_still_reported(txn, hold, &row);
		if (rc == 0)
			buf_put(out, &row, sizeof(row));
		else if (rc != ERR_NOTFOUND)
			return rc;
		else if (fsm_member_has_reported(txn, row.member) && inventory_is_at_risk(txn, hold, &row))
			buf_put(missing, &row, sizeof(row));
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}

int inventory_load_partition(struct apply *a, struct str topic, struct str id, uint32_t partition,
                             struct inventory_row **out, size_t *count)
{
	uint8_t prefix[STORE_KEY_MAX];
	struct inventory_row row = { topic, id, .partition = partition };
	struct row_iter it = { .prefix = key_of(prefix, &row) };
	struct buf rows = { 0 };
	int rc;
	while ((rc = inventory_next(a->txn, &it, &row)) == 0) {
		row.topic = topic;
		row.topic_id = id;
		row.member = arena_str(a->arena, row.member);
		row.session = arena_str(a->arena, row.session);
		row.log.epochs = arena_str(a->arena, row.log.epochs);
		buf_put(&rows, &row, sizeof(row));
	}
	*count = rows.len / sizeof(row);
	*out = rows.len ? arena_dup(a->arena, rows.data, rows.len) : NULL;
	buf_fini(&rows);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

int inventory_find_at_risk(struct store_txn *txn, const struct fsm_recovery *hold, struct str topic, struct str member)
{
	uint8_t prefix[STORE_KEY_MAX];
	struct row_iter it = { .prefix = topic.len ? key_pair(prefix, topic, STR_LIT("")) : STR_LIT("") };
	struct inventory_row row;
	int rc;
	while ((rc = inventory_next(txn, &it, &row)) == 0)
		if ((!member.len || str_eq(row.member, member)) && inventory_is_at_risk(txn, hold, &row) &&
		    !fsm_topic_was_deleted(txn, row.topic, row.topic_id))
			return 0;
	return rc;
}

int inventory_find_beyond(struct store_txn *txn, const struct topic *topic)
{
	uint8_t key[STORE_KEY_MAX];
	struct str found;
	const struct inventory_row first = { topic->name, topic->id, .partition = (uint32_t)topic->partitions };
	const struct str from = key_of(key, &first);
	const int rc = store_find(txn, STORE_X_INVENTORY, from, false, &found, NULL);
	return rc == 0 && !str_starts(found, (struct str){ from.p, from.len - 2 }) ? ERR_NOTFOUND : rc;
}

/* ---- writing ---- */

static int get_relevance(struct store_txn *txn, const struct inventory_row *row, struct relevance *out)
{
	struct fsm_topic topic;
	struct fsm_owner owner;
	out->in_service = out->assigned = out->electing = false;
	int rc = fsm_get_topic(txn, row->topic, &topic);
	if (rc || !str_eq(fsm_topic_id(topic.record), row->topic_id) || row->partition >= topic.partition_count ||
	    fsm_partition_is_held(txn, row->topic, row->partition))
		return rc == ERR_NOTFOUND ? 0 : rc;
	rc = fsm_get_replicas(txn, row->topic, row->partition, &out->set);
	if (rc)
		return rc;
	fsm_topic_owner(&topic, row->partition, &owner);
	out->in_service = true;
	out->assigned = str_eq(owner.owner, row->member) || fsm_replicas_find(&out->set, row->member);
	out->electing = out->assigned && owner.leaderless && out->set.epoch == row->leader_epoch;
	return 0;
}

/* Records the circumstances of a report on a partition in service. Repeating a report must not clear its risk, so a
 * member whose log was at risk has not got the new one from this cluster either. */
static int note_origin(struct apply *a, const struct incoming_report *in)
{
	const struct inventory_row *old = in->old;
	struct inventory_row *row = in->row;
	struct fsm_broker broker;
	const int rc = fsm_get_broker(a->txn, row->member, &broker);
	const bool was_at_risk = old && inventory_is_at_risk(a->txn, in->hold, old);
	const bool adds_nothing = old && !was_at_risk && fsm_log_end_cmp(row->log.end, old->log.end) <= 0;
	const struct fsm_replica *replica = fsm_replicas_find(&in->is.set, row->member);
	const bool is_joining = replica && replica->coming;
	/* A broker names its former cluster until a heartbeat shows it that the hold has ended. If another hold begins
	 * before that, the replicas that it has been serving must not be taken for late logs. */
	const bool was_serving =
	    in->is.assigned && !is_joining && broker.registration && broker.registration < in->hold->index;
	const bool is_foreign = in->hold->restored || (in->command->from_predecessor && !was_serving);
	const bool is_arriving = is_foreign && !recovery_has_reviewed(a->txn, row->member);
	/* A rebalance can add a late broker before it has reported. The leader has not read its log either. */
	const bool is_outsider = !in->is.assigned || (is_arriving && is_joining);
	row->origin = (struct report_origin){
		.is_native = !is_arriving && !was_at_risk,
		.was_in_sync = adds_nothing && old->origin.was_in_sync,
		.is_unread =
		    (broker.features & BROKER_QUORUM_ACKS) && is_outsider && (!adds_nothing || old->origin.is_unread),
	};
	return rc;
}

/* The report may change the resumed log, or may take the partition from its own member. A leader that has
 * yet to start can still read an unassigned log. */
static int review_partition(struct apply *a, const struct fsm_recovery *hold, const struct inventory_row *row)
{
	struct place before, now;
	int rc = place_load(a, row->topic, row->partition, &before);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	now = before;
	if (!place_roles(&now, row->member) && inventory_is_at_risk(a->txn, hold, row) &&
	    (!now.owner.len ||
	     fsm_get_condition(a->txn, REPLICA_UNCONFIRMED, now.owner, now.topic, now.partition, NULL)))
		rc = former_record(a, &now, row->member, 0);
	if (rc == 0 && !place_roles(&now, row->member))
		rc = old_logs_add(a, &now, row->member);
	if (rc == 0)
		rc = recovery_review(a, &now);
	if (rc || (replicas_equal(&now.set, &before.set) && now.target.len == before.target.len))
		return rc;
	return place_store(a, &before, &now);
}

/* An epoch that is newer than the topic's deletion shows that another restore has brought the topic back. */
static int note_epoch(struct apply *a, const struct inventory_row *row, const struct fsm_recovery *hold)
{
	const uint64_t epoch = row->log.end.epoch, deleted = tombstone_version(a->txn, row->topic, row->topic_id);
	const int rc = deleted && epoch > deleted ? tombstone_remove(a, row->topic, row->topic_id) : 0;
	return rc ? rc : tokens_on_evidence(a, hold, epoch, !recovery_has_reviewed(a->txn, row->member));
}

/* A delayed report must not replace the one that an election is waiting for, the last one of a replaced id, or the one
 * that followed a rehold. Only the last page of an inventory states when it was collected. */
static bool is_late(struct store_txn *txn, const struct incoming_report *in, const struct risk_basis *basis)
{
	const struct inventory_row *row = in->row;
	if (!in->old || !str_eq(in->old->session, row->session))
		return false;
	const bool is_older = fsm_log_end_cmp(row->log.end, in->old->log.end) < 0;
	if (risk_is_outdated(txn, basis, row->member))
		return in->command->index ? in->command->index < basis->reheld : is_older;
	if (in->is.assigned || basis->reheld)
		return !in->is.electing;
	return is_older && fsm_topic_was_replaced(txn, row->topic, row->topic_id);
}

static int store_report(struct apply *a, struct inventory_row *row, const struct fsm_recovery *hold,
                        const struct cmd_inventory *c)
{
	struct incoming_report in = { .hold = hold, .command = c, .row = row };
	struct inventory_row old = *row;
	struct risk_basis basis = { 0 };
	int rc = get_relevance(a->txn, row, &in.is);
	if (rc || !(hold->index || in.is.electing))
		return rc;
	rc = inventory_get_any(a->txn, &old);
	if (rc && rc != ERR_NOTFOUND)
		return rc;
	in.old = rc ? NULL : &old;
	rc = in.old && hold->index ? risk_load(a->txn, hold, row, &basis) : 0;
	if (rc || is_late(a->txn, &in, &basis))
		return rc;
	if (!hold->index || format_of(a) < FSM_FORMAT_3) {
		row->accounted = in.is.assigned || old.accounted;
		return inventory_put(a, row);
	}
	if (in.is.in_service)
		rc = hold->is_legacy ? legacy_account_report(a, &in) : note_origin(a, &in);
	if (rc == 0)
		rc = note_epoch(a, row, hold);
	if (rc == 0)
		rc = inventory_put(a, row);
	return rc || !in.is.in_service ? rc : review_partition(a, hold, row);
}

/* An inventory may be delayed or repeated, so only one that was collected after the replacement shows the final logs
 * of a replaced id. An older broker does not state when it collected one, but it cannot have been asked for it before
 * its next heartbeat. */
static int note_reported_again(struct apply *a, const struct cmd_inventory *c)
{
	uint8_t key[STORE_KEY_MAX];
	struct fsm_broker broker;
	struct str mark;
	int rc = recovery_get_mark(a->txn, MARK_AGAIN, c->member, &mark);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	const raft_index replaced = mark.len == sizeof(replaced) ? get_le64(mark.p) : 0;
	rc = fsm_get_broker(a->txn, c->member, &broker);
	const bool was_asked = !fsm_broker_is_known(&broker) || broker.lease.from > replaced;
	if (rc || !(c->index ? c->index >= replaced : was_asked))
		return rc;
	rc = fsm_del(a, STORE_X_RECOVERY, key_pair(key, MARK_OUTDATED, c->member));
	return rc ? rc : fsm_del(a, STORE_X_RECOVERY, key_pair(key, MARK_AGAIN, c->member));
}

int fsm_inventory(struct apply *a, const void *command)
{
	const struct cmd_inventory *c = command;
	const struct inventory_item *items = c->partitions.items;
	uint8_t epochs[INVENTORY_EPOCHS_MAX * LOG_EPOCH_BYTES];
	struct fsm_recovery hold;
	struct member_row sender;
	if (!rule_member_id(c->member) || c->partitions.count > INVENTORY_ITEMS_MAX)
		return FSM_INVALID;
	for (size_t i = 0; i < c->partitions.count; i++)
		if (fsm_inventory_item_fault(&items[i]))
			return FSM_INVALID;
	int rc = member_row_load(a, c->member, &sender);
	if (rc == 0)
		rc = sender.session.len ? fsm_get_recovery(a->txn, &hold) : FSM_MEMBER_NOT_FOUND;
	if (rc || is_judging(a))
		return rc;
	for (size_t i = 0; rc == 0 && i < c->partitions.count; i++) {
		struct inventory_row row = {
			.topic = items[i].topic,
			.topic_id = items[i].topic_id,
			.member = c->member,
			.session = sender.session,
			.partition = items[i].partition,
			.log = log_of_item(&items[i], epochs),
			.leader_epoch = items[i].leader_epoch,
		};
		rc = store_report(a, &row, &hold, c);
	}
	if (rc == 0)
		rc = recovery_note_evidence(a);
	if (rc || !hold.index || !c->complete)
		return rc;
	rc = note_reported_again(a, c);
	if (rc == 0)
		rc = recovery_put_mark(a, MARK_REPORTED, c->member, sender.session);
	return rc ? rc : provisional_on_inventory(a, c->member);
}

int inventory_account(struct apply *a, const struct cmd_recovery_resume *c, uint64_t *max_epoch)
{
	uint8_t prefix[STORE_KEY_MAX];
	struct inventory_row row = { c->topic, c->expect_id, .partition = c->partition };
	struct row_iter it = { .prefix = key_of(prefix, &row) };
	int rc;
	*max_epoch = 0;
	while ((rc = inventory_next(a->txn, &it, &row)) == 0) {
		if (row.log.end.epoch > *max_epoch)
			*max_epoch = row.log.end.epoch;
		row.accounted = format_of(a) < FSM_FORMAT_3 &&
		                fsm_log_end_cmp(row.log.end, (struct fsm_log_end){ c->epoch, c->leo }) <= 0;
		row.leader_epoch = 0;
		rc = inventory_put(a, &row);
		if (rc)
			return rc;
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}

int inventory_on_leader(struct apply *a, struct str topic, uint32_t partition)
{
	uint8_t prefix[STORE_KEY_MAX];
	struct fsm_recovery hold;
	struct str record;
	int rc = fsm_get_recovery(a->txn, &hold);
	if (rc || hold.index)
		return rc;
	rc = store_get(a->txn, STORE_TOPICS, topic, &record);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	const struct inventory_row row = { topic, fsm_topic_id(record), .partition = partition };
	return recovery_delete_prefix(a, STORE_X_INVENTORY, key_of(prefix, &row));
}

int inventory_on_hold(struct apply *a)
{
	struct row_iter it = { .prefix = STR_LIT("") };
	struct inventory_row row;
	int rc;
	while ((rc = inventory_next(a->txn, &it, &row)) == 0) {
		row.origin = (struct report_origin){ .is_native = true };
		rc = inventory_put(a, &row);
		if (rc)
			return rc;
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}

int inventory_prune(struct apply *a)
{
	struct row_iter it = { .prefix = STR_LIT("") };
	struct inventory_row row;
	int rc;
	while ((rc = inventory_next(a->txn, &it, &row)) == 0) {
		struct relevance is = { 0 };
		if (row.leader_epoch)
			rc = get_relevance(a->txn, &row, &is);
		if (rc == 0 && !is.electing)
			rc = fsm_del(a, STORE_X_INVENTORY, (struct str){ it.key, it.len });
		if (rc)
			return rc;
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}
