#include "service/cluster/backup.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/fs.h"
#include "base/mem.h"
#include "node/snapshot/backup.h"
#include "service/reads.h"

#define READ_MS 60000 /* a disk that takes longer for one piece serves nobody */
#define TURN_POLL_MS 20

/* ---- the hash ---- */

static EVP_MD_CTX *hash_new(void)
{
	EVP_MD_CTX *h = EVP_MD_CTX_new();

	if (h && EVP_DigestInit_ex(h, EVP_sha256(), NULL) == 1)
		return h;
	EVP_MD_CTX_free(h);
	return NULL;
}

/* "sha256:<hex>\n" of what was added. */
static int hash_end(EVP_MD_CTX *h, char out[BACKUP_TRAILER_BYTES + 1], struct err *e)
{
	unsigned char sum[EVP_MAX_MD_SIZE];
	unsigned len = 0;

	if (EVP_DigestFinal_ex(h, sum, &len) != 1 || len * 2 != BACKUP_HASH_HEX)
		return err_set(e, ERR_SYSTEM, "OpenSSL cannot initialise SHA-256");
	int n = snprintf(out, BACKUP_TRAILER_BYTES + 1, "sha256:");

	for (unsigned i = 0; i < len; i++)
		n += snprintf(out + n, BACKUP_TRAILER_BYTES + 1 - (size_t)n, "%02x", sum[i]);
	snprintf(out + n, BACKUP_TRAILER_BYTES + 1 - (size_t)n, "\n");
	return 0;
}

/* ---- reading it, on the work pool ---- */

/* Held by who sends it and, while a piece is being read, by the pool. */
struct svc_backup {
	struct job job;
	_Atomic uint32_t refs;
	const struct svc_task *task; /* waits for the piece */
	struct svc_shared *shared;
	uint64_t cluster_id;
	struct node_backup file;
	uint64_t at;
	EVP_MD_CTX *hash;
	bool is_over; /* the trailer was the last piece */
	size_t len;
	uint8_t piece[BACKUP_PIECE_BYTES];
};

static void unref(struct svc_backup *b)
{
	if (!b || atomic_fetch_sub(&b->refs, 1) > 1)
		return;
	node_backup_close(&b->file);
	EVP_MD_CTX_free(b->hash);
	mem_free(b);
}

static int read_piece(struct svc_backup *b, struct err *e)
{
	const uint64_t left = b->file.bytes - b->at;
	const size_t want = left < sizeof(b->piece) ? (size_t)left : sizeof(b->piece);
	const int rc = fs_read_exact(b->file.fd, b->piece, want, b->at, "the snapshot", e);

	if (rc)
		return rc;
	b->len = want;
	b->at += b->len;
	return EVP_DigestUpdate(b->hash, b->piece, b->len) == 1
	           ? 0
	           : err_set(e, ERR_SYSTEM, "OpenSSL failed to compute the hash");
}

static int read_next(struct svc_backup *b, struct err *e)
{
	b->len = 0;
	if (b->at < b->file.bytes)
		return read_piece(b, e);
	if (b->is_over)
		return 0;
	b->is_over = true;
	b->len = BACKUP_TRAILER_BYTES;
	return hash_end(b->hash, (char *)b->piece, e);
}

static void run_read_job(struct job *j)
{
	struct svc_backup *b = CONTAINER_OF(j, struct svc_backup, job);
	const struct svc_task *t = b->task;
	struct err e = { 0 };
	const int rc = read_next(b, &e);

	if (rc)
		log_error("backup.unread", "index=%" PRIu64 " offset=%" PRIu64 " reason=\"%s\"", b->file.index, b->at,
		          e.msg);
	unref(b);
	svc_task_complete(t, rc);
}

static void read_for(struct svc_task *t, struct svc_backup *b)
{
	b->task = t;
	b->job.run = run_read_job;
	atomic_fetch_add(&b->refs, 1);
	svc_task_expect(t);
	pool_submit(t->svc->shared->pool, &b->job);
	svc_task_wait_expected(t, READ_MS);
}

/* ---- for the http floor ---- */

uint64_t svc_backup_bytes(const struct svc_backup *b)
{
	return b->file.bytes + BACKUP_TRAILER_BYTES;
}

struct str svc_backup_piece(const struct svc_backup *b)
{
	return (struct str){ (const char *)b->piece, b->len };
}

void svc_backup_free(struct svc_backup *b)
{
	unref(b);
}

static void on_read(struct svc_task *t, enum svc_wake why)
{
	const bool is_read = why == SVC_WAKE_COMPLETED && t->completion.code == 0;
	svc_reached done = t->reached;
	void *arg = t->arg;

	svc_task_release(t);
	done(arg, is_read);
}

void svc_backup_read(struct svc *s, struct svc_backup *b, svc_reached done, void *arg)
{
	struct svc_task *t = svc_task_new(s);

	if (!t) {
		done(arg, false);
		return;
	}
	t->reached = done;
	t->arg = arg;
	t->resume = on_read;
	read_for(t, b);
}

/* ---- the operation ---- */

static void on_opened(struct svc_task *t, enum svc_wake why)
{
	struct svc_answer a = { .backup = t->data };

	t->data = NULL;
	if (why == SVC_WAKE_COMPLETED && t->completion.code == 0) {
		a.status = 200;
		a.index = a.backup->file.index;
		a.content_type = "application/octet-stream";
	} else {
		svc_fail(&a, 503, "snapshot_failed", NULL, "cannot read the snapshot; see this node's log");
		svc_backup_free(a.backup);
		a.backup = NULL;
	}
	svc_audit(t, &a);
	svc_task_answer(t, &a);
	svc_backup_free(a.backup);
}

