/* Questions about policies from outside: a smoke run of what is pushed, and trying one without effect.
 *
 * Both run what specs run: the cluster of now becomes a `veena.spec` cluster over the leader's own state, and what is
 * to be different in it is changed in a copy. That happens in a Lua state of the host's own, trusted and thrown away
 * behind each question; policies run in their sandboxes, as ever. They are answered between passes, so one at a time.
 *
 * A test on random clusters takes seconds, and needs only a few facts about the real one. The lane collects those, and
 * the test runs on the work pool, where it holds up no pass. Only one runs at a time.
 */
#include "trial/policy_try.h"

#include <assert.h>
#include <lauxlib.h>
#include <lualib.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/mem.h"
#include "base/pool.h"
#include "codec/utf8.h"
#include "control/controllers/controllers.h"
#include "control/controllers/scheduler.h"
#include "fsm/formats.h"
#include "sandbox/lua_value.h"
#include "trial/spec.h"
#include "trial/spec_internal.h"

#define ASK_MS 3000   /* of all that one question runs: passes wait meanwhile */
#define CHECK_MS 5000 /* of a test on random clusters: ASK_MS, and the 2 s that its last call of a policy may take */
#define ASK_MEMORY_MAX (256u << 20) /* bytes of the host's Lua state, which holds copies of what policies return */
#define HOOK_EVERY 1000             /* instructions */
#define TOO_LONG "the trial run took longer than %d ms; `veena simulate` has no time limit"

struct asking {
	struct lane *lane; /* NULL on the work pool */
	struct svc_policy_question *q;
	uint64_t began_ms;
	int limit_ms;
	bool needs_check; /* The question's `json` is not yet the response, but the input of ask.check. */
	size_t bytes;     /* held by the Lua state */
};

static const char asking_key;

/* A table that a policy returns may hold another many times, and that one a third: small there, endless as a copy. */
static void *allocate(void *ud, void *p, size_t old_size, size_t new_size)
{
	struct asking *k = ud;
	if (!p)
		old_size = 0; /* Lua passes the kind of object here */
	if (new_size > old_size && new_size - old_size > ASK_MEMORY_MAX - k->bytes)
		return NULL;
	void *q = NULL;
	if (new_size == 0)
		mem_free(p);
	else if (!(q = realloc(p, new_size)))
		return NULL;
	k->bytes = k->bytes - old_size + new_size;
	return q;
}

/* Between two runs of policies, which have budgets of their own. */
static void on_count(lua_State *L, lua_Debug *ar)
{
	(void)ar;
	lua_rawgetp(L, LUA_REGISTRYINDEX, &asking_key);
	const struct asking *k = lua_touserdata(L, -1);
	lua_pop(L, 1);
	if (clock_mono_ms() > k->began_ms + (uint64_t)k->limit_ms)
		luaL_error(L, TOO_LONG, k->limit_ms);
}

/* Sources by module name. Accepts NULL. */
static LUA_JUMPS void push_modules(lua_State *L, const struct str_map *lib)
{
	lua_newtable(L);
	for (size_t i = 0; lib && i < lib->count; i++) {
		lua_push_str(L, lib->items[i].key);
		lua_push_str(L, lib->items[i].value);
		lua_rawset(L, -3);
	}
}

/* { source =, name =, lib = } for veena.policy. */
static LUA_JUMPS void push_text(lua_State *L, const struct policy_text *t)
{
	lua_createtable(L, 0, 3);
	lua_set_str(L, "source", t->text);
	lua_set_str(L, "name", str_of(t->chunk));
	push_modules(L, t->lib);
	lua_setfield(L, -2, "lib");
	if (t->params.len > 0) {
		lua_push_json(L, t->params);
		lua_setfield(L, -2, "params");
	}
}

