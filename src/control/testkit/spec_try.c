/* veena.try: one call of a policy and what the core makes of its answer. */
#include <lauxlib.h>
#include <string.h>

#include "base/mem.h"
#include "control/calls/place.h"
#include "control/calls/plan.h"
#include "control/policy/policy.h"
#include "control/sandbox/lua_value.h"
#include "control/testkit/spec_internal.h"
#include "control/view/view_replicas.h"
#include "fsm/topics/topics.h"

/* The stack of spec_try; what a branch needs beyond these it pushes above. */
enum { TRY_POLICY = 1, TRY_CLUSTER, TRY_ARGS, TRY_INTENTS, TRY_REFUSED, TRY_REASON, TRY_TOP = TRY_REASON };

static LUA_JUMPS void push_new_list(lua_State *L)
{
	lua_newtable(L);
	sandbox_mark_array(L, -1);
}

/* Puts the intent on top among the intents, or with a code among the refused. */
static LUA_JUMPS void sort_in(lua_State *L, const char *code)
{
	if (code) {
		lua_createtable(L, 0, 2);
		lua_insert(L, -2);
		lua_setfield(L, -2, "intent");
		lua_set_str(L, "code", str_of(code));
	}
	const int list = code ? TRY_REFUSED : TRY_INTENTS;
	lua_rawseti(L, list, (lua_Integer)lua_rawlen(L, list) + 1);
}

/* Of the table on top; as much of it as the core takes. */
static LUA_JUMPS void set_reason(lua_State *L, int from)
{
	struct str reason;
	if (lua_type(L, from) != LUA_TSTRING)
		return;
	reason.p = lua_tolstring(L, from, &reason.len);
	if (reason.len > PLAN_REASON_MAX)
		reason.len = PLAN_REASON_MAX;
	lua_set_str(L, "reason", reason);
}

/* A policy that is asked about nothing would fail at a line of its own. */
static LUA_JUMPS void check_given(lua_State *L, bool is_given, const char *name)
{
	if (!is_given)
		luaL_error(L, "try: `%s` is missing, as in veena.try(p, c, { %s = ... })", name, name);
}

/* ---- place ---- */

static LUA_JUMPS void push_unplaced(lua_State *L, const struct cluster_view *v, struct str topic)
{
	struct fsm_topic t;
	push_new_list(L);
	if (fsm_get_topic(v->txn, topic, &t) != 0)
		luaL_error(L, "the cluster has no topic '%s'; specify partitions", topic.p);
	lua_Integer n = 0;
	for (uint32_t p = 0; p < t.partition_count; p++) {
		struct fsm_owner o;
		fsm_topic_owner(&t, p, &o);
		if (o.owner.len || o.leaderless)
			continue;
		lua_pushinteger(L, p);
		lua_rawseti(L, -2, ++n);
	}
}

/* What place() says of a partition: its own reason, or the one for all. */
static LUA_JUMPS void set_place_reason(lua_State *L, lua_Integer partition)
{
	if (lua_type(L, TRY_REASON) != LUA_TTABLE) {
		set_reason(L, TRY_REASON);
		return;
	}
	lua_rawgeti(L, TRY_REASON, partition);
	lua_insert(L, -2);
	set_reason(L, -2);
	lua_remove(L, -2);
}

static LUA_JUMPS void push_placement(lua_State *L, struct str topic, lua_Integer partition, struct str to)
{
	lua_createtable(L, 0, 5);
	lua_set_str(L, "topic", topic);
	lua_set_integer(L, "partition", partition);
	lua_set_str(L, "to", to);
	set_place_reason(L, partition);
}

