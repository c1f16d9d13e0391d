/* Rebuild a server whose state a majority contradicts.
 *
 * Its log and snapshots may hold the same damage, so it takes everything from the cluster again. It writes a marker and
 * stops. The next start moves its files into diverged-INCARNATION/ and joins as a new incarnation, which has no vote
 * until it has caught up. Nothing is deleted.
 *
 * The marker has the old incarnation on its first line, then the addresses of the other servers. Those replace
 * --bootstrap and --join until the server is a member again, so that it never founds a second cluster. */
#include "node/node_internal.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fs.h"
#include "base/mem.h"
#include "store/mark.h"

#define MARKER "rejoin"
#define MARKER_SIZE sizeof((struct node_integrity){ 0 }.marker)

void node_rejoin_begin(struct node *n, raft_index index)
{
	char *const text = n->integrity.marker;
	const size_t cap = sizeof(n->integrity.marker);
	if (n->stopped[0] != '\0')
		return;
	snprintf(text, cap, "%016" PRIx64 "\n", n->self.incarnation);
	for (uint32_t i = 0; i < n->conf.count; i++)
		if (n->conf.servers[i].id != n->self.incarnation)
			snprintf(text + strlen(text), cap - strlen(text), "%s\n", n->conf.servers[i].addr);
	struct node_log_batch *b = mem_zalloc(sizeof(*b));
	b->rejoin = true;
	node_log_put(n, b);
	log_error("node.diverged", "index=%" PRIu64 " remedy=\"check disk and memory, then restart\"", index);
	node_mark_stopped(n, "a majority of the servers has a different state digest; restart this server to rebuild "
	                     "it from the cluster");
}

int node_rejoin_write_marker(struct node *n, struct err *e)
{
	return node_dir_replace_file(&n->dir, MARKER, n->integrity.marker, strlen(n->integrity.marker), e);
}

/* The identity moves last, so a start after a crash repeats this. */
static int set_aside(struct node *n, node_id incarnation, struct err *e)
{
	static const char *const names[] = {
		STORE_MARK_FILE, STORE_FILE, STORE_LOCK_FILE, SNAPFILE_DIR, "wal", "node"
	};
	const char *const aside = arena_printf(&n->memory, "%s/diverged-%016" PRIx64, n->o.data_dir, incarnation);
	int rc = 0;
	if (mkdir(aside, 0700) != 0 && errno != EEXIST)
		return err_set_errno(e, ERR_IO, errno, "could not create %s", aside);
	for (size_t i = 0; rc == 0 && i < ARRAY_LEN(names); i++) {
		const char *const from = arena_printf(&n->memory, "%s/%s", n->o.data_dir, names[i]);
		if (rename(from, arena_printf(&n->memory, "%s/%s", aside, names[i])) != 0 && errno != ENOENT)
			return err_set_errno(e, ERR_IO, errno, "could not move %s to %s", from, aside);
		rc = fs_sync_dir(aside, e);
		rc = rc ? rc : fs_sync_dir(n->o.data_dir, e);
	}
	if (rc == 0)
		log_warn("node.rejoining", "old_state=%s note=\"delete it once this server is ready\"", aside);
	return rc;
}

struct marker {
	node_id incarnation;
	const char **addrs;
	size_t count;
};

static int read_marker(struct arena *arena, const char *path, struct marker *out, struct err *e)
{
	const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	if (fd < 0)
		return errno == ENOENT ? ERR_NOTFOUND : err_set_errno(e, ERR_IO, errno, "could not open %s", path);
	char *text = arena_zalloc(arena, MARKER_SIZE), *rest = NULL;
	const bool has_text = read(fd, text, MARKER_SIZE - 1) > 0;
	close(fd);
	const char *line = has_text ? strtok_r(text, "\r\n", &rest) : NULL;
	bool valid = line && hex64_parse(str_of(line), &out->incarnation);
	out->addrs = arena_alloc(arena, RAFT_SERVERS_MAX * sizeof(*out->addrs));
	while (valid && out->count < RAFT_SERVERS_MAX && (line = strtok_r(NULL, "\r\n", &rest))) {
		valid = rule_host_port(str_of(line));
		out->addrs[out->count++] = line;
	}
	if (!valid || out->count == 0)
		return err_set(e, ERR_CORRUPT, "%s is corrupt; start with an empty directory and --join", path);
	return 0;
}

static bool has_rejoined(const struct node_identity *id, const struct marker *m)
{
	return id->incarnation != m->incarnation && id->admitted;
}

int node_rejoin_check(const char *data_dir, struct err *e)
{
	struct node_dir dir = { .fd = -1, .lock_fd = -1 };
	struct node_identity id = { 0 };
	struct arena arena = { 0 };
	struct marker m = { 0 };
	int rc = read_marker(&arena, arena_printf(&arena, "%s/" MARKER, data_dir), &m, e);
	if (rc == 0)
		rc = node_dir_open(&dir, data_dir, e);
	if (rc == 0)
		rc = node_dir_read_identity(&dir, &id, e);
	if (rc == 0 && !has_rejoined(&id, &m))
		rc = err_set(e, ERR_CORRUPT,
		             "%s: a majority of the servers contradicted this server's state; use another server's "
		             "directory, or delete the file `" MARKER "` to use this one anyway",
		             data_dir);
	node_dir_close(&dir);
	arena_fini(&arena);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

int node_rejoin_open(struct node *n, struct err *e)
{
	const char *const path = arena_printf(&n->memory, "%s/" MARKER, n->o.data_dir);
	struct marker m = { 0 };
	struct node_identity id = { 0 };
	int rc = read_marker(&n->memory, path, &m, e);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	rc = node_dir_read_identity(&n->dir, &id, e);
	if (rc && rc != ERR_NOTFOUND)
		return rc;
	if (rc == 0 && strcmp(id.id, n->o.id) != 0)
		return 0; /* this start is about to be refused */
	if (has_rejoined(&id, &m)) {
		(void)unlink(path); /* a marker that stays is ignored again */
		return 0;
	}
	n->o.bootstrap = false;
	n->o.join = m.addrs;
	n->o.join_count = m.count;
	return id.incarnation == m.incarnation ? set_aside(n, m.incarnation, e) : 0;
}
