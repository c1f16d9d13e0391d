/* The process_* metrics follow the state of the process. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/prom_process.h"

static double metric(const char *name)
{
	struct buf out = { 0 };
	char start[64];

	snprintf(start, sizeof(start), "\nprocess_%s ", name);
	prom_put_process(&out, 5000);
	const char *line = strstr(buf_cstr(&out), start);
	const double value = line ? strtod(line + strlen(start), NULL) : -1;

	buf_fini(&out);
	return value;
}

static void test_metrics_describe_this_process(void **state)
{
	const long before = (long)metric("open_fds");
	const int fd = dup(STDERR_FILENO);

	(void)state;
	assert_int_equal((long)metric("open_fds"), before + 1);
	close(fd);
	assert_int_equal((long)metric("max_fds"), sysconf(_SC_OPEN_MAX));
	assert_int_equal((long)metric("start_time_seconds"), 5);
	assert_in_range((long)metric("threads"), 1, 2); /* A sanitizer may add one. */
	assert_in_range((long)metric("resident_memory_bytes"), 100000, (long)metric("virtual_memory_bytes"));
	assert_true(metric("cpu_seconds_total") >= 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_metrics_describe_this_process) };

	return cmocka_run_group_tests(tests, NULL, NULL);
}
