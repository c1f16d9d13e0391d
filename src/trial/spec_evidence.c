/* The evidence of a test cluster. It has no brokers, so a description or a step says what they would have caused. */
#include <lauxlib.h>

#include "control/calls/measures.h"
#include "fsm/partitions/facts.h"
#include "fsm/reports/kept_out.h"
#include "sandbox/lua_value.h"
#include "trial/spec_internal.h"

#define DEFAULT_WAIT_PERIODS 0.3 /* How long writes wait for a slow member, in failover_after_s. */
#define SLOW_PARTITIONS_MAX 32
#define NUMBER_MAX 1e9

/* ---- Fields of the table on top of the stack ---- */

static LUA_JUMPS double get_number(lua_State *L, const char *name, double otherwise)
{
	const int type = lua_getfield(L, -1, name);
	const double n = lua_tonumber(L, -1);
	if (type != LUA_TNIL && !(type == LUA_TNUMBER && n >= 0 && n <= NUMBER_MAX))
		luaL_error(L, "`%s` must be a number from 0 to %d", name, (int)NUMBER_MAX);
	lua_pop(L, 1);
	return type == LUA_TNIL ? otherwise : n;
}

static LUA_JUMPS uint64_t get_ms(lua_State *L, const char *name)
{
	return (uint64_t)(get_number(L, name, 0) * 1000 + 0.5);
}

/* Turns an age into a steady time. A negative age gives 0, which stands for never. */
static uint64_t time_ago(const struct cluster_view *v, double age_s)
{
	if (age_s < 0)
		return 0;
	const uint64_t age_ms = (uint64_t)(age_s * 1000 + 0.5);
	return age_ms < v->steady_ms ? v->steady_ms - age_ms : 1;
}

static LUA_JUMPS bool get_flag(lua_State *L, const char *name)
{
	lua_getfield(L, -1, name);
	const bool flag = lua_toboolean(L, -1);
	lua_pop(L, 1);
	return flag;
}

static LUA_JUMPS struct str get_text(lua_State *L, struct spec_cluster *c, const char *name)
{
	lua_getfield(L, -1, name);
	const struct str text = lua_copy_text(L, -1, &c->arena, LIVENESS_REASON_MAX);
	lua_pop(L, 1);
	return text;
}

static LUA_JUMPS struct str get_rule(lua_State *L, struct spec_cluster *c, const char *field)
{
	const struct str rule = get_text(L, c, field);
	if (rule.len > LIVENESS_RULE_MAX)
		luaL_error(L, "the name of a rule has at most %d characters", LIVENESS_RULE_MAX);
	return rule;
}

/* Pushes a field that is a table with only these fields, if `names` is given. Pushes nothing if the field is nil. */
static LUA_JUMPS bool push_table(lua_State *L, struct spec_cluster *c, const char *name, const char *const *names)
{
	if (lua_getfield(L, -1, name) == LUA_TNIL) {
		lua_pop(L, 1);
		return false;
	}
	if (!lua_istable(L, -1))
		luaL_error(L, "`%s` must be a table", name);
	if (names)
		spec_check_record(L, c, lua_gettop(L), name, names);
	return true;
}

/* ---- What brokers cause ---- */

static void put(struct spec_cluster *c, struct fsm_report_key key, const void *value, size_t len)
{
	(void)fsm_reports_put(c->view.reports, key, value, len, c->view.reports_ms);
}

static uint64_t period_ms(const struct spec_cluster *c)
{
	return (uint64_t)c->view.settings[FSM_SETTING_FAILOVER_AFTER_S] * 1000;
}

static uint64_t lag_or_default(const struct spec_cluster *c, uint64_t lag_ms)
{
	const uint64_t default_ms = (uint64_t)(DEFAULT_WAIT_PERIODS * (double)period_ms(c));
	if (lag_ms > 0)
		return lag_ms;
	return default_ms > 1000 ? default_ms : 1000;
}

static void note_wait(struct spec_cluster *c, struct str leader, struct str replica, struct fsm_wait wait)
{
	wait.leader = leader;
	wait.replica = replica;
	wait.lag_ms = lag_or_default(c, wait.lag_ms);
	fsm_note_wait(c->view.reports, &wait, period_ms(c));
}

static void note_partition_wait(struct spec_cluster *c, struct str id, const struct fsm_partition *p,
                                struct fsm_wait wait)
{
	wait.topic = p->at.topic;
	wait.partition = (uint32_t)p->at.partition;
	wait.set = &p->set;
	note_wait(c, id, id, wait);
}

