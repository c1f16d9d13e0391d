/* Reads of remotes. A password is shown to nobody: only who set it and when, and a keyed print of it. */
#include "service/remotes/remotes.h"

#include <stdlib.h>
#include <time.h>

#include "base/clock.h"
#include "fsm/changes/changes.h"
#include "fsm/topics/topics.h"

bool svc_remotes_allowed(const struct svc *s, struct svc_answer *a)
{
	if (s->shared->auth)
		return true;
	svc_fail(a, 403, "forbidden", NULL, "remotes require security: start the servers with --auth on");
	return false;
}

/* ---- one of them ---- */

static void field_time(struct json_writer *w, const char *name, int64_t ms)
{
	const time_t s = (time_t)(ms / 1000);
	char text[32] = "";
	struct tm tm;

	if (gmtime_r(&s, &tm))
		(void)strftime(text, sizeof(text), "%Y-%m-%dT%H:%M:%SZ", &tm); /* fits while years have four digits */
	json_field_cstr(w, name, text);
}

void svc_put_remote_open(const struct remote *r, struct json_writer *w)
{
	char anchor[REMOTE_ANCHOR_SIZE];

	json_begin_object(w);
	json_field_str(w, "name", r->name);
	json_field_str(w, "id", r->id);
	json_field_str(w, "url", r->url);
	json_field_str(w, "username", r->username);
	json_key(w, "password");
	json_begin_object(w);
	json_field_str(w, "fingerprint", r->fingerprint);
	field_time(w, "set_at", r->password_set_at_ms);
	json_field_str(w, "set_by", r->password_set_by);
	json_field_str(w, "key_version", r->credential.kv);
	json_end_object(w);
	json_field_u64(w, "credential_version", r->credential_version);
	if (r->ca_pem.len > 0 && remote_trust_anchor(r->ca_pem, anchor))
		json_field_cstr(w, "ca_pem_sha512", anchor);
	json_key(w, "limits");
	const struct remote_limits limits = remote_limits_filled(&r->limits);

	record_write_json(&remote_limits_type, &limits, 0, w);
	json_field_u64(w, "revision", r->revision);
	field_time(w, "created_at", r->created_at_ms);
	json_field_str(w, "created_by", r->created_by);
}

static int by_text(const void *x, const void *y)
{
	return str_cmp(*(const struct str *)x, *(const struct str *)y);
}

static int link_of(struct store_txn *txn, struct str child, struct arena *arena, struct str *out)
{
	struct fsm_topic stored;
	struct topic stub = { .parent = { "", 0 } };
	int rc = fsm_get_topic(txn, child, &stored);

	if (rc == 0)
		rc = record_read_json(&topic_type, stored.record, arena, &stub, NULL, NULL);
	if (rc != 0)
		return rc == ERR_NOTFOUND ? ERR_CORRUPT : rc;
	char *text = arena_alloc(arena, stub.parent.len + 1 + child.len);

	memcpy(text, stub.parent.p, stub.parent.len);
	text[stub.parent.len] = '/';
	memcpy(text + stub.parent.len + 1, child.p, child.len);
	*out = (struct str){ text, stub.parent.len + 1 + child.len };
	return 0;
}

int svc_put_remote_links(struct store_txn *txn, struct str remote, struct arena *arena, struct json_writer *w)
{
	struct buf found = { 0 };
	struct str child = { "", 0 }, topic, link;
	int rc;

	while ((rc = fsm_next_of_remote(txn, remote, child, &child, &topic)) == 0 &&
	       (rc = link_of(txn, child, arena, &link)) == 0)
		buf_put(&found, &link, sizeof(link));
	if (rc == ERR_NOTFOUND) {
		struct str *links = (struct str *)(void *)found.data;
		const size_t n = found.len / sizeof(*links);

		rc = 0;
		if (n > 0)
			qsort(links, n, sizeof(*links), by_text);
		json_key(w, "links");
		json_begin_array(w);
		for (size_t i = 0; i < n; i++)
			json_put_str(w, links[i]);
		json_end_array(w);
	}
	buf_fini(&found);
	return rc;
}

struct cmd_sealed_tuple svc_remote_tuple(const struct remote *r, struct arena *arena)
{
	char anchor[REMOTE_ANCHOR_SIZE] = "";

