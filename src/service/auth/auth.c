#include "service/auth/auth.h"

#include <assert.h>
#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/mem.h"
#include "base/rand.h"
#include "base/secret_text.h"
#include "service/auth/auth_internal.h"
#include "service/auth/header.h"
#include "service/auth/throttle.h"

#define KEY_SIZE 32

/* A password that was right. */
struct verified {
	char name[SVC_USER_MAX + 1]; /* "": unused */
	uint8_t mac[AUTH_MAC_SIZE];
	uint64_t used;
};

/* One bcrypt under way, and everybody who waits for the same answer. */
struct flight {
	struct bcrypt_job job;
	struct auth *auth;
	char name[SVC_USER_MAX + 1];
	uint8_t mac[AUTH_MAC_SIZE];
	struct throttle_claim claim;
	struct svc_task *waiters; /* by login_next */
	struct flight *next;
};

struct auth {
	EVP_MAC *hmac;
	uint8_t key[KEY_SIZE];
	struct bcrypt_queue *bcrypt;
	struct auth_counts counts;
	const char *recovery_password;     /* NULL: none */
	_Atomic uint64_t guarded_until_ms; /* until then some caller may not try remembered passwords */

	pthread_mutex_t lock;         /* of what follows */
	uint64_t recovery_credential; /* the root user's when the recovery password was first used; 0: unused */
	struct flight *flights;
	uint64_t clock;
	struct throttle throttle;
	struct verified verified[AUTH_VERIFIED_SETS][AUTH_WAYS];
};

/* Of a task that waits for a flight. */
struct svc_login {
	uint8_t mac[AUTH_MAC_SIZE];
	svc_auth_done done;
};

static const struct svc_login *login_of(const struct svc_task *t)
{
	return t->data;
}

struct auth *auth_new(struct bcrypt_queue *bcrypt, const char *recovery_password)
{
	struct auth *au = mem_zalloc(sizeof(*au));

	au->hmac = EVP_MAC_fetch(NULL, "HMAC", NULL);
	assert(au->hmac); /* part of every OpenSSL 3 */
	rand_secure(au->key, sizeof(au->key));
	au->bcrypt = bcrypt;
	au->recovery_password = recovery_password;
	pthread_mutex_init(&au->lock, NULL);
	return au;
}

void auth_free(struct auth *au)
{
	if (!au)
		return;
	assert(!au->flights);
	pthread_mutex_destroy(&au->lock);
	EVP_MAC_free(au->hmac);
	explicit_bzero(au, sizeof(*au));
	mem_free(au);
}

struct auth_counts *auth_counts(struct auth *au)
{
	return &au->counts;
}

/* ---- what is remembered of a password ---- */

EVP_MAC_CTX *auth_mac_new(struct auth *au)
{
	char digest[] = "SHA256";
	const OSSL_PARAM params[] = {
		OSSL_PARAM_construct_utf8_string(OSSL_MAC_PARAM_DIGEST, digest, 0),
		OSSL_PARAM_construct_end(),
	};
	EVP_MAC_CTX *ctx = EVP_MAC_CTX_new(au->hmac);
	const int ok = ctx && EVP_MAC_init(ctx, au->key, sizeof(au->key), params);

	assert(ok == 1); /* fails on exhaustion, where this program stops anyway */
	return ctx;
}

void auth_mac_free(EVP_MAC_CTX *mac)
{
	EVP_MAC_CTX_free(mac);
}

/* Of the password and the hash it is to fit. */
static void make_mac(EVP_MAC_CTX *ctx, uint64_t credential, struct str password, uint8_t out[AUTH_MAC_SIZE])
{
	uint8_t head[8];
	size_t n = 0;

	put_le64(head, credential);
	const int ok = EVP_MAC_init(ctx, NULL, 0, NULL) && EVP_MAC_update(ctx, head, sizeof(head)) &&
	               EVP_MAC_update(ctx, (const uint8_t *)password.p, password.len) &&
	               EVP_MAC_final(ctx, out, &n, AUTH_MAC_SIZE);

	assert(ok == 1 && n == AUTH_MAC_SIZE);
}

