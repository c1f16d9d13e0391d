/* Check fencing, confirmations and what the responses promise. ledger.c checks the records. */
#include <stdlib.h>
#include <sys/param.h>

#include "fleet.h"

struct tokens {
	unsigned timeline;
	uint64_t version, epoch;
};

static struct fences {
	/* For each broker, the last state that took the partition from it on the grounds that it no longer writes. */
	const struct metadata *fenced_at[BROKERS_MAX];
	/* The last step that took the partition from it without waiting for its lease. */
	uint64_t deposed_step[BROKERS_MAX];
	const struct metadata *replaced_early[BROKERS_MAX]; /* Only its successor keeps it from acknowledging. */
	/* The highest tokens that were used for a write, in the latest timeline that had one and in those before it. */
	struct tokens latest, earlier;
	broker_set held_leader; /* It led until the partition was held again. */
	const struct metadata *held_at;
	struct log_record newest; /* The last record of the highest epoch. */
} fences[PARTITIONS_MAX];

/* ---- No conflicting writes ---- */

static void note_deposed_leader(const struct metadata *before, int p, const struct entry_effects *e)
{
	const struct metadata *now = fleet.metadata;
	const struct assignment_state *was = &before->partitions[p], *a = &now->partitions[p];
	if (!a->exists || a->held || was->leader == NOBODY || was->leader == a->leader ||
	    now->timeline != before->timeline)
		return;
	if (e->early_handover[p] && !was->unclean && !(was->replicas & ~early_handover_brokers()))
		fences[p].replaced_early[was->leader] = now;
	else if (e->handover[p] || (a->leader == NOBODY && set_has(now->serving, was->leader)))
		fences[p].deposed_step[was->leader] = now->step;
	else
		fences[p].fenced_at[was->leader] = now;
}

static void note_rehold(const struct metadata *before, int p)
{
	const struct metadata *now = fleet.metadata;
	const struct assignment_state *was = &before->partitions[p], *a = &now->partitions[p];
	struct fences *f = &fences[p];
	if (now->timeline != before->timeline || !a->exists)
		f->held_leader = 0;
	else if (a->held && !was->held)
		f->held_leader = set_of(was->leader);
	else if (was->held && !a->held && (f->held_leader & ~set_of(a->leader)))
		f->fenced_at[__builtin_ctz(f->held_leader)] = f->held_at;
	if (a->held && !was->held)
		f->held_at = now;
}

/* A leader that is not complete fences no predecessor, so all of them must have stopped writing. As in
 * note_deposed_leader, this covers only the cluster's own leases: a backup has no record of later ones.
 * The target of a move is not elected. It continues the log of the owner, which has fenced its predecessors. */
static void note_unclean_election(const struct assignment_state *was, int p, const struct entry_effects *e)
{
	struct fences *f = &fences[p];
	const int leader = fleet.metadata->partitions[p].leader;
	if (leader == NOBODY || set_has(complete_replicas(was) | set_of(was->target), leader) ||
	    !(was->unclean || (e->call && !e->call->from)))
		return;
	for (int i = 0; i < fleet.count; i++)
		if (f->replaced_early[i] && f->replaced_early[i]->timeline == fleet.metadata->timeline &&
		    (!f->fenced_at[i] || f->fenced_at[i]->step < f->replaced_early[i]->step))
			f->fenced_at[i] = f->replaced_early[i];
}

/* A 0.1.0 broker renews its lease without learning that it was replaced. */
bool checks_legacy_may_write(const struct broker *b, int p)
{
	const struct metadata *fenced_at = fences[p].fenced_at[b->number];
	return b->process.view->step < fences[p].deposed_step[b->number] ||
	       b->process.lease.index > (fenced_at ? fenced_at->index : 0);
}

static void check_tokens(const struct broker *b, int p, const struct log_record *record)
{
	struct fences *f = &fences[p];
	const struct tokens now = { b->process.view->timeline, b->process.view->partitions[p].version, record->epoch };
	/* A rolled-back cluster repeats its tokens, and a broker keeps that view until it learns of the restore. */
	if (now.timeline < f->latest.timeline || fleet.rolled_back ||
	    (now.timeline && now.timeline == fleet.rollback_timeline))
		return;
	if (now.timeline > f->latest.timeline)
		f->earlier = f->latest;
	if (now.version <= f->earlier.version || (now.epoch && now.epoch <= f->earlier.epoch))
		world_fail("fencing: %s writes to %s with a token that an earlier cluster has used", b->name,
		           partition_name(p));
	f->latest =
	    (struct tokens){ now.timeline, MAX(f->latest.version, now.version), MAX(f->latest.epoch, now.epoch) };
}

