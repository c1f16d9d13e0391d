/* The tests of states.def. Each may rely on the rows above it, and changes `state` only if it returns true. */
#include "service/partitions/states.h"
#include "fsm/workers/failures.h"

#include <assert.h>
#include <inttypes.h>

#include "fsm/members/bare_servers.h"
#include "fsm/partitions/redundancy.h"
#include "fsm/recovery/recovery.h"
#include "fsm/serving/losses.h"
#include "fsm/serving/withheld.h"
#include "fsm/workers/endings.h"
#include "fsm/workers/growth.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/warmups.h"
#include "fsm/workers/workers.h"
#include "service/partitions/moves.h"

int svc_facts_init(struct svc *s, struct store_txn *txn, struct svc_topic_facts *out)
{
	struct err e;

	*out = (struct svc_topic_facts){ .svc = s, .txn = txn, .arena = &s->arena };
	const int rc = fsm_reader_members(&s->reader, &out->members, &e);

	if (rc == 0)
		out->waits = svc_list_waits(s, out->members);
	return rc;
}

int svc_facts_set_topic(struct svc_topic_facts *facts, const struct fsm_topic *topic)
{
	facts->topic = *topic;
	facts->options = (struct topic_extra){ 0 };
	if (!topic->replicated)
		return 0;
	return fsm_get_topic_extra(facts->txn, topic->name, facts->arena, &facts->options);
}

int svc_partition_read(const struct svc_topic_facts *facts, uint32_t number, const struct fsm_replicas *set,
                       struct svc_partition *out)
{
	*out = (struct svc_partition){ .facts = facts, .number = number, .set = set };
	fsm_topic_owner(&facts->topic, number, &out->owner);
	out->leader_fault = fsm_leader_fault(facts->txn, facts->members, out->owner.owner, facts->topic.name, number);

	bool has_move = out->owner.target.len > 0;

	for (size_t i = 0; i < set->count; i++)
		has_move |= fsm_replica_is_moving(&set->items[i]);
	if (!has_move)
		return 0;
	return fsm_list_partition_moves(facts->txn, facts->topic.name, number, facts->arena, &out->moves);
}

static const struct fsm_member *find_member(const struct svc_partition *p, struct str id)
{
	return fsm_members_find_any(p->facts->members, id);
}

static bool is_down(const struct svc_partition *p, struct str id)
{
	return !fsm_member_is_serving(find_member(p, id));
}

static struct fsm_fault replica_fault(const struct svc_partition *p, struct str id)
{
	return fsm_replica_fault(p->facts->txn, find_member(p, id), p->facts->topic.name, p->number);
}

static const char *describe_fault(const struct svc_partition *p, struct str member, struct fsm_fault fault)
{
	if (fault.cause == FSM_FAULT_DOWN)
		return arena_printf(p->facts->arena, STR_FMT " is down", STR_ARG(member));
	return arena_printf(p->facts->arena, STR_FMT " does not serve it: " STR_FMT, STR_ARG(member),
	                    STR_ARG(fault.reason));
}

/* ---- The partition has no leader ---- */

static bool is_held(const struct svc_partition *p, struct svc_state *state)
{
	if (!fsm_partition_is_held(p->facts->txn, p->facts->topic.name, p->number))
		return false;
	state->cause = "a recovery hold is active";
	return true;
}

static bool is_held_leaderless(const struct svc_partition *p, struct svc_state *state)
{
	return p->owner.leaderless && is_held(p, state);
}

static bool is_held_unplaced(const struct svc_partition *p, struct svc_state *state)
{
	return p->owner.owner.len == 0 && is_held(p, state);
}

static bool is_leaderless(const struct svc_partition *p, struct svc_state *state)
{
	if (!p->owner.leaderless)
		return false;
	state->cause = "it has no leader";
	return true;
}

static bool is_unplaced(const struct svc_partition *p, struct svc_state *state)
{
	if (p->owner.owner.len > 0)
		return false;
	state->cause = "no member has been chosen for it";
	return true;
}

/* ---- The leader does not serve ---- */

static bool has_leader_fault(const struct svc_partition *p, struct svc_state *state)
{
	if (p->leader_fault.cause == FSM_FAULT_NONE)
		return false;
	state->blocker = p->owner.owner;
	state->fault = p->leader_fault;
	state->cause = describe_fault(p, p->owner.owner, p->leader_fault);
	return true;
}

/* The blocker's status already shows that it is down, so the state has no fault. */
static bool is_leader_down(const struct svc_partition *p, struct svc_state *state)
{
	if (p->leader_fault.cause != FSM_FAULT_DOWN)
		return false;
	state->blocker = p->owner.owner;
	state->cause = describe_fault(p, p->owner.owner, p->leader_fault);
	return true;
}

