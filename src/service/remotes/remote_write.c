/* Create, change and delete remotes.
 *
 * A password is encrypted while the write is planned. The entry, the log and the database hold only the ciphertext,
 * which is bound to the record that it belongs to. */
#include <openssl/pem.h>
#include <openssl/x509.h>
#include <string.h>

#include "base/clock.h"
#include "base/rand.h"
#include "service/remotes/remotes.h"
#include "service/write.h"

struct svc_remote_write {
	union {
		struct remote_create remote_create;
		struct remote_patch remote_patch;
	} body;
	bool counted;            /* by the rate limit */
	char id[HEX64_SIZE];     /* create: minted once */
	char salt[KEYRING_SALT]; /* the same, for the case that it is the first remote */
	bool brings_salt;        /* this state has none */
	char print[KEYRING_PRINT_SIZE];
	struct remote record;          /* as it will be */
	struct sealed credential;      /* fresh; kv p NULL: none */
	struct cmd_sealed_tuple tuple; /* what it is bound to */
	int64_t at_ms;
	struct str report; /* the response to a re-encryption, in the arena */
};

#define REMOTE_BODY_MAX (128 * 1024)

static bool read_body(struct svc_task *t, const struct record_type *type, void *out, struct svc_answer *a)
{
	if (!svc_remotes_allowed(t->svc, a))
		return false;
	if (t->rq.body.len <= REMOTE_BODY_MAX)
		return svc_write_read_body(t, type, out, a);
	svc_fail(a, 413, "too_large", NULL, "the body is over 128 KiB");
	return false;
}

/* Every server parses the bundle: what only looks like certificates is refused before a password is bound to it. */
static bool are_certificates(struct str pem, struct svc_answer *a)
{
	struct buf der = { 0 };
	bool ok = true;

	while (ok && pem_next_certificate(&pem, &der)) {
		const unsigned char *p = der.data;
		X509 *x = d2i_X509(NULL, &p, (long)der.len);

		ok = x && p == der.data + der.len;
		X509_free(x);
	}
	buf_fini(&der);
	if (!ok)
		svc_fail(a, 400, "bad_field", "ca_pem", "ca_pem: contains a block that is not a certificate");
	return ok;
}

static struct str canonical(struct svc_task *t, struct str url)
{
	struct remote_url u;
	struct buf text = { 0 };

	if (!remote_url_parse(url, &u)) /* the body's rules let no such thing pass */
		return url;
	remote_url_put(&u, &text);
	const struct str out = { arena_dup(&t->arena, text.data, text.len), text.len };

	buf_fini(&text);
	return out;
}

/* ---- sealing ---- */

static enum svc_verdict load_ring(struct svc_task *t, struct store_txn *txn, struct keyring *ring, struct svc_answer *a,
                                  int *rc)
{
	struct svc_remote_write *r = t->data;
	const struct net_secrets *secrets = &t->svc->shared->secrets;
	struct remote_keys keys;
	struct err e;

	if (!keyring_may_seal(secrets)) {
		svc_fail_write(a, 412, "no_secret", "none", 0,
		               "encrypting the password needs a cluster secret of at least %d bytes; set "
		               "--cluster-secret-file on every server",
		               KEYRING_SECRET_MIN);
		return SVC_VERDICT_FAILED;
	}
	*rc = fsm_get_remote_keys(txn, &t->arena, &keys);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	r->brings_salt = keys.salt.len == 0;
	*rc = keyring_init(ring, secrets, r->brings_salt ? (struct str){ r->salt, sizeof(r->salt) } : keys.salt, &e);
	return *rc == 0 ? SVC_VERDICT_OK : SVC_VERDICT_FAILED;
}