	(void)remote_trust_anchor(r->ca_pem, anchor); /* of no bundle: then nothing opens, and apply refuses it */
	return (struct cmd_sealed_tuple){
		r->name, r->id, r->url, r->username, { arena_dup(arena, anchor, strlen(anchor)), strlen(anchor) }
	};
}

/* ---- what the servers hold of them ---- */

/* This server tries its own key; of others the leader knows who answers, how far they have applied, and that whoever it
 * talks to has the secret that seals now. */
struct view {
	const struct node_status *st;
	raft_index changed; /* any remote, last */
	struct remote_keys keys;
	struct keyring ring;
	bool has_ring;
};

static int open_view(struct svc *s, struct store_txn *txn, struct view *v)
{
	const struct net_secrets *secrets = &s->shared->secrets;
	struct err e;
	int rc = fsm_get_remote_keys(txn, &s->arena, &v->keys);

	v->st = svc_node_status(s, NULL);
	if (rc == 0)
		rc = fsm_get_domain_version(txn, FSM_DOMAIN_REMOTES, &v->changed);
	if (rc != 0 || v->keys.salt.len == 0 || !keyring_may_seal(secrets))
		return rc;
	rc = keyring_init(&v->ring, secrets, v->keys.salt, &e);
	v->has_ring = rc == 0;
	return rc;
}

static void close_view(struct view *v)
{
	if (v->has_ring)
		keyring_wipe(&v->ring);
}

static const char *own_state(struct svc *s, const struct view *v, const struct remote *r)
{
	const struct cmd_sealed_tuple tuple = svc_remote_tuple(r, &s->arena);
	char password[PASSWORD_MAX];
	struct err e;
	size_t len;
	const bool opens = v->has_ring && keyring_open(&v->ring, &tuple, &r->credential, password, &len, &e) == 0;

	explicit_bzero(password, sizeof(password));
	return opens ? "ready" : "credential_unreadable";
}

static const char *state_of(struct svc *s, const struct view *v, const struct remote *r, uint32_t at)
{
	const struct raft_server *server = &v->st->conf.servers[at];

	if (strcmp(server->name, v->st->id) == 0)
		return own_state(s, v, r);
	switch (svc_remote_member_state(v->st, at)) {
	case SVC_REMOTE_MEMBER_SILENT: return "unknown";
	case SVC_REMOTE_MEMBER_OPEN: return "node_insecure";
	case SVC_REMOTE_MEMBER_FIT: break;
	}
	for (size_t i = 0; i < v->st->peer_count; i++) {
		if (v->st->peers[i].id == server->id && v->st->peers[i].match < v->changed)
			return "stale";
	}
	return v->has_ring && keyring_is_of_current_secret(&v->ring, r->credential.kv) ? "ready" : "unknown";
}

static void put_nodes(struct svc *s, const struct view *v, const struct remote *r, struct json_writer *w)
{
	json_key(w, "nodes");
	json_begin_array(w);
	for (uint32_t i = 0; i < v->st->conf.count; i++) {
		json_begin_object(w);
		json_field_cstr(w, "node", v->st->conf.servers[i].name);
		json_field_cstr(w, "state", state_of(s, v, r, i));
		json_end_object(w);
	}
	json_end_array(w);
}

/* Servers of which this one knows nothing: a follower, of all others. */
static void put_silent(const struct view *v, struct json_writer *w)
{
	json_key(w, "not_answering");
	json_begin_array(w);
	for (uint32_t i = 0; i < v->st->conf.count; i++) {
		if (svc_remote_member_state(v->st, i) == SVC_REMOTE_MEMBER_SILENT)
			json_put_cstr(w, v->st->conf.servers[i].name);
	}
	json_end_array(w);
}

/* `own`: where the record ends and what is joined begins. */
static int put_remote(struct svc *s, struct store_txn *txn, struct str record, const struct view *v,
                      struct json_writer *w, size_t *own)
{
	struct remote r;
	int rc = record_read_json(&remote_type, record, &s->arena, &r, NULL, NULL);

	if (rc != 0)
		return rc;
	svc_put_remote_open(&r, w);
	*own = w->out->len;
	if (r.ca_pem.len > 0)
		json_field_str(w, "ca_pem", r.ca_pem);
	rc = svc_put_remote_links(txn, r.name, &s->arena, w);
	if (v)
		put_nodes(s, v, &r, w);
	json_end_object(w);
	return rc;
}