static bool is_source_down(const struct svc_partition *p, struct svc_state *state)
{
	return p->owner.target.len > 0 && is_leader_down(p, state);
}

/* ---- Moves ---- */

static bool is_moving(const struct svc_partition *p, struct svc_state *state)
{
	if (p->moves.count == 0)
		return false;
	state->blocker = p->moves.items->target;
	state->cause = arena_printf(p->facts->arena, "it is moving to " STR_FMT, STR_ARG(state->blocker));
	return true;
}

static bool is_target_down(const struct svc_partition *p, struct svc_state *state)
{
	if (p->moves.count == 0 || !is_down(p, p->moves.items->target))
		return false;
	state->blocker = p->moves.items->target;
	state->cause =
	    arena_printf(p->facts->arena, "it is moving to " STR_FMT ", which is down", STR_ARG(state->blocker));
	return true;
}

static bool is_move_stalled(const struct svc_partition *p, struct svc_state *state)
{
	struct fsm_move_watch watch;

	if (p->moves.count == 0 || !fsm_get_move_watch(p->facts->svc->shared->reports, p->moves.items, &watch) ||
	    !watch.is_stalled)
		return false;
	state->blocker = p->moves.items->target;
	state->cause =
	    arena_printf(p->facts->arena, "its move to " STR_FMT " makes no progress", STR_ARG(state->blocker));
	return true;
}

static bool is_move_losing(const struct svc_partition *p, struct svc_state *state)
{
	if (p->moves.count == 0 || !fsm_move_is_losing(p->facts->svc->shared->reports, p->moves.items))
		return false;
	state->blocker = p->moves.items->target;
	state->cause =
	    arena_printf(p->facts->arena, "it is written faster than " STR_FMT " copies it", STR_ARG(state->blocker));
	return true;
}

/* ---- Shards ---- */

static bool is_unplaced_shard(const struct svc_partition *p, struct svc_state *state)
{
	return p->facts->topic.stateless && is_unplaced(p, state);
}

static bool is_stopped_shard(const struct svc_partition *p, struct svc_state *state)
{
	if (!p->facts->topic.stopped || p->owner.owner.len > 0)
		return false;
	state->cause = "the topic is stopped";
	return true;
}

static bool is_fenced_shard(const struct svc_partition *p, struct svc_state *state)
{
	if (!p->facts->topic.stateless || p->owner.owner.len > 0 || !fsm_is_fenced(p->facts->txn, p->facts->topic.name))
		return false;
	struct fsm_ending_shard ending;

	state->cause = "workers of a deleted topic of this name, or of an earlier cluster, may still hold leases";
	if (fsm_first_ending_shard(p->facts->txn, p->facts->topic.name, &ending) == 0) {
		state->blocker = ending.owner;
		state->cause =
		    arena_printf(p->facts->arena, STR_FMT " is still stopping a shard of a deleted topic of this name",
		                 STR_ARG(ending.owner));
	}
	return true;
}

static bool is_resting_shard(const struct svc_partition *p, struct svc_state *state)
{
	const struct svc_topic_facts *f = p->facts;

	if (!f->topic.stateless || p->owner.owner.len > 0 ||
	    fsm_get_run(f->txn, f->topic.name, p->number).state != SHARD_FAILED)
		return false;
	const struct fsm_shard_history h = fsm_get_shard_history(f->txn, f->topic.name, p->number);

	state->cause =
	    h.paused_until_ms ? blame_verdict_describe(&h.verdict, f->arena) : "it has failed, and has no worker";
	return true;
}

static bool is_failed_shard(const struct svc_partition *p, struct svc_state *state)
{
	return p->facts->topic.stateless && p->leader_fault.cause != FSM_FAULT_STARTING && has_leader_fault(p, state);
}

/* A shard that must still stop names itself, so that `why` shows all that are awaited. */
static bool find_awaited_shard(const struct svc_partition *p, struct fsm_outdated_shard *out)
{
	const struct svc_topic_facts *f = p->facts;

	return f->topic.stateless && (fsm_get_outdated_shard(f->txn, f->topic.name, p->number, out) == 0 ||
	                              fsm_first_outdated_shard(f->txn, f->topic.name, out) == 0);
}

