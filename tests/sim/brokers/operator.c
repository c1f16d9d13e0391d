/* The operator's commands, with random valid arguments. The cluster may refuse any of them. */
#include "fleet.h"
#include "node/node_internal.h"

#define PARTITIONS_SPARE 6 /* for the commands in flight */
#define REFUSALS_MAX 3     /* of `finish`, before the operator accepts the loss */

const char *const topic_names[TOPICS] = { "t0", "t1", "t2", "t3" };

static const struct assignment_state *assignment_of(int p)
{
	return &fleet.metadata->partitions[p];
}

static const char *id_of(int p)
{
	return fleet.partitions[p].topic_id;
}

static const char *topic_of(int p)
{
	return topic_names[fleet.partitions[p].topic];
}

static bool draw_acceptance(void)
{
	return !fleet.calm && one_in(3);
}

/* ---- Topics ---- */

static bool may_add_partition(void)
{
	return fleet.partition_count < PARTITIONS_MAX - PARTITIONS_SPARE;
}

/* t0 has the recommended settings, t1 and t3 have a single owner in half of the seeds, and the others vary. */
void operator_create(int t)
{
	const bool single = t > 0 && plan_draw_nth("single owner", t, t == 2 ? 6 : 2) == 0;
	const int replicas = t == 0 ? 3 : single ? 1 : 2 + (int)plan_draw_nth("replicas", t, 2);
	const int min_in_sync = t == 0 || (!single && plan_draw_nth("min_in_sync", t, 4) == 0) ? 2 : 1;
	const bool unclean = t > 0 && !single && !fleet.calm && plan_draw_nth("unclean", t, 3) == 0;
	const bool without_lease = t > 0 && !unclean && plan_draw_nth("write_without_lease", t, 6) == 0;
	if (may_add_partition())
		call_send(NULL, SVC_TOPIC_CREATE, -1, NULL,
		          "{\"name\":\"%s\",\"partitions\":1,\"replicas\":%d,\"min_in_sync\":%d,\"unclean\":%s,"
		          "\"write_without_lease\":%s}",
		          topic_names[t], replicas, min_in_sync, json_bool(unclean), json_bool(without_lease));
}

void operator_create_topic(struct broker *b, int p)
{
	int t = TOPICS - 1;
	(void)b;
	(void)p;
	while (t > 0 && fleet.metadata->first_partition[t] >= 0)
		t--;
	if (t == 0) /* Free a name for the next time. */
		call_send(NULL, SVC_TOPIC_DELETE, -1, NULL, "%s", "")->request.topic = str_of(topic_names[TOPICS - 1]);
	else
		operator_create(t);
}

void operator_alter_topic(struct broker *b, int p)
{
	const uint64_t replicas = 1 + world_draw(3);
	const bool unclean = !fleet.calm && one_in(2);
	(void)b;
	if (!one_in(3))
		call_send(NULL, SVC_TOPIC_ALTER, p, NULL, "{\"replicas\":%" PRIu64 ",\"min_in_sync\":%" PRIu64 "%s}",
		          replicas, 1 + world_draw(replicas), replicas == 1 ? ",\"unclean\":false" : "");
	else if (one_in(4) && may_add_partition())
		call_send(NULL, SVC_TOPIC_ALTER, p, NULL, "{\"partitions\":2}");
	else if (one_in(4))
		call_send(NULL, SVC_TOPIC_ALTER, p, NULL, "{\"retention_ms\":%d,\"replica_lag\":%d}",
		          one_in(2) ? 3600000 : 0, one_in(2) ? 5 : 4096);
	else
		call_send(NULL, SVC_TOPIC_ALTER, p, NULL, "{\"unclean\":%s,\"write_without_lease\":%s}",
		          json_bool(unclean), json_bool(!unclean && one_in(2)));
}

/* The drills need t0. */
void operator_delete_topic(struct broker *b, int p)
{
	(void)b;
	if (fleet.partitions[p].topic > 0)
		call_send(NULL, SVC_TOPIC_DELETE, p, NULL, "%s", "");
}

