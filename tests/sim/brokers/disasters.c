/* All servers lose their recent state: they are restored from a backup, or rolled back to a snapshot of their disk.
 * The brokers keep running, or return late and in any order. */
#include <limits.h>
#include <stdlib.h>
#include <sys/param.h>

#include "base/clock.h"
#include "fleet.h"
#include "node/node_internal.h"

#define DISCOVERY_MS 3000
#define RESUME_MS 6000
#define INDEX_MARGIN 8 /* for the entries that a server appends while it handles a request */

static const struct metadata *backup_state;

static const struct metadata *snapshot;

static struct {
	broker_set witnesses; /* Only these brokers may prove the rollback. */
	uint64_t at_us, run;  /* When a server responded to a proof, and in which of its runs. */
} proof;

static bool try_backup(void)
{
	const int number = service_choose_node();
	const struct node *n = w.nodes[number].node;
	if (!world_is_up(number) || !node_is_leader(n) || metadata_at(fsm_applied_index(n->fsm))->index == 0)
		return false;
	backup_state = metadata_at(backup_take(number));
	return true;
}

void disasters_take_backup(void)
{
	if (!world_wait(try_backup, 30000))
		world_fail("not served: no server leads");
}

static void begin_timeline(const struct metadata *state)
{
	for (int i = 0; i < w.plan.nodes; i++)
		life_wipe(i);
	disk_crash_after(0, 0);
	fleet.metadata = state;
	fleet.timeline++;
	ledger_on_disaster();
	for (int i = 0; i < fleet.count; i++) {
		fleet.brokers[i].process.inventory_accepted_us = 0;
		if (one_in(4))
			fault_halt(&fleet.brokers[i], fault_draw_duration_us());
	}
}

static bool has_resumed(void)
{
	const struct metadata *m = fleet.metadata;
	for (int p = 0; p < fleet.partition_count; p++)
		if (m->partitions[p].held)
			return false;
	return m->timeline == fleet.timeline;
}

/* The brokers that the backup lacks return only after the partitions have resumed without them. */
static void delay_newcomers(void)
{
	const broker_set late = all_brokers() & ~backup_state->members;
	if (!late || plan_one_in("newcomers on time", 3))
		return;
	for (int i = 0; i < fleet.count; i++)
		if (set_has(late, i))
			fault_crash(&fleet.brokers[i], RESUME_MS * MS);
	world_wait(has_resumed, RESUME_MS);
	for (int i = 0; i < fleet.count; i++)
		if (set_has(late, i))
			fault_begin_outage(&fleet.brokers[i], DOWN, world_draw(SECOND));
}

void disasters_restore(void)
{
	world_trace("restore of index %" PRIu64, backup_state->index);
	begin_timeline(backup_state);
	fleet.rolled_back = false;
	backup_restore();
	delay_newcomers();
}

/* ---- Rolling back a single server ---- */

static void copy_server_disk(const char *from, const char *to)
{
	char root[256], command[PATH_MAX];
	sim_root(w.plan.seed, root, sizeof(root));
	snprintf(command, sizeof(command), "cp -a %s/%s/. %s/%s", root, from, root, to);
	if (system(command) != 0)
		world_fail("cannot copy the server's disk");
}

static bool is_server_up(void)
{
	return world_is_up(0);
}

void disasters_take_snapshot(void)
{
	if (!world_wait(is_server_up, 30000))
		world_fail("not served: the server does not start");
	copy_server_disk("n1", "snapshot");
	snapshot = fleet.metadata;
	world_trace("snapshot of the server's disk at index %" PRIu64, snapshot->index);
}

static bool has_alarm(void)
{
	return fleet.metadata->rolled_back;
}

/* Nothing protects a cluster that has not noticed its rollback. So until it has, brokers cannot reach it, except with
 * a request that proves the rollback. */
bool disasters_hide_servers(void)
{
	return fleet.rolled_back && !has_alarm();
}

static bool has_seen_proof(void)
{
	return proof.at_us && proof.run == w.nodes[0].run;
}

/* One proof must suffice, even if the request is refused. */
bool disasters_admit(const struct call *c)
{
	const struct node *n = w.nodes[0].node;
	char cluster[HEX64_SIZE];
	if (!disasters_hide_servers())
		return true;
	hex64(cluster, n->self.cluster_id);
	return (c->request.op == SVC_MEMBER_REGISTER || c->request.op == SVC_MEMBER_HEARTBEAT) && !has_seen_proof() &&
	       set_has(proof.witnesses, c->from->number) && str_is(c->request.cluster, cluster) &&
	       c->request.seen_index > wal_last_index(n->wal) + INDEX_MARGIN;
}

void disasters_on_response(void)
{
	if (!disasters_hide_servers())
		return;
	proof.at_us = w.now_us;
	proof.run = w.nodes[0].run;
}

/* The alarm may follow the response, but only by as long as its entry takes. */
static bool await_alarm(void)
{
	const struct sim_node *s = &w.nodes[0];
	const bool is_reported = has_alarm() || fleet.metadata->has_unproven_report;
	if (!is_reported && has_seen_proof() && world_is_up(0) &&
	    w.now_us > MAX(proof.at_us, MAX(s->hung_until_us, s->paused_until_us)) + 300 * MS &&
	    fsm_applied_index(s->node->fsm) == wal_last_index(s->node->wal))
		world_fail("rollback: the cluster raises no alarm, although a broker has proved the rollback");
	return is_reported;
}

/* Prefer the brokers whose session, or whose very id, the snapshot lacks. */
static broker_set choose_witnesses(void)
{
	broker_set unknown = 0;
	for (int i = 0; i < fleet.count; i++)
		unknown |= fleet.brokers[i].process.registration > snapshot->index ? set_of(i) : 0;
	return unknown && one_in(2) ? unknown : all_brokers();
}

/* `veena recover` makes of the server's state what a restore makes of a backup. */
void disasters_roll_back(void)
{
	world_trace("rollback to index %" PRIu64, snapshot->index);
	begin_timeline(snapshot);
	fleet.rolled_back = true;
	fleet.rollback_timeline = fleet.timeline;
	proof.witnesses = choose_witnesses();
	copy_server_disk("snapshot", "n1");
	if (world_wait(await_alarm, DISCOVERY_MS))
		world_pass(world_draw(4 * SECOND));
	disasters_take_backup();
	disasters_restore();
}