static bool is_growing(const struct svc_partition *p, struct svc_state *state)
{
	const struct svc_topic_facts *f = p->facts;
	struct fsm_outdated_shard awaited;

	if (!find_awaited_shard(p, &awaited))
		return false;
	state->blocker = fsm_shard_owner(f->txn, f->topic.name, awaited.partition).owner;
	state->cause = arena_printf(f->arena, "the topic has grown, and waits for " STR_FMT "/%u to stop on " STR_FMT,
	                            STR_ARG(f->topic.name), awaited.partition, STR_ARG(state->blocker));
	return true;
}

static bool is_growth_stuck(const struct svc_partition *p, struct svc_state *state)
{
	struct fsm_outdated_shard awaited;

	return find_awaited_shard(p, &awaited) && svc_growth_stuck_s(p->facts->svc, &awaited) > 0 &&
	       is_growing(p, state);
}

static bool is_recalled(const struct svc_partition *p, struct svc_state *state)
{
	const struct svc_topic_facts *f = p->facts;

	if (!f->topic.stateless || !fsm_shard_is_recalled(f->txn, f->topic.name, p->number, NULL))
		return false;
	state->blocker = p->owner.owner;
	const char *reason = "it is being restarted";

	if (f->topic.stopped)
		reason = "the topic was stopped";
	else if (!fsm_worker_serves(f->txn, p->owner.owner, f->topic.name))
		reason = "that worker has lost its grant on the topic";
	state->cause =
	    arena_printf(f->arena, "it is stopping on " STR_FMT ", because %s", STR_ARG(p->owner.owner), reason);
	return true;
}

static bool is_recall_stuck(const struct svc_partition *p, struct svc_state *state)
{
	const struct svc_topic_facts *f = p->facts;

	return f->topic.stateless && svc_recall_stuck_s(f->svc, f->txn, f->topic.name, p->number) > 0 &&
	       is_recalled(p, state);
}

static bool is_handover_stuck(const struct svc_partition *p, struct svc_state *state)
{
	const struct svc_topic_facts *f = p->facts;

	if (!f->topic.stateless || p->owner.target.len == 0)
		return false;
	const uint64_t stuck_s = svc_handover_stuck_s(f->svc, f->txn, f->topic.name, p->number, p->owner.move_id);

	if (stuck_s == 0)
		return false;
	state->blocker = p->owner.owner;
	state->cause = arena_printf(f->arena, STR_FMT " was asked to release the shard %" PRIu64 " s ago",
	                            STR_ARG(p->owner.owner), stuck_s);
	return true;
}

static bool is_target_warming(const struct svc_partition *p, struct svc_state *state)
{
	const struct svc_topic_facts *f = p->facts;

	if (!f->topic.stateless || fsm_get_warmup_phase(f->txn, f->topic.name, p->number) != FSM_WARMUP_ACTIVE)
		return false;
	state->blocker = p->owner.target;
	state->cause = arena_printf(f->arena, "it is warming up on " STR_FMT, STR_ARG(p->owner.target));
	return true;
}

static bool is_handed_over(const struct svc_partition *p, struct svc_state *state)
{
	return p->facts->topic.stateless && is_moving(p, state);
}

static bool is_starting_shard(const struct svc_partition *p, struct svc_state *state)
{
	if (!p->facts->topic.stateless || p->leader_fault.cause != FSM_FAULT_STARTING)
		return false;
	state->blocker = p->owner.owner;
	state->fault = p->leader_fault;
	const bool is_warming = fsm_get_run(p->facts->txn, p->facts->topic.name, p->number).is_warming;

	state->cause = arena_printf(p->facts->arena, "it is %s on " STR_FMT, is_warming ? "warming up" : "starting",
	                            STR_ARG(p->owner.owner));
	return true;
}

static bool is_retried_shard(const struct svc_partition *p, struct svc_state *state)
{
	const struct svc_topic_facts *f = p->facts;
	struct fsm_shard_fault fault;

	if (!f->topic.stateless)
		return false;
	const struct fsm_shard_history h = fsm_get_shard_history(f->txn, f->topic.name, p->number);

	if (h.verdict.blame == BLAME_SHARD) {
		state->cause =
		    arena_printf(f->arena, "the shard is at fault: %s", blame_verdict_describe(&h.verdict, f->arena));
		return true;
	}
	if (!fsm_get_shard_fault(f->txn, f->topic.name, p->number, fsm_steady_ms(f->svc->shared->fsm), &fault))
		return false;
	state->cause = arena_printf(f->arena, "the shard failed on " STR_FMT ": " STR_FMT, STR_ARG(fault.worker),
	                            STR_ARG(fault.reason));
	return true;
}

/* ---- Followers ---- */

/* The higher the rank, the more it helps to look at that replica first. One that is still being copied needs no help.
 */
