#include "control/lane/decisions_internal.h"

#include <assert.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <zstd.h>

#include "base/clock.h"
#include "base/mem.h"
#include "control/view/view_scope.h"
#include "fsm/members/members.h"
#include "fsm/partitions/assignments.h"
#include "service/service.h"

#define VIEW_MAX (2u << 20)          /* bytes of what one saw */
#define ASSIGNMENT_BYTES 60          /* the least that an assignment takes in it */
#define REPLICA_BYTES 24             /* and a replica, without its member's id */
#define SCOPE_TOPICS_MAX 1000        /* Describing more tenants costs many times as much as placing one. */
#define VIEWS_AT_ONCE 16             /* views written down in a row */
#define VIEWS_PER_S 10               /* and from then on, at most */
#define VIEW_TOKEN_BYTES 65536       /* a large one counts as several */
#define LIST_STEP_BYTES (128u << 10) /* of JSON, plus one decision */

struct decisions *decisions_new(size_t saw_bytes)
{
	struct decisions *d = mem_zalloc(sizeof(*d));
	pthread_mutex_init(&d->lock, NULL);
	d->oldest = d->next = d->oldest_saw = 1;
	d->saw_max = saw_bytes;
	d->tokens = VIEWS_AT_ONCE;
	return d;
}

static void drop_saw(struct decisions *d, struct decision *x)
{
	d->saw_bytes -= x->saw_bytes;
	mem_free(x->saw);
	x->saw = NULL;
	x->saw_bytes = 0;
}

static void drop_oldest(struct decisions *d)
{
	struct decision *x = &d->ring[d->oldest++ % DECISIONS_MAX];
	d->bytes -= x->bytes;
	drop_saw(d, x);
	mem_free(x->items);
	*x = (struct decision){ 0 };
}

void decisions_free(struct decisions *d)
{
	if (!d)
		return;
	while (d->oldest < d->next)
		drop_oldest(d);
	pthread_mutex_destroy(&d->lock);
	mem_free(d);
}

/* ---- making one ---- */

/* Texts of a decision repeat: its topic, its reason, the same members. Each is kept once where that is cheap to see. */
struct packing {
	char *memory;
	uint32_t at; /* free from here on */
	struct str last[4];
	size_t turn;
};

static size_t text_bytes(const struct decision_draft *f, size_t count)
{
	size_t n = f->topic.len + f->reason.len + f->outcome.summary.len + f->logs.len + f->leader.len + 5;
	for (size_t i = 0; i < count; i++) {
		const struct decision_intent *in = &f->items[i];
		n += in->topic.len + in->member.len + in->from.len + in->reason.len + in->rule.len + 5;
		for (size_t k = 0; k < in->replicas.count; k++)
			n += in->replicas.items[k].len + 1 + sizeof(uint32_t);
	}
	return n;
}

/* Texts end at a NUL here, and what a policy says may hold one. */
static struct str up_to_nul(struct str s)
{
	return (struct str){ s.p, s.len ? strnlen(s.p, s.len) : 0 };
}

static uint32_t pack(struct packing *p, struct str text)
{
	const struct str s = up_to_nul(text);
	for (size_t i = 0; i < ARRAY_LEN(p->last); i++) {
		if (p->last[i].p && str_eq(p->last[i], s))
			return (uint32_t)(p->last[i].p - p->memory);
	}
	const uint32_t at = p->at;
	if (s.len > 0)
		memcpy(p->memory + at, s.p, s.len);
	p->memory[at + s.len] = '\0';
	p->at += (uint32_t)s.len + 1;
	p->last[p->turn++ % ARRAY_LEN(p->last)] = (struct str){ p->memory + at, s.len };
	return at;
}

