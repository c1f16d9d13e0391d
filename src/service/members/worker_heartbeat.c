/* A worker's heartbeat: renew its lease, record what it reports, and list its shards. */
#include "base/clock.h"
#include "base/fault.h"
#include "fsm/formats.h"
#include "fsm/recovery/recovery.h"
#include "fsm/workers/growth.h"
#include "fsm/workers/runs.h"
#include "service/auth/logins.h"
#include "service/members/heartbeat_wait.h"
#include "service/members/members.h"
#include "service/members/server_list.h"
#include "service/members/workers.h"

#define RETRY_WAIT_MAX_MS 100

struct worker_heartbeat {
	uint64_t version;
	struct str shards_digest;
	struct record_list released, states;
	bool leaving, reports_states;
};
static const struct field heartbeat_fields[] = {
	FIELD(U64, worker_heartbeat, version, "version", FIELD_OMITEMPTY),
	FIELD(STR, worker_heartbeat, shards_digest, "shards_digest", FIELD_OMITEMPTY),
	FIELD_SUB(RECORD_LIST, worker_heartbeat, released, "released", FIELD_OMITEMPTY, shard_release),
	FIELD(BOOL, worker_heartbeat, leaving, "leaving", FIELD_OMITEMPTY),
	FIELD(BOOL, worker_heartbeat, reports_states, "reports_states", FIELD_OMITEMPTY),
	FIELD_SUB(RECORD_LIST, worker_heartbeat, states, "states", FIELD_OMITEMPTY, shard_status),
};
const struct record_type worker_heartbeat_type = RECORD_TYPE("heartbeat", worker_heartbeat, heartbeat_fields);

struct heartbeat {
	struct worker_heartbeat body;
	struct svc_worker_terms terms; /* The response must grant the lease that the entry records. */
	struct cmd_worker_status status;
	uint64_t arrived_version; /* the worker's version at status.arrived_index */
};

static bool parse_states(struct svc_task *t, const struct record_list *states, struct svc_answer *a)
{
	if (states->count > WORKER_STATES_MAX)
		return svc_bad_field(a, "states",
		                     "states has more than 4096 items; send the rest in the next heartbeat");
	for (size_t i = 0; i < states->count; i++) {
		struct shard_status *s = (struct shard_status *)states->items + i; /* in the task's arena */

		s->error = str_is(s->state, "failed") ? svc_shorten_reason(t, s->error) : STR_LIT("");
		if (str_is(s->state, SHARD_RESTARTING)) {
			s->state = STR_LIT("starting");
			s->error = STR_LIT(SHARD_RESTARTING);
		} else if (str_is(s->state, SHARD_CHECKING)) {
			s->state = STR_LIT("running");
			s->error = STR_LIT(SHARD_CHECKING);
		}
		const char *field = shard_status_invalid_field(s);

		if (field) {
			svc_fail(a, 400, "bad_field", "states",
			         "states[%zu] has an invalid %s; expected a topic name, a state of starting, "
			         "restarting, checking, running or failed, and a port of at most 65535",
			         i, field);
			return false;
		}
	}
	return true;
}

static bool heartbeat_parse(struct svc_task *t, struct svc_answer *a)
{
	struct worker_heartbeat *b = &((struct heartbeat *)t->data)->body;

	t->rq.body = json_repair_strings(&t->arena, t->rq.body);
	if (!svc_write_read_body(t, &worker_heartbeat_type, b, a))
		return false;
	if (b->released.count > WORKER_RELEASES_MAX)
		return svc_bad_field(a, "released",
		                     "released has more than 4096 items; send the rest in the next heartbeat");
	for (size_t i = 0; i < b->released.count; i++) {
		struct shard_release *r = (struct shard_release *)b->released.items + i; /* in the task's arena */

		if (!rule_stored_topic_name(r->topic))
			return svc_bad_field(a, "released", "released has an invalid topic name");
		r->error = svc_shorten_reason(t, r->error);
	}
	return parse_states(t, &b->states, a);
}