/* Finds the member's next replicated partition after `p`, or its first one if `p` is zeroed. */
static bool next_partition(const struct cluster_view *v, struct str id, struct fsm_partition *p)
{
	const struct fsm_place after = { .topic = p->at.topic, .partition = (uint32_t)p->at.partition };
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	bool found = false;
	const int rc = fsm_held_open(&it, v->txn, id, after.topic.len ? &after : NULL);
	while (rc == 0 && !found && fsm_place_next(&it, &at) == 0)
		found = fsm_get_partition(v->txn, arena_str(v->scratch, at.topic), at.partition, p) == 0 &&
		        fsm_replicas_find(&p->set, id);
	fsm_place_close(&it);
	return found;
}

/* A slow member also lags where no write waits for it. */
static void note_lag(struct spec_cluster *c, const struct fsm_member *m, uint64_t lag_ms)
{
	const struct fsm_wait lag = { .lag_ms = lag_or_default(c, lag_ms) };
	if (!fsm_withholds(&m->observed, WITHHOLD_IN_SYNC) || !fsm_wait_is_long(&lag, period_ms(c)))
		return;
	fsm_note_kept_out(
	    c->view.reports, m->id,
	    (struct fsm_kept_out){ .measure_ms = m->observed.liveness.measures[MEASURE_SET_ASIDE].since_ms,
	                           .lag_ms = lag.lag_ms,
	                           .lag_at_ms = c->view.steady_ms });
}

/* Writes wait on each of the member's partitions, which shows whose spell they continue. The evidence names the one
 * that is reported last, and that is to be the first. */
void spec_step_slow(struct spec_cluster *c, const struct cluster_view *from, struct str id, double wait_s,
                    double seconds)
{
	struct fsm_wait wait = { .lag_ms = (uint64_t)(wait_s * 1000),
		                 .first_ms = time_ago(&c->view, seconds),
		                 .last_ms = c->view.steady_ms };
	struct fsm_partition first = { 0 };
	size_t count = 0;
	for (struct fsm_partition p = { 0 }; count < SLOW_PARTITIONS_MAX && next_partition(from, id, &p);) {
		if (!p.leader.len || !fsm_replicas_find(&p.set, id)->in_sync)
			continue;
		if (count++ == 0)
			first = p;
		else
			note_partition_wait(c, id, &p, wait);
	}
	if (count > 0)
		note_partition_wait(c, id, &first, wait);
	note_lag(c, fsm_members_find(from->members, id), wait.lag_ms);
}

/* A member without a session cannot register again. Its resignations have the same effect on the partitions, and count
 * as part of the same failure. */
void spec_step_crash(lua_State *L, struct spec_cluster *c, const struct fsm_member *m)
{
	struct fsm_observed next = m->observed;
	fsm_count_failure(&next, c->view.steady_ms);
	fsm_measure_set_active(&next, MEASURE_AVOID, false);
	next.liveness.restarted_ms = next.liveness.crashed_ms = c->view.steady_ms;
	fsm_add_withhold(&c->builder, m->id, &next);
	spec_end_entry(L, c);
	for (struct fsm_partition p = { 0 }; next_partition(&c->view, m->id, &p);)
		if (fsm_replicas_complete_without(&p.set, m->id)) /* Otherwise its own log would be elected again. */
			spec_add_command(
			    L, c, CMD_REPLICA_RESIGN,
			    &(struct cmd_replica_resign){ .at = p.at, .replica = m->id, .data_lost = true });
}

void spec_step_move(struct spec_cluster *c, const struct fsm_move *m, bool is_idle, double seconds)
{
	const struct fsm_report_key key = fsm_move_key(FSM_REPORT_MOVE_WATCH, m);
	struct fsm_move_watch w = { 0 };
	if (fsm_reports_get(c->view.reports, key, &w, c->view.reports_ms) < 0 && !is_idle)
		return;
	if (w.move != fsm_move_identity(m) || (!is_idle && seconds > 0))
		w.idle_ms = 0;
	w.idle_ms += is_idle ? (uint64_t)(seconds * 1000) : 0;
	w.move = fsm_move_identity(m);
	put(c, key, &w, sizeof(w));
}

/* ---- Intents ---- */

void spec_apply_abort(lua_State *L, struct spec_cluster *c, const struct cluster_view *from, struct str topic,
                      int64_t partition)
{
	struct cluster_view v = *from;
	struct stalled_move *all;
	v.reports = c->view.reports;
	arena_reset(&c->scratch);
	const size_t count = stalled_moves_list(&v, &c->scratch, &all);
	for (size_t i = 0; i < count; i++) {
		if (!str_eq(all[i].move.topic, topic) || all[i].move.partition != partition)
			continue;
		const struct cmd_move_cancel cancel = fsm_move_cancel_command(&all[i].move);
		entry_builder_add(&c->builder, CMD_MOVE_CANCEL, &cancel);
		stalled_moves_note_abort(&v, &all[i]);
		return;
	}
	luaL_error(L, "apply: %s/%d has no stalled move", topic.p, (int)partition);
}

