/* The test kit and the controllers agree. This file exposes a control plane to agreement.lua and copy.lua, which
 * have the cases. */
#include "tests/support/control_world.h"

#include <lauxlib.h>
#include <lualib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "base/clock.h"
#include "control/control_internal.h"
#include "fsm/formats.h"
#include "fsm/reports/load.h"
#include "sandbox/lua_value.h"
#include "trial/spec.h"
#include "trial/spec_internal.h"

/* Heartbeat ages follow the test's clock. */
int clock_gettime(clockid_t id, struct timespec *t)
{
	if (!now || (id != CLOCK_MONOTONIC && id != CLOCK_BOOTTIME))
		return (int)syscall(SYS_clock_gettime, id, t);
	*t = (struct timespec){ .tv_sec = (time_t)(now / 1000), .tv_nsec = (long)(now % 1000) * 1000000 };
	return 0;
}

static void **fixture;

/* reset(settings): a new cluster of three voters, with every policy paused. */
static int reset(lua_State *L)
{
	teardown(fixture);
	setup(fixture);
	for (enum fsm_setting s = 0; s < FSM_SETTING_COUNT; s++) {
		if (lua_getfield(L, 1, fsm_settings[s].name) != LUA_TNIL)
			control->flags[s] = lua_tointeger(L, -1);
		lua_pop(L, 1);
	}
	voters(3);
	add_member("n2", true);
	add_member("n3", true);
	for (enum policy_kind k = 0; k < POLICY_KIND_COUNT; k++)
		if (policy_kinds[k].flags & POLICY_PAUSABLE)
			brake(policy_kinds[k].name, true);
	begin_term();
	run(50); /* Loading the empty set of policies clears the faults of the last case. */
	return 0;
}

static enum command_type check_command(lua_State *L)
{
#define NAME(id, ...) #id,
#define TYPE(id, ...) CMD_##id,
	static const char *const names[] = { COMMAND_MAP(NAME) NULL };
	static const enum command_type types[] = { COMMAND_MAP(TYPE) };
	return types[luaL_checkoption(L, 1, NULL, names)];
}

/* apply("TOPIC_CREATE", payload) */
static int apply(lua_State *L)
{
	const enum command_type type = check_command(L);
	struct arena arena = { 0 };
	struct buf json = { 0 };
	struct err e;
	void *payload = arena_zalloc(&arena, COMMAND_PAYLOAD_SIZE);
	lua_write_json(L, 2, &(struct json_writer){ .out = &json });
	if (record_read_json(command_info(type)->payload, str_of(buf_cstr(&json)), &arena, payload, NULL, &e) != 0)
		fail_msg("%s: %s", lua_tostring(L, 1), e.msg);
	const int refusal = apply_command(type, payload);
	arena_fini(&arena);
	buf_fini(&json);
	return refusal ? luaL_error(L, "%s: %s", lua_tostring(L, 1), fsm_refusal_word(refusal)) : 0;
}

static int advance(lua_State *L)
{
	run((uint64_t)luaL_checkinteger(L, 1));
	return 0;
}

/* inspect(fn): the result of fn(cluster), on the state as the controllers see it. */
static int inspect(lua_State *L)
{
	struct lane *lane = &control->failover.lane;
	assert_true(lane_open_view(lane, now));
	heartbeats_publish(&control->heartbeats, &lane->lv, false);
	spec_push_borrowed(L, world.fsm, &lane->lv.view);
	const int rc = lua_pcall(L, 1, 1, 0);
	lane_close_view(lane);
	return rc == LUA_OK ? 1 : lua_error(L);
}

static int unix_time(lua_State *L)
{
	lua_pushinteger(L, (lua_Integer)(clock_wall_ms() / 1000));
	return 1;
}

static int feature(lua_State *L)
{
	const struct str name = str_of(luaL_checkstring(L, 1));
	lua_pushinteger(L, broker_features_parse(&(struct str_list){ &name, 1 }));
	return 1;
}

/* report(member, stats), or report(topic, stats, partition) for a topic with the id 1111111111111111 */
static int report(lua_State *L)
{
	const struct str name = str_of(luaL_checkstring(L, 1));
	struct fsm_report_key key = fsm_member_key(FSM_REPORT_MEMBER_STATS, name);
	struct lane *lane = &control->failover.lane;
	struct buf json = { 0 };
	struct fsm_stats stats;
	if (lua_isinteger(L, 3))
		key = (struct fsm_report_key){ FSM_REPORT_PARTITION_STATS, (uint32_t)lua_tointeger(L, 3),
			                       fsm_topic_key_of(name, STR_LIT("1111111111111111")) };
	lua_write_json(L, 2, &(struct json_writer){ .out = &json });
	assert_null(fsm_stats_parse(str_of(buf_cstr(&json)), &stats));
	buf_fini(&json);
	assert_true(lane_open_view(lane, now));
	(void)fsm_load_report(lane->lv.view.reports, key, FSM_BROKERS, &stats, lane->lv.view.reports_ms,
	                      (int64_t)lane->lv.view.now_s);
	lane_close_view(lane);
	return 0;
}