/* A check can be repeated, but only the moves that existed at the first one are older than this heartbeat. */
static enum svc_verdict add_status(struct svc_task *t, struct store_txn *txn, const struct fsm_member_extra *x,
                                   struct svc_answer *a, int *rc)
{
	struct heartbeat *h = t->data;

	if (!h->status.arrived_index)
		h->arrived_version = svc_worker_version(x);
	h->status = (struct cmd_worker_status){
		.id = t->rq.member_id,
		.session = svc_presented_session(t, t->rq.member_id),
		.arrived_index = h->status.arrived_index ? h->status.arrived_index : fsm_reader_index(&t->svc->reader),
		.reports_states = h->body.reports_states,
		.leaving = h->body.leaving,
		.states = h->body.states,
	};
	if (!h->terms.accepts_states || !fsm_worker_status_is_news(txn, &h->status) ||
	    !svc_write_entry_enabled(t, CMD_WORKER_STATUS))
		return SVC_VERDICT_OK;
	return svc_write_add(t, txn, CMD_WORKER_STATUS, &h->status, a, rc);
}

/* Record the worker's first heartbeat, the shards that it has released, or that it has begun to leave. */
static enum svc_verdict add_report(struct svc_task *t, struct store_txn *txn, const struct fsm_member_extra *x,
                                   struct svc_answer *a, int *rc)
{
	const struct worker_heartbeat *b = &((const struct heartbeat *)t->data)->body;
	const struct str id = t->rq.member_id;
	const struct cmd_worker_report cmd = { id, svc_presented_session(t, id), b->released, b->leaving, false };
	const struct fsm_members *members;
	struct err e;

	if (b->leaving)
		*rc = fsm_reader_members(&t->svc->reader, &members, &e);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	if (x->offers && b->released.count == 0 && (!b->leaving || fsm_members_find(members->workers, id)->draining))
		return SVC_VERDICT_OK;
	return svc_write_add(t, txn, CMD_WORKER_REPORT, &cmd, a, rc);
}

static enum svc_verdict heartbeat_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct heartbeat *h = t->data;
	const struct str id = t->rq.member_id;
	struct fsm_member_extra x;

	RETURN_UNLESS_OK(svc_worker_check(t, txn, &x, a, rc));
	/* The servers' disks were rolled back, so this worker's shards may have had other owners since. */
	if (h->body.version > svc_worker_version(&x)) {
		svc_worker_fail_unknown(t, a);
		return SVC_VERDICT_REFUSED;
	}
	if (fsm_is_rolled_back(txn))
		return svc_write_refuse(t, FSM_ROLLBACK_HOLD, "", a);
	h->terms = svc_worker_terms_of(t, txn);
	const struct cmd_broker_renew renewal = { id, svc_presented_session(t, id), (int64_t)(clock_wall_ms() / 1000),
		                                  h->terms.timing.lease_ms };

	RETURN_UNLESS_OK(svc_write_add(t, txn, CMD_BROKER_RENEW, &renewal, a, rc));
	RETURN_UNLESS_OK(svc_login_add(t, txn, id, a, rc));
	RETURN_UNLESS_OK(add_report(t, txn, &x, a, rc));
	RETURN_UNLESS_OK(add_status(t, txn, &x, a, rc));
	/* A shard may be waiting for a heartbeat that brings or fetches news, so only the others wait to share an
	 * entry. */
	if (t->write->entry.count == 1 && h->body.version == svc_worker_version(&x))
		t->write->share_ms = svc_heartbeat_wait_ms(t, txn, &x.broker, &h->terms.timing);
	/* A heartbeat without a digest may repeat one whose response was lost. The lease then looks fresh here, but the
	 * worker may have little time left before it stops its shards. */
	if (h->body.shards_digest.len == 0 && t->write->share_ms > RETRY_WAIT_MAX_MS)
		t->write->share_ms = RETRY_WAIT_MAX_MS;
	return SVC_VERDICT_OK;
}

