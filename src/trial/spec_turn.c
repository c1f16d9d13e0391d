/* The module veena.spec.controller, through which lua/spec/leader.lua runs the controllers of a test cluster. */
#include <lauxlib.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "control/controllers/controllers.h"
#include "control/view/view_replicas.h"
#include "sandbox/lua_value.h"
#include "trial/spec_leader.h"
#include "trial/spec_reassign.h"
#include "trial/spec_replay.h"

/* A server plans again for what does not fit its window. A pass of a preview takes the whole plan instead. */
#define PLAN_WINDOW 2048
/* These end a turn in which the controllers keep each other busy. The next turn continues. */
#define REFUSALS_MAX 3
#define FAILOVER_TURNS_MAX 1000
#define ROUNDS_MAX 10

#define DEADLINE_KEY "veena.spec.deadline"

enum { AT_CLUSTER = 1, AT_POLICIES, AT_OPTIONS };

/* ---- The deadline ---- */

void spec_set_deadline(lua_State *L, uint64_t deadline_ms, const char *message)
{
	lua_createtable(L, 0, 2);
	lua_set_integer(L, "ms", (int64_t)deadline_ms);
	lua_set_str(L, "message", str_of(message));
	lua_setfield(L, LUA_REGISTRYINDEX, DEADLINE_KEY);
}

/* Pushes a field of the deadline, or nil. */
static LUA_JUMPS void push_deadline(lua_State *L, const char *field)
{
	if (lua_getfield(L, LUA_REGISTRYINDEX, DEADLINE_KEY) == LUA_TTABLE)
		lua_getfield(L, -1, field);
}

void spec_check_deadline(lua_State *L)
{
	const int top = lua_gettop(L);
	push_deadline(L, "ms");
	if (!lua_isnil(L, -1) && clock_mono_ms() > (uint64_t)lua_tointeger(L, -1)) {
		push_deadline(L, "message");
		lua_error(L);
	}
	lua_settop(L, top);
}

/* ---- The arguments ---- */

static LUA_JUMPS bool get_flag(lua_State *L, int table, const char *name)
{
	lua_getfield(L, table, name);
	const bool flag = lua_toboolean(L, -1);
	lua_pop(L, 1);
	return flag;
}

/* Returns the policy of a kind, or NULL. The table of policies keeps it alive. */
static LUA_JUMPS struct spec_policy *get_policy(lua_State *L, enum policy_kind kind)
{
	struct spec_policy *p = NULL;
	if (lua_getfield(L, AT_POLICIES, policy_kind_name(kind)) != LUA_TNIL &&
	    !(p = luaL_testudata(L, -1, SPEC_POLICY_TYPE)))
		luaL_error(L, "the %s policy must come from veena.policy or veena.shipped", policy_kind_name(kind));
	lua_pop(L, 1);
	return p;
}

static LUA_JUMPS void read_policies(lua_State *L, struct spec_leader *leader)
{
	struct cluster_view view = leader->cluster->view;
	for (enum policy_kind kind = 0; kind < POLICY_KIND_COUNT; kind++) {
		const struct spec_policy *p = get_policy(L, kind);
		leader->policies.trials[kind] = p ? p->set : NULL;
	}
	lua_getfield(L, AT_POLICIES, "placement");
	spec_use_placement(L, lua_gettop(L), &view);
	lua_getfield(L, AT_POLICIES, "layout");
	spec_use_layout(L, lua_gettop(L), &view);
	lua_getfield(L, AT_POLICIES, "rebalance");
	spec_use_rebalance(L, lua_gettop(L), &view);
	leader->ignores_bytes = view.ignores_bytes;
	leader->placement = view.placement;
	leader->layout = view.layout;
	leader->policies.takes_no_shortcuts = leader->cluster->takes_no_shortcuts;
	push_deadline(L, "ms");
	leader->policies.deadline_ms = (uint64_t)lua_tointeger(L, -1);
	lua_settop(L, AT_OPTIONS);
}

