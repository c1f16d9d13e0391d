/* Creates that wait together share the set-up of a run, and each gets exactly what it would get alone. */
#include "tests/support/control_world.h"

#include "control/calls/place.h"
#include "control/control_internal.h"
#include "control/policy/policy_internal.h"
#include "fsm/formats.h"
#include "sandbox/heap.h"

/* The policies fail for the topics "error" and "spin". */
static const char *const topics[] = { "a", "b", "error", "c", "spin", "d", "e" };

struct outcome {
	char text[2048];
	bool was_shared; /* The set-up was still saved after the call. */
};

static unsigned long long count_instructions(const struct sandbox *sb)
{
	return sb ? sandbox_instructions(sb) : 0;
}

static void describe_call(struct lane *lane, const char *topic, struct outcome *out)
{
	static const uint32_t partitions[] = { 0, 1, 2 };
	struct arena arena = { 0 };
	struct place_result result;
	struct sandbox_fault fault;
	struct buf text = { 0 };
	const char *json = arena_printf(&arena, "{\"name\":\"%s\",\"partitions\":3,\"replicas\":2}", topic);
	const struct place_request request = { str_of(json), partitions, ARRAY_LEN(partitions), .replicas = 2 };

	if (place_call(lane->policies, &sandbox_budget_request, &lane->lv.view, &request, &arena, &result, &fault) !=
	    0) {
		buf_printf(&text, "fault: %s", fault.message);
	} else {
		for (size_t p = 0; p < request.count; p++) {
			for (size_t i = 0; i < result.owners[p].count; i++)
				buf_printf(&text, STR_FMT " ", STR_ARG(result.owners[p].items[i]));
		}
		buf_puts(&text, result.reason);
	}
	const struct policy_set *ps = lane->policies;

	buf_printf(&text, "; source %d; log: %s", (int)ps->answered[POLICY_PLACEMENT].source, buf_cstr(&lane->lv.log));
	/* Under AddressSanitizer each run builds a new state, whose hash seed changes the count slightly. */
	if (HEAP_POOLED)
		buf_printf(&text, "; instructions %llu %llu", count_instructions(ps->precompiled[POLICY_PLACEMENT]),
		           count_instructions(ps->preloaded[POLICY_PLACEMENT]));
	buf_clear(&lane->lv.log);
	snprintf(out->text, sizeof(out->text), "%s", buf_cstr(&text));
	out->was_shared = ps->batch.version != NULL;
	buf_fini(&text);
	arena_fini(&arena);
}

static void place_all(bool is_batch, struct outcome outcomes[])
{
	struct lane *lane = &control->requests.lane;

	lane_refresh(lane, now);
	assert_true(lane_open_view(lane, now));
	if (is_batch)
		policy_begin_batch(lane->policies);
	for (size_t i = 0; i < ARRAY_LEN(topics); i++)
		describe_call(lane, topics[i], &outcomes[i]);
	policy_end_batch(lane->policies);
	lane_close_view(lane);
}

/* Returns the outcome of the last create. */
static const char *compare_batch_with_single_calls(bool is_shared)
{
	static struct outcome alone[ARRAY_LEN(topics)], together[ARRAY_LEN(topics)];

	begin_term();
	add_broker("b1");
	add_broker("b2");
	add_broker("b3");
	place_all(false, alone); /* This fills the cache of compiled chunks. */
	place_all(false, alone);
	place_all(true, together);
	for (size_t i = 0; i < ARRAY_LEN(topics); i++)
		assert_string_equal(together[i].text, alone[i].text);
	assert_int_equal(together[ARRAY_LEN(topics) - 1].was_shared, is_shared && HEAP_POOLED);
	return together[ARRAY_LEN(topics) - 1].text;
}

#define FAIL_FOR(name) "if " name " == 'error' then error('no') end\nwhile " name " == 'spin' do end\n"

static void test_built_in_policies(void **state)
{
	(void)state;
	assert_non_null(strstr(compare_batch_with_single_calls(true), "2 of 2 replicas, round robin over 4 members"));
}

static void test_policy_sees_nothing_of_the_other_creates(void **state)
{
	(void)state;
	push("placement",
	     "--!veena 2\n"
	     "local calls, drawn = 0, math.random(1000000)\n"
	     "return { place = function(cluster, topic)\n"
	     "  calls = calls + 1\n"
	     "  math.seen = (math.seen or '') .. topic.name\n" FAIL_FOR(
		 "topic.name") "  cluster:log('placing ' .. topic.name)\n"
	                       "  return { [0] = 'b1' }, ('call %d of %s, %d %d %d'):format(calls, math.seen, drawn,\n"
	                       "    math.random(1000000), cluster:random(1000000))\n"
	                       "end }");
	assert_non_null(strstr(compare_batch_with_single_calls(true), "b1 call 1 of e, "));
}

static void push_layout(const char *source)
{
	const struct str_pair text = { S("layout"), str_of(source) };
	const struct cmd_policy_push c = { .version = 1, .kinds = { &text, 1 }, .author = S("ann") };

	assert_int_equal(apply_command(CMD_POLICY_PUSH_4, &c), 0);
}

static void test_layout_sees_nothing_of_the_other_creates(void **state)
{
	(void)state;
	push_layout(
	    "--!veena 2\n"
	    "local first\n"
	    "return { goals = function()\n"
	    "  return { { name = 'not_first', forbids = function(cluster, p, m)\n"
	    "    first = first or p.topic\n" FAIL_FOR("p.topic") "    return m.id == (first == 'a' and 'b1' or 'b2')\n"
								 "  end } }\n"
								 "end }");
	const char *last = compare_batch_with_single_calls(true);

	assert_non_null(strstr(last, "the goal not_first excluded b2"));
}

static void test_set_up_that_logs_runs_for_each_create(void **state)
{
	(void)state;
	push("placement", "--!veena 2\nprint('loading')\nreturn { place = function() return { [0] = 'b1' } end }");
	assert_non_null(strstr(compare_batch_with_single_calls(false), "log: loading"));
}

static void test_allowed_is_asked_for_each_create(void **state)
{
	(void)state;
	push("placement", "--!veena 2\n"
	                  "return { place = function() return { [0] = 'b1', [1] = 'b2' } end,\n"
	                  "  allowed = function(cluster, topic, partition, m) return m.id ~= 'b1' end }");
	assert_memory_equal(compare_batch_with_single_calls(false), "b2 partition 0", strlen("b2 partition 0"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_built_in_policies),
		TEST(test_policy_sees_nothing_of_the_other_creates),
		TEST(test_layout_sees_nothing_of_the_other_creates),
		TEST(test_set_up_that_logs_runs_for_each_create),
		TEST(test_allowed_is_asked_for_each_create),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
