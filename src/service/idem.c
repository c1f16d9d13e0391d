#include "service/idem.h"

#include <assert.h>
#include <pthread.h>
#include <string.h>

#include "base/mem.h"
#include "fsm/idem.h"
#include "fsm/members/steps.h"

#define BUCKETS 256

struct svc_idem {
	pthread_mutex_t lock; /* held for a look-up */
	struct svc_task *running[BUCKETS];
};

struct svc_idem *svc_idem_new(void)
{
	struct svc_idem *m = mem_zalloc(sizeof(*m));
	const int rc = pthread_mutex_init(&m->lock, NULL);

	assert(rc == 0);
	(void)rc;
	return m;
}

void svc_idem_free(struct svc_idem *m)
{
	if (!m)
		return;
	pthread_mutex_destroy(&m->lock);
	mem_free(m);
}

static bool is_same(const struct svc_task *x, const struct svc_task *y)
{
	return str_eq(x->rq.idem_key, y->rq.idem_key) &&
	       str_eq(svc_actor(&x->rq.principal), svc_actor(&y->rq.principal));
}

static struct svc_task **bucket_of(const struct svc_task *t)
{
	return &t->svc->shared->idem->running[fsm_hash(t->rq.idem_key) % BUCKETS];
}

static void fail_in_progress(struct svc_answer *a)
{
	svc_fail_write(a, 409, "idempotency_in_progress", "none", 0,
	               "the first request with this Idempotency-Key is still running; wait, then retry");
}

bool svc_idem_enter(struct svc_task *t, struct svc_answer *a)
{
	struct svc_idem *m = t->svc->shared->idem;
	struct svc_task **head = bucket_of(t), *other;

	if (t->rq.idem_key.len == 0 || t->rq.dry_run)
		return true;
	pthread_mutex_lock(&m->lock);
	for (other = *head; other && !is_same(other, t); other = other->write->idem_next)
		;
	if (!other) {
		t->write->idem_next = *head;
		t->write->idem_entered = true;
		*head = t;
	}
	pthread_mutex_unlock(&m->lock);
	if (other)
		fail_in_progress(a);
	return !other;
}

void svc_idem_leave(struct svc_task *t)
{
	struct svc_idem *m = t->svc->shared->idem;
	struct svc_task **at;

	if (!t->write || !t->write->idem_entered)
		return;
	t->write->idem_entered = false;
	pthread_mutex_lock(&m->lock);
	for (at = bucket_of(t); *at != t; at = &(*at)->write->idem_next)
		;
	*at = t->write->idem_next;
	pthread_mutex_unlock(&m->lock);
}

static int find_stored(struct svc_task *t, struct store_txn *txn, struct fsm_idem *out)
{
	const int rc =
	    fsm_get_idem(txn, svc_actor(&t->rq.principal), t->rq.idem_key, fsm_steady_ms(t->svc->shared->fsm), out);

	t->write->idem_unstored = rc == ERR_NOTFOUND;
	return rc;
}

void svc_idem_forbidden(struct svc_task *t, struct store_txn *txn)
{
	struct fsm_idem kept;

	if (t->write->idem_entered)
		(void)find_stored(t, txn, &kept);
}

static bool may_replay_topic(struct svc_task *t, struct store_txn *txn, int status, int *rc)
{
	struct fsm_topic stored;
	struct topic topic;

	if (t->rq.op == SVC_CHILD_ATTACH && status == 201) /* a remote child, with fields for admins */
		return t->write->rights->is_admin;
	if (rights_may_any(t->write->rights, t->rq.topic))
		return true;
	const int found = fsm_get_topic(txn, t->rq.topic, &stored);

	if (found == ERR_NOTFOUND)
		return status >= 400;
	*rc = found ? found : record_read_json(&topic_type, stored.record, &t->arena, &topic, NULL, NULL);
	return *rc == 0 && rights_may_manage(t->write->rights, topic.owner);
}

/* A replay skips the handler, which checks the permissions that depend on a name. Since the first request the user may
 * have lost them, or may have been deleted and created again. */
static bool may_replay(struct svc_task *t, struct store_txn *txn, const struct fsm_idem *kept, int *rc)
{
	if (kept->body.len == 0 || kept->status == 403)
		return true;
	if (t->rq.op == SVC_MEMBER_REGISTER) /* the response holds the session */
		return rights_may(t->write->rights, "member", t->target);
	if (t->rq.grant == SVC_GRANT_CREATE || t->rq.grant == SVC_GRANT_MANAGE)
		return may_replay_topic(t, txn, kept->status, rc);
	return true;
}