void spec_apply_measure(lua_State *L, struct spec_cluster *c)
{
	const struct str id = get_text(L, c, "member"), name = get_text(L, c, "measure");
	const struct fsm_member *m = fsm_members_find_any(c->view.members, id);
	enum measure_kind kind = 0;
	while (kind < MEASURE_COUNT && !str_is(name, fsm_measure_names[kind]))
		kind++;
	if (!m || kind == MEASURE_COUNT) {
		luaL_error(L, "apply: no member '%s', or no measure '%s'", id.p, name.p);
		return;
	}
	struct fsm_observed next = m->observed;
	const struct measure_request request = { get_number(L, "for_s", 0), get_text(L, c, "reason"),
		                                 get_rule(L, c, "rule"),
		                                 (uint32_t)get_number(L, "floor", SET_ASIDE_FLOOR_DEFAULT) };
	if (measures_take(&c->view, &next, kind, &request))
		fsm_add_withhold(&c->builder, id, &next);
}

/* ---- The description ---- */

/* The facts that the core derives from the other members and the partitions are accepted, and derived again. */

static LUA_JUMPS void read_measure(lua_State *L, struct spec_cluster *c, struct fsm_observed *o, enum measure_kind kind,
                                   struct fsm_kept_out *kept_out)
{
	static const char *const fields[] = { "active", "count", "age_s",  "for_s",    "lifted", "reason",
		                              "rule",   "floor", "waived", "moved_to", "trials", NULL };
	struct measure *m = &o->liveness.measures[kind];
	if (!push_table(L, c, fsm_measure_names[kind], fields))
		return;
	const bool is_active = get_flag(L, "active");
	m->count = (uint32_t)get_number(L, "count", is_active);
	m->lifted = get_flag(L, "lifted");
	m->reason = get_text(L, c, "reason");
	m->rule = get_rule(L, c, "rule");
	if (kind == MEASURE_SET_ASIDE) {
		o->liveness.floor_is_one = get_number(L, "floor", SET_ASIDE_FLOOR_DEFAULT) == 1;
		kept_out->trials = (uint64_t)get_number(L, "trials", 0);
	}
	if (kind != MEASURE_DELAY || get_ms(L, "for_s") > 0) {
		const double for_s =
		    get_number(L, "for_s", is_active ? (double)c->view.settings[FSM_SETTING_FAILOVER_AFTER_S] : 0);
		m->since_ms =
		    kind == MEASURE_DELAY && o->failures ? o->failed_ms : time_ago(&c->view, get_number(L, "age_s", 0));
		m->until_ms = m->since_ms + (uint64_t)(for_s * 1000 + 0.5);
		m->until = (int64_t)(m->until_ms / 1000);
		m->count += is_active && m->count == 0;
	}
	if (m->count == 0)
		*m = (struct measure){ 0 };
	fsm_measure_set_active(o, kind, is_active);
	lua_pop(L, 1);
}

/* Reads `slow` or `slow_link`. The waits for a link go both ways. */
static LUA_JUMPS void read_waits(lua_State *L, struct spec_cluster *c, struct str id, bool is_link)
{
	static const char *const fields[] = { "wait_s", "age_s",     "for_s", "topic",     "partition", "spell_age_s",
		                              "shared", "came_from", "peer",  "avoidable", NULL };
	if (!push_table(L, c, is_link ? "slow_link" : "slow", fields))
		return;
	const struct str peer = get_text(L, c, "peer");
	if (is_link && !peer.len)
		luaL_error(L, "slow_link needs `peer`, the id of the broker at the other end");
	struct fsm_wait wait = { .topic = get_text(L, c, "topic"),
		                 .partition = (uint32_t)get_number(L, "partition", 0) };
	wait.lag_ms = get_ms(L, "wait_s");
	wait.first_ms = time_ago(&c->view, get_number(L, "age_s", get_number(L, "for_s", 0)));
	wait.last_ms = wait.first_ms + get_ms(L, "for_s");
	wait.spell_ms = time_ago(&c->view, get_number(L, "spell_age_s", -1));
	if (wait.spell_ms == 0)
		wait.spell_ms = wait.first_ms;
	note_wait(c, peer.len ? peer : id, id, wait);
	if (is_link)
		note_wait(c, id, peer, wait);
	lua_pop(L, 1);
}

