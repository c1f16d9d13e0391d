/* One run: form a fleet, inject faults, heal, and check that every partition is served again. */
#include "base/crc32c.h"
#include "fleet.h"

#define WAIT_MS 40000
#define LATE_TOPIC (TOPICS - 1) /* It is created after the backup. */

struct fleet fleet;

static uint32_t healed_record_id;

uint64_t plan_draw_nth(const char *name, int nth, uint64_t n)
{
	struct rand r;
	rand_seed(&r, (uint64_t)crc32c((uint32_t)nth, name, strlen(name)) << 32 | w.plan.seed % SIM_VARIANT_STEP);
	return rand_below(&r, n);
}

static uint64_t draw_interval_ms(const char *name, uint64_t one_seed_in)
{
	return plan_one_in(name, one_seed_in) ? 3000 + world_draw(5000) : 0;
}

/* Most seeds have one server, which is cheaper. Its restart is a controller failover too. */
static void draw_plan(struct sim_plan *p)
{
	p->service = true;
	p->nodes = p->initial = plan_one_in("three servers", 8) ? 3 : 1;
	p->partition_owners = plan_one_in("co-located", 3) ? p->nodes : 0;
	p->safety_ms = 4000 + plan_draw("length", 5000);
	p->slow_node = -1;
	p->pool_every_us = 30 * MS;
	p->segment_bytes = 64u << 10;
	p->delay_max_us = 500 + world_draw(10 * MS);
	p->disk_max_us = 200 + plan_draw("disk", plan_one_in("slow disk", 3) ? 100 * MS : 2 * MS);
	p->apply_max_us = 200 + plan_draw("apply", plan_one_in("slow apply", 3) ? 50 * MS : 2 * MS);
	p->power_per_cent = 20;
	p->crash_every_ms = draw_interval_ms("server crashes", 5);
	p->pause_every_ms = draw_interval_ms("server pauses", 8);
	p->hang_every_ms = draw_interval_ms("server disk hangs", 8);
	if (p->nodes > 1) {
		p->split_every_ms = draw_interval_ms("server splits", 2);
		p->transfer_every_ms = draw_interval_ms("transfers", 2);
	}
}

/* ---- Forming the fleet ---- */

static broker_set founders;   /* The other brokers join after the backup. */
static int newcomer = NOBODY; /* This one of them gets a partition of its own before a disaster. */

static bool has_formed(void)
{
	return fleet.metadata->leased == founders;
}

static bool create_topics(void)
{
	bool created = true;
	for (int t = 0; t < LATE_TOPIC; t++) {
		if (fleet.metadata->first_partition[t] < 0) {
			operator_create(t);
			created = false;
		}
	}
	return created;
}

static void form_fleet(enum generation oldest)
{
	static const struct metadata nothing;
	const uint64_t older_one_in =
	    !fleet.calm && (oldest == RELEASE_0_1 || plan_one_in("0.2.0", 3)) ? 1 + plan_draw("older", 3) : 0;
	fleet.metadata = &nothing;
	fleet.count = 3 + (int)plan_draw("brokers", BROKERS_MAX - 2);
	fleet.delay_max_us = plan_one_in("slow network", 3) ? 100 * MS : 5 * MS;
	fleet.write_one_in = plan_one_in("few writes", 3) ? 12 : 2;
	fleet.sync_one_in = plan_one_in("frequent syncs", 2) ? 20 : 200;
	fleet.reports_highest_epoch = plan_one_in("highest epoch", 2);
	for (int i = 0; i < fleet.count; i++) {
		const bool beside = i < w.plan.partition_owners;
		const enum generation older =
		    beside || plan_draw_nth("not the oldest", i, 4) == 0 ? RELEASE_0_2 : oldest;
		const bool is_older = older_one_in && plan_draw_nth("is older", i, older_one_in) == 0;
		const bool is_previous = plan_one_in("0.3.0", 4) && plan_draw_nth("is previous", i, 2);
		const enum generation newer =
		    plan_one_in("0.5.0", 3) && plan_draw_nth("is 0.5.0", i, 2) ? PROTOCOL_4 : PROTOCOL_6;
		broker_init(i, is_older ? older : is_previous ? PROTOCOL_3 : newer, beside);
		if (i < 3 || fleet.calm || plan_draw_nth("founder", i, 2))
			founders |= set_of(i);
		else
			fleet.brokers[i].until_us[DOWN] = UINT64_MAX;
	}
	/* Such a takeover waits for every replica, so it could not pass a drill. */
	fleet.quorum_acks =
	    brokers_since(PROTOCOL_4) == all_brokers() && !drills_are_planned() && plan_one_in("quorum_acks", 4);
	if (!world_wait(has_formed, WAIT_MS) || !world_wait(create_topics, WAIT_MS))
		world_fail("the fleet did not form");
	operator_set_timeouts(plan_one_in("slow failover", 4) ? 3 : 1, plan_one_in("slow death", 2) ? 6 : 2,
	                      plan_one_in("slow stall", 3) ? 15 : 1);
	if (!fleet.calm && plan_one_in("reckless liveness", 6))
		policies_push_reckless_rules();
}

