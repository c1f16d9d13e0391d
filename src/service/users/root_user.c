/* The first user. The leader of a cluster that has logins and no users creates the root user, with the password of
 * --admin-password-file or with a generated one, which it keeps in a private file. There is no default password. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/fs.h"
#include "base/rand.h"
#include "codec/base64.h"
#include "fsm/changes/changes.h"
#include "service/users/root_user.h"
#include "service/write.h"

#define LOOK_MS 250     /* while there are no users */
#define RETRY_MS 5000   /* after the password's file could not be written */
#define RANDOM_BYTES 24 /* of a generated password */
#define PASSWORD_LEN 32
#define PASSWORD_FILE "admin-password"

static bool has_users(const struct svc *s)
{
	return fsm_domain_version(s->shared->fsm, FSM_DOMAIN_USERS) > 0;
}

static bool is_seeder(const struct svc *s)
{
	return s->shared->auth && s->number == 0;
}

static void generate_password(char line[PASSWORD_LEN + 1])
{
	uint8_t bytes[RANDOM_BYTES];

	rand_secure(bytes, sizeof(bytes));
	base64_encode(line, (struct str){ (const char *)bytes, sizeof(bytes) });
	explicit_bzero(bytes, sizeof(bytes));
	/* No sign that a shell or a URL reads as something else. */
	for (char *p = line; p < line + PASSWORD_LEN; p++)
		*p = *p == '+' ? '-' : *p == '/' ? '_' : *p;
	line[PASSWORD_LEN] = '\n';
}

/* Returns 0 or an errno. A complete password stays, because an earlier attempt may still commit, even after a restart.
 * An incomplete one was never proposed. */
static int fill_password_file(int fd, char line[PASSWORD_LEN + 1])
{
	const ssize_t len = fs_read_at(fd, line, PASSWORD_LEN + 1, 0);

	if (len < 0)
		return (int)-len;
	if (len <= PASSWORD_LEN || line[PASSWORD_LEN] != '\n') {
		generate_password(line);
		errno = ENOSPC; /* A short write sets none. */
		if (ftruncate(fd, 0) != 0 || pwrite(fd, line, PASSWORD_LEN + 1, 0) != PASSWORD_LEN + 1)
			return errno;
	}
	return fsync(fd) == 0 ? 0 : errno;
}

/* The file has the only copy, so it is durable before the user exists. The syncs delay no client, because none can log
 * in yet. */
static int load_generated_password(struct svc *s, struct err *e)
{
	char path[PATH_MAX];

	snprintf(path, sizeof(path), "%s/" PASSWORD_FILE, s->shared->data_dir);
	const int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);

	if (fd < 0)
		return fs_error(e, errno, "create", path);
	const int errnum = fill_password_file(fd, s->seed.password);

	close(fd);
	s->seed.password[PASSWORD_LEN] = '\0';
	return errnum ? fs_error(e, errnum, "write", path) : fs_sync_dir(s->shared->data_dir, e);
}

static void say_done(struct svc *s)
{
	if (s->shared->admin_password) {
		log_info("auth.admin_made", "user=" ROOT_USER " password=\"as in --admin-password-file\"");
		return;
	}
	log_warn("auth.admin_made",
	         "user=" ROOT_USER " file=\"%s/" PASSWORD_FILE "\" note=\"the generated password is in this file\"",
	         s->shared->data_dir);
}

static void on_seeded(void *arg, struct svc_answer *a)
{
	struct svc *s = arg;

	s->seed.busy = false;
	explicit_bzero(s->seed.password, sizeof(s->seed.password));
	if (a->status == 201)
		say_done(s);
	else if (a->code && strcmp(a->code, "outcome_unknown") == 0 && !s->shared->admin_password)
		log_warn("auth.admin_unknown",
		         "user=" ROOT_USER " file=\"%s/" PASSWORD_FILE "\" note=\"leadership was lost; the password in "
		         "this file is valid unless another leader created the user\"",
		         s->shared->data_dir);
	else if (!a->not_leader && !has_users(s))
		log_warn("auth.admin_failed", "user=" ROOT_USER " status=%d code=%s", a->status,
		         a->code ? a->code : "");
}

void svc_root_user_turn(struct svc *s, uint64_t now_ms)
{
	struct svc_request rq = { .op = SVC_USER_SEED, .grant = SVC_GRANT_NONE };
	struct err e;

	if (s->seed.again_ms == 0 && is_seeder(s) && has_users(s)) {
		s->seed.again_ms = now_ms;
		if (s->shared->admin_password)
			log_info("auth.admin_exists",
			         "note=\"--admin-password-file is ignored after the first start; "
			         "use veena users passwd, or --admin-recovery-file if the password is lost\"");
	}
	if (!is_seeder(s) || has_users(s) || s->seed.busy || now_ms < s->seed.again_ms)
		return;
	s->seed.again_ms = now_ms + LOOK_MS;
	if (!node_is_leader(s->shared->node))
		return;
	if (!s->shared->admin_password && load_generated_password(s, &e) != 0) {
		log_error("auth.admin_failed", "user=" ROOT_USER " error=\"%s\"", e.msg);
		s->seed.again_ms = now_ms + RETRY_MS;
		return;
	}
	snprintf(rq.principal.name, sizeof(rq.principal.name), "veena");
	snprintf(rq.origin, sizeof(rq.origin), "%s", svc_node_status(s, NULL)->id);
	rq.body = str_of(s->shared->admin_password ? s->shared->admin_password : s->seed.password);
	struct svc_task *t = svc_task_begin(s, &rq, on_seeded, s);

	s->seed.busy = t != NULL;
	if (t)
		svc_write_start(t);
}

void svc_root_user_deadline(const struct svc *s, uint64_t *next_ms)
{
	if (is_seeder(s) && !has_users(s) && !s->seed.busy && s->seed.again_ms < *next_ms)
		*next_ms = s->seed.again_ms;
}
