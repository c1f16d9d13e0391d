/* A model worker, its unreliable network, and the check of the promise. */
#include "fsm/workers/growth.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/warmups.h"
#include "fsm/workers/workers.h"
#include "service/members/workers.h"
#include "workers.h"

#define TICK_US (40 * MS)
#define NAMES 4 /* Workers share these until the faults end. */
#define TIMEOUT_US (600 * MS)

struct crew crew;
const char *const worker_topics[TOPICS] = { "jobs", "mail" };

struct request {
	struct svc_request rq;
	struct worker *from; /* NULL: the operator */
	uint64_t number, sent_us, timeline;
	bool declares_warmup;
};

struct response {
	const struct request *to;
	int status;
	struct str body;
};

static bool happens(uint64_t one_in)
{
	return !w.healing && one_in && world_draw(one_in) == 0;
}

bool worker_holds(const struct worker *k, int topic, int shard)
{
	const struct held_shard *s = &k->shards[topic][shard];
	return s->token && !s->is_released && w.now_us < s->deadline_us;
}

/* ---- Responses ---- */

static void check_promise(const struct worker *k, int t, int p, uint64_t token)
{
	for (const struct worker *other = crew.workers; other < crew.workers + crew.count; other++)
		if (worker_holds(other, t, p) && (other != k || other->shards[t][p].token != token))
			world_fail("two owners: %s gets %s/%d while %s has a valid lease", k->id, worker_topics[t], p,
			           other->id);
	if (token < crew.tokens[t][p] || (token == crew.tokens[t][p] && crew.owners[t][p] != k))
		world_fail("fencing: %s gets %s/%d with the token %" PRIu64 " after %" PRIu64, k->id, worker_topics[t],
		           p, token, crew.tokens[t][p]);
	crew.tokens[t][p] = token;
	crew.owners[t][p] = k;
}

static void take_shard(struct worker *k, struct str item, uint64_t deadline_us)
{
	const int t = str_is(body_field(item, "topic"), worker_topics[1]), p = (int)body_number(item, "partition");
	const uint64_t token = body_number(item, "token");
	struct held_shard *s = &k->shards[t][p];
	if (t >= k->topics || !str_is(body_field(item, "topic"), worker_topics[t]))
		world_fail("%s gets a partition of a topic that it does not serve", k->id);
	if (w.now_us < deadline_us && !(s->token == token && s->is_released)) {
		growth_check_grant(k, t, p, token, body_number(item, "count"));
		check_promise(k, t, p, token);
	}
	if (s->token != token)
		*s = (struct held_shard){ .token = token,
			                  .state = SHARD_STARTING,
			                  .runs_us = w.now_us + world_draw(happens(8) ? 4 * SECOND : 200 * MS) };
	s->shown_state = shard_state_parse(body_field(item, "state"));
	s->count = body_number(item, "count");
	s->is_listed = true;
	s->deadline_us = deadline_us > s->deadline_us ? deadline_us : s->deadline_us;
	if (body_flag(item, "release") && !s->stops_us)
		s->stops_us = w.now_us + 1 + world_draw(happens(4) ? 4 * SECOND : 50 * MS);
}

/* The worker's clock runs almost 1% slow. */
static void take_shards(struct worker *k, const struct response *r)
{
	const struct str list = body_field(r->body, "shards");
	for (int i = 0; i < TOPICS * SHARDS_MAX; i++)
		k->shards[i / SHARDS_MAX][i % SHARDS_MAX].is_listed = false;
	for (size_t i = 0; body_item(list, i).len > 0; i++)
		take_shard(k, body_item(list, i), r->to->sent_us + body_number(r->body, "lease_ms") * (MS + 9));
	warmups_take(k, r->body);
	if (r->to->declares_warmup && !k->declared_index)
		k->declared_index = crew.applied;
	k->is_ready = body_flag(r->body, "ready");
	k->version = body_number(r->body, "version");
	k->next_us = r->to->sent_us + body_number(r->body, "heartbeat_ms") * MS;
}

