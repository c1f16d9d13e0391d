/* The text and JSON forms of log lines. tests/fuzz/fuzz_log.c checks arbitrary arguments. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <math.h>
#include <stdio.h>

#include "base/bytes.h"
#include "base/log.h"

static char line[32768];

static void keep_line(void *arg, enum log_level level, const char *text)
{
	(void)arg;
	(void)level;
	snprintf(line, sizeof(line), "%s", text);
}

static void assert_ends_with(const char *end)
{
	assert_true(strlen(line) >= strlen(end));
	assert_string_equal(line + strlen(line) - strlen(end), end);
}

static void test_text_is_quoted_and_escaped(void **state)
{
	(void)state;
	log_configure(LOG_LEVEL_INFO, LOG_FORMAT_TEXT);
	log_info("peer.up", "peer=%s", "n2");
	log_debug("not.shown", "x=1");
	assert_ends_with("Z info  peer.up node=n1 peer=n2\n");
	log_info("e", "dir=%s/lib reason=\"%s\"; 100%% of %.*s", "/my apps", "a\" ok=\"yes", 2, "abc");
	assert_ends_with(" dir=\"/my apps/lib\" reason=\"a\\\" ok=\\\"yes\"; 100% of ab\n");
	log_info("e", "v=%s", "\n\x1b\x7f\xc2\x9b\xe2\x80\xa8\xe2\x80\x8f\xff\xc3\xa9\xc3");
	assert_ends_with(" v=\"\\u000a\\u001b\\u007f\\u009b\\u2028\\u200f\\ufffd\xc3\xa9\\ufffd\"\n");
}

static void test_every_byte_is_escaped_at_every_position(void **state)
{
	(void)state;
	log_configure(LOG_LEVEL_INFO, LOG_FORMAT_TEXT);
	for (int byte = 1; byte <= UINT8_MAX; byte++) {
		for (size_t at = 0; at < 18; at++) {
			char text[] = "abcdefgh !#[]~opqr", escaped[64];

			text[at] = (char)byte;
			log_info("e", "v=\"%s\"", text);
			assert_non_null(strstr(line, log_quote(escaped, sizeof(escaped), text, strlen(text))));
		}
	}
}

static void test_json_types_follow_the_format(void **state)
{
	(void)state;
	log_configure(LOG_LEVEL_INFO, LOG_FORMAT_JSON);
	log_info("e", "topic=%s n=%d", "123", -4);
	assert_ends_with("\"event\":\"e\",\"node\":\"n1\",\"msg\":\"topic=123 n=-4\",\"topic\":\"123\",\"n\":-4}\n");
	log_info("e", "id=%04x log=%u..%u max=%zu; some text", 16u, 1u, 2u, SIZE_MAX);
	assert_ends_with(",\"id\":\"0010\",\"log\":\"1..2\",\"max\":18446744073709551615}\n");
	log_info("e", "a=%.1f b=%g empty=%s msg=\"two words\"", 0.5, (double)INFINITY, "");
	assert_ends_with(",\"a\":0.5,\"b\":\"inf\",\"empty\":\"\",\"field_msg\":\"two words\"}\n");
}

static void test_long_value_keeps_later_fields(void **state)
{
	char big[3001] = "";

	(void)state;
	for (size_t i = 0; i + 1 < sizeof(big); i++)
		big[i] = "\xc3\xa9"[i % 2];
	log_configure(LOG_LEVEL_INFO, LOG_FORMAT_JSON);
	for (int shift = 0; shift < 2; shift++) {
		log_info("e", "target=\"%.*s%s\" status=%d", shift, "a", big, 400);
		assert_ends_with("\xc3\xa9...\",\"status\":400}\n");
		log_quote(line, 20 + (size_t)shift, big, strlen(big));
		assert_ends_with("\xc3\xa9...");
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_text_is_quoted_and_escaped),
		cmocka_unit_test(test_every_byte_is_escaped_at_every_position),
		cmocka_unit_test(test_json_types_follow_the_format),
		cmocka_unit_test(test_long_value_keeps_later_fields),
	};

	log_set_sink(keep_line, NULL);
	log_set_node("n1");
	return cmocka_run_group_tests(tests, NULL, NULL);
}
