/* control/view/evidence.h - what the core has measured about a member, as the liveness policy sees it.
 *
 * docs/reference/policy-fields.md describes each field. Nothing here decides anything.
 * Ownership: results are in the arena, and borrow from the view. */
#ifndef CONTROL_VIEW_EVIDENCE_H
#define CONTROL_VIEW_EVIDENCE_H

#include "control/view/stalled_moves.h"
#include "fsm/reports/waits.h"
#include "fsm/serving/withheld.h"

/* The measurements that are not stored by member. Read them once for all members. */
struct evidence_sources {
	struct fsm_wait *waits; /* Those of replicated partitions, including the runs that have just ended. */
	struct fsm_wait *links; /* The current waits that a slow link explains. They are not among `waits`. */
	struct stalled_move *moves;
	size_t wait_count, link_count, move_count;
};
/* A server whose broker has stopped is still a running member. */
static inline bool evidence_is_stopped(const struct fsm_member *m)
{
	return m->kind == FSM_KIND_BROKER && m->broker_status == FSM_BROKER_STOPPED;
}

struct evidence_sources evidence_read_sources(const struct cluster_view *v, struct arena *arena);

struct accusations {
	bool accused, accuses;
};

struct evidence {
	const struct fsm_member *member;
	double silent_s;
	struct accusations accusations;
	struct fsm_wait slow;       /* All waits that it causes, merged. `cause` is NULL if there is none. */
	struct fsm_wait link;       /* The same for a slow link, if the member is the end to set aside. */
	struct stalled_move *moves; /* Those whose target it is. */
	size_t move_count;
	struct evidence_sources sources;
};
struct evidence evidence_of(const struct cluster_view *v, const struct evidence_sources *from,
                            const struct fsm_member *m);
/* Merges the waits that the member causes. Runs that have ended count if they lasted until `since_ms`. */
struct fsm_wait evidence_merge_waits(const struct evidence_sources *from, const struct fsm_member *m,
                                     uint64_t since_ms);

/* evidence_peers.c: what a broker's partitions and their other replicas show about it. */
struct wait_facts {
	bool is_shared;
	const struct fsm_member *came_from;
};
struct peer_facts {
	struct opt_bool is_needed;
	struct wait_facts slow, link;
	bool can_avoid_link; /* A partition that has both ends of the slow link can spare the broker. */
	bool is_kept_out;    /* A partition has one in-sync replica because the broker is set aside. */
	const struct fsm_member *moved_to;
};
struct peer_facts evidence_compare_with_peers(const struct cluster_view *v, const struct evidence *e);

/* The shorter of failover_after_s and dead_after_s. No member is dead, or suspect for its silence, before that. */
double evidence_silence_floor_s(const struct cluster_view *v);
/* Is there anything for the liveness policy to decide? */
bool evidence_is_suspect(const struct cluster_view *v, const struct evidence *e);
/* Is the member suspect, or does it have a recent measure or restart? */
bool evidence_is_notable(const struct cluster_view *v, const struct evidence *e);
/* The number of measures of this kind in a row, each within six hours of the one before. */
uint32_t evidence_count_measures(const struct cluster_view *v, const struct fsm_observed *o, enum measure_kind kind);

void evidence_write(struct json_writer *w, const struct cluster_view *v, const struct evidence *e);
LUA_JUMPS void evidence_push(lua_State *L, const struct cluster_view *v, const struct evidence *e);
/* Sets the field `withheld` of the member on top of the stack, if anything is. */
LUA_JUMPS void evidence_set_withheld(lua_State *L, const struct cluster_view *v, const struct fsm_member *m);
LUA_JUMPS int view_evidence(lua_State *L); /* cluster:evidence() */

#endif /* CONTROL_VIEW_EVIDENCE_H */
