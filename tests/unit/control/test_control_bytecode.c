/* The bytecode that the build embeds must be what the loader would compile. */
#include <lauxlib.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/buf.h"
#include "base/embed.h"
#include "control/policy/policy_internal.h"
#include "sandbox/shipped_bytecode.h"

static int append(lua_State *L, const void *bytes, size_t size, void *out)
{
	(void)L;
	buf_put(out, bytes, size);
	return 0;
}

static void test_each_module_matches_its_source(void **state)
{
	(void)state;
	const struct sandbox_modules modules = policy_modules_of(&(struct policy_text){ 0 });
	lua_State *L = luaL_newstate();
	assert_true(embedded_module_count > 0);
	for (size_t i = 0; i < embedded_module_count; i++) {
		const char *file = luaL_gsub(L, embedded_modules[i].name + strlen("policies/"), ".lua", "");
		const char *name = luaL_gsub(L, file, "/", ".");
		struct str source;
		struct buf built = { 0 }, compiled = { 0 };
		assert_true(modules.find(modules.arg, str_of(name), &source));
		assert_true(shipped_bytecode_push(L, name, source));
		lua_dump(L, append, &built, 0);
		assert_int_equal(luaL_loadbufferx(L, source.p, source.len, lua_pushfstring(L, "@%s", name), "t"),
		                 LUA_OK);
		lua_dump(L, append, &compiled, 0);
		assert_int_equal(built.len, compiled.len);
		assert_memory_equal(built.data, compiled.data, built.len);
		buf_fini(&built);
		buf_fini(&compiled);
		lua_settop(L, 0);
	}
	lua_close(L);
}

static void test_a_users_text_is_never_replaced(void **state)
{
	(void)state;
	lua_State *L = luaL_newstate();
	assert_false(shipped_bytecode_push(L, "engine.read.fleet", STR_LIT("return 1")));
	assert_false(shipped_bytecode_push(L, "lib.fleet", STR_LIT("return 1")));
	assert_false(shipped_bytecode_push(L, "policy", STR_LIT("return 1")));
	assert_int_equal(lua_gettop(L), 0);
	lua_close(L);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_each_module_matches_its_source),
		cmocka_unit_test(test_a_users_text_is_never_replaced),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
