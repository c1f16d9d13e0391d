/* The lines that bring a client from any revision of a topic's routes to the latest. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "http/watch/route_table.h"

#define ROUTE(partition, leader) "{\"partition\":" #partition ",\"leader\":\"" leader "\"}"
#define TABLE(id, routes) "{\"topic_id\":\"" id "\",\"routes\":[" routes "]}"
#define LINE(op, index) "{\"op\":\"" op "\",\"index\":" #index ",\"record\":"
#define LIKE_A_ROUTE "},{\\\"partition\\\":7"

static void assert_line(const struct route_table *t, uint64_t revision, const char *expected)
{
	struct buf line = { 0 };

	route_table_write_line(t, revision, &line);
	assert_string_equal(buf_cstr(&line), expected);
	buf_fini(&line);
}

static void test_a_patch_covers_all_skipped_revisions(void **state)
{
	struct route_table t = { 0 };

	(void)state;
	route_table_update(&t, 5, STR_LIT(TABLE("a", ROUTE(0, "x") "," ROUTE(1, "x") "," ROUTE(2, "x"))));
	route_table_update(&t, 6, STR_LIT(TABLE("a", ROUTE(0, LIKE_A_ROUTE) "," ROUTE(1, "x") "," ROUTE(2, "x"))));
	for (raft_index index = 7; index <= 8; index++)
		route_table_update(&t, index,
		                   STR_LIT(TABLE("a", ROUTE(0, LIKE_A_ROUTE) "," ROUTE(1, "x") "," ROUTE(2, "y"))));
	assert_int_equal(t.revision, 3);
	assert_line(&t, 2, LINE("patch", 8) TABLE("a", ROUTE(2, "y")));
	assert_line(&t, 1, LINE("patch", 8) TABLE("a", ROUTE(0, LIKE_A_ROUTE) "," ROUTE(2, "y")));
	route_table_fini(&t);
}

static void test_another_topic_or_size_needs_the_whole_table(void **state)
{
	struct route_table t = { 0 };

	(void)state;
	route_table_update(&t, 5, STR_LIT(TABLE("a", ROUTE(0, "x"))));
	route_table_update(&t, 6, STR_LIT(TABLE("b", ROUTE(0, "x"))));
	assert_line(&t, 1, LINE("put", 6) TABLE("b", ROUTE(0, "x")));
	route_table_update(&t, 7, STR_LIT(TABLE("b", ROUTE(0, "x") "," ROUTE(1, "x"))));
	route_table_update(&t, 8, STR_LIT(TABLE("b", ROUTE(0, "x") "," ROUTE(1, "y"))));
	assert_line(&t, 2, LINE("put", 8) TABLE("b", ROUTE(0, "x") "," ROUTE(1, "y")));
	route_table_update(&t, 9, STR_LIT(""));
	assert_line(&t, 4, "{\"op\":\"delete\",\"index\":9");
	route_table_fini(&t);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_patch_covers_all_skipped_revisions),
		cmocka_unit_test(test_another_topic_or_size_needs_the_whole_table),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
