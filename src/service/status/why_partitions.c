/* Explain each state of states.def: what the policies have decided about the partition, and what happens next. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "fsm/members/bare_servers.h"
#include "fsm/members/drains.h"
#include "fsm/recovery/recovery.h"
#include "fsm/serving/losses.h"
#include "service/members/remedy.h"
#include "service/partitions/moves.h"
#include "service/status/why_internal.h"
#include "service/topics/topics.h"

static bool is_down(const struct why *y, struct str id)
{
	return !fsm_member_is_serving(fsm_members_find(y->members, id));
}

/* Does the decision explain the partition as it is now? */
static bool is_current(const struct why *y, enum policy_kind kind, const struct svc_last_word *word)
{
	/* A create asks for the placement before the partition exists, so a refusal is older than its version. */
	if (kind == POLICY_PLACEMENT && (!word->is_intent || word->code))
		return true;
	if (word->index < fsm_index_of_version(y->txn, y->o.version))
		return false;
	/* Neither a drain nor a leader's absence changes the version. */
	return kind != POLICY_FAILOVER ||
	       (word->at_ms >= y->absent_since_ms && (word->is_intent || word->leader_hash == fsm_hash(y->o.owner)));
}

static void find_current_decision(struct why *y, enum policy_kind kind)
{
	struct svc_last_word word;

	if (svc_control_last_word(kind, y->decisions, y->partition, 0, &word) && is_current(y, kind, &word)) {
		y->word = word;
		y->word_kind = kind;
	}
}

bool why_find_decision(struct why *y, enum policy_kind kind, raft_index index)
{
	const bool is_found = svc_control_last_word(kind, y->decisions, y->partition, index, &y->word);

	if (is_found)
		y->word_kind = kind;
	return is_found;
}

void why_set_next(struct why *y, enum policy_kind kind, const char *text)
{
	struct arena scratch = { 0 };
	struct control_pause p;

	if (fsm_get_pause(y->txn, kind, fsm_steady_ms(y->svc->shared->fsm), &scratch, &p) == 0)
		snprintf(y->next, sizeof(y->next),
		         "nothing: " STR_FMT " paused %s (" STR_FMT "); run `veena control resume %s` to continue",
		         STR_ARG(p.author), policy_kind_name(kind), STR_ARG(p.reason), policy_kind_name(kind));
	else
		snprintf(y->next, sizeof(y->next), "%s", text);
	arena_fini(&scratch);
}

/* Is there a member that may be given partitions? With `needs_new`, it must have no replica of this one. */
static bool has_receiver(const struct why *y, bool needs_new)
{
	for (size_t i = 0; i < y->members->count; i++) {
		const struct str id = y->members->rows[i].id;

		if (fsm_members_receiver(y->members, id) == 0 && !(needs_new && fsm_replicas_find(&y->set, id)))
			return true;
	}
	return false;
}

/* Is there a broker, or a server that would take partitions if it were alive and not cordoned? */
static bool has_possible_receiver(const struct why *y)
{
	for (size_t i = 0; i < y->members->count; i++) {
		const struct fsm_member *m = &y->members->rows[i];

		if (m->kind == FSM_KIND_BROKER || m->offers || m->registration)
			return true;
	}
	return false;
}

/* A policy that has failed as a whole, such as by exceeding its budget, has left no decision for the partition. */
static bool explain_policy_fault(struct why *y)
{
	struct svc_policy_fault faults[SVC_POLICY_FAULTS_MAX];
	const size_t count = svc_control_faults(faults);

	for (const struct svc_policy_fault *f = faults; f < faults + count; f++) {
		if (strcmp(f->kind, policy_kind_name(POLICY_LAYOUT)) != 0 &&
		    strcmp(f->kind, policy_kind_name(POLICY_PLACEMENT)) != 0)
			continue;
		snprintf(y->reason, sizeof(y->reason), "the %s policy (%s) failed: %s", f->kind, f->source, f->message);
		why_set_next(y, POLICY_PLACEMENT, "fix the policy, or roll it back; `veena policy` shows the error");
		return true;
	}
	return false;
}

void why_explain_unplaced(struct why *y)
{
	const bool any = has_receiver(y, false);

	find_current_decision(y, POLICY_PLACEMENT);
	if (!any)
		y->state.code = "no_receivers";
	else if (y->word.code)
		y->state.code = y->word.code;
	else if (explain_policy_fault(y))
		return;
	if (!any && !y->topic->stateless && !has_possible_receiver(y)) {
		snprintf(y->reason, sizeof(y->reason), "no broker has registered, and the servers take no partitions");
		why_set_next(y, POLICY_PLACEMENT, "start a broker, and the partition will be placed");
		return;
	}
	if (!any)
		snprintf(y->reason, sizeof(y->reason),
		         "no member is eligible: all are dead, draining or not placeable");
	why_set_next(y, POLICY_PLACEMENT,
	             any ? "the placement policy runs again within 10 s"
	                 : "start or uncordon a member, and the partition will be placed");
}

