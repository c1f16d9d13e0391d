#include "daemon/shutdown.h"

#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/wake.h"

#define POLL_MS 250
#define FLUSH_S 2 /* for the last log lines */

static struct {
	pthread_t thread;
	struct wake wake;
	unsigned timeout_s; /* 0: not running */
	_Atomic bool begun, finished;
	_Atomic int status;
} watchdog;

static void on_alarm(int sig)
{
	(void)sig;
	_exit(watchdog.status);
}

static void exit_after_flush(int status)
{
	watchdog.status = status;
	(void)signal(SIGALRM, on_alarm);
	alarm(FLUSH_S);
}

static bool is_stop_pending(void)
{
	sigset_t pending;
	return sigpending(&pending) == 0 && (sigismember(&pending, SIGTERM) || sigismember(&pending, SIGINT));
}

static void *watchdog_main(void *arg)
{
	uint64_t deadline_ms = UINT64_MAX;
	while (clock_mono_ms() < deadline_ms) {
		wake_prepare(&watchdog.wake);
		if (watchdog.finished)
			return arg;
		if (deadline_ms == UINT64_MAX && (watchdog.begun || is_stop_pending()))
			deadline_ms = clock_mono_ms() + 1000ull * watchdog.timeout_s;
		wake_wait(&watchdog.wake, POLL_MS);
		wake_clear(&watchdog.wake);
	}
	/* The log's thread writes the line, so this call does not block. */
	log_error("stop.timeout", "after_s=%u remedy=\"check the disk; the next start recovers from the log\"",
	          watchdog.timeout_s);
	usleep(POLL_MS * 1000);
	_exit(1);
}

int shutdown_watch(unsigned timeout_s, struct err *e)
{
	wake_init(&watchdog.wake);
	watchdog.timeout_s = timeout_s;
	const int errnum = pthread_create(&watchdog.thread, NULL, watchdog_main, NULL);
	if (errnum) {
		watchdog.timeout_s = 0;
		return err_set_errno(e, ERR_SYSTEM, errnum, "cannot start the shutdown watchdog");
	}
	(void)pthread_setname_np(watchdog.thread, "veena-watchdog");
	return 0;
}

void shutdown_begin(void)
{
	watchdog.begun = true;
}

void shutdown_finish(int status)
{
	if (watchdog.timeout_s) {
		watchdog.finished = true;
		wake_signal(&watchdog.wake);
		(void)pthread_join(watchdog.thread, NULL);
		wake_fini(&watchdog.wake);
	}
	exit_after_flush(status);
	log_stop();
	alarm(0);
}
