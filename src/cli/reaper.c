/* The reaper is a fork of the supervisor that never returns to Lua. It keeps all signals blocked and waits for them, so
 * a request that arrives while it starts is not lost, and a signal that is meant for the command does not end it. */
#include "cli/reaper.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cli/descendants.h"

/* Each request has a real-time signal, because some programs send SIGUSR1 or SIGTERM to their parent. */
#define FIRST_REQUEST (SIGRTMIN + 1)
#define POLL_INTERVAL_NS 20000000
#define EXIT_CANNOT_RUN 127

/* The reaper's descriptors after the standard three. */
enum { FD_EVENTS = 3, FD_TIE_READ, FD_TIE_WRITE, FD_END };

/* Closes the supervisor's other descriptors, which include the ties of other runs. The sources are all above FD_END,
 * because the supervisor's event loop holds the lower numbers. */
static bool arrange_descriptors(const struct reaper_command *c)
{
	if (dup2(c->out, STDOUT_FILENO) < 0 || dup2(c->err, STDERR_FILENO) < 0 || dup2(c->events, FD_EVENTS) < 0 ||
	    dup2(c->tie[0], FD_TIE_READ) < 0 || dup2(c->tie[1], FD_TIE_WRITE) < 0)
		return false;
	closefrom(FD_END);
	return true;
}

/* When the other end of this pipe closes, the kernel sends SIGKILL to the caller's process group. */
static bool kill_on_hangup(int fd)
{
	return fcntl(fd, F_SETOWN, -getpgrp()) == 0 && fcntl(fd, F_SETSIG, SIGKILL) == 0 &&
	       fcntl(fd, F_SETFL, O_ASYNC) == 0;
}

/* A deploy may delete a release that is still in use. That must not fail the checks of its running commands, or the
 * start of a program that does not need the directory. */
static void enter_directory(const char *path)
{
	if (chdir(path) == 0)
		return;
	if (errno != ENOENT) {
		dprintf(STDERR_FILENO, "cannot enter %s: %m\n", path);
		_exit(EXIT_CANNOT_RUN);
	}
	dprintf(STDERR_FILENO, "%s no longer exists; starting in the worker's own directory\n", path);
}

/* Returns only on failure. Both ends of the tie are armed, because the kernel may close the descriptors of a dying
 * process in either order. Until closefrom this process holds the tie itself, so it must die with its parent. */
static void exec_command(const struct reaper_command *c)
{
	sigset_t none;

	close(STDIN_FILENO);
	if (prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0) != 0 || setsid() < 0 || !kill_on_hangup(FD_TIE_READ) ||
	    !kill_on_hangup(FD_TIE_WRITE) || open("/dev/null", O_RDONLY) != STDIN_FILENO)
		return;
	closefrom(FD_EVENTS); /* An exec that hangs must not keep the tie open. */
	for (int number = 1; number < NSIG; number++)
		(void)signal(number, SIG_DFL);
	sigemptyset(&none);
	pthread_sigmask(SIG_SETMASK, &none, NULL);
	if (c->directory)
		enter_directory(c->directory);
	execvpe(c->argv[0], c->argv, c->env);
}

[[noreturn]] static void fail_to_run(const struct reaper_command *c)
{
	/* The worker found the file when it started, so it is more likely the interpreter that is missing. */
	const char *advice =
	    errno == ENOENT ? "; if the file exists, check its #! line, which must not end in CRLF" : "";
	dprintf(STDERR_FILENO, "cannot run %s: %m%s\n", c->argv[0], advice);
	_exit(EXIT_CANNOT_RUN);
}

/* Collects the children that have exited, and sets `*command` to 0 if it is among them. Returns whether any is left. */
static bool reap_children(pid_t *command)
{
	for (;;) {
		int status;
		const pid_t pid = waitpid(-1, &status, WNOHANG | __WALL);

		if (pid <= 0)
			return pid == 0;
		if (pid == *command) {
			dprintf(FD_EVENTS, "{\"code\": %d, \"signal\": %d}\n",
			        WIFEXITED(status) ? WEXITSTATUS(status) : 0,
			        WIFSIGNALED(status) ? WTERMSIG(status) : 0);
			*command = 0;
		}
	}
}

/* How far SIGTERM has spread. */
enum stage { STAGE_NONE, STAGE_MAIN, STAGE_GROUP, STAGE_ORPHANS, STAGE_ALL };

