/* veena.policy: a policy's source in a trial set. Calling its functions directly returns their raw results. */
#include "trial/spec_internal.h"

#include <lauxlib.h>
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/mem.h"
#include "codec/text.h"
#include "control/calls/liveness.h"
#include "control/policy/policy.h"
#include "control/view/view.h"
#include "fsm/topics/topics.h"
#include "sandbox/lua_value.h"
#include "sandbox/source.h"

static int policy_gc(lua_State *L)
{
	struct spec_policy *p = luaL_checkudata(L, 1, SPEC_POLICY_TYPE);
	buf_fini(&p->text);
	buf_fini(&p->trial.warnings);
	buf_fini(&p->params);
	buf_fini(&p->defaults);
	buf_fini(&p->repair_params);
	arena_fini(&p->arena);
	policy_set_free(p->set);
	return 0;
}

static struct policy_text text_of(const struct spec_policy *p)
{
	return (struct policy_text){ p->chunk,
		                     { (const char *)p->text.data, p->text.len },
		                     &p->lib,
		                     { (const char *)p->params.data, p->params.len },
		                     p->trial.text.outdated };
}

/* lib = { racks = "return ..." }: the modules that are pushed with it. */
static LUA_JUMPS void read_lib(lua_State *L, int index, struct spec_policy *p)
{
	struct str_pair *items = arena_alloc(&p->arena, POLICY_MODULES_MAX * sizeof(*items));
	size_t n = 0;
	if (lua_getfield(L, index, "lib") != LUA_TNIL) {
		luaL_checktype(L, -1, LUA_TTABLE);
		for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1)) {
			if (lua_type(L, -2) != LUA_TSTRING || lua_type(L, -1) != LUA_TSTRING || n == POLICY_MODULES_MAX)
				luaL_error(L, "lib must map at most %d module names to source strings",
				           POLICY_MODULES_MAX);
			items[n].key = lua_copy_text(L, -2, &p->arena, SIZE_MAX);
			items[n++].value = lua_copy_text(L, -1, &p->arena, SIZE_MAX);
		}
	}
	lua_pop(L, 1);
	p->lib = (struct str_map){ items, n };
}

static LUA_JUMPS void read_source_file(lua_State *L, const char *path, struct spec_policy *p)
{
	FILE *f = fopen(path, "rb");
	if (!f) {
		spec_push_function(L, "veena.spec.paths", "find_above_spec");
		lua_pushstring(L, path);
		lua_call(L, 1, 1);
		if (lua_isstring(L, -1)) {
			path = lua_copy_text(L, -1, &p->arena, SIZE_MAX).p;
			f = fopen(path, "rb");
		}
		lua_pop(L, 1);
	}
	if (!f)
		luaL_error(L, "cannot read %s", path);
	char bytes[8192];
	size_t n;
	while ((n = fread(bytes, 1, sizeof(bytes), f)) > 0)
		buf_put(&p->text, bytes, n);
	const bool failed = ferror(f) != 0;
	fclose(f);
	if (failed)
		luaL_error(L, "cannot read %s", path);
	if (!text_decode(&p->text))
		luaL_error(L, "%s " TEXT_INVALID, path);
	const char *base = strrchr(path, '/');
	snprintf(p->chunk, sizeof(p->chunk), "%.63s", base ? base + 1 : path);
	const struct str dir = base ? (struct str){ path, (size_t)(base - path) } : STR_LIT(".");
	p->lib = policy_read_lib(arena_str(&p->arena, dir).p, &p->arena);
}

/* One call of a policy's function: in the sandbox's state, with arguments taken from the spec's. */
struct spec_call {
	lua_State *from;
	int count; /* arguments in `from`, the view among them */
	struct spec_policy *policy;
	const char *function;
	struct cluster_view view; /* a copy, charged to this call's sandbox */
};