/* One block: the intents, the lists of copies, the texts. */
static void copy_texts(struct decision *x, const struct decision_draft *f)
{
	const size_t intents = x->count * sizeof(*x->items);
	const size_t bytes = intents + text_bytes(f, x->count);
	assert(bytes <= UINT32_MAX);
	x->bytes = (uint32_t)bytes;
	x->items = mem_zalloc(bytes);
	uint32_t list = (uint32_t)intents, listed = 0;
	for (size_t i = 0; i < x->count; i++)
		listed += (uint32_t)(f->items[i].replicas.count * sizeof(uint32_t));
	struct packing p = { .memory = (char *)x->items, .at = list + listed };
	x->topic = pack(&p, f->topic);
	x->logs = pack(&p, f->logs);
	x->reason = pack(&p, f->reason);
	x->summary = pack(&p, f->outcome.summary);
	x->leader = pack(&p, f->leader);
	for (size_t i = 0; i < x->count; i++) {
		const struct decision_intent *in = &f->items[i];
		x->items[i] = (struct kept_intent){
			.topic = pack(&p, in->topic),
			.member = pack(&p, in->member),
			.from = pack(&p, in->from),
			.reason = pack(&p, in->reason),
			.rule = in->rule.len ? pack(&p, in->rule) : 0,
			.replicas = list,
			.partition = in->partition,
			.replica_count = (uint32_t)in->replicas.count,
			.verb = (uint8_t)in->verb,
			.by_core = in->code != NULL,
			.outcome = in->code ? REFUSED : PENDING,
			.code = in->code,
		};
		for (size_t k = 0; k < in->replicas.count; k++, list += sizeof(uint32_t)) {
			const uint32_t at = pack(&p, in->replicas.items[k]);
			memcpy(p.memory + list, &at, sizeof(at));
		}
	}
}

static struct str replica_at(const struct decision *x, const struct kept_intent *in, size_t k)
{
	uint32_t at;
	memcpy(&at, (const char *)x->items + in->replicas + k * sizeof(at), sizeof(at));
	return text_at(x, at);
}

/* May another view be written down? Takes what one costs at least. */
static bool take_token(struct decisions *d)
{
	const uint64_t now_ms = clock_mono_ms();
	pthread_mutex_lock(&d->lock);
	d->tokens += (double)(now_ms - d->refilled_ms) * VIEWS_PER_S / 1000.0;
	d->tokens = d->tokens > VIEWS_AT_ONCE ? VIEWS_AT_ONCE : d->tokens;
	d->refilled_ms = now_ms;
	const bool may = d->tokens >= 1;
	d->tokens -= may;
	pthread_mutex_unlock(&d->lock);
	return may;
}

/* A cluster says much the same of each member and topic: a tenth is left. Nothing at all where memory is short. */
static void squeeze(struct decision *x, const struct buf *json)
{
	const size_t most = ZSTD_compressBound(json->len);
	void *small = mem_alloc(most);
	const size_t n = ZSTD_compress(small, most, json->data, json->len, 1);
	if (ZSTD_isError(n)) {
		mem_free(small);
		return;
	}
	x->saw = mem_realloc(small, n);
	x->saw_bytes = (uint32_t)n;
}

static void put_squeezed(struct json_writer *w, const struct decision *x)
{
	const size_t len = (size_t)ZSTD_getFrameContentSize(x->saw, x->saw_bytes);
	char *json = mem_alloc(len);
	const size_t n = ZSTD_decompress(json, len, x->saw, x->saw_bytes);
	assert(n == len);
	json_put_raw(w, (struct str){ json, n });
	mem_free(json);
}

/* Finding out by trying that a view is too large would delay an election by many milliseconds. */
static bool may_fit(const struct cluster_view *v)
{
	uint64_t count;
	if ((v->scope && v->scope->topics.count > SCOPE_TOPICS_MAX) || fsm_count_assignments(v->txn, &count) != 0)
		return false;
	uint64_t bytes = count * ASSIGNMENT_BYTES;
	for (size_t i = 0; i < v->members->count && bytes < VIEW_MAX; i++) {
		const struct str id = v->members->rows[i].id;
		struct fsm_member_counts n;
		if (fsm_get_member_counts(v->txn, id, &n) == 0)
			bytes += ((uint64_t)n.leads + n.follows) * (REPLICA_BYTES + id.len);
	}
	return bytes < VIEW_MAX;
}