/* The texts by kind: those in force, and over them the ones that came with the question. */
static LUA_JUMPS void push_texts(lua_State *L, const struct asking *k)
{
	const struct svc_policy_question *q = k->q;
	lua_newtable(L);
	for (int kind = 0; kind < POLICY_KIND_COUNT; kind++) {
		struct policy_text t = policy_active(k->lane->policies, (enum policy_kind)kind);
		if (!t.chunk)
			continue;
		/* Store a reference instead of a copy, so that the shipped policy still follows upgrades. */
		if (q->ask == SVC_ASK_SET && str_eq(t.text, policy_shipped((enum policy_kind)kind)))
			t.text =
			    str_of(arena_printf(&k->lane->lv.arena, "--!veena 2\nreturn (require \"shipped.%s\")\n",
			                        policy_kinds[kind].name));
		/* Only an admin may read the modules of --policy-dir. */
		const bool hides_lib =
		    q->ask == SVC_ASK_VIEW && !policy_is_pushed(k->lane->policies, (enum policy_kind)kind);
		const bool lacks_modules = hides_lib && policy_may_load_lib(&t);
		if (hides_lib)
			t.lib = NULL;
		push_text(L, &t);
		if (lacks_modules)
			lua_set_bool(L, "lacks_modules", true);
		lua_setfield(L, -2, policy_kind_name((enum policy_kind)kind));
	}
	for (size_t i = 0; i < q->kinds.count; i++) {
		const struct str kind = q->kinds.items[i].key;
		const struct policy_text t = { lua_pushfstring(L, "%s.lua", kind.p), q->kinds.items[i].value,
			                       .lib = &q->lib };
		push_text(L, &t);
		if (lua_getfield(L, -3, kind.p) == LUA_TNIL) { /* There is no active text for it to replace. */
			lua_pop(L, 1);
			lua_newtable(L);
		}
		lua_setfield(L, -2, "active");
		lua_setfield(L, -3, kind.p);
		lua_pop(L, 1);
	}
}

/* Leaves only veena.spec on the stack. */
static LUA_JUMPS void open_kit(lua_State *L, const struct asking *k)
{
	luaL_requiref(L, LUA_GNAME, luaopen_base, 1);
	luaL_requiref(L, LUA_TABLIBNAME, luaopen_table, 1);
	luaL_requiref(L, LUA_STRLIBNAME, luaopen_string, 1);
	luaL_requiref(L, LUA_MATHLIBNAME, luaopen_math, 1);
	spec_set_deadline(L, k->began_ms + ASK_MS, lua_pushfstring(L, TOO_LONG, ASK_MS));
	lua_settop(L, 0);
	lua_register(L, "require", spec_require);
	luaL_requiref(L, "veena.spec", luaopen_veena_spec, 0);
}

static LUA_JUMPS void store_result(lua_State *L, struct svc_policy_question *q)
{
	buf_clear(&q->json);
	lua_write_json(L, -1, &(struct json_writer){ .out = &q->json });
}

/* ask.check(veena, input, deadline_ms) */
static LUA_JUMPS int run_check(lua_State *L)
{
	const struct asking *k = lua_touserdata(L, 1);
	open_kit(L, k);
	spec_push_function(L, "veena.spec.ask", "check");
	lua_insert(L, -2);
	lua_push_json(L, (struct str){ (const char *)k->q->json.data, k->q->json.len });
	lua_pushinteger(L, (lua_Integer)k->began_ms + ASK_MS);
	lua_call(L, 3, 1);
	store_result(L, k->q);
	return 0;
}

/* ask[what](veena, texts, cluster, kind or list of kinds, args, file_modules, is_rebalance_paused) */
static LUA_JUMPS int run(lua_State *L)
{
	struct asking *k = lua_touserdata(L, 1);
	struct svc_policy_question *q = k->q;
	open_kit(L, k);
	spec_push_function(L, "veena.spec.ask",
	                   q->ask == SVC_ASK_SMOKE  ? "smoke"
	                   : q->ask == SVC_ASK_SET  ? "set"
	                   : q->ask == SVC_ASK_VIEW ? "view"
	                                            : "try");
	lua_insert(L, -2);
	push_texts(L, k);
	static_assert(SPEC_SERVERS_MAX >= RAFT_SERVERS_MAX, "a view fits in");
	spec_push_borrowed(L, k->lane->shared->fsm, &k->lane->lv.view);
	if (q->ask == SVC_ASK_SMOKE) {
		lua_createtable(L, (int)q->kinds.count, 0);
		for (size_t i = 0; i < q->kinds.count; i++) {
			lua_push_str(L, q->kinds.items[i].key);
			lua_rawseti(L, -2, (lua_Integer)i + 1);
		}
	} else {
		lua_pushstring(L, policy_kind_name(q->kind));
	}
	if (q->ask == SVC_ASK_VIEW)
		lua_push_str(L, q->args);
	else if (q->args.len > 0)
		lua_push_json(L, q->args);
	else
		lua_newtable(L);
	push_modules(L, q->ask == SVC_ASK_VIEW ? NULL : policy_file_modules(k->lane->policies));
	lua_pushboolean(L, lane_is_paused(k->lane, POLICY_REBALANCE));
	lua_call(L, 7, 2);
	const bool needs_check = lua_toboolean(L, -1);
	lua_pop(L, 1);
	store_result(L, q);
	k->needs_check = needs_check;
	return 0;
}

