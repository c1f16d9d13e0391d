#include "control/policy/policy.h"

#include <inttypes.h>
#include <lauxlib.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "control/policy/policy_internal.h"
#include "control/sandbox/bytecode_cache.h"

/* Faults are rare and read by status only: a lock is no burden here. */
static struct {
	pthread_mutex_t lock;
	struct policy_fault_record records[POLICY_KIND_COUNT][POLICY_SOURCE_COUNT]; /* count 0 = none */
} faults = { .lock = PTHREAD_MUTEX_INITIALIZER };

const char *policy_source_name(enum policy_source s)
{
	static const char *const names[] = {
		[POLICY_PUSHED] = "pushed",
		[POLICY_EARLIER] = "pushed",
		[POLICY_FILE] = "file",
		[POLICY_SHIPPED] = "shipped",
	};
	return names[s];
}

/* ---- faults ---- */

void policy_forget_fault(enum policy_kind k, enum policy_source s, uint64_t mark)
{
	pthread_mutex_lock(&faults.lock);
	if (faults.records[k][s].mark != mark)
		faults.records[k][s].count = 0;
	pthread_mutex_unlock(&faults.lock);
}

/* True when this is worth a line in the log: a fault that was not the last one seen there. */
static bool note_fault(enum policy_kind k, enum policy_source s, const struct policy_held *v,
                       const struct sandbox_fault *f)
{
	pthread_mutex_lock(&faults.lock);
	struct policy_fault_record *r = &faults.records[k][s];
	if (r->mark != v->mark)
		r->count = 0;
	const bool is_new = r->count == 0 || r->fault.line != f->line || strcmp(r->fault.message, f->message) != 0;
	r->kind = k;
	r->source = s;
	r->version = v->number;
	r->mark = v->mark;
	r->fault = *f;
	r->at_ms = clock_wall_ms();
	if (r->count == 0)
		r->since_ms = r->at_ms;
	r->count++;
	r->benched = v->benched;
	pthread_mutex_unlock(&faults.lock);
	return is_new;
}

size_t policy_faults_copy(struct policy_fault_record out[POLICY_FAULTS_MAX])
{
	size_t n = 0;
	pthread_mutex_lock(&faults.lock);
	for (int k = 0; k < POLICY_KIND_COUNT; k++) {
		for (int s = 0; s < POLICY_SOURCE_COUNT; s++) {
			if (faults.records[k][s].count)
				out[n++] = faults.records[k][s];
		}
	}
	pthread_mutex_unlock(&faults.lock);
	return n;
}

struct policy_set *policy_set_new(const char *dir)
{
	struct policy_set *ps = mem_zalloc(sizeof(*ps));
	ps->codes = bytecode_cache_new();
	if (dir)
		ps->dir = mem_strdup(dir);
	for (int k = 0; k < POLICY_KIND_COUNT; k++) {
		for (int s = 0; s < POLICY_SOURCE_COUNT; s++)
			snprintf(ps->versions[k][s].chunk, sizeof(ps->versions[k][s].chunk), "%s.lua",
			         policy_kind_name((enum policy_kind)k));
		policy_load_shipped(ps, (enum policy_kind)k);
	}
	return ps;
}

void policy_set_free(struct policy_set *ps)
{
	if (!ps)
		return;
	for (int k = 0; k < POLICY_KIND_COUNT; k++) {
		for (int s = 0; s < POLICY_SOURCE_COUNT; s++) {
			buf_fini(&ps->versions[k][s].text);
			arena_fini(&ps->versions[k][s].arena);
		}
	}
	arena_fini(&ps->lib.memory);
	bytecode_cache_free(ps->codes);
	sandbox_free(ps->sandbox);
	mem_free(ps->dir);
	mem_free(ps);
}

const struct policy_stats *policy_set_stats(const struct policy_set *ps, enum policy_kind k)
{
	return &ps->stats[k];
}

struct policy_origin policy_set_last_origin(const struct policy_set *ps, enum policy_kind k)
{
	return ps->answered[k];
}

size_t policy_set_peak(const struct policy_set *ps)
{
	return ps->peak;
}

/* ---- running ---- */

struct attempt {
	const struct policy_held *version;
	const char *kind;
	const struct policy_call *call;
	bool loading; /* a fault now is one of loading */
};

static const char attempt_key;

void policy_push_table(lua_State *L, const char *chunk, struct str text)
{
	sandbox_push_chunk(L, chunk, text);
	if (lua_isnil(L, -1))
		luaL_error(L, "%s: returns nothing; a policy ends with `return` and its table of functions", chunk);
	if (!lua_istable(L, -1))
		luaL_error(L, "%s: returns a %s, a policy returns a table of functions", chunk, luaL_typename(L, -1));
}

bool policy_push_optional(lua_State *L, const char *function)
{
	lua_rawgetp(L, LUA_REGISTRYINDEX, &attempt_key);
	struct attempt *at = lua_touserdata(L, -1);
	lua_pop(L, 1);
	at->loading = true;
	policy_push_table(L, at->version->chunk,
	                  (struct str){ (const char *)at->version->text.data, at->version->text.len });
	lua_pushstring(L, function);
	const bool found = lua_rawget(L, -2) == LUA_TFUNCTION;
	lua_remove(L, -2);
	if (!found)
		lua_pop(L, 1);
	at->loading = false;
	return found;
}

void policy_push_function(lua_State *L, const char *function)
{
	if (policy_push_optional(L, function))
		return;
	lua_rawgetp(L, LUA_REGISTRYINDEX, &attempt_key);
	struct attempt *at = lua_touserdata(L, -1);
	at->loading = true;
	luaL_error(L, "%s: the table it returns has no function '%s'", at->version->chunk, function);
}

