/* The encoding of forwarded requests and their responses. */
#include "tests/support/http_world.h"

#include "http/wire.h"

/* Every prefix of a request and of an answer is refused, none is read beyond its end. */
static void test_wire_refuses_every_prefix(void **state)
{
	(void)state;
	struct http_call call = { .verb = HTTP_VERB_POST, .target = STR_LIT("/v1/topics") }, out;
	struct svc_answer a = { .status = 201, .index = 1u << 20, .content_type = "application/json" }, b;
	struct buf bytes = { 0 };
	struct str body;

	http_wire_put_request(&bytes, &call);
	for (size_t n = 0; n < bytes.len; n++) {
		uint8_t *cut = mem_dup(bytes.data, n ? n : 1);

		assert_int_not_equal(http_wire_get_request(cut, n, &out, NULL), 0);
		mem_free(cut);
	}
	assert_int_equal(http_wire_get_request(bytes.data, bytes.len, &out, NULL), 0);
	buf_clear(&bytes);
	http_wire_put_answer(&bytes, &a);
	for (size_t n = 0; n < bytes.len; n++) {
		uint8_t *cut = mem_dup(bytes.data, n ? n : 1);

		assert_int_not_equal(http_wire_get_answer(cut, n, &b, &body, NULL), 0);
		mem_free(cut);
	}
	assert_int_equal(http_wire_get_answer(bytes.data, bytes.len, &b, &body, NULL), 0);
	assert_int_equal(b.index, a.index);
	assert_string_equal(b.content_type, a.content_type);
	buf_fini(&bytes);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_wire_refuses_every_prefix) };

	return cmocka_run_group_tests(tests, NULL, NULL);
}
