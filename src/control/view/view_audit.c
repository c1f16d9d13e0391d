/* Collect the broken rules that the engine reports. Without `audit` in the view, these methods do nothing. */
#include "control/view/view_audit.h"

#include <lauxlib.h>
#include <string.h>

#include "codec/utf8.h"
#include "control/view/view_internal.h"
#include "sandbox/lua_value.h"

/* audit_part() returns the part to examine, `is_brief` and `ranges` if this run is an audit, and otherwise nothing. */
static LUA_JUMPS int view_audit_part(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	if (!v->audit || v->audit->part == VIEW_AUDIT_DRAIN)
		return 0;
	lua_pushinteger(L, v->audit->part);
	lua_pushboolean(L, v->audit->is_brief);
	lua_pushstring(L, v->audit->ranges);
	return 3;
}

/* audited(next, is_within_topics) ends the examination of a part. `next` is nil after the last one. */
static LUA_JUMPS int view_audited(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const lua_Integer next = luaL_optinteger(L, 2, 0);
	if (v->audit && v->audit->part != VIEW_AUDIT_DRAIN) {
		v->audit->has_run = true;
		v->audit->reads_other_topics |= !lua_toboolean(L, 3);
		v->audit->is_complete = next <= v->audit->part;
		v->audit->part = next;
	}
	return 0;
}

static LUA_JUMPS void read_line(lua_State *L, int arg, char *out, size_t size)
{
	(void)utf8_copy_clean(out, size, view_check_name(L, arg));
	for (char *at = out; (at = strpbrk(at, "\t\n")) != NULL;)
		*at = ' ';
}

/*
 * violation(goal, partition, text, count): `partition` is "TOPIC/NUMBER", and stands for `count` partitions. The count
 * is 0 for a further problem of a partition that has been reported.
 */
static LUA_JUMPS int view_violation(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const struct str partition = view_check_name(L, 3);
	const lua_Integer count = luaL_optinteger(L, 5, 1);
	struct violation new = { 0 };
	char text[VIOLATION_TEXT_MAX + 1];
	read_line(L, 2, new.goal, sizeof(new.goal));
	read_line(L, 4, text, sizeof(text));
	if (!v->audit || count < 0)
		return 0;
	struct violations *all = &v->audit->found;
	size_t i = 0;
	while (i < all->count && strcmp(all->goals[i].goal, new.goal) != 0)
		i++;
	if (i == VIOLATION_GOALS_MAX)
		return 0;
	if (i == all->count) {
		lua_pushfstring(L, "%s: %s", partition.p, text);
		read_line(L, lua_gettop(L), new.example, sizeof(new.example));
		all->goals[all->count++] = new;
	}
	all->goals[i].partitions += (uint64_t)count;
	if (all->list && all->list->len < VIOLATION_LIST_MAX)
		buf_printf(all->list, "\n%.300s\t%s\t%s", partition.p, new.goal, text);
	return 0;
}

static LUA_JUMPS void read_text_field(lua_State *L, const char *name, char *out, size_t size)
{
	lua_getfield(L, 2, name);
	read_line(L, lua_gettop(L), out, size);
	lua_pop(L, 1);
}

static LUA_JUMPS lua_Integer read_count_field(lua_State *L, const char *name)
{
	lua_getfield(L, 2, name);
	const lua_Integer count = lua_tointeger(L, -1);
	lua_pop(L, 1);
	return count > 0 ? count : 0;
}

/* engine_unprotected{ partitions =, is_estimate =, topic =, partition =, obstacle =, full_sites = } */
static LUA_JUMPS int view_unprotected(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	struct unprotected found = { 0 };
	luaL_checktype(L, 2, LUA_TTABLE);
	found.partitions = (uint64_t)read_count_field(L, "partitions");
	found.partition = (uint32_t)read_count_field(L, "partition");
	read_text_field(L, "topic", found.topic, sizeof(found.topic));
	read_text_field(L, "obstacle", found.obstacle, sizeof(found.obstacle));
	lua_getfield(L, 2, "is_estimate");
	found.is_estimate = lua_toboolean(L, -1);
	const size_t sites = lua_getfield(L, 2, "full_sites") == LUA_TTABLE ? lua_rawlen(L, -1) : 0;
	while (found.full_site_count < sites && found.full_site_count < VIOLATION_SITES_MAX) {
		char *site = found.full_sites[found.full_site_count++];
		lua_rawgeti(L, -1, (lua_Integer)found.full_site_count);
		read_line(L, lua_gettop(L), site, sizeof(found.full_sites[0]));
		lua_pop(L, 1);
	}
	if (v->audit)
		v->audit->found.unprotected = found;
	return 0;
}

/* engine_last_unprotected() returns the example of the last audit as { topic =, partition = }, or nothing. */
static LUA_JUMPS int view_last_unprotected(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const struct unprotected *last = v->audit ? v->audit->last_unprotected : NULL;
	if (!last || last->partitions == 0)
		return 0;
	lua_createtable(L, 0, 2);
	lua_set_str(L, "topic", str_of(last->topic));
	lua_set_integer(L, "partition", last->partition);
	return 1;
}

const luaL_Reg view_audit_methods[] = {
	{ "audit_part", view_audit_part },
	{ "audited", view_audited },
	{ "violation", view_violation },
	{ "engine_unprotected", view_unprotected },
	{ "engine_last_unprotected", view_last_unprotected },
	{ NULL, NULL },
};