void operator_attach_child(struct broker *b, int p)
{
	(void)b;
	call_send(NULL, SVC_CHILD_ATTACH, p, NULL, "{\"child\":\"%s\"}",
	          topic_names[(fleet.partitions[p].topic + 1) % TOPICS]);
}

/* There is rarely a child to detach, so it often attaches one. */
void operator_detach_child(struct broker *b, int p)
{
	if (one_in(2))
		operator_attach_child(b, p);
	else
		call_send(NULL, SVC_CHILD_DETACH, p, NULL, "%s", "")->request.child =
		    str_of(topic_names[(fleet.partitions[p].topic + 1) % TOPICS]);
}

/* ---- Partitions ---- */

static const char *draw_target(int p)
{
	return fault_choose_broker(fleet.metadata->members & ~assigned_brokers(assignment_of(p)))->name;
}

void operator_move(struct broker *b, int p)
{
	if (assignment_of(p)->replicas)
		call_send(NULL, SVC_REPLICAS_SET, p, NULL, "{\"topic_id\":\"%s\",\"add\":\"%s\",\"remove\":\"%s\"}",
		          id_of(p), draw_target(p), b->name);
	else
		call_send(NULL, SVC_MOVE_SET, p, NULL, "{\"topic_id\":\"%s\",\"target\":\"%s\",\"pin\":%s}", id_of(p),
		          draw_target(p), json_bool(one_in(3)));
}

void operator_move_here(struct broker *b, int p)
{
	if (assignment_of(p)->replicas)
		call_send(NULL, SVC_REPLICAS_SET, p, NULL, "{\"topic_id\":\"%s\",\"add\":\"%s\"}", id_of(p), b->name);
	else
		call_send(NULL, SVC_MOVE_SET, p, NULL, "{\"topic_id\":\"%s\",\"target\":\"%s\"}", id_of(p), b->name);
}

static void send_abort(uint64_t p, uint64_t op, void *arg)
{
	(void)arg;
	call_send(NULL, (enum svc_op)op, (int)p, NULL, "%s", "");
}

/* A move takes a fraction of a second, so the operator starts the one to abort. */
static void move_and_abort(struct broker *b, int p, enum svc_op op)
{
	for (int other = 0; other < fleet.partition_count; other++)
		if (assignment_of(other)->exists && !assignment_of(other)->replicas)
			p = other;
	operator_move(b, p);
	world_at(world_draw(500 * MS), send_abort, (uint64_t)p, op, NULL);
}

void operator_abort_move(struct broker *b, int p)
{
	move_and_abort(b, p, SVC_MOVE_ABORT);
}

void operator_abort_moves(struct broker *b, int p)
{
	move_and_abort(b, p, SVC_MOVE_ABORT_ALL);
}

void operator_set_replicas(struct broker *b, int p)
{
	const bool adds = one_in(3);
	call_send(NULL, SVC_REPLICAS_SET, p, NULL, "{\"topic_id\":\"%s\",\"%s\":\"%s\"}", id_of(p),
	          adds ? "add" : "remove", adds ? draw_target(p) : b->name);
}

static void set_leader(const struct broker *b, int p, bool unclean)
{
	call_send(NULL, SVC_LEADER_SET, p, NULL,
	          "{\"topic_id\":\"%s\",\"expected_epoch\":%" PRIu64 ",\"leader\":\"%s\",\"unclean\":%s}", id_of(p),
	          assignment_of(p)->epoch, b->name, json_bool(unclean));
}

static void elect(int p, bool accept)
{
	call_send(NULL, SVC_LEADER_ELECT, p, NULL, "{\"topic_id\":\"%s\",\"accept_data_loss\":%s}", id_of(p),
	          json_bool(accept));
}

void operator_set_leader(struct broker *b, int p)
{
	set_leader(b, p, draw_acceptance());
}

void operator_hand_over(struct broker *b, int p)
{
	set_leader(b, p, false);
}

