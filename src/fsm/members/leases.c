/* A broker's life cycle: register, heartbeat, time out, stop.
 *
 * Row of x_broker, keyed by member id:
 *   0 u8 format   1 u8 status   2 u8 beside   3 unused   4 u32 features   8 u64 registration   16 u64 revoked
 *   24 u64 resumed   32 u64 lease index   40 u64 lease ms   48 u64 longer lease index   56 u64 longer lease ms */
#include "base/fault.h"
#include "fsm/changes/changes_internal.h"
#include "fsm/members/members_internal.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/recovery/recovery_internal.h"
#include "fsm/serving/serving_internal.h"
#include "fsm/topics/topics_internal.h"
#include "fsm/workers/workers.h"
#include "fsm/workers/workers_internal.h"

#define ROW_FORMAT 1
#define ROW_SIZE 64

/* A row outlives its meaning when a restore ends the session, or when a server takes over a broker's id. Only `beside`
 * is kept, so that such a broker is told to register again. */
static int row_is_current(struct store_txn *txn, struct str id, bool beside, struct fsm_broker *out)
{
	struct member_row member;
	struct str row;
	int rc = store_get(txn, STORE_X_MEMBER, id, &row);
	if (rc)
		return rc;
	if (!member_row_decode(row, &member))
		return ERR_CORRUPT;
	out->beside = beside && member.kind == FSM_KIND_SERVER;
	return member.session.len && beside == (member.kind == FSM_KIND_SERVER) ? 0 : ERR_NOTFOUND;
}

int fsm_get_broker(struct store_txn *txn, struct str id, struct fsm_broker *out)
{
	struct str row;
	int rc = id.len ? store_get(txn, STORE_X_BROKER, id, &row) : ERR_NOTFOUND;
	*out = (struct fsm_broker){ 0 };
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	const uint8_t *b = (const uint8_t *)row.p;
	if (row.len != ROW_SIZE || b[0] != ROW_FORMAT || b[1] > FSM_BROKER_STOPPED)
		return ERR_CORRUPT;
	rc = row_is_current(txn, id, b[2] != 0, out);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	*out = (struct fsm_broker){
		.status = (enum fsm_broker_status)b[1],
		.beside = b[2] != 0,
		.features = get_le32(b + 4),
		.registration = get_le64(b + 8),
		.revoked = get_le64(b + 16),
		.resumed = get_le64(b + 24),
		.lease = { get_le64(b + 32), get_le64(b + 40) },
		.longer = { get_le64(b + 48), get_le64(b + 56) },
	};
	return 0;
}

static int store_broker(struct apply *a, struct str id, const struct fsm_broker *old, const struct fsm_broker *now)
{
	uint8_t b[ROW_SIZE] = { ROW_FORMAT, (uint8_t)now->status, now->beside };
	put_le32(b + 4, now->features);
	put_le64(b + 8, now->registration);
	put_le64(b + 16, now->revoked);
	put_le64(b + 24, now->resumed);
	put_le64(b + 32, now->lease.from);
	put_le64(b + 40, now->lease.ms);
	put_le64(b + 48, now->longer.from);
	put_le64(b + 56, now->longer.ms);
	/* Watchers are notified of what the API shows. Other changes only refresh the cached member table. */
	if (old->features != now->features || old->beside != now->beside || old->status != now->status)
		fsm_note(a, FSM_DOMAIN_MEMBERS, id, FSM_OP_PUT);
	else if (old->registration != now->registration || !fsm_broker_is_known(old) ||
	         fsm_broker_is_leased(old, true) != fsm_broker_is_leased(now, true))
		fsm_touch_key(a, FSM_DOMAIN_MEMBERS, id);
	const int rc = fsm_put(a, STORE_X_BROKER, id, (struct str){ (const char *)b, sizeof(b) }, 0);
	return rc ? rc : observed_update_broker(a, id, old, now);
}

int broker_note_revoked(struct apply *a, struct str id)
{
	struct fsm_broker b;
	int rc = fsm_get_broker(a->txn, id, &b);
	if (rc || !fsm_broker_is_known(&b) || b.revoked == a->index)
		return rc;
	b.revoked = a->index;
	if (fsm_is_worker(a->txn, id)) /* This wakes its long poll. */
		notes_add(a, FSM_DOMAIN_ROUTING, FSM_OP_PUT, id, STR_LIT(""), STR_LIT(""));
	return store_broker(a, id, &b, &b);
}

/* The response that carries a shorter lease may be lost, so the longer lease keeps running beside it. */
static void renew(struct fsm_broker *b, raft_index index, uint64_t lease_ms)
{
	if (b->lease.ms > lease_ms && !SIM_FAULT("lease-forgets-longer"))
		b->longer = (struct fsm_lease){ index, b->lease.ms > b->longer.ms ? b->lease.ms : b->longer.ms };
	b->lease = (struct fsm_lease){ index, lease_ms };
	b->status = FSM_BROKER_ACTIVE;
}

