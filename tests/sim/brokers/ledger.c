/* Keep the records that were committed, so that a producer or a consumer could have seen them, and compare the brokers'
 * disks with them.
 *
 * A record leaves the ledger only through accept_loss() or write_off(). Their callers are the complete list of
 * permitted losses: the operator accepted the loss or deleted the topic, an election was unclean, or faults destroyed
 * every complete copy. */
#include "fleet.h"

static struct ledger {
	/* A fault destroyed data on these brokers, and they have not been able to tell the cluster yet. */
	broker_set damaged;
	/* These lacked records before that fault. If an older snapshot has brought them back, the cluster cannot know.
	 */
	broker_set was_incomplete;
	broker_set reported; /* The cluster has their log ends, from their current sessions, for its next election. */
	broker_set known;    /* They have reported a log since the restore, or were assigned at a rehold. */
	broker_set unheard;  /* The operator started the partition without their reports, and it is not placed yet. */
	/* The last permitted loss: its step, and the last record that any broker had accepted by then. */
	uint64_t loss_step;
	uint32_t loss_record_id;
	/* The last step that declared the only complete replica lost. Its broker may still run. */
	uint64_t abandoned_step;
	uint64_t rehold_step; /* The step that last held the partition again in this cluster, or 0. */
	bool is_log_chosen;   /* The operator named the log to resume from. */
	bool deleted, was_replaced;
	bool suspended; /* The servers lost their state, or gave the name another id, and have named no leader since. */
	bool incomparable;    /* Some record has no epoch. */
	bool has_early_write; /* An older leader has risked the records that only a consumer has seen. */
	uint32_t last_acked_id;
	struct record_log acked;    /* What every future leader must hold. */
	struct record_log stranded; /* The partition resumed without these. They must stay on some disk. */
} ledgers[PARTITIONS_MAX];

static broker_set expected;    /* The members of the restored state. The cluster can wait only for these. */
static broker_set written_off; /* The operator accepted the loss of these brokers' disks. */

static const struct record_log *log_of(int broker, int p)
{
	const struct broker *b = &fleet.brokers[broker];
	return &(b->own_disk ? b->own_disk : &b->disk)->partitions[p].log;
}

uint32_t ledger_count_stored(int broker, int p)
{
	return log_common_end(log_of(broker, p), ledgers[p].acked.records, ledgers[p].acked.end);
}

uint32_t ledger_last_acked_id(int p)
{
	return ledgers[p].last_acked_id;
}

static bool log_has(const struct record_log *log, const struct log_record *r)
{
	return r->offset < log->end && log->records[r->offset].id == r->id;
}

static broker_set find_copies(int p, const struct log_record *r)
{
	broker_set copies = 0;
	for (int i = 0; i < fleet.count; i++)
		copies |= log_has(log_of(i, p), r) ? set_of(i) : 0;
	return copies & ~written_off;
}

/* The brokers that store every acknowledged record. A log that has a record also has all before it. */
static broker_set find_holders(int p)
{
	const struct record_log *acked = &ledgers[p].acked;
	return acked->end ? find_copies(p, &acked->records[acked->end - 1]) : all_brokers();
}

/* With `quorum_acks`, the broker whose log the next leader will start from. Otherwise NOBODY. */
static int find_takeover_source(int p)
{
	const struct assignment_state *a = &fleet.metadata->partitions[p];
	int best = NOBODY;
	for (int i = 0; i < fleet.count && fleet.quorum_acks && a->replicas; i++)
		if (set_has(a->replicas | a->former, i) &&
		    (best == NOBODY || fsm_log_end_cmp(log_end_of(log_of(i, p)), log_end_of(log_of(best, p))) > 0))
			best = i;
	return best;
}

/* The brokers that must each have every acknowledged record. */
static broker_set find_trusted(int p)
{
	const int source = find_takeover_source(p);
	if (source != NOBODY)
		return set_of(source) & ~ledgers[p].damaged;
	return complete_replicas(&fleet.metadata->partitions[p]) & ~ledgers[p].damaged;
}

static bool is_request(const struct entry_effects *e, enum svc_op op)
{
	return e->call && e->call->request.op == op;
}

/* ---- Removing records from the ledger ---- */