static void deliver_response(uint64_t a, uint64_t b, void *arg)
{
	const struct response *r = arg;
	struct worker *k = r->to->from;
	if (w.now_us < k->frozen_until_us) {
		world_at(k->frozen_until_us - w.now_us, deliver_response, a, b, arg);
		return;
	}
	if (k->has_ended || k->request != r->to->number)
		return;
	k->request = 0;
	k->next_us = w.now_us + 100 * MS;
	if (r->status == 200 || r->status == 201) {
		k->accepts_states = body_flag(r->body, "accepts_states");
		k->accepts_warming = body_flag(r->body, "accepts_warming");
	}
	if (r->status == 201) {
		snprintf(k->id, sizeof(k->id), STR_FMT, STR_ARG(body_field(r->body, "id")));
		snprintf(k->session, sizeof(k->session), STR_FMT ":" STR_FMT, STR_ARG(body_field(r->body, "id")),
		         STR_ARG(body_field(r->body, "session")));
	} else if (r->status == 200) {
		take_shards(k, r);
	} else if (r->status == 404) {
		k->has_ended = true;
		if (!k->is_leaving)
			worker_start(k->topics);
	}
}

/* ---- The network ---- */

static uint64_t draw_delay_us(void)
{
	return 100 + world_draw(happens(crew.late_one_in) ? LATE_MAX_US : 5 * MS);
}

static bool is_lost(const struct worker *k)
{
	return k && (w.now_us < k->cut_until_us || happens(crew.loss_one_in));
}

static void respond(const struct request *to, int status, struct str body, uint64_t delay_us)
{
	struct response *r = arena_alloc(&crew.arena, sizeof(*r));
	*r = (struct response){ to, status, arena_str(&crew.arena, body) };
	world_at(delay_us, deliver_response, 0, 0, r);
}

/* A worker that is not leaving may be asked for a release only if the target was heard after it had been chosen, or if
 * the topic has grown. */
static void check_releases(struct store_txn *txn, const struct worker *owner, struct str shards)
{
	for (size_t i = 0; body_item(shards, i).len > 0; i++) {
		const struct str item = body_item(shards, i);
		const struct fsm_owner o =
		    fsm_shard_owner(txn, body_field(item, "topic"), (uint32_t)body_number(item, "partition"));
		if (!body_flag(item, "release") || o.target.len == 0 ||
		    fsm_topic_is_growing(txn, body_field(item, "topic")))
			continue;
		for (const struct worker *k = crew.workers; k < crew.workers + crew.count; k++) {
			if (!str_is(o.target, k->id))
				continue;
			if (k->heartbeats_in_servers == 0 && k->heard_index < o.move_id)
				world_fail("early release: %s must stop a shard, but %s has not been heard since it "
				           "was chosen",
				           owner->id, k->id);
			warmups_check_release(txn, k, item, o.move_id);
		}
	}
}

/* While a move waits for the target's heartbeat, the target must be able to see its version rise. A move may instead
 * wait for the end of a warm-up, which causes a heartbeat by itself, or pause after a failed one. */
static void check_wakeup(struct store_txn *txn, const struct worker *target, uint64_t version)
{
	unsigned active = 0;
	bool is_awaited = false;
	struct fsm_member_extra x;
	if (fsm_get_member_extra(txn, str_of(target->id), &x) != 0 || version < svc_worker_version(&x))
		return;
	for (uint32_t i = 0; i < TOPICS * SHARDS_MAX; i++) {
		const struct str topic = str_of(worker_topics[i / SHARDS_MAX]);
		const struct fsm_owner o = fsm_shard_owner(txn, topic, i % SHARDS_MAX);
		if (!str_is(o.target, target->id))
			continue;
		const enum fsm_warmup_phase phase = fsm_get_warmup_phase(txn, topic, i % SHARDS_MAX);
		active += phase == FSM_WARMUP_ACTIVE;
		is_awaited |= phase == FSM_WARMUP_WAITING && version >= o.move_id &&
		              !(target->warm_limit > 0 && fsm_warmup_failed_recently(txn, topic, i % SHARDS_MAX, 0));
	}
	if (is_awaited && active == 0)
		world_fail("lost wakeup: a move waits for %s, which already has the newest version", target->id);
}

