/* Preloaded into a worker. Any process that is forked below it stops at once if the working directory has the file
 * `freeze-fork`, or in its own session if it has `freeze-setsid`. The child removes the file. */
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static void freeze_on(const char *file)
{
	if (unlink(file) == 0)
		(void)raise(SIGSTOP);
}

static void after_fork(void)
{
	freeze_on("freeze-fork");
}

pid_t setsid(void)
{
	const pid_t session = (pid_t)syscall(SYS_setsid);

	freeze_on("freeze-setsid");
	return session;
}

__attribute__((constructor)) static void install(void)
{
	if (pthread_atfork(NULL, NULL, after_fork) != 0)
		abort();
}
