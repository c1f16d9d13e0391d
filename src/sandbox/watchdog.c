/* Interrupt trusted runs, which have no instruction hook, so that an endless loop still meets the time limit.
 *
 * A timer on the thread's CPU clock sends it a signal, and the handler installs a hook. Lua permits lua_sethook in a
 * signal handler. An idle thread gets no signals. */
#include <signal.h>
#include <stdatomic.h>
#include <unistd.h>

#include "sandbox/sandbox_internal.h"

#define PERIOD_NS 50000000

#ifndef sigev_notify_thread_id /* missing in older releases of glibc */
#define sigev_notify_thread_id _sigev_un._tid
#endif

static thread_local _Atomic(lua_State *) watched;

static void on_signal(int number)
{
	lua_State *L = atomic_load(&watched);
	(void)number;
	if (L)
		lua_sethook(L, budget_hook, LUA_MASKCOUNT, 1);
}

void watchdog_watch(lua_State *L)
{
	atomic_store(&watched, L);
}

bool watchdog_start(struct watchdog *w)
{
	if (w->is_running && pthread_equal(w->thread, pthread_self()))
		return true;
	const struct sigaction action = { .sa_handler = on_signal, .sa_flags = SA_RESTART };
	const struct itimerspec period = { { 0, PERIOD_NS }, { 0, PERIOD_NS } };
	struct sigevent event = { .sigev_notify = SIGEV_THREAD_ID, .sigev_signo = SIGVTALRM };
	sigset_t set;
	event.sigev_notify_thread_id = gettid();
	sigemptyset(&set);
	sigaddset(&set, SIGVTALRM);
	watchdog_stop(w);
	watchdog_watch(NULL); /* The first use of a thread-local variable may allocate, which the handler must not. */
	w->thread = pthread_self();
	w->is_running = sigaction(SIGVTALRM, &action, NULL) == 0 && pthread_sigmask(SIG_UNBLOCK, &set, NULL) == 0 &&
	                timer_create(CLOCK_THREAD_CPUTIME_ID, &event, &w->timer) == 0;
	if (w->is_running && timer_settime(w->timer, 0, &period, NULL) != 0)
		watchdog_stop(w);
	return w->is_running;
}

void watchdog_stop(struct watchdog *w)
{
	if (w->is_running)
		timer_delete(w->timer);
	w->is_running = false;
}
