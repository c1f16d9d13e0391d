/* Walk the process tree through /proc/PID/task/TID/children, whose cost does not depend on unrelated processes. */
#include "cli/descendants.h"

#include <dirent.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/buf.h"

/* A list of process ids is kept in a struct buf. */
static size_t pid_count(const struct buf *list)
{
	return list->len / sizeof(pid_t);
}

static const pid_t *pid_items(const struct buf *list)
{
	return (const void *)list->data;
}

static bool contains(const pid_t *pids, size_t count, pid_t pid)
{
	for (size_t i = 0; i < count; i++) {
		if (pids[i] == pid)
			return true;
	}
	return false;
}

static void append_listed(struct buf *found, const char *path)
{
	FILE *file = fopen(path, "re");
	char word[16];

	if (!file)
		return;
	while (fscanf(file, "%15s", word) == 1) {
		const pid_t pid = (pid_t)strtol(word, NULL, 10);

		if (pid > 0)
			buf_put(found, &pid, sizeof(pid));
	}
	(void)fclose(file);
}

/* The kernel lists each child under the thread that started it. */
static void append_children(struct buf *found, pid_t parent)
{
	char path[PATH_MAX];

	snprintf(path, sizeof(path), "/proc/%d/task", parent);
	DIR *threads = opendir(path);

	if (!threads)
		return;
	for (const struct dirent *thread = readdir(threads); thread; thread = readdir(threads)) {
		if (thread->d_name[0] == '.')
			continue;
		snprintf(path, sizeof(path), "/proc/%d/task/%s/children", parent, thread->d_name);
		append_listed(found, path);
	}
	closedir(threads);
}

bool descendants_are_visible(void)
{
	char self[16] = "";

	return readlink("/proc/self", self, sizeof(self) - 1) > 0 && strtol(self, NULL, 10) == getpid() &&
	       access("/proc/thread-self/children", R_OK) == 0;
}

/* A signal to the whole group also reaches a process that was forked after the walk. A group cannot contain strangers,
 * because each child starts its own session. Until it has done so, it shares our group and is signalled alone. */
static void signal_group_once(struct buf *signalled, pid_t pid, int number)
{
	const pid_t group = getpgid(pid);
	const pid_t target = group == getpgrp() ? pid : -group;

	if (group <= 1 || contains(pid_items(signalled), pid_count(signalled), target))
		return;
	buf_put(signalled, &target, sizeof(target));
	(void)kill(target, number);
}

size_t descendants_signal(int number, pid_t child, const pid_t *spared, size_t spared_count)
{
	struct buf found = { 0 }, signalled = { 0 };
	size_t count = 0;

	/* Finish the walk first. The children of a process that exits move to a part of the tree that was read. */
	if (descendants_are_visible())
		append_children(&found, getpid());
	for (size_t i = 0; i < pid_count(&found); i++) {
		if (!contains(spared, spared_count, pid_items(&found)[i]))
			append_children(&found, pid_items(&found)[i]);
	}
	if (child > 0)
		signal_group_once(&signalled, child, number);
	for (size_t i = 0; i < pid_count(&found); i++) {
		if (contains(spared, spared_count, pid_items(&found)[i]))
			continue;
		signal_group_once(&signalled, pid_items(&found)[i], number);
		count++;
	}
	buf_fini(&found);
	buf_fini(&signalled);
	return count;
}