int broker_start_lease(struct apply *a, struct str id, uint64_t lease_ms)
{
	const struct fsm_broker old = { 0 }, now = { .registration = a->index, .lease = { a->index, lease_ms } };
	return store_broker(a, id, &old, &now);
}

/* A process that missed the response to its last registration presents the session before the current one. */
bool fsm_broker_is_running(const struct fsm_broker *b, struct str session, struct str presented)
{
	return presented.len && (str_eq(presented, session) || (b->resumed && b->resumed == fsm_hash(presented)));
}

/* The index of the member's last registration, also after a restore has ended its session. 0 if there is none. */
static int load_last_registration(struct apply *a, struct str id, raft_index *out)
{
	struct str row;
	const int rc = store_get(a->txn, STORE_X_BROKER, id, &row);
	*out = rc == 0 && row.len == ROW_SIZE ? get_le64(row.p + 8) : 0;
	return rc == ERR_NOTFOUND ? 0 : rc;
}

uint32_t broker_last_features(struct store_txn *txn, struct str id)
{
	struct str row;
	return store_get(txn, STORE_X_BROKER, id, &row) == 0 && row.len == ROW_SIZE ? get_le32(row.p + 4) : 0;
}

uint32_t broker_awaited_features(struct apply *a, struct str id)
{
	if (format_of(a) < FSM_FORMAT_5 || !fsm_member_missed_restore(a->txn, id))
		return 0;
	return broker_last_features(a->txn, id);
}

/* What a restored state knows about a member may be older than the member's disk. Since the backup, the disk may have
 * been replaced, and a removed id may have come back. Such a broker must be able to report its data. */
static int admit(struct apply *a, const struct cmd_broker_register *c, const struct member_row *row)
{
	struct cmd_member_register m = *c->member;
	struct fsm_recovery hold;
	raft_index registered;
	if (format_of(a) < FSM_FORMAT_3)
		return member_register(a, &m, c->beside, false);
	int rc = fsm_get_recovery(a->txn, &hold);
	if (rc == 0)
		rc = load_last_registration(a, m.id, &registered);
	if (rc == 0 && (c->features & BROKER_PROTOCOL_3) && m.store_id.len && !str_eq(m.store_id, row->store_id) &&
	    !SIM_FAULT("store-changes-hands"))
		rc = member_check_store_is_free(a, m.id, m.store_id);
	if (rc)
		return rc;
	const bool is_first = row->session.len == 0; /* registration in this cluster */
	const bool may_be_stale = hold.restored || (hold.index && c->from_predecessor);
	const bool readmits = may_be_stale && !m.fresh && fsm_get_tombstone(a->txn, m.id, NULL) == 0 &&
	                      !recovery_has_reviewed(a->txn, m.id);
	m.fresh = m.fresh || readmits;
	const bool is_newer_store =
	    is_first && c->from_predecessor && c->seen_index >= registered && member_may_have_new_store(a->txn, &m);
	rc = is_newer_store ? 0 : stores_review(a, c, row, &m);
	if (rc == 0)
		rc = member_register(a, &m, c->beside, is_newer_store);
	if (rc || is_judging(a))
		return rc;
	rc = stores_on_register(a, m.id,
	                        m.accept_data_loss == c->member->accept_data_loss ? STR_LIT("") : row->store_id);
	if (rc == 0 && readmits)
		rc = fsm_member_draining(a, &(struct cmd_member_draining){ m.id, true });
	/* A broker that missed the whole hold gets one of its own, so that no assignment overwrites its data. */
	if (rc == 0 && is_first && c->from_predecessor)
		rc = fsm_recovery_begin(a, &(struct cmd_recovery_begin){ 0 });
	if (rc == 0 && c->from_predecessor)
		rc = tokens_on_evidence(a, &hold, c->seen_index, true);
	return rc ? rc : recovery_note_evidence(a);
}

/* Only the marker on the disk shows that this is the disk that stopped. A broker without features writes none. */
static bool stopped_cleanly(struct apply *a, const struct cmd_broker_register *c, const struct fsm_broker *old,
                            struct str last_session)
{
	if (last_session.len && str_eq(c->stopped_session, last_session))
		return true;
	return old->status == FSM_BROKER_STOPPED &&
	       (!c->features || format_of(a) < FSM_FORMAT_3 || SIM_FAULT("stop-trusts-any-disk"));
}

