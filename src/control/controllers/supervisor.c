/* Supervise moves in flight, whichever policy or operator started them.
 *
 * A move without progress for move_stall_s is aborted, and a target that is to blame is avoided for a while. A
 * replacement that has caught up is finished by transferring the leadership away from the replica that it replaces.
 *
 * That limit is for a target that has promised to report progress, or is known not to be copying. Any other gets ten
 * times as long. So that a slow copy is not restarted for ever, the limit also doubles with each attempt. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/log.h"
#include "control/controllers/controllers.h"
#include "control/view/view_replicas.h"
#include "fsm/formats.h"
#include "fsm/fsm.h"
#include "fsm/members/steps.h"
#include "fsm/serving/blame.h"
#include "fsm/serving/withheld.h"

#define HANDOVER_MS 3000 /* The rebalance policy has this long to choose a successor itself. */
#define SILENT_LIMITS 10
#define AVOID_LIMITS 5    /* A target is avoided for this multiple of move_stall_s, */
#define AVOID_DOUBLINGS 3 /* and for longer if it stalls again. */
#define ATTEMPTS_MAX 16   /* doublings of a partition's limit */
#define ATTEMPTS_FORGOTTEN_MS 3600000

/* The value of FSM_REPORT_MOVE_TARGET. Brokers may copy one partition at a time, so a move is not stalled while its
 * target makes progress with another. */
struct target_watch {
	uint64_t moves, progress_ms;
};

struct member_tally {
	struct target_watch target;
	bool is_avoided;
};

struct turn {
	struct passes *p;
	const struct cluster_view *v;
	uint64_t now_ms, stall_ms;
	uint64_t paused_ms; /* Since the last turn, no report could have reached this server for this long. */
	struct fsm_moves moves;
	struct fsm_move_watch *watches; /* one for each move; `turn` is 0 if the move is not timed */
	struct member_tally *tallies;   /* one for each member, and a last one for those that are gone */
	struct entry_builder entry;
	char alarm[FSM_MOVE_ALARM_MAX];
};

static struct member_tally *tally_of(const struct turn *t, struct str id)
{
	const struct fsm_member *m = fsm_members_find(t->v->members, id);
	return &t->tallies[m ? (size_t)(m - t->v->members->rows) : t->v->members->count];
}

static bool is_dead(const struct turn *t, struct str id)
{
	const struct fsm_member *m = fsm_members_find_any(t->v->members, id);
	return !m || !m->alive;
}

static void log_blocked(struct passes *p, const struct fsm_move *m, const char *reason)
{
	const uint64_t id = fsm_move_identity(m) + fsm_move_key(FSM_REPORT_MOVE, m).subject + m->partition;
	for (size_t i = 0; i < BLOCKED_SAID_MAX; i++) {
		if (p->blocked_said[i] == id)
			return;
	}
	p->blocked_said[p->blocked_next++ % BLOCKED_SAID_MAX] = id;
	log_error("move.blocked",
	          "topic=" STR_FMT " partition=%u from=" STR_FMT " to=" STR_FMT
	          " reason=%s; see GET /v1/cluster/moves?detail for the remedy",
	          STR_ARG(m->topic), m->partition, STR_ARG(m->from), STR_ARG(m->target), reason);
}

/* The rebalance policy decides how long to wait for a dead member. */
static void count_dead_ends(const struct turn *t)
{
	uint32_t source = 0, target = 0;
	for (const struct fsm_move *m = t->moves.items; m < t->moves.items + t->moves.count; m++) {
		const bool to_dead = is_dead(t, m->target), from_dead = !to_dead && is_dead(t, m->source);
		target += to_dead;
		source += from_dead;
		if ((to_dead || from_dead) && target + source <= BLOCKED_SAID_MAX / 2)
			log_blocked(t->p, m, to_dead ? "target_dead" : "source_dead");
	}
	atomic_store(&t->p->lane.shared->moves_source_dead, source);
	atomic_store(&t->p->lane.shared->moves_target_dead, target);
}

/* ---- timing ---- */

/* The move of a shard is not timed, since its source is no broker: it ends with the release, or with the lease. */
static bool can_progress(const struct turn *t, const struct fsm_move *m)
{
	return !is_dead(t, m->target) && !fsm_in_maintenance(fsm_members_find(t->v->members, m->target)) &&
	       fsm_member_is_serving(fsm_members_find(t->v->members, m->source));
}

