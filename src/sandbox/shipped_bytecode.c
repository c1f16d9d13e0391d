#include "sandbox/shipped_bytecode.h"

#include <lauxlib.h>
#include <stdio.h>
#include <string.h>

#include "base/embed.h"

bool shipped_path_of(const char *folder, struct str name, char path[static SHIPPED_PATH_MAX])
{
	if (name.len > SHIPPED_PATH_MAX / 2 || memchr(name.p, '/', name.len) || memchr(name.p, '\0', name.len))
		return false;
	const int len = snprintf(path, SHIPPED_PATH_MAX, "policies/%s%.*s.lua", folder, (int)name.len, name.p);
	const char *suffix = path + len - strlen(".lua");
	for (char *dot = strchr(path, '.'); dot != suffix; dot = strchr(dot, '.'))
		*dot = '/';
	return true;
}

static const struct embedded_file *find_bytecode(const char *name, struct str source)
{
	char path[SHIPPED_PATH_MAX];
	if (!shipped_path_of("", str_of(name), path))
		return NULL;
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