static bool is_server(const struct why *y, struct str id)
{
	const struct fsm_member *m = fsm_members_find(y->members, id);

	return m && m->kind == FSM_KIND_SERVER;
}

static void find_move_decision(struct why *y)
{
	const struct fsm_move *m = y->moves.items;
	const raft_index began = m->move_id ? m->move_id : y->o.version;

	y->since_ms = fsm_time_of(y->svc->shared->fsm, began);
	if (!why_find_decision(y, POLICY_REBALANCE, began))
		snprintf(y->reason, sizeof(y->reason), "the move from " STR_FMT " to " STR_FMT " is in progress",
		         STR_ARG(m->from), STR_ARG(m->target));
}

void why_explain_dead_target(struct why *y)
{
	find_move_decision(y);
	snprintf(y->reason, sizeof(y->reason), "%s", y->state.cause);
	why_set_next(y, POLICY_REBALANCE, "the rebalance aborts the move and plans another");
}

void why_explain_dead_source(struct why *y)
{
	find_move_decision(y);
	snprintf(y->next, sizeof(y->next),
	         "restart " STR_FMT "; if it is gone for good, `veena members lost` discards its data",
	         STR_ARG(y->o.owner));
}

void why_explain_stalled_move(struct why *y)
{
	find_move_decision(y);
	why_set_next(y, POLICY_REBALANCE, "the move is aborted, because it makes no progress");
}

void why_explain_losing_move(struct why *y)
{
	find_move_decision(y);
	snprintf(y->reason, sizeof(y->reason), "%s", y->state.cause);
	snprintf(y->next, sizeof(y->next),
	         "the move goes on, but cannot finish; raise the brokers' own throttle, or slow the writes");
}

/* A server's heartbeat does not show that the broker beside it runs. So until the target reports, that broker may be
 * the obstacle. */
void why_explain_move(struct why *y)
{
	const struct fsm_move *m = y->moves.items;
	const struct str to = m->target, from = m->source;

	find_move_decision(y);
	if (m->caught_up) {
		y->state.blocker = from;
		snprintf(y->next, sizeof(y->next), STR_FMT " hands over the leadership, and its replica is dropped",
		         STR_ARG(from));
		return;
	}
	if (m->kind != FSM_MOVE_OWNER || svc_move_status(y->svc, y->txn, m).is_reported ||
	    !(is_server(y, to) || is_server(y, from))) {
		snprintf(y->next, sizeof(y->next),
		         STR_FMT
		         " copies the partition, then completes the move; `veena moves list` shows the progress",
		         STR_ARG(to));
		return;
	}
	if (!is_server(y, to))
		y->state.blocker = from;
	snprintf(y->next, sizeof(y->next),
	         STR_FMT " has reported no progress copying from " STR_FMT "; " STR_FMT
	                 " is a veenad, so check that its co-located broker is running",
	         STR_ARG(to), STR_ARG(from), STR_ARG(y->state.blocker));
}

static void since_last_heard(struct why *y, struct str member)
{
	struct arena scratch = { 0 };
	struct str record;
	struct member m;

	if (fsm_get_member_record(y->txn, member, &record) == 0 &&
	    record_read_json(&member_type, record, &scratch, &m, NULL, NULL) == 0)
		y->since_ms = y->absent_since_ms = (uint64_t)m.last_heartbeat * 1000;
	arena_fini(&scratch);
}

void why_explain_dead_owner(struct why *y)
{
	const struct fsm_member *owner = fsm_members_find(y->members, y->o.owner);
	const bool copies = y->set.count > 1;

	since_last_heard(y, y->o.owner);
	find_current_decision(y, copies ? POLICY_FAILOVER : POLICY_LIVENESS);
	if (copies) {
		if (!y->word.reason[0])
			snprintf(y->reason, sizeof(y->reason), "the leader " STR_FMT " is %s", STR_ARG(y->o.owner),
			         owner && owner->alive ? "not heartbeating" : "dead");
		why_set_next(y, POLICY_FAILOVER, "another in-sync replica becomes the leader");
		return;
	}
	snprintf(y->reason, sizeof(y->reason), "the only replica is on " STR_FMT ", which is %s", STR_ARG(y->o.owner),
	         owner && owner->alive ? "not heartbeating" : "dead");
	snprintf(y->next, sizeof(y->next),
	         "restart " STR_FMT ", which has the only replica; if it is gone for good, `veena members lost " STR_FMT
	         "` recreates the partition empty",
	         STR_ARG(y->o.owner), STR_ARG(y->o.owner));
}