/* Its own place in its set, else the one used longest ago. Under the lock. */
static struct verified *verified_place(struct auth *au, const char *name)
{
	struct verified *set = au->verified[fsm_hash(str_of(name)) & (AUTH_VERIFIED_SETS - 1)], *oldest = &set[0];

	for (size_t w = 0; w < AUTH_WAYS; w++) {
		if (strcmp(set[w].name, name) == 0)
			return &set[w];
		if (set[w].used < oldest->used)
			oldest = &set[w];
	}
	return oldest;
}

static bool is_verified(struct auth *au, const char *name, const uint8_t *mac)
{
	struct verified *v = verified_place(au, name);

	if (strcmp(v->name, name) != 0 || CRYPTO_memcmp(v->mac, mac, AUTH_MAC_SIZE) != 0)
		return false;
	v->used = ++au->clock;
	return true;
}

static void note_verified(struct auth *au, const char *name, const uint8_t *mac)
{
	struct verified *v = verified_place(au, name);

	memcpy(v->name, name, sizeof(v->name));
	memcpy(v->mac, mac, AUTH_MAC_SIZE);
	v->used = ++au->clock;
}

/* ---- flights ---- */

static struct flight *find_flight(struct auth *au, const char *name, const uint8_t *mac)
{
	struct flight *f = au->flights;

	while (f && (strcmp(f->name, name) != 0 || CRYPTO_memcmp(f->mac, mac, AUTH_MAC_SIZE) != 0))
		f = f->next;
	return f;
}

static void unlink_flight(struct flight *f)
{
	struct flight **at = &f->auth->flights;

	while (*at != f)
		at = &(*at)->next;
	*at = f->next;
}

static void free_flight(struct flight *f)
{
	bcrypt_job_wipe(&f->job);
	mem_free(f);
}

/* On a pool thread. A task may be somebody else's as soon as its completion is put. */
static void on_landed(struct bcrypt_job *job)
{
	struct flight *f = CONTAINER_OF(job, struct flight, job);
	struct auth *au = f->auth;
	const uint64_t now_ms = clock_mono_ms();
	const bool ok = job->ok;

	pthread_mutex_lock(&au->lock);
	unlink_flight(f);
	if (ok) {
		note_verified(au, f->name, f->mac);
		throttle_give_back(&au->throttle, &f->claim, now_ms);
	} else {
		throttle_failed(&au->throttle, &f->claim, now_ms);
	}
	pthread_mutex_unlock(&au->lock);
	for (struct svc_task *t = f->waiters; t;) {
		struct svc_task *next = t->login_next;

		svc_task_complete(t, ok ? 0 : ERR_REFUSED);
		t = next;
	}
	free_flight(f);
}

/* The recovery password stands in for one stored hash, so it ends with the reset. Call under the lock. */
static bool accept_recovery(struct auth *au, const struct auth_user *u, struct str password)
{
	char given[PASSWORD_MAX];

	if (!au->recovery_password || !u->rights.user.root ||
	    (au->recovery_credential && au->recovery_credential != u->rights.credential))
		return false;
	memcpy(given, password.p, password.len);
	const size_t len = secret_text_clean(given, password.len);
	const bool ok = len == strlen(au->recovery_password) && CRYPTO_memcmp(given, au->recovery_password, len) == 0;

	explicit_bzero(given, sizeof(given));
	if (ok)
		au->recovery_credential = u->rights.credential;
	return ok;
}

enum boarding { BOARDED, KNOWN, WRONG, THROTTLED, NO_ROOM };

/* Under the lock. A flight of the same password takes everybody along, and nothing more from the throttle. */
static enum boarding board(struct auth *au, struct svc_task *t, const char *peer, const struct auth_user *u,
                           struct str password, uint32_t *retry_s)
{
	const uint8_t *mac = login_of(t)->mac;
	const uint64_t now_ms = clock_mono_ms();
	struct throttle_claim claim;

	throttle_claim_init(&claim, peer, str_of(u->name));
	*retry_s = throttle_guess_wait(&au->throttle, &claim, now_ms);
	if (*retry_s > 0)
		return THROTTLED;
	struct flight *f = find_flight(au, u->name, mac);

