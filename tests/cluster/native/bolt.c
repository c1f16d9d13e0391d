/* Files as Narad keeps them, for the tests: a Lua module that writes and reads bbolt files by src/bbolt.
 *
 *   bolt.write(path, { topics = { orders = '{...}' }, ... })     buckets, keys, values
 *   bolt.read(path) -> the same
 */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <lauxlib.h>
#include <lua.h>

#include "bbolt/bbolt.h"

static int by_bytes(const void *x, const void *y)
{
	return str_cmp(*(const struct str *)x, *(const struct str *)y);
}

/* The keys of the table on top, in order; borrowed while it stands there. NULL where there are none. */
static struct str *sorted_keys(lua_State *L, size_t *count)
{
	struct str *keys = NULL;
	size_t n = 0, cap = 0;
	for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1)) {
		if (n == cap) {
			cap = cap ? 2 * cap : 64;
			keys = realloc(keys, cap * sizeof(*keys));
			if (!keys)
				abort();
		}
		keys[n].p = lua_tolstring(L, -2, &keys[n].len); /* keys are strings: nothing is converted */
		n++;
	}
	if (n > 0)
		qsort(keys, n, sizeof(*keys), by_bytes);
	*count = n;
	return keys;
}

static int write_bucket(lua_State *L, struct bbolt_writer *w, struct str name, struct err *e)
{
	size_t count;
	int rc = bbolt_writer_begin_bucket(w, name, 0, e);
	struct str *keys = sorted_keys(L, &count);
	for (size_t i = 0; rc == 0 && i < count; i++) {
		struct str value;
		lua_pushlstring(L, keys[i].p, keys[i].len);
		lua_rawget(L, -2);
		value.p = lua_tolstring(L, -1, &value.len);
		rc = bbolt_writer_put(w, keys[i], value, e);
		lua_pop(L, 1);
	}
	free(keys);
	return rc ? rc : bbolt_writer_end_bucket(w, e);
}

static int bolt_write(lua_State *L)
{
	const char *path = luaL_checkstring(L, 1);
	struct err e = { 0 };
	size_t count;
	luaL_checktype(L, 2, LUA_TTABLE);
	lua_settop(L, 2);
	const int fd = open(path, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
	if (fd < 0)
		return luaL_error(L, "could not create %s", path);
	struct bbolt_writer *w = bbolt_writer_new(fd, path, 4096, 2);
	struct str *names = sorted_keys(L, &count);
	int rc = 0;
	for (size_t i = 0; rc == 0 && i < count; i++) {
		lua_pushlstring(L, names[i].p, names[i].len);
		lua_rawget(L, -2);
		rc = write_bucket(L, w, names[i], &e);
		lua_pop(L, 1);
	}
	free(names);
	if (rc == 0)
		rc = bbolt_writer_finish(w, &e);
	bbolt_writer_free(w);
	close(fd);
	return rc ? luaL_error(L, "%s", e.msg) : 0;
}

static int bolt_read(lua_State *L)
{
	struct bbolt_file *f;
	struct bbolt_item it;
	struct err e = { 0 };
	int rc = bbolt_open(luaL_checkstring(L, 1), &f, &e);
	if (rc)
		return luaL_error(L, "%s", e.msg);
	struct bbolt_walk *w = bbolt_walk_new(f);
	lua_newtable(L);
	while ((rc = bbolt_walk_next(w, &it, &e)) == 0 && it.event != BBOLT_END) {
		if (it.event == BBOLT_BUCKET) {
			lua_pushlstring(L, it.key.p, it.key.len);
			lua_newtable(L);
		} else if (it.event == BBOLT_BUCKET_END) {
			lua_rawset(L, -3);
		} else {
			lua_pushlstring(L, it.key.p, it.key.len);
			lua_pushlstring(L, it.value.p, it.value.len);
			lua_rawset(L, -3);
		}
	}
	bbolt_walk_free(w);
	bbolt_close(f);
	return rc ? luaL_error(L, "%s", e.msg) : 1;
}

int luaopen_bolt(lua_State *L);
int luaopen_bolt(lua_State *L)
{
	static const luaL_Reg functions[] = { { "write", bolt_write }, { "read", bolt_read }, { NULL, NULL } };
	luaL_newlib(L, functions);
	return 1;
}