static int rank_obstacle(const struct svc_partition *p, const struct fsm_replica *r)
{
	if (r->coming)
		return 1;
	if (is_down(p, r->id))
		return r->eligible ? 4 : 3;
	return replica_fault(p, r->id).cause == FSM_FAULT_NONE ? 2 : 5;
}

/* Every row about a shortage names this replica, so that the cause and the next step agree. */
static const struct fsm_replica *find_replica_behind(const struct svc_partition *p)
{
	const struct fsm_replica *found = NULL;

	for (const struct fsm_replica *r = p->set->items; r < p->set->items + p->set->count; r++) {
		if (!r->in_sync && (!found || rank_obstacle(p, r) > rank_obstacle(p, found)))
			found = r;
	}
	return found;
}

static bool is_follower_behind(const struct svc_partition *p, struct svc_state *state)
{
	const struct fsm_replica *r = find_replica_behind(p);

	if (!r)
		return false;
	state->blocker = r->id;
	state->cause = arena_printf(p->facts->arena, "the replica on " STR_FMT " is not in sync", STR_ARG(r->id));
	return true;
}

static bool is_follower_set_aside(const struct svc_partition *p, struct svc_state *state)
{
	const struct fsm_replica *r = find_replica_behind(p);

	if (!r || is_down(p, r->id) || !fsm_withholds(&find_member(p, r->id)->observed, WITHHOLD_IN_SYNC))
		return false;
	state->blocker = r->id;
	state->cause = arena_printf(p->facts->arena, "the replica on " STR_FMT " is set aside", STR_ARG(r->id));
	return true;
}

static bool is_missing_replicas(const struct svc_partition *p, struct svc_state *state)
{
	const int64_t wanted = p->facts->options.replicas;

	if (p->set->count == 0 || (int64_t)p->set->count >= wanted)
		return false;
	state->cause = arena_printf(p->facts->arena, "it has %zu of %" PRId64 " replicas", p->set->count, wanted);
	return true;
}

static bool lacks_replicas(const struct svc_partition *p, enum fsm_health shortage, struct svc_state *state)
{
	if (!fsm_lacks_replicas(shortage, p->set, &p->facts->options))
		return false;
	if (!is_follower_behind(p, state)) {
		state->cause = arena_printf(p->facts->arena, "it has %zu of %" PRId64 " replicas", p->set->count,
		                            p->facts->options.replicas);
		return true;
	}
	const struct fsm_fault fault = replica_fault(p, state->blocker);

	if (fault.cause != FSM_FAULT_NONE)
		state->cause = describe_fault(p, state->blocker, fault);
	return true;
}

static bool is_below_min(const struct svc_partition *p, struct svc_state *state)
{
	return lacks_replicas(p, FSM_HEALTH_BELOW_MIN, state);
}

/* Restarting that broker restores writes at once, whatever a move would achieve later. */
static bool is_missing_follower_for_writes(const struct svc_partition *p, struct svc_state *state)
{
	const struct fsm_replica *r = find_replica_behind(p);

	return r && !r->coming && is_down(p, r->id) && is_below_min(p, state);
}

static bool is_under_replicated(const struct svc_partition *p, struct svc_state *state)
{
	return lacks_replicas(p, FSM_HEALTH_UNDER_REPLICATED, state);
}

/* A follower that is down is left to the rows for replicas that are not in sync. */
static bool has_follower_fault(const struct svc_partition *p, struct svc_state *state)
{
	for (size_t i = 1; i < p->set->count; i++) {
		const struct str id = p->set->items[i].id;
		const struct fsm_fault fault = replica_fault(p, id);

		if (fault.cause == FSM_FAULT_NONE || is_down(p, id))
			continue;
		state->blocker = id;
		state->fault = fault;
		state->cause = arena_printf(p->facts->arena, "the replica on " STR_FMT " cannot serve: " STR_FMT,
		                            STR_ARG(id), STR_ARG(fault.reason));
		return true;
	}
	return false;
}

static bool is_leader_unreachable(const struct svc_partition *p, struct svc_state *state)
{
	const struct svc_topic_facts *f = p->facts;

	for (size_t i = 1; i < p->set->count; i++) {
		const struct fsm_member *m = find_member(p, p->set->items[i].id);
		struct fsm_condition report;

		if (!fsm_member_is_serving(m) || !fsm_has_reported(&m->observed, REPLICA_ACCUSES) ||
		    !fsm_get_condition(f->txn, REPLICA_ACCUSES, m->id, f->topic.name, p->number, &report))
			continue;
		state->blocker = m->id;
		state->cause = arena_printf(f->arena, "the replica on " STR_FMT " cannot reach the leader: " STR_FMT,
		                            STR_ARG(m->id), STR_ARG(report.reason));
		return true;
	}
	return false;
}

