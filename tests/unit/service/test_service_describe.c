/* Descriptions of log entries: the table is complete, and users' text stays text. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/mem.h"
#include "base/rand.h"
#include "service/describe/change.h"
#include "service/describe/template.h"

/* The topic has the short name "t" in this payload. */
static struct svc_template_input sample_input(struct arena *arena)
{
	static const struct str children[] = { { "x", 1 }, { "y", 1 } };
	const struct cmd_topic_update_if command = {
		.topic = { .name = STR_LIT("[{c}]\""), .retention_ms = 5400000, .children = { children, 2 } },
	};
	struct svc_template_input in = { .payload.type = &cmd_topic_update_if_type, .arena = arena };

	memcpy(in.payload.record, &command, sizeof(command));
	return in;
}

static void test_every_command_has_a_row(void **state)
{
	(void)state;
	for (unsigned type = 1; type <= COMMAND_MAX; type++) {
		if (command_info(type) && !svc_command_is_described(type))
			fail_msg("changes.def has no row for the command \"%s\"", command_info(type)->name);
	}
}

static void test_templates(void **state)
{
	static const char *const cases[][2] = {
		{ "is {topic.name}.", "is [{c}]\"." },
		{ "{topic.children}", "x, y" },
		{ "{t.retention_ms:ms} {t.retention_ms:s} {t.partitions:ms}", "90m 1500h forever" },
		{ "[p={t.partitions}][{t.partitions:if}?][ id={expect_id}][ {t.remote.name}][{t.children:if}!]",
		  "p=0!" },
	};
	struct arena arena = { 0 };
	struct svc_template_input in = sample_input(&arena);
	struct buf out = { 0 };

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		buf_clear(&out);
		svc_template_fill(cases[i][0], &in, &out);
		assert_string_equal(buf_cstr(&out), cases[i][1]);
	}
	buf_fini(&out);
	buf_fini(&in.scratch);
	arena_fini(&arena);
}

/* Templates are constants, so random ones only have to stay within bounds, which the sanitizers check too. */
static void test_malformed_templates(void **state)
{
	static const char alphabet[] = "{{}}[]:.ttxs";
	struct arena arena = { 0 };
	struct svc_template_input in = sample_input(&arena);
	struct buf out = { 0 };
	struct rand rand;

	(void)state;
	rand_seed(&rand, 1);
	for (int round = 0; round < 20000; round++) {
		char template[13] = "";

		for (size_t i = 0; i < sizeof(template) - 1; i++)
			template[i] = alphabet[rand_below(&rand, sizeof(alphabet) - 1)];
		buf_clear(&out);
		svc_template_fill(template, &in, &out);
		assert_in_range(out.len, 0, 1000);
	}
	buf_fini(&out);
	buf_fini(&in.scratch);
	arena_fini(&arena);
}

static void test_a_long_entry_is_summarised(void **state)
{
	struct arena arena = { 0 };
	struct entry_builder b;
	struct slab *entry;
	struct err e;

	(void)state;
	entry_builder_init(&b);
	for (uint32_t p = 0; p < 100; p++)
		entry_builder_add(
		    &b, CMD_PARTITION_PIN,
		    &(struct cmd_partition_pin){ .topic = STR_LIT("t"), .partition = p, .pinned = p != 1 });
	assert_int_equal(entry_builder_finish(&b, &(struct entry_header){ 0 }, &entry, &e), 0);
	const struct entry logged = { .kind = ENTRY_COMMAND, .data = entry->data, .len = (uint32_t)entry->len };
	const struct svc_change change = svc_describe_entry(&logged, &arena);

	assert_true(str_eq(svc_describe_proposal(entry, &arena), change.text));
	assert_true(str_is(change.subject, "t/0"));
	assert_true(str_is(change.text, "pin t/0; unpin t/1; pin t/2; and 97 more"));
	assert_false(change.is_bookkeeping);
	slab_unref(entry);
	entry_builder_fini(&b);
	arena_fini(&arena);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_every_command_has_a_row),
		cmocka_unit_test(test_templates),
		cmocka_unit_test(test_malformed_templates),
		cmocka_unit_test(test_a_long_entry_is_summarised),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