/* Keep only the records that all survivors have. */
static void accept_loss(int p, broker_set survivors, const char *reason)
{
	struct ledger *l = &ledgers[p];
	uint32_t kept = survivors ? l->acked.end : 0;
	for (int i = 0; i < fleet.count; i++)
		if (set_has(survivors, i) && ledger_count_stored(i, p) < kept)
			kept = ledger_count_stored(i, p);
	world_trace("%s keeps %u of %u acknowledged records: %s", partition_name(p), kept, l->acked.end, reason);
	l->acked.end = kept;
	l->loss_step = fleet.metadata->step;
	l->loss_record_id = fleet.last_record_id;
}

/* Give up the stranded records of which one of these brokers has a copy, or none has. */
static void write_off(int p, broker_set brokers, const char *reason)
{
	struct record_log *stranded = &ledgers[p].stranded;
	uint32_t kept = 0;
	for (uint32_t i = 0; i < stranded->end; i++) {
		const broker_set copies = find_copies(p, &stranded->records[i]);
		if (copies && !(copies & brokers))
			stranded->records[kept++] = stranded->records[i];
	}
	if (kept < stranded->end)
		world_trace("%s keeps %u of %u stranded records: %s", partition_name(p), kept, stranded->end, reason);
	stranded->end = kept;
}

static void strand(int p, const struct record_log *log, uint32_t from, uint32_t to)
{
	struct record_log *stranded = &ledgers[p].stranded;
	if (from < to)
		world_trace("%s strands the records from %u to %u", partition_name(p), from, to);
	for (const struct log_record *r = &log->records[from]; r < &log->records[to]; r++) {
		uint32_t i = 0;
		while (i < stranded->end && stranded->records[i].id != r->id)
			i++;
		if (i == RECORDS_MAX)
			world_fail("%s has more records than the simulator holds", partition_name(p));
		else
			stranded->records[i] = *r;
		stranded->end += i == stranded->end;
	}
}

/* ---- What brokers do ---- */

void ledger_on_early_write(int p)
{
	ledgers[p].has_early_write = true;
}

bool ledger_protects_reads(int p)
{
	return !ledgers[p].has_early_write;
}

void ledger_on_damage(const struct broker *b, int p)
{
	struct ledger *l = &ledgers[p];
	l->was_incomplete = (l->was_incomplete & l->damaged) | (set_of(b->number) & ~l->damaged & ~find_holders(p));
	l->damaged |= set_of(b->number);
}

void ledger_verify_replicas(int p)
{
	const struct ledger *l = &ledgers[p];
	const broker_set trusted = find_trusted(p);
	for (int i = 0; i < fleet.count && !l->suspended; i++)
		if (set_has(trusted, i) && ledger_count_stored(i, p) < l->acked.end)
			world_fail("lost record: %s may lead %s, but has %u of %u acknowledged records",
			           fleet.brokers[i].name, partition_name(p), ledger_count_stored(i, p), l->acked.end);
}

void ledger_verify_end(int p)
{
	const struct ledger *l = &ledgers[p];
	if (l->suspended && l->acked.end > 0 && find_holders(p))
		world_fail("lost record: %s was not recovered", partition_name(p));
	ledgers[p].damaged = 0;
	ledger_verify_replicas(p);
}

static void check_last_copies(const struct broker *b, int p, const struct record_log *records, uint32_t end)
{
	for (const struct log_record *r = records->records; r < records->records + records->end; r++)
		if (r->offset >= end && find_copies(p, r) == set_of(b->number))
			world_fail("lost record: %s deletes the last copy of offset %u of %s", b->name, r->offset,
			           partition_name(p));
}

/* While a partition is served, ledger_verify_replicas() protects its records. This protects all others. */
void ledger_on_deletion(const struct broker *b, int p, uint32_t end)
{
	const struct metadata *view = b->process.view;
	check_last_copies(b, p, &ledgers[p].stranded, end);
	if (ledgers[p].suspended && (!view || view->timeline == fleet.timeline))
		check_last_copies(b, p, &ledgers[p].acked, end);
}

