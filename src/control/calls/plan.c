#include "control/calls/plan.h"

#include <lauxlib.h>
#include <math.h>
#include <string.h>

#include "control/calls/place.h"
#include "control/view/view_load.h"
#include "control/view/view_replicas.h"
#include "control/view/view_scope.h"
#include "fsm/partitions/assignments.h"
#include "fsm/partitions/facts.h"
#include "fsm/recovery/recovery.h"
#include "fsm/reports/load.h"
#include "fsm/topics/topics.h"
#include "fsm/workers/workers.h"
#include "model/records.h"
#include "sandbox/lua_value.h"

/* ---- what a policy returns ---- */

/* Field `name` of the table on top; "" when it is not there. */
static LUA_JUMPS struct str field_text(lua_State *L, struct arena *a, const char *name, size_t max)
{
	const int type = lua_getfield(L, -1, name);
	if (type != LUA_TSTRING && lua_toboolean(L, -1))
		luaL_error(L, "plan: intent field '%s' is a %s; expected a string", name, luaL_typename(L, -1));
	const struct str s = lua_copy_text(L, -1, a, max);
	lua_pop(L, 1);
	return s;
}

static LUA_JUMPS void check_fields(lua_State *L)
{
	static const char *const names[] = { "topic", "partition", "to",   "from",  "leader",
		                             "abort", "reason",    "goal", "cause", NULL };
	for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1)) {
		const char *key = lua_type(L, -2) == LUA_TSTRING ? lua_tostring(L, -2) : luaL_typename(L, -2);
		size_t i = 0;
		while (names[i] && strcmp(names[i], key) != 0)
			i++;
		if (!names[i])
			luaL_error(L, "plan: unknown intent field '%s'", key);
	}
}

/* A policy cannot claim that an operator has asked for its move. */
static LUA_JUMPS enum move_cause read_cause(lua_State *L, struct arena *a)
{
	const struct str name = field_text(L, a, "cause", LUA_NAME_READ);
	const enum move_cause cause = move_cause_parse(name);
	if (name.len > 0 && (cause == MOVE_CAUSE_UNKNOWN || cause == MOVE_CAUSE_OPERATOR))
		luaL_error(L,
		           "plan: unknown cause '%s'; expected repair, replica_count, drain, pool, full_disk, goal or "
		           "balance",
		           name.p);
	return cause;
}

static LUA_JUMPS void read_intent(lua_State *L, struct arena *a, struct plan_intent *out)
{
	if (!lua_istable(L, -1))
		luaL_error(L, "plan: an intent is a %s; expected a table", luaL_typename(L, -1));
	check_fields(L);
	*out = (struct plan_intent){ .topic = field_text(L, a, "topic", LUA_NAME_READ) };
	int is_int;
	lua_getfield(L, -1, "partition");
	out->partition = lua_tointegerx(L, -1, &is_int);
	if (out->topic.len == 0 || !is_int || lua_type(L, -1) != LUA_TNUMBER)
		luaL_error(L, "plan: an intent needs a topic and a partition");
	lua_getfield(L, -2, "abort");
	out->abort = lua_toboolean(L, -1);
	lua_pop(L, 2);
	out->to = field_text(L, a, "to", LUA_NAME_READ);
	out->from = field_text(L, a, "from", LUA_NAME_READ);
	out->leader = field_text(L, a, "leader", LUA_NAME_READ);
	out->reason = field_text(L, a, "reason", PLAN_REASON_MAX);
	out->goal = field_text(L, a, "goal", PLAN_REASON_MAX);
	out->cause = read_cause(L, a);
	if ((out->to.len + out->from.len > 0) + (out->leader.len > 0) + out->abort != 1)
		luaL_error(L, "plan: an intent needs one of 'to', 'from' (or both), 'leader' and 'abort'");
}

static LUA_JUMPS void plan_read(lua_State *L, int list, struct arena *a, struct plan_result *out)
{
	list = lua_absindex(L, list);
	if (!lua_istable(L, list))
		luaL_error(L, "plan: returned a %s; expected a list of intents", luaL_typename(L, list));
	const lua_Integer n = (lua_Integer)lua_rawlen(L, list);
	if (n > PLAN_INTENTS_MAX)
		luaL_error(L, "plan: returned %d intents; the maximum is %d", (int)n, PLAN_INTENTS_MAX);
	*out = (struct plan_result){ .items = arena_zalloc(a, ((size_t)n + 1) * sizeof(*out->items)) };
	for (lua_Integer i = 1; i <= n; i++) {
		lua_rawgeti(L, list, i);
		read_intent(L, a, &out->items[out->count++]);
		lua_pop(L, 1);
	}
	if (n == 0) {
		lua_pushnil(L);
		if (lua_next(L, list))
			luaL_error(L, "plan: returned a table that is not a list");
	}
	out->reason = lua_copy_text(L, list + 1, a, PLAN_REASON_MAX);
	out->outcome = view_read_outcome(L, list + 1, a);
}

