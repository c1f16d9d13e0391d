/* Carry requests to the servers and messages between brokers. Either may be lost, late or duplicated. */
#include <stdarg.h>

#include "codec/json.h"
#include "fleet.h"
#include "node/node_internal.h"

#define TIMEOUT_US (700 * MS)
#define BODY_MAX 16384
#define ORIGIN_PREFIX "call-"

static struct buf calls; /* Pointers to all calls. An entry names its call by position. */

static uint64_t draw_delay_us(void)
{
	if (w.healing)
		return 100 + world_draw(2 * MS);
	return 100 + world_draw(one_in(fleet.late_one_in) ? LATE_MAX_US : fleet.delay_max_us);
}

static bool is_lost(const struct broker *b, enum outage cut)
{
	return (b && suffers(b, cut)) || (!w.healing && one_in(fleet.loss_one_in));
}

/* A paused process receives its input when it continues. */
static bool defer_if_paused(const struct broker *b, world_event event, uint64_t run, void *arg)
{
	if (!suffers(b, PAUSED))
		return false;
	world_at(b->until_us[PAUSED] - w.now_us, event, (uint64_t)b->number, run, arg);
	return true;
}

/* ---- Requests ---- */

struct response {
	struct call *call;
	int status;
	struct str code, body;
	uint64_t index;
};

static void deliver_response(uint64_t broker, uint64_t run, void *arg)
{
	const struct response *r = arg;
	struct call *c = r->call;
	struct broker *b = c->from;
	(void)broker;
	if (c->finished ||
	    (b && (b->run != run || !b->process.running || defer_if_paused(b, deliver_response, run, arg))))
		return;
	c->finished = true;
	c->status = r->status;
	c->code = r->code;
	c->body = r->body;
	c->index = r->index;
	if (c->done)
		c->done(b, c);
}

static void respond(struct response response, uint64_t delay_us)
{
	struct response *r = arena_alloc(&fleet.arena, sizeof(*r));
	*r = response;
	world_at(delay_us, deliver_response, 0, r->call->run, r);
}

static void on_response(void *arg, struct svc_answer *a)
{
	struct call *c = arg;
	const struct str body = arena_str(&fleet.arena, (struct str){ (const char *)a->body.data, a->body.len });
	const int status = a->not_leader ? 503 : a->status;
	if (disk_is_mute(w.current))
		return;
	world_trace("%s %s " STR_FMT " sent=%" PRIu64 " status=%d %s " STR_FMT, c->from ? c->from->name : "operator",
	            svc_ops[c->request.op].path, STR_ARG(c->partition < 0 ? c->request.member_id : c->request.topic),
	            c->sent_us / MS, status, a->code ? a->code : "", STR_ARG(c->request.body));
	if (status == 500 || (status == 400 && c->from))
		world_fail("%s returned " STR_FMT, svc_ops[c->request.op].path, STR_ARG(body));
	w.coverage[c->request.op] |= (status < 300 ? SIM_SUCCEEDED : 0) | (fleet.metadata->restored ? SIM_IN_HOLD : 0);
	if (status < 300)
		checks_on_response(c, body, a->index);
	if (status < 500) {
		hex64(fleet.cluster, w.nodes[w.current].node->self.cluster_id);
		disasters_on_response();
	}
	if (!is_lost(c->from, CUT_FROM_SERVERS) && !(c->from && suffers(c->from, RESPONSES_LOST)))
		respond((struct response){ c, status, str_of(a->code ? a->code : ""), body, a->index },
		        draw_delay_us());
}

/* An operator who replaces a disk or restores a backup first makes sure that the old processes are gone. */
static void deliver_request(uint64_t a, uint64_t b, void *arg)
{
	struct call *c = arg;
	const int node = service_choose_node();
	if (c->timeline != fleet.timeline || (c->from && c->from->disk.store_id != c->store_id))
		return;
	if (world_is_up(node) && !disasters_admit(c))
		return;
	if (!world_is_up(node)) {
		respond((struct response){ .call = c, .status = 503 }, 100 * MS);
	} else if (w.now_us < w.nodes[node].paused_until_us) {
		world_at(100 * MS + world_draw(100 * MS), deliver_request, a, b, c);
	} else {
		if (node_is_leader(w.nodes[node].node))
			operations_on_request(c);
		if (c->request.op == SVC_MEMBER_REGISTER)
			faults_on_registration(c->from);
		service_run(node, &c->request, on_response, c);
	}
}

