/* The `servers` scenario: clients change metadata while servers, their disks and their network fail. */
#include <stdio.h>

#include "base/mem.h"
#include "sim.h"

#define HEAL_BOUND_MS 30000 /* of virtual time: what a healed cluster may take to converge */

/* Zero, that is never, in most runs: strikes that always come together hide what each would find. */
static uint64_t draw_every(uint64_t one_in, uint64_t least_ms, uint64_t more_ms)
{
	return world_draw(one_in) == 0 ? least_ms + world_draw(more_ms) : 0;
}

static void draw_network(struct sim_plan *p)
{
	p->loss_per_mille = world_draw(3) ? (uint32_t)world_draw(100) : 0;
	p->dup_per_mille = world_draw(3) ? (uint32_t)world_draw(50) : 0;
	p->delay_max_us = 500 + world_draw(world_draw(3) ? 10000 : 150000);
	p->append_bytes = world_draw(2) ? 0 : 64 + (uint32_t)world_draw(1000);
	p->log_slots = world_draw(2) ? 0 : 1 + (size_t)world_draw(4);
}

static void draw_speeds(struct sim_plan *p)
{
	p->disk_max_us = 200 + world_draw(world_draw(3) ? 2000 : 60000);
	p->apply_max_us = 200 + world_draw(world_draw(3) ? 2000 : 60000);
	p->write_every_us = 4000 + world_draw(40000);
	p->slow_node = world_draw(3) ? -1 : (int)world_draw((uint64_t)p->nodes);
}

static void draw_strikes(struct sim_plan *p)
{
	p->crash_every_ms = world_draw(5) ? 400 + world_draw(2500) : 0;
	p->split_every_ms = world_draw(4) ? 500 + world_draw(3000) : 0;
	p->pause_every_ms = draw_every(3, 1000, 4000);
	p->restart_every_ms = draw_every(3, 1000, 3000);
	p->break_every_ms = draw_every(4, 1000, 3000);
	p->hang_every_ms = draw_every(4, 1000, 4000);
	p->transfer_every_ms = draw_every(3, 300, 3000);
	p->change_every_ms = p->nodes > p->initial || world_draw(4) == 0 ? 500 + world_draw(2500) : 0;
	p->wipe_every_ms = draw_every(4, 1000, 3000);
	p->rot_every_ms = draw_every(6, 1000, 3000);
	p->power_per_cent = (uint32_t)world_draw(101);
	p->hunt_leaders = world_draw(4) == 0;
	if (p->hunt_leaders) {
		p->split_every_ms = 0;
		p->power_per_cent = (uint32_t)world_draw(20);
	}
}

/* Small ones: who is down or cut off for a moment finds the log gone behind it, and images are on their way often. */
static void draw_snapshots(struct sim_plan *p)
{
	p->segment_bytes = 64u << 10;
	if (world_draw(2))
		return;
	p->segment_bytes = 2048 + (uint32_t)world_draw(16384);
	p->snapshot_entries = world_draw(2) ? 16 : 64;
	p->chunk_bytes = world_draw(3) ? 4096 + (uint32_t)world_draw(65536) : 0;
}

/* Instead of all strikes: to override a write that is still on its way takes a rest that is well. */
static void draw_stalls(struct sim_plan *p)
{
	p->stall_leaders = true;
	p->log_slots = 1;
	p->loss_per_mille = 0;
	p->power_per_cent = 100;
}

static void draw_plan(struct sim_plan *p)
{
	p->service = p->seed % 3 == 0;
	p->partition_owners = SIM_NODES_MAX;
	p->pool_every_us = 3000;
	p->initial = world_draw(3) ? 3 : 5;
	p->nodes = p->initial + (world_draw(3) ? 0 : 1 + (int)world_draw(2));
	p->safety_ms = 5000 + world_draw(6000);
	draw_network(p);
	draw_speeds(p);
	if (world_draw(8) == 0)
		draw_stalls(p);
	else
		draw_strikes(p);
	draw_snapshots(p);
	p->sync_fsm = p->seed / 4 % 4 == 1; /* a quarter of them, each with all else that goes by the number */
}

static void converge(void)
{
	const uint64_t until_us = w.now_us + HEAL_BOUND_MS * 1000;
	char why[200] = "";
	/* Clients go on for a while: a healed cluster must take writes again. Then they rest, and what is left settles.
	 */
	const uint64_t quiet_us = w.now_us + 2500000;
	const uint64_t acked = client_acked();
	while (w.now_us < until_us) {
		world_pass(2000);
		if (w.now_us <= quiet_us)
			continue;
		w.resting = client_acked() > acked && (!w.plan.service || api_healed_creates()) &&
		            (w.resting || !noise_holds_back());
		if (!w.resting)
			snprintf(why, sizeof(why), "%s",
			         noise_holds_back() ? "newer entry types are held back" : "no write was acknowledged");
		else if (check_converged(why, sizeof(why)) && api_check_converged(why, sizeof(why)))
			return;
	}
	world_fail("not converged %d s after healing: %s", HEAL_BOUND_MS / 1000, why);
}

static void run(void)
{
	client_start();
	noise_start(w.plan.seed);
	api_start(w.plan.seed);
	strike_start();
	world_pass(w.plan.safety_ms * 1000);
	world_heal();
	converge();
	client_check_end();
	noise_check_end();
	api_check_end();
}

static void on_turn(int node)
{
	client_poll(node);
	noise_poll(node);
}

static void on_down(int node)
{
	client_node_down(node);
	noise_node_down(node);
	api_node_down(node);
}

static const struct sim_known_fault faults[] = {
	{ "vote-not-persisted", 2 },       { "term-and-vote-in-two-writes", 5 },
	{ "commit-older-term", 4 },        { "no-log-matching", 37 },
	{ "no-up-to-date-check", 16 },     { "apply-beyond-durable", 14 },
	{ "applied-ahead-of-effects", 8 }, { "ack-before-sync", 5 },
	{ "ack-before-durable", 5 },       { "stale-completion-taken", 13 },
	{ "no-check-quorum", 12 },         { "conf-only-from-commit", 1 },
	{ "truncated-conf-kept", 36 },     { "torn-tail-accepted", 4 },
	{ "damage-cut-off", 24 },          { "refusal-leaves-effects", 3 },
	{ "prevote-counted-as-vote", 1 },  { "read-before-noop", 8 },
	{ "read-without-round", 1 },       { "wiped-voter-counted", 12 },
	{ "vote-before-durable", 10 },     { "append-under-old-term", 4 },
	{ "snapshot-wrong-index", 57 },    { "snapshot-renamed-before-sync", 16 },
	{ "segment-name-not-synced", 5 },
};

const struct sim_scenario servers_scenario = {
	.name = "servers",
	.checks_raft = true,
	.short_seeds = 100,
	.full_seeds = 3000,
	.faults = faults,
	.fault_count = ARRAY_LEN(faults),
	.draw_plan = draw_plan,
	.run = run,
	.apply = check_apply,
	.on_turn = on_turn,
	.on_down = on_down,
};
