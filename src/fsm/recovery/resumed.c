/* Store the log from which each partition resumed, and load what the rule in protocol/restore.h needs.
 *
 *   x_resumed   topic \0 u16be ->  0 u64 index of the last rehold   8 u64 first epoch   16 u64 epoch   24 u64 leo
 *                                  32 u8 flags   33 u8 length of the member   34 the member, then the epochs */
#include "base/fault.h"
#include "fsm/retired/holds.h"

#define ROW_HEADER 34
#define ROW_REPLICATED 1u
#define ROW_WAS_IN_SYNC 2u
#define ROW_UNREPLICATED_LOG 4u

int resumed_store(struct apply *a, const struct place *p, const struct resumed_log *resumed, raft_index reheld)
{
	uint8_t key[STORE_KEY_MAX], head[ROW_HEADER];
	put_le64(head, reheld);
	put_le64(head + 8, resumed->first_epoch);
	put_le64(head + 16, resumed->log.end.epoch);
	put_le64(head + 24, resumed->log.end.leo);
	head[32] = (uint8_t)((resumed->replicated ? ROW_REPLICATED : 0) | (resumed->was_in_sync ? ROW_WAS_IN_SYNC : 0) |
	                     (resumed->log.unreplicated ? ROW_UNREPLICATED_LOG : 0));
	head[33] = (uint8_t)resumed->member.len;
	buf_clear(&a->value);
	buf_put(&a->value, head, sizeof(head));
	buf_put(&a->value, resumed->member.p, resumed->member.len);
	buf_put(&a->value, resumed->log.epochs.p, resumed->log.epochs.len);
	return fsm_put(a, STORE_X_RESUMED, key_place(key, p->topic, p->partition),
	               (struct str){ (const char *)a->value.data, a->value.len }, 0);
}

static int decode(struct str row, struct risk_basis *out)
{
	if (row.len < ROW_HEADER)
		return ERR_CORRUPT;
	const uint8_t flags = (uint8_t)row.p[32];
	const size_t member_len = (uint8_t)row.p[33], epochs_at = ROW_HEADER + member_len;
	if (row.len < epochs_at || (row.len - epochs_at) % LOG_EPOCH_BYTES)
		return ERR_CORRUPT;
	out->reheld = get_le64(row.p);
	out->facts.resumed = (struct resumed_log){
		.member = { row.p + ROW_HEADER, member_len },
		.log.end = { get_le64(row.p + 16), get_le64(row.p + 24) },
		.log.unreplicated = flags & ROW_UNREPLICATED_LOG,
		.log.epochs = { row.p + epochs_at, row.len - epochs_at },
		.first_epoch = get_le64(row.p + 8),
		.replicated = flags & ROW_REPLICATED,
		.was_in_sync = flags & ROW_WAS_IN_SYNC,
	};
	return 0;
}

int risk_load_place(struct store_txn *txn, const struct fsm_recovery *hold, const struct place *p,
                    struct risk_basis *out)
{
	uint8_t key[STORE_KEY_MAX];
	struct fsm_tokens tokens;
	struct str row;
	int rc = tokens_load(txn, &tokens);
	*out = (struct risk_basis){
		.is_legacy = hold->is_legacy,
		.in_service = !fsm_partition_is_held(txn, p->topic, p->partition),
		.facts = { .epoch = fsm_log_epoch(&p->set), .foreign_epoch = tokens.floor, .forked = hold->forked },
	};
	if (rc == 0)
		rc = store_get(txn, STORE_X_RESUMED, key_place(key, p->topic, p->partition), &row);
	if (rc != ERR_NOTFOUND)
		return rc ? rc : decode(row, out);
	out->facts.resumed.replicated = p->set.count > 0;
	/* The lost cluster may also have had a partition that was added since the restore. It has resumed empty. */
	if (hold->restored && recovery_has_resumed(hold, &p->set))
		out->facts.resumed.first_epoch = hold->index + 1;
	return 0;
}

int risk_load(struct store_txn *txn, const struct fsm_recovery *hold, const struct inventory_row *row,
              struct risk_basis *out)
{
	struct place p = { .topic = row->topic, .partition = row->partition };
	struct fsm_topic topic;
	*out = (struct risk_basis){ .is_legacy = hold->is_legacy };
	int rc = fsm_get_topic(txn, row->topic, &topic);
	if (rc || !str_eq(fsm_topic_id(topic.record), row->topic_id) || row->partition >= topic.partition_count)
		return rc == ERR_NOTFOUND ? 0 : rc;
	rc = fsm_get_replicas(txn, row->topic, row->partition, &p.set);
	return rc ? rc : risk_load_place(txn, hold, &p, out);
}

bool risk_is_outdated(struct store_txn *txn, const struct risk_basis *basis, struct str member)
{
	struct str since;
	if (!basis->reheld || SIM_FAULT("rehold-trusts-old-reports"))
		return false;
	const int rc = recovery_get_mark(txn, MARK_OUTDATED, member, &since);
	if (rc)
		return rc != ERR_NOTFOUND;
	return since.len != sizeof(raft_index) || get_le64(since.p) <= basis->reheld;
}

struct restore_report risk_report_of(struct store_txn *txn, const struct risk_basis *basis,
                                     const struct inventory_row *row)
{
	return (struct restore_report){ row->member, row->log, row->origin, risk_is_outdated(txn, basis, row->member) };
}

bool risk_applies(struct store_txn *txn, const struct risk_basis *basis, const struct inventory_row *row)
{
	if (basis->is_legacy)
		return legacy_is_at_risk(row);
	const struct restore_report report = risk_report_of(txn, basis, row);
	if (!basis->in_service)
		return report.is_outdated || row->log.end.leo > 0;
	return restore_is_at_risk(&basis->facts, &report);
}

bool inventory_is_at_risk(struct store_txn *txn, const struct fsm_recovery *hold, const struct inventory_row *row)
{
	struct risk_basis basis;
	return risk_load(txn, hold, row, &basis) != 0 || risk_applies(txn, &basis, row);
}
