#include "control/sandbox/shipped_bytecode.h"

#include <lauxlib.h>
#include <stdio.h>
#include <string.h>

#include "base/embed.h"

static const struct embedded_file *find_bytecode(const char *name, struct str source)
{
	const char *dot = strchr(name, '.');
	if (!dot || strcmp(dot, ".lua") == 0)
		return NULL;
	char path[128];
	snprintf(path, sizeof(path), "policies/%.*s/%s.lua", (int)(dot - name), name, dot + 1);
	const struct embedded_file *code = embedded_find(embedded_modules, embedded_module_count, path);
	if (!code || embedded_find(embedded_files, embedded_file_count, path)->data != source.p)
		return NULL;
	return code;
}

bool shipped_bytecode_has(const char *name, struct str source)
{
	return find_bytecode(name, source) != NULL;
}

bool shipped_bytecode_push(lua_State *L, const char *name, struct str source)
{
	const struct embedded_file *code = find_bytecode(name, source);
	if (!code)
		return false;
	if (luaL_loadbufferx(L, code->data, code->len, name, "b") == LUA_OK)
		return true;
	lua_pop(L, 1);
	return false;
}