static enum svc_verdict seal(struct svc_task *t, struct store_txn *txn, struct str password, struct svc_answer *a,
                             int *rc)
{
	struct svc_remote_write *r = t->data;
	struct keyring ring;
	struct err e;
	enum svc_verdict v = load_ring(t, txn, &ring, a, rc);

	if (v != SVC_VERDICT_OK)
		return v;
	r->tuple = svc_remote_tuple(&r->record, &t->arena);
	*rc = keyring_seal(&ring, &r->tuple, password, &t->arena, &r->credential, &e);
	keyring_print(&ring, r->record.id, password, r->print);
	keyring_wipe(&ring);
	r->record.credential = r->credential;
	r->record.fingerprint = str_of(r->print);
	return *rc == 0 ? SVC_VERDICT_OK : SVC_VERDICT_FAILED;
}

static void answer_remote(struct svc_task *t, int status, raft_index index, struct svc_answer *a)
{
	struct svc_remote_write *wr = t->data;
	struct json_writer w = { .out = &a->body };

	svc_put_remote_open(&wr->record, &w);
	svc_etag_record(a, a->body.len);
	json_end_object(&w);
	a->index = index;
	svc_answer_json(a, status);
}

/* ---- create ---- */

static bool create_parse(struct svc_task *t, struct svc_answer *a)
{
	struct svc_remote_write *r = t->data;
	struct remote_create *b = &r->body.remote_create;
	struct record_fault fault = { 0 };
	struct err e = { 0 };
	uint64_t id;

	if (!read_body(t, &remote_create_type, b, a))
		return false;
	t->target = b->name;
	if (!svc_write_check_rules(rules_check_remote_create(b, &fault, &e), &fault, &e, a) ||
	    !are_certificates(b->ca_pem, a) || !svc_remote_check_url(t->svc, b->url, a) ||
	    !svc_remote_check_transport(&t->rq, a))
		return false;
	rand_secure(&id, sizeof(id));
	hex64(r->id, id);
	rand_secure(r->salt, sizeof(r->salt));
	return true;
}

static enum svc_verdict create_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct svc_remote_write *r = t->data;
	const struct remote_create *b = &r->body.remote_create;
	static const struct remote_limits_patch nothing;

	RETURN_UNLESS_OK(svc_write_require_entry(t, CMD_REMOTE_CREATE, a));
	RETURN_UNLESS_OK(svc_remote_check_members(t, a));
	r->at_ms = (int64_t)clock_wall_ms();
	r->record = (struct remote){
		.name = b->name,
		.id = str_of(r->id),
		.url = canonical(t, b->url),
		.username = b->username,
		.ca_pem = b->ca_pem,
		.limits = remote_limits_patched(&remote_limits_default, b->limits ? b->limits : &nothing),
		.credential_version = 1,
		.revision = 1,
		.password_set_at_ms = r->at_ms,
		.password_set_by = svc_actor(&t->rq.principal),
		.created_at_ms = r->at_ms,
		.created_by = svc_actor(&t->rq.principal),
	};
	RETURN_UNLESS_OK(seal(t, txn, b->password, a, rc));
	const struct cmd_remote_create cmd = {
		.record = r->record,
		.salt = r->brings_salt ? (struct str){ r->salt, sizeof(r->salt) } : (struct str){ NULL, 0 },
		.sealed_at_ms = r->at_ms,
		.actor = svc_actor(&t->rq.principal),
		.request_id = str_of(t->rq.origin),
	};

	RETURN_UNLESS_OK(svc_write_add(t, txn, CMD_REMOTE_CREATE, &cmd, a, rc));
	return svc_remote_rate_limit(t, false, &r->counted, a);
}

static void create_answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	answer_remote(t, 201, index, a);
}

const struct svc_write_kind svc_remote_create_kind = {
	.state_size = sizeof(struct svc_remote_write),
	.parse = create_parse,
	.check = create_check,
	.answer = create_answer,
};

/* ---- change ---- */

