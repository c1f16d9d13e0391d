#include "control/testkit/spec_replay.h"

#include <lauxlib.h>
#include <string.h>

#include "control/testkit/spec_internal.h"
#include "fsm/partitions/redundancy.h"
#include "model/commands.h"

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

int spec_count_unavailable(lua_State *L)
{
	const struct cluster_view *v = &spec_check_cluster(L, AT_CLUSTER)->view;
	uint64_t offline = 0, below_min = 0;
	if (fsm_health_count(v->txn, v->members, FSM_HEALTH_OFFLINE, &offline) != 0 ||
	    (fsm_health_is_indexed(v->txn, FSM_HEALTH_BELOW_MIN) &&
	     fsm_health_count(v->txn, v->members, FSM_HEALTH_BELOW_MIN, &below_min) != 0))
		return luaL_error(L, "the state could not be read");
	lua_pushinteger(L, (lua_Integer)offline);
	lua_pushinteger(L, (lua_Integer)below_min);
	return 2;
}