static LUA_JUMPS void report_placements(lua_State *L, struct str topic, const struct place_request *q,
                                        const struct place_result *r)
{
	for (size_t i = 0; i < r->refused; i++) {
		push_placement(L, topic, r->refusals[i].partition, r->refusals[i].member);
		sort_in(L, r->refusals[i].refused);
	}
	for (size_t i = 0; i < q->count; i++) {
		if (r->owners[i].count == 0)
			continue;
		push_placement(L, topic, q->partitions[i], r->owners[i].items[0]);
		if (q->replicas > 1) {
			lua_newtable(L);
			for (size_t k = 0; k < r->owners[i].count; k++) {
				lua_push_str(L, r->owners[i].items[k]);
				lua_rawseti(L, -2, (lua_Integer)k + 1);
			}
			lua_setfield(L, -2, "replicas");
		}
		sort_in(L, NULL);
	}
}

/* The list on top as the core has it. */
static LUA_JUMPS void read_partitions(lua_State *L, struct arena *a, struct place_request *q)
{
	q->count = lua_rawlen(L, -1);
	uint32_t *partitions = arena_alloc(a, (q->count + 1) * sizeof(*partitions));
	for (size_t i = 0; i < q->count; i++) {
		lua_rawgeti(L, -1, (lua_Integer)i + 1);
		const lua_Integer p = lua_isinteger(L, -1) ? lua_tointeger(L, -1) : -1;
		if (p < 0 || p > UINT32_MAX)
			luaL_error(L, "partitions: %s is not a valid partition number", luaL_tolstring(L, -1, NULL));
		partitions[i] = (uint32_t)p;
		lua_pop(L, 1);
	}
	q->partitions = partitions;
}

struct owners_reading {
	const struct place_request *q;
	struct arena *arena;
	struct place_result result;
};

/* Arguments: what the policy returned, the reason, a struct owners_reading. */
static LUA_JUMPS int read_owners(lua_State *L)
{
	struct owners_reading *r = lua_touserdata(L, 3);
	place_read(L, 1, r->q, r->arena, &r->result);
	return 0;
}

static LUA_JUMPS void try_place(lua_State *L, struct spec_cluster *c)
{
	const int topic_at = TRY_TOP + 1, list = TRY_TOP + 2;
	struct place_request q = { .replicas = 1 };
	struct str topic;
	lua_getfield(L, TRY_ARGS, "topic");
	spec_name_to_topic(L, TRY_CLUSTER, topic_at);
	check_given(L, lua_istable(L, topic_at), "topic");
	lua_getfield(L, topic_at, "name");
	topic.p = luaL_checklstring(L, -1, &topic.len); /* kept alive by the record */
	lua_getfield(L, topic_at, "replicas");
	q.replicas = (uint32_t)luaL_optinteger(L, -1, 1);
	lua_pop(L, 2);
	if (lua_getfield(L, TRY_ARGS, "partitions") == LUA_TNIL) {
		lua_pop(L, 1);
		push_unplaced(L, &c->view, topic);
	}
	read_partitions(L, &c->arena, &q);
	struct owners_reading reading = { .q = &q, .arena = &c->arena };
	lua_pushcfunction(L, read_owners);
	lua_getfield(L, TRY_POLICY, "place");
	lua_pushvalue(L, TRY_CLUSTER);
	lua_pushvalue(L, topic_at);
	lua_pushvalue(L, list);
	lua_call(L, 3, 2);
	lua_copy(L, -1, TRY_REASON);
	lua_pushlightuserdata(L, &reading);
	if (lua_pcall(L, 3, 0, 0) != LUA_OK)
		spec_raise_answer(L);
	buf_clear(&c->json);
	lua_write_json(L, topic_at, &(struct json_writer){ .out = &c->json });
	q.topic_json = (struct str){ (const char *)c->json.data, c->json.len };
	struct allowed_batch targets = place_list_targets(&c->view, &q, &c->arena, &reading.result);
	spec_check_allowed(L, TRY_POLICY, &targets);
	place_drop_refused(&q, &targets, &reading.result);
	report_placements(L, topic, &q, &reading.result);
}

