/* The checks on a node's own certificate, at load and at reload. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/clock.h"
#include "base/mem.h"
#include "tests/support/tls_files.h"

#define DAY ((int64_t)86400)

static struct tls_files files;
static const struct net_tls_files cluster = { "live.pem", "live.key", "trust.pem", "n1", "10.0.0.1", "n1.example" };
static const struct net_tls_files https = { "live.pem", "live.key", .host = "10.0.0.1" };

static int setup(void **state)
{
	(void)state;
	tls_files_init(&files);
	assert_int_equal(chdir(files.dir), 0);
	tls_make_cert(&files, "ca", "good", "DNS:n1,IP:10.0.0.1");
	tls_make_cert(&files, "ca", "listed", "DNS:n1.example");
	tls_make_cert(&files, "ca", "n9", "DNS:n9");
	tls_make_cert(&files, "ca", "server", "IP:10.0.0.1\\nextendedKeyUsage=serverAuth");
	tls_make_cert(&files, "ca", "client", "IP:10.0.0.1\\nextendedKeyUsage=clientAuth");
	tls_make_ca(&files, "other");
	tls_make_ca(&files, "n1"); /* self-signed */
	tls_run("openssl genpkey -algorithm ed25519 -out ed.key");
	tls_run("openssl req -x509 " TLS_NEW_KEY " -subj /CN=mid -CA ca.pem -CAkey ca.key -keyout mid.key -out mid.pem"
	        " 2>/dev/null");
	tls_make_cert(&files, "mid", "deep", "IP:10.0.0.1");
	tls_run("openssl x509 -req -in good.csr -extfile good.ext -CA ca.pem -CAkey ca.key -days 0"
	        " -out expired.pem 2>/dev/null");
	tls_run("openssl x509 -in ca.pem -key ca.key -days 0 -out expired-ca.pem");
	return 0;
}

static int teardown(void **state)
{
	(void)state;
	tls_files_fini(&files);
	return 0;
}

static void install(const char *certs, const char *key, const char *cas)
{
	tls_run("cat %s >live.pem; cat %s >live.key; cat %s >trust.pem", certs, key, cas);
}

static void test_load_and_reload_find_the_same_problems(void **state)
{
	static const struct {
		const struct net_tls_files *use;
		const char *certs, *key, *cas, *problem;
		bool starts;
	} cases[] = {
		{ &cluster, "listed.pem", "listed.key", "ca.pem", NULL, true },
		{ &cluster, "deep.pem", "deep.key", "mid.pem", NULL, true },
		{ &cluster, "deep.pem mid.pem", "deep.key", "ca.pem", NULL, true },
		{ &cluster, "good.pem", "good.key", "expired-ca.pem other.pem ca.pem", NULL, true },
		{ &cluster, "deep.pem", "deep.key", "ca.pem", "does not verify against trust.pem", false },
		{ &cluster, "good.pem", "good.key", "other.pem", "does not verify against trust.pem", false },
		{ &cluster, "n1.pem", "n1.key", "other.pem n1.pem", NULL, true },
		{ &cluster, "n1.pem", "n1.key", "other.pem", "is self-signed", true },
		{ &cluster, "other.pem", "other.key", "n1.pem", "does not name n1", false },
		{ &cluster, "good.pem", "ed.key", "ca.pem", "is not the key of", false },
		{ &cluster, "n9.pem", "n9.key", "ca.pem", "does not name n1 or 10.0.0.1", false },
		{ &cluster, "server.pem", "server.key", "ca.pem", "both serverAuth and clientAuth", false },
		{ &cluster, "expired.pem", "good.key", "ca.pem", "the certificate in live.pem expired", true },
		{ &cluster, "good.pem", "good.key", "expired-ca.pem", "a CA of the certificate", true },
		{ &https, "server.pem", "server.key", "ca.pem", NULL, true },
		{ &https, "deep.pem mid.pem", "deep.key", "ca.pem", NULL, true },
		{ &https, "client.pem", "client.key", "ca.pem", "wrong key usage", false },
		{ &https, "good.pem", "ed.key", "ca.pem", "is not the key of", false },
		{ &https, "expired.pem", "good.key", "ca.pem", "expired", true },
		{ &https, "n9.pem", "n9.key", "ca.pem", "does not name 10.0.0.1", true },
		{ &https, "deep.pem ca.pem", "deep.key", "ca.pem", "the rest of that file", true },
	};
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		struct net_tls *running, *started = NULL;
		struct net_tls_status status;
		struct err at_start = { 0 }, at_reload = { 0 };
		const char *problem = cases[i].problem;
		install("good.pem", "good.key", "ca.pem");
		assert_int_equal(net_tls_new(cases[i].use, &running, NULL), 0);
		install(cases[i].certs, cases[i].key, cases[i].cas);
		assert_int_equal(net_tls_new(cases[i].use, &started, &at_start) == 0, cases[i].starts);
		if (started) {
			net_tls_get_status(started, &status);
			if (net_tls_expiry(&status, (int64_t)(clock_wall_ms() / 1000), &at_start) == NET_CERT_VALID) {
				at_start = status.warning;
				assert_int_equal(net_tls_reload(started, NULL), 0); /* a known warning allows renewal */
			}
		}
		const int rc = net_tls_reload(running, &at_reload);
		if (problem ? !strstr(at_start.msg, problem) || !strstr(at_reload.msg, problem) : rc || at_start.code)
			fail_msg("case %zu: start: %s; reload: %s", i, at_start.msg, at_reload.msg);
		net_tls_get_status(running, &status);
		assert_int_equal(status.reload.code, rc);
		assert_int_equal(net_tls_expiry(&status, (int64_t)(clock_wall_ms() / 1000), NULL), NET_CERT_VALID);
		net_tls_free(running);
		net_tls_free(started);
	}
}

static enum net_expiry expiry_on(int64_t day, int64_t lifetime_days)
{
	const struct net_tls_status s = { .files = &https, .leaf = { 0, lifetime_days * DAY } };
	return net_tls_expiry(&s, day * DAY, NULL);
}

static void test_warning_period_depends_on_the_lifetime(void **state)
{
	(void)state;
	assert_int_equal(expiry_on(-1, 365), NET_CERT_EXPIRED);
	assert_int_equal(expiry_on(334, 365), NET_CERT_VALID);
	assert_int_equal(expiry_on(335, 365), NET_CERT_EXPIRING);
	assert_int_equal(expiry_on(365, 365), NET_CERT_EXPIRED);
	assert_int_equal(expiry_on(5, 8), NET_CERT_VALID);
	assert_int_equal(expiry_on(6, 8), NET_CERT_EXPIRING);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_load_and_reload_find_the_same_problems),
		cmocka_unit_test(test_warning_period_depends_on_the_lifetime),
	};
	return cmocka_run_group_tests(tests, setup, teardown);
}