/* ---- what the core makes of it ---- */

static bool is_planned(const struct plan_result *plan, const struct plan_intent *in)
{
	for (const struct plan_intent *p = plan->items; p < in; p++) {
		if (!p->refused && p->partition == in->partition && str_eq(p->topic, in->topic))
			return true;
	}
	return false;
}

int plan_load_intent(const struct cluster_view *v, struct arena *a, struct plan_intent *in)
{
	const char **why = &in->refused;
	struct fsm_topic t;
	struct fsm_owner o;
	struct topic record;
	int rc = fsm_get_topic(v->txn, in->topic, &t);
	rc = rc == 0 && !view_shows_topic(v, t.name, t.stateless) ? ERR_NOTFOUND : rc;
	*why = rc == ERR_NOTFOUND ? "topic_not_found" : NULL;
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	if (in->partition < 0 || in->partition >= (int64_t)t.partition_count) {
		*why = "partition_not_found";
		return 0;
	}
	rc = record_read_json(&topic_type, t.record, a, &record, NULL, NULL);
	if (rc)
		return rc;
	fsm_topic_owner(&t, (uint32_t)in->partition, &o);
	in->topic_id = record.id.p ? record.id : STR_LIT("");
	in->owner = arena_str(a, o.owner);
	in->target = arena_str(a, o.target);
	in->move_id = o.move_id;
	in->version = o.version;
	in->replicated = t.replicated;
	if (t.replicated && in->abort)
		*why = "replicated";
	else if (!t.replicated && (in->from.len || in->leader.len))
		*why = "not_replicated";
	else if (t.replicated)
		return 0;
	else if (o.owner.len == 0)
		*why = "partition_not_found";
	return 0;
}

static const char *judge_move(const struct cluster_view *v, const struct plan_intent *in, int64_t *budget)
{
	if (in->target.len > 0)
		return "move_in_flight";
	if (str_eq(in->to, in->owner))
		return "already_owner";
	const struct place_refusal *why = place_refusal(v->members, in->to);
	if (why)
		return why->code;
	if (*budget <= 0)
		return "move_budget_full";
	(*budget)--;
	return NULL;
}

static int judge_copies(const struct cluster_view *v, struct arena *a, struct plan_intent *in, int64_t *budget)
{
	struct topic_extra extra;
	struct fsm_replicas set;
	int rc = fsm_get_replicas(v->txn, in->topic, (uint32_t)in->partition, &set);
	if (rc == 0)
		rc = fsm_get_topic_extra(v->txn, in->topic, a, &extra);
	if (rc)
		return rc;
	in->epoch = set.epoch;
	in->refused = plan_validate_replicas(v, in, &set, &extra, budget);
	return 0;
}

/* Does the move restore a replica or serve a drain? The policy's name for its goal is not proof of that. */
static bool is_repair_or_drain(const struct cluster_view *v, const struct plan_intent *in)
{
	const struct fsm_member *source = fsm_members_find(v->members, in->replicated ? in->from : in->owner);
	struct fsm_replicas set;
	if (!source || !source->alive || source->draining)
		return true;
	if (!str_is(in->goal, "repair") || fsm_get_replicas(v->txn, in->topic, (uint32_t)in->partition, &set) != 0)
		return false;
	const struct fsm_replica *replaced = fsm_replicas_find(&set, in->from);
	return replaced && !replaced->in_sync;
}

/* Returns the code with which recovery or a loss of records refuses the intent, or NULL. */
static const char *check_recovery(const struct cluster_view *v, const struct plan_intent *in)
{
	const uint32_t partition = (uint32_t)in->partition;
	const char *code = view_check_rollback(v);
	if (!code && fsm_partition_is_held(v->txn, in->topic, partition))
		code = view_check_hold(v);
	if (code || in->to.len == 0)
		return code;
	const bool is_needed = is_repair_or_drain(v, in);
	code = is_needed ? NULL : view_check_restore(v);
	return code ? code : view_check_target(v, in->topic, partition, in->to, is_needed || str_is(in->goal, "pool"));
}