static struct fsm_move_status status_of(const struct turn *t, const struct fsm_move *m)
{
	return fsm_get_move_status(t->v->txn, t->v->reports, t->v->log_ends, t->v->term, m);
}

static uint64_t earlier(uint64_t a_ms, uint64_t b_ms)
{
	return a_ms < b_ms ? a_ms : b_ms;
}

static struct fsm_report_key source_key(const struct fsm_move *m)
{
	return fsm_member_key(FSM_REPORT_STALLED_FROM, m->source);
}

static struct fsm_report_key target_stalls_key(const struct fsm_move *m)
{
	return fsm_member_key(FSM_REPORT_STALLED_TO, m->target);
}

/* Only the Raft leader hears of progress. After a short time as a follower, it goes on where it stopped. */
static void read_clock(struct turn *t)
{
	struct supervisor *s = &t->p->supervisor;
	const uint64_t paused_ms = atomic_load(&t->p->heartbeats->paused_ms);
	t->paused_ms = s->term == t->v->term ? paused_ms - s->paused_ms : t->now_ms - s->turn_ms;
	s->turn += s->term != t->v->term && t->paused_ms > t->stall_ms ? 2 : 1;
	s->term = t->v->term;
	s->turn_ms = t->now_ms;
	s->paused_ms = paused_ms;
}

static void update_watch(const struct turn *t, const struct fsm_move *m, struct fsm_move_watch *w)
{
	const struct fsm_move_status s = status_of(t, m);
	const uint64_t turn = t->p->supervisor.turn;
	const uint64_t position =
	    m->kind == FSM_MOVE_OWNER ? 2 * s.progress.copied_bytes + s.progress.frozen : s.copied_records;
	const int64_t age_ms =
	    fsm_reports_get(t->v->reports, fsm_move_key(FSM_REPORT_MOVE_WATCH, m), w, (int64_t)t->now_ms);
	if (age_ms < 0 || age_ms > ATTEMPTS_FORGOTTEN_MS)
		*w = (struct fsm_move_watch){ 0 };
	const bool is_new = w->move != fsm_move_identity(m) || w->turn + 1 != turn;
	const bool advanced = !is_new && !m->caught_up && position > 0 && position != w->position;
	w->since_ms = earlier(w->since_ms + t->paused_ms, t->now_ms);
	if (advanced) {
		tally_of(t, m->target)->target.progress_ms = t->now_ms;
		(void)fsm_reports_put(t->v->reports, source_key(m), NULL, 0, (int64_t)t->now_ms);
		(void)fsm_reports_put(t->v->reports, target_stalls_key(m), NULL, 0, (int64_t)t->now_ms);
	}
	if (is_new || advanced) {
		w->since_ms = t->now_ms;
		w->position = position;
	}
	w->move = fsm_move_identity(m);
	w->turn = turn;
	w->is_stalled = false;
}

static struct fsm_report_key target_key(const struct turn *t, size_t member)
{
	return fsm_member_key(FSM_REPORT_MOVE_TARGET, t->v->members->rows[member].id);
}

static void update_watches(const struct turn *t)
{
	for (size_t i = 0; i < t->moves.count; i++) {
		const struct fsm_move *m = &t->moves.items[i];
		const bool is_first = i == 0 || m->partition != m[-1].partition || !str_eq(m->topic, m[-1].topic);
		tally_of(t, m->target)->target.moves++;
		if (is_first && can_progress(t, m))
			update_watch(t, m, &t->watches[i]);
	}
	for (size_t i = 0; i < t->v->members->count; i++) {
		struct target_watch was, *now = &t->tallies[i].target;
		if (now->moves && !now->progress_ms &&
		    fsm_reports_get(t->v->reports, target_key(t, i), &was, (int64_t)t->now_ms) >= 0)
			now->progress_ms =
			    now->moves < was.moves ? t->now_ms : earlier(was.progress_ms + t->paused_ms, t->now_ms);
	}
}

static void store_watches(const struct turn *t)
{
	for (size_t i = 0; i < t->moves.count; i++) {
		if (t->watches[i].turn)
			(void)fsm_reports_put(t->v->reports, fsm_move_key(FSM_REPORT_MOVE_WATCH, &t->moves.items[i]),
			                      &t->watches[i], sizeof(t->watches[i]), (int64_t)t->now_ms);
	}
	for (size_t i = 0; i < t->v->members->count; i++) {
		const struct target_watch *w = &t->tallies[i].target;
		if (w->moves)
			(void)fsm_reports_put(t->v->reports, target_key(t, i), w, sizeof(*w), (int64_t)t->now_ms);
	}
}