/* Outside the lock: it may take milliseconds. */
static void put_saw(struct decisions *d, const struct decision_draft *f, struct decision *x)
{
	struct buf json = { 0 };
	struct json_writer w = { .out = &json };
	size_t cost = VIEW_MAX;
	if (!f->view || !f->put_calls || !take_token(d) || !may_fit(f->view))
		return;
	json_begin_object(&w);
	json_key(&w, "cluster");
	w.comma = true;
	if (view_describe(f->view, VIEW_MAX, &json) == 0) {
		json_key(&w, "calls");
		json_begin_array(&w);
		f->put_calls(f->arg, &w);
		json_end_array(&w);
		json_end_object(&w);
		cost = json.len;
		squeeze(x, &json);
	}
	buf_fini(&json);
	pthread_mutex_lock(&d->lock);
	d->tokens -= (double)cost / VIEW_TOKEN_BYTES;
	pthread_mutex_unlock(&d->lock);
}

/* The liveness policy runs every second, so a verdict that stays refused would displace all other decisions. */
static bool has_same_refusals(const struct decision *last, const struct decision_draft *f)
{
	for (size_t i = 0; i < f->count; i++) {
		const struct kept_intent *was = &last->items[i];
		const struct decision_intent *in = &f->items[i];
		if (!was->by_core || !in->code || strcmp(was->code, in->code) != 0 ||
		    !str_eq(text_at(last, was->member), in->member) || !str_eq(text_at(last, was->from), in->from))
			return false;
	}
	return f->kind == POLICY_LIVENESS;
}

/* A decision that changes nothing, for the same reason as the last one of its kind, only updates that one. */
static bool repeats(struct decisions *d, const struct decision_draft *f)
{
	struct decision *last = decision_at(d, d->newest[f->kind]);
	if (!last || last->count != f->count)
		return false;
	const bool is_same =
	    f->count ? has_same_refusals(last, f) : str_eq(text_at(last, last->reason), up_to_nul(f->reason));
	if (!is_same || !str_eq(text_at(last, last->topic), up_to_nul(f->topic)) || last->version != f->by.version ||
	    last->source != f->by.source || !str_eq(text_at(last, last->leader), f->leader))
		return false;
	last->repeated++;
	last->at_ms = clock_wall_ms();
	last->index = f->view->index;
	return true;
}

/* The newest get room for what they saw; a decision stays when that goes. */
static void keep_saw(struct decisions *d, struct decision *x)
{
	while (d->saw_bytes + x->saw_bytes > d->saw_max && d->oldest_saw < d->next) {
		struct decision *old = decision_at(d, d->oldest_saw++);
		if (old)
			drop_saw(d, old);
	}
	d->saw_bytes += x->saw_bytes;
}

uint64_t decisions_add(struct decisions *d, const struct decision_draft *f)
{
	const size_t count = f->count < DECISION_INTENTS_MAX ? f->count : DECISION_INTENTS_MAX;
	struct decision x = {
		.kind = (uint8_t)f->kind,
		.version = f->by.version,
		.source = (uint8_t)f->by.source,
		.trigger = f->trigger,
		.at_ms = clock_wall_ms(),
		.duration_us = (uint32_t)((clock_mono_ns() - f->began_ns) / 1000), /* no run takes an hour */
		.index = f->view->index,
		.term = f->view->term,
		.count = (uint32_t)count,
		.left_out = (uint32_t)(f->count - count),
	};
	pthread_mutex_lock(&d->lock);
	const bool again = repeats(d, f);
	pthread_mutex_unlock(&d->lock);
	if (again)
		return 0;
	copy_texts(&x, f);
	put_saw(d, f, &x);
	pthread_mutex_lock(&d->lock);
	keep_saw(d, &x);
	while (d->next - d->oldest == DECISIONS_MAX || (d->oldest < d->next && d->bytes + x.bytes > DECISIONS_BYTES))
		drop_oldest(d);
	x.number = d->next++;
	d->ring[x.number % DECISIONS_MAX] = x;
	d->bytes += x.bytes;
	d->newest[x.kind] = x.number;
	pthread_mutex_unlock(&d->lock);
	return x.number;
}

void decisions_settle(struct decisions *d, uint64_t number, size_t first, size_t count, enum svc_intent_outcome outcome,
                      const char *code, raft_index index)
{
	pthread_mutex_lock(&d->lock);
	struct decision *x = decision_at(d, number);
	size_t proposed = 0;
	for (size_t i = 0; x && i < x->count; i++) {
		struct kept_intent *in = &x->items[i];
		if (in->by_core)
			continue;
		const size_t at = proposed++;
		if (at < first || at - first >= count)
			continue;
		in->outcome = outcome == SVC_INTENT_APPLIED   ? APPLIED
		              : outcome == SVC_INTENT_REFUSED ? REFUSED
		                                              : DROPPED;
		in->code = code;
		in->index = index;
	}
	pthread_mutex_unlock(&d->lock);
}