static LUA_JUMPS void read_options(lua_State *L, struct spec_leader *leader)
{
	const bool has_pauses = lua_getfield(L, AT_OPTIONS, "paused") == LUA_TTABLE;
	for (enum policy_kind kind = 0; kind < POLICY_KIND_COUNT; kind++)
		leader->is_paused[kind] = has_pauses && get_flag(L, AT_OPTIONS + 1, policy_kind_name(kind));
	leader->ignores_rules = get_flag(L, AT_OPTIONS, "ignores_rules");
	leader->rest.is_final &= get_flag(L, AT_OPTIONS, "has_same_policies");
	lua_getfield(L, AT_OPTIONS, "skip_s");
	leader->skipped_ms += (uint64_t)(luaL_optnumber(L, -1, 0) * 1000);
	lua_settop(L, AT_OPTIONS);
}

/* ---- Moves ---- */

static LUA_JUMPS struct fsm_moves list_moves(lua_State *L, struct spec_cluster *c)
{
	struct fsm_moves moves;
	arena_reset(&c->step);
	if (fsm_list_moves(c->view.txn, NULL, FSM_MOVES_MAX, &c->step, &moves) != 0)
		luaL_error(L, "the state could not be read");
	return moves;
}

/* A server first sees a move within a second, but this clock may jump. So a new move is timed from now. A new leader
 * also continues the timers that the cluster's description or an earlier step has set. */
static LUA_JUMPS void start_move_timers(lua_State *L, struct spec_leader *leader, bool is_new_leader)
{
	const struct cluster_view *v = &leader->cluster->view;
	const struct fsm_moves moves = list_moves(L, leader->cluster);
	for (const struct fsm_move *m = moves.items; m < moves.items + moves.count; m++) {
		struct fsm_move_watch w;
		const bool is_timed =
		    fsm_reports_get(v->reports, fsm_move_key(FSM_REPORT_MOVE_WATCH, m), &w, v->reports_ms) >= 0 &&
		    w.move == fsm_move_identity(m);
		if (!is_timed || is_new_leader)
			supervisor_set_idle(&leader->passes, v, m, is_timed ? w.idle_ms : 0);
	}
}

void spec_note_progress(struct spec_cluster *c, const struct fsm_move *m)
{
	if (c->leader)
		supervisor_set_idle(&c->leader->passes, &c->view, m, 0);
}

void spec_note_tick(struct spec_cluster *c)
{
	if (c->leader)
		c->leader->has_ticked = true;
}

static LUA_JUMPS bool awaits_handover(lua_State *L, struct spec_cluster *c)
{
	const struct fsm_moves moves = list_moves(L, c);
	for (const struct fsm_move *m = moves.items; m < moves.items + moves.count; m++)
		if (m->caught_up && move_can_progress(&c->view, m))
			return true;
	return false;
}

/* ---- The turn ---- */

static LUA_JUMPS void raise_faults(lua_State *L, const struct spec_leader *leader)
{
	for (enum policy_kind kind = 0; kind < POLICY_KIND_COUNT; kind++) {
		struct spec_policy *p = get_policy(L, kind);
		if (p)
			spec_end_call(L, p);
	}
	if (leader->policies.is_late) {
		push_deadline(L, "message");
		lua_error(L);
	}
}

/* Runs a lane until it has nothing left to do at this time. Returns true if it has changed the state. */
static LUA_JUMPS bool run_lane(lua_State *L, struct spec_leader *leader, struct passes *p)
{
	const uint64_t now_ms = spec_leader_now_ms(leader);
	bool has_changed = false;
	for (unsigned turns = 0, refusals = 0;; turns++) {
		log_mute_thread(true);
		const uint64_t next_ms = passes_turn(p, now_ms);
		log_mute_thread(false);
		const bool has_proposed = leader->proposals.len > 0;
		const size_t applied = spec_leader_commit(L, leader);
		raise_faults(L, leader);
		has_changed |= applied > 0;
		refusals += has_proposed && applied == 0;
		if ((!has_proposed && next_ms > now_ms) || refusals > REFUSALS_MAX ||
		    (p->is_failover && turns == FAILOVER_TURNS_MAX))
			return has_changed;
	}
}

/* Its replicas rejoin and leave the in-sync sets without any change of a member that would start a scan. */
static bool has_set_aside_member(const struct fsm_members *members)
{
	for (const struct fsm_member *m = members->rows; m < members->rows + members->count; m++)
		if (fsm_withholds(&m->observed, WITHHOLD_IN_SYNC))
			return true;
	return false;
}

