/* codec/text: only a byte order mark names an encoding. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "codec/text.h"

#define DECODES(from, to) assert_decoded(STR_LIT(from), true, STR_LIT(to))
#define KEEPS(bytes) assert_decoded(STR_LIT(bytes), true, STR_LIT(bytes))
#define REFUSES(bytes) assert_decoded(STR_LIT(bytes), false, STR_LIT(bytes))

static void assert_decoded(struct str bytes, bool is_valid, struct str expected)
{
	struct buf file = { 0 };
	buf_put(&file, bytes.p, bytes.len);
	assert_int_equal(text_decode(&file), is_valid);
	assert_true(str_eq((struct str){ (const char *)file.data, file.len }, expected));
	buf_fini(&file);
}

static void test_the_mark_names_the_encoding(void **state)
{
	(void)state;
	DECODES("\xff\xfez\0\xe4\0\xe5\x65\x3d\xd8\x00\xde", "z\u00e4\u65e5\U0001f600");
	DECODES("\xfe\xff\0z\0\xe4\x65\xe5\xd8\x3d\xde\x00", "z\u00e4\u65e5\U0001f600");
	DECODES("\xff\xfe\0\0\x00\xf6\x01\0", "\U0001f600");
	DECODES("\0\0\xfe\xff\0\x01\xf6\x00", "\U0001f600");
	DECODES("\xff\xfe\xe5\x65\xe5\x65\xe5\x65", "\u65e5\u65e5\u65e5");
	DECODES("\xff\xfe", "");
}

static void test_nothing_is_guessed(void **state)
{
	(void)state;
	KEEPS("");
	KEEPS("\xff");
	KEEPS("z\0z\0");
	KEEPS("caf\xe9");
	KEEPS("\xef\xbb\xbf-- caf\xe9");
}

static void test_a_wrong_mark_is_refused(void **state)
{
	(void)state;
	REFUSES("\xff\xfez");
	REFUSES("\xff\xfe\x3d\xd8");
	REFUSES("\xff\xfe\x00\xdez\0");
	REFUSES("\xff\xfe\0\0\0\0\x11\0");
}

static void test_only_a_leading_mark_is_skipped(void **state)
{
	(void)state;
	assert_true(str_is(text_without_mark(STR_LIT("\ufeffz\ufeff")), "z\ufeff"));
	assert_true(str_is(text_without_mark(STR_LIT("\xef\xbb")), "\xef\xbb"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_the_mark_names_the_encoding),
		cmocka_unit_test(test_nothing_is_guessed),
		cmocka_unit_test(test_a_wrong_mark_is_refused),
		cmocka_unit_test(test_only_a_leading_mark_is_skipped),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
