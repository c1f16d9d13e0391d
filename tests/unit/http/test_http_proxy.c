/* Trusted networks, X-Forwarded-For, the URL prefix and allowed hosts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/mem.h"
#include "http/proxy.h"
#include "net/subnet.h"

static const char *const trusted[] = { "10.0.0.0/9", "fd00::/8", "192.0.2.7" };
static const char *const hosts[] = { "ops.example", "*.corp.example" };
static const struct http_proxy_options options = { trusted, ARRAY_LEN(trusted), hosts, ARRAY_LEN(hosts), "/veena" };

static void test_networks(void **state)
{
	static const char *const invalid[] = { "", "/8", "proxy", "10.0.0.0/", "10.0.0.0/33", "::/129", "10.0.0.1:80" };
	struct net_subnet subnet;

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(invalid); i++)
		assert_false(net_subnet_parse(invalid[i], &subnet));
	assert_true(http_proxy_is_trusted(&options, "10.127.255.255:1"));
	assert_false(http_proxy_is_trusted(&options, "10.128.0.0:1"));
	assert_true(http_proxy_is_trusted(&options, "[::ffff:192.0.2.7]:1"));
	assert_false(http_proxy_is_trusted(&options, "192.0.2.6:1"));
	assert_true(http_proxy_is_trusted(&options, "[fd12::1]:1"));
	assert_false(http_proxy_is_trusted(&options, "?"));
}

static void test_client_is_the_last_untrusted_address(void **state)
{
	static const char *const cases[][2] = {
		{ "", "10.0.0.1:5" },
		{ " , ", "10.0.0.1:5" },
		{ "192.0.2.1, 192.0.2.2,10.0.0.2 , fd00::1,", "192.0.2.2:0" },
		{ "10.0.0.3, 10.0.0.2", "10.0.0.3:0" },
		{ "192.0.2.1, unknown, 10.0.0.2", "10.0.0.2:0" },
		{ "192.0.2.1:4711", "192.0.2.1:4711" },
		{ "2001:DB8:0::1", "[2001:db8::1]:0" },
		{ "[::ffff:192.0.2.1]:9", "192.0.2.1:9" },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		char peer[SVC_PEER_MAX] = "10.0.0.1:5";

		http_proxy_find_client(&options, str_of(cases[i][0]), peer);
		assert_string_equal(peer, cases[i][1]);
	}
}

static void test_prefixes_and_hosts_match_whole_segments(void **state)
{
	(void)state;
	assert_true(str_is(http_proxy_strip_prefix(&options, STR_LIT("/veena/v1?a")), "/v1?a"));
	assert_true(str_is(http_proxy_strip_prefix(&options, STR_LIT("/veenad/v1")), "/veenad/v1"));
	assert_true(http_proxy_allows_host(&options, STR_LIT("OPS.example")));
	assert_true(http_proxy_allows_host(&options, STR_LIT("a.corp.example")));
	assert_false(http_proxy_allows_host(&options, STR_LIT("shops.example")));
	assert_false(http_proxy_allows_host(&options, STR_LIT("othercorp.example")));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_networks),
		cmocka_unit_test(test_client_is_the_last_untrusted_address),
		cmocka_unit_test(test_prefixes_and_hosts_match_whole_segments),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