/* Logs are compared by epoch, which is sound only if each epoch is one unbroken run of records from one broker. */
static void check_epoch(const struct broker *b, int p, const struct log_record *record)
{
	struct log_record *newest = &fences[p].newest;
	const struct record_log *log = &b->disk.partitions[p].log;
	if (record->epoch == 0)
		return;
	if (record->epoch < log_last_epoch(log))
		world_fail("fencing: the epoch falls in the log of %s on %s", partition_name(p), b->name);
	if (record->epoch == newest->epoch && (record->writer != newest->writer || record->offset <= newest->offset))
		world_fail("fencing: %s starts a second history of %s in epoch %" PRIu64, b->name, partition_name(p),
		           record->epoch);
	if (record->epoch >= newest->epoch)
		*newest = *record;
}

void checks_on_write(const struct broker *b, int p, const struct log_record *record)
{
	const struct metadata *view = b->process.view, *now = fleet.metadata;
	const struct metadata *fenced_at = fences[p].fenced_at[b->number];
	check_tokens(b, p, record);
	check_epoch(b, p, record);
	if (is_legacy(b) || view->partitions[p].write_without_lease)
		return;
	if (fenced_at && view->timeline == fenced_at->timeline && view->step < fenced_at->step)
		world_fail("two writers: %s accepts a write to %s after it was replaced", b->name, partition_name(p));
	if (view->timeline == fleet.timeline && view->timeline == now->timeline && !fleet.rolled_back &&
	    set_has(now->members & ~now->leased, b->number))
		world_fail("two writers: %s writes under a lease that the cluster has recorded as expired", b->name);
}

/* Without an operator's word, only an empty disk replaces one that has partitions, and only if nothing is at stake. */
static void check_new_store(const struct metadata *before, const struct call *c)
{
	const broker_set self = set_of(c->from->number);
	if (body_flag(c->request.body, "accept_data_loss") || (before->admitted & self))
		return;
	for (int p = 0; p < fleet.partition_count; p++) {
		const struct assignment_state *a = &before->partitions[p];
		if (!((a->replicas | set_of(a->leader)) & self))
			continue;
		if (!body_flag(c->request.body, "empty") || before->recovery || (before->leased & self) ||
		    !(a->in_sync & before->serving & ~self))
			world_fail("lost record: %s gets a new disk by itself, although that is not safe for %s",
			           c->from->name, partition_name(p));
	}
}

static void check_store(const struct metadata *before, const struct metadata *now, const struct call *registration)
{
	static unsigned stores[BROKERS_MAX]; /* with which each member registered in this cluster */
	if (before->timeline != now->timeline)
		memset(stores, 0, sizeof(stores));
	if (!registration)
		return;
	const int number = registration->from->number;
	for (int i = 0; i < fleet.count; i++)
		if (i != number && set_has(now->members, i) && stores[i] == registration->store_id)
			world_fail("two owners: %s registers with the store of %s", registration->from->name,
			           fleet.brokers[i].name);
	if (stores[number] && stores[number] != registration->store_id)
		check_new_store(before, registration);
	stores[number] = registration->store_id;
}

/* Each start registers once, and never replaces a later start. Once the member is removed there is nothing to replace,
 * and a delayed first request cannot be told from that of a new broker with the same id. */
static void check_registration(const struct call *c)
{
	static struct {
		unsigned run, timeline;
		uint64_t session;
	} last[BROKERS_MAX];
	const int number = c->from->number;
	const struct str text = body_field(c->request.body, "session");
	const uint64_t session = text.len ? strtoull(text.p, NULL, 16) : 0;
	const bool replaces_session =
	    session && last[number].timeline == fleet.timeline && set_has(fleet.metadata->previous->members, number);
	if (replaces_session && c->run < last[number].run)
		world_fail("two owners: a late registration of %s replaces that of a later start", c->from->name);
	if (replaces_session && session == last[number].session)
		world_fail("not served: a repeated registration of %s counts as a restart", c->from->name);
	last[number].run = c->run;
	last[number].timeline = fleet.timeline;
	last[number].session = session;
}

/* Setting a broker aside never costs a partition the replicas that it needs for writes. */
static void check_floor(const struct metadata *before, const struct metadata *now, int p, const struct entry_effects *e)
{
	const struct assignment_state *was = &before->partitions[p], *a = &now->partitions[p];
	const bool has_new_leader = a->leader != was->leader;
	if (!e->sets_aside || e->evicts || !(was->in_sync & ~a->in_sync & before->set_aside) || has_new_leader)
		return;
	const int floor = MAX(a->min_in_sync, set_has(now->may_lead_alone, a->leader) ? 1 : 2);
	if (set_size(a->in_sync) < floor)
		world_fail("not served: setting a broker aside leaves %s below its floor of %d", partition_name(p),
		           floor);
	if (set_size(a->in_sync) == 1)
		world_trace("%s gives up its second in-sync replica", partition_name(p));
}

static void check_dead_removal(const struct metadata *before, int p, broker_set removed)
{
	const struct assignment_state *was = &before->partitions[p];
	if (removed && (before->recovery || ((assigned_brokers(was) | was->former) & removed)))
		world_fail("unsafe deletion: a policy removes a broker that %s may still need", partition_name(p));
}