static bool is_silence_a_stall(const struct turn *t, const struct fsm_move *m)
{
	const struct fsm_member *target = fsm_members_find(t->v->members, m->target);
	return m->caught_up || (target->features & BROKER_PROGRESS) ||
	       fsm_replica_fault(t->v->txn, target, m->topic, m->partition).cause ||
	       fsm_get_condition(t->v->txn, REPLICA_ACCUSES, m->target, m->topic, m->partition, NULL);
}

static bool is_stalled(const struct turn *t, const struct fsm_move *m, const struct fsm_move_watch *w)
{
	const uint64_t target_ms = tally_of(t, m->target)->target.progress_ms;
	const uint64_t idle_ms = t->now_ms - (target_ms > w->since_ms ? target_ms : w->since_ms);
	if (!w->turn || idle_ms < t->stall_ms)
		return false;
	return idle_ms >= t->stall_ms * (is_silence_a_stall(t, m) ? 1 : SILENT_LIMITS) << w->attempts;
}

/* ---- stalled moves ---- */

enum culprit { CULPRIT_UNKNOWN, CULPRIT_SOURCE, CULPRIT_TARGET };

/* Records the stall at one end of a move. Returns what was known before, with `has_others` updated. A stall that ended
 * long before this one began is not evidence: quick moves may have succeeded since, without being seen here. */
static struct fsm_move_stalls note_stall(const struct turn *t, const struct fsm_move_watch *w,
                                         struct fsm_report_key key, struct str peer)
{
	struct fsm_move_stalls before;
	const int64_t age_ms = fsm_reports_get(t->v->reports, key, &before, (int64_t)t->now_ms);
	if (age_ms < 0 || (uint64_t)age_ms > t->now_ms - w->since_ms + AVOID_LIMITS * t->stall_ms)
		before = (struct fsm_move_stalls){ .has_others = false };
	before.has_others |= before.peer[0] && !str_is(peer, before.peer);
	struct fsm_move_stalls after = { .has_others = before.has_others };
	snprintf(after.peer, sizeof(after.peer), STR_FMT, STR_ARG(peer));
	(void)fsm_reports_put(t->v->reports, key, &after, sizeof(after), (int64_t)t->now_ms);
	return before;
}

/* See fsm/serving/blame.h. A stall with a second peer is evidence too, so the built-in rebalance tries another target
 * next. A policy that keeps sending a drain's only copy, or a missing replica, to the same target would never get that
 * evidence, and is made to choose another. */
static enum culprit find_culprit(const struct turn *t, const struct fsm_move *m, const struct fsm_move_watch *w)
{
	const struct fsm_member *source = fsm_members_find(t->v->members, m->source);
	const struct fsm_member *target = fsm_members_find(t->v->members, m->target);
	if (m->caught_up)
		return CULPRIT_UNKNOWN;
	const struct fsm_move_stalls to = note_stall(t, w, target_stalls_key(m), m->source);
	if (fsm_is_follower_to_blame(t->v->txn, t->v->members, m->source, target, m->topic, m->partition))
		return CULPRIT_TARGET;
	if (note_stall(t, w, source_key(m), m->target).has_others || (source->observed.marks & MARK_ISOLATED) ||
	    fsm_accuses_another(t->v->txn, source, m->target))
		return CULPRIT_SOURCE;
	const bool is_needed =
	    m->kind == FSM_MOVE_OWNER ? source->draining : m->kind == FSM_MOVE_ADD || is_dead(t, m->from);
	const bool is_repeated = is_needed && w->attempts > 0 && to.peer[0];
	return to.has_others || is_repeated ? CULPRIT_TARGET : CULPRIT_UNKNOWN;
}

/* At most a third of the members are avoided, or one of two. */
static bool may_avoid_target(const struct turn *t, const struct fsm_move *m)
{
	size_t receivers = 0, avoided = 0;
	for (size_t i = 0; i < t->v->members->count; i++) {
		const bool receives = fsm_members_replica_receiver(t->v->members, t->v->members->rows[i].id) == 0;
		receivers += receives;
		avoided += receives && t->tallies[i].is_avoided;
	}
	return tally_of(t, m->target)->is_avoided || 3 * avoided + 2 <= receivers;
}

