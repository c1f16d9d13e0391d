/* One run: workers come, go and fail while an operator interferes. Then a new crew must serve every shard. */
#include <sys/param.h>

#include "fsm/members/members.h"
#include "fsm/topics/topics.h"
#include "fsm/workers/failures.h"
#include "fsm/workers/runs.h"
#include "workers.h"

#define WAIT_MS 60000
#define RESUME_MS 10000
#define FIRST_SHARDS 3
#define FINAL_WORKERS 3

static bool restores;

static uint64_t draw_interval_ms(uint64_t one_seed_in)
{
	return world_draw(one_seed_in) == 0 ? 2000 + world_draw(5000) : 0;
}

/* A paused server's clock jumps, and tokens rise across a restore only if it is not set back. */
static void draw_plan(struct sim_plan *p)
{
	restores = p->seed % 4 == 0;
	p->service = true;
	p->nodes = p->initial = world_draw(4) == 0 ? 3 : 1;
	p->partition_owners = world_draw(2) ? p->nodes : 0;
	p->safety_ms = 8000 + world_draw(8000);
	p->slow_node = -1;
	p->pool_every_us = 30 * MS;
	p->segment_bytes = 64u << 10;
	p->delay_max_us = 500 + world_draw(10 * MS);
	p->disk_max_us = 200 + world_draw(world_draw(3) ? 2 * MS : 100 * MS);
	p->apply_max_us = 200 + world_draw(world_draw(3) ? 2 * MS : 50 * MS);
	p->power_per_cent = 20;
	p->crash_every_ms = draw_interval_ms(3);
	p->pause_every_ms = restores ? 0 : draw_interval_ms(3);
	p->hang_every_ms = draw_interval_ms(6);
	p->split_every_ms = p->nodes > 1 ? draw_interval_ms(2) : 0;
	p->transfer_every_ms = p->nodes > 1 ? draw_interval_ms(2) : 0;
}

/* ---- Faults ---- */

static void create_topic(int t)
{
	worker_operate(SVC_TOPIC_CREATE, -1, -1, NULL,
	               arena_printf(&crew.arena, "{\"name\":\"%s\",\"partitions\":%d,\"stateless\":true}",
	                            worker_topics[t], FIRST_SHARDS));
}

static struct worker *choose_worker(void)
{
	const int first = (int)world_draw((uint64_t)crew.count);
	for (int i = 0; i < crew.count; i++) {
		struct worker *k = &crew.workers[(first + i) % crew.count];
		if (!k->has_ended && k->id[0])
			return k;
	}
	return NULL;
}

static void strike_worker(struct worker *k)
{
	switch (world_draw(5)) {
	case 0: k->has_ended = true; break;
	case 1: k->is_leaving = true; break;
	case 2: k->frozen_until_us = w.now_us + world_draw(4 * SECOND); return;
	case 3: k->cut_until_us = w.now_us + world_draw(4 * SECOND); return;
	default: break;
	}
	if (world_draw(4))
		worker_start(world_draw(4) ? TOPICS : 1);
}

/* A second growth often arrives during the pause of the first. */
static void grow_topic(int t)
{
	for (uint64_t requests = 1 + world_draw(2); requests > 0; requests--) {
		const int count = FIRST_SHARDS + 1 + (int)world_draw(SHARDS_MAX - FIRST_SHARDS);
		worker_operate(SVC_TOPIC_ALTER, t, -1, NULL, arena_printf(&crew.arena, "{\"partitions\":%d}", count));
	}
}

static void operate(struct worker *k)
{
	static const enum svc_op on_member[] = { SVC_MEMBER_DECOMMISSION, SVC_MEMBER_RECOMMISSION, SVC_MEMBER_LOST };
	const int t = (int)world_draw(TOPICS), p = (int)world_draw(FIRST_SHARDS);
	struct arena *a = &crew.arena;
	switch (world_draw(9)) {
	case 0: worker_operate(SVC_TOPIC_DELETE, t, -1, NULL, ""); break;
	case 1: grow_topic(t); break;
	case 2:
	case 3: worker_operate(SVC_MOVE_SET, t, p, NULL, arena_printf(a, "{\"target\":\"%s\"}", k->id)); break;
	case 4: worker_operate(SVC_MOVE_ABORT_ALL, -1, -1, NULL, ""); break;
	case 5: worker_operate(on_member[world_draw(ARRAY_LEN(on_member))], -1, -1, k, ""); break;
	case 6:
		worker_operate(SVC_MAINTENANCE_START, -1, -1, NULL,
		               arena_printf(a, "{\"members\":[\"%s\"],\"for_s\":2}", k->id));
		break;
	default:
		worker_operate(SVC_SETTINGS_SET, -1, -1, NULL,
		               arena_printf(a, "{\"move_stall_s\":1,\"dead_after_s\":6,\"failover_after_s\":%d}",
		                            world_draw(2) ? 1 : 5));
	}
}

static void interfere(uint64_t mean_us, uint64_t unused, void *arg)
{
	struct worker *k = choose_worker();
	if (w.healing)
		return;
	world_at(world_draw(2 * mean_us), interfere, mean_us, unused, arg);
	create_topic((int)world_draw(TOPICS));
	if (!k)
		worker_start(TOPICS);
	else if (world_draw(2))
		strike_worker(k);
	else
		operate(k);
}