/* The liveness policy decides when the replicas of a stopped broker are rebuilt. A drain does not wait for that. */
static bool must_await_verdict(const struct cluster_view *v, const struct plan_intent *in)
{
	const struct fsm_member *source = in->replicated ? fsm_members_find(v->members, in->from) : NULL;
	return in->to.len > 0 && source && source->awaits_verdict && !source->draining;
}

static int plan_validate(const struct cluster_view *v, struct arena *a, struct plan_result *plan)
{
	uint64_t moves = v->scope ? v->scope->moves : 0, copying = 0;
	int rc = v->scope ? 0 : fsm_count_stored_moves(v->txn, &moves);
	if (rc == 0 && !v->scope)
		rc = fsm_count_copying(v->txn, &copying);
	if (rc)
		return rc;
	int64_t budget = v->settings[FSM_SETTING_MAX_MOVES] - (int64_t)(moves + copying);
	/* A transfer copies nothing, so it needs no move slot. But max_moves 0 stops the whole rebalance. */
	int64_t transfers = v->settings[FSM_SETTING_MAX_MOVES] > 0 ? v->settings[FSM_SETTING_MAX_TRANSFERS] : 0;
	int64_t cancelled = 0; /* Only a repair may take the slot of a copy that the same plan cancels. */
	for (size_t i = 0; i < plan->count; i++) {
		struct plan_intent *in = &plan->items[i];
		if (in->cause == MOVE_CAUSE_REPAIR) {
			budget += cancelled;
			cancelled = 0;
		}
		rc = plan_load_intent(v, a, in);
		if (rc)
			return rc;
		if (!in->refused)
			in->refused = check_recovery(v, in);
		if (in->refused)
			continue;
		if (is_planned(plan, in)) {
			in->refused = "move_in_flight";
		} else if (must_await_verdict(v, in)) {
			in->refused = "awaits_verdict";
		} else if (in->replicated) {
			rc = judge_copies(v, a, in, in->leader.len ? &transfers : &budget);
			if (rc)
				return rc;
			cancelled += in->cancels && !in->refused;
		} else if (in->abort) {
			in->refused = in->target.len ? NULL : "no_move";
			budget += in->refused == NULL;
		} else {
			in->refused = judge_move(v, in, &budget);
		}
	}
	return 0;
}

/* ---- asking ---- */

struct plan_run {
	struct cluster_view *view;
	struct arena *arena;
	struct plan_result *out;
};

static LUA_JUMPS int run_plan(lua_State *L)
{
	const struct plan_run *run = lua_touserdata(L, 1);
	policy_push_function(L, "plan");
	cluster_view_push(L, run->view);
	lua_call(L, 1, 2);
	sandbox_check_results(L, 2);
	plan_read(L, lua_gettop(L) - 1, run->arena, run->out);
	return 0;
}

typedef int policy_runner(struct policy_set *ps, const struct policy_call *call, struct sandbox_fault *fault);

static int call_plan(policy_runner *runner, struct policy_set *ps, const struct sandbox_budget *budget,
                     struct cluster_view *view, struct arena *a, struct plan_result *out, struct sandbox_fault *fault)
{
	struct plan_run run = { .view = view, .arena = a, .out = out };
	const struct policy_call call = { POLICY_REBALANCE, budget, run_plan, run.view, .arg = &run };
	const int rc = runner(ps, &call, fault);
	if (rc != 0) {
		*out = (struct plan_result){ 0 };
		return rc;
	}
	return plan_validate(view, a, out);
}

int plan_call(struct policy_set *ps, const struct sandbox_budget *budget, struct cluster_view *view, struct arena *a,
              struct plan_result *out, struct sandbox_fault *fault)
{
	return call_plan(policy_run, ps, budget, view, a, out, fault);
}

int plan_call_repairs(struct policy_set *ps, const struct sandbox_budget *budget, struct cluster_view *view,
                      struct arena *a, struct plan_result *out, struct sandbox_fault *fault)
{
	const int rc = call_plan(policy_run_repairs, ps, budget, view, a, out, fault);
	if (rc == 0 && out->outcome.queue) {
		struct move_queue *queue = arena_dup(a, out->outcome.queue, sizeof(*queue));
		queue->is_repairs_only = true;
		out->outcome.queue = queue;
	}
	if (rc != 0 || out->count > 0)
		return rc;
	/* The engine has not looked at the balance, so its reason matters only if it concerns a repair. */
	const bool is_idle = str_is(out->outcome.state, "balanced") || str_is(out->outcome.state, "limited");
	const char *reason = "held: the rebalance policy fails, so only repairs may start";
	if (is_idle)
		out->outcome.state = STR_LIT("held");
	else
		reason = arena_printf(a, "%s; " STR_FMT, reason, STR_ARG(out->reason));
	out->reason = str_of(reason);
	out->outcome.summary = STR_LIT("");
	return 0;
}