static LUA_JUMPS int call_in_sandbox(lua_State *L)
{
	struct spec_call *call = lua_touserdata(L, 1);
	policy_push_function(L, call->function);
	for (int i = 1; i <= call->count; i++) {
		if (cluster_view_at(call->from, i))
			cluster_view_push(L, &call->view);
		else
			lua_copy_value(call->from, i, L);
		if (i == 2 && strcmp(call->function, "place") == 0)
			cluster_view_offer_topic(L);
	}
	lua_call(L, call->count, 2);
	sandbox_check_results(L, 2);
	return 2;
}

static LUA_JUMPS int fault_tostring(lua_State *L)
{
	lua_getfield(L, 1, "message");
	lua_pushliteral(L, "\n");
	lua_getfield(L, 1, "traceback");
	lua_concat(L, 3);
	return 1;
}

static LUA_JUMPS void raise_fault(lua_State *L, const struct sandbox_fault *f, bool is_layouts)
{
	lua_createtable(L, 0, 3);
	if (is_layouts)
		lua_set_str(L, "policy", str_of(policy_kind_name(POLICY_LAYOUT)));
	lua_set_str(L, "kind", str_of(sandbox_fault_name(f->kind)));
	lua_set_str(L, "message", str_of(f->message));
	lua_set_str(L, "cause", f->subject ? (struct str){ f->message, f->cause_len } : str_of(f->message));
	lua_set_integer(L, "line", f->line);
	lua_set_str(L, "traceback", str_of(f->traceback));
	spec_push_lines(L, str_of(f->logs));
	lua_setfield(L, -2, "logs");
	lua_createtable(L, 0, 1);
	lua_pushcfunction(L, fault_tostring);
	lua_setfield(L, -2, "__tostring");
	lua_setmetatable(L, -2);
	lua_error(L);
}

/* A topic given by name becomes its record, as the core hands it over. */
void spec_name_to_topic(lua_State *L, int view_at, int arg)
{
	if (lua_type(L, arg) != LUA_TSTRING)
		return;
	lua_getfield(L, view_at, "topic");
	lua_pushvalue(L, view_at);
	lua_pushvalue(L, arg);
	lua_call(L, 2, 1);
	if (lua_isnil(L, -1))
		luaL_error(L, "the cluster has no topic '%s'", lua_tostring(L, arg));
	lua_replace(L, arg);
}

const struct sandbox_budget *spec_budget(enum policy_kind kind)
{
	return policy_kinds[kind].flags & POLICY_IN_REQUEST ? &sandbox_budget_request : &sandbox_budget_pass;
}

void spec_end_call(lua_State *L, struct spec_policy *p)
{
	if (p->trial.sandbox)
		sandbox_reset(p->trial.sandbox);
	p->trial.sandbox = NULL;
	if (p->trial.fault.kind == SANDBOX_OK)
		return;
	const struct sandbox_fault fault = p->trial.fault;
	p->trial.fault.kind = SANDBOX_OK;
	raise_fault(L, &fault, p->trial.layout_failed);
}

/* Runs `fn` in the policy's sandbox and pushes copies of its two results. Raises a fault as a table. */
static LUA_JUMPS void run(lua_State *L, struct spec_call *call, lua_CFunction fn)
{
	struct policy_call how = { POLICY_REBALANCE, &sandbox_budget_pass, fn, &call->view, .arg = call };
	struct sandbox_fault fault;
	for (enum policy_kind k = 0; k < POLICY_KIND_COUNT; k++) {
		if (strcmp(call->function, policy_kinds[k].function) == 0) {
			how.kind = k;
			how.budget = spec_budget(k);
		}
	}
	if (policy_run(call->policy->set, &how, &fault) == 0) {
		lua_copy_value(sandbox_lua(call->policy->trial.sandbox), -2, L);
		lua_copy_value(sandbox_lua(call->policy->trial.sandbox), -1, L);
	}
	spec_end_call(L, call->policy);
}

static LUA_JUMPS int write_defaults(lua_State *L)
{
	const struct spec_call *call = lua_touserdata(L, 1);
	(void)policy_push_optional(L, "");
	buf_clear(&call->policy->defaults);
	view_write_shared_params(L, &(struct json_writer){ .out = &call->policy->defaults });
	return 0;
}