/* Replace the value of a top-level field of a JSON body. */
static void set_number(struct buf *body, const char *field, uint64_t value)
{
	struct json_reader r;

	json_reader_init(&r, (struct str){ (const char *)body->data, body->len }, JSON_DEPTH_MAX);
	for (json_next(&r); json_next(&r) == JSON_KEY;) {
		const bool is_field = str_is(r.token, field);

		if (!json_skip(&r, json_next(&r)))
			return;
		if (is_field) {
			struct buf changed = { 0 };

			buf_put(&changed, body->data, r.token_pos);
			buf_put_u64(&changed, value);
			buf_put(&changed, body->data + r.pos, body->len - r.pos);
			buf_fini(body);
			*body = changed;
			return;
		}
	}
}

/* A body that still has its marks was never sent, and its index predates the steps of the registration. */
static void adjust_registration(struct svc_task *t, const struct fsm_idem *kept, struct buf *body)
{
	set_number(body, "lease_ms", 0); /* The broker would count the lease from its retry. */
	if (kept->body.len && memchr(kept->body.p, ENTRY_INDEX_MARK, kept->body.len))
		set_number(body, "index", fsm_reader_index(&t->svc->reader));
}

/* A stored body may start with the response's ETag, in its quotes. A JSON body never starts with a quote.
 */
static struct str take_etag(struct str stored, struct svc_answer *a)
{
	const char *end = stored.len > 0 && stored.p[0] == '"' ? memchr(stored.p + 1, '"', stored.len - 1) : NULL;
	const size_t len = end ? (size_t)(end + 1 - stored.p) : 0;

	if (len == 0 || len >= sizeof(a->etag))
		return stored;
	memcpy(a->etag, stored.p, len);
	a->etag[len] = '\0';
	return (struct str){ end + 1, stored.len - len };
}

/* The first request would not have had its response yet. */
static bool awaits_steps(const struct svc_task *t, struct store_txn *txn)
{
	if (t->rq.op == SVC_MEMBER_REGISTER)
		return fsm_member_has_steps(txn, t->target);
	return (t->rq.op == SVC_MEMBER_LEAVE || t->rq.op == SVC_MEMBER_LOST) &&
	       fsm_member_is_stepping(txn, t->rq.member_id);
}

enum svc_verdict svc_idem_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct fsm_idem kept;
	int r;

	if (!t->write->idem_entered)
		return SVC_VERDICT_OK;
	r = find_stored(t, txn, &kept);
	if (r == ERR_NOTFOUND)
		return svc_write_require_entry(t, FSM_IDEM_TYPE, a);
	if (r != 0) {
		*rc = r;
		return SVC_VERDICT_FAILED;
	}
	if (kept.request_hash != t->rq.request_hash) {
		svc_fail_write(a, 422, "idempotency_mismatch", "none", kept.index,
		               "this Idempotency-Key was used for a different request; use a new key");
		return SVC_VERDICT_FAILED;
	}
	if (!may_replay(t, txn, &kept, rc)) {
		svc_fail(
		    a, 403, "forbidden", NULL,
		    "the request with this Idempotency-Key has already run, but you may no longer read its response");
		return *rc ? SVC_VERDICT_FAILED : SVC_VERDICT_REFUSED;
	}
	if (kept.status < 300 && awaits_steps(t, txn)) {
		fail_in_progress(a);
		return SVC_VERDICT_FAILED;
	}
	entry_put_body(&a->body, take_etag(kept.body, a), kept.index);
	if (t->rq.op == SVC_MEMBER_REGISTER && kept.status < 300)
		adjust_registration(t, &kept, &a->body);
	a->status = kept.status;
	a->content_type = a->body.len ? "application/json" : NULL;
	a->index = kept.index;
	a->replayed = true;
	return SVC_VERDICT_FAILED;
}

/* Replace each number that stands for the entry's index with a mark. Strings are the user's text and stay untouched. */
static struct str mark_index(struct svc_task *t, const struct buf *body)
{
	char *out = arena_alloc(&t->arena, body->len + 1);
	size_t len = 0, copied = 0;
	struct json_reader r;
	int64_t number;

	if (body->len == 0)
		return (struct str){ out, 0 };
	json_reader_init(&r, (struct str){ (const char *)body->data, body->len }, JSON_DEPTH_MAX);
	for (enum json_event event; (event = json_next(&r)) != JSON_END && event != JSON_ERROR;) {
		if (event != JSON_NUMBER || !json_number_i64(r.token, &number) || number != SVC_INDEX_PLANNED)
			continue;
		memcpy(out + len, body->data + copied, r.token_pos - copied);
		len += r.token_pos - copied;
		out[len++] = ENTRY_INDEX_MARK;
		copied = r.pos;
	}
	memcpy(out + len, body->data + copied, body->len - copied);
	return (struct str){ out, len + body->len - copied };
}