/* No replica is known to be complete, so the logs are compared once every replica has reported. */
static void explain_missing_log_end(struct why *y)
{
	struct fsm_log_end end;

	for (size_t i = 0; i < y->set.count && y->state.blocker.len == 0; i++) {
		if (fsm_get_log_end(y->txn, y->topic->name, fsm_topic_id(y->topic->record), y->partition, y->set.epoch,
		                    y->set.items[i].id, &end) != 0)
			y->state.blocker = y->set.items[i].id;
	}
	snprintf(y->reason, sizeof(y->reason), "no replica is known to hold every acknowledged record");
	why_set_next(y, POLICY_FAILOVER,
	             "the best log is elected once every replica has reported its log end; start or repair the member "
	             "that blocks it, or "
	             "run `veena elect --all` to choose among the live ones");
}

void why_explain_leaderless(struct why *y)
{
	find_current_decision(y, POLICY_FAILOVER);
	for (size_t i = 0; i < y->set.count && y->state.blocker.len == 0; i++) {
		if (y->set.items[i].in_sync || y->set.items[i].eligible)
			y->state.blocker = y->set.items[i].id;
	}
	if (y->state.blocker.len == 0) {
		explain_missing_log_end(y);
		return;
	}
	if (!y->word.id[0])
		snprintf(y->reason, sizeof(y->reason), "no in-sync replica is alive");
	why_set_next(
	    y, POLICY_FAILOVER,
	    "start a member with an in-sync or eligible replica; or run `veena elect` to elect another replica and "
	    "lose the newest records");
}

/* The leader sends heartbeats, or did a moment ago, but does not serve. */
void why_explain_leader_fault(struct why *y)
{
	const struct fsm_fault f = y->state.fault;

	snprintf(y->reason, sizeof(y->reason), STR_FMT " does not serve the partition: " STR_FMT, STR_ARG(y->o.owner),
	         STR_ARG(f.reason));
	if (f.cause == FSM_FAULT_STARTING) {
		snprintf(y->next, sizeof(y->next),
		         STR_FMT " finishes the takeover, or is replaced if it stops making progress",
		         STR_ARG(y->o.owner));
	} else if (y->set.count > 1) {
		find_current_decision(y, POLICY_FAILOVER);
		why_set_next(y, POLICY_FAILOVER,
		             "a complete replica without a fault takes over; if there is none, repair the leader");
	} else {
		snprintf(y->next, sizeof(y->next), "repair " STR_FMT ", which has the only replica",
		         STR_ARG(y->o.owner));
	}
}

void why_explain_follower_fault(struct why *y)
{
	snprintf(y->next, sizeof(y->next), "repair " STR_FMT " so that its replica can catch up",
	         STR_ARG(y->state.blocker));
}

void why_explain_unreachable(struct why *y)
{
	snprintf(y->next, sizeof(y->next), "check the network between " STR_FMT " and the leader",
	         STR_ARG(y->state.blocker));
}

void why_explain_wait(struct why *y)
{
	const bool is_replica = fsm_replicas_find(&y->set, y->state.blocker) != NULL;

	snprintf(y->next, sizeof(y->next),
	         "check the disk, CPU and network of " STR_FMT ", or move its partitions away%s",
	         STR_ARG(y->state.blocker),
	         is_replica ? "; a follower leaves the in-sync set once it lags by replica_stall_s" : "");
}

void why_explain_set_aside(struct why *y)
{
	snprintf(y->next, sizeof(y->next),
	         STR_FMT " rejoins when its time is up or the partition needs it; once it is repaired, run `veena "
	                 "members uncordon " STR_FMT "`",
	         STR_ARG(y->state.blocker), STR_ARG(y->state.blocker));
}

/* Adds what the liveness policy says about the member that is in the way. */
void why_add_liveness_reason(struct why *y)
{
	const struct fsm_member *m = fsm_members_find_any(y->members, y->state.blocker);

	if (!m)
		return;
	const struct liveness_record *record = &m->observed.liveness;
	const struct measure *aside = &record->measures[MEASURE_SET_ASIDE];
	const char *verdict = aside->active && fsm_member_is_serving(m)
	                          ? svc_describe_verdict(aside->rule, aside->reason, &y->svc->arena)
	                          : svc_describe_verdict(record->rule, record->reason, &y->svc->arena);

	const size_t len = strlen(y->reason);

	snprintf(y->reason + len, sizeof(y->reason) - len, "%s", verdict);
}

void why_explain_lag(struct why *y)
{
	const struct str id = y->state.blocker;

	if (is_down(y, id))
		snprintf(y->next, sizeof(y->next), "restart " STR_FMT " so that its replica can catch up", STR_ARG(id));
	else
		snprintf(y->next, sizeof(y->next), STR_FMT " catches up with the leader", STR_ARG(id));
}

