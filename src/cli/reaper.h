/* cli/reaper.h - the parent process of one run of a command under `veena worker`.
 *
 * A reaper is a child of the supervisor and a subreaper, so every process that the command starts remains its
 * descendant. It exits when it has none left. It has no clock: the supervisor tells it when to signal them. If the
 * supervisor dies, the reaper kills them at once. It keeps the supervisor's standard input open until it exits, which
 * lets the worker wait for the reapers of a dead supervisor.
 *
 * It writes lines of JSON to `events`: {"code": N, "signal": N} when the command's own process has exited, and
 * {"is_empty": true} when all descendants have.   Thread: main.
 */
#ifndef CLI_REAPER_H
#define CLI_REAPER_H

#include <sys/types.h>

struct reaper_command {
	char **argv, **env;
	const char *directory; /* The caller's is used if this is NULL or does not exist. */
	int out, err;          /* the command's standard output and error */
	int events;
	/* A pipe. When the supervisor closes it or dies, the kernel kills the command's process group, even if the
	 * reaper was killed too. */
	int tie[2];
};

/* Returns the reaper's pid, or -1 with errno. It does not wait for the command, which may hang while it starts. If the
 * command cannot be executed, it prints why and exits with status 127. The caller keeps its descriptors. */
pid_t reaper_start(const struct reaper_command *command);

enum reaper_request {
	REAPER_TERM_MAIN,  /* SIGTERM to the command's own process, and to the others once it has exited */
	REAPER_TERM_GROUP, /* SIGTERM to the command's process group, and to the others once the command has exited */
	REAPER_TERM_ALL,   /* SIGTERM to each descendant that has not had it */
	REAPER_KILL,       /* SIGKILL until no descendant is left */
	REAPER_MEASURE,    /* Write the event {"cpu_ms": N, "memory_bytes": N}; see descendants.h. */
};

void reaper_request(pid_t reaper, enum reaper_request request);

#endif /* CLI_REAPER_H */
