/* Every write of ops.def, and who sends it. The operator sends its commands at random, several at once, and whether
 * or not a hold is active. */
#include "fleet.h"

struct operation {
	fault_fn *send;
	bool is_routine; /* It cannot make a restore ambiguous, so calm runs use it too. */
	bool is_rare;    /* It can succeed only in the few runs with several servers. */
	bool by_brokers;
	const char *irrelevant; /* Why it cannot affect a partition or a member. */
};

#define OPERATOR(op, ...) [SVC_##op] = { .send = __VA_ARGS__ }
#define ROUTINE(op, ...) OPERATOR(op, __VA_ARGS__, .is_routine = true)
#define BROKER(op) [SVC_##op] = { .by_brokers = true }
#define IRRELEVANT(op, reason) [SVC_##op] = { .irrelevant = (reason) }

#define CREDENTIALS "changes only credentials"
#define REMOTES "changes only the link to a remote cluster, which has no partitions here"
#define WORKERS "concerns only shards; the workers scenario sends it"
#define READ_ONLY "changes no replicated state"

static const struct operation operations[SVC_OP_END] = {
	OPERATOR(TOPIC_CREATE, operator_create_topic),
	ROUTINE(TOPIC_ALTER, operator_alter_topic),
	OPERATOR(TOPIC_DELETE, operator_delete_topic),
	ROUTINE(CHILD_ATTACH, operator_attach_child),
	ROUTINE(CHILD_DETACH, operator_detach_child),
	ROUTINE(MOVE_SET, operator_move),
	ROUTINE(MOVE_ABORT, operator_abort_move),
	ROUTINE(MOVE_ABORT_ALL, operator_abort_moves),
	ROUTINE(LEADER_SET, operator_set_leader),
	OPERATOR(LEADER_ELECT, operator_elect),
	ROUTINE(REPLICAS_SET, operator_set_replicas),
	ROUTINE(MEMBER_PATCH, operator_patch_member),
	ROUTINE(MAINTENANCE_START, operator_start_maintenance),
	ROUTINE(MAINTENANCE_STOP, operator_stop_maintenance),
	OPERATOR(MEMBER_LOST, operator_declare_lost),
	OPERATOR(MEMBER_ADMIT, operator_admit),
	OPERATOR(MEMBER_DECOMMISSION, operator_decommission),
	ROUTINE(MEMBER_RECOMMISSION, operator_recommission),
	OPERATOR(SERVER_SET, operator_set_server, .is_rare = true),
	OPERATOR(SERVER_REMOVE, operator_remove_server, .is_rare = true),
	OPERATOR(LEADER_TRANSFER, operator_transfer_leadership, .is_rare = true),
	ROUTINE(SETTINGS_SET, operator_change_settings),
	OPERATOR(POLICY_PUT, policies_push),
	OPERATOR(POLICIES_PUT, policies_push_several),
	ROUTINE(POLICY_SET, policies_set),
	OPERATOR(POLICY_DELETE, policies_delete),
	OPERATOR(POLICY_ROLLBACK, policies_roll_back),
	OPERATOR(CONTROL_PAUSE, policies_pause),
	OPERATOR(CONTROL_RESUME, policies_resume),
	OPERATOR(RECOVERY_ADOPT, operator_adopt),
	OPERATOR(RECOVERY_RELEASE, operator_release),
	OPERATOR(RECOVERY_FINISH, operator_finish),
	OPERATOR(RECOVERY_HOLD, operator_hold),

	BROKER(MEMBER_REGISTER),
	BROKER(MEMBER_HEARTBEAT),
	BROKER(MEMBER_LEAVE),
	BROKER(MEMBER_FAULTS),
	BROKER(MEMBER_ACCUSE),
	BROKER(MEMBER_INVENTORY),
	BROKER(MOVE_PROGRESS),
	BROKER(MOVE_COMPLETE),
	BROKER(REPLICAS_FETCH),
	BROKER(REPLICA_RESIGN),
	BROKER(STATS_REPORT),

	IRRELEVANT(SCHEMA_PUT, "changes only a schema; the servers scenario sends it"),
	IRRELEVANT(LOSS_ACCEPT, "releases only the old logs of records that are lost; drills and repairs send it"),
	IRRELEVANT(MEMBER_PORTS, "changes only the addresses that routes show"),
	IRRELEVANT(MEMBER_FORGET, "applies only to a server that is not a member"),
	IRRELEVANT(WORKER_REGISTER, WORKERS),
	IRRELEVANT(WORKER_HEARTBEAT, WORKERS),
	IRRELEVANT(WORKER_LEAVE, WORKERS),
	IRRELEVANT(TOPIC_RESTART, "applies only to stateless topics"),
	IRRELEVANT(WORKER_STATS, READ_ONLY),
	IRRELEVANT(POLICY_TRY, READ_ONLY),
	IRRELEVANT(VIEW_GET, READ_ONLY),
	IRRELEVANT(POLICIES_ROLLBACK, "logs only the commands of POLICY_ROLLBACK and POLICY_DELETE, which are sent"),
	IRRELEVANT(CHILD_PAUSE, REMOTES),
	IRRELEVANT(CHILD_RESUME, REMOTES),
	IRRELEVANT(CHILD_SKIP, REMOTES),
	IRRELEVANT(REMOTE_CREATE, REMOTES),
	IRRELEVANT(REMOTE_ALTER, REMOTES),
	IRRELEVANT(REMOTE_DELETE, REMOTES),
	IRRELEVANT(REMOTE_REENCRYPT, CREDENTIALS),
	IRRELEVANT(USER_CREATE, CREDENTIALS),
	IRRELEVANT(USER_DELETE, CREDENTIALS),
	IRRELEVANT(USER_GRANTS, CREDENTIALS),
	IRRELEVANT(USER_PASSWORD, CREDENTIALS),
	IRRELEVANT(USER_SEED, CREDENTIALS),
	IRRELEVANT(TOKEN_CREATE, CREDENTIALS),
	IRRELEVANT(TOKEN_REVOKE, CREDENTIALS),
};

