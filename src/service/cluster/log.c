/* GET /v1/log: the committed entries that this node keeps, decoded, oldest first.
 *
 * An entry says who asked for what, when, and through which server; whether the state machine then refused it stands
 * nowhere in the log. Secrets are left out, and so is the answer kept for an Idempotency-Key.
 *
 * The log is read in pieces on the work pool. A page ends at its limit, or earlier, after so many bytes of answer or so
 * many entries passed over, so that no request holds its thread: next_since says where to go on. */
#include <inttypes.h>
#include <string.h>

#include "base/mem.h"
#include "model/entry.h"
#include "node/heartbeats.h"
#include "service/describe/change.h"
#include "service/describe/payload.h"
#include "service/reads.h"

#define PIECE_BYTES (1u << 20)
#define PAGE_BYTES (1u << 20) /* of answer, plus one entry */
#define PAGE_SCANNED 16384    /* entries looked at */

struct svc_log {
	struct node_history *history;
	struct buf body;
	struct json_writer w;
	raft_index at; /* next to look at; 0 = the first that is kept */
	raft_index hi; /* applied here when it was asked */
	raft_index first;
	size_t shown, scanned;
	struct arena scratch;     /* of one command */
	struct arena description; /* of one entry */
};

/* ---- entries ---- */

/* Does any command of the entry name the topic? */
static bool names_topic(struct svc_log *l, const struct entry_view *v, struct str topic)
{
	const uint8_t *at = NULL;
	struct entry_command c;

	while (entry_next(v, &at, &c)) {
		arena_reset(&l->scratch);
		if (svc_payload_names_topic(&c, topic, &l->scratch))
			return true;
	}
	return false;
}

static void put_command(struct svc_log *l, const struct entry_command *c)
{
	const struct command_info *info = command_info(c->type);

	json_begin_object(&l->w);
	json_field_u64(&l->w, "type", c->type);
	json_field_cstr(&l->w, "name", info ? info->name : "unknown to this release");
	arena_reset(&l->scratch);
	const struct str args = svc_payload_json(c, &l->scratch);

	if (args.len > 0) {
		json_key(&l->w, "args");
		json_put_raw(&l->w, args);
	}
	json_end_object(&l->w);
}

static void put_commands(struct svc_log *l, const struct entry_view *v)
{
	const uint8_t *at = NULL;
	struct entry_command c;

	json_field_u64(&l->w, "time_ms", v->header.time_ms);
	json_field_str(&l->w, "actor", v->header.actor);
	json_field_str(&l->w, "node", v->header.origin);
	json_key(&l->w, "commands");
	json_begin_array(&l->w);
	while (entry_next(v, &at, &c)) {
		const uint8_t *ahead = at;
		struct entry_command next;

		/* Readers name an entry by its first command, and these two only limit the one after them. */
		if (c.type == CMD_MEMBER_DOWN)
			continue;
		if (c.type != CMD_MEMBER_STEP || !entry_next(v, &ahead, &next) || next.type == CMD_MEMBER_STEP)
			put_command(l, &c);
	}
	json_end_array(&l->w);
}

static void put_servers(struct svc_log *l, const struct raft_conf *conf)
{
	json_key(&l->w, "servers");
	json_begin_array(&l->w);
	for (uint32_t i = 0; i < conf->count; i++) {
		json_begin_object(&l->w);
		json_field_cstr(&l->w, "id", conf->servers[i].name);
		json_field_cstr(&l->w, "cluster_addr", conf->servers[i].addr);
		json_field_bool(&l->w, "voter", conf->servers[i].voter);
		json_end_object(&l->w);
	}
	json_end_array(&l->w);
}

/* Raft's own entries have no timestamp, so they take that of the next command, which follows within a heartbeat even
 * after an outage. `e` is one of the entries of `piece`. The last ones of a piece get the state machine's estimate. */
static uint64_t time_after(struct fsm *fsm, const struct node_history *piece, const struct entry *e)
{
	struct entry_view view;

	for (const struct entry *next = e + 1; next < piece->entries + piece->count; next++) {
		if (next->kind == ENTRY_COMMAND && entry_decode(next->data, next->len, &view, NULL) == 0)
			return view.header.time_ms;
	}
	return fsm_time_of(fsm, e->index + 1);
}

static void put_change(struct json_writer *w, const struct svc_change *change, uint64_t time_ms)
{
	json_key(w, "change");
	json_begin_object(w);
	json_field_str(w, "subject", change->subject);
	json_field_str(w, "text", change->text);
	json_field_bool(w, "bookkeeping", change->is_bookkeeping);
	if (time_ms)
		json_field_u64(w, "time_ms", time_ms);
	json_end_object(w);
}

