#include "trial/spec_replay.h"

#include <lauxlib.h>
#include <math.h>
#include <string.h>

#include "base/mem.h"
#include "fsm/partitions/tally.h"
#include "fsm/workers/growth.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/stops.h"
#include "model/commands.h"
#include "sandbox/lua_value.h"
#include "trial/spec_internal.h"

#define TALLY_TYPE "veena.tally"
#define SHARD_TIME_MAX_S 1e9

enum { AT_CLUSTER = 1, AT_NAME, AT_FIELDS };

static LUA_JUMPS struct str check_member(lua_State *L, const struct spec_cluster *c)
{
	const struct str id = str_of(luaL_checkstring(L, AT_NAME));
	if (c->is_borrowed)
		luaL_error(L, "cannot modify a node's live state");
	if (!fsm_members_find(c->view.members, id))
		luaL_error(L, "no member '%s'", id.p);
	return id;
}

static const struct command_info *find_command(const char *name)
{
	for (unsigned type = 1; type <= COMMAND_MAX; type++) {
		const struct command_info *info = command_info(type);
		if (info && strcmp(info->name, name) == 0)
			return info;
	}
	return NULL;
}

int spec_submit(lua_State *L)
{
	struct spec_cluster *c = spec_check_cluster(L, AT_CLUSTER);
	const struct command_info *info = find_command(luaL_checkstring(L, AT_NAME));
	luaL_checktype(L, AT_FIELDS, LUA_TTABLE);
	if (!info)
		return luaL_argerror(L, AT_NAME, "not a log command");
	if (c->is_borrowed)
		return luaL_error(L, "cannot modify a node's live state");
	spec_drop_entries(c); /* of a step that was refused */
	void *payload = arena_zalloc(&c->step, info->payload->size);
	spec_read_record(L, c, AT_FIELDS, info->payload, payload);
	spec_add_command(L, c, (enum command_type)info->type, payload);
	const int refusal = spec_offer_entries(L, c)->refusal;
	spec_commit_applied(L, c);
	if (!refusal)
		return 0;
	lua_pushstring(L, fsm_refusal_word(refusal));
	return 1;
}

int spec_mark_unresponsive(lua_State *L)
{
	struct spec_cluster *c = spec_check_cluster(L, AT_CLUSTER);
	const struct str id = check_member(L, c);
	spec_drop_entries(c);
	spec_add_command(L, c, CMD_BROKER_PROMPT, &(struct cmd_name){ id });
	spec_apply_added(L, c);
	const struct fsm_observed *o = &fsm_members_find(c->view.members, id)->observed;
	const struct cmd_broker_marks marks = { .id = id,
		                                .version = o->version,
		                                .marks = o->marks | MARK_UNRESPONSIVE,
		                                .failures = o->failures,
		                                .overdue = o->overdue };
	spec_add_command(L, c, CMD_BROKER_MARKS, &marks);
	spec_apply_added(L, c);
	return 0;
}

int spec_declare_features(lua_State *L)
{
	struct spec_cluster *c = spec_check_cluster(L, AT_CLUSTER);
	const struct str id = check_member(L, c);
	lua_settop(L, AT_FIELDS);
	spec_drop_entries(c);
	const struct str_list names = spec_check_ids(L, c);
	spec_set_features(L, c, id, broker_features_parse(&names));
	return 0;
}

/* ---- The times of shards ---- */

enum { AT_START_S = 2, AT_STOP_S, AT_WARM_S };

static LUA_JUMPS uint64_t check_shard_time_ms(lua_State *L, int arg)
{
	const double seconds = luaL_checknumber(L, arg);
	if (!(seconds >= 0 && seconds <= SHARD_TIME_MAX_S))
		luaL_error(L, "`warm_s` and the `shard_times` of a replay must be from 0 to 1e9 seconds");
	return (uint64_t)llround(seconds * 1000);
}

int spec_set_shard_times(lua_State *L)
{
	struct spec_cluster *c = spec_check_cluster(L, AT_CLUSTER);
	c->shard_start_ms = check_shard_time_ms(L, AT_START_S);
	c->shard_stop_ms = check_shard_time_ms(L, AT_STOP_S);
	c->shard_warm_ms = check_shard_time_ms(L, AT_WARM_S);
	return 0;
}