static void check_handovers(const struct worker *k, struct str body)
{
	struct store_txn *txn;
	struct err e;
	if (k->is_leaving || store_begin_read(fsm_store(node_fsm(w.nodes[w.current].node)), &txn, &e) != 0)
		return;
	check_releases(txn, k, body_field(body, "shards"));
	check_wakeup(txn, k, body_number(body, "version"));
	growth_check_routes(txn);
	store_abort(txn);
}

static void on_response(void *arg, struct svc_answer *a)
{
	const struct request *r = arg;
	const struct str body = a->body.len ? (struct str){ (const char *)a->body.data, a->body.len - 1 } : STR_LIT("");
	if (disk_is_mute(w.current))
		return;
	world_trace("%s " STR_FMT " " STR_FMT " -> %d " STR_FMT, svc_ops[r->rq.op].name, STR_ARG(r->rq.member_id),
	            STR_ARG(r->rq.body), a->status, STR_ARG(body));
	if (a->status == 500 || (a->status == 400 && r->from))
		world_fail("%s returned " STR_FMT, svc_ops[r->rq.op].path, STR_ARG(body));
	if (r->from && r->rq.op == SVC_WORKER_HEARTBEAT) {
		r->from->heartbeats_in_servers--;
		r->from->heard_index = crew.applied;
		if (a->status == 200 && body_flag(body, "accepts_states"))
			check_handovers(r->from, body);
	}
	if (r->from && !is_lost(r->from))
		respond(r, a->status, body, draw_delay_us());
}

static void deliver_request(uint64_t a, uint64_t b, void *arg)
{
	struct request *r = arg;
	const int node = service_choose_node();
	if (!world_is_up(node) || (!r->from && r->timeline != crew.timeline))
		return;
	if (w.now_us < w.nodes[node].paused_until_us) {
		world_at(100 * MS + world_draw(100 * MS), deliver_request, a, b, r);
		return;
	}
	if (r->from && r->rq.op == SVC_WORKER_HEARTBEAT)
		r->from->heartbeats_in_servers++;
	service_run(node, &r->rq, on_response, r);
}

static struct request *send_request(struct worker *from, enum svc_op op, const char *body)
{
	static uint64_t count;
	struct request *r = arena_alloc(&crew.arena, sizeof(*r));
	*r = (struct request){
		service_request(op, arena_printf(&crew.arena, "%s", body)), from, ++count, w.now_us, crew.timeline,
		from && from->warm_limit > 0 && from->accepts_warming
	};
	r->rq.member_id = str_of(from ? from->id : "");
	if (from) {
		r->rq.session = str_of(from->session);
		from->request = r->number;
		respond(r, 0, STR_LIT(""), TIMEOUT_US);
	}
	if (!is_lost(from))
		world_at(draw_delay_us(), deliver_request, 0, 0, r);
	if (from && happens(crew.late_one_in / 4))
		world_at(world_draw(LATE_MAX_US), deliver_request, 0, 0, r);
	return r;
}

void worker_operate(enum svc_op op, int topic, int shard, const struct worker *k, const char *body)
{
	struct request *r = send_request(NULL, op, body);
	r->rq.topic = str_of(topic < 0 ? "" : worker_topics[topic]);
	r->rq.partition = shard;
	r->rq.member_id = str_of(k ? k->id : "");
}

/* ---- The loop ---- */