struct run {
	pid_t command; /* 0 once it has exited */
	pid_t group;
	enum stage stage;
	struct buf terminated; /* Many programs abort their work on a second SIGTERM, so each group gets only one. */
};

static void terminate(struct run *run, enum stage stage)
{
	if (stage <= run->stage)
		return;
	run->stage = stage;
	const struct descendants_scope scope = { .child = run->command,
		                                 .is_child_only = stage == STAGE_GROUP,
		                                 .last_group = stage == STAGE_ORPHANS ? run->group : 0,
		                                 .signalled = &run->terminated };

	if (stage != STAGE_MAIN)
		descendants_signal(SIGTERM, &scope);
	else if (run->command != 0)
		(void)kill(run->command, SIGTERM);
	descendants_signal(SIGCONT, &(struct descendants_scope){ .child = run->command });
}

/* A wrapper script exits on SIGTERM at once, while the program that it has started finishes its jobs. So the
 * descendants of a process in the command's group are spared until that group is empty. */
static void terminate_leftovers(struct run *run)
{
	if (run->stage == STAGE_NONE || run->stage == STAGE_ALL || run->command != 0)
		return;
	const bool is_group_empty = kill(-run->group, 0) != 0 && errno == ESRCH;

	terminate(run, is_group_empty ? STAGE_ALL : STAGE_ORPHANS);
}

static void report_usage(void)
{
	const struct descendants_usage usage = descendants_measure();

	dprintf(FD_EVENTS, "{\"cpu_ms\": %" PRIu64 ", \"memory_bytes\": %" PRIu64 "}\n", usage.cpu_ms,
	        usage.memory_bytes);
}

static void await_descendants(pid_t command, pid_t supervisor)
{
	const struct timespec interval = { .tv_nsec = POLL_INTERVAL_NS };
	struct run run = { .command = command, .group = command };
	bool is_killing = false;
	sigset_t all;

	sigfillset(&all);
	while (reap_children(&run.command)) {
		if (getppid() != supervisor)
			is_killing = true;
		if (is_killing)
			descendants_signal(SIGKILL, &(struct descendants_scope){ .child = run.command });
		else
			terminate_leftovers(&run);
		const bool must_poll = is_killing || run.stage == STAGE_ORPHANS;
		const int request = sigtimedwait(&all, NULL, must_poll ? &interval : NULL) - FIRST_REQUEST;

		if (request == REAPER_TERM_MAIN)
			terminate(&run, STAGE_MAIN);
		else if (request == REAPER_TERM_GROUP)
			terminate(&run, STAGE_GROUP);
		else if (request == REAPER_TERM_ALL)
			terminate(&run, STAGE_ALL);
		else if (request == REAPER_KILL)
			is_killing = true;
		else if (request == REAPER_MEASURE)
			report_usage();
	}
	buf_fini(&run.terminated);
}

[[noreturn]] static void run_reaper(const struct reaper_command *c, pid_t supervisor)
{
	/* SIGCONT announces the supervisor's death even to a reaper that is stopped. Until that is arranged, the reaper
	 * stays in the supervisor's process group, which the worker kills. */
	if (!arrange_descriptors(c) || prctl(PR_SET_PDEATHSIG, SIGCONT, 0, 0, 0) != 0 ||
	    prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0 || setsid() < 0)
		fail_to_run(c);
	(void)prctl(PR_SET_NAME, "shard-reaper", 0, 0, 0);
	/* fork would run libuv's handler, which closes descriptors whose numbers have been reused. */
	const pid_t command = _Fork();

	if (command == 0)
		exec_command(c);
	if (command <= 0)
		fail_to_run(c);
	closefrom(FD_TIE_READ);
	await_descendants(command, supervisor);
	dprintf(FD_EVENTS, "{\"is_empty\": true}\n");
	_exit(0);
}

pid_t reaper_start(const struct reaper_command *command)
{
	const pid_t supervisor = getpid();
	sigset_t all, before;

	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	const pid_t pid = fork();

	if (pid == 0)
		run_reaper(command, supervisor);
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	return pid;
}

void reaper_request(pid_t reaper, enum reaper_request request)
{
	(void)kill(reaper, FIRST_REQUEST + (int)request);
	(void)kill(reaper, SIGCONT);
}