static LUA_JUMPS void read_kept_out(lua_State *L, struct spec_cluster *c, struct fsm_kept_out *out)
{
	static const char *const fields[] = { "lag_s", "lag_age_s", "keeps_up_s", NULL };
	if (!push_table(L, c, "kept_out", fields))
		return;
	out->lag_ms = get_ms(L, "lag_s");
	out->lag_at_ms = time_ago(&c->view, get_number(L, "lag_age_s", -1));
	out->keeps_up_since_ms = time_ago(&c->view, get_number(L, "keeps_up_s", -1));
	lua_pop(L, 1);
}

/* The pages of an exported view are read at different times, so its move may have ended. */
static LUA_JUMPS void read_stalled_move(lua_State *L, struct spec_cluster *c)
{
	static const char *const fields[] = { "topic",    "partition", "source", "idle_s",
		                              "attempts", "certain",   "blame",  NULL };
	struct fsm_moves moves;
	luaL_checktype(L, -1, LUA_TTABLE);
	spec_check_record(L, c, lua_gettop(L), "a stalled move", fields);
	const struct str topic = get_text(L, c, "topic"), blame = get_text(L, c, "blame");
	const uint32_t partition = (uint32_t)get_number(L, "partition", 0);
	if (fsm_list_partition_moves(c->view.txn, topic, partition, &c->arena, &moves) != 0 || moves.count == 0) {
		if (!c->ignore_unknown)
			luaL_error(L, "stalled_moves: %s/%d is not moving", topic.p, (int)partition);
		return;
	}
	const struct fsm_move_watch w = { .move = fsm_move_identity(moves.items),
		                          .idle_ms = get_ms(L, "idle_s"),
		                          .attempts = (uint64_t)get_number(L, "attempts", 0) };
	struct described_stall given = { w.move, get_flag(L, "certain"), CULPRIT_UNKNOWN };
	if (str_in_words(blame, "source target"))
		given.culprit = str_is(blame, "source") ? CULPRIT_SOURCE : CULPRIT_TARGET;
	put(c, fsm_move_key(FSM_REPORT_MOVE_WATCH, moves.items), &w, sizeof(w));
	put(c, fsm_move_key(FSM_REPORT_BLAME, moves.items), &given, sizeof(given));
}

static LUA_JUMPS void read_member(lua_State *L, struct spec_cluster *c)
{
	static const char *const fields[] = {
		"silent_s", "failures",      "failure_age_s", "restart_age_s", "crash_age_s", "accused",   "accuses",
		"slow",     "stalled_moves", "delay",         "avoid",         "demote",      "set_aside", "stopped",
		"needed",   "last_rule",     "slow_link",     "kept_out",      NULL
	};
	const struct fsm_member *m =
	    lua_istable(L, -1) ? fsm_members_find_any(c->view.members, get_text(L, c, "id")) : NULL;
	if (!m)
		return;
	const bool is_given_up =
	    m->awaits_verdict && str_is(get_text(L, c, "status"), MEMBER_DEAD) && !get_flag(L, "awaits_verdict");
	if (!push_table(L, c, "evidence", fields))
		return;
	const struct accusations accusations = { get_flag(L, "accused"), get_flag(L, "accuses") };
	struct fsm_observed o = m->observed;
	o.failures = (uint32_t)get_number(L, "failures", 0);
	o.failed_ms = o.failures ? time_ago(&c->view, get_number(L, "failure_age_s", 0)) : 0;
	o.liveness.restarted_ms = time_ago(&c->view, get_number(L, "restart_age_s", -1));
	o.liveness.crashed_ms = time_ago(&c->view, get_number(L, "crash_age_s", -1));
	o.liveness.is_given_up = is_given_up;
	o.liveness.rule = get_rule(L, c, "last_rule");
	struct fsm_kept_out kept_out = { 0 };
	for (enum measure_kind kind = 0; kind < MEASURE_COUNT; kind++)
		read_measure(L, c, &o, kind, &kept_out);
	read_kept_out(L, c, &kept_out);
	kept_out.measure_ms = o.liveness.measures[MEASURE_SET_ASIDE].since_ms;
	fsm_note_kept_out(c->view.reports, m->id, kept_out);
	fsm_add_withhold(&c->builder, m->id, &o);
	put(c, fsm_member_key(FSM_REPORT_ACCUSATIONS, m->id), &accusations, sizeof(accusations));
	read_waits(L, c, m->id, false);
	read_waits(L, c, m->id, true);
	spec_each(L, c, lua_gettop(L), "stalled_moves", read_stalled_move);
}

void spec_read_evidence(lua_State *L, struct spec_cluster *c)
{
	spec_each(L, c, 1, "members", read_member);
	spec_apply_added(L, c);
}
