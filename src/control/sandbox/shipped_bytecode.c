#include "control/sandbox/shipped_bytecode.h"

#include <lauxlib.h>
#include <stdio.h>
#include <string.h>

#include "base/embed.h"

bool shipped_bytecode_push(lua_State *L, const char *name, struct str source)
{
	const char *dot = strchr(name, '.');
	if (!dot)
		return false;
	char path[128];
	snprintf(path, sizeof(path), "policies/%.*s/%s.lua", (int)(dot - name), name, dot + 1);
	const struct embedded_file *code = embedded_find(embedded_modules, embedded_module_count, path);
	if (!code || embedded_find(embedded_files, embedded_file_count, path)->data != source.p)
		return false;
	if (luaL_loadbufferx(L, code->data, code->len, name, "b") == LUA_OK)
		return true;
	lua_pop(L, 1);
	return false;
}