static bool patch_parse(struct svc_task *t, struct svc_answer *a)
{
	struct svc_remote_write *w = t->data;
	struct remote_patch *b = &w->body.remote_patch;
	struct record_fault fault = { 0 };
	struct err e = { 0 };

	return read_body(t, &remote_patch_type, b, a) &&
	       svc_write_check_rules(rules_check_remote_patch(b, &fault, &e), &fault, &e, a) &&
	       are_certificates(b->ca_pem, a) && (!b->url.p || svc_remote_check_url(t->svc, b->url, a)) &&
	       (!b->password.p || svc_remote_check_transport(&t->rq, a));
}

/* What a GET of it shows before its links, which others make. */
static uint64_t shown_hash(const struct remote *r)
{
	struct buf shown = { 0 };
	struct json_writer w = { .out = &shown };

	svc_put_remote_open(r, &w);
	const uint64_t hash = fsm_hash((struct str){ (const char *)shown.data, shown.len });

	buf_fini(&shown);
	return hash;
}

/* Refuses another than If-Match names. */
static enum svc_verdict load_remote(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct svc_remote_write *w = t->data;
	struct str record;
	int r = fsm_get_remote(txn, t->rq.remote, &record);

	if (r == ERR_NOTFOUND)
		return svc_write_refuse(t, FSM_REMOTE_NOT_FOUND, "", a);
	if (r == 0) {
		const struct str copy = arena_str(&t->arena, record);

		r = record_read_json(&remote_type, copy, &t->arena, &w->record, NULL, NULL);
	}
	*rc = r;
	if (r != 0)
		return SVC_VERDICT_FAILED;
	return svc_is_conditional(&t->rq) ? svc_write_check_match(t, "remote", shown_hash(&w->record), a)
	                                  : SVC_VERDICT_OK;
}

/* Apply the request to the planned record, and return the fields that it changes. */
static struct cmd_remote_fields patch_fields(struct svc_task *t)
{
	struct svc_remote_write *r = t->data;
	const struct remote_patch *b = &r->body.remote_patch;
	struct cmd_remote_fields fields = { .username = b->username, .ca_pem = b->ca_pem, .limits = b->limits };

	if (b->url.p)
		r->record.url = fields.url = canonical(t, b->url);
	if (b->username.p)
		r->record.username = b->username;
	if (b->ca_pem.p)
		r->record.ca_pem = b->ca_pem;
	if (b->limits)
		r->record.limits = remote_limits_patched(&r->record.limits, b->limits);
	return fields;
}

static enum svc_verdict patch_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct svc_remote_write *r = t->data;
	const struct remote_patch *b = &r->body.remote_patch;

	RETURN_UNLESS_OK(svc_write_require_entry(t, CMD_REMOTE_CHANGE, a));
	RETURN_UNLESS_OK(svc_remote_check_members(t, a));
	RETURN_UNLESS_OK(load_remote(t, txn, a, rc));
	r->at_ms = (int64_t)clock_wall_ms();
	struct cmd_remote_change cmd = {
		.name = r->record.name,
		.read_revision = r->record.revision,
		.sealed_at_ms = r->at_ms,
		.actor = svc_actor(&t->rq.principal),
		.request_id = str_of(t->rq.origin),
	};

	cmd.fields = patch_fields(t);
	r->record.revision++;
	if (b->password.p) {
		RETURN_UNLESS_OK(seal(t, txn, b->password, a, rc));
		cmd.credential = &r->credential;
		cmd.fingerprint = str_of(r->print);
		cmd.sealed_against = &r->tuple;
		r->record.credential_version++;
		r->record.password_set_at_ms = r->at_ms;
		r->record.password_set_by = cmd.actor;
	}
	RETURN_UNLESS_OK(svc_write_add(t, txn, CMD_REMOTE_CHANGE, &cmd, a, rc));
	return svc_remote_rate_limit(t, false, &r->counted, a);
}

static void patch_answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	answer_remote(t, 200, index, a);
}

const struct svc_write_kind svc_remote_alter_kind = {
	.state_size = sizeof(struct svc_remote_write),
	.parse = patch_parse,
	.check = patch_check,
	.answer = patch_answer,
};

/* ---- delete ---- */