	if (!f) {
		if (is_verified(au, u->name, mac))
			return KNOWN;
		*retry_s = throttle_take(&au->throttle, &claim, now_ms);
		if (*retry_s > 0) {
			/* The remembered password would have passed, so this 429 reveals a wrong guess. */
			if (throttle_count_guess(&au->throttle, &claim, get_le64(mac), now_ms))
				atomic_store(&au->guarded_until_ms, now_ms + THROTTLE_PAIR_MS);
			return THROTTLED;
		}
		if (accept_recovery(au, u, password)) {
			throttle_give_back(&au->throttle, &claim, now_ms);
			log_warn("auth.admin_recovery", "peer=%s user=%s", peer, u->name);
			return KNOWN;
		}
		f = mem_zalloc(sizeof(*f));
		f->auth = au;
		f->claim = claim;
		memcpy(f->name, u->name, sizeof(f->name));
		memcpy(f->mac, mac, AUTH_MAC_SIZE);
		/* A stored hash of which nothing can be computed fits no password. */
		const bool ok = bcrypt_job_init(&f->job, password, u->rights.user.password_hash);

		f->job.done = on_landed;
		if (!ok || !bcrypt_submit(au->bcrypt, &f->job)) {
			if (ok)
				throttle_give_back(&au->throttle, &claim, now_ms);
			else
				throttle_failed(&au->throttle, &claim, now_ms);
			free_flight(f);
			return ok ? NO_ROOM : WRONG;
		}
		f->next = au->flights;
		au->flights = f;
	}
	t->login_next = f->waiters;
	f->waiters = t;
	svc_task_expect(t);
	return BOARDED;
}

/* ---- the answers ---- */

static void fail_credentials(struct svc_answer *a)
{
	svc_fail(a, 401, "unauthenticated", NULL, "authentication required");
}

static void fail_throttled(struct svc *s, uint32_t retry_s, struct svc_answer *a)
{
	atomic_fetch_add_explicit(&s->shared->auth->counts.throttled, 1, memory_order_relaxed);
	svc_fail(a, 429, "throttled", NULL, "too many failed authentication attempts");
	a->retry_after_s = retry_s;
}

static void fail_busy(struct svc_answer *a)
{
	svc_fail_write(a, 503, "overloaded", "none", 0, "too many logins are waiting for verification; try again");
}

static void fail_not_ready(struct svc_answer *a, const char *why)
{
	svc_fail_write(a, 503, "not_ready", "none", 0, "%s", why);
}

static void note_failure(struct svc *s, const char *peer, const char *name, const char *reason)
{
	atomic_fetch_add_explicit(&s->shared->auth->counts.failed, 1, memory_order_relaxed);
	if (log_allow(&s->login_log, 1000))
		log_warn("auth.failed", "peer=%s user=%s reason=\"%s\"", peer, name, reason);
}

static void refuse(struct svc_answer *a, svc_auth_done done, void *arg)
{
	done(arg, NULL, a);
	buf_fini(&a->body);
}

/* ---- passwords in a request body ---- */

bool auth_attempt_begin(struct svc_task *t, struct throttle_claim *claim, struct svc_answer *a)
{
	struct auth *au = t->svc->shared->auth;

	throttle_claim_init(claim, t->rq.peer, str_of(t->rq.principal.name));
	pthread_mutex_lock(&au->lock);
	const uint32_t retry_s = throttle_take(&au->throttle, claim, clock_mono_ms());

	pthread_mutex_unlock(&au->lock);
	if (retry_s > 0)
		fail_throttled(t->svc, retry_s, a);
	return retry_s == 0;
}

void auth_attempt_end(struct svc_task *t, const struct throttle_claim *claim, bool failed)
{
	struct auth *au = t->svc->shared->auth;

	pthread_mutex_lock(&au->lock);
	(failed ? throttle_failed : throttle_give_back)(&au->throttle, claim, clock_mono_ms());
	pthread_mutex_unlock(&au->lock);
	if (failed)
		note_failure(t->svc, t->rq.peer, t->rq.principal.name, "wrong current_password");
}