void checks_on_entry(const struct metadata *before, const struct metadata *now, const struct entry_effects *e)
{
	if ((now->rolled_back || now->has_unproven_report) && !fleet.rolled_back)
		world_fail("rollback: the cluster reports one that did not happen");
	check_store(before, now, now->registered_now && e->call && e->call->from ? e->call : NULL);
	if (now->registered_now && e->call && e->call->from)
		check_registration(e->call);
	for (int p = 0; p < fleet.partition_count; p++) {
		const struct assignment_state *was = &before->partitions[p], *a = &now->partitions[p];
		check_floor(before, now, p, e);
		check_dead_removal(before, p, e->removed_dead);
		note_deposed_leader(before, p, e);
		note_rehold(before, p);
		note_unclean_election(was, p, e);
		if (before->rolled_back && now->rolled_back && a->leader != NOBODY &&
		    (a->leader != was->leader || a->log_epoch != was->log_epoch))
			world_fail("rollback: %s gets a new epoch in spite of the alarm", partition_name(p));
	}
}

/* ---- No confirmation releases a needed replica ---- */

static void check_release(const struct broker *b, int p, const struct metadata *m)
{
	const struct assignment_state *a = &m->partitions[p];
	const char *need = NULL;
	if (set_has(assigned_brokers(a), b->number))
		need = "it is assigned to that broker";
	else if (ledger_count_stored(b->number, p) > 0 && !(a->in_sync & m->serving))
		need = "no in-sync replica is serving";
	if (need)
		world_fail("unsafe deletion: %s may delete %s, although %s", b->name, partition_name(p), need);
}

/* ---- What other responses promise ---- */

/* A successor could have been elected in any state that shows the lease as expired. */
static void check_lease(const struct call *c, uint64_t lease_ms, uint64_t index)
{
	if (w.now_us >= c->sent_us + lease_ms * MS || lease_ms == 0 || is_legacy(c->from))
		return;
	for (const struct metadata *m = fleet.metadata; m->index >= index; m = m->previous) {
		if (set_has(m->stopped, c->from->number))
			return;
		if (set_has(m->members & ~m->leased, c->from->number))
			world_fail("two writers: %s is granted a lease that the cluster has recorded as expired",
			           c->from->name);
	}
}

/* Brokers suspend retention, and stop after a rollback, only because the terms of their session demand it. */
static void check_terms(const struct call *c, struct str body, const struct metadata *m)
{
	const bool stops = body_flag(body, "rolled_back");
	if (m->rolled_back && (!stops || body_number(body, "lease_ms") > 0))
		world_fail("rollback: %s is granted a lease in spite of the alarm", c->from->name);
	if (m->recovery && fleet.metadata->recovery && !stops && !body_field(body, "recovery").len)
		world_fail("unsafe deletion: %s is not told to suspend retention during the hold", c->from->name);
}

/* A placement that raced with the shutdown may still name the broker. The leader's next report removes it. */
static void check_shutdown(const struct broker *b, const struct metadata *m)
{
	const struct metadata *running = m;
	while (set_has(running->stopped, b->number))
		running = running->previous;
	for (int p = 0; p < fleet.partition_count && set_has(m->stopped, b->number); p++) {
		const struct assignment_state *a = &m->partitions[p];
		if (a->replicas && a->leader != NOBODY &&
		    set_has(a->in_sync & running->partitions[p].in_sync, b->number))
			world_fail("not served: %s has shut down, but is still in sync for %s", b->name,
			           partition_name(p));
	}
}

/* A leader waits for a pending follower until the version rises. */
static void check_removals(struct str reports, struct str results)
{
	for (size_t i = 0; body_item(reports, i).len; i++) {
		const struct str report = body_item(reports, i), result = body_item(results, i);
		if (body_field(report, "in_sync").len && !fleet.rolled_back &&
		    body_number(result, "version") == body_number(report, "version"))
			world_fail("not served: a leader's request to remove a follower had no effect");
	}
}

void checks_on_response(const struct call *c, struct str body, uint64_t index)
{
	const enum svc_op op = c->request.op;
	if (op == SVC_MEMBER_REGISTER || op == SVC_MEMBER_HEARTBEAT)
		check_terms(c, body, metadata_at(index));
	if (op == SVC_CONFIRM_PARTITION && str_is(body_field(body, "holds"), "false"))
		check_release(c->from, c->partition, metadata_at(index));
	else if (op == SVC_MEMBER_HEARTBEAT)
		check_lease(c, body_number(body, "lease_ms"), index);
	else if (op == SVC_MEMBER_LEAVE && strstr(c->request.body.p, "restart") && !fleet.rolled_back)
		check_shutdown(c->from, metadata_at(index));
	else if (op == SVC_REPLICAS_FETCH && strstr(c->request.body.p, "in_sync"))
		check_removals(body_field(c->request.body, "reports"), body_field(body, "reports"));
}
