/* Read a described record by the table of model/view_fields.h: validate its fields, and keep the stated ones. */
#include <lauxlib.h>
#include <stdio.h>

#include "control/view/view_show.h"
#include "sandbox/lua_value.h"
#include "trial/spec_internal.h"

static LUA_JUMPS bool is_list_of_texts(lua_State *L)
{
	bool is_valid = lua_istable(L, -1);
	for (lua_Integer i = 1; is_valid && i <= (lua_Integer)lua_rawlen(L, -1); i++) {
		lua_rawgeti(L, -1, i);
		is_valid = lua_isstring(L, -1);
		lua_pop(L, 1);
	}
	return is_valid;
}

static LUA_JUMPS bool is_list(lua_State *L)
{
	if (!lua_istable(L, -1))
		return false;
	if (lua_rawlen(L, -1) > 0)
		return true;
	lua_pushnil(L);
	if (!lua_next(L, -2))
		return true;
	lua_pop(L, 2);
	return false;
}

/* Returns what the value on top should have been, or NULL. */
static LUA_JUMPS const char *find_expected(lua_State *L, enum view_field_type type)
{
	int is_integer;
	(void)lua_tointegerx(L, -1, &is_integer);
	switch (type) {
	case VIEW_TYPE_ANY: return NULL;
	case VIEW_TYPE_INTEGER: return is_integer ? NULL : "an integer";
	case VIEW_TYPE_NUMBER: return lua_isnumber(L, -1) ? NULL : "a number";
	case VIEW_TYPE_TEXT: return lua_isstring(L, -1) ? NULL : "a string";
	case VIEW_TYPE_TEXTS: return is_list_of_texts(L) ? NULL : "a list of strings";
	case VIEW_TYPE_TABLE:
	case VIEW_TYPE_MAP: return lua_istable(L, -1) ? NULL : "a table";
	case VIEW_TYPE_LIST: return is_list(L) ? NULL : "a list";
	}
	return NULL;
}

void spec_check_type(lua_State *L, int table, const char *title, const char *name, enum view_field_type type)
{
	const char *expected = lua_getfield(L, table, name) == LUA_TNIL ? NULL : find_expected(L, type);
	const bool is_ignored = type == VIEW_TYPE_MAP || type == VIEW_TYPE_LIST;
	if (expected && !is_ignored)
		luaL_error(L, "`%s` of %s must be %s", name, title, expected);
	if (expected && lua_toboolean(L, -1))
		fprintf(stderr, "warning: `%s` of %s must be %s, so it is ignored\n", name, title, expected);
	lua_pop(L, 1);
}

void spec_check_types(lua_State *L, int table, enum view_record record)
{
	const struct view_fields *all = &view_fields[record];
	table = lua_absindex(L, table);
	for (const struct view_field *f = all->items; f < all->items + all->count; f++) {
		if (f->type != VIEW_TYPE_ANY)
			spec_check_type(L, table, all->title, f->name, f->type);
	}
}

void spec_check_names(lua_State *L, const struct spec_cluster *c, int table, enum view_record record)
{
	table = lua_absindex(L, table);
	if (c->ignore_unknown)
		return;
	for (lua_pushnil(L); lua_next(L, table); lua_pop(L, 1)) {
		const bool is_text = lua_type(L, -2) == LUA_TSTRING;
		const char *key = is_text ? lua_tostring(L, -2) : luaL_typename(L, -2);
		if (!is_text || !view_field_find(record, str_of(key)))
			luaL_error(L, "%s has no field '%s'", view_fields[record].title, key);
	}
}

void spec_split_fields(lua_State *L, enum view_record record)
{
	const struct view_fields *all = &view_fields[record];
	const int from = lua_gettop(L);
	lua_createtable(L, 0, 4);
	for (const struct view_field *f = all->items; f < all->items + all->count; f++) {
		if (f->kit == VIEW_KIT_STORED)
			continue;
		if (lua_getfield(L, from, f->name) == LUA_TNIL) {
			lua_pop(L, 1);
			continue;
		}
		if (f->type != VIEW_TYPE_ANY)
			spec_check_type(L, from, all->title, f->name, f->type);
		lua_setfield(L, -2, f->name);
		lua_pushnil(L);
		lua_setfield(L, from, f->name);
	}
}