static LUA_JUMPS void run_lanes(lua_State *L, struct spec_leader *leader, bool plans)
{
	const uint64_t now_ms = spec_leader_now_ms(leader);
	if (leader->has_ticked) {
		/* A server would have done this much while the clock jumped, and so before this look. */
		spec_leader_expire(L, leader, has_set_aside_member(leader->cluster->view.members));
		passes_look_now(&leader->failover, now_ms);
		passes_look_now(&leader->passes, now_ms);
	}
	leader->has_ticked = false;
	passes_schedule_plan(&leader->passes, now_ms, plans);
	for (int round = 0; round < ROUNDS_MAX; round++) {
		(void)run_lane(L, leader, &leader->failover);
		if (!run_lane(L, leader, &leader->passes))
			break;
	}
}

static LUA_JUMPS void push_touched(lua_State *L, const struct spec_leader *leader)
{
	const struct spec_place *all = (const void *)leader->touched.data;
	lua_newtable(L);
	for (size_t i = 0; i < leader->touched.len / sizeof(*all); i++) {
		lua_createtable(L, 0, 2);
		lua_set_str(L, "topic", all[i].topic);
		lua_set_integer(L, "partition", all[i].partition);
		lua_rawseti(L, -2, (lua_Integer)i + 1);
	}
}

/* Sets the field `copy_rates` to the limit of each broker that a rule has given one, once a plan has asked the rules.
 */
static LUA_JUMPS void set_copy_rates(lua_State *L, struct spec_leader *leader)
{
	struct copy_rates *rates = &leader->shared.copy_rates;
	const struct view_copy_rate *given = (const void *)rates->given.data;
	const int64_t setting = leader->cluster->view.settings[FSM_SETTING_MAX_COPY_RATE];
	if (!rates->is_planned)
		return;
	lua_newtable(L);
	for (size_t i = 0; i < rates->given.len / sizeof(*given); i++)
		lua_set_integer(L, given[i].member, copy_rates_get(rates, NULL, str_of(given[i].member), setting));
	lua_setfield(L, -2, "copy_rates");
}

/* controller.turn(cluster, policies, options): see veena.TurnOptions and veena.Turn. */
static LUA_JUMPS int turn(lua_State *L)
{
	struct spec_cluster *c = spec_check_cluster(L, AT_CLUSTER);
	luaL_checktype(L, AT_POLICIES, LUA_TTABLE);
	luaL_checktype(L, AT_OPTIONS, LUA_TTABLE);
	lua_settop(L, AT_OPTIONS);
	if (c->is_borrowed)
		return luaL_error(L, "cannot modify a node's live state");
	spec_poll(L);
	spec_drop_entries(c); /* of a step that was refused */
	if (!c->leader) {
		c->leader = spec_leader_new(c, PLAN_WINDOW);
		start_move_timers(L, c->leader, true);
	}
	struct spec_leader *leader = c->leader;
	spec_decisions_clear(&leader->decisions);
	buf_clear(&leader->touched);
	leader->applied_intents = leader->leader_changes = leader->passes.deferred_moves = 0;
	leader->has_repeated_plan = false;
	read_policies(L, leader);
	read_options(L, leader);
	const bool has_looked = leader->has_ticked;

	run_lanes(L, leader, get_flag(L, AT_OPTIONS, "plans"));
	start_move_timers(L, leader, false);

	lua_createtable(L, 0, 8);
	spec_decisions_push(L, &leader->decisions);
	lua_set_bool(L, "has_looked", has_looked);
	lua_set_bool(L, "is_repeated", leader->has_repeated_plan);
	lua_set_bool(L, "has_changed", leader->applied_intents + leader->leader_changes > 0);
	lua_set_integer(L, "leader_changes", (int64_t)leader->leader_changes);
	lua_set_integer(L, "deferred_moves", (int64_t)leader->passes.deferred_moves);
	lua_set_bool(L, "awaits_handover", awaits_handover(L, c));
	lua_set_bool(L, "is_examining", worklists_want_plan(&c->worklists));
	if (get_flag(L, AT_OPTIONS, "lists_touched")) {
		push_touched(L, leader);
		lua_setfield(L, -2, "touched");
		set_copy_rates(L, leader);
	}
	return 1;
}

