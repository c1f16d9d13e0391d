#include "sandbox/bytecode_cache.h"

#include <lauxlib.h>

#include "base/arena.h"
#include "base/buf.h"
#include "base/mem.h"

#define CODES_MAX 64 /* all policies of one thread with their modules are about thirty */

struct code {
	struct str name, source, code;
};

struct bytecode_cache {
	struct code items[CODES_MAX];
	size_t count, bytes;
	struct arena arena; /* of all texts */
	struct buf dump;
};

struct bytecode_cache *bytecode_cache_new(void)
{
	return mem_zalloc(sizeof(struct bytecode_cache));
}

void bytecode_cache_free(struct bytecode_cache *c)
{
	if (!c)
		return;
	arena_fini(&c->arena);
	buf_fini(&c->dump);
	mem_free(c);
}

bool bytecode_cache_push(struct bytecode_cache *c, lua_State *L, struct str name, struct str source)
{
	for (size_t i = 0; i < c->count; i++) {
		const struct code *k = &c->items[i];
		if (!str_eq(k->source, source) || !str_eq(k->name, name))
			continue;
		if (luaL_loadbufferx(L, k->code.p, k->code.len, "", "b") != LUA_OK)
			lua_error(L); /* no memory left */
		return true;
	}
	return false;
}

static int write_code(lua_State *L, const void *bytes, size_t size, void *arg)
{
	(void)L;
	buf_put(arg, bytes, size);
	return 0;
}

void bytecode_cache_add(struct bytecode_cache *c, lua_State *L, struct str name, struct str source)
{
	buf_clear(&c->dump);
	lua_dump(L, write_code, &c->dump, 0);
	const size_t bytes = name.len + source.len + c->dump.len;
	if (bytes > BYTECODE_CACHE_BYTES)
		return;
	if (c->count == CODES_MAX || c->bytes + bytes > BYTECODE_CACHE_BYTES) {
		arena_fini(&c->arena);
		c->count = c->bytes = 0;
	}
	c->bytes += bytes;
	c->items[c->count++] = (struct code){
		.name = arena_str(&c->arena, name),
		.source = arena_str(&c->arena, source),
		.code = arena_str(&c->arena, (struct str){ (const char *)c->dump.data, c->dump.len }),
	};
}