void decisions_begin_term(struct decisions *d, raft_term term)
{
	pthread_mutex_lock(&d->lock);
	for (uint64_t number = d->oldest; number < d->next; number++) {
		struct decision *x = decision_at(d, number);
		for (size_t i = 0; x->term < term && i < x->count; i++) {
			if (!x->items[i].by_core && x->items[i].outcome == PENDING)
				x->items[i].outcome = DROPPED;
		}
	}
	pthread_mutex_unlock(&d->lock);
}

/* ---- showing ---- */

static void put_id(struct json_writer *w, const char *key, const struct decision *x)
{
	char id[48];
	snprintf(id, sizeof(id), "%" PRIu64 "-%" PRIu64, x->term, x->number);
	json_field_cstr(w, key, id);
}

static void put_intent(struct json_writer *w, const struct decision *x, const struct kept_intent *in)
{
	static const char *const outcomes[] = { "pending", "applied", "refused", "dropped" };
	const struct str topic = text_at(x, in->topic), member = text_at(x, in->member), from = text_at(x, in->from),
			 reason = text_at(x, in->reason);
	json_begin_object(w);
	if (topic.len > 0) {
		json_field_str(w, "topic", topic);
		json_field_i64(w, "partition", in->partition);
	}
	switch ((enum decision_verb)in->verb) {
	case DECISION_TO:
	case DECISION_OWNER:
		if (from.len > 0)
			json_field_str(w, in->verb == DECISION_OWNER ? "owner" : "from", from);
		if (member.len > 0)
			json_field_str(w, "to", member);
		break;
	case DECISION_WAIT: break;
	case DECISION_ABORT: json_field_bool(w, "abort", true); break;
	case DECISION_LEADER: json_field_str(w, "leader", member); break;
	case DECISION_MEASURE:
		if (member.len > 0)
			json_field_str(w, "member", member);
		json_field_str(w, "measure", from);
		break;
	case DECISION_DEAD:
	case DECISION_REMOVE:
		json_field_str(w, "member", member);
		json_field_bool(w, in->verb == DECISION_DEAD ? "dead" : "remove", true);
		break;
	}
	if (in->replica_count > 0) {
		json_key(w, "replicas");
		json_begin_array(w);
		for (size_t i = 0; i < in->replica_count; i++)
			json_put_str(w, replica_at(x, in, i));
		json_end_array(w);
	}
	if (reason.len > 0)
		json_field_str(w, "reason", reason);
	if (in->rule)
		json_field_str(w, "rule", text_at(x, in->rule));
	json_field_cstr(w, "outcome", outcomes[in->outcome]);
	if (in->code)
		json_field_cstr(w, "code", in->code);
	if (in->index)
		json_field_u64(w, "index", in->index);
	json_end_object(w);
}

static bool holds_copy(const struct decision *x, const struct kept_intent *in, struct str member)
{
	for (size_t i = 0; i < in->replica_count; i++) {
		if (str_eq(replica_at(x, in, i), member))
			return true;
	}
	return false;
}

static bool names(const struct decision *x, const struct kept_intent *in, struct str topic, int64_t partition,
                  struct str member)
{
	return (partition < 0 || in->partition == partition) &&
	       (topic.len == 0 || str_eq(text_at(x, in->topic), topic)) &&
	       (member.len == 0 || str_eq(text_at(x, in->member), member) || str_eq(text_at(x, in->from), member) ||
	        holds_copy(x, in, member));
}

