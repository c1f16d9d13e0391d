/* Shards that fail in a test cluster, and the verdicts on them. */
#include <lauxlib.h>

#include "fsm/workers/failures.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/warmups.h"
#include "fsm/workers/workers.h"
#include "sandbox/lua_value.h"
#include "trial/spec_internal.h"

enum { AT_CLUSTER = 1, AT_FAULTS };

int spec_set_shard_faults(lua_State *L)
{
	struct spec_cluster *c = spec_check_cluster(L, AT_CLUSTER);
	const size_t count = (size_t)luaL_len(L, AT_FAULTS);
	struct spec_shard_fault *faults = arena_zalloc(&c->arena, (count + 1) * sizeof(*faults));
	for (size_t i = 0; i < count; i++) {
		lua_settop(L, AT_FAULTS);
		lua_geti(L, AT_FAULTS, (lua_Integer)i + 1);
		faults[i].topic = arena_str(&c->arena, spec_field_text(L, c, AT_FAULTS + 1, "topic", ""));
		faults[i].member = arena_str(&c->arena, spec_field_text(L, c, AT_FAULTS + 1, "member", ""));
		const struct str how = spec_field_text(L, c, AT_FAULTS + 1, "how", "");
		faults[i].hangs = str_is(how, "hang");
		faults[i].is_held = str_is(how, "hold");
		faults[i].is_of_warmup = str_is(how, "warmup");
		lua_getfield(L, AT_FAULTS + 1, "partition");
		faults[i].partition = luaL_optinteger(L, -1, -1);
	}
	c->shard_faults = faults;
	c->shard_fault_count = count;
	return 0;
}

/* The target of a move can fail only at the warm-up, and an owner at anything else, unless it is warming up too. */
static bool applies_now(const struct spec_cluster *c, const struct spec_shard_fault *f, struct fsm_place at)
{
	if (at.roles & FSM_ROLE_TARGET)
		return f->is_of_warmup;
	return !f->is_of_warmup || fsm_get_run(c->view.txn, at.topic, at.partition).is_warming;
}

const struct spec_shard_fault *spec_find_shard_fault(const struct spec_cluster *c, struct fsm_place at,
                                                     struct str worker)
{
	for (size_t i = 0; i < c->shard_fault_count; i++) {
		const struct spec_shard_fault *f = &c->shard_faults[i];
		if ((f->topic.len == 0 || str_eq(f->topic, at.topic)) &&
		    (f->partition < 0 || f->partition == at.partition) &&
		    (f->member.len == 0 || str_eq(f->member, worker)) && applies_now(c, f, at))
			return f;
	}
	return NULL;
}

static LUA_JUMPS void set_verdict(lua_State *L, const struct blame_verdict *verdict, bool is_paused)
{
	if (verdict->blame != BLAME_NONE)
		lua_set_str(L, "blame", str_of(blame_names[verdict->blame]));
	if (!blame_verdict_is_empty(verdict)) {
		lua_set_str(L, "rule", verdict->rule);
		lua_set_str(L, "reason", verdict->reason);
		lua_set_integer(L, "pause_s", (int64_t)(verdict->pause_ms / 1000));
	}
	lua_set_bool(L, "paused", is_paused);
}

int spec_read_shard(lua_State *L)
{
	const struct cluster_view *v = &spec_check_cluster(L, AT_CLUSTER)->view;
	const struct str topic = str_of(luaL_checkstring(L, 2));
	const uint32_t partition = (uint32_t)luaL_checkinteger(L, 3);
	const struct fsm_shard_history h = fsm_get_shard_history(v->txn, topic, partition);
	const struct str owner = fsm_shard_owner(v->txn, topic, partition).owner;
	lua_newtable(L);
	set_verdict(L, &h.verdict, v->steady_ms < h.paused_until_ms);
	if (owner.len > 0)
		lua_set_str(L, "owner", owner);
	lua_set_bool(L, "running", owner.len > 0 && fsm_get_run(v->txn, topic, partition).state == SHARD_RUNNING);
	if (fsm_get_run(v->txn, topic, partition).is_warming)
		lua_set_str(L, "warming_on", owner);
	else if (fsm_get_warmup_phase(v->txn, topic, partition) == FSM_WARMUP_ACTIVE)
		lua_set_str(L, "warming_on", fsm_shard_owner(v->txn, topic, partition).target);
	lua_set_integer(L, "failures", (int64_t)h.failures);
	return 1;
}

int spec_read_worker(lua_State *L)
{
	const struct cluster_view *v = &spec_check_cluster(L, AT_CLUSTER)->view;
	const struct fsm_member *m = fsm_members_find(v->members, str_of(luaL_checkstring(L, 2)));
	if (!m)
		return 0;
	const struct fsm_worker_history h = fsm_get_worker_history(v->txn, m->id);
	lua_newtable(L);
	set_verdict(L, &h.verdict, v->steady_ms < h.paused_until_ms);
	lua_set_bool(L, "ready", m->worker.readiness == FSM_WORKER_PROVEN || m->worker.readiness == FSM_WORKER_SPARE);
	return 1;
}