int svc_remote_get(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	struct json_writer w = { .out = &a->body };
	struct view v = { 0 };
	struct str record;
	size_t own = 0;

	if (!svc_remotes_allowed(s, a))
		return 0;
	if (!rule_remote_name(rq->remote)) {
		svc_fail(a, 400, "bad_parameter", "name", "name: not a valid remote name");
		return 0;
	}
	int rc = fsm_get_remote(txn, rq->remote, &record);

	if (rc == ERR_NOTFOUND) {
		svc_fail_refusal(a, FSM_REMOTE_NOT_FOUND, "", 0);
		return 0;
	}
	if (rc == 0)
		rc = open_view(s, txn, &v);
	if (rc == 0)
		rc = put_remote(s, txn, record, rq->no_nodes ? NULL : &v, &w, &own);
	close_view(&v);
	if (rc != 0)
		return rc;
	svc_etag_record(a, own);
	svc_answer_json(a, 200);
	return 0;
}

/* The checks go out to the remote, which is the business of those that send there. */
int svc_remote_test(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	struct str record;
	int rc;

	if (!svc_remotes_allowed(s, a))
		return 0;
	rc = fsm_get_remote(txn, rq->remote, &record);
	if (rc == ERR_NOTFOUND)
		svc_fail_refusal(a, FSM_REMOTE_NOT_FOUND, "", 0);
	else if (rc == 0)
		svc_fail(a, 501, "not_supported", NULL,
		         "veenad never connects to remotes; test the connection from a broker");
	return rc == ERR_NOTFOUND ? 0 : rc;
}

/* ---- all of them ---- */

/* The key that seals now, once anything was sealed: how old it is tells when to rotate. */
static void put_key(const struct view *view, struct json_writer *w)
{
	const struct key_version *v = view->keys.versions.items, *key = NULL;

	for (size_t i = 0; view->has_ring && i < view->keys.versions.count; i++) {
		if (key ? str_is(v[i].key, view->ring.current.version)
		        : keyring_is_of_current_secret(&view->ring, v[i].key))
			key = &v[i];
	}
	if (!key)
		return;
	const int64_t age_ms = (int64_t)clock_wall_ms() - key->first_sealed_at_ms;

	json_key(w, "key");
	json_begin_object(w);
	json_field_str(w, "key_version", key->key);
	field_time(w, "first_sealed_at", key->first_sealed_at_ms);
	json_field_i64(w, "age_seconds", age_ms > 0 ? age_ms / 1000 : 0);
	json_end_object(w);
}

static int put_remotes(struct svc *s, struct store_txn *txn, const struct view *v, struct json_writer *w)
{
	struct fsm_remote_iter it = { 0 };
	struct str name, record;
	size_t own;
	int rc = fsm_remote_iter_open(&it, txn);

	while (rc == 0 && (rc = fsm_remote_iter_next(&it, &name, &record)) == 0)
		rc = put_remote(s, txn, record, v, w, &own);
	fsm_remote_iter_close(&it);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

/* Narad's shape. `lingering` are connections to remotes that are gone: this daemon makes none. With what the servers
 * hold there is no tag: that changes without an entry. */
int svc_remote_list(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	static const enum fsm_domain domains[] = { FSM_DOMAIN_REMOTES, FSM_DOMAIN_TOPICS };
	struct json_writer w = { .out = &a->body };
	struct view v = { 0 };
	int rc = 0;

	if (!svc_remotes_allowed(s, a) || (rq->no_nodes && svc_etag_list(txn, rq, domains, 2, a, &rc)) || rc != 0)
		return rc;
	rc = open_view(s, txn, &v);
	json_begin_object(&w);
	json_field_cstr(&w, "allowlist", s->shared->remote_rules.host_count ? "set" : "none");
	put_key(&v, &w);
	json_key(&w, "remotes");
	json_begin_array(&w);
	if (rc == 0)
		rc = put_remotes(s, txn, rq->no_nodes ? NULL : &v, &w);
	json_end_array(&w);
	if (!rq->no_nodes) {
		json_key(&w, "lingering");
		json_begin_array(&w);
		json_end_array(&w);
		put_silent(&v, &w);
	}
	close_view(&v);
	if (rc != 0)
		return rc;
	json_end_object(&w);
	svc_answer_json(a, 200);
	return 0;
}