/* May a permitted loss also cover what a former leader acknowledges after it? */
static bool is_covered_by_loss(const struct broker *b, int p, uint32_t record_id)
{
	const struct ledger *l = &ledgers[p];
	const struct metadata *view = b->process.view;
	if (l->deleted)
		return true;
	if (view->step >= l->loss_step && view->step >= l->abandoned_step)
		return false;
	if (view->step < l->loss_step && record_id <= l->loss_record_id)
		return true; /* The write was in flight. */
	if (view->timeline != fleet.timeline)
		return true; /* The new cluster cannot end a lease that its predecessor granted. */
	return is_legacy(b) ? checks_legacy_may_write(b, p) : view->partitions[p].write_without_lease;
}

void ledger_on_ack(const struct broker *b, int p, uint32_t end)
{
	struct ledger *l = &ledgers[p];
	const struct record_log *log = &b->disk.partitions[p].log;
	const uint32_t agreed = ledger_count_stored(b->number, p), id = log->records[end - 1].id;
	world_trace("%s acknowledges %s up to %u", b->name, partition_name(p), end);
	if (end <= agreed || is_covered_by_loss(b, p, id))
		return;
	/* A restored cluster cannot fence a leader that it has never heard of. If the hold has ended without that
	 * leader, check_finish() has stranded its earlier records, and the later ones join them. */
	const bool has_finished = fleet.metadata->timeline == fleet.timeline && !fleet.metadata->recovery;
	if (b->process.view->timeline != fleet.timeline && (!l->suspended || has_finished || agreed < l->acked.end)) {
		strand(p, log, agreed, end);
		return;
	}
	/* Nor can a rehold fence a leader that writes without a lease, or a rollback end a lease from before it. */
	const struct metadata *view = b->process.view;
	if ((view->step < l->rehold_step && !l->suspended && view->partitions[p].write_without_lease) ||
	    (view->rolled_back && agreed < l->acked.end)) {
		strand(p, log, agreed, end);
		return;
	}
	if (agreed < l->acked.end)
		world_fail("two writers: %s acknowledges a second record at offset %u of %s", b->name, agreed,
		           partition_name(p));
	for (uint32_t i = agreed; i < end; i++) {
		l->acked.records[i] = log->records[i];
		l->incomparable |= log->records[i].epoch == 0;
	}
	l->acked.end = end;
	l->last_acked_id = id;
	ledger_verify_replicas(p);
}

/* The new leader's log becomes the partition's history. It may continue records that were stranded before. */
static void adopt_log(int p, int leader)
{
	struct ledger *l = &ledgers[p];
	const struct record_log *log = log_of(leader, p);
	const uint32_t common = ledger_count_stored(leader, p);
	uint32_t kept = 0;
	strand(p, &l->acked, common, l->acked.end);
	l->acked.end = common;
	for (uint32_t i = 0; i < l->stranded.end; i++) {
		const struct log_record r = l->stranded.records[i];
		if (!log_has(log, &r))
			l->stranded.records[kept++] = r;
		else if (r.offset >= l->acked.end)
			l->acked.end = r.offset + 1u;
	}
	l->stranded.end = kept;
	memcpy(l->acked.records, log->records, l->acked.end * sizeof(*log->records));
}

/* ---- A partition in service ---- */

/* The new leader may have read stranded records from a late broker. */
void ledger_on_takeover(const struct broker *b, int p)
{
	const struct assignment_state *a = &fleet.metadata->partitions[p];
	if (ledgers[p].suspended || a->leader != b->number || a->epoch != b->process.partitions[p].takeover.epoch)
		return;
	if (ledger_count_stored(b->number, p) < ledgers[p].acked.end)
		world_fail("lost record: %s takes over %s without all acknowledged records", b->name,
		           partition_name(p));
	adopt_log(p, b->number);
}

/* After a loss the abandoned records may still look like the best log, until the new leader has acknowledged one. */
static bool may_prefer_abandoned_log(const struct ledger *l)
{
	return l->loss_step && l->last_acked_id <= l->loss_record_id;
}

/* The best log is the one with the highest epoch. If the rival has no record from after the last loss, that can be
 * a branch which was abandoned then, although it has fewer of the records that the ledger still lists. */
static bool is_newer_abandoned_log(int p, int leader, int rival)
{
	const struct record_log *log = log_of(leader, p);
	return log_last_epoch(log) > log_last_epoch(log_of(rival, p)) && ledger_count_stored(leader, p) < log->end &&
	       log->records[log->end - 1].id <= ledgers[p].loss_record_id;
}