static LUA_JUMPS int has_recovery_hold(lua_State *L)
{
	lua_pushboolean(L, view_check_restore(&spec_check_cluster(L, AT_CLUSTER)->view) != NULL);
	return 1;
}

/* controller.dismiss_workers(cluster): stopping workers give up waiting for successors. Returns true if any has. */
static LUA_JUMPS int dismiss_workers(lua_State *L)
{
	struct spec_cluster *c = spec_check_cluster(L, AT_CLUSTER);
	lua_pushboolean(L, c->is_of_workers && spec_end_stops(L, c, false));
	return 1;
}

/* controller.is_broker_down(cluster, id). The `status` of a server says nothing about the broker beside it. */
static LUA_JUMPS int is_broker_down(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	struct fsm_broker broker = { 0 };
	if (fsm_get_broker(v->txn, str_of(luaL_checkstring(L, 2)), &broker) != 0)
		return luaL_error(L, "the state could not be read");
	lua_pushboolean(L, broker.beside && broker.status != FSM_BROKER_ACTIVE);
	return 1;
}

/* controller.obeys_copy_rate(cluster, id). A member that is described without features does. */
static LUA_JUMPS int obeys_copy_rate(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const struct fsm_member *m = fsm_members_find(v->members, str_of(luaL_checkstring(L, 2)));
	lua_pushboolean(L, m && (m->features == 0 || (m->features & BROKER_COPY_RATE)));
	return 1;
}

/* controller.disable_shortcuts(cluster), in place. The clusters that follow from it take none either. */
static LUA_JUMPS int disable_shortcuts(lua_State *L)
{
	struct spec_cluster *c = spec_check_cluster(L, AT_CLUSTER);
	c->takes_no_shortcuts = true;
	c->view.surveys = NULL;
	return 0;
}

/* controller.keep_counts(cluster), in place. From now on, a partition with fewer replicas than its topic keeps its own
 * number, unless it is described as `raised`. Kafka has no number for a whole topic. */
static LUA_JUMPS int keep_counts(lua_State *L)
{
	spec_check_cluster(L, AT_CLUSTER)->view.keeps_counts = true;
	return 0;
}

/* use_placement(cluster, policy): a copy gets the active placement policy, as the leader's own view has it. The caller
 * must keep the policy for as long as it uses the cluster. */
static LUA_JUMPS int use_placement(lua_State *L)
{
	spec_use_placement(L, 2, &spec_check_cluster(L, 1)->view);
	return 0;
}

static LUA_JUMPS int open_controller(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "copy", spec_copy },
		{ "cordon", spec_cordon },
		{ "count_partitions", spec_count_partitions },
		{ "declare_features", spec_declare_features },
		{ "disable_shortcuts", disable_shortcuts },
		{ "dismiss_workers", dismiss_workers },
		{ "end_maintenance", spec_end_maintenance },
		{ "has_recovery_hold", has_recovery_hold },
		{ "is_broker_down", is_broker_down },
		{ "keep_counts", keep_counts },
		{ "label", spec_label },
		{ "list_holders", spec_list_holders },
		{ "new_tally", spec_new_tally },
		{ "next_shard_s", spec_next_shard_s },
		{ "read_shard", spec_read_shard },
		{ "read_worker", spec_read_worker },
		{ "set_shard_faults", spec_set_shard_faults },
		{ "read_tally", spec_read_tally },
		{ "update_tally", spec_update_tally },
		{ "obeys_copy_rate", obeys_copy_rate },
		{ "reassign", spec_reassign },
		{ "register_members", spec_register_members },
		{ "mark_unresponsive", spec_mark_unresponsive },
		{ "repair_params", spec_repair_params },
		{ "use_placement", use_placement },
		{ "set_load", spec_set_load },
		{ "set_shard_times", spec_set_shard_times },
		{ "submit", spec_submit },
		{ "tick", spec_tick },
		{ "turn", turn },
		{ NULL, NULL },
	};
	luaL_newlib(L, functions);
	return 1;
}

void spec_offer_controller(lua_State *L)
{
	luaL_getsubtable(L, LUA_REGISTRYINDEX, LUA_PRELOAD_TABLE);
	lua_pushcfunction(L, open_controller);
	lua_setfield(L, -2, "veena.spec.controller");
	lua_pop(L, 1);
}