/* A file counts only where nothing is pushed. */
static bool is_asked(const struct policy_set *ps, enum policy_kind k, enum policy_source s)
{
	const struct policy_held *v = &ps->versions[k][s];
	return v->present && !v->benched && !(s == POLICY_FILE && ps->versions[k][POLICY_PUSHED].present);
}

static struct policy_text text_of(const struct policy_held *v)
{
	return (struct policy_text){ v->chunk, { (const char *)v->text.data, v->text.len }, &v->lib };
}

struct policy_text policy_active(const struct policy_set *ps, enum policy_kind k, enum policy_source *source,
                                 uint64_t *number)
{
	for (int s = 0; s < POLICY_SOURCE_COUNT; s++) {
		const struct policy_held *v = &ps->versions[k][s];
		if (!is_asked(ps, k, (enum policy_source)s))
			continue;
		if (source)
			*source = (enum policy_source)s;
		if (number)
			*number = v->number;
		return text_of(v);
	}
	return (struct policy_text){ 0 };
}

bool policy_set_has(const struct policy_set *ps, enum policy_kind k)
{
	bool any = false;
	for (int s = 0; s < POLICY_SOURCE_COUNT; s++)
		any = any || ps->versions[k][s].present;
	return any;
}

struct view_placement policy_placement(const struct policy_set *ps)
{
	const struct policy_text t = policy_active(ps, POLICY_PLACEMENT, NULL, NULL);
	return (struct view_placement){ t.chunk, t.text, policy_modules_of(&t) };
}

static LUA_JUMPS int run_attempt(lua_State *L)
{
	struct attempt *at = lua_touserdata(L, 1);
	lua_pushlightuserdata(L, at);
	lua_rawsetp(L, LUA_REGISTRYINDEX, &attempt_key);
	lua_pushcfunction(L, at->call->run);
	lua_pushlightuserdata(L, at->call->arg);
	lua_call(L, 1, 0);
	return 0;
}

static int try_version(struct policy_set *ps, const struct policy_held *v, const struct policy_call *call,
                       struct sandbox_fault *fault)
{
	struct attempt at = { .version = v, .kind = policy_kind_name(call->kind), .call = call };
	const struct policy_text text = text_of(v);
	const struct sandbox_modules modules = policy_modules_of(&text);
	struct sandbox *sb = ps->sandbox = sandbox_renew(ps->sandbox, call->budget, &modules);
	sandbox_use_cache(sb, ps->codes);
	if (call->view)
		call->view->sb = sb;
	const int rc = sandbox_host_call(sb, run_attempt, &at, 0, fault);
	if (rc != 0 && at.loading)
		sandbox_fault_in_load(fault);
	if (call->view)
		call->view->sb = NULL;
	if (sandbox_peak_bytes(sb) > ps->peak)
		ps->peak = sandbox_peak_bytes(sb);
	return rc;
}

/* Keeps it for status, says it once, and decides whether this text is asked again. */
static void take_fault(struct policy_set *ps, enum policy_kind k, enum policy_source s,
                       const struct sandbox_fault *fault)
{
	struct policy_held *v = &ps->versions[k][s];
	prom_count(&ps->stats[k].faults, 1);
	v->benched = fault->kind == SANDBOX_FAULT_LOAD || (fault->kind == SANDBOX_FAULT_BUDGET && s != POLICY_SHIPPED);
	ps->wants_earlier = ps->wants_earlier || (v->benched && s == POLICY_EARLIER);
	if (note_fault(k, s, v, fault))
		log_error("policy.fault",
		          "kind=%s source=%s version=%" PRIu64 " fault=%s line=%d benched=%s message=\"%s\"",
		          policy_kind_name(k), policy_source_name(s), v->number, sandbox_fault_name(fault->kind),
		          fault->line, v->benched ? "yes" : "no", fault->message);
}

static LUA_JUMPS int run_nothing(lua_State *L)
{
	(void)policy_push_optional(L, "");
	return 0;
}

void policy_try_file(struct policy_set *ps, enum policy_kind k)
{
	const struct policy_call call = { .kind = k, .budget = &sandbox_budget_request, .run = run_nothing };
	struct policy_held *v = &ps->versions[k][POLICY_FILE];
	const uint64_t began_ns = clock_mono_ns();
	struct sandbox_fault fault;
	v->is_new = false;
	if (!v->present || try_version(ps, v, &call, &fault) == 0)
		return;
	prom_observe(&ps->stats[k].runs, clock_mono_ns() - began_ns); /* a fault is one of a run */
	take_fault(ps, k, POLICY_FILE, &fault);
}

int policy_run(struct policy_set *ps, const struct policy_call *call, struct sandbox_fault *fault)
{
	*fault = (struct sandbox_fault){ .kind = SANDBOX_FAULT_LOAD };
	snprintf(fault->message, sizeof(fault->message), "no %s policy is in force", policy_kind_name(call->kind));
	for (int s = 0; s < POLICY_SOURCE_COUNT; s++) {
		const struct policy_held *v = &ps->versions[call->kind][s];
		if (!is_asked(ps, call->kind, (enum policy_source)s))
			continue;
		const uint64_t began_ns = clock_mono_ns();
		const int rc = try_version(ps, v, call, fault);
		prom_observe(&ps->stats[call->kind].runs, clock_mono_ns() - began_ns);
		if (rc == 0) {
			ps->answered[call->kind] = (struct policy_origin){ (enum policy_source)s, v->number };
			return 0;
		}
		take_fault(ps, call->kind, (enum policy_source)s, fault);
	}
	return ERR_INVALID;
}