/* The loss of some records is no licence to lose more. */
static void check_best_remaining(int p, int leader, broker_set rivals)
{
	const struct ledger *l = &ledgers[p];
	if (l->incomparable || l->has_early_write || may_prefer_abandoned_log(l) || l->stranded.end ||
	    set_has(l->damaged, leader))
		return;
	for (int i = 0; i < fleet.count; i++)
		if (set_has(rivals & ~l->damaged & ~written_off, i) &&
		    ledger_count_stored(i, p) > ledger_count_stored(leader, p) && !is_newer_abandoned_log(p, leader, i))
			world_fail("lost record: %s leads %s with %u acknowledged records, although %s has %u",
			           fleet.brokers[leader].name, partition_name(p), ledger_count_stored(leader, p),
			           fleet.brokers[i].name, ledger_count_stored(i, p));
}

static void check_new_leader(const struct assignment_state *was, int p, const struct entry_effects *e)
{
	const struct assignment_state *a = &fleet.metadata->partitions[p];
	const bool forced = e->accepts_loss || (e->call && body_flag(e->call->request.body, "unclean"));
	if (a->leader == NOBODY || !was->exists || set_has(complete_replicas(was) | set_of(was->target), a->leader))
		return;
	if (!was->unclean && !forced)
		check_best_remaining(p, a->leader, was->replicas);
	if (was->replicas && (was->unclean || forced))
		accept_loss(p, a->in_sync, "unclean election");
	else if (!(find_holders(p) & was->replicas &
	           ~(ledgers[p].damaged & ledgers[p].was_incomplete & ledgers[p].reported)))
		accept_loss(p, a->in_sync, "every replica lost data or was given up");
	else if (may_prefer_abandoned_log(&ledgers[p]))
		accept_loss(p, a->in_sync, "the logs diverged in the previous loss");
	/* A late broker can win a comparison of logs with stranded records, which the partition must then keep. */
	if (a->in_sync == set_of(a->leader) && (find_holders(p) & ~ledgers[p].damaged & a->in_sync))
		adopt_log(p, a->leader);
}

/* A broker that has reported possible damage may stay in sync only if no safer replica can be identified. */
static void check_damage_report(const struct assignment_state *was, int p, broker_set reporter)
{
	const struct assignment_state *a = &fleet.metadata->partitions[p];
	const bool can_compare = set_size(a->replicas) > 1 && !(a->replicas & ~fleet.metadata->modern);
	if (reporter && complete_replicas(was) == reporter && complete_replicas(a) == reporter && !can_compare)
		accept_loss(p, reporter, "the last complete replica lost data");
}

/* check_new_leader() permits a loss once no replica has the records, so only the operator may drop the last one. A
 * replica that is dropped in favour of a complete one was not the last, even if that one is damaged. That also
 * holds for a disk that is replaced by admission, whose conditions check_new_store() checks. */
static void check_dropped_replicas(const struct assignment_state *was, int p, broker_set holders,
                                   const struct entry_effects *e)
{
	const struct metadata *now = fleet.metadata;
	const struct assignment_state *a = &now->partitions[p];
	/* After a restore, a broker can return with the older disk that the backup names. As with an older snapshot,
	 * that is a fault which the cluster cannot see, and not a decision to give up the newer disk. */
	const broker_set reverted = now->timeline > 0 ? e->mounted & ~e->new_store & ~find_holders(p) : 0;
	const broker_set had = holders & assigned_brokers(was) & ~reverted;
	if (e->accepts_loss) {
		if (complete_replicas(was) && !(complete_replicas(was) & now->members))
			ledgers[p].abandoned_step = now->step;
	} else if (had && ledgers[p].acked.end > 0 && !(find_holders(p) & assigned_brokers(a)) &&
	           (!(complete_replicas(a) & ~now->stepping) || ((had & e->new_store) && !e->is_admission))) {
		world_fail("lost record: the last copy of %s was given up without accept_data_loss", partition_name(p));
	}
}

/* ---- Recovery ---- */

void ledger_on_disaster(void)
{
	for (int p = 0; p < fleet.partition_count; p++) {
		ledgers[p].suspended = true;
		ledgers[p].rehold_step = 0;
		ledgers[p].unheard = ledgers[p].known = 0;
	}
}

