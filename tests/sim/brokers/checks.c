/* Keep the records that producers saw acknowledged, and compare the brokers' disks and the metadata with them.
 *
 * Records leave that ledger only through accept_loss(). Its callers are the complete list of permitted losses. */
#include "fleet.h"

static struct ledger {
	/* A fault destroyed data on these brokers, and they have not been able to tell the cluster yet. */
	broker_set damaged;
	/* The last permitted loss: its entry, and the last record that any broker had accepted by then. */
	uint64_t loss_index;
	uint32_t loss_record_id;
	/* The last entry that declared the only complete replica lost. Its broker may still run. */
	uint64_t abandoned_at;
	/* For each broker, the last entry that took the partition from it on the grounds that it no longer writes. */
	uint64_t fenced_at[BROKERS_MAX];
	/* The last entry that took the partition from it without waiting for its lease. */
	uint64_t deposed_at[BROKERS_MAX];
	uint32_t last_acked_id;
	struct record_log acked;
} ledgers[PARTITIONS];

/* How many acknowledged records, from the first, does the broker store? */
static uint32_t count_stored(int broker, int p)
{
	const struct record_log *acked = &ledgers[p].acked, *log = &fleet.brokers[broker].disk.partitions[p].log;
	uint32_t n = 0;
	if (log->end >= acked->end && memcmp(log->records, acked->records, acked->end * sizeof(*log->records)) == 0)
		return acked->end;
	while (n < log->end && log->records[n].id == acked->records[n].id)
		n++;
	return n;
}

/* The brokers that store every acknowledged record. */
static broker_set find_holders(int p)
{
	broker_set holders = 0;
	for (int i = 0; i < fleet.count; i++)
		holders |= count_stored(i, p) == ledgers[p].acked.end ? set_of(i) : 0;
	return holders;
}

static void accept_loss(int p, int survivor, const char *reason)
{
	struct ledger *l = &ledgers[p];
	const uint32_t kept = survivor == NOBODY ? 0 : count_stored(survivor, p);
	world_trace("%s keeps %u of %u acknowledged records: %s", topic_names[p], kept, l->acked.end, reason);
	l->acked.end = kept;
	l->loss_index = fleet.metadata->index;
	l->loss_record_id = fleet.last_record_id;
}

uint32_t checks_last_acked_id(int p)
{
	return ledgers[p].last_acked_id;
}

/* ---- 1. No acknowledged record is lost ---- */

void checks_on_data_loss(const struct broker *b, int p)
{
	ledgers[p].damaged |= set_of(b->number);
}

void checks_verify_replicas(int p)
{
	const broker_set trusted = complete_replicas(&fleet.metadata->partitions[p]) & ~ledgers[p].damaged;
	for (int i = 0; i < fleet.count; i++)
		if (set_has(trusted, i) && count_stored(i, p) < ledgers[p].acked.end)
			world_fail("lost record: %s may lead %s, but has %u of %u acknowledged records",
			           fleet.brokers[i].name, topic_names[p], count_stored(i, p), ledgers[p].acked.end);
}

void checks_verify_end(int p)
{
	const bool exists = fleet.metadata->partitions[p].topic_id[0];
	if (!exists && ledgers[p].acked.end > 0 && find_holders(p))
		world_fail("lost record: %s was not recovered", topic_names[p]);
	ledgers[p].damaged = 0;
	checks_verify_replicas(p);
}

/* The comparison of logs must find a complete one. After an earlier loss, it may prefer an abandoned branch. */
static void check_best_log(int p, int chosen, broker_set compared)
{
	if (ledgers[p].acked.end == 0)
		return;
	if (!(find_holders(p) & compared))
		accept_loss(p, chosen, "every replica lost data");
	else if (ledgers[p].loss_index)
		accept_loss(p, chosen, "the logs diverged in an earlier loss");
}