static bool delete_parse(struct svc_task *t, struct svc_answer *a)
{
	if (!svc_remotes_allowed(t->svc, a))
		return false;
	if (rule_remote_name(t->rq.remote))
		return true;
	svc_fail(a, 400, "bad_parameter", "name", "name: not a valid remote name");
	return false;
}

static enum svc_verdict delete_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct svc_remote_write *wr = t->data;
	const struct cmd_remote_delete cmd = { t->rq.remote, t->rq.force, svc_actor(&t->rq.principal),
		                               str_of(t->rq.origin) };
	struct json_writer w;

	RETURN_UNLESS_OK(svc_write_require_entry(t, CMD_REMOTE_DELETE, a));
	RETURN_UNLESS_OK(load_remote(t, txn, a, rc));
	const enum svc_verdict v = svc_write_add(t, txn, CMD_REMOTE_DELETE, &cmd, a, rc);

	if (v == SVC_VERDICT_OK)
		return svc_remote_rate_limit(t, false, &wr->counted, a);
	if (v != SVC_VERDICT_REFUSED || strcmp(a->code, "remote_in_use") != 0)
		return v;
	svc_fail_open(a, &w);
	*rc = svc_put_remote_links(txn, t->rq.remote, &t->arena, &w);
	svc_fail_close(a, &w);
	return *rc == 0 ? v : SVC_VERDICT_FAILED;
}

/* What it is, and who lost it if it is forced. */
static void delete_intents(struct svc_task *t, struct json_writer *w)
{
	struct store_txn *txn;
	struct err e;

	json_begin_object(w);
	json_field_cstr(w, "op", "delete");
	json_field_str(w, "remote", t->rq.remote);
	if (fsm_read(&t->svc->reader, &txn, &e) == 0 && svc_put_remote_links(txn, t->rq.remote, &t->arena, w) != 0)
		log_warn("remotes.links", "remote=" STR_FMT " error=\"cannot read the remote's children\"",
		         STR_ARG(t->rq.remote));
	json_end_object(w);
}

const struct svc_write_kind svc_remote_delete_kind = {
	.state_size = sizeof(struct svc_remote_write),
	.uses_reserve = true,
	.parse = delete_parse,
	.check = delete_check,
	.intents = delete_intents,
	.answer = svc_write_no_content,
};

/* ---- encrypt all passwords again, after a rotation of the secret ---- */

struct reseal {
	struct svc_task *t;
	struct keyring ring;
	struct buf done, current, failed; /* members of three arrays */
	struct json_writer dw, cw, fw;
};

static void note_failed(struct reseal *x, struct str name, const char *why)
{
	json_begin_object(&x->fw);
	json_field_str(&x->fw, "name", name);
	json_field_cstr(&x->fw, "reason", why);
	json_end_object(&x->fw);
}

static enum svc_verdict reseal_one(struct reseal *x, struct store_txn *txn, const struct remote *r,
                                   struct svc_answer *a, int *rc)
{
	struct svc_task *t = x->t;
	char password[PASSWORD_MAX], print[KEYRING_PRINT_SIZE];
	struct sealed fresh;
	struct err e;
	size_t len;

	if (str_is(r->credential.kv, x->ring.current.version)) {
		json_put_str(&x->cw, r->name);
		return SVC_VERDICT_OK;
	}
	const struct cmd_sealed_tuple tuple = svc_remote_tuple(r, &t->arena);
	const int opened = keyring_open(&x->ring, &tuple, &r->credential, password, &len, &e);

	if (opened != 0) {
		note_failed(x, r->name, opened == ERR_NOTFOUND ? "key_unknown" : "open_failed");
		return SVC_VERDICT_OK;
	}
	*rc = keyring_seal(&x->ring, &tuple, (struct str){ password, len }, &t->arena, &fresh, &e);
	keyring_print(&x->ring, r->id, (struct str){ password, len }, print);
	explicit_bzero(password, sizeof(password));
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	const struct cmd_remote_change cmd = {
		.name = r->name,
		.credential = &fresh,
		.fingerprint = str_of(print),
		.sealed_against = &tuple,
		.read_revision = r->revision,
		.expect_credential_version = { .value = r->credential_version, .set = true },
		.reseal = true,
		.sealed_at_ms = ((const struct svc_remote_write *)t->data)->at_ms,
		.actor = svc_actor(&t->rq.principal),
		.request_id = str_of(t->rq.origin),
	};