static void abort_stalled(struct turn *t, const struct fsm_move *m, struct fsm_move_watch *w)
{
	struct supervisor *s = &t->p->supervisor;
	struct member_tally *target = tally_of(t, m->target);
	struct cmd_move_cancel c = fsm_move_cancel_command(m);
	const uint64_t idle_s = (t->now_ms - w->since_ms) / 1000;
	const enum culprit culprit = find_culprit(t, m, w);
	c.avoids_target = culprit == CULPRIT_TARGET && may_avoid_target(t, m);
	c.reason = str_of(arena_printf(&t->p->lane.lv.arena, "no progress for %" PRIu64 " s", idle_s));
	entry_builder_add(&t->entry, CMD_MOVE_CANCEL, &c);
	log_warn("move.stalled", "topic=" STR_FMT " partition=%u source=" STR_FMT " to=" STR_FMT " idle_s=%" PRIu64,
	         STR_ARG(m->topic), m->partition, STR_ARG(m->source), STR_ARG(m->target), idle_s);
	atomic_fetch_add(&t->p->lane.shared->stalled_aborts, 1);
	target->is_avoided |= c.avoids_target;
	target->target.moves--; /* An abort is not progress. */
	w->attempts += w->attempts < ATTEMPTS_MAX;
	w->move = 0;
	if (c.avoids_target)
		return;
	s->alarm_until_ms = t->now_ms + AVOID_LIMITS * t->stall_ms;
	s->blames_source = culprit == CULPRIT_SOURCE;
	if (s->blames_source)
		snprintf(s->alarm, sizeof(s->alarm),
		         "the moves from " STR_FMT " made no progress and were aborted, such as " STR_FMT
		         "/%u; check that the other brokers can reach " STR_FMT,
		         STR_ARG(m->source), STR_ARG(m->topic), m->partition, STR_ARG(m->source));
	else
		snprintf(s->alarm, sizeof(s->alarm),
		         "the move of " STR_FMT "/%u from " STR_FMT " to " STR_FMT
		         " made no progress and was aborted; check both brokers and the network between them",
		         STR_ARG(m->topic), m->partition, STR_ARG(m->source), STR_ARG(m->target));
}

/* A pause is the operator's brake, so a stalled move is then only reported. */
static void handle_stalls(struct turn *t)
{
	const bool may_abort =
	    !lane_is_paused(&t->p->lane, POLICY_REBALANCE) && fsm_get_format(t->v->txn) >= FSM_FORMAT_3;
	uint32_t left = 0;
	for (size_t i = 0; i < t->moves.count; i++) {
		const struct fsm_move *m = &t->moves.items[i];
		t->watches[i].is_stalled = is_stalled(t, m, &t->watches[i]);
		if (!t->watches[i].is_stalled)
			continue;
		if (may_abort && t->entry.count < PASS_PROPOSALS_MAX) {
			abort_stalled(t, m, &t->watches[i]);
			continue;
		}
		if (left++ < BLOCKED_SAID_MAX / 2)
			log_blocked(t->p, m, "stalled");
		snprintf(t->alarm, sizeof(t->alarm),
		         "%" PRIu32 " move%s no progress, such as " STR_FMT "/%u to " STR_FMT "; see `veena moves`",
		         left, left == 1 ? " makes" : "s make", STR_ARG(m->topic), m->partition, STR_ARG(m->target));
	}
	atomic_store(&t->p->lane.shared->moves_stalled, left);
}

static void review_avoided(struct turn *t)
{
	const uint64_t steady_ms = fsm_steady_ms(node_fsm(t->p->lane.shared->node));
	for (size_t i = 0; i < t->v->members->count; i++) {
		const struct fsm_member *m = &t->v->members->rows[i];
		const struct fsm_observed *o = &m->observed;
		if (!(o->marks & MARK_AVOIDED))
			continue;
		const uint32_t doublings = o->stalls - 1 < AVOID_DOUBLINGS ? o->stalls - 1 : AVOID_DOUBLINGS;
		const uint64_t until_ms = o->stalled_ms + (AVOID_LIMITS * t->stall_ms << doublings);
		if (steady_ms >= until_ms) {
			struct fsm_observed next = *o;
			fsm_measure_set_active(&next, MEASURE_AVOID, false);
			fsm_add_withhold(&t->entry, m->id, &next, true);
			continue;
		}
		t->tallies[i].is_avoided = true;
		snprintf(t->alarm, sizeof(t->alarm),
		         "a move to " STR_FMT " made no progress and was aborted, so it is avoided for another %" PRIu64
		         " s; check that it can reach the other brokers, then run `veena members uncordon " STR_FMT "`",
		         STR_ARG(m->id), (until_ms - steady_ms + 999) / 1000, STR_ARG(m->id));
	}
}