void why_explain_missing_replicas(struct why *y)
{
	find_current_decision(y, POLICY_REBALANCE);
	snprintf(y->reason, sizeof(y->reason), "the partition has %zu of %" PRId64 " replicas", y->set.count,
	         y->facts->options.replicas);
	why_set_next(y, POLICY_REBALANCE,
	             has_receiver(y, true) ? "the rebalance adds a replica, if max_moves and the layout allow one"
	                                   : "start or uncordon another member, and a replica will be added");
}

/* The leader that made the decision also has the policy's own words. */
static void explain_cause(struct why *y)
{
	const unsigned kind = (unsigned)y->cause.agent - FSM_BY_POLICY;

	if (y->cause_text) {
		if (kind >= POLICY_KIND_COUNT || !why_find_decision(y, (enum policy_kind)kind, y->cause.index) ||
		    !y->word.reason[0])
			snprintf(y->reason, sizeof(y->reason), "%s", y->cause_text);
		else if (kind == POLICY_FAILOVER) /* The old leader may have recovered since. */
			snprintf(y->reason, sizeof(y->reason), "at its last change of leader: %.400s", y->word.reason);
	} else if (!why_find_decision(y, POLICY_PLACEMENT, fsm_index_of_version(y->txn, y->o.version))) {
		snprintf(y->reason, sizeof(y->reason), "the cause of its last change was not recorded");
	}
}

void why_explain_drain(struct why *y)
{
	const enum policy_kind kind = y->set.count > 1 ? POLICY_FAILOVER : POLICY_REBALANCE;
	struct fsm_drain drain;

	find_current_decision(y, kind);
	why_set_next(y, kind,
	             has_receiver(y, false) ? "the partition moves to another member, subject to max_moves"
	                                    : "the partition moves once another member accepts partitions");
	if (y->set.count <= 1 && fsm_get_drain(y->txn, y->o.owner, &drain) == 0 && drain.code.len)
		snprintf(y->reason, sizeof(y->reason), "the drain is blocked: " STR_FMT, STR_ARG(drain.message));
}

void why_explain_placed(struct why *y)
{
	struct fsm_recovery hold;

	explain_cause(y);
	if (y->o.pinned)
		snprintf(y->next, sizeof(y->next), "nothing: the partition is pinned, so the rebalance skips it");
	else if (fsm_get_recovery(y->txn, &hold) == 0 && hold.restored)
		snprintf(y->next, sizeof(y->next),
		         "no replica moves for balance, pools or goals until `veena recovery finish` lifts the hold");
	else
		why_set_next(y, POLICY_REBALANCE, "nothing, unless the rebalance finds a better place");
}

void why_explain_held(struct why *y)
{
	snprintf(y->reason, sizeof(y->reason), "the state was restored, and brokers may store a newer log");
	snprintf(y->next, sizeof(y->next), "run `veena recovery status`");
}

void why_explain_loss(struct why *y)
{
	snprintf(y->next, sizeof(y->next),
	         "copy the records from a former broker or a backup if you can, "
	         "then run `veena topics accept-loss " STR_FMT "/%" PRIu32 "`",
	         STR_ARG(y->topic->name), y->partition);
}

/* A cluster without any registered broker may be Narad's, so there the usual explanation stays too. */
void why_explain_bare_server(struct why *y)
{
	const struct str id = y->o.owner;
	const bool vacates = node_vacates_for_brokers(y->svc->shared->node, id);

	if (!fsm_has_registered_broker(y->members)) {
		if (y->state.id != SVC_STATE_ONLINE && y->state.id != SVC_STATE_REPLICAS_MISSING)
			return;
		const size_t len = strlen(y->reason);

		snprintf(y->reason + len, sizeof(y->reason) - len, "%sno broker has registered to store its records",
		         len ? "; " : "");
	} else {
		y->state.blocker = id;
		snprintf(y->reason, sizeof(y->reason),
		         "the leader " STR_FMT " is a veenad, which stores no records, and no broker runs beside it",
		         STR_ARG(id));
	}
	if (vacates)
		why_set_next(y, POLICY_PLACEMENT, "the partition is placed again on a broker, as soon as one runs");
	else
		snprintf(y->next, sizeof(y->next),
		         "start a co-located broker for " STR_FMT
		         "; or, once a broker runs elsewhere, delete the topic "
		         "with any records that it has, and create it again",
		         STR_ARG(id));
}

void why_add_remedy(struct why *y)
{
	struct str lost_on;
	const bool has_loss = fsm_get_loss(y->txn, y->topic->name, y->partition, &lost_on);
	const char *remedy =
	    svc_member_remedy(y->svc, y->txn, fsm_members_find(y->members, y->state.blocker), has_loss);

	if (remedy)
		snprintf(y->next, sizeof(y->next), "%s", remedy);
}