static void check_new_leader(const struct metadata *before, int p, const struct entry_effects *e)
{
	const struct assignment_state *was = &before->partitions[p], *a = &fleet.metadata->partitions[p];
	if (a->leader == NOBODY || set_has(complete_replicas(was) | set_of(was->target), a->leader))
		return;
	if (was->held || !was->topic_id[0])
		check_best_log(p, a->leader, all_brokers());
	else if (was->replicas && (was->unclean || e->by_operator))
		accept_loss(p, a->leader, "unclean election");
	else
		check_best_log(p, a->leader, was->replicas);
}

/* A broker that has reported possible damage may stay in sync only if no safer replica can be identified. */
static void check_damage_report(const struct metadata *before, int p, broker_set reporter)
{
	const struct assignment_state *was = &before->partitions[p], *a = &fleet.metadata->partitions[p];
	const bool can_compare = set_size(a->replicas) > 1 && !(a->replicas & ~fleet.metadata->modern);
	if (!(ledgers[p].damaged & reporter))
		return;
	ledgers[p].damaged &= ~reporter;
	if (a->replicas && complete_replicas(was) == reporter && complete_replicas(a) == reporter && !can_compare)
		accept_loss(p, __builtin_ctz(reporter), "the last complete replica lost data");
}

/* ---- 2. No conflicting writes ---- */

static void note_deposed_leader(const struct metadata *before, int p, const struct entry_effects *e)
{
	const struct metadata *now = fleet.metadata;
	const struct assignment_state *was = &before->partitions[p], *a = &now->partitions[p];
	if (!was->topic_id[0] || was->leader == NOBODY || was->leader == a->leader || now->index != before->index + 1)
		return;
	if (e->handover[p] || (a->leader == NOBODY && set_has(now->serving, was->leader)))
		ledgers[p].deposed_at[was->leader] = now->index;
	else
		ledgers[p].fenced_at[was->leader] = now->index;
}

void checks_on_write(const struct broker *b, int p)
{
	const struct metadata *view = b->process.view, *now = fleet.metadata;
	if (b->legacy || view->partitions[p].write_without_lease)
		return;
	if (view->index < ledgers[p].fenced_at[b->number])
		world_fail("two writers: %s accepts a write to %s after it was replaced", b->name, topic_names[p]);
	if (!now->recovery && set_has(now->members & ~now->leased, b->number))
		world_fail("two writers: %s writes under a lease that the cluster has recorded as expired", b->name);
}

/* May a permitted loss also cover what a former leader acknowledges after it? */
static bool is_covered_by_loss(const struct broker *b, int p, uint32_t record_id)
{
	const struct ledger *l = &ledgers[p];
	const struct metadata *view = b->process.view;
	if (view->index >= l->loss_index && view->index >= l->abandoned_at)
		return false;
	if (view->index < l->loss_index && record_id <= l->loss_record_id)
		return true; /* The write was in flight. */
	if (!b->legacy)
		return view->partitions[p].write_without_lease;
	/* A 0.1.0 broker renews its lease without learning that it was replaced. */
	return view->index < l->deposed_at[b->number] || b->process.lease.index > l->fenced_at[b->number];
}

void checks_on_ack(const struct broker *b, int p, uint32_t end)
{
	struct ledger *l = &ledgers[p];
	const struct record_log *log = &b->disk.partitions[p].log;
	const uint32_t agreed = count_stored(b->number, p), id = log->records[end - 1].id;
	world_trace("%s acknowledges %s up to %u", b->name, topic_names[p], end);
	if (end <= agreed || is_covered_by_loss(b, p, id))
		return;
	if (agreed < l->acked.end)
		world_fail("two writers: %s acknowledges a second record at offset %u of %s", b->name, agreed,
		           topic_names[p]);
	memcpy(&l->acked.records[agreed], &log->records[agreed], (end - agreed) * sizeof(*log->records));
	l->acked.end = end;
	l->last_acked_id = id;
	checks_verify_replicas(p);
}