/* ---- plan ---- */

static LUA_JUMPS void push_intent(lua_State *L, const struct plan_intent *in)
{
	lua_createtable(L, 0, 5);
	lua_set_str(L, "topic", in->topic);
	lua_set_integer(L, "partition", in->partition);
	if (in->abort)
		lua_set_bool(L, "abort", true);
	if (in->to.len)
		lua_set_str(L, "to", in->to);
	if (in->from.len)
		lua_set_str(L, "from", in->from);
	if (in->leader.len)
		lua_set_str(L, "leader", in->leader);
	if (in->reason.len)
		lua_set_str(L, "reason", in->reason);
}

struct reading {
	struct arena *arena;
	struct plan_result *out;
};

/* Arguments: what the policy returned, the reason, a struct reading. */
static LUA_JUMPS int read_plan(lua_State *L)
{
	const struct reading *r = lua_touserdata(L, 3);
	plan_read(L, 1, r->arena, r->out);
	return 0;
}

static LUA_JUMPS void try_plan(lua_State *L, struct spec_cluster *c)
{
	struct cluster_view *v = &c->view;
	struct plan_result plan;
	const int placement = TRY_TOP + 1;
	lua_getfield(L, TRY_ARGS, "placement");
	v->placement = spec_placement(L, placement);
	lua_getfield(L, TRY_POLICY, "plan");
	lua_pushvalue(L, TRY_CLUSTER);
	lua_call(L, 1, 2);
	lua_pushvalue(L, -1);
	lua_replace(L, TRY_REASON);
	struct reading reading = { &c->arena, &plan };
	lua_pushcfunction(L, read_plan);
	lua_pushvalue(L, placement + 1);
	lua_pushvalue(L, placement + 2);
	lua_pushlightuserdata(L, &reading);
	if (lua_pcall(L, 3, 0, 0) != LUA_OK)
		spec_raise_answer(L);
	if (plan_validate(v, &c->arena, &plan) != 0)
		luaL_error(L, "the state could not be read");
	struct allowed_batch targets = plan_list_targets(v, &c->arena, &plan);
	spec_check_allowed(L, placement, &targets);
	for (size_t i = 0; i < plan.count; i++) {
		push_intent(L, &plan.items[i]);
		sort_in(L, targets.items[i].refused);
	}
}

/* ---- judge, finished, elect, compatible ---- */

/* "orders/3" */
static LUA_JUMPS void push_partition(lua_State *L, const struct cluster_view *v, struct str name)
{
	const char *slash = name.len ? memrchr(name.p, '/', name.len) : NULL;
	uint64_t p = 0;
	if (!slash || !u64_parse((struct str){ slash + 1, name.len - (size_t)(slash + 1 - name.p) }, &p) ||
	    p > UINT32_MAX)
		luaL_error(L, "try: invalid assignment '%s'; expected TOPIC/PARTITION", name.p);
	cluster_view_push_assignment(L, v, (struct str){ name.p, (size_t)(slash - name.p) }, (uint32_t)p);
}

/* The member or assignment of the arguments: a record, or its id, or TOPIC/PARTITION. */
static LUA_JUMPS void push_subject(lua_State *L, const struct cluster_view *v, const char *name)
{
	if (lua_getfield(L, TRY_ARGS, name) == LUA_TSTRING) {
		struct str id;
		id.p = lua_tolstring(L, -1, &id.len);
		if (strcmp(name, "assignment") == 0)
			push_partition(L, v, id);
		else
			cluster_view_push_member(L, v, id);
		if (lua_isnil(L, -1))
			luaL_error(L, "the cluster has no %s '%s'", name, id.p);
		lua_remove(L, -2);
	}
	check_given(L, lua_istable(L, -1), name);
}

static LUA_JUMPS struct str id_on(lua_State *L, int at)
{
	struct str id;
	lua_getfield(L, at, "id");
	id.p = luaL_checklstring(L, -1, &id.len);
	lua_pop(L, 1); /* kept alive by the record */
	return id;
}