/* Each seed favours a few commands, as it does with faults. */
static fault_fn *favoured[SVC_OP_END];
static uint64_t favoured_count, interval_us, race_one_in;

/* The commands that could destroy what a hold protects, and those whose conditions a broker's request can change. */
static fault_fn *const destructive[] = {
	operator_decommission, operator_move_here,    operator_move_here,   operator_declare_lost,
	operator_adopt,        operator_create_topic, operator_alter_topic, operator_choose_log,
};
static fault_fn *const conditional[] = {
	operator_set_replicas, operator_set_replicas, operator_set_replicas,
	operator_alter_topic,  operator_declare_lost, operator_set_leader,
	operator_elect,        operator_move,         operator_finish,
};

static fault_fn *draw_command(void)
{
	for (;;) {
		const struct operation *o = &operations[world_draw(SVC_OP_END)];
		if (o->send && (o->is_routine || !fleet.calm))
			return o->send;
	}
}

/* During a hold, aim at the logs that their partition's assignment does not name. */
static void threaten_leftovers(uint64_t x, uint64_t y, void *arg)
{
	if (w.healing)
		return;
	world_at(world_draw(600 * MS), threaten_leftovers, x, y, arg);
	for (int p = 0; p < fleet.partition_count && fleet.metadata->recovery; p++)
		for (struct broker *b = fleet.brokers; b < fleet.brokers + fleet.count; b++)
			if (b->disk.partitions[p].log.end > 0 &&
			    !set_has(assigned_brokers(&fleet.metadata->partitions[p]), b->number) && one_in(3))
				destructive[world_draw(ARRAY_LEN(destructive))](b, p);
}

static void send_commands(uint64_t x, uint64_t y, void *arg)
{
	fault_fn *send = NULL;
	int p;
	if (w.healing)
		return;
	world_at(world_draw(fleet.metadata->recovery ? interval_us : 2 * interval_us), send_commands, x, y, arg);
	struct broker *b = fault_choose_victim(&p);
	for (uint64_t n = one_in(2) ? 1 : 2 + world_draw(2); n > 0; n--) {
		if (!send || one_in(2))
			send = favoured_count == 0 || one_in(6) ? draw_command() : favoured[world_draw(favoured_count)];
		send(b, p);
		b = fault_choose_broker(assigned_brokers(&fleet.metadata->partitions[p]) & ~set_of(b->number));
	}
}

/* The command is validated against the state before the broker's request, and applied after it. */
void operations_on_request(const struct call *c)
{
	const enum svc_op op = c->request.op;
	if (w.healing || !c->from || op == SVC_MEMBER_HEARTBEAT || op == SVC_CONFIRM_PARTITION ||
	    !one_in(op == SVC_MEMBER_REGISTER ? race_one_in : 8 * race_one_in))
		return;
	fault_fn *const send = conditional[world_draw(ARRAY_LEN(conditional))];
	for (int p = 0; p < fleet.partition_count; p++) {
		const broker_set assigned = assigned_brokers(&fleet.metadata->partitions[p]);
		if (set_has(assigned, c->from->number) && (c->partition < 0 || c->partition == p))
			send(fault_choose_broker(assigned & ~set_of(c->from->number)), p);
	}
}

void operations_start(void)
{
	if (!fleet.calm && plan_one_in("idle operator", 5))
		return;
	for (enum svc_op op = SVC_OP_NONE + 1; op < SVC_OP_END; op++) {
		const struct operation *o = &operations[op];
		const bool is_common = op == SVC_TOPIC_ALTER || op == SVC_MOVE_SET || (o->is_rare && w.plan.nodes > 1);
		if (o->send && (o->is_routine || !fleet.calm) && plan_one_in(svc_ops[op].name, is_common ? 2 : 10))
			favoured[favoured_count++] = o->send;
	}
	if (!fleet.calm && plan_one_in("threatens leftovers", 2))
		threaten_leftovers(0, 0, NULL);
	race_one_in = !fleet.calm && plan_one_in("command races", 3) ? 1 + plan_draw("race rate", 2) : 0;
	interval_us = 300 * MS + plan_draw("command interval", 1200 * MS);
	world_at(world_draw(SECOND), send_commands, 0, 0, NULL);
}

size_t operations_check_coverage(const uint8_t *coverage)
{
	size_t missing = 0;
	for (enum svc_op op = SVC_OP_NONE + 1; op < SVC_OP_END; op++) {
		const struct operation *o = &operations[op];
		const char *problem = NULL;
		if (!(svc_ops[op].flags & OP_WRITE) || o->irrelevant)
			continue;
		if (!o->send && !o->by_brokers)
			problem = "is neither in the mix nor listed as irrelevant";
		else if (!(coverage[op] & SIM_SUCCEEDED))
			problem = "never succeeded";
		else if (o->send && !o->is_rare && !(coverage[op] & SIM_IN_HOLD))
			problem = "was never sent during a hold";
		if (problem)
			printf("sim: %s %s; see tests/sim/brokers/operations.c\n", svc_ops[op].name, problem);
		missing += problem != NULL;
	}
	return missing;
}