static LUA_JUMPS int read_fault(lua_State *L)
{
	struct svc_policy_question *q = lua_touserdata(L, 2);
	lua_getfield(L, 1, "message");
	(void)utf8_copy_clean(q->reason, sizeof(q->reason), str_of(luaL_optstring(L, -1, "?")));
	lua_getfield(L, 1, "line");
	q->line = (int)luaL_optinteger(L, -1, 0);
	lua_getfield(L, 1, "traceback");
	q->traceback = lua_copy_text(L, -1, &q->arena, SIZE_MAX);
	buf_clear(&q->json);
	if (lua_getfield(L, 1, "logs") == LUA_TTABLE)
		lua_write_json(L, -1, &(struct json_writer){ .out = &q->json });
	lua_getfield(L, 1, "policy");
	if (!policy_kind_find(str_of(luaL_optstring(L, -1, "")), &q->fault_kind))
		q->fault_kind = q->kind;
	return 0;
}

/* Lua puts the position of the running function before an error. One in the kit's own files means nothing to a user. */
static const char *skip_kit_position(const char *text)
{
	int len = 0;
	(void)sscanf(text, "lua/spec/%*[a-z_/].lua:%*[0-9]: %n", &len);
	return text + len;
}

/* A fault of a policy is a table, what is wrong with the question a text. */
static void take_error(lua_State *L, struct svc_policy_question *q)
{
	const char *text = lua_type(L, -1) == LUA_TSTRING ? lua_tostring(L, -1) : NULL;
	if (text && strcmp(text, "not enough memory") == 0)
		text = "the trial run exceeded its memory limit; use a smaller input, or return less from the policy";
	q->result = text ? SVC_POLICY_ARGS : SVC_POLICY_FAULT;
	if (text) {
		(void)utf8_copy_clean(q->reason, sizeof(q->reason), str_of(skip_kit_position(text)));
		return;
	}
	lua_pushcfunction(L, read_fault);
	lua_insert(L, -2);
	lua_pushlightuserdata(L, q);
	if (lua_pcall(L, 2, 0, 0) != LUA_OK) {
		q->result = SVC_POLICY_FAILED;
		snprintf(q->reason, sizeof(q->reason), "cannot decode the result");
	}
}

static void call(struct asking *k, lua_CFunction function)
{
	struct svc_policy_question *q = k->q;
	lua_State *L = lua_newstate(allocate, k);
	q->result = SVC_POLICY_FAILED;
	snprintf(q->reason, sizeof(q->reason), "no memory for another Lua state");
	if (!L)
		return;
	k->began_ms = clock_mono_ms();
	lua_pushlightuserdata(L, k);
	lua_rawsetp(L, LUA_REGISTRYINDEX, &asking_key);
	lua_sethook(L, on_count, LUA_MASKCOUNT, HOOK_EVERY);
	lua_pushcfunction(L, function);
	lua_pushlightuserdata(L, k);
	if (lua_pcall(L, 1, 0, 0) == LUA_OK) {
		q->result = SVC_POLICY_YES;
		q->reason[0] = '\0';
	} else {
		take_error(L, q);
	}
	lua_close(L);
}

static void reply(struct svc_policy_question *q)
{
	lane_reply(q->reply);
	svc_policy_question_unref(q);
}

struct check_job {
	struct job job;
	struct lane_shared *shared;
	struct svc_policy_question *q;
};

static void run_check_job(struct job *j)
{
	struct check_job *c = CONTAINER_OF(j, struct check_job, job);
	call(&(struct asking){ .q = c->q, .limit_ms = CHECK_MS }, run_check);
	atomic_store(&c->shared->is_checking, false);
	reply(c->q);
	mem_free(c);
}

/* Returns true if the pool has taken the question over. */
static bool start_check(struct lane_shared *shared, struct svc_policy_question *q)
{
	if (!shared->pool || atomic_exchange(&shared->is_checking, true)) {
		q->result = SVC_POLICY_FAILED;
		snprintf(q->reason, sizeof(q->reason), "another test on random clusters is running");
		return false;
	}
	struct check_job *c = mem_alloc(sizeof(*c));
	*c = (struct check_job){ .job.run = run_check_job, .shared = shared, .q = q };
	pool_submit(shared->pool, &c->job);
	return true;
}

/* Returns as start_check does. */
static bool ask(struct lane *l, struct svc_policy_question *q)
{
	struct asking k = { .lane = l, .q = q, .limit_ms = ASK_MS };
	q->index = l->lv.view.index;
	call(&k, run);
	return k.needs_check && start_check(l->shared, q);
}

/* ---- the queue ---- */

void policy_try_turn(struct passes *p)
{
	struct svc_policy_question *q;
	if (!queue_take(p->questions, &q))
		return;
	if (q->ask == SVC_ASK_DRAIN)
		obstacles_predict(p, q);
	else if (ask(&p->lane, q))
		return;
	reply(q);
}