void operator_elect(struct broker *b, int p)
{
	(void)b;
	for (int other = 0; other < fleet.partition_count; other++)
		if (assignment_of(other)->replicas && assignment_of(other)->leader == NOBODY)
			p = other;
	elect(p, draw_acceptance());
}

void operator_accept_loss(int p)
{
	call_send(NULL, SVC_LOSS_ACCEPT, p, NULL, "{\"topic_id\":\"%s\"}", fleet.partitions[p].topic_id);
}

void operator_force_leader(struct broker *b, int p)
{
	if (one_in(2))
		set_leader(b, p, true);
	else
		elect(p, true);
}

/* ---- Members ---- */

static struct call *send_about_member(const struct broker *b, enum svc_op op, const char *body)
{
	struct call *c = call_send(NULL, op, -1, NULL, "%s", body);
	c->request.member_id = str_of(b->name);
	return c;
}

void operator_patch_member(struct broker *b, int p)
{
	static const char *const bodies[] = {
		"{\"placeable\":false}",
		"{\"placeable\":true}",
		"{\"labels\":{\"rack\":\"r1\"}}",
	};
	(void)p;
	send_about_member(b, SVC_MEMBER_PATCH, bodies[world_draw(ARRAY_LEN(bodies))]);
}

/* A grant that is never stopped expires, so the fleet can settle. */
void operator_start_maintenance(struct broker *b, int p)
{
	(void)p;
	call_send(NULL, SVC_MAINTENANCE_START, -1, NULL, "{\"members\":[\"%s\"],\"for_s\":%d,\"ignore\":[%s]}", b->name,
	          1 + (int)world_draw(5), one_in(4) ? "" : "\"only_replica\"");
}

void operator_stop_maintenance(struct broker *b, int p)
{
	(void)p;
	call_send(NULL, SVC_MAINTENANCE_STOP, -1, NULL, "{\"members\":[\"%s\"]}", b->name);
}

/* A server that has been removed as a member cannot return, and the run would have too few left. */
void operator_decommission(struct broker *b, int p)
{
	(void)p;
	if (!b->beside)
		send_about_member(b, SVC_MEMBER_DECOMMISSION, "")->request.allow_fewer_replicas = one_in(2);
}

void operator_recommission(struct broker *b, int p)
{
	const broker_set draining = fleet.metadata->draining;
	(void)p;
	send_about_member(draining ? fault_choose_broker(draining) : b, SVC_MEMBER_RECOMMISSION, "");
}

void operator_declare_lost(struct broker *b, int p)
{
	(void)p;
	if (!b->beside)
		send_about_member(b, SVC_MEMBER_LOST,
		                  one_in(2) ? "{\"accept_data_loss\":true}" : "{\"if_nothing_lost\":true}");
}

void operator_admit(struct broker *b, int p)
{
	(void)p;
	send_about_member(b, SVC_MEMBER_ADMIT, draw_acceptance() ? "{\"accept_data_loss\":true}" : "{}");
}

/* ---- Servers and settings ---- */

static const struct sim_node *draw_server(void)
{
	return &w.nodes[world_draw((uint64_t)w.plan.nodes)];
}

static void set_server(const struct sim_node *s, bool voter)
{
	call_send(NULL, SVC_SERVER_SET, -1, NULL, "{\"id\":\"%s\",\"cluster_addr\":\"%s\",\"voter\":%s}", s->name,
	          s->addr, json_bool(voter));
}

void operator_set_server(struct broker *b, int p)
{
	(void)b;
	(void)p;
	set_server(draw_server(), one_in(2));
}

void operator_remove_server(struct broker *b, int p)
{
	(void)b;
	(void)p;
	call_send(NULL, SVC_SERVER_REMOVE, -1, NULL, "%s", "")->request.server = str_of(draw_server()->name);
}

void operator_transfer_leadership(struct broker *b, int p)
{
	(void)b;
	(void)p;
	call_send(NULL, SVC_LEADER_TRANSFER, -1, NULL, "{\"to\":\"%s\"}", draw_server()->name);
}