static LUA_JUMPS struct str read_defaults(lua_State *L, struct spec_policy *p)
{
	if (!p->has_defaults) {
		run(L, &(struct spec_call){ .policy = p, .function = "" }, write_defaults);
		lua_pop(L, 2);
		p->has_defaults = true;
	}
	return (struct str){ (const char *)p->defaults.data, p->defaults.len };
}

int spec_shared_params(lua_State *L)
{
	lua_push_json(L, read_defaults(L, luaL_checkudata(L, 1, SPEC_POLICY_TYPE)));
	return 1;
}

static LUA_JUMPS int write_repair_params(lua_State *L)
{
	const struct spec_call *call = lua_touserdata(L, 1);
	(void)policy_push_optional(L, "");
	view_write_repair_params(L, &call->policy->repair_params);
	return 0;
}

int spec_repair_params(lua_State *L)
{
	struct spec_policy *p = luaL_checkudata(L, 1, SPEC_POLICY_TYPE);
	buf_clear(&p->repair_params);
	run(L, &(struct spec_call){ .policy = p, .function = "" }, write_repair_params);
	lua_pushstring(L, p->repair_params.len > 0 ? buf_cstr(&p->repair_params) : NULL);
	return 1;
}

void spec_use_placement(lua_State *L, int policy, struct cluster_view *view)
{
	view->placement = (struct view_policy){ 0 };
	if (lua_isnil(L, policy))
		return;
	struct spec_policy *p = luaL_checkudata(L, policy, SPEC_POLICY_TYPE);
	const struct policy_text t = text_of(p);
	if (spec_policy_has(L, policy, "allowed"))
		view->placement = policy_for_view(&t);
	view->placement.params = t.params;
	view->placement.defaults = policy_shares_params(&t) ? read_defaults(L, p) : STR_LIT("");
	fsm_fleet_inherit(&view->fleet, view->placement.defaults, t.params);
}

static LUA_JUMPS int read_ignores_bytes(lua_State *L)
{
	const struct spec_call *call = lua_touserdata(L, 1);
	(void)policy_push_optional(L, "");
	call->policy->ignores_bytes = !view_balances_bytes(L);
	return 0;
}

void spec_use_rebalance(lua_State *L, int policy, struct cluster_view *view)
{
	view->ignores_bytes = false;
	if (lua_isnil(L, policy))
		return;
	struct spec_policy *p = luaL_checkudata(L, policy, SPEC_POLICY_TYPE);
	if (!p->has_ignores_bytes) {
		p->has_ignores_bytes = true;
		struct spec_call call = { .policy = p, .function = "" };
		const struct policy_call how = { POLICY_REBALANCE, &sandbox_budget_pass, read_ignores_bytes, &call.view,
			                         .arg = &call };
		struct sandbox_fault fault;
		if (policy_run(p->set, &how, &fault) != 0)
			p->trial.fault.kind = SANDBOX_OK; /* A policy that does not load fails in its own turn. */
		spec_end_call(L, p);
	}
	view->ignores_bytes = p->ignores_bytes;
}

void spec_use_layout(lua_State *L, int policy, struct cluster_view *view)
{
	view->layout = (struct view_policy){ 0 };
	if (lua_isnil(L, policy))
		return;
	const struct spec_policy *p = luaL_checkudata(L, policy, SPEC_POLICY_TYPE);
	const struct policy_text t = text_of(p);
	if (t.params.len == 0 && str_eq(t.text, policy_shipped(POLICY_LAYOUT)))
		return;
	view->layout = policy_for_view(&t);
	view->layout.tolerates_errors = p->tolerates_errors;
}