/* ---- Faults ---- */

enum disaster { NO_DISASTER, RESTORE, ROLLBACK };

static bool repaired, is_drilling;
static bool operator_is_late; /* The hold then lasts until the faults stop. */

static void operate(uint64_t x, uint64_t y, void *arg)
{
	if (is_drilling)
		return;
	world_at(world_draw(w.healing ? 400 * MS : SECOND), operate, x, y, arg);
	if (w.healing || !operator_is_late)
		operator_recover();
	repaired = w.healing && operator_repair();
}

static uint32_t moved_record_id;

/* Make a broker that the backup does not know the only owner of a partition, until it has acknowledged a write. */
static bool move_to_newcomer(void)
{
	const int p = fleet.metadata->first_partition[1 + plan_draw("topic of the newcomer", 2)];
	if (p < 0)
		return true;
	const struct assignment_state *a = &fleet.metadata->partitions[p];
	if (a->leader == newcomer && !a->replicas)
		return ledger_last_acked_id(p) > moved_record_id;
	moved_record_id = fleet.last_record_id;
	if (a->replicas)
		call_send(NULL, SVC_TOPIC_ALTER, p, NULL, "{\"replicas\":1,\"min_in_sync\":1,\"unclean\":false}");
	else if (a->target == NOBODY)
		call_send(NULL, SVC_MOVE_SET, p, NULL, "{\"target\":\"%s\",\"pin\":true}",
		          fleet.brokers[newcomer].name);
	return false;
}

/* Make that broker the leader of a replicated partition, until it has acknowledged a write. */
static bool hand_over_to_newcomer(void)
{
	const int p = fleet.metadata->first_partition[0];
	if (p < 0)
		return false;
	const struct assignment_state *a = &fleet.metadata->partitions[p];
	if (a->leader == newcomer && a->min_in_sync == 1)
		return ledger_last_acked_id(p) > moved_record_id;
	moved_record_id = fleet.last_record_id;
	/* With more replicas than the backup has, one of them gets no place after the restore. */
	if (a->min_in_sync > 1 || set_size(a->replicas) < 4)
		call_send(NULL, SVC_TOPIC_ALTER, p, NULL, "{\"replicas\":4,\"min_in_sync\":1}");
	else if (set_has(a->in_sync, newcomer))
		operator_hand_over(&fleet.brokers[newcomer], p);
	else if (!set_has(a->replicas, newcomer))
		call_send(NULL, SVC_REPLICAS_SET, p, NULL, "{\"topic_id\":\"%s\",\"add\":\"%s\"}",
		          fleet.partitions[p].topic_id, fleet.brokers[newcomer].name);
	return false;
}

/* It then writes alone, and crashes. With `quorum_acks`, its log has the most records but may look like a prefix. */
static void hide_records_on_newcomer(void)
{
	if (!world_wait(hand_over_to_newcomer, 4000))
		return;
	world_pass(SECOND);
	for (int i = 0; i < fleet.count; i++)
		if (i != newcomer)
			fault_begin_outage(&fleet.brokers[i], PAUSED, 3 * SECOND);
	world_pass(2 * SECOND + world_draw(SECOND));
	fault_crash(&fleet.brokers[newcomer], SECOND);
}

static bool hides_records(void)
{
	return fleet.quorum_acks && newcomer != NOBODY && plan_draw("hidden records", 4);
}

static void grow_fleet(void)
{
	for (int i = 0; i < fleet.count; i++)
		if (!set_has(founders, i))
			fault_begin_outage(&fleet.brokers[i], DOWN, 0);
	operator_create(LATE_TOPIC);
	if (newcomer != NOBODY && !hides_records())
		world_wait(move_to_newcomer, 4000);
}

/* A client creates the topic that the backup lacks as soon as it can. */
static void create_on_demand(uint64_t x, uint64_t y, void *arg)
{
	if (w.healing || (fleet.metadata->restored && fleet.metadata->first_partition[LATE_TOPIC] >= 0))
		return;
	world_at(100 * MS, create_on_demand, x, y, arg);
	operator_create(LATE_TOPIC);
}

static int deleted_partition;