/* Closes the iterator, for which `rc` is the result of opening it. */
static uint64_t find_least_wait_ms(const struct spec_cluster *c, struct fsm_place_iter *it, int rc, uint64_t least_ms)
{
	struct fsm_place at;
	while (rc == 0 && fsm_place_next(it, &at) == 0) {
		const uint64_t waits_ms[] = { spec_shard_wait_ms(c, at.topic, at.partition),
			                      spec_warmup_wait_ms(c, at.topic, at.partition) };
		for (size_t i = 0; i < ARRAY_LEN(waits_ms); i++)
			if (waits_ms[i] > 0 && waits_ms[i] < least_ms)
				least_ms = waits_ms[i];
	}
	fsm_place_close(it);
	return least_ms;
}

int spec_next_shard_s(lua_State *L)
{
	const struct spec_cluster *c = spec_check_cluster(L, AT_CLUSTER);
	struct fsm_place_iter runs = { 0 }, outdated = { 0 }, recalled = { 0 };
	uint64_t least_ms = find_least_wait_ms(c, &runs, fsm_runs_open(&runs, c->view.txn, NULL), UINT64_MAX);
	least_ms = find_least_wait_ms(c, &outdated, fsm_outdated_shards_open(&outdated, c->view.txn), least_ms);
	least_ms = find_least_wait_ms(c, &recalled, fsm_recalled_shards_open(&recalled, c->view.txn), least_ms);
	if (least_ms == UINT64_MAX)
		return 0;
	lua_pushnumber(L, (lua_Number)least_ms / 1000);
	return 1;
}

/* ---- The tally ---- */

enum { AT_TALLY = 2, AT_TIME, AT_SILENT, AT_SITE_TAG };

static LUA_JUMPS int free_tally(lua_State *L)
{
	tally_fini(luaL_checkudata(L, 1, TALLY_TYPE));
	return 0;
}

int spec_new_tally(lua_State *L)
{
	*(struct tally *)lua_newuserdatauv(L, sizeof(struct tally), 0) = (struct tally){ 0 };
	if (luaL_newmetatable(L, TALLY_TYPE)) {
		lua_pushcfunction(L, free_tally);
		lua_setfield(L, -2, "__gc");
	}
	lua_setmetatable(L, -2);
	return 1;
}

int spec_update_tally(lua_State *L)
{
	const struct spec_cluster *c = spec_check_cluster(L, AT_CLUSTER);
	const struct cluster_view *v = &c->view;
	struct tally *tally = luaL_checkudata(L, AT_TALLY, TALLY_TYPE);
	const uint64_t time_ms = (uint64_t)llround(luaL_checknumber(L, AT_TIME) * 1000);
	luaL_checktype(L, AT_SILENT, LUA_TTABLE);
	const char *site_tag = luaL_optstring(L, AT_SITE_TAG, v->fleet.values[FSM_FLEET_SITE_TAG]);
	const size_t count = lua_rawlen(L, AT_SILENT);
	struct tally_absence *absences = lua_newuserdatauv(L, (count + 1) * sizeof(*absences), 0);
	for (size_t i = 0; i < count; i++) {
		luaL_argcheck(L, lua_rawgeti(L, AT_SILENT, (lua_Integer)i + 1) == LUA_TSTRING, AT_SILENT,
		              "expected ids");
		absences[i] = (struct tally_absence){ str_of(lua_tostring(L, -1)), time_ms };
		lua_pop(L, 1);
	}
	const struct tally_state state = { .txn = v->txn,
		                           .changes = c->fsm,
		                           .members = v->members,
		                           .site_tag = str_of(site_tag),
		                           .absences = absences,
		                           .absence_count = count };
	if (tally_update(tally, &state, time_ms) != 0)
		return luaL_error(L, "the state could not be read");
	return 0;
}

int spec_read_tally(lua_State *L)
{
	const struct tally *tally = luaL_checkudata(L, 1, TALLY_TYPE);
	lua_newtable(L);
	for (enum tally_condition c = 0; c < TALLY_COUNT; c++) {
		lua_pushfstring(L, "%s_s", tally_names[c]);
		lua_pushnumber(L, (lua_Number)tally->total_ms[c] / 1000);
		lua_rawset(L, -3);
		if (c < TALLY_DOWN)
			continue;
		lua_pushfstring(L, "%s_at_end", tally_names[c]);
		lua_pushinteger(L, (lua_Integer)tally->partitions[c]);
		lua_rawset(L, -3);
		lua_pushfstring(L, "most_%s", tally_names[c]);
		lua_pushinteger(L, (lua_Integer)tally->most[c]);
		lua_rawset(L, -3);
	}
	return 1;
}