/* `q` is NULL for the whole decision. A list that shortens the intents keeps those that its filter asks for. */
static void put_decision(struct json_writer *w, const struct decision *x, const struct svc_decision_query *q)
{
	const bool whole = !q;
	size_t listed = 0, left_out = x->left_out;
	json_begin_object(w);
	put_id(w, "id", x);
	json_field_cstr(w, "kind", policy_kind_name((enum policy_kind)x->kind));
	json_field_u64(w, "at", x->at_ms / 1000);
	json_field_u64(w, "index", x->index);
	json_field_u64(w, "term", x->term);
	json_field_u64(w, "policy_version", x->version);
	json_field_cstr(w, "source", policy_source_name((enum policy_source)x->source));
	json_field_cstr(w, "trigger", x->trigger);
	json_key(w, "duration_ms");
	json_put_double(w, (double)x->duration_us / 1000.0);
	if (x->repeated)
		json_field_u64(w, "repeated", x->repeated);
	const struct str topic = text_at(x, x->topic);
	if (topic.len > 0)
		json_field_str(w, "topic", topic);
	json_field_str(w, "reason", text_at(x, x->reason));
	const struct str summary = text_at(x, x->summary);
	if (summary.len > 0)
		json_field_str(w, "summary", summary);
	json_key(w, "intents");
	json_begin_array(w);
	for (size_t i = 0; i < x->count; i++) {
		if (x->items[i].verb == DECISION_WAIT)
			continue;
		if (whole || q->max_intents == 0 ||
		    (names(x, &x->items[i], q->topic, q->partition, q->member) && listed++ < q->max_intents))
			put_intent(w, x, &x->items[i]);
		else
			left_out++;
	}
	json_end_array(w);
	if (left_out)
		json_field_u64(w, "left_out", left_out);
	json_field_bool(w, "has_view", x->saw != NULL);
	if (whole)
		svc_put_lines(w, "logs", text_at(x, x->logs));
	if (whole && x->saw) {
		json_key(w, "saw");
		put_squeezed(w, x);
	}
	json_end_object(w);
}

static bool fits(const struct decision *x, const struct svc_decision_query *q)
{
	if ((q->has_kind && x->kind != q->kind) || x->index < q->since)
		return false;
	if (q->topic.len == 0 && q->partition < 0 && q->member.len == 0)
		return true;
	for (size_t i = 0; i < x->count; i++) {
		if (names(x, &x->items[i], q->topic, q->partition, q->member))
			return true;
	}
	return x->count == 0 && q->topic.len > 0 && q->partition < 0 && q->member.len == 0 &&
	       str_eq(text_at(x, x->topic), q->topic);
}

/* The list has the newest decisions that fit, or with `since` the oldest ones. */
static uint64_t find_list_start(struct decisions *d, const struct svc_decision_query *q)
{
	if (q->since)
		return d->oldest;
	uint64_t start = d->next;
	size_t found = 0;
	for (uint64_t n = d->next; n > d->oldest && found < q->limit;) {
		if (fits(decision_at(d, --n), q)) {
			start = n;
			found++;
		}
	}
	return start;
}

void decisions_list(struct decisions *d, const struct svc_decision_query *q, struct svc_list_cursor *cursor,
                    struct buf *out)
{
	const size_t step_end = out->len + LIST_STEP_BYTES;
	pthread_mutex_lock(&d->lock);
	uint64_t n = cursor->position ? cursor->position : find_list_start(d, q);
	for (; n < d->next && cursor->listed < q->limit && out->len < step_end; n++) {
		const struct decision *x = decision_at(d, n); /* It may have expired since the last step. */
		if (!x || !fits(x, q))
			continue;
		if (cursor->listed++ > 0)
			buf_putc(out, ',');
		put_decision(&(struct json_writer){ .out = out }, x, q);
	}
	cursor->position = n < d->next && cursor->listed < q->limit ? n : 0;
	pthread_mutex_unlock(&d->lock);
}

bool decisions_get(struct decisions *d, struct str id, struct json_writer *w)
{
	const char *dash = id.len ? memchr(id.p, '-', id.len) : NULL;
	uint64_t term, number;
	if (!dash || !u64_parse((struct str){ id.p, (size_t)(dash - id.p) }, &term) ||
	    !u64_parse((struct str){ dash + 1, id.len - (size_t)(dash + 1 - id.p) }, &number))
		return false;
	pthread_mutex_lock(&d->lock);
	const struct decision *x = decision_at(d, number);
	const bool there = x && x->term == term;
	if (there)
		put_decision(w, x, NULL);
	pthread_mutex_unlock(&d->lock);
	return there;
}