enum move_cause spec_read_cause(lua_State *L, const struct spec_cluster *c, int table, const char *name)
{
	enum move_cause cause = MOVE_CAUSE_UNKNOWN;
	if (lua_getfield(L, table, name) != LUA_TNIL) {
		const char *word = luaL_tolstring(L, -1, NULL);
		cause = move_cause_parse(str_of(word));
		if (cause == MOVE_CAUSE_UNKNOWN && !c->ignore_unknown)
			luaL_error(L,
			           "unknown `%s` '%s'; expected repair, replica_count, drain, pool, full_disk, goal, "
			           "balance or operator",
			           name, word);
		lua_pop(L, 1);
	}
	lua_pop(L, 1);
	return cause;
}

void spec_state_value(lua_State *L, struct spec_cluster *c, struct fsm_report_key subject, const char *name,
                      const char *text)
{
	const size_t size = text ? strlen(text) + 1 : 0;
	if (size > VIEW_STATED_MAX)
		luaL_error(L, "`%s` is too long", name);
	c->view.has_stated_values |= text != NULL;
	(void)fsm_reports_put(c->view.reports, view_stated_key(subject, name), text ? text : "", size,
	                      c->view.reports_ms);
}

void spec_state_integer(lua_State *L, struct spec_cluster *c, struct fsm_report_key subject, const char *name,
                        int64_t value)
{
	char text[24];
	snprintf(text, sizeof(text), "%lld", (long long)value);
	spec_state_value(L, c, subject, name, text);
}

void spec_read_stated(lua_State *L, struct spec_cluster *c, int table, enum view_record record,
                      struct fsm_report_key subject)
{
	const struct view_fields *all = &view_fields[record];
	for (const struct view_field *f = all->items; f < all->items + all->count; f++) {
		if (f->kit != VIEW_KIT_STATED)
			continue;
		const bool is_given = lua_getfield(L, table, f->name) != LUA_TNIL;
		if (is_given && f->type == VIEW_TYPE_INTEGER) {
			spec_state_integer(L, c, subject, f->name, lua_tointeger(L, -1));
		} else if (is_given) {
			buf_clear(&c->json);
			lua_write_json(L, lua_gettop(L), &(struct json_writer){ .out = &c->json });
			spec_state_value(L, c, subject, f->name, buf_cstr(&c->json));
		}
		lua_pop(L, 1);
	}
}

static LUA_JUMPS void remove_item(lua_State *L, int list, lua_Integer position)
{
	const lua_Integer count = (lua_Integer)lua_rawlen(L, list);
	for (lua_Integer i = position; i <= count; i++) {
		lua_rawgeti(L, list, i + 1);
		lua_rawseti(L, list, i);
	}
}

void spec_push_last_assignments(lua_State *L)
{
	lua_newtable(L);
	const int description = lua_gettop(L);
	if (lua_getfield(L, 1, "assignments") != LUA_TTABLE) {
		lua_pop(L, 1);
		return;
	}
	spec_copy_table(L);
	const int list = lua_gettop(L);
	lua_newtable(L);
	const int last = lua_gettop(L);
	for (lua_Integer i = (lua_Integer)lua_rawlen(L, list); i > 0; i--) {
		if (lua_rawgeti(L, list, i) == LUA_TTABLE && lua_getfield(L, last + 1, "topic") == LUA_TSTRING) {
			int is_valid = lua_getfield(L, last + 1, "partition") == LUA_TNIL;
			if (lua_type(L, -1) == LUA_TNUMBER)
				(void)lua_tointegerx(L, -1, &is_valid);
			if (!is_valid) { /* The item stays, so that reading it reports the error. */
				lua_settop(L, last);
				continue;
			}
			const char *key = lua_pushfstring(L, "%s/%I", lua_tostring(L, -2), lua_tointeger(L, -1));
			if (lua_getfield(L, last, key) == LUA_TNIL) {
				lua_pushvalue(L, last + 1);
				lua_setfield(L, last, key);
			} else {
				remove_item(L, list, i);
			}
		}
		lua_settop(L, last);
	}
	lua_settop(L, list);
	lua_setfield(L, description, "assignments");
	lua_settop(L, description);
}