void operator_set_timeouts(int failover_s, int dead_s, int stall_s)
{
	call_send(NULL, SVC_SETTINGS_SET, -1, NULL,
	          "{\"failover_after_s\":%d,\"dead_after_s\":%d,\"replica_stall_s\":%d,\"replica_lag\":%d}", failover_s,
	          dead_s, stall_s, !w.healing && one_in(3) ? 5 : 4096);
}

void operator_change_settings(struct broker *b, int p)
{
	const int failover_s = one_in(4) ? 3 : 1;
	const int dead_s = one_in(2) ? 6 : 2;
	(void)b;
	(void)p;
	operator_set_timeouts(failover_s, dead_s, one_in(3) ? 15 : 1);
}

/* ---- Recovery ---- */

void operator_adopt(struct broker *b, int p)
{
	(void)b;
	if (one_in(3))
		call_send(NULL, SVC_RECOVERY_ADOPT, -1, NULL, "{\"replace\":true}");
	else
		call_send(NULL, SVC_RECOVERY_ADOPT, -1, NULL, "{\"topic\":\"%s\",\"topic_id\":\"%s\"}", topic_of(p),
		          id_of(p));
}

void operator_choose_log(struct broker *b, int p)
{
	call_send(NULL, SVC_RECOVERY_ADOPT, -1, NULL, "{\"topic\":\"%s\",\"partition\":%u,\"leader\":\"%s\"}",
	          topic_of(p), fleet.partitions[p].number, b->name);
}

void operator_release(struct broker *b, int p)
{
	if (one_in(2))
		call_send(NULL, SVC_RECOVERY_RELEASE, -1, NULL, "{}");
	else
		call_send(NULL, SVC_RECOVERY_RELEASE, -1, NULL, "{\"topic\":\"%s\",\"partition\":%u,\"leader\":\"%s\"}",
		          topic_of(p), fleet.partitions[p].number, b->name);
}

/* Dismissing the alarm of a real rollback would accept any loss at all, and leave nothing to check. */
void operator_finish(struct broker *b, int p)
{
	(void)b;
	(void)p;
	call_send(NULL, SVC_RECOVERY_FINISH, -1, NULL, "{\"accept_data_loss\":%s}",
	          json_bool(!fleet.rolled_back && draw_acceptance()));
}

void operator_hold(struct broker *b, int p)
{
	(void)p;
	if (b->turned_away)
		call_send(NULL, SVC_RECOVERY_HOLD, -1, NULL, "{\"predecessor\":\"%s\"}", b->disk.cluster);
	else if (brokers_since(RELEASE_0_2) == all_brokers())
		call_send(NULL, SVC_RECOVERY_HOLD, -1, NULL, "{\"all_deletions\":%s}", json_bool(one_in(2)));
}

static unsigned refusals;
static bool is_risk_real; /* Every log that the last status listed as at risk has a record that its leader lacks. */

static bool has_own_record(struct str item)
{
	const struct broker *b = &fleet.brokers[broker_find(body_field(item, "member"))];
	for (int p = 0; p < fleet.partition_count; p++) {
		if (!str_is(body_field(item, "topic_id"), id_of(p)) ||
		    body_number(item, "partition") != fleet.partitions[p].number || assignment_of(p)->leader == NOBODY)
			continue;
		const struct record_log *log = &b->disk.partitions[p].log;
		const struct broker *leader = &fleet.brokers[assignment_of(p)->leader];
		/* With `quorum_acks`, no report can show that such a log has none. */
		if (fleet.quorum_acks && log_last_epoch(log) < log_last_epoch(&leader->disk.partitions[p].log))
			return true;
		return log_common_end(&leader->disk.partitions[p].log, log->records, log->end) < log->end;
	}
	return false;
}

