/* tests/support/steady_clock.h - a clock that stands still while the machine has no time for this process: between two
 * looks at it STEADY_STEP_NS pass at most. What a test measures by it is what the code lets it wait for, on every
 * machine.
 *
 * In the place of the C library's, for libev too. For one .c file each.
 */
#ifndef TESTS_SUPPORT_STEADY_CLOCK_H
#define TESTS_SUPPORT_STEADY_CLOCK_H

#include <pthread.h>
#include <stdint.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define STEADY_STEP_NS 20000000

int clock_gettime(clockid_t id, struct timespec *t)
{
	static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
	static int64_t last_ns, shown_ns;

	if (id != CLOCK_MONOTONIC && id != CLOCK_BOOTTIME)
		return (int)syscall(SYS_clock_gettime, id, t);
	pthread_mutex_lock(&lock);
	(void)syscall(SYS_clock_gettime, CLOCK_MONOTONIC, t);
	const int64_t now_ns = t->tv_sec * 1000000000 + t->tv_nsec;
	const int64_t passed_ns = now_ns - last_ns;
	shown_ns += last_ns > 0 && passed_ns > STEADY_STEP_NS ? STEADY_STEP_NS : passed_ns;
	last_ns = now_ns;
	*t = (struct timespec){ .tv_sec = shown_ns / 1000000000, .tv_nsec = shown_ns % 1000000000 };
	pthread_mutex_unlock(&lock);
	return 0;
}

#endif /* TESTS_SUPPORT_STEADY_CLOCK_H */