static void free_unsent(struct svc_task *t)
{
	svc_backup_free(t->data);
}

static void run_write_job(struct job *j)
{
	struct svc_backup *b = CONTAINER_OF(j, struct svc_backup, job);
	const struct svc_task *t = b->task;
	struct err e = { 0 };
	const int rc = node_backup_open(b->shared->node, b->cluster_id, &b->file, &e);

	atomic_store(&b->shared->is_writing_backup, false);
	unref(b);
	svc_task_complete(t, rc);
}

static void on_written(struct svc_task *t, enum svc_wake why)
{
	(void)why; /* Only the completion ends this wait. */
	if (t->completion.code != 0) {
		svc_snapshot_fail(t, t->completion.code);
		return;
	}
	t->resume = on_opened;
	read_for(t, t->data);
}

/* A second copy of the database at the same time would occupy the rest of the work pool. */
static void write_in_turn(struct svc_task *t, enum svc_wake why)
{
	const struct node_status *status = svc_node_status(t->svc, NULL);
	struct svc_backup *b = t->data;

	(void)why;
	if (status->stopped[0]) {
		svc_snapshot_fail(t, ERR_STOPPED);
		return;
	}
	if (status->snapshots.running || atomic_exchange(&b->shared->is_writing_backup, true)) {
		svc_task_wait_applied(t, UINT64_MAX, TURN_POLL_MS);
		return;
	}
	b->cluster_id = status->cluster_id;
	b->task = t;
	b->job.run = run_write_job;
	atomic_fetch_add(&b->refs, 1);
	t->resume = on_written;
	svc_task_wait_proposal(t);
	pool_submit(b->shared->pool, &b->job);
}

void svc_backup_get(struct svc_task *t)
{
	struct svc_answer a = { 0 };

	if (!svc_task_authorize(t, &a)) {
		svc_audit(t, &a);
		svc_task_answer(t, &a);
		return;
	}
	struct svc_backup *b = mem_zalloc(sizeof(*b));

	atomic_init(&b->refs, 1);
	b->shared = t->svc->shared;
	b->hash = hash_new();
	t->data = b;
	t->cleanup = free_unsent;
	t->resume = write_in_turn;
	write_in_turn(t, SVC_WAKE_REACHED);
}

/* ---- a file ---- */

static int hash_file(int fd, const char *path, uint64_t len, backup_tick tick, EVP_MD_CTX *h, struct err *e)
{
	uint8_t *bytes = mem_alloc(BACKUP_PIECE_BYTES);
	int rc = 0;

	for (uint64_t at = 0; rc == 0 && at < len;) {
		const size_t want = len - at < BACKUP_PIECE_BYTES ? (size_t)(len - at) : BACKUP_PIECE_BYTES;
		const ssize_t n = pread(fd, bytes, want, (off_t)at);

		if (n < 0 && errno == EINTR)
			continue;
		if (n <= 0)
			rc = err_set_errno(e, ERR_IO, n < 0 ? errno : EIO, "could not read %s", path);
		else if (EVP_DigestUpdate(h, bytes, (size_t)n) != 1)
			rc = err_set(e, ERR_SYSTEM, "OpenSSL failed to compute the hash");
		at += n > 0 ? (uint64_t)n : 0;
		if (rc == 0 && tick)
			rc = tick(at, len, e);
	}
	mem_free(bytes);
	return rc;
}

static int compare_hash(int fd, const char *path, uint64_t len, backup_tick tick, char hash[BACKUP_HASH_HEX + 1],
                        struct err *e)
{
	char said[BACKUP_TRAILER_BYTES + 1] = "", is[BACKUP_TRAILER_BYTES + 1] = "";
	EVP_MD_CTX *h = hash_new();
	int rc =
	    h ? hash_file(fd, path, len, tick, h, e) : err_set(e, ERR_SYSTEM, "OpenSSL failed to compute the hash");

	if (rc == 0)
		rc = hash_end(h, is, e);
	EVP_MD_CTX_free(h);
	if (rc)
		return rc;
	if (pread(fd, said, BACKUP_TRAILER_BYTES, (off_t)len) != (ssize_t)BACKUP_TRAILER_BYTES)
		return err_set_errno(e, ERR_IO, errno, "could not read %s", path);
	snprintf(hash, BACKUP_HASH_HEX + 1, "%.*s", BACKUP_HASH_HEX, is + strlen("sha256:"));
	if (memcmp(said, is, BACKUP_TRAILER_BYTES) == 0)
		return 0;
	return err_set(e, ERR_CORRUPT, "%s: corrupt: its SHA-256 %s does not match the stored checksum", path, hash);
}

int backup_verify(const char *path, backup_tick tick, struct snapfile_info *out, char hash[BACKUP_HASH_HEX + 1],
                  struct err *e)
{
	struct err why = { 0 };
	const int rc = snapfile_read_inner(path, BACKUP_TRAILER_BYTES, out, &why);

	if (rc == ERR_CORRUPT)
		return err_set(e, rc, "%s: not a valid backup; the file is corrupt, truncated or of another type",
		               path);
	if (rc)
		return err_set(e, rc, "%s", why.msg);
	const int fd = open(path, O_RDONLY | O_CLOEXEC);

	if (fd < 0)
		return err_set_errno(e, ERR_IO, errno, "could not open %s", path);
	const int same = compare_hash(fd, path, out->file_len, tick, hash, e);

	close(fd);
	return same;
}