/* ---- authenticating ---- */

static int begin_read(struct svc *s, struct store_txn **txn, struct svc_answer *a)
{
	struct err e = { 0 };

	if (!svc_node_status(s, NULL)->configured) {
		svc_fail_write(a, 503, "not_ready", "none", 0, "this node is not part of a cluster yet: %s",
		               svc_node_status(s, NULL)->waiting);
		return ERR_BUSY;
	}
	if (fsm_read(&s->reader, txn, &e) != 0) {
		fail_not_ready(a, "the replica is being replaced; try again");
		return ERR_BUSY;
	}
	return 0;
}

static int find_user(struct svc *s, struct str name, struct auth_user **out, struct svc_answer *a)
{
	struct store_txn *txn;
	int rc = begin_read(s, &txn, a);

	if (rc != 0)
		return rc;
	rc = auth_get_user(s, txn, name, out);
	/* A replica without users cannot know anybody; a client shall not take that for a wrong password. */
	if (rc == ERR_NOTFOUND && fsm_domain_version(s->shared->fsm, FSM_DOMAIN_USERS) == 0)
		fail_not_ready(a, "the leader has not created the admin user yet; try again");
	else if (rc == ERR_NOTFOUND)
		fail_credentials(a);
	else if (rc != 0)
		fail_not_ready(a, "this node cannot read its replica; try another node");
	return rc;
}

static struct svc_principal principal_of(const struct auth_user *u)
{
	struct svc_principal p = {
		.root = u->rights.user.root,
		.credential = u->rights.credential,
		.version = u->version,
	};

	memcpy(p.name, u->name, sizeof(p.name));
	return p;
}

static void keep_mac(struct auth_user *u, const uint8_t *mac)
{
	memcpy(u->mac, mac, AUTH_MAC_SIZE);
	u->has_mac = true;
}

static void land(struct svc_task *t, const struct svc_principal *p, struct svc_answer *a)
{
	svc_auth_done done = login_of(t)->done;
	void *arg = t->arg;

	svc_task_release(t);
	done(arg, p, a);
	buf_fini(&a->body);
}

/* The hash may have changed since it was compared; then what was found out is about another password. */
static void on_verified(struct svc_task *t, enum svc_wake why)
{
	struct svc_principal p = t->rq.principal;
	struct svc_answer a = { 0 };
	struct auth_user *u;

	if (why == SVC_WAKE_TIMEOUT) {
		fail_busy(&a);
	} else if (t->completion.code != 0) {
		note_failure(t->svc, t->rq.peer, p.name, "wrong password");
		fail_credentials(&a);
	} else if (find_user(t->svc, str_of(p.name), &u, &a) == 0) {
		if (u->rights.credential == p.credential) {
			keep_mac(u, login_of(t)->mac);
			p = principal_of(u);
			land(t, &p, &a);
			return;
		}
		fail_credentials(&a);
	}
	land(t, NULL, &a);
}

/* Not known to this thread: to another one, or bcrypt says. */
static void verify(struct svc *s, struct auth_user *u, const struct auth_basic *b, const uint8_t *mac, const char *peer,
                   svc_auth_done done, void *arg)
{
	struct auth *au = s->shared->auth;
	struct svc_principal p = principal_of(u);
	struct svc_task *t = svc_task_new(s);
	struct svc_answer a = { 0 };
	uint32_t retry_s = 0;

	if (!t) {
		fail_busy(&a);
		refuse(&a, done, arg);
		return;
	}
	t->arg = arg;
	t->resume = on_verified;
	t->rq = (struct svc_request){ .principal = p };
	snprintf(t->rq.peer, sizeof(t->rq.peer), "%s", peer);
	struct svc_login *login = arena_zalloc(&t->arena, sizeof(*login));

	t->data = login;
	login->done = done;
	memcpy(login->mac, mac, AUTH_MAC_SIZE);
	pthread_mutex_lock(&au->lock);
	const enum boarding how = board(au, t, peer, u, b->password, &retry_s);

	pthread_mutex_unlock(&au->lock);
	switch (how) {
	case BOARDED: svc_task_wait_expected(t, BCRYPT_WAIT_MS); return;
	case KNOWN:
		keep_mac(u, mac);
		land(t, &p, &a);
		return;
	case WRONG:
		note_failure(s, peer, p.name, "wrong password");
		fail_credentials(&a);
		break;
	case THROTTLED: fail_throttled(s, retry_s, &a); break;
	case NO_ROOM: fail_busy(&a); break;
	}
	land(t, NULL, &a);
}