static void identify_sender(struct call *c, const struct broker *b)
{
	const enum svc_op op = c->request.op;
	char session[sizeof(b->name) + HEX64_SIZE];
	c->run = b->run;
	c->store_id = b->disk.store_id;
	c->request.member_id = c->request.member = str_of(b->name);
	snprintf(session, sizeof(session), "%s:%s", b->name, b->process.session);
	if (b->process.session[0])
		c->request.session = str_of(arena_strndup(&fleet.arena, session, strlen(session)));
	if (!is_legacy(b) && b->disk.cluster[0] &&
	    (op == SVC_MEMBER_REGISTER || op == SVC_MEMBER_HEARTBEAT || op == SVC_MEMBER_INVENTORY ||
	     op == SVC_CONFIRM_PARTITION)) {
		c->request.cluster = arena_str(&fleet.arena, str_of(b->disk.cluster));
		c->request.seen_index = b->disk.seen_index;
	}
}

struct call *call_send(struct broker *from, enum svc_op op, int p, call_done *done, const char *body_format, ...)
{
	struct call *c = arena_alloc(&fleet.arena, sizeof(*c));
	char body[BODY_MAX];
	va_list args;
	va_start(args, body_format);
	vsnprintf(body, sizeof(body), body_format, args);
	va_end(args);
	*c = (struct call){
		.from = from, .partition = p, .done = done, .timeline = fleet.timeline, .sent_us = w.now_us
	};
	c->request = service_request(op, arena_strndup(&fleet.arena, body, strlen(body)));
	c->request.member_id = STR_LIT("");
	snprintf(c->request.origin, sizeof(c->request.origin), ORIGIN_PREFIX "%zu", calls.len / sizeof(struct call *));
	buf_put(&calls, (const void *)&c, sizeof(struct call *));
	if (p >= 0) {
		c->request.topic = str_of(topic_names[fleet.partitions[p].topic]);
		c->request.partition = fleet.partitions[p].number;
	}
	if (from)
		identify_sender(c, from);
	respond((struct response){ .call = c }, TIMEOUT_US);
	if (is_lost(from, CUT_FROM_SERVERS))
		return c;
	/* Commands that arrive together are all validated before the first one is applied. */
	world_at(!from && !one_in(3) ? 100 : draw_delay_us(), deliver_request, 0, 0, c);
	/* A 0.1.0 report has no version, so its sender must never repeat it. */
	if (from && !is_legacy(from) && op != SVC_MEMBER_REGISTER && !w.healing && one_in(fleet.late_one_in / 4))
		world_at(world_draw(LATE_MAX_US), deliver_request, 0, 0, c);
	return c;
}

const struct call *call_find(struct str origin)
{
	const struct str prefix = STR_LIT(ORIGIN_PREFIX);
	uint64_t position;
	if (!str_starts(origin, prefix) ||
	    !json_number_u64((struct str){ origin.p + prefix.len, origin.len - prefix.len }, &position))
		return NULL;
	return ((const struct call *const *)(const void *)calls.data)[position];
}

/* ---- Messages ---- */

static void deliver_message(uint64_t to, uint64_t run, void *arg)
{
	struct broker *b = &fleet.brokers[to];
	const struct message *m = arg;
	if (defer_if_paused(b, deliver_message, run, arg))
		return;
	if (b->run == run && !suffers(b, CUT_FROM_PEERS) &&
	    (m->reaches_unassigned || broker_assignment(b, m->partition)))
		m->receive(b, m);
	mem_free(arg);
}

static bool is_link_cut(const struct broker *b, int peer)
{
	return suffers(b, LINK_CUT) && b->bad_peer == peer;
}

void message_send(const struct broker *from, int to, struct message m)
{
	const size_t bytes = m.count * sizeof(*m.records);
	if (is_lost(from, CUT_FROM_PEERS) || is_link_cut(from, to) || is_link_cut(&fleet.brokers[to], from->number))
		return;
	struct message *copy = mem_alloc(sizeof(m) + bytes);
	*copy = m;
	copy->from = from->number;
	if (bytes)
		copy->records = memcpy(copy + 1, m.records, bytes);
	world_at(draw_delay_us(), deliver_message, (uint64_t)to, fleet.brokers[to].run, copy);
}