/* Brokers still store the old files when the backup is taken. */
static bool recreate_topic(void)
{
	const int t = fleet.partitions[deleted_partition].topic, p = fleet.metadata->first_partition[t];
	if (p == deleted_partition)
		operator_delete_topic(NULL, p);
	else if (p < 0)
		operator_create(t);
	return p > deleted_partition;
}

static void inject_faults(enum disaster disaster)
{
	const uint64_t third_us = w.plan.safety_ms * MS / 3;
	fleet.late_one_in = !fleet.calm && plan_one_in("late messages", 2) ? 8 + world_draw(40) : 0;
	fleet.loss_one_in = !fleet.calm && plan_one_in("lost messages", 2) ? 10 + world_draw(60) : 0;
	operator_is_late = plan_one_in("late operator", 3);
	operate(0, 0, NULL);
	world_pass(world_draw(500 * MS));
	faults_start();
	operations_start();
	world_pass(world_draw(third_us));
	deleted_partition = fleet.metadata->first_partition[LATE_TOPIC - 1];
	if (fleet.calm && plan_one_in("recreated topic", 3) && !world_wait(recreate_topic, WAIT_MS))
		world_fail("not served: a topic cannot be created again");
	if (disaster == RESTORE)
		disasters_take_backup();
	else if (disaster == ROLLBACK)
		disasters_take_snapshot();
	grow_fleet();
	if (!fleet.quiet)
		strike_start();
	world_pass(third_us);
	if (hides_records())
		hide_records_on_newcomer();
	if (disaster != NO_DISASTER && !fleet.calm && plan_one_in("create on demand", 3))
		world_at(0, create_on_demand, 0, 0, NULL);
	if (disaster == RESTORE)
		disasters_restore();
	else if (disaster == ROLLBACK)
		disasters_roll_back();
	world_pass(third_us);
	if (disaster != NO_DISASTER && !fleet.calm && plan_one_in("second restore", 3)) {
		if (plan_one_in("second backup", 3))
			disasters_take_backup();
		world_pass(world_draw(third_us));
		disasters_restore();
	}
	world_pass(third_us);
}

/* ---- Every partition is served again ---- */

/* A broker that slept through a restore still has its old session, and its report will start another hold. */
static bool has_rejoined(const struct process *s)
{
	return s->registered && s->view && s->view->timeline == fleet.timeline && !s->inventory_wanted;
}

static const char *find_unserved(void)
{
	for (int i = 0; i < fleet.count; i++)
		if (!has_rejoined(&fleet.brokers[i].process) || !set_has(fleet.metadata->members, i))
			return fleet.brokers[i].name;
	if (fleet.metadata->recovery)
		return "the recovery hold";
	for (int p = 0; p < fleet.partition_count; p++)
		if (fleet.metadata->partitions[p].exists && ledger_last_acked_id(p) <= healed_record_id)
			return partition_name(p);
	return repaired ? NULL : "the operator's repairs";
}

static bool is_served(void)
{
	return !find_unserved();
}

static void check_indexes(void)
{
	const int node = service_choose_node();
	struct store_txn *txn;
	struct err e;
	if (!world_is_up(node))
		return;
	if (store_begin_read(fsm_store(node_fsm(w.nodes[node].node)), &txn, &e) || fsm_check(txn, &e))
		world_fail("%s: %s", w.nodes[node].name, e.msg);
	store_abort(txn);
}

static void heal(void)
{
	uint64_t quiet_us = fleet.late_one_in ? LATE_MAX_US : 200 * MS; /* Late requests are faults too. */
	check_indexes();
	world_heal();
	for (int i = 0; i < fleet.count; i++) {
		/* Outages end in any order. */
		for (enum outage outage = DOWN; outage < OUTAGE_COUNT; outage++) {
			if (!suffers(&fleet.brokers[i], outage))
				continue;
			const uint64_t left_us = world_draw(outage == WATCH_STALLED ? 2 * SECOND : SECOND);
			fault_begin_outage(&fleet.brokers[i], outage, left_us);
			quiet_us = left_us > quiet_us ? left_us : quiet_us;
		}
	}
	if (w.nodes[0].apply_stalled_until_us > w.now_us)
		world_pass(w.nodes[0].apply_stalled_until_us - w.now_us);
	world_pass(quiet_us);
	healed_record_id = fleet.last_record_id;
	if (!world_wait(is_served, WAIT_MS))
		world_fail("not served: still waiting for %s, %d s after the last fault", find_unserved(),
		           WAIT_MS / 1000);
	for (int p = 0; p < fleet.partition_count; p++)
		ledger_verify_end(p);
}