static broker_set find_unreported(uint64_t at_us)
{
	broker_set unreported = 0;
	for (int i = 0; i < fleet.count; i++) {
		const uint64_t accepted_us = fleet.brokers[i].process.inventory_accepted_us;
		if (set_has(fleet.metadata->members, i) && (!accepted_us || accepted_us > at_us))
			unreported |= set_of(i);
	}
	return unreported;
}

/* `release` and an accepted `finish` are unclean elections, unless the reports show which log is the newest. */
static bool is_forced_to_resume(int p, const struct entry_effects *e)
{
	if (!is_request(e, SVC_RECOVERY_RELEASE) &&
	    !(is_request(e, SVC_RECOVERY_FINISH) && e->accepts_loss && !fleet.calm))
		return false;
	return body_field(e->call->request.body, "leader").len || find_unreported(e->call->sent_us) ||
	       ledgers[p].incomparable;
}

/* An operator can start a partition that a later entry places: by a `release` that finds no replica and no reported
 * log, or by growing a topic. The records of a broker that has not reported by then become stranded. */
static void note_unplaced_start(const struct assignment_state *was, int p, const struct entry_effects *e)
{
	const struct assignment_state *a = &fleet.metadata->partitions[p];
	if (!a->exists || a->held)
		ledgers[p].unheard = 0;
	else if ((was->held || !was->exists) && !assigned_brokers(a) && is_forced_to_resume(p, e))
		ledgers[p].unheard = find_unreported(e->call->sent_us);
	else if (!was->exists && ledgers[p].suspended && is_request(e, SVC_TOPIC_ALTER))
		ledgers[p].unheard = find_unreported(w.now_us);
}

/* Before protocol_3, unreplicated records have no epoch. If they follow replicated ones, a broker reports the epoch of
 * those, and a shorter fork looks like a prefix. docs/reference/recovery.md states this limit. */
static bool is_unstamped_fork(int p, int leader, broker_set holders)
{
	const struct record_log *acked = &ledgers[p].acked, *log = log_of(leader, p);
	const uint32_t common = ledger_count_stored(leader, p);
	for (int i = 0; i < fleet.count; i++)
		if (set_has(holders, i) && log_of(i, p)->end > log->end)
			return false; /* Its report shows that it is no prefix. */
	return common > 0 && common < acked->end && acked->records[0].epoch != 0 && acked->records[common].epoch == 0 &&
	       log->records[common].epoch == 0;
}

/* A broker without protocol_3 may have extended an unreplicated log under an old epoch, so that log wins if it is the
 * longer one (fsm/protocol/best_log.h). This permits no loss: the records of the other logs become stranded. */
static bool wins_by_length(int p, int leader, broker_set rivals)
{
	if (fleet.metadata->partitions[p].replicas || fleet.brokers[leader].generation >= PROTOCOL_3)
		return false;
	for (int i = 0; i < fleet.count; i++)
		if (set_has(rivals, i) && log_of(i, p)->end >= log_of(leader, p)->end)
			return false;
	return true;
}

static void note_rehold(const struct assignment_state *was, int p, const struct entry_effects *e)
{
	const struct assignment_state *a = &fleet.metadata->partitions[p];
	if (!a->exists)
		ledgers[p].rehold_step = 0;
	if (!was->exists || was->held || !a->held || !is_request(e, SVC_RECOVERY_ADOPT))
		return;
	world_trace("%s is held again", partition_name(p));
	ledgers[p].rehold_step = fleet.metadata->step;
	ledgers[p].known |= assigned_brokers(was);
	ledgers[p].is_log_chosen = body_field(e->call->request.body, "leader").len > 0;
}

/* A rehold permits no loss. Only an operator may have it resume without records that a replica was serving, and those
 * must stay on their disks. */
static void check_end_of_rehold(int p, int leader, const struct entry_effects *e)
{
	const struct ledger *l = &ledgers[p];
	const broker_set holders = find_holders(p), replicas = fleet.metadata->previous->partitions[p].replicas;
	const bool by_operator = l->is_log_chosen || (e->call && !is_request(e, SVC_RECOVERY_ADOPT));
	if (!by_operator && !set_has(holders, leader) && (holders & replicas & ~l->damaged) && !l->incomparable &&
	    !may_prefer_abandoned_log(l))
		world_fail("lost record: %s adopts the log of %s, which lacks records that were served",
		           partition_name(p), fleet.brokers[leader].name);
}