void checks_on_entry(const struct metadata *before, const struct metadata *now, const struct entry_effects *e)
{
	for (int p = 0; p < PARTITIONS; p++) {
		const struct assignment_state *was = &before->partitions[p], *a = &now->partitions[p];
		const broker_set owners = was->replicas | was->in_sync;
		if (owners && !assigned_brokers(a) && a->topic_id[0] && !a->held &&
		    !(owners & now->members & ~ledgers[p].damaged))
			accept_loss(p, NOBODY, "its only disk was replaced or declared lost");
		if (complete_replicas(was) && !(complete_replicas(was) & now->members))
			ledgers[p].abandoned_at = now->index;
		check_damage_report(before, p, e->registered | e->reported_loss[p]);
		check_new_leader(before, p, e);
		note_deposed_leader(before, p, e);
		checks_verify_replicas(p);
	}
}

/* ---- 3. No confirmation releases a needed replica ---- */

static void check_release(const struct broker *b, int p, const struct metadata *m)
{
	const struct assignment_state *a = &m->partitions[p];
	const char *need = NULL;
	if (set_has(assigned_brokers(a), b->number))
		need = "it is assigned to that broker";
	else if (count_stored(b->number, p) > 0 && !(a->in_sync & m->serving))
		need = "no in-sync replica is serving";
	if (need)
		world_fail("unsafe deletion: %s may delete %s, although %s", b->name, topic_names[p], need);
}

/* ---- What other responses promise ---- */

/* A successor could have been elected in any state that shows the lease as expired. */
static void check_lease(const struct call *c, uint64_t lease_ms, uint64_t index)
{
	if (w.now_us >= c->sent_us + lease_ms * MS || c->from->legacy)
		return;
	for (const struct metadata *m = fleet.metadata; m->index >= index; m = m->previous) {
		if (set_has(m->stopped, c->from->number))
			return;
		if (set_has(m->members & ~m->leased, c->from->number))
			world_fail("two writers: %s is granted a lease that the cluster has recorded as expired",
			           c->from->name);
	}
}

/* A placement that raced with the shutdown may still name the broker. The leader's next report removes it. */
static void check_shutdown(const struct broker *b, const struct metadata *m)
{
	const struct metadata *running = m;
	while (set_has(running->stopped, b->number))
		running = running->previous;
	for (int p = 0; p < PARTITIONS && set_has(m->stopped, b->number); p++) {
		const struct assignment_state *a = &m->partitions[p];
		if (a->replicas && a->leader != NOBODY &&
		    set_has(a->in_sync & running->partitions[p].in_sync, b->number))
			world_fail("not served: %s has shut down, but is still in sync for %s", b->name,
			           topic_names[p]);
	}
}

/* A leader waits for a pending follower until the version rises. */
static void check_removals(struct str reports, struct str results)
{
	for (size_t i = 0; body_item(reports, i).len; i++) {
		const struct str report = body_item(reports, i), result = body_item(results, i);
		if (body_field(report, "in_sync").len &&
		    body_number(result, "version") == body_number(report, "version"))
			world_fail("not served: a leader's request to remove a follower had no effect");
	}
}

void checks_on_response(const struct call *c, struct str body, uint64_t index)
{
	const enum svc_op op = c->request.op;
	if (op == SVC_CONFIRM_PARTITION && str_is(body_field(body, "holds"), "false"))
		check_release(c->from, c->partition, metadata_at(index));
	else if (op == SVC_MEMBER_HEARTBEAT)
		check_lease(c, body_number(body, "lease_ms"), index);
	else if (op == SVC_MEMBER_LEAVE)
		check_shutdown(c->from, metadata_at(index));
	else if (op == SVC_REPLICAS_FETCH && strstr(c->request.body.p, "in_sync"))
		check_removals(body_field(c->request.body, "reports"), body_field(body, "reports"));
}
