/* Noise: random commands of every entry type there is, on a few names that they fight over, in every fourth seed.
 * Whether one is refused is nobody's concern; that all nodes refuse the same, end with the same digests and have all
 * that is derived in step with the records is check.c's. Its choices come from a generator of its own, so that other
 * seeds keep their traces. */
#include <inttypes.h>

#include "base/mem.h"
#include "base/queue.h"
#include "base/rand.h"
#include "fsm/fsm.h"
#include "model/commands.h"
#include "model/entry.h"
#include "node/node_internal.h"
#include "sim.h"
#include "tests/support/command_random.h"

#define ONE_SEED_IN 4
#define GIVE_UP_US 5000000
#define COMMANDS_MAX 4 /* in one entry */

static struct {
	struct rand rand;
	struct command_dice dice;
	struct queue *done;
	bool busy;
	int node;
	uint32_t generation;
	uint64_t began_us;
	uint64_t applied, refused;
	uint8_t types[COMMANDS_MAX]; /* of the entry under way */
	size_t type_count;
} noise;

static uint64_t draw(uint64_t n)
{
	return rand_below(&noise.rand, n);
}

static bool steers_control(enum command_type type)
{
	static const enum command_type types[] = { CMD_SETTING,         CMD_CONTROL_PAUSE, CMD_POLICY_RETURN,
		                                   CMD_POLICY_RETURN_4, CMD_POLICY_PUSH,   CMD_POLICY_PUSH_2,
		                                   CMD_POLICY_PUSH_4,   CMD_POLICY_PUSH_5, CMD_POLICY_PUSH_7,
		                                   CMD_POLICY_PUSH_8 };
	for (size_t i = 0; i < ARRAY_LEN(types); i++) {
		if (type == types[i])
			return true;
	}
	return false;
}

/* What steers the control plane would keep it from what is asked of it. What makes a server of a member holds newer
 * entry types back for as long as it is there: not while the cluster is to converge. */
static bool is_unwanted(enum command_type type)
{
	if (type == CMD_EARLY_HANDOVER) /* It would bring brokers of its own. */
		return true;
	/* An index past the end of the log marks the cluster as rolled back, and the clients' writes are refused. */
	if (type == CMD_MEMBER_SEEN || type == CMD_MEMBER_SEEN_4)
		return fsm_applied_index(w.nodes[noise.node].node->fsm) < DICE_NUMBER_MAX;
	if (w.healing && (type == CMD_MEMBER_JOIN || type == CMD_MEMBER_EXTRA))
		return true;
	return w.plan.service && steers_control(type);
}

/* As the operator does of a server that holds newer entry types back and is gone. */
static void remove_member(struct entry_builder *b)
{
	const struct cmd_member_at c = { .id = dice_name(&noise.dice, noise.dice.members), .at = 1 };
	entry_builder_add(b, CMD_MEMBER_REMOVE, &c);
	noise.types[noise.type_count++] = CMD_MEMBER_REMOVE;
}

/* One command mostly; several are applied together or not at all. */
static struct slab *random_entry(struct store_txn *txn, unsigned *max_type)
{
	const struct entry_header h = { .actor = STR_LIT("noise"), .origin = STR_LIT("sim") };
	struct entry_builder b;
	struct slab *slab = NULL;
	const size_t count = draw(3) ? 1 : 1 + draw(COMMANDS_MAX);
	entry_builder_init(&b);
	noise.dice.txn = txn;
	noise.type_count = 0;
	if (w.healing && draw(8) == 0)
		remove_member(&b);
	while (noise.type_count < count) {
		const enum command_type type = dice_type(&noise.dice);
		if (is_unwanted(type))
			continue;
		dice_add(&noise.dice, type, &b);
		noise.types[noise.type_count++] = (uint8_t)type;
	}
	*max_type = b.max_type;
	if (entry_builder_finish(&b, &h, &slab, NULL) != 0)
		world_fail("a random entry does not encode");
	entry_builder_fini(&b);
	return slab;
}

/* Made for the state that the node holds, as those who ask for something would make it. */
static void propose(struct node *n)
{
	struct node_proposal p = { .reply = { .queue = noise.done, .generation = noise.generation } };
	struct store_txn *txn;
	struct err e;
	if (store_begin_read(fsm_store(n->fsm), &txn, &e) != 0)
		world_fail("%s", e.msg);
	p.entry = random_entry(txn, &p.max_type);
	store_abort(txn);
	noise.busy = node_propose(n, &p);
}

static void act(uint64_t a, uint64_t b, void *p)
{
	(void)a;
	(void)b;
	(void)p;
	if (w.resting)
		return;
	world_at(1 + draw(2 * w.plan.write_every_us), act, 0, 0, NULL);
	if (noise.busy && w.now_us - noise.began_us < GIVE_UP_US)
		return;
	const int from = (int)draw((uint64_t)w.plan.nodes);
	for (int k = 0; k < w.plan.nodes; k++) {
		noise.node = (from + k) % w.plan.nodes;
		if (world_is_up(noise.node) && node_is_leader(w.nodes[noise.node].node))
			break;
	}
	noise.busy = false;
	if (!world_is_up(noise.node))
		return;
	noise.generation++;
	noise.began_us = w.now_us;
	w.current = noise.node;
	propose(w.nodes[noise.node].node);
	wake_signal(node_wake(w.nodes[noise.node].node));
}

static void drain(void)
{
	struct node_completion d;
	while (queue_take(noise.done, &d)) {
		if (d.generation != noise.generation)
			continue;
		world_trace("noise code=%d index=%" PRIu64, d.code, d.index);
		noise.busy = false;
		noise.applied += d.code == 0;
		noise.refused += d.code > 0;
		for (size_t i = 0; d.code == 0 && i < noise.type_count; i++)
			w.applied_types[noise.types[i]] = true;
	}
}

bool noise_holds_back(void)
{
	for (int i = 0; noise.done && i < w.plan.nodes; i++) {
		const struct node *n = w.nodes[i].node;
		if (world_is_up(i) && node_is_leader(n) && n->cluster_min_type <= COMMAND_LEGACY_MAX)
			return true;
	}
	return false;
}

void noise_poll(int node)
{
	if (noise.done && noise.node == node)
		drain();
}

void noise_node_down(int node)
{
	if (!noise.done || noise.node != node)
		return;
	noise.generation++;
	drain();
	noise.busy = false;
}

/* Records and all that is derived from them, on every node. */
void noise_check_end(void)
{
	if (!noise.done)
		return;
	world_trace("noise applied=%" PRIu64 " refused=%" PRIu64, noise.applied, noise.refused);
	for (int i = 0; i < w.plan.nodes; i++) {
		struct store_txn *txn;
		struct err e = { 0 };
		if (!world_is_up(i) || !check_is_member(i))
			continue;
		if (store_begin_read(fsm_store(w.nodes[i].node->fsm), &txn, &e) != 0 || fsm_check(txn, &e) != 0)
			world_fail("%s: %s", w.nodes[i].name, e.msg);
		store_abort(txn);
	}
}

void noise_start(uint64_t seed)
{
	if (seed % ONE_SEED_IN != ONE_SEED_IN - 1)
		return;
	rand_seed(&noise.rand, seed ^ 0x6e6f697365); /* not the world's row of numbers */
	noise.dice = (struct command_dice){
		.rng = &noise.rand,
		.topics = { "xa", "xb", "xc", "xd", "xab", "XA" },
		.members = { "m1", "m2", "m3", "m4" }, /* no servers */
	};
	noise.done = queue_new(64, sizeof(struct node_completion), NULL);
	world_at(draw(100000), act, 0, 0, NULL);
}
