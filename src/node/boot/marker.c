#include "node/boot/marker.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/fs.h"
#include "base/mem.h"
#include "node/node_internal.h"

#define LINE_SIZE (HEX64_SIZE + RAFT_NAME_MAX + 2)

static const char *const files[] = {
	[NODE_MARKER_BLOCKED] = "blocked", [NODE_MARKER_OBSOLETE] = "obsolete",
	[NODE_MARKER_COPY] = "copy",       [NODE_MARKER_REHEARSAL] = "rehearsal",
	[NODE_MARKER_ORIGIN] = "origin",   [NODE_MARKER_OVERRULED] = "overruled",
};

struct node_marker node_marker_make(enum node_marker_kind kind, uint64_t number, const char *name)
{
	struct node_marker m = { .kind = kind, .exists = true, .number = number };
	snprintf(m.name, sizeof(m.name), "%s", name);
	return m;
}

int node_marker_load(const struct node_dir *d, enum node_marker_kind kind, struct node_marker *out, struct err *e)
{
	char line[LINE_SIZE] = "";
	char hex[HEX64_SIZE];
	*out = (struct node_marker){ .kind = kind };
	const int fd = openat(d->fd, files[kind], O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	if (fd < 0)
		return errno == ENOENT ? 0 : fs_error(e, errno, "open", files[kind]);
	const bool has_text = read(fd, line, sizeof(line) - 1) > 0;
	close(fd);
	out->exists = true;
	if (!has_text || sscanf(line, "%16s %63s", hex, out->name) != 2 || !hex64_parse(str_of(hex), &out->number) ||
	    !rule_member_id(str_of(out->name)))
		*out = node_marker_make(kind, 0, "a peer");
	return 0;
}

int node_marker_remove(const struct node_dir *d, enum node_marker_kind kind, struct err *e)
{
	if (unlinkat(d->fd, files[kind], 0) != 0)
		return errno == ENOENT ? 0 : fs_error(e, errno, "remove", files[kind]);
	return fs_sync_dir(d->path, e);
}

int node_marker_store(const struct node_dir *d, const struct node_marker *m, struct err *e)
{
	char line[LINE_SIZE];
	if (!m->exists)
		return node_marker_remove(d, m->kind, e);
	const int len = snprintf(line, sizeof(line), "%016" PRIx64 " %s\n", m->number, m->name);
	return node_dir_replace_file(d, files[m->kind], line, (size_t)len, e);
}

void node_marker_put(struct node *n, const struct node_marker *m)
{
	struct node_log_batch *b = mem_zalloc(sizeof(*b));
	b->marker = mem_dup(m, sizeof(*m));
	node_log_put(n, b);
}
