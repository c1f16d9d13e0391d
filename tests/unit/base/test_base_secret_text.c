/* Secret files as editors save them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/bytes.h"
#include "base/secret_text.h"

#define BOM "\xef\xbb\xbf"
#define CLEANS(from, to) assert_cleans(STR_LIT(from), STR_LIT(to))

static void assert_cleans(struct str from, struct str to)
{
	char text[32];
	memcpy(text, from.p, from.len);
	assert_int_equal(secret_text_clean(text, from.len), to.len);
	assert_memory_equal(text, to.p, to.len);
}

static void test_text_loses_what_editors_add(void **state)
{
	(void)state;
	CLEANS("pw", "pw");
	CLEANS("pw\n", "pw");
	CLEANS("pw\r", "pw");
	CLEANS(BOM "\r\npw\r\n \t\r\n\n", "pw");
	CLEANS("one\r\ntwo\r\n", "one\ntwo");
	CLEANS("\xff\xfep\0w\0\r\0\n\0", "pw");
	CLEANS("\xfe\xff\0p\0w", "pw");
	CLEANS(BOM "\r\n", "");
	CLEANS("", "");
}

static void test_spaces_and_binary_data_stay(void **state)
{
	(void)state;
	CLEANS(" p\xc3\xa4ss \n", " p\xc3\xa4ss ");
	CLEANS("\x01key\r\n", "\x01key\r");
	CLEANS(BOM "\x80\n\n", BOM "\x80\n");
	CLEANS("\xff\xfe\xe4\0", "\xff\xfe\xe4\0");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_text_loses_what_editors_add),
		cmocka_unit_test(test_spaces_and_binary_data_stay),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