/* A placement starts an empty partition. Its leader may have an old log, but serves that only once it has reported it,
 * which takes the followers out of the in-sync set. Until then the records are stranded, and must stay on disk. */
static bool is_placed_before_report(int p, int leader)
{
	const struct metadata *now = fleet.metadata;
	const struct assignment_state *was = &now->previous->partitions[p];
	return now->recovery && !was->held && !assigned_brokers(was) && set_has(find_unreported(w.now_us), leader);
}

/* A rehold waits only for the replicas, and for brokers that have reported a log. The cluster does not know of a copy
 * that an aborted move left on a broker after its inventory. Such a copy need not win. But records that the leader
 * lacks must stay on some disk, whoever has them. */
static void check_best_known(int p, int leader, broker_set awaited)
{
	const struct ledger *l = &ledgers[p];
	const broker_set unknown = l->rehold_step ? awaited & ~l->known : 0;
	uint32_t most = 0;
	check_best_remaining(p, leader, awaited & ~unknown);
	for (int i = 0; i < fleet.count; i++)
		if (!set_has(l->damaged | written_off, i) && ledger_count_stored(i, p) > most)
			most = ledger_count_stored(i, p);
	strand(p, &l->acked, ledger_count_stored(leader, p), most);
}

static void check_resumption(int p, const struct entry_effects *e)
{
	struct ledger *l = &ledgers[p];
	const broker_set intact = find_trusted(p);
	const broker_set holders = find_holders(p);
	const broker_set awaited = expected & ~l->unheard;
	l->unheard = 0;
	l->suspended = l->deleted = l->was_replaced = false;
	if (!intact)
		return; /* Its leader failed after it had reported. */
	const int leader = __builtin_ctz(intact);
	if (l->rehold_step && holders) {
		check_end_of_rehold(p, leader, e);
	} else if (l->rehold_step && is_request(e, SVC_RECOVERY_RELEASE) && is_forced_to_resume(p, e)) {
		check_best_known(p, leader, 0);
		accept_loss(p, intact, "every replica lost data or was given up");
	} else if (is_forced_to_resume(p, e)) {
		accept_loss(p, intact, "the operator resumed it without all reports");
		write_off(p, fleet.metadata->members, "the operator resumed it without all reports");
	} else if (!holders) {
		check_best_known(p, leader, awaited);
		accept_loss(p, intact, "every replica lost data or was given up");
	} else if (is_unstamped_fork(p, leader, holders)) {
		accept_loss(p, intact, "the logs forked in records that an older broker did not stamp");
	} else if (!set_has(holders, leader) && (holders & awaited & ~l->damaged) && !l->incomparable &&
	           !may_prefer_abandoned_log(l) && l->stranded.end == 0 &&
	           !wins_by_length(p, leader, holders & awaited & ~l->damaged)) {
		world_fail("lost record: %s resumes on %s, which has %u of %u acknowledged records", partition_name(p),
		           fleet.brokers[leader].name, ledger_count_stored(leader, p), l->acked.end);
	}
	adopt_log(p, leader);
	if (is_placed_before_report(p, leader) && (intact & ~find_holders(p))) {
		strand(p, &l->acked, 0, l->acked.end);
		l->acked.end = 0;
	}
}

/* Once the hold is lifted, whatever a member stores and no leader has may be deleted. A member that has
 * not registered yet gets a hold of its own, so its records stay stranded, and ledger_on_deletion() protects them. */
static void check_finish(int p, const struct entry_effects *e)
{
	struct ledger *l = &ledgers[p];
	const broker_set members = fleet.metadata->members;
	if (l->suspended) {
		strand(p, &l->acked, 0, l->acked.end);
		l->acked.end = 0;
	}
	if (e->accepts_loss && !fleet.calm) {
		write_off(p, members, "the operator accepted the loss");
		l->deleted |= l->was_replaced; /* Its leader may not know yet. */
	}
	for (const struct log_record *r = l->stranded.records; r < l->stranded.records + l->stranded.end; r++) {
		/* A returning broker can be given the partition, and acknowledge its old records again. */
		const bool is_adopted = r->offset < l->acked.end && l->acked.records[r->offset].id == r->id;
		if (!is_adopted && (find_copies(p, r) & fleet.metadata->has_session & ~l->damaged))
			world_fail("lost record: the hold ends, although offset %u of %s was not adopted", r->offset,
			           partition_name(p));
	}
}

