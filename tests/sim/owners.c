/* Who owns partitions and who leads them, where there is a control plane: after each entry, and once all is healed. */
#include <assert.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/arena.h"
#include "fsm/fsm.h"
#include "fsm/members/members.h"
#include "fsm/partitions/assignments.h"
#include "fsm/topics/topics.h"
#include "model/commands.h"
#include "model/entry.h"
#include "sim.h"

static uint64_t elected;

uint64_t owners_elected(void)
{
	return elected;
}

/* ---- what is applied ---- */

/* client.c and noise.c write entries of their own; what they name is their affair, and so is whom noise removes. */
static bool is_foreign(struct str name, char mark)
{
	return name.len == 0 || name.p[0] == mark;
}

static void check_member(const struct sim_node *s, struct store_txn *txn, struct str topic, struct str id)
{
	struct str record;
	if (!is_foreign(id, 'm') && fsm_get_member_record(txn, id, &record) != 0)
		world_fail("%s gives a partition of " STR_FMT " to " STR_FMT ", who is no member", s->name,
		           STR_ARG(topic), STR_ARG(id));
}

/* Of a partition that has just got a leader; by now it may have the next one, or none. */
static void check_leader(const struct sim_node *s, struct store_txn *txn, const struct cmd_leader_change *c)
{
	struct fsm_topic t;
	struct fsm_owner o;
	struct fsm_replicas set;
	elected++;
	if (fsm_get_topic(txn, c->topic, &t) != 0 || !str_eq(fsm_topic_id(t.record), c->expect_id) ||
	    c->partition >= t.partition_count)
		return;
	fsm_topic_owner(&t, (uint32_t)c->partition, &o);
	if (fsm_get_replicas(txn, c->topic, (uint32_t)c->partition, &set) != 0)
		world_fail("%s: no copies of " STR_FMT, s->name, STR_ARG(c->topic));
	const struct fsm_replica *leader = fsm_replicas_find(&set, o.owner);
	if (o.owner.len > 0 && !(leader && leader->in_sync && set.epoch > c->expect_epoch))
		world_fail("%s: " STR_FMT " leads " STR_FMT " in epoch %" PRIu64 " and is not in sync", s->name,
		           STR_ARG(o.owner), STR_ARG(c->topic), set.epoch);
}

static void check_command(const struct sim_node *s, struct store_txn *txn, const struct entry_command *c,
                          struct arena *a)
{
	union {
		struct cmd_partition_place place;
		struct cmd_move_target target;
		struct cmd_move_set_if move;
		struct cmd_leader_change leader;
	} u;
	struct err e;
	if (c->type != CMD_PARTITION_PLACE && c->type != CMD_MOVE_TARGET && c->type != CMD_MOVE_SET_IF &&
	    c->type != CMD_LEADER_CHANGE)
		return;
	const int rc = entry_command_read(c, a, &u, &e);
	assert(rc == 0);
	switch (c->type) {
	case CMD_PARTITION_PLACE: check_member(s, txn, u.place.topic, u.place.owner_id); break;
	case CMD_MOVE_TARGET: check_member(s, txn, u.target.topic, u.target.target); break;
	case CMD_LEADER_CHANGE: check_leader(s, txn, &u.leader); break;
	default: check_member(s, txn, u.move.topic, u.move.target); break;
	}
}

void owners_check_applied(int node, const struct entry *entries, const struct fsm_result *results, size_t n)
{
	const struct sim_node *s = &w.nodes[node];
	struct store_txn *txn;
	struct arena a = { 0 };
	struct err e;
	if (!w.plan.service || n == 0)
		return;
	if (store_begin_read(fsm_store(node_fsm(s->node)), &txn, &e) != 0)
		world_fail("%s: %s", s->name, e.msg);
	for (size_t i = 0; i < n; i++) {
		struct entry_view v;
		struct entry_command c;
		const uint8_t *at = NULL;
		if (entries[i].kind != ENTRY_COMMAND || results[i].refusal ||
		    entry_decode(entries[i].data, entries[i].len, &v, &e) != 0 || str_is(v.header.actor, "sim") ||
		    str_is(v.header.actor, "noise"))
			continue;
		while (entry_next(&v, &at, &c))
			check_command(s, txn, &c, &a);
	}
	arena_fini(&a);
	store_abort(txn);
}

/* ---- the end ---- */

static bool is_unplaced(struct store_txn *txn, char *why, size_t cap)
{
	struct str name = { "", 0 };
	struct str after = name;
	while (fsm_next_unplaced(txn, after, &name) == 0) {
		/* What noise makes of its topics may be nothing that can be placed. */
		if (!is_foreign(name, 'x') && !is_foreign(name, 'X')) {
			snprintf(why, cap, STR_FMT " is not wholly placed", STR_ARG(name));
			return true;
		}
		after = name;
	}
	return false;
}

static bool is_alive(const struct fsm_members *m, struct str id)
{
	const struct fsm_member *found = fsm_members_find(m, id);
	return found && found->alive;
}

/* Noise may have made a server of an older release: as long as it is a member nobody can be elected. */
static bool noise_holds_leaders_back(const struct fsm_members *m)
{
	for (size_t i = 0; i < m->count; i++) {
		const struct fsm_member *x = &m->rows[i];
		if (is_foreign(x->id, 'm') && x->kind == FSM_KIND_SERVER && x->entry_types < CMD_LEADER_CHANGE)
			return true;
	}
	return false;
}

/* Led by somebody dead, or by nobody while a copy in sync is on somebody alive. */
static bool is_unled(struct store_txn *txn, char *why, size_t cap)
{
	const struct fsm_members *m;
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	bool found = false;
	if (fsm_members_load(txn, &m) != 0)
		return true;
	if (noise_holds_leaders_back(m)) {
		fsm_members_unref(m);
		return false;
	}
	for (size_t i = 0; i < m->count && !found; i++) {
		struct fsm_member_extra x;
		found = !is_foreign(m->rows[i].id, 'm') && !m->rows[i].alive &&
		        (fsm_get_member_extra(txn, m->rows[i].id, &x) != 0 || x.counts.leads > 0);
		if (found)
			snprintf(why, cap, STR_FMT " is dead and leads", STR_ARG(m->rows[i].id));
	}
	int rc = fsm_leaderless_open(&it, txn);
	while (rc == 0 && !found && fsm_place_next(&it, &at) == 0) {
		struct fsm_replicas set;
		rc = fsm_get_replicas(txn, at.topic, at.partition, &set);
		for (size_t i = 0; rc == 0 && i < set.count; i++)
			found = found || (set.items[i].in_sync && is_alive(m, set.items[i].id));
		if (found)
			snprintf(why, cap, "nobody leads " STR_FMT, STR_ARG(at.topic));
	}
	fsm_place_close(&it);
	fsm_members_unref(m);
	return found;
}

bool owners_are_settled(struct store_txn *txn, char *why, size_t cap)
{
	return !is_unplaced(txn, why, cap) && !is_unled(txn, why, cap);
}