/* create(json): the response's error code. */
static int create_topic(lua_State *L)
{
	static struct answered a;
	ask(SVC_TOPIC_CREATE, NULL, luaL_checkstring(L, 1), &a);
	for (int turns = 0; a.count == 0; turns++) {
		assert_true(turns < 20);
		(void)control_turn(control, CONTROL_REQUESTS, now);
		turn();
		if (world.read_count > 0)
			answer_read(0, world.index);
		if (world.proposal_count > 0)
			commit_one();
	}
	lua_pushstring(L, a.code);
	return 1;
}

static int decisions(lua_State *L)
{
	struct buf json = { 0 };
	struct svc_list_cursor cursor = { 0 };
	buf_putc(&json, '[');
	do {
		decisions_list(control->decisions, &(struct svc_decision_query){ .partition = -1, .limit = 100 },
		               &cursor, &json);
	} while (cursor.position);
	buf_putc(&json, ']');
	lua_push_json(L, str_of(buf_cstr(&json)));
	buf_fini(&json);
	return 1;
}

static int fault(lua_State *L)
{
	static struct policy_fault_record all[POLICY_FAULTS_MAX];
	if (policy_faults_copy(all) == 0)
		return 0;
	lua_newtable(L);
	lua_set_str(L, "kind", str_of(sandbox_fault_name(all[0].fault.kind)));
	lua_set_str(L, "message", str_of(all[0].fault.message));
	lua_set_integer(L, "count", (int64_t)all[0].count);
	return 1;
}

static void run_file(void **state, const char *path, const char *name)
{
	static const luaL_Reg functions[] = {
		{ "reset", reset },         { "apply", apply },         { "advance", advance }, { "inspect", inspect },
		{ "create", create_topic }, { "decisions", decisions }, { "fault", fault },     { "time", unix_time },
		{ "feature", feature },     { "report", report },       { NULL, NULL },
	};
	lua_State *L = luaL_newstate();
	fixture = state;
	luaL_openlibs(L);
	luaL_requiref(L, "veena.spec", luaopen_veena_spec, 0);
	assert_int_equal(luaL_loadfile(L, path), LUA_OK);
	luaL_newlib(L, functions);
	lua_pushstring(L, name);
	if (lua_pcall(L, 2, 0, 0) != LUA_OK)
		fail_msg("%s", luaL_tolstring(L, -1, NULL));
	lua_close(L);
}

static void run_cases(void **state, const char *name)
{
	run_file(state, "tests/unit/trial/agreement.lua", name);
}

static void test_copy_reads_like_the_live_view(void **state)
{
	run_file(state, "tests/unit/trial/copy.lua", "");
}

static void test_kit_and_controllers_agree(void **state)
{
	run_cases(state, "agreement");
}

static void test_fallback_keeps_parameters(void **state)
{
	run_cases(state, "parameters");
}

static void test_scan_waits_for_one_budget(void **state)
{
	run_cases(state, "one_budget");
}

static void test_kit_evicts_like_the_controller(void **state)
{
	run_cases(state, "evictions");
}

/* A trial on a server holds up the leader's passes, so a slow policy must not get another pass after the deadline. */
static void test_trial_starts_no_pass_after_its_deadline(void **state)
{
	static const char pass[] = "local veena = require 'veena.spec'\n"
				   "veena.try(veena.shipped('rebalance'), veena.cluster{ members = { 'a' } })";
	lua_State *L = luaL_newstate();
	(void)state;
	luaL_openlibs(L);
	luaL_requiref(L, "veena.spec", luaopen_veena_spec, 0);

	spec_set_deadline(L, clock_mono_ms() + 3600 * 1000, "too late");
	assert_int_equal(luaL_dostring(L, pass), LUA_OK);
	spec_set_deadline(L, clock_mono_ms() - 1, "too late");
	assert_int_not_equal(luaL_dostring(L, pass), LUA_OK);
	assert_string_equal(lua_tostring(L, -1), "too late");
	lua_close(L);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_kit_and_controllers_agree),      TEST(test_copy_reads_like_the_live_view),
		TEST(test_fallback_keeps_parameters),      TEST(test_scan_waits_for_one_budget),
		TEST(test_kit_evicts_like_the_controller), TEST(test_trial_starts_no_pass_after_its_deadline),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