/* The failure detector counts a heartbeat from its arrival, so that a slow log does not look like a silent worker. */
static void heartbeat_prepare(struct svc_task *t)
{
	svc_control_note_heartbeat(t->rq.member_id, true);
	svc_note_learning(t->svc, &t->rq);
	svc_write_propose(t);
}

/* Will the rebalance choose a successor for a worker that is leaving? Otherwise it has nothing to wait for. */
static bool expects_successor(struct svc_task *t, struct store_txn *txn, struct str topic)
{
	const struct fsm_members *members;
	struct control_pause pause;
	struct err e;

	return fsm_reader_members(&t->svc->reader, &members, &e) == 0 &&
	       fsm_topic_has_receiver(members->workers, topic, t->rq.member_id) &&
	       svc_setting(t->svc->shared, FSM_SETTING_MAX_MOVES) > 0 &&
	       fsm_get_pause(txn, POLICY_REBALANCE, fsm_steady_ms(t->svc->shared->fsm), &t->arena, &pause) != 0;
}

struct shard_topic {
	struct fsm_topic stored;
	struct topic_extra extra;
	bool releases_all, is_growing;
};

/* A target may have died just before it was chosen, so the shard keeps running until the target has been heard. The
 * rebalance chooses no target for a pinned shard. */
static bool must_release(struct store_txn *txn, const struct fsm_place *at, const struct fsm_owner *o, bool is_leaving)
{
	if (o->target.len == 0)
		return is_leaving && o->pinned;
	return fsm_handover_is_confirmed(txn, at->topic, at->partition, o->move_id) ||
	       SIM_FAULT("handover-skips-target");
}

static void put_run(struct json_writer *w, struct store_txn *txn, const struct fsm_place *at)
{
	const struct fsm_run run = fsm_get_run(txn, at->topic, at->partition);

	json_field_cstr(w, "state", shard_state_names[run.state]);
	if (run.is_checking) /* Generated clients reject a new value of `state`. */
		json_field_bool(w, SHARD_CHECKING, true);
	if (run.port)
		json_field_u64(w, "port", run.port);
}

static int put_shard(struct svc_task *t, struct store_txn *txn, const struct fsm_place *at, struct shard_topic *topic,
                     struct json_writer *w)
{
	const struct heartbeat *h = t->data;
	const bool is_leaving = h->body.leaving;
	struct fsm_outdated_shard outdated = { 0 };
	struct fsm_replicas set;
	struct fsm_owner o;
	int rc = 0;

	if (!str_eq(topic->stored.name, at->topic)) {
		rc = fsm_get_topic(txn, at->topic, &topic->stored);
		if (rc == 0)
			rc = fsm_get_topic_extra(txn, at->topic, &t->arena, &topic->extra);
		topic->releases_all = is_leaving && !expects_successor(t, txn, at->topic);
		topic->is_growing = fsm_topic_is_growing(txn, at->topic) && !SIM_FAULT("growth-skips-pause");
	}
	/* Workers of every release start what is listed, so a growing topic lists only the shards that must stop. */
	if (rc == 0 && topic->is_growing) {
		rc = fsm_get_outdated_shard(txn, at->topic, at->partition, &outdated);
		if (rc == ERR_NOTFOUND)
			return 0;
	}
	if (rc == 0)
		rc = fsm_get_replicas(txn, at->topic, at->partition, &set);
	if (rc != 0)
		return rc == ERR_NOTFOUND ? ERR_CORRUPT : rc;
	fsm_topic_owner(&topic->stored, at->partition, &o);
	json_begin_object(w);
	json_field_str(w, "topic", at->topic);
	json_field_str(w, "topic_id", fsm_topic_id(topic->stored.record));
	json_field_u64(w, "partition", at->partition);
	json_field_u64(w, "count", topic->is_growing ? outdated.count : topic->stored.partition_count);
	json_field_u64(w, "token", fsm_log_epoch(&set));
	json_field_bool(w, "release",
	                topic->is_growing || topic->releases_all || must_release(txn, at, &o, is_leaving));
	json_field_bool(w, "write_without_lease", topic->extra.write_without_lease);
	if (h->terms.accepts_states)
		put_run(w, txn, at);
	json_end_object(w);
	return 0;
}