/* A log that the clean stop does not vouch for is treated as after a crash. */
static int distrust_lost_logs(struct apply *a, const struct cmd_broker_register *c)
{
	const struct lost_log *logs = c->lost_logs.items;
	int rc = 0;
	for (size_t i = 0; rc == 0 && i < c->lost_logs.count && !SIM_FAULT("marker-hides-lost-log"); i++) {
		struct topic topic;
		struct place p;
		rc = topic_record_load(a, logs[i].topic, logs[i].topic_id, &topic);
		if (rc == 0)
			rc = place_load(a, logs[i].topic, logs[i].partition, &p);
		if (rc == 0 && !fsm_partition_is_held(a->txn, p.topic, p.partition))
			rc = place_apply(
			    a, &p, &(struct partition_event){ .kind = EVENT_RESTARTED, .replica = c->member->id });
		else if (rc > 0 || rc == ERR_NOTFOUND)
			rc = 0;
	}
	return rc;
}

static enum broker_start classify_start(const struct fsm_broker *old, bool running, bool clean)
{
	if (running)
		return START_SAME_PROCESS;
	if (!fsm_broker_is_known(old))
		return START_FIRST;
	return clean ? START_AFTER_STOP : START_AFTER_CRASH;
}

int fsm_broker_register(struct apply *a, const void *command)
{
	const struct cmd_broker_register *c = command;
	const struct cmd_member_register *m = c->member;
	struct member_row row;
	struct fsm_broker old;
	if (!m || !rule_member_id(m->id))
		return FSM_INVALID;
	int rc = member_row_load(a, m->id, &row);
	if (rc == 0)
		rc = fsm_get_broker(a->txn, m->id, &old);
	if (rc == 0)
		rc = admit(a, c, &row);
	if (rc || is_judging(a))
		return rc;

	const bool emptied = fsm_store_id_changed(row.store_id, m->store_id);
	const bool running = !emptied && fsm_broker_is_running(&old, row.session, c->running_session);
	const bool clean = !emptied && (stopped_cleanly(a, c, &old, row.session) || SIM_FAULT("restart-keeps-status"));
	struct fsm_broker now = old;
	now.beside = c->beside;
	now.features = c->features;
	now.resumed = running ? fsm_hash(c->running_session) : 0;
	now.registration = running ? old.registration : a->index;
	/* An upgraded broker does not inherit the long lease that its previous release assumed. */
	if (c->features & ~old.features & BROKER_LEASE)
		now.lease.ms = now.longer.ms = 0;
	renew(&now, a->index, c->lease_ms);
	rc = store_broker(a, m->id, &old, &now);
	if (rc == 0)
		rc = observed_on_register(a, m->id, classify_start(&old, running, clean));
	if (rc || running)
		return rc;
	/* A rolled-back cluster changes no partition now, and cannot remember single ones for later. */
	if (!clean || (c->lost_logs.count && rollback_check(a)))
		return member_on_event(a, m->id, emptied ? EVENT_EMPTIED : EVENT_RESTARTED);
	rc = distrust_lost_logs(a, c);
	return rc || !row.counts.leads ? rc : member_on_event(a, m->id, EVENT_RETURNED);
}

/* A start can name the registration of an earlier one, but not that of a later one. So a request that is delayed
 * beyond the next start is refused. */
int fsm_broker_register_4(struct apply *a, const void *command)
{
	const struct cmd_broker_register *c = command;
	const struct cmd_member_register *m = c->member;
	struct member_row row;
	struct fsm_broker old;
	if (!m || !rule_member_id(m->id) || c->lost_logs.count > LOST_LOGS_MAX)
		return FSM_INVALID;
	int rc = member_row_load(a, m->id, &row);
	if (rc == 0)
		rc = fsm_get_broker(a->txn, m->id, &old);
	if (rc)
		return rc;
	if (row.kind == FSM_KIND_WORKER)
		return worker_refuse(a, m->id);
	if (fsm_broker_is_known(&old) && str_eq(m->session, row.session) &&
	    !fsm_store_id_changed(row.store_id, m->store_id))
		return SIM_FAULT("repeat-is-restart")
		           ? fsm_broker_register(a, c)
		           : fsm_broker_heartbeat(a, &(struct cmd_broker_heartbeat){ m->id, m->at, c->lease_ms });
	return c->replaces == old.registration || SIM_FAULT("late-start-replaces") ? fsm_broker_register(a, c)
	                                                                           : FSM_STALE_REGISTRATION;
}

static int load_broker(struct apply *a, struct str id, struct member *m, struct fsm_broker *b)
{
	int rc = member_load(a, id, m);
	return rc ? rc : fsm_get_broker(a->txn, id, b);
}