/* Passed over, or written. An entry of a newer release shows that it is one. */
static void take_entry(struct svc_task *t, const struct entry *e)
{
	const struct str topic = t->rq.topic, actor = t->rq.user;
	struct svc_log *l = t->data;
	struct entry_view v;
	struct raft_conf conf;

	/* Nearly all entries of a long log are heartbeats, and their descriptions would take most of the time. */
	if (t->rq.no_bookkeeping && node_entry_is_heartbeat(e))
		return;
	const bool reads = e->kind == ENTRY_COMMAND && entry_decode(e->data, e->len, &v, NULL) == 0;

	if (actor.p && !(reads && str_eq(v.header.actor, actor)))
		return;
	if (topic.p && !(reads && names_topic(l, &v, topic)))
		return;
	arena_reset(&l->description);
	const struct svc_change change = svc_describe_entry(e, &l->description);

	if (change.is_bookkeeping && t->rq.no_bookkeeping)
		return;
	json_begin_object(&l->w);
	json_field_u64(&l->w, "index", e->index);
	json_field_u64(&l->w, "term", e->term);
	json_field_cstr(&l->w, "kind",
	                e->kind == ENTRY_COMMAND  ? "command"
	                : e->kind == ENTRY_CONFIG ? "config"
	                                          : "noop");
	if (reads)
		put_commands(l, &v);
	else if (e->kind == ENTRY_CONFIG && raft_conf_decode(e->data, e->len, &conf, NULL) == 0)
		put_servers(l, &conf);
	put_change(&l->w, &change, reads ? v.header.time_ms : time_after(t->svc->shared->fsm, l->history, e));
	json_end_object(&l->w);
	l->shown++;
}

/* ---- the page ---- */

static void cleanup(struct svc_task *t)
{
	struct svc_log *l = t->data;

	node_history_unref(l->history);
	buf_fini(&l->body);
	arena_fini(&l->scratch);
	arena_fini(&l->description);
}

static void answer_page(struct svc_task *t)
{
	struct svc_log *l = t->data;
	struct svc_answer a = { .index = l->hi };

	json_end_array(&l->w);
	json_field_u64(&l->w, "first_index", l->first);
	json_field_u64(&l->w, "last_index", l->hi);
	if (l->at != 0 && l->at <= l->hi)
		json_field_u64(&l->w, "next_since", l->at - 1);
	json_end_object(&l->w);
	a.body = l->body;
	l->body = (struct buf){ 0 };
	svc_answer_json(&a, 200);
	svc_task_answer(t, &a);
}

static void fail(struct svc_task *t, int code)
{
	struct svc_log *l = t->data;
	struct svc_answer a = { 0 };

	if (code == ERR_NOTFOUND)
		svc_fail_write(&a, 410, "compacted", "none", l->first ? l->first - 1 : l->hi,
		               "entries before %" PRIu64
		               " have been compacted on this node; omit since to read the retained log",
		               l->first ? l->first : l->hi + 1);
	else
		svc_fail(&a, 503, "not_ready", NULL, "this node cannot read its log; try another node");
	a.index = 0;
	svc_task_answer(t, &a);
}

static void ask_piece(struct svc_task *t);

static bool is_full(const struct svc_task *t)
{
	const struct svc_log *l = t->data;

	return l->shown >= t->rq.limit || l->body.len >= PAGE_BYTES || l->scanned >= PAGE_SCANNED;
}

static void on_piece(struct svc_task *t, enum svc_wake why)
{
	struct svc_log *l = t->data;
	const struct node_history *h = l->history;

	(void)why; /* nothing but the completion ends this wait */
	l->first = h->first;
	if (t->completion.code != 0) {
		fail(t, t->completion.code);
		return;
	}
	l->at = h->lo;
	for (size_t i = 0; i < h->count && !is_full(t); i++) {
		take_entry(t, &h->entries[i]);
		l->scanned++;
		l->at = h->entries[i].index + 1;
	}
	if (h->count == 0 || l->at > l->hi || is_full(t))
		answer_page(t);
	else
		ask_piece(t);
}

static void ask_piece(struct svc_task *t)
{
	struct svc_log *l = t->data;
	struct node_history *h = node_history_new();

	node_history_unref(l->history);
	l->history = h;
	h->reply = svc_task_reply_to(t);
	h->lo = l->at;
	h->hi = l->hi;
	h->bytes_max = PIECE_BYTES;
	t->resume = on_piece;
	node_ask_history(t->svc->shared->node, h);
	svc_task_wait_proposal(t);
}

void svc_log_read(struct svc_task *t)
{
	struct svc_log *l = arena_zalloc(&t->arena, sizeof(*l));
	struct svc_answer a = { 0 };

	t->data = l;
	t->cleanup = cleanup;
	l->hi = svc_applied_index(t->svc);
	if (t->rq.has_since)
		l->at = t->rq.since < l->hi ? t->rq.since + 1 : l->hi + 1;
	if (!svc_task_authorize(t, &a)) {
		svc_task_answer(t, &a);
		return;
	}
	if (!svc_may_read_replica(t->svc, &t->rq, &a)) {
		svc_task_answer(t, &a);
		return;
	}
	l->w.out = &l->body;
	json_begin_object(&l->w);
	json_key(&l->w, "entries");
	json_begin_array(&l->w);
	ask_piece(t);
}