/* Appends the shards to release to the body. Returns true if one has just stopped. */
static bool list_releases(struct worker *k, struct buf *body, bool *has_shards)
{
	bool has_news = false;
	for (int i = 0, listed = 0; i < TOPICS * SHARDS_MAX; i++) {
		struct held_shard *s = &k->shards[i / SHARDS_MAX][i % SHARDS_MAX];
		if (!s->is_listed)
			continue;
		*has_shards = true;
		if (!s->is_released && ((s->stops_us && w.now_us >= s->stops_us) || happens(300))) {
			s->has_failed = !s->stops_us && world_draw(2) && crew.releases_with_errors;
			s->is_released = has_news = true;
		}
		if (s->is_released)
			buf_printf(body, "%s{\"topic\":\"%s\",\"partition\":%d,\"token\":%" PRIu64 ",\"error\":\"%s\"}",
			           listed++ ? "," : "", worker_topics[i / SHARDS_MAX], i % SHARDS_MAX, s->token,
			           s->has_failed ? "crashed" : "");
	}
	return has_news;
}

/* Appends the states that differ from the last response. Returns true if one has just changed. */
static bool list_states(struct worker *k, struct buf *body)
{
	bool has_news = false;
	buf_puts(body, ",\"reports_states\":true,\"states\":[");
	for (int i = 0, listed = 0; i < TOPICS * SHARDS_MAX; i++) {
		struct held_shard *s = &k->shards[i / SHARDS_MAX][i % SHARDS_MAX];
		if (!s->is_listed || s->is_released)
			continue;
		if (happens(200)) {
			s->state = SHARD_FAILED;
			s->runs_us = w.now_us + world_draw(SECOND);
			has_news = true;
		} else if (s->state != SHARD_RUNNING && w.now_us >= s->runs_us) {
			s->state = SHARD_RUNNING;
			has_news = true;
		}
		if (s->state != s->shown_state)
			buf_printf(body, "%s{\"topic\":\"%s\",\"partition\":%d,\"token\":%" PRIu64 ",\"state\":\"%s\"}",
			           listed++ ? "," : "", worker_topics[i / SHARDS_MAX], i % SHARDS_MAX, s->token,
			           shard_state_names[s->state]);
	}
	buf_putc(body, ']');
	return has_news;
}

static void leave(struct worker *k)
{
	memset(k->shards, 0, sizeof(k->shards));
	k->has_ended = true;
	send_request(k, SVC_WORKER_LEAVE, "");
}

static void tick(uint64_t a, uint64_t b, void *arg)
{
	struct worker *k = arg;
	struct buf body = { 0 };
	bool has_shards = false;
	if (k->has_ended)
		return;
	world_at(TICK_US, tick, a, b, k);
	if (k->request || w.now_us < k->frozen_until_us)
		return;
	if (!k->id[0]) {
		if (w.now_us >= k->next_us)
			send_request(k, SVC_WORKER_REGISTER,
			             arena_printf(&crew.arena, "{\"name\":\"w%d\",\"topics\":[%s\"jobs\"]}", k->name,
			                          k->topics == 1 ? "" : "\"mail\","));
		return;
	}
	buf_printf(&body, "{\"version\":%" PRIu64 ",\"leaving\":%s,\"released\":[", k->version,
	           k->is_leaving ? "true" : "false");
	bool has_news = list_releases(k, &body, &has_shards);
	buf_putc(&body, ']');
	if (k->reports_states && k->accepts_states)
		has_news |= list_states(k, &body);
	if (k->warm_limit > 0 && k->accepts_warming)
		has_news |= warmups_report(k, &body);
	buf_putc(&body, '}');
	if (k->is_leaving && (!has_shards || happens(50)))
		leave(k);
	else if (has_news || w.now_us >= k->next_us)
		send_request(k, SVC_WORKER_HEARTBEAT, buf_cstr(&body));
	buf_fini(&body);
}

void worker_start(int topics)
{
	if (crew.count == WORKERS_MAX)
		world_fail("not served: workers keep being forgotten");
	struct worker *k = &crew.workers[crew.count++];
	k->topics = topics;
	k->name = w.healing ? NAMES + crew.count : (int)world_draw(NAMES);
	k->reports_states = world_draw(4) != 0;
	k->warm_limit = k->reports_states ? (unsigned)world_draw(3) : 0;
	world_at(world_draw(TICK_US), tick, 0, 0, k);
}