/* Whoever is nobody is compared with a hash all the same, and counted: else how long a refusal takes, or that none is
 * ever throttled, would tell which names exist. NULL: `a` says why nobody can be looked up. */
static struct auth_user *find_or_invent(struct svc *s, struct str name, struct auth_user *invented,
                                        struct svc_answer *a)
{
	struct auth_user *u;

	if (find_user(s, name, &u, a) == 0)
		return u;
	if (a->status != 401)
		return NULL;
	buf_fini(&a->body);
	memset(invented, 0, sizeof(*invented));
	memcpy(invented->name, name.p, name.len);
	invented->rights.user.password_hash = STR_LIT("$2y$10$abcdefghijklmnopqrstuu...............................");
	return invented;
}

static bool accept_token(struct svc *s, struct str text, const char *peer, struct svc_principal *p,
                         struct svc_answer *a)
{
	struct store_txn *txn;

	if (begin_read(s, &txn, a) != 0)
		return false;
	const int rc = auth_verify_token(s, txn, text, p);

	if (rc == 0 && !auth_is_expired(p))
		return true;
	if (rc == 0 || (rc == ERR_NOTFOUND && fsm_domain_version(s->shared->fsm, FSM_DOMAIN_USERS) > 0)) {
		const char *reason = rc == 0 ? "the token has expired" : "the token is unknown or revoked";

		note_failure(s, peer, rc == 0 ? p->name : "-", reason);
		svc_fail(a, 401, "unauthenticated", NULL, "%s", reason);
	} else {
		fail_not_ready(a, "this node cannot read its tokens yet; try another node");
	}
	return false;
}

static bool is_guarded(struct auth *au)
{
	const uint64_t until_ms = atomic_load_explicit(&au->guarded_until_ms, memory_order_relaxed);

	return until_ms != 0 && clock_mono_ms() < until_ms;
}

void svc_authenticate(struct svc *s, struct str header, const char *peer, svc_auth_done done, void *arg)
{
	struct svc_answer a = { 0 };
	struct svc_principal p;
	struct auth_user *u, invented;
	struct auth_basic b;
	uint8_t mac[AUTH_MAC_SIZE];
	struct str token;

	if (auth_parse_bearer(header, &token)) {
		if (accept_token(s, token, peer, &p, &a))
			done(arg, &p, NULL);
		else
			refuse(&a, done, arg);
	} else if (!auth_parse_basic(header, &b)) {
		fail_credentials(&a);
		refuse(&a, done, arg);
	} else if (!(u = find_or_invent(s, b.user, &invented, &a))) {
		refuse(&a, done, arg);
	} else {
		make_mac(s->known->mac, u->rights.credential, b.password, mac);
		if (u->has_mac && !is_guarded(s->shared->auth) && CRYPTO_memcmp(u->mac, mac, AUTH_MAC_SIZE) == 0) {
			p = principal_of(u);
			done(arg, &p, NULL);
		} else {
			verify(s, u, &b, mac, peer, done, arg);
		}
	}
	explicit_bzero(&b, sizeof(b));
}

bool svc_session_is(const struct svc *s, const struct svc_session *session, struct str header)
{
	return session->len > 0 && header.len == session->len && !auth_is_expired(&session->principal) &&
	       CRYPTO_memcmp(session->header, header.p, header.len) == 0 &&
	       session->principal.version == fsm_domain_version(s->shared->fsm, FSM_DOMAIN_USERS);
}

void svc_session_keep(struct svc_session *session, struct str header, const struct svc_principal *p)
{
	explicit_bzero(session, sizeof(*session));
	if (header.len > sizeof(session->header))
		return;
	memcpy(session->header, header.p, header.len);
	session->len = header.len;
	session->principal = *p;
}
