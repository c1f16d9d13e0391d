/* The operator's requests. The cluster may refuse any of them. */
#include "fleet.h"

const char *const topic_names[PARTITIONS] = { "t0", "t1", "t2", "t3" };

static const struct assignment_state *assignment_of(int p)
{
	return &fleet.metadata->partitions[p];
}

static void send_about_member(const struct broker *b, enum svc_op op, const char *body)
{
	call_send(NULL, op, -1, NULL, "%s", body)->request.member_id = str_of(b->name);
}

/* t0 has the recommended settings, t1 has a single owner in half of the seeds, and the others vary. */
void operator_create_topic(int p)
{
	const int replicas = p == 0 ? 3 : p == 1 && one_in(2) ? 1 : 2 + one_in(2);
	const int min_in_sync = p == 0 || (replicas > 1 && one_in(4)) ? 2 : 1;
	const bool unclean = p > 0 && replicas > 1 && one_in(3);
	const bool without_lease = p > 0 && !unclean && one_in(6);
	call_send(NULL, SVC_TOPIC_CREATE, -1, NULL,
	          "{\"name\":\"%s\",\"partitions\":1,\"replicas\":%d,\"min_in_sync\":%d,\"unclean\":%s,\"write_without_"
	          "lease\":%s}",
	          topic_names[p], replicas, min_in_sync, json_bool(unclean), json_bool(without_lease));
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

void operator_alter_topic(struct broker *b, int p)
{
	const int replicas = 2 + one_in(2);
	(void)b;
	if (set_size(assignment_of(p)->replicas) > 1)
		call_send(NULL, SVC_TOPIC_ALTER, p, NULL, "{\"replicas\":%d,\"min_in_sync\":%d}", replicas,
		          1 + (int)world_draw((uint64_t)replicas));
}

void operator_move(struct broker *b, int p)
{
	const struct assignment_state *a = assignment_of(p);
	const char *to = fault_choose_broker(all_brokers() & ~assigned_brokers(a))->name;
	if (a->replicas)
		call_send(NULL, SVC_REPLICAS_SET, p, NULL, "{\"topic_id\":\"%s\",\"add\":\"%s\",\"remove\":\"%s\"}",
		          a->topic_id, to, b->name);
	else if (a->move_id)
		call_send(NULL, SVC_MOVE_ABORT, p, NULL, "{}");
	else
		call_send(NULL, SVC_MOVE_SET, p, NULL, "{\"topic_id\":\"%s\",\"target\":\"%s\"}", a->topic_id, to);
}

void operator_remove_replica(struct broker *b, int p)
{
	call_send(NULL, SVC_REPLICAS_SET, p, NULL, "{\"topic_id\":\"%s\",\"remove\":\"%s\"}",
	          assignment_of(p)->topic_id, b->name);
}

static void set_leader(const struct broker *b, int p, bool unclean)
{
	call_send(NULL, SVC_LEADER_SET, p, NULL,
	          "{\"topic_id\":\"%s\",\"expected_epoch\":%" PRIu64 ",\"leader\":\"%s\",\"unclean\":%s}",
	          assignment_of(p)->topic_id, assignment_of(p)->epoch, b->name, json_bool(unclean));
}

void operator_set_leader(struct broker *b, int p)
{
	set_leader(b, p, false);
}

void operator_force_leader(struct broker *b, int p)
{
	if (one_in(2))
		set_leader(b, p, true);
	else
		call_send(NULL, SVC_LEADER_ELECT, p, NULL, "{\"topic_id\":\"%s\",\"accept_data_loss\":true}",
		          assignment_of(p)->topic_id);
}

void operator_drain(struct broker *b, int p)
{
	(void)p;
	if (!b->beside)
		send_about_member(
		    b, set_has(fleet.metadata->draining, b->number) ? SVC_MEMBER_RECOMMISSION : SVC_MEMBER_DECOMMISSION,
		    "");
}

void operator_declare_lost(struct broker *b, int p)
{
	(void)p;
	if (!w.restored)
		send_about_member(b, SVC_MEMBER_LOST, "{\"accept_data_loss\":true}");
}

/* The documented procedure after a restore. It never accepts data loss. */
void operator_recover(void)
{
	if (fleet.metadata->recovery)
		call_send(NULL, one_in(2) ? SVC_RECOVERY_ADOPT : SVC_RECOVERY_FINISH, -1, NULL, "{}");
}

/* Once the faults stop, do only what the cluster cannot do by itself. */
void operator_repair(void)
{
	const struct metadata *m = fleet.metadata;
	if (m->draining)
		operator_drain(fault_choose_broker(m->draining), 0);
	for (int p = 0; p < PARTITIONS; p++) {
		const struct assignment_state *a = assignment_of(p);
		/* The logs of 0.1.0 brokers cannot be compared. */
		if (!a->held && !complete_replicas(a) && (a->replicas & ~m->modern))
			operator_force_leader(fault_choose_broker(a->replicas), p);
	}
}