/* ---- replacements ---- */

static bool transfer_leadership(struct turn *t, const struct fsm_move *m, const struct fsm_replicas *set, struct str to)
{
	struct arena *arena = &t->p->lane.lv.arena;
	struct plan_intent in = { .topic = m->topic, .partition = m->partition, .leader = to };
	struct entry_builder b;
	int64_t budget = 1;
	in.reason = str_of(arena_printf(arena, "the replica on " STR_FMT " has been replaced", STR_ARG(m->from)));
	if (plan_load_intent(t->v, arena, &in) != 0 || in.refused ||
	    plan_validate_replicas(t->v, &in, set, NULL, &budget))
		return false;
	entry_builder_init(&b);
	plan_add_intent(&b, &in, 0, false);
	log_info("copies.leader", "topic=" STR_FMT " partition=%u from=" STR_FMT " to=" STR_FMT " reason=\"%s\"",
	         STR_ARG(m->topic), m->partition, STR_ARG(m->from), STR_ARG(to), in.reason.p);
	return pass_propose_as(t->p, "core:moves", PASS_SUPERVISOR, &b, 0);
}

/* The policy finds only replacements that leave a surplus replica, and none while it is paused. */
static void finish_replacements(struct turn *t)
{
	if (fsm_get_format(t->v->txn) < FSM_FORMAT_3 || fsm_member_has_steps(t->v->txn, STR_LIT("")))
		return;
	for (size_t i = 0; i < t->moves.count && t->p->outstanding < PASS_PROPOSALS_MAX / 2; i++) {
		const struct fsm_move *m = &t->moves.items[i];
		struct fsm_replicas set;
		if (!m->caught_up || !t->watches[i].turn || t->now_ms - t->watches[i].since_ms < HANDOVER_MS ||
		    fsm_get_replicas(t->v->txn, m->topic, m->partition, &set) != 0)
			continue;
		bool done = transfer_leadership(t, m, &set, m->target);
		for (size_t k = 1; k < set.count && !done; k++)
			done = transfer_leadership(t, m, &set, set.items[k].id);
		if (done)
			t->watches[i].turn = 0; /* It must not be aborted as well. */
	}
}

static void publish_alarm(const struct turn *t)
{
	const struct supervisor *s = &t->p->supervisor;
	const char *text = (t->alarm[0] && !s->blames_source) || t->now_ms >= s->alarm_until_ms ? t->alarm : s->alarm;
	(void)fsm_reports_put(t->v->reports, (struct fsm_report_key){ .kind = FSM_REPORT_MOVE_ALARM }, text,
	                      text[0] ? strlen(text) + 1 : 0, (int64_t)t->now_ms);
}

void supervisor_turn(struct passes *p, uint64_t now_ms)
{
	struct lane_view *lv = &p->lane.lv;
	struct turn t = { .p = p,
		          .v = &lv->view,
		          .now_ms = now_ms,
		          .stall_ms = (uint64_t)lv->view.settings[FSM_SETTING_MOVE_STALL_S] * 1000 };
	read_clock(&t);
	if (!t.v->reports || fsm_list_moves(t.v->txn, NULL, FSM_MOVES_MAX, &lv->arena, &t.moves) != 0)
		return;
	t.watches = arena_zalloc(&lv->arena, (t.moves.count + 1) * sizeof(*t.watches));
	t.tallies = arena_zalloc(&lv->arena, (t.v->members->count + 1) * sizeof(*t.tallies));
	entry_builder_init(&t.entry);
	count_dead_ends(&t);
	review_avoided(&t);
	if (!view_check_hold(t.v)) {
		update_watches(&t);
		finish_replacements(&t);
	}
	handle_stalls(&t);
	store_watches(&t);
	publish_alarm(&t);
	if (t.entry.count > 0)
		(void)pass_propose_as(p, "core:moves", PASS_SUPERVISOR, &t.entry, 0);
	else
		entry_builder_fini(&t.entry);
	obstacles_turn(p, &t.moves);
}

void supervisor_reset(struct passes *p)
{
	memset(p->blocked_said, 0, sizeof(p->blocked_said));
	atomic_store(&p->lane.shared->moves_source_dead, 0);
	atomic_store(&p->lane.shared->moves_target_dead, 0);
	atomic_store(&p->lane.shared->moves_stalled, 0);
}