int fsm_broker_heartbeat(struct apply *a, const void *command)
{
	const struct cmd_broker_heartbeat *c = command;
	struct fsm_broker old;
	struct member member;
	int rc = load_broker(a, c->id, &member, &old);
	if (rc || is_judging(a))
		return rc;
	/* A late heartbeat must not undo a shutdown. Only 0.1.0 brokers may resume without registering. */
	if (old.status == FSM_BROKER_STOPPED && old.features)
		return 0;
	struct fsm_broker now = old;
	renew(&now, a->index, c->lease_ms);
	rc = store_broker(a, c->id, &old, &now);
	if (rc || old.beside)
		return rc;
	struct member heard = member;
	heard.status = STR_LIT(MEMBER_ALIVE);
	heard.last_heartbeat = c->at;
	return member_store(a, &member, &heard);
}

int fsm_broker_renew(struct apply *a, const void *command)
{
	const struct cmd_broker_renew *c = command;
	struct member_row row = member_row_default;
	int rc = fsm_member_session(a, &(struct cmd_member_session){ c->id, c->session });
	if (rc == FSM_IS_WORKER && (rc = member_row_load(a, c->id, &row)) == 0 && !str_eq(row.session, c->session))
		return 0;
	if (rc)
		return rc < 0 ? rc : 0;
	rc = fsm_broker_heartbeat(a, &(struct cmd_broker_heartbeat){ c->id, c->at, c->lease_ms });
	if (rc || is_judging(a) || row.kind != FSM_KIND_WORKER)
		return rc;
	rc = returns_end_probe(a, c->id);
	if (rc || row.counts.coming == 0)
		return rc;
	return worker_on_target_renewed(a, c->id);
}

int fsm_broker_timeout(struct apply *a, const void *command)
{
	const struct cmd_broker_timeout *c = command;
	struct fsm_broker old;
	int rc = rule_member_id(c->id) ? fsm_get_broker(a->txn, c->id, &old) : FSM_INVALID;
	if (rc || is_judging(a) || !fsm_broker_is_known(&old))
		return rc;
	struct fsm_broker now = old;
	if (c->lease_from == old.lease.from || (c->lease_from && SIM_FAULT("lease-expiry-unchecked")))
		now.lease.ms = 0;
	if (c->longer_lease_from == old.longer.from)
		now.longer.ms = 0;
	if (old.status == FSM_BROKER_ACTIVE &&
	    (c->silent_from == old.lease.from || (c->silent_from && SIM_FAULT("lease-expiry-unchecked"))))
		now.status = FSM_BROKER_SILENT;
	rc = store_broker(a, c->id, &old, &now);
	return rc ? rc : worker_on_timeout(a, c->id, &now);
}

int broker_finish_stop(struct apply *a, struct str id)
{
	struct fsm_member_extra x;
	const int rc = fsm_get_member_extra(a->txn, id, &x);
	if (rc || x.broker.status != FSM_BROKER_STOPPED || x.broker.beside || x.counts.leads > 0)
		return rc;
	return fsm_member_dead(a, &(struct cmd_name){ id });
}

/* The broker returns its lease and stops following. The failover controller then moves its leaderships. */
int fsm_broker_stop(struct apply *a, const void *command)
{
	const struct str id = ((const struct cmd_name *)command)->name;
	struct fsm_broker old;
	struct member member;
	int rc = load_broker(a, id, &member, &old);
	if (rc == 0)
		rc = worker_refuse(a, id);
	if (rc || is_judging(a))
		return rc;
	struct fsm_broker now = old;
	now.status = FSM_BROKER_STOPPED;
	now.lease = now.longer = (struct fsm_lease){ a->index, 0 };
	rc = store_broker(a, id, &old, &now);
	if (rc == 0)
		rc = broker_finish_stop(a, id);
	if (rc || SIM_FAULT("shutdown-keeps-in-sync"))
		return rc;
	return member_on_event(a, id, EVENT_STOPPED);
}

/* A server may return with an empty data directory. A broker beside it that has no session cannot report whether its
 * own disk was replaced too, so it is treated as restarted. */
int brokers_on_conf_change(struct apply *a, const struct raft_conf *before, const struct raft_conf *now)
{
	const size_t noted = a->work->notes.len;
	int rc = 0;
	if (format_of(a) < FSM_FORMAT_2 || before->count == 0)
		return 0;
	for (uint32_t i = 0; rc == 0 && i < now->count; i++) {
		const struct str id = str_of(now->servers[i].name);
		struct fsm_broker b;
		if (raft_conf_find(before, now->servers[i].id))
			continue;
		rc = fsm_get_broker(a->txn, id, &b);
		if (rc == 0 && !fsm_broker_is_known(&b))
			rc = member_on_event(a, id, EVENT_RESTARTED);
	}
	return rc ? rc : notes_seal(a, noted);
}
