/* One run: form a fleet, inject faults, heal, and check that every partition is served again. */
#include "fleet.h"

#define WAIT_MS 40000
#define LATE_TOPIC (PARTITIONS - 1) /* It is created after the backup. */

struct fleet fleet;

static uint32_t healed_record_id;

static uint64_t draw_interval_ms(uint64_t one_seed_in)
{
	return one_in(one_seed_in) ? 3000 + world_draw(5000) : 0;
}

/* Most seeds have one server, which is cheaper. Its restart is a controller failover too. */
static void draw_plan(struct sim_plan *p)
{
	p->service = true;
	p->nodes = p->initial = one_in(8) ? 3 : 1;
	p->partition_owners = one_in(3) ? p->nodes : 0;
	p->safety_ms = 4000 + world_draw(5000);
	p->slow_node = -1;
	p->pool_every_us = 30 * MS;
	p->segment_bytes = 64u << 10;
	p->delay_max_us = 500 + world_draw(10 * MS);
	p->disk_max_us = 200 + world_draw(one_in(3) ? 100 * MS : 2 * MS);
	p->apply_max_us = 200 + world_draw(one_in(3) ? 50 * MS : 2 * MS);
	p->power_per_cent = 20;
	p->crash_every_ms = draw_interval_ms(5);
	p->pause_every_ms = draw_interval_ms(8);
	p->hang_every_ms = draw_interval_ms(8);
	if (p->nodes > 1) {
		p->split_every_ms = draw_interval_ms(2);
		p->transfer_every_ms = draw_interval_ms(2);
	}
}

/* ---- Forming the fleet ---- */

static bool has_formed(void)
{
	return fleet.metadata->leased == all_brokers();
}

static bool create_topics(void)
{
	bool created = true;
	for (int p = 0; p < LATE_TOPIC; p++) {
		if (!fleet.metadata->partitions[p].topic_id[0]) {
			operator_create_topic(p);
			created = false;
		}
	}
	return created;
}

static void form_fleet(uint64_t legacy_one_in)
{
	static const struct metadata nothing;
	fleet.metadata = &nothing;
	fleet.count = 3 + (int)world_draw(BROKERS_MAX - 2);
	fleet.delay_max_us = one_in(3) ? 100 * MS : 5 * MS;
	fleet.write_one_in = one_in(3) ? 12 : 2;
	fleet.sync_one_in = one_in(2) ? 20 : 200;
	for (int i = 0; i < fleet.count; i++) {
		const bool beside = i < w.plan.partition_owners;
		broker_init(i, !beside && one_in(legacy_one_in), beside);
	}
	if (!world_wait(has_formed, WAIT_MS) || !world_wait(create_topics, WAIT_MS))
		world_fail("the fleet did not form");
	operator_change_settings(NULL, 0);
}

/* ---- Faults ---- */

static void operate(uint64_t x, uint64_t y, void *arg)
{
	world_at(world_draw(SECOND), operate, x, y, arg);
	operator_recover();
	if (w.healing)
		operator_repair();
}

static void inject_faults(bool restores)
{
	const uint64_t third_us = w.plan.safety_ms * MS / 3;
	fleet.late_one_in = one_in(2) ? 8 + world_draw(40) : 0;
	fleet.loss_one_in = one_in(2) ? 10 + world_draw(60) : 0;
	operate(0, 0, NULL);
	faults_start();
	world_pass(world_draw(third_us));
	strike_start();
	const bool has_backup = restores && restore_take_backup();
	operator_create_topic(LATE_TOPIC);
	world_pass(third_us);
	if (has_backup)
		restore_cluster();
	world_pass(2 * third_us);
}

/* ---- 4. Every partition is served again ---- */

static const char *find_unserved(void)
{
	for (int p = 0; p < PARTITIONS; p++)
		if (fleet.metadata->partitions[p].topic_id[0] && checks_last_acked_id(p) <= healed_record_id)
			return topic_names[p];
	for (int i = 0; i < fleet.count; i++)
		if (!fleet.brokers[i].process.registered)
			return fleet.brokers[i].name;
	return fleet.metadata->recovery ? "the recovery hold" : NULL;
}

static bool is_served(void)
{
	return !find_unserved();
}

static void heal(void)
{
	uint64_t quiet_us = fleet.late_one_in ? LATE_MAX_US : 200 * MS; /* Late requests are faults too. */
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
	for (int p = 0; p < PARTITIONS; p++)
		checks_verify_end(p);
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

/* 0.1.0 brokers send no inventory, so a restore promises them nothing. */
static void run(void)
{
	const bool has_legacy = one_in(3);
	form_fleet(has_legacy ? 1 + world_draw(3) : 0);
	inject_faults(!has_legacy && one_in(4));
	heal();
	drills_run();
	check_indexes();
}

static const struct sim_known_fault faults[] = {
	{ "restart-keeps-status", 6 },
	{ "restart-keeps-epoch", 78 },
	{ "restart-unfenced", 26 },
	{ "report-ignores-version", 301 },
	{ "report-ignores-registration", 6 },
	{ "admit-below-watermark", 22 },
	{ "short-replica-stays", 11 },
	{ "stalled-replica-stays", 96 },
	{ "silent-follower-stays", 13 },
	{ "removal-request-ignored", 2 },
	{ "eligible-always", 12 },
	{ "eligible-never", 2 },
	{ "eligible-not-cleared", 22 },
	{ "min-in-sync-undeclared", 12 },
	{ "recovery-any-replica", 16 },
	{ "recovery-without-all-reports", 42 },
	{ "lease-ignored", 5 },
	{ "lease-forgets-longer", 13 },
	{ "lease-expiry-unchecked", 97 },
	{ "lease-revocation-hidden", 4 },
	{ "legacy-lease-ignored", 102 },
	{ "lost-ignores-lease", 23 },
	{ "beside-uses-server-heartbeat", 35 },
	{ "shutdown-keeps-in-sync", 2 },
	{ "restore-keeps-leaders", 30 },
	{ "recovery-does-not-wait", 33 },
	{ "hold-confirms-deletions", 30 },
	{ "confirm-ignores-replicas", 3 },
	{ "confirm-ignores-fallback", 160 },
};

const struct sim_scenario brokers_scenario = {
	.name = "brokers",
	.short_seeds = 250,
	.full_seeds = 10000,
	.faults = faults,
	.fault_count = ARRAY_LEN(faults),
	.draw_plan = draw_plan,
	.run = run,
	.apply = metadata_apply,
};