/* Upvalues: policy, name of the function. Arguments: the function's, which begin with a cluster for all but one. */
static LUA_JUMPS int policy_function(lua_State *L)
{
	struct spec_call call = {
		.from = L,
		.count = lua_gettop(L),
		.policy = luaL_checkudata(L, lua_upvalueindex(1), SPEC_POLICY_TYPE),
		.function = lua_tostring(L, lua_upvalueindex(2)),
	};
	struct cluster_view *view = call.count ? cluster_view_at(L, 1) : NULL;
	if (view)
		call.view = *view;
	else if (strcmp(call.function, "compatible") != 0)
		return luaL_error(L, "the first argument must be a cluster from veena.cluster{...}");
	if (strcmp(call.function, "place") == 0 && call.count >= 2) {
		spec_name_to_topic(L, 1, 2);
		spec_use_placement(L, lua_upvalueindex(1), &call.view);
	}
	if (strcmp(call.function, "admit") == 0 && lua_istable(L, 2)) {
		spec_push_function(L, "veena.spec.requests", "complete");
		lua_pushvalue(L, 1);
		lua_pushvalue(L, 2);
		lua_call(L, 2, 1);
		lua_replace(L, 2);
	}
	run(L, &call, call_in_sandbox);
	return 2;
}

/* p.place and the like are made on demand, so that a policy may have any of the contract's functions. */
static LUA_JUMPS int policy_index(lua_State *L)
{
	luaL_checkudata(L, 1, SPEC_POLICY_TYPE);
	luaL_checkstring(L, 2);
	lua_pushvalue(L, 1);
	lua_pushvalue(L, 2);
	lua_pushcclosure(L, policy_function, 2);
	return 1;
}

static void finish_loading(struct spec_policy *p)
{
	p->trial.text = text_of(p);
	p->trial.tolerates_errors = p->tolerates_errors;
	p->trial.text.outdated = policy_explain_outdated(&p->trial.text, NULL, &p->arena);
	p->set = policy_set_new_trial(&p->trial);
}

int spec_policy_new(lua_State *L)
{
	lua_settop(L, 2);
	struct spec_policy *p = lua_newuserdatauv(L, sizeof(*p), 1);
	*p = (struct spec_policy){ .chunk = "policy" };
	if (luaL_newmetatable(L, SPEC_POLICY_TYPE)) {
		lua_pushcfunction(L, policy_gc);
		lua_setfield(L, -2, "__gc");
		lua_pushcfunction(L, policy_index);
		lua_setfield(L, -2, "__index");
	}
	lua_setmetatable(L, -2);
	if (lua_isnil(L, 2) && lua_istable(L, 1)) {
		lua_getfield(L, 1, "params");
		lua_replace(L, 2);
	}
	if (!lua_isnil(L, 2)) {
		luaL_checktype(L, 2, LUA_TTABLE);
		lua_write_json(L, 2, &(struct json_writer){ .out = &p->params });
	}
	if (lua_type(L, 1) == LUA_TSTRING) {
		read_source_file(L, lua_tostring(L, 1), p);
		finish_loading(p);
		return 1;
	}
	luaL_checktype(L, 1, LUA_TTABLE);
	static const char *const fields[] = { "source", "name", "lib", "params", "tolerates_errors", NULL };
	spec_check_fields(L, 1, "a policy", fields);
	lua_getfield(L, 1, "name");
	snprintf(p->chunk, sizeof(p->chunk), "%.63s", luaL_optstring(L, -1, "policy"));
	lua_getfield(L, 1, "source");
	size_t len;
	const char *text = luaL_checklstring(L, -1, &len);
	buf_put(&p->text, text, len);
	lua_getfield(L, 1, "tolerates_errors");
	p->tolerates_errors = lua_toboolean(L, -1);
	lua_pop(L, 3);
	read_lib(L, 1, p);
	finish_loading(p);
	return 1;
}

/* ---- what its table holds ---- */

static LUA_JUMPS int push_fields(lua_State *L)
{
	(void)policy_push_optional(L, "");
	cluster_view_push_policy(L);
	lua_newtable(L);
	for (lua_pushnil(L); lua_next(L, -3); lua_pop(L, 1)) {
		if (lua_type(L, -2) != LUA_TSTRING || !lua_isfunction(L, -1))
			continue;
		lua_pushvalue(L, -2);
		lua_pushboolean(L, 1);
		lua_rawset(L, -5);
	}
	if (cluster_view_has_liveness_policy(L))
		liveness_describe_policy(L);
	lua_pushliteral(L, "check");
	lua_pushvalue(L, -1);
	lua_rawget(L, -4);
	lua_rawset(L, -3);
	return 1;
}