static bool take_backup(void)
{
	const int node = service_choose_node();
	return world_is_up(node) && node_is_leader(w.nodes[node].node) && backup_take(node) > 0;
}

static void restore(void)
{
	world_trace("restore");
	for (int i = 0; i < w.plan.nodes; i++)
		life_wipe(i);
	disk_crash_after(0, 0);
	crew.timeline++;
	backup_restore();
}

/* ---- Every shard is served ---- */

static const char *problem;
static uint64_t pause_left_ms; /* of the shard that a verdict pauses for the longest */

static bool is_held(int t, int p)
{
	for (const struct worker *k = crew.workers; k < crew.workers + crew.count; k++)
		if (!k->has_ended && !k->is_leaving && worker_holds(k, t, p))
			return true;
	return false;
}

static const char *find_problem(struct store_txn *txn)
{
	const struct fsm_members *members;
	struct fsm_topic topic;
	struct err e;
	for (int t = 0; t < TOPICS; t++) {
		if (fsm_get_topic(txn, str_of(worker_topics[t]), &topic) != 0) {
			create_topic(t);
			return "a topic is missing";
		}
		for (int p = 0; p < (int)topic.partition_count; p++) {
			if (!is_held(t, p))
				return "a shard has no owner";
			if (fsm_get_run(txn, topic.name, (uint32_t)p).state != SHARD_RUNNING)
				return "a shard is not known to run";
		}
	}
	for (const struct worker *k = crew.workers; k < crew.workers + crew.count; k++)
		if (!k->has_ended && !k->is_leaving && !k->is_ready)
			return "a worker is not ready";
	if (fsm_check(txn, &e) != 0 || fsm_members_load(txn, &members) != 0)
		world_fail("%s", e.msg);
	const size_t workers = members->workers->count;
	fsm_members_unref(members);
	return workers == FINAL_WORKERS ? NULL : "a worker is left over";
}

static uint64_t find_pause_left_ms(struct store_txn *txn, uint64_t steady_ms)
{
	uint64_t until_ms = steady_ms;
	for (uint32_t i = 0; i < TOPICS * SHARDS_MAX; i++) {
		const struct str topic = str_of(worker_topics[i / SHARDS_MAX]);
		until_ms = MAX(until_ms, fsm_get_shard_history(txn, topic, i % SHARDS_MAX).paused_until_ms);
	}
	return until_ms - steady_ms;
}

static bool is_served(void)
{
	const int node = service_choose_node();
	struct store_txn *txn;
	struct err e;
	problem = "no server leads";
	if (!world_is_up(node) || store_begin_read(fsm_store(node_fsm(w.nodes[node].node)), &txn, &e) != 0)
		return false;
	problem = find_problem(txn);
	pause_left_ms = find_pause_left_ms(txn, fsm_steady_ms(node_fsm(w.nodes[node].node)));
	store_abort(txn);
	return !problem;
}

static void await_service(void)
{
	for (int i = 0; i < FINAL_WORKERS; i++)
		worker_start(TOPICS);
	if (world_wait(is_served, WAIT_MS))
		return;
	/* If the faults have killed each worker of a shard, the rule bad_shard pauses it. It must run once that ends.
	 */
	if (pause_left_ms == 0 || !world_wait(is_served, pause_left_ms + RESUME_MS))
		world_fail("not served: %s after %d s", problem, WAIT_MS / 1000);
}

static void run(void)
{
	await_service();
	/* A new worker that gives a shard up with an error is a last resort for 5 minutes, and may stay unready for
	 * that long. So this fault must not occur while await_service requires every worker to be ready. */
	crew.releases_with_errors = true;
	crew.late_one_in = world_draw(2) ? 8 + world_draw(30) : 0;
	crew.loss_one_in = world_draw(2) ? 8 + world_draw(40) : 0;
	interfere(150 * MS + world_draw(600 * MS), 0, NULL);
	world_pass(world_draw(2 * SECOND));
	if (restores && !world_wait(take_backup, WAIT_MS))
		world_fail("not served: no server leads");
	strike_start();
	world_pass(w.plan.safety_ms * MS);
	if (restores) {
		restore();
		world_pass(3 * SECOND);
	}
	world_heal();
	world_pass(LATE_MAX_US);
	for (int i = 0; i < crew.count; i++)
		crew.workers[i].is_leaving = true;
	await_service();
}

static int apply(struct fsm *f, const struct entry *entries, size_t count, struct fsm_result *results, struct err *e)
{
	if (count > 0 && entries[count - 1].index > crew.applied)
		crew.applied = entries[count - 1].index;
	return __real_fsm_apply(f, entries, count, results, e);
}

static const struct sim_known_fault faults[] = {
	{ "target-starts-early", 1 },    { "release-ignores-token", 7 }, { "delete-forgets-leases", 1 },
	{ "restore-forgets-leases", 4 }, { "shard-tokens-restart", 1 },  { "worker-lease-ignored", 7 },
	{ "handover-skips-target", 1 },  { "target-misses-wakeup", 4 },  { "growth-skips-pause", 1 },
	{ "growth-keeps-routes", 1 },    { "handover-skips-warmup", 1 },
};

const struct sim_scenario workers_scenario = {
	.name = "workers",
	.short_seeds = 12,
	.full_seeds = 3000,
	.faults = faults,
	.fault_count = ARRAY_LEN(faults),
	.draw_plan = draw_plan,
	.run = run,
	.apply = apply,
};