/* ---- The rest ---- */

static bool has_lost_records(const struct svc_partition *p, struct svc_state *state)
{
	struct str member;

	if (!fsm_get_loss(p->facts->txn, p->facts->topic.name, p->number, &member))
		return false;
	state->cause = arena_printf(p->facts->arena,
	                            "the only complete replica, on " STR_FMT
	                            ", has lost records, and their offsets may be used again",
	                            STR_ARG(member));
	return true;
}

/* The leader has been waiting for itself, or for a broker that is in sync in this partition. */
static bool is_slow(const struct svc_partition *p, struct svc_state *state)
{
	const struct fsm_wait *wait = svc_worst_wait(p->facts->waits, p->owner.owner);

	if (!wait)
		return false;
	const struct fsm_replica *r = fsm_replicas_find(p->set, wait->cause->id);
	const bool is_awaited = r ? r->in_sync : str_eq(wait->cause->id, p->owner.owner);

	if (!is_awaited)
		return false;
	state->blocker = wait->cause->id;
	/* The wait may be that of another topic, whose name this client need not be allowed to see. */
	if (str_eq(state->blocker, p->owner.owner))
		state->cause = arena_printf(p->facts->arena, "writes to its leader " STR_FMT " take %.1f s",
		                            STR_ARG(state->blocker), (double)wait->lag_ms / 1000);
	else
		state->cause = arena_printf(p->facts->arena, "its leader waits %.1f s for " STR_FMT,
		                            (double)wait->lag_ms / 1000, STR_ARG(state->blocker));
	return true;
}

static bool is_leader_draining(const struct svc_partition *p, struct svc_state *state)
{
	if (!find_member(p, p->owner.owner)->draining)
		return false;
	state->blocker = p->owner.owner;
	state->cause = arena_printf(p->facts->arena, STR_FMT " is draining", STR_ARG(p->owner.owner));
	return true;
}

/* Narad's brokers never register, so a move that makes progress is the only sign of one beside the server. */
bool svc_leader_lacks_broker(const struct svc_partition *p)
{
	const struct fsm_member *leader = find_member(p, p->owner.owner);

	if (!fsm_member_is_serving(leader) || leader->kind != FSM_KIND_SERVER ||
	    fsm_partition_is_held(p->facts->txn, p->facts->topic.name, p->number))
		return false;
	if (p->moves.count > 0 && svc_move_status(p->facts->svc, p->facts->txn, p->moves.items).is_reported)
		return false;
	return fsm_server_is_bare(p->facts->txn, leader->id);
}

/* A cluster without any registered broker may be Narad's. */
static bool is_on_bare_server(const struct svc_partition *p, struct svc_state *state)
{
	if (find_member(p, p->owner.owner)->kind != FSM_KIND_SERVER || !fsm_has_registered_broker(p->facts->members) ||
	    !svc_leader_lacks_broker(p))
		return false;
	state->blocker = p->owner.owner;
	state->cause = arena_printf(p->facts->arena, "no broker runs beside " STR_FMT ", so it stores no records",
	                            STR_ARG(p->owner.owner));
	return true;
}

static bool is_online(const struct svc_partition *p, struct svc_state *state)
{
	(void)p;
	(void)state;
	return true;
}

/* ---- The list ---- */

static const struct {
	bool (*applies)(const struct svc_partition *p, struct svc_state *state);
	const char *name;
	enum svc_level level;
	const char *code;
} states[] = {
#define STATE(id, applies, name, level, code, explain) { applies, name, SVC_LEVEL_##level, code },
#include "service/partitions/states.def"
};

static struct svc_state find_state(const struct svc_partition *p, enum svc_state_id first)
{
	struct svc_state state = { .id = first, .cause = "" };

	assert(first <= SVC_STATE_ONLINE);
	while (!states[state.id].applies(p, &state))
		state.id++;
	state.code = states[state.id].code;
	state.condition = (struct svc_condition){ states[state.id].name, states[state.id].level, STR_LIT("") };
	if (state.condition.level != SVC_LEVEL_OK)
		state.condition.cause = str_of(state.cause);
	return state;
}

struct svc_state svc_partition_state(const struct svc_partition *p)
{
	return find_state(p, 0);
}

struct svc_state svc_explaining_state(const struct svc_partition *p, struct svc_state state)
{
	while (!state.code)
		state = find_state(p, state.id + 1);
	return state;
}