void svc_idem_plan(struct svc_task *t, struct entry_header *h)
{
	struct svc_answer a = { 0 };

	if (!t->write->idem_entered)
		return;
	t->write->kind->answer(t, SVC_INDEX_PLANNED, &a);
	/* A lease is safe only with the revocations up to its entry, and a plan cannot know them. */
	if (t->rq.grant == SVC_GRANT_MEMBER)
		set_number(&a.body, "lease_ms", 0);
	h->has_idem = true;
	h->idem = t->write->idem_planned = (struct entry_idem){
		.key = t->rq.idem_key,
		.request_hash = t->rq.request_hash,
		.status = (uint16_t)a.status,
		.body = mark_index(t, &a.body),
	};
	buf_fini(&a.body);
}

/* ---- responses without an entry of their own ----
 *
 * A DELETE that returned 404 must not delete a topic that is created before its retry. */

bool svc_idem_must_store(struct svc_task *t, const struct svc_answer *a)
{
	return t->write->idem_unstored && a->status < 500 && a->status != 401 && a->status != 429 &&
	       svc_write_entry_enabled(t, CMD_IDEM_RESPONSE);
}

/* Takes `a`, proposes it in an entry of `type`, and calls `resume` with the result. False: nothing was proposed. */
static bool propose_response(struct svc_task *t, unsigned type, struct svc_answer *a,
                             void (*resume)(struct svc_task *t, enum svc_wake why))
{
	const struct entry_header h = { .actor = svc_actor(&t->rq.principal), .origin = str_of(t->rq.origin) };
	struct buf stored = { 0 };

	buf_puts(&stored, a->etag);
	buf_put(&stored, a->body.data, a->body.len);
	const struct cmd_idem_response c = { h.actor,
		                             t->rq.idem_key,
		                             t->rq.request_hash,
		                             (uint32_t)a->status,
		                             { (const char *)stored.data, stored.len } };
	struct node_proposal p = { .reply = svc_task_reply_to(t),
		                   .term = t->write->term,
		                   .max_type = type,
		                   .urgent = type == CMD_IDEM_AMEND && t->write->kind->urgent };
	struct entry_builder b;

	t->write->idem_answer = *a;
	entry_builder_init(&b);
	entry_builder_add(&b, type, &c);
	const int rc = entry_builder_finish(&b, &h, &p.entry, NULL);

	entry_builder_fini(&b);
	buf_fini(&stored);
	if (rc != 0 || !node_propose(t->svc->shared->node, &p))
		return false;
	t->resume = resume;
	svc_task_expect(t);
	svc_task_wait_expected(t, SVC_COMMIT_MS);
	return true;
}

/* The response that was held back, or 503 if its entry may not have committed. */
static struct svc_answer take_response(struct svc_task *t, bool stored)
{
	struct svc_answer a = { 0 };

	if (stored) {
		a = t->write->idem_answer;
		t->write->idem_answer.body = (struct buf){ 0 };
	} else {
		svc_fail_write(&a, 503, "outcome_unknown", "unknown", 0,
		               "could not store the response; retry with the same Idempotency-Key");
	}
	return a;
}

static void on_stored(struct svc_task *t, enum svc_wake why)
{
	/* After a failure, an earlier attempt under this key may have committed. */
	struct svc_answer a = take_response(t, why == SVC_WAKE_COMPLETED && t->completion.code == 0);

	svc_write_answer(t, &a);
}

void svc_idem_store(struct svc_task *t, struct svc_answer *a)
{
	t->write->idem_unstored = false;
	if (!propose_response(t, CMD_IDEM_RESPONSE, a, on_stored))
		svc_write_fail(t, 503, "overloaded", "none", "too many writes are queued on the leader; retry");
}

/* ---- responses that differ from their plan ----
 *
 * A write's entry carries a response that was rendered before apply. Only apply knows some fields and the ETag, so the
 * real response replaces it before the client sees either. */

static void on_amended(struct svc_task *t, enum svc_wake why)
{
	struct svc_answer a = take_response(t, why == SVC_WAKE_COMPLETED && t->completion.code == 0);

	svc_task_answer(t, &a);
}

static bool is_as_planned(struct svc_task *t, const struct svc_answer *a)
{
	struct buf planned = { 0 };

	entry_put_body(&planned, t->write->idem_planned.body, a->index);
	const bool same = !a->etag[0] && a->status == t->write->idem_planned.status &&
	                  str_eq((struct str){ (const char *)planned.data, planned.len },
	                         (struct str){ (const char *)a->body.data, a->body.len });

	buf_fini(&planned);
	return same;
}

bool svc_idem_amend(struct svc_task *t, struct svc_answer *a)
{
	if (!t->write->idem_applied || a->replayed || a->status >= 300 || is_as_planned(t, a))
		return false;
	if (!propose_response(t, CMD_IDEM_AMEND, a, on_amended)) {
		struct svc_answer failure = take_response(t, false);

		svc_task_answer(t, &failure);
	}
	return true;
}