static LUA_JUMPS const char *judge_dead(lua_State *L, const struct cluster_view *v, struct str id)
{
	struct verdict all = { .member = id, .yes = true };
	lua_getfield(L, TRY_TOP + 1, "silent_s");
	const double silent_s = lua_tonumber(L, -1);
	lua_pop(L, 1);
	if (silent_s < (double)v->settings[FSM_SETTING_DEAD_AFTER_S])
		return "not_watched";
	return verdict_keep_quorum(v, &all, 1) ? "no_healthy_majority" : NULL;
}

static LUA_JUMPS const char *judge_finished(const struct cluster_view *v, struct str id)
{
	struct fsm_member_extra x;
	if (fsm_get_member_extra(v->txn, id, &x) != 0 || x.counts.owned || x.counts.coming || x.counts.follows)
		return "member_holds";
	size_t left = 0;
	bool votes = false;
	for (size_t i = 0; i < v->server_count; i++) {
		votes = votes || (v->servers[i].voter && str_eq(v->servers[i].id, id));
		left += v->servers[i].voter && !str_eq(v->servers[i].id, id);
	}
	return votes && (int64_t)left < v->settings[FSM_SETTING_MIN_VOTERS] ? "below_min_voters" : NULL;
}

/* Arguments: the word, and whether it is judge's. */
static LUA_JUMPS int read_word(lua_State *L)
{
	lua_pushboolean(L, verdict_read(L, 1, lua_toboolean(L, 2) ? POLICY_LIVENESS : POLICY_DRAIN));
	return 1;
}

static LUA_JUMPS void try_member(lua_State *L, const struct cluster_view *v, bool judge)
{
	push_subject(L, v, "member");
	const struct str id = id_on(L, TRY_TOP + 1);
	lua_pushvalue(L, TRY_TOP + 1); /* stays: the id is its */
	lua_getfield(L, TRY_POLICY, judge ? "judge" : "finished");
	lua_insert(L, -2);
	lua_pushvalue(L, TRY_CLUSTER);
	lua_insert(L, -2);
	lua_call(L, 2, 2);
	lua_pushvalue(L, -1);
	lua_replace(L, TRY_REASON);
	lua_pushcfunction(L, read_word);
	lua_pushvalue(L, -3);
	lua_pushboolean(L, judge);
	if (lua_pcall(L, 2, 1, 0) != LUA_OK)
		spec_raise_answer(L);
	if (!lua_toboolean(L, -1))
		return;
	lua_createtable(L, 0, 3);
	lua_set_str(L, "member", id);
	lua_set_bool(L, judge ? "dead" : "remove", true);
	set_reason(L, TRY_REASON);
	sort_in(L, judge ? judge_dead(L, v, id) : judge_finished(v, id));
}

static LUA_JUMPS const char *judge_leader(lua_State *L, const struct cluster_view *v, struct str id)
{
	bool in_sync = false, is_replica = false;
	lua_getfield(L, TRY_TOP + 1, "replicas");
	for (lua_Integer i = 1; lua_istable(L, -1) && lua_rawgeti(L, -1, i) == LUA_TTABLE; i++) {
		if (str_eq(id_on(L, lua_gettop(L)), id)) {
			is_replica = true;
			lua_getfield(L, -1, "in_sync");
			in_sync = lua_toboolean(L, -1);
			lua_pop(L, 1);
		}
		lua_pop(L, 1);
	}
	lua_settop(L, TRY_TOP + 4);
	const struct fsm_member *m = fsm_members_find(v->members, id);
	lua_getfield(L, TRY_TOP + 1, "topic");
	struct str topic;
	topic.p = luaL_checklstring(L, -1, &topic.len);
	cluster_view_push_topic(L, v, topic);
	bool unclean = false;
	if (lua_istable(L, -1)) {
		lua_getfield(L, -1, "unclean");
		unclean = lua_toboolean(L, -1);
	}
	lua_settop(L, TRY_TOP + 4);
	if (!m || !m->alive)
		return m ? "target_not_alive" : "member_not_found";
	return !is_replica || (!in_sync && !unclean) ? "not_in_sync" : NULL;
}