	json_put_str(&x->dw, r->name);
	return svc_write_add(t, txn, CMD_REMOTE_CHANGE, &cmd, a, rc);
}

static enum svc_verdict reseal_all(struct reseal *x, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct fsm_remote_iter it = { 0 };
	enum svc_verdict v = SVC_VERDICT_OK;
	struct str name, record;
	int read = fsm_remote_iter_open(&it, txn);

	while (v == SVC_VERDICT_OK && read == 0 && (read = fsm_remote_iter_next(&it, &name, &record)) == 0) {
		const struct str copy = arena_str(&x->t->arena, record);
		struct remote r;

		read = record_read_json(&remote_type, copy, &x->t->arena, &r, NULL, NULL);
		if (read == 0)
			v = reseal_one(x, txn, &r, a, rc);
	}
	fsm_remote_iter_close(&it);
	if (read == 0 || read == ERR_NOTFOUND)
		return v;
	*rc = read;
	return SVC_VERDICT_FAILED;
}

static void put_array(struct buf *out, const char *name, const struct buf *items)
{
	buf_printf(out, ",\"%s\":[", name);
	buf_put(out, items->data, items->len);
	buf_putc(out, ']');
}

static void keep_report(struct reseal *x)
{
	struct svc_remote_write *w = x->t->data;
	struct buf out = { 0 };

	buf_printf(&out, "{\"key_version\":\"%s\"", x->ring.current.version);
	put_array(&out, "reencrypted", &x->done);
	put_array(&out, "already_current", &x->current);
	put_array(&out, "failed", &x->failed);
	buf_putc(&out, '}');
	w->report = (struct str){ arena_dup(&x->t->arena, out.data, out.len), out.len };
	buf_fini(&out);
}

static bool reencrypt_parse(struct svc_task *t, struct svc_answer *a)
{
	struct svc_remote_write *w = t->data;

	if (!svc_remotes_allowed(t->svc, a))
		return false;
	rand_secure(w->salt, sizeof(w->salt));
	return svc_write_no_body(t, a);
}

static void reencrypt_answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	struct svc_remote_write *w = t->data;
	const struct str report = w->report;

	buf_put(&a->body, report.p, report.len);
	a->index = index;
	svc_answer_json(a, 200);
}

static enum svc_verdict reencrypt_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct svc_remote_write *w = t->data;
	struct reseal x = { .t = t, .dw.out = &x.done, .cw.out = &x.current, .fw.out = &x.failed };

	RETURN_UNLESS_OK(svc_write_require_entry(t, CMD_REMOTE_CHANGE, a));
	RETURN_UNLESS_OK(svc_remote_check_members(t, a));
	RETURN_UNLESS_OK(load_ring(t, txn, &x.ring, a, rc));
	w->at_ms = (int64_t)clock_wall_ms();
	const enum svc_verdict v = reseal_all(&x, txn, a, rc);

	if (v == SVC_VERDICT_OK)
		keep_report(&x);
	keyring_wipe(&x.ring);
	buf_fini(&x.done);
	buf_fini(&x.current);
	buf_fini(&x.failed);
	if (v != SVC_VERDICT_OK || svc_write_is_empty(t))
		return v;
	return svc_remote_rate_limit(t, false, &w->counted, a);
}

const struct svc_write_kind svc_remote_reencrypt_kind = {
	.state_size = sizeof(struct svc_remote_write),
	.parse = reencrypt_parse,
	.check = reencrypt_check,
	.answer = reencrypt_answer,
};