/* ---- Entries ---- */

static void note_deletion(const struct metadata *before, int p, const struct entry_effects *e)
{
	const int first = before->first_partition[fleet.partitions[p].topic];
	if (first < 0 || fleet.metadata->partitions[first].exists ||
	    strcmp(fleet.partitions[first].topic_id, fleet.partitions[p].topic_id) != 0)
		return;
	ledgers[p].suspended = true;
	ledgers[p].was_replaced = !is_request(e, SVC_TOPIC_DELETE);
	if (ledgers[p].was_replaced)
		return;
	accept_loss(p, 0, "the topic was deleted");
	write_off(p, all_brokers(), "the topic was deleted");
	ledgers[p].deleted = true;
}

/* A broker that has registered has the disk that the cluster knows. Any other is gone for good. */
static void note_disks(const struct entry_effects *e)
{
	if (is_request(e, SVC_MEMBER_LOST) && e->accepts_loss)
		written_off |= set_of(broker_find(e->call->request.member_id));
	expected &= ~written_off;
	written_off &= ~e->registered;
	if (!e->mounted || !e->call->from->own_disk)
		return;
	e->call->from->own_disk = NULL;
	expected &= ~e->mounted; /* The restored state knew another disk. What this one holds is stranded. */
	for (int p = 0; p < fleet.partition_count; p++)
		ledger_on_damage(e->call->from, p);
}

static broker_set find_damage_reporter(int p, const struct entry_effects *e)
{
	const bool resigned = is_request(e, SVC_REPLICA_RESIGN) && e->call->partition == p &&
	                      body_flag(e->call->request.body, "data_lost");
	return ledgers[p].damaged & (resigned ? set_of(e->call->from->number) : e->restarted);
}

static void note_log_report(const struct assignment_state *was, int p, const struct entry_effects *e)
{
	struct ledger *l = &ledgers[p];
	struct buf item = { 0 };
	l->reported = was->leader == NOBODY ? l->reported & ~e->restarted : 0;
	if (!is_request(e, SVC_MEMBER_INVENTORY))
		return;
	storage_put_partition(p, &item);
	buf_putc(&item, ',');
	if (str_contains(e->call->request.body, buf_cstr(&item)))
		l->reported |= set_of(e->call->from->number);
	l->known |= l->reported;
	buf_fini(&item);
}

void ledger_on_entry(const struct metadata *before, const struct metadata *now, const struct entry_effects *e)
{
	broker_set holders[PARTITIONS_MAX] = { 0 };
	for (int p = 0; p < fleet.partition_count; p++)
		holders[p] = find_holders(p);
	note_disks(e);
	if (before->timeline != now->timeline)
		expected = now->members;
	for (int p = 0; p < fleet.partition_count; p++) {
		const struct assignment_state *was = &before->partitions[p], *a = &now->partitions[p];
		const broker_set reporter = find_damage_reporter(p, e);
		ledgers[p].damaged &= ~reporter;
		note_log_report(was, p, e);
		note_deletion(before, p, e);
		ledgers[p].suspended |= a->held;
		note_rehold(was, p, e);
		note_unplaced_start(was, p, e);
		if (!ledgers[p].suspended && find_takeover_source(p) != NOBODY) {
			/* No election can lose a record here, because the new leader reads every replica. */
			if (e->accepts_loss && ((was->replicas | was->former) & ~(a->replicas | a->former)))
				accept_loss(p, find_trusted(p), "the operator gave up a replica");
			else if (e->accepts_loss && (reporter & was->replicas))
				accept_loss(p, find_trusted(p), "the operator accepted a replica's new disk");
			else if (!assigned_brokers(was))
				check_new_leader(was, p, e);
		} else if (!ledgers[p].suspended) {
			check_dropped_replicas(was, p, holders[p], e);
			check_damage_report(was, p, reporter);
			check_new_leader(was, p, e);
		} else if (a->leader != NOBODY && !a->held && !fleet.rolled_back) {
			check_resumption(p, e);
		}
		if (before->recovery && !now->recovery && !fleet.rolled_back)
			check_finish(p, e);
		ledger_verify_replicas(p);
	}
}