/* A stored partition gets the controller's own check; a record written by hand is taken at its word. */
static LUA_JUMPS const char *check_leader(lua_State *L, const struct cluster_view *v, struct str id)
{
	struct fsm_partition p;
	const bool is_stored = lua_getfield(L, TRY_ARGS, "assignment") == LUA_TSTRING;
	lua_getfield(L, TRY_TOP + 1, "topic");
	lua_getfield(L, TRY_TOP + 1, "partition");
	const bool found =
	    is_stored && view_get_partition(v, str_of(lua_tostring(L, -2)), (uint32_t)lua_tointeger(L, -1), &p) == 0;
	lua_settop(L, TRY_TOP + 4);
	return found ? view_check_candidate(v, &p, id) : judge_leader(L, v, id);
}

static LUA_JUMPS void try_judge(lua_State *L, struct spec_cluster *c)
{
	try_member(L, &c->view, true);
}

static LUA_JUMPS void try_finished(lua_State *L, struct spec_cluster *c)
{
	try_member(L, &c->view, false);
}

static LUA_JUMPS void try_elect(lua_State *L, struct spec_cluster *c)
{
	const struct cluster_view *v = &c->view;
	push_subject(L, v, "assignment");
	lua_getfield(L, TRY_POLICY, "elect");
	lua_pushvalue(L, TRY_CLUSTER);
	lua_pushvalue(L, TRY_TOP + 1);
	lua_call(L, 2, 2);
	lua_pushvalue(L, -1);
	lua_replace(L, TRY_REASON);
	if (!lua_toboolean(L, -2))
		return;
	struct str id;
	id.p = luaL_checklstring(L, -2, &id.len);
	lua_createtable(L, 0, 4); /* TRY_TOP + 4 */
	lua_getfield(L, TRY_TOP + 1, "topic");
	lua_setfield(L, -2, "topic");
	lua_getfield(L, TRY_TOP + 1, "partition");
	lua_setfield(L, -2, "partition");
	lua_set_str(L, "leader", id);
	set_reason(L, TRY_REASON);
	sort_in(L, check_leader(L, v, id));
}

static LUA_JUMPS void try_compatible(lua_State *L, struct spec_cluster *c)
{
	(void)c; /* it is not asked about one */
	lua_getfield(L, TRY_POLICY, "compatible");
	lua_getfield(L, TRY_ARGS, "old");
	check_given(L, lua_getfield(L, TRY_ARGS, "new") != LUA_TNIL, "new");
	lua_getfield(L, TRY_ARGS, "topic");
	lua_call(L, 3, 2);
	lua_replace(L, TRY_REASON);
	if (lua_toboolean(L, -1))
		return;
	lua_createtable(L, 0, 1);
	set_reason(L, TRY_REASON);
	sort_in(L, "schema_conflict");
}

static LUA_JUMPS void try_admit(lua_State *L, struct spec_cluster *c)
{
	(void)c; /* the answer has no intents to judge */
	lua_getfield(L, TRY_POLICY, "admit");
	lua_pushvalue(L, TRY_CLUSTER);
	check_given(L, lua_getfield(L, TRY_ARGS, "request") == LUA_TTABLE, "request");
	lua_call(L, 2, 2);
	lua_replace(L, TRY_REASON);
	if (!lua_isboolean(L, -1)) {
		lua_pushfstring(L, "admit: returned a %s; expected true or false", luaL_typename(L, -1));
		spec_raise_answer(L);
	}
	if (lua_toboolean(L, -1))
		return;
	lua_createtable(L, 0, 1);
	set_reason(L, TRY_REASON);
	sort_in(L, "refused_by_policy");
}