static int list_shards(struct svc_task *t, struct store_txn *txn, struct json_writer *w)
{
	struct shard_topic topic = { 0 };
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	int rc = fsm_held_open(&it, txn, t->rq.member_id, NULL);

	json_begin_array(w);
	while (rc == 0 && (rc = fsm_place_next(&it, &at)) == 0)
		if ((at.roles & FSM_ROLE_OWNER) || SIM_FAULT("target-starts-early"))
			rc = put_shard(t, txn, &at, &topic, w);
	json_end_array(w);
	fsm_place_close(&it);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

/* The response leases the shards, so the worker's list must be exactly the current one. The digest therefore covers the
 * rendered list, and does not rely on the version, which not every change raises. */
static int put_shards(struct svc_task *t, struct store_txn *txn, struct json_writer *w)
{
	const struct heartbeat *h = t->data;
	struct buf list = { 0 };
	char digest[HEX64_SIZE];
	const int rc = list_shards(t, txn, &(struct json_writer){ .out = &list });
	const struct str text = { (const char *)list.data, list.len };

	hex64(digest, fsm_hash(text));
	/* Older servers would reject a heartbeat that returns the digest. */
	if (fsm_get_format(txn) >= FSM_FORMAT_6)
		json_field_cstr(w, "shards_digest", digest);
	const bool is_unchanged = str_is(h->body.shards_digest, digest);

	if (is_unchanged)
		json_field_bool(w, "shards_unchanged", true);
	/* The field stays, because clients that are generated from the OpenAPI file require it. */
	json_key(w, "shards");
	json_put_raw(w, is_unchanged || rc != 0 ? STR_LIT("[]") : text);
	buf_fini(&list);
	return rc;
}

/* A move that was planned while this heartbeat was in flight needs another one. With the newest version, the worker
 * would see no change, and the move would wait for a whole interval. */
static uint64_t response_version(struct store_txn *txn, const struct heartbeat *h, const struct fsm_member_extra *x)
{
	if (x->counts.coming > 0 && fsm_handover_awaits(txn, h->status.id) && !SIM_FAULT("target-misses-wakeup"))
		return h->arrived_version;
	return svc_worker_version(x);
}

/* The entry skips the heartbeat of a worker that has been forgotten. Ids never return, so a worker that exists now has
 * had its lease renewed, and keeps what it owns now for that long. */
static void heartbeat_answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	const struct heartbeat *h = t->data;
	struct json_writer w = { .out = &a->body };
	struct fsm_member_extra x;
	struct store_txn *txn;
	struct err e;
	int rc = fsm_read(&t->svc->reader, &txn, &e) == 0 ? svc_worker_load(t, txn, &x) : ERR_IO;

	if (rc == 0) {
		json_begin_object(&w);
		json_field_u64(&w, "version", response_version(txn, h, &x));
		svc_worker_put_terms(&w, &h->terms);
		svc_put_server_addrs(t->svc, &w);
		fsm_write_readiness(&w, txn, h->status.id, &x);
		rc = put_shards(t, txn, &w);
		json_end_object(&w);
	}
	if (rc == 0)
		svc_answer_json(a, 200);
	else if (rc == ERR_NOTFOUND)
		svc_worker_fail_unknown(t, a);
	else
		svc_fail_write(a, 503, "not_ready", "unknown", 0,
		               "this node cannot read its replica; try another node");
	a->index = index;
}

const struct svc_write_kind svc_worker_heartbeat_kind = {
	.state_size = sizeof(struct heartbeat),
	.uses_reserve = true,
	.urgent = true,
	.parse = heartbeat_parse,
	.check = heartbeat_check,
	.prepare = heartbeat_prepare,
	.answer = heartbeat_answer,
};