/* 0.1.0 brokers send no inventory, so a restore promises them nothing. */
static void run(void)
{
	const bool has_legacy = plan_one_in("0.1.0", 4);
	enum disaster disaster = NO_DISASTER;
	if (!has_legacy && plan_one_in("disaster", 2))
		disaster = w.plan.nodes == 1 && plan_one_in("rollback", 4) ? ROLLBACK : RESTORE;
	fleet.calm = disaster == RESTORE && plan_one_in("calm", 6);
	world_trace("%s run", fleet.calm ? "a calm" : "an ordinary");
	form_fleet(has_legacy ? RELEASE_0_1 : RELEASE_0_2);
	for (int i = 0; i < fleet.count && disaster != NO_DISASTER; i++)
		if (!set_has(founders, i) && plan_draw_nth("newcomer owns", i, 3))
			newcomer = i;
	fleet.quiet = fleet.calm || (newcomer != NOBODY && plan_one_in("quiet", 2));
	inject_faults(disaster);
	heal();
	is_drilling = true;
	drills_run();
	check_indexes();
}

static const struct sim_known_fault faults[] = {
	{ "restart-keeps-status", 8000001 },
	{ "restart-keeps-epoch", 2000026 },
	{ "restart-unfenced", 16000026 },
	{ "report-ignores-version", 6000316 },
	{ "report-ignores-registration", 59000012 },
	{ "admit-below-watermark", 38000011 },
	{ "short-replica-stays", 36 },
	{ "stalled-replica-stays", 27 },
	{ "silent-follower-stays", 1 },
	{ "removal-request-ignored", 12000004 },
	{ "eligible-always", 1 },
	{ "eligible-never", 1000039 },
	{ "eligible-not-cleared", 74000011 },
	{ "min-in-sync-undeclared", 12000026 },
	{ "recovery-any-replica", 27000012 },
	{ "recovery-without-all-reports", 169000001 },
	{ "lease-ignored", 36000013 },
	{ "lease-forgets-longer", 10000084 },
	{ "lease-expiry-unchecked", 100000042 },
	{ "lease-revocation-hidden", 49000011 },
	{ "legacy-lease-ignored", 36000314 },
	{ "lost-ignores-lease", 62000084 },
	{ "beside-uses-server-heartbeat", 1000007 },
	{ "shutdown-keeps-in-sync", 10000001 },
	{ "restore-keeps-leaders", 17000002 },
	{ "recovery-does-not-wait", 22000003 },
	{ "hold-confirms-deletions", 2000003 },
	{ "confirm-ignores-replicas", 3000001 },
	{ "confirm-ignores-fallback", 54000011 },
	{ "stop-trusts-any-disk", 12000016 },
	{ "store-changes-hands", 64000005 },
	{ "single-owner-keeps-epoch", 11000005 },
	{ "restore-repeats-tokens", 72000020 },
	{ "shorter-log-is-prefix", 19000135 },
	{ "lost-checked-before-apply", 53000051 },
	{ "removal-checked-before-apply", 23000199 },
	{ "hold-assigns-over-log", 6000143 },
	{ "hold-removes-reporter", 41000073 },
	{ "hold-forgets-replaced-id", 97000040 },
	{ "finish-ignores-risk", 5000003 },
	{ "rollback-grants-leases", 3000010 },
	{ "handover-without-feature", 25000003 },
	{ "handover-on-unclean-topic", 1000139 },
	{ "unclean-ignores-earlier-lease", 13000546 },
	{ "accusation-ignores-epoch", 31 },
	{ "one-accuser-deposes", 2000234 },
	{ "broken-leader-stays", 101 },
	{ "deaf-leader-stays", 9 },
	{ "rollback-needs-session", 10000037 },
	{ "append-before-fetches", 16000763 },
	{ "marker-hides-lost-log", 26000019 },
	{ "repeat-is-restart", 41000006 },
	{ "late-start-replaces", 28000128 },
	{ "new-disk-ignores-lease", 54000012 },
	{ "new-disk-ignores-replicas", 5 },
	{ "removal-forgets-former", 139000356 },
	{ "resume-forgets-former", 54008354 },
	{ "checkpoint-is-log-end", 28003546 },
	{ "floor-ignores-leader", 24000029 },
	{ "floor-ignores-min-in-sync", 11000029 },
	{ "dead-removal-ignores-replicas", 42000126 },
	{ "rehold-trusts-old-reports", 83000135 },
};

const struct sim_scenario brokers_scenario = {
	.name = "brokers",
	.has_variants = true,
	.short_seeds = 250,
	.full_seeds = 10000,
	.faults = faults,
	.fault_count = ARRAY_LEN(faults),
	.draw_plan = draw_plan,
	.run = run,
	.apply = metadata_apply,
	.check_coverage = operations_check_coverage,
};