/* ---- the whole ---- */

static LUA_JUMPS void (*const trials[])(lua_State *L, struct spec_cluster *c) = {
	[POLICY_PLACEMENT] = try_place, [POLICY_REBALANCE] = try_plan, [POLICY_LIVENESS] = try_judge,
	[POLICY_DRAIN] = try_finished,  [POLICY_FAILOVER] = try_elect, [POLICY_SCHEMA] = try_compatible,
	[POLICY_ADMISSION] = try_admit,
};
_Static_assert(ARRAY_LEN(trials) == POLICY_KIND_COUNT, "every policy kind needs a trial function");

/* The kind that the arguments name, else the first whose function the policy has; POLICY_KIND_COUNT if none fits. */
static LUA_JUMPS enum policy_kind choose(lua_State *L)
{
	enum policy_kind kind = POLICY_KIND_COUNT;
	if (lua_getfield(L, TRY_ARGS, "kind") == LUA_TSTRING && !policy_kind_find(str_of(lua_tostring(L, -1)), &kind))
		luaL_error(L, "unknown policy kind '%s'", lua_tostring(L, -1));
	lua_pop(L, 1);
	for (enum policy_kind k = 0; k < POLICY_KIND_COUNT; k++) {
		if ((kind == POLICY_KIND_COUNT || kind == k) &&
		    spec_policy_has(L, TRY_POLICY, policy_kinds[k].function))
			return k;
	}
	return POLICY_KIND_COUNT;
}

void spec_push_lines(lua_State *L, struct str text)
{
	const char *p = text.len ? text.p : "", *end = p + text.len;
	push_new_list(L);
	for (lua_Integer i = 1; p < end; i++) {
		const char *nl = memchr(p, '\n', (size_t)(end - p));
		lua_pushlstring(L, p, (size_t)((nl ? nl : end) - p));
		lua_rawseti(L, -2, i);
		p = nl ? nl + 1 : end;
	}
}

int spec_try(lua_State *L)
{
	static const char *const fields[] = { "topic", "partitions", "member", "assignment", "old",
		                              "new",   "placement",  "kind",   "request",    NULL };
	lua_settop(L, TRY_ARGS);
	if (lua_isnil(L, TRY_ARGS)) {
		lua_newtable(L);
		lua_replace(L, TRY_ARGS);
	}
	struct spec_policy *p = luaL_checkudata(L, TRY_POLICY, SPEC_POLICY_TYPE);
	struct spec_cluster *c = spec_check_cluster(L, TRY_CLUSTER);
	luaL_checktype(L, TRY_ARGS, LUA_TTABLE);
	spec_check_fields(L, TRY_ARGS, "try", fields);
	buf_clear(c->view.log);
	push_new_list(L);
	push_new_list(L);
	lua_pushnil(L);
	const enum policy_kind kind = choose(L);
	if (kind == POLICY_KIND_COUNT)
		return luaL_error(L, "%s defines no policy function", p->chunk);
	trials[kind](L, c);
	lua_createtable(L, 0, 6);
	lua_pushvalue(L, TRY_INTENTS);
	lua_setfield(L, -2, "intents");
	lua_pushvalue(L, TRY_REFUSED);
	lua_setfield(L, -2, "refused");
	lua_pushvalue(L, TRY_REASON);
	lua_setfield(L, -2, "reason");
	spec_push_warnings(L, p);
	lua_setfield(L, -2, "warnings");
	spec_push_lines(L, (struct str){ (const char *)c->view.log->data, c->view.log->len });
	lua_setfield(L, -2, "logs");
	lua_set_integer(L, "instructions", (int64_t)p->instructions);
	lua_set_integer(L, "bytes", (int64_t)p->bytes);
	return 1;
}