/* veena.fields(policy): `true` by the name of each of its functions, and `check`, what it says of itself to the
 * checker. A liveness policy has more; see `describe` in policies/engine/liveness/liveness.lua. Kept, since the text
 * does not change. */
int spec_fields(lua_State *L)
{
	struct spec_policy *p = luaL_checkudata(L, 1, SPEC_POLICY_TYPE);
	lua_settop(L, 1);
	if (lua_getiuservalue(L, 1, 1) == LUA_TTABLE)
		return 1;
	run(L, &(struct spec_call){ .policy = p, .function = "" }, push_fields);
	lua_pop(L, 1);
	lua_pushvalue(L, -1);
	lua_setiuservalue(L, 1, 1);
	return 1;
}

bool spec_policy_has(lua_State *L, int policy, const char *function)
{
	policy = lua_absindex(L, policy);
	lua_pushcfunction(L, spec_fields);
	lua_pushvalue(L, policy);
	lua_call(L, 1, 1);
	lua_getfield(L, -1, function);
	const bool has = lua_toboolean(L, -1);
	lua_pop(L, 2);
	return has;
}

int spec_functions(lua_State *L)
{
	const struct spec_policy *p = luaL_checkudata(L, 1, SPEC_POLICY_TYPE);
	const char *name = luaL_checkstring(L, 2);
	if (spec_policy_has(L, 1, name))
		return 0;
	struct sandbox_fault f = { .kind = SANDBOX_FAULT_LOAD };
	snprintf(f.message, sizeof(f.message), "%s: the returned table has no %s '%.32s'", p->chunk,
	         policy_field_type(name), name);
	raise_fault(L, &f, false);
	return 0;
}

static LUA_JUMPS int push_params(lua_State *L)
{
	(void)policy_push_optional(L, "");
	cluster_view_push_params(L);
	return 1;
}

int spec_params(lua_State *L)
{
	run(L, &(struct spec_call){ .policy = luaL_checkudata(L, 1, SPEC_POLICY_TYPE), .function = "" }, push_params);
	lua_pop(L, 1);
	return 1;
}

void spec_set_warnings(lua_State *L, const struct spec_policy *p)
{
	spec_push_lines(L, STR_LIT(""));
	lua_setfield(L, -2, "warnings");
	if (p->trial.warnings.len == 0)
		return;
	spec_push_function(L, "veena.spec.warnings", "write_lines");
	lua_pushvalue(L, -2);
	spec_push_lines(L, (struct str){ (const char *)p->trial.warnings.data, p->trial.warnings.len });
	lua_call(L, 2, 0);
}

int spec_required_modules(lua_State *L)
{
	struct str rest, name;
	bool is_required;
	rest.p = luaL_checklstring(L, 1, &rest.len);
	const char *counted = rest.p;
	lua_Integer line = 1, count = 0;
	lua_newtable(L);
	while (source_next_string(&rest, &name, &is_required)) {
		if (!is_required)
			continue;
		for (; counted < name.p; counted++)
			line += *counted == '\n';
		lua_createtable(L, 0, 2);
		lua_set_str(L, "module", name);
		lua_set_integer(L, "line", line);
		lua_rawseti(L, -2, ++count);
	}
	return 1;
}

int spec_inspect(lua_State *L)
{
	const struct spec_policy *p = luaL_checkudata(L, 1, SPEC_POLICY_TYPE);
	lua_createtable(L, 0, 3);
	lua_set_str(L, "source", text_of(p).text);
	lua_set_str(L, "name", str_of(p->chunk));
	lua_set_bool(L, "shares_params", policy_shares_params(&p->trial.text));
	if (p->params.len > 0)
		lua_set_str(L, "overrides", text_of(p).params);
	lua_newtable(L);
	for (size_t i = 0; i < p->lib.count; i++) {
		lua_push_str(L, p->lib.items[i].key);
		lua_push_str(L, p->lib.items[i].value);
		lua_rawset(L, -3);
	}
	lua_setfield(L, -2, "lib");
	spec_set_warnings(L, p);
	return 1;
}