static void on_status(struct broker *b, const struct call *c)
{
	const struct str deletable = body_field(c->body, "deletable");
	(void)b;
	uint64_t real = 0;
	for (size_t i = 0; body_item(deletable, i).len; i++) {
		const struct str item = body_item(deletable, i);
		world_trace("deletable " STR_FMT, STR_ARG(item));
		real += body_flag(item, "at_risk") && has_own_record(item);
	}
	/* The list assumes that everything else is adopted first, which is then the status's next step. */
	const bool must_adopt =
	    body_number(c->body, "adoptable") > 0 ||
	    body_number(c->body, "difference_count") > body_number(body_field(c->body, "counts"), "diverged");
	is_risk_real = !must_adopt && real > 0 && real == body_number(c->body, "at_risk");
}

static void on_finished(struct broker *b, const struct call *c)
{
	bool all_reported = true;
	(void)b;
	for (int i = 0; i < fleet.count; i++)
		all_reported &= fleet.brokers[i].process.in_hold && !fleet.brokers[i].process.inventory_wanted;
	refusals = all_reported && str_is(c->code, "data_loss") ? refusals + 1 : 0;
	if (refusals % REFUSALS_MAX == 1)
		call_send(NULL, SVC_RECOVERY_GET, -1, on_status, "%s", "");
}

/* A name has several ids, and the operator chooses the oldest. */
static void resolve_conflict(void)
{
	for (int p = 0; p < fleet.partition_count; p++) {
		if (!assignment_of(p)->exists && fleet.metadata->first_partition[fleet.partitions[p].topic] > p) {
			operator_adopt(NULL, p);
			return;
		}
	}
}

/* The documented procedure. It accepts a loss only in the end, when nothing else helps, and in a calm run only for
 * the unacknowledged tail of a former leader. The ledger excuses no loss in such a run. */
void operator_recover(void)
{
	for (int i = 0; i < fleet.count; i++)
		if (fleet.brokers[i].turned_away && fleet.brokers[i].process.running)
			operator_hold(&fleet.brokers[i], 0);
	if (!fleet.metadata->recovery)
		return;
	if (!w.healing && !fleet.calm && one_in(2))
		resolve_conflict();
	if (one_in(2))
		call_send(NULL, SVC_RECOVERY_ADOPT, -1, NULL, "{}");
	else
		call_send(NULL, SVC_RECOVERY_FINISH, -1, on_finished, "{\"accept_data_loss\":%s}",
		          json_bool(w.healing && (!fleet.calm || is_risk_real) && refusals >= REFUSALS_MAX));
}

/* ---- Once the faults stop ---- */

static bool repair_servers(void)
{
	const int leader = service_choose_node();
	const struct raft_conf *conf = world_is_up(leader) ? &w.nodes[leader].node->conf : NULL;
	for (int i = 0; conf && i < w.plan.nodes; i++) {
		bool votes = false;
		for (uint32_t k = 0; k < conf->count; k++)
			votes |= conf->servers[k].voter && strcmp(conf->servers[k].name, w.nodes[i].name) == 0;
		if (!votes) {
			set_server(&w.nodes[i], true);
			return false;
		}
	}
	return conf != NULL;
}

/* Undo the operator's own commands, and do only what the cluster cannot do by itself. */
bool operator_repair(void)
{
	const struct metadata *m = fleet.metadata;
	const bool servers_repaired = repair_servers();
	for (int i = 0; i < fleet.count; i++) {
		if (set_has(m->draining, i))
			send_about_member(&fleet.brokers[i], SVC_MEMBER_RECOMMISSION, "");
		if (set_has(m->cordoned, i))
			send_about_member(&fleet.brokers[i], SVC_MEMBER_PATCH, "{\"placeable\":true}");
	}
	for (int p = 0; p < fleet.partition_count; p++) {
		const struct assignment_state *a = assignment_of(p);
		/* The logs of 0.1.0 brokers cannot be compared. */
		if (!a->held && !complete_replicas(a) && (a->replicas & ~m->modern))
			operator_force_leader(fault_choose_broker(a->replicas), p);
		/* Until a loss is accepted, the former brokers cannot supply the replicas that writes need. */
		if (a->has_loss && !m->recovery && set_size(assigned_brokers(a)) < a->min_in_sync)
			operator_accept_loss(p);
	}
	return policies_repair() && servers_repaired && !m->draining && !m->cordoned;
}