int plan_call_first_shards(struct policy_set *ps, const struct sandbox_budget *budget, struct cluster_view *view,
                           struct arena *a, struct plan_result *out, struct sandbox_fault *fault)
{
	return call_plan(policy_run_first_shards, ps, budget, view, a, out, fault);
}

void plan_check_allowed(struct policy_set *ps, const struct sandbox_budget *budget, struct cluster_view *view,
                        struct arena *a, struct plan_result *plan)
{
	struct allowed_batch b = { .view = view, .arena = a, .count = plan->count };
	b.items = arena_alloc(a, (b.count + 1) * sizeof(*b.items));
	for (size_t i = 0; i < b.count; i++) {
		const struct plan_intent *in = &plan->items[i];
		const struct view_choice choice = { in->topic, in->partition, in->to,
			                            in->replicated ? VIEW_CHOICE_REPLICA : VIEW_CHOICE_MOVE,
			                            in->replicated ? in->from : in->owner };
		b.items[i] = (struct allowed_target){ .choice = choice, .refused = in->refused };
	}
	(void)allowed_check(ps, budget, &b);
	for (size_t i = 0; i < b.count; i++)
		plan->items[i].refused = b.items[i].refused;
}

/* The reported size, or the last known one, or 0. */
static int64_t get_size(const struct cluster_view *v, const struct plan_intent *in)
{
	const uint64_t topic_key = fsm_topic_key_of(in->topic, in->topic_id);
	const struct fsm_report_key key = { FSM_REPORT_PARTITION_STATS, (uint32_t)in->partition, topic_key };
	const double most = 1e15; /* Keeps the conversion defined. */
	double bytes;
	const bool is_known = view_partition_stat(v, topic_key, (uint32_t)in->partition, STR_LIT("bytes"), &bytes) ||
	                      fsm_load_last_size(v->reports, key, &bytes);
	return is_known && bytes > 0 ? (int64_t)fmin(bytes, most) : 0;
}

void plan_note_start(const struct cluster_view *v, const struct plan_intent *in)
{
	if (in->abort)
		return;
	if (in->leader.len > 0)
		recent_add(v->recent, (struct recent_total){ .at_s = v->leader_for_s, .transfers = 1 });
	else if (in->to.len > 0)
		recent_add(v->recent, (struct recent_total){ .at_s = v->leader_for_s,
		                                             .moves = 1,
		                                             .bytes = v->scope ? 0 : get_size(v, in) });
}

void plan_add_intent(struct entry_builder *b, const struct plan_intent *in, int64_t max_moves)
{
	if (in->abort)
		entry_builder_add(b, CMD_MOVE_ABORT_IF,
		                  &(struct cmd_move_abort_if){ in->topic, in->partition, in->topic_id, in->move_id });
	else if (in->leader.len)
		fsm_add_election(b, &in->election);
	else if (in->cancels)
		entry_builder_add(b, CMD_MOVE_CANCEL,
		                  &(struct cmd_move_cancel){ .topic = in->topic,
		                                             .expect_id = in->topic_id,
		                                             .partition = in->partition,
		                                             .target = in->from,
		                                             .reason = in->reason });
	else if (in->replicated)
		entry_builder_add(b, CMD_REPLICAS_CHANGE,
		                  &(struct cmd_replicas_change){ .topic = in->topic,
		                                                 .partition = in->partition,
		                                                 .expect_id = in->topic_id,
		                                                 .expect_epoch = in->epoch,
		                                                 .add = in->to,
		                                                 .remove = in->from,
		                                                 .reason = in->reason });
	else
		entry_builder_add(b, CMD_MOVE_SET_IF,
		                  &(struct cmd_move_set_if){ .topic = in->topic,
		                                             .partition = in->partition,
		                                             .expect_id = in->topic_id,
		                                             .expected_owner = in->owner,
		                                             .target = in->to,
		                                             .max_moves = max_moves });
}
