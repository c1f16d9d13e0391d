/* The worker protocol: register, heartbeat, wait for changes, and leave. See docs/reference/workers.md. */
#include "service/members/workers.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/clock.h"
#include "base/fault.h"
#include "base/rand.h"
#include "fsm/recovery/recovery.h"
#include "service/members/members.h"

#define ID_RANDOM_DIGITS 12
#define NAME_MAX_BYTES (MEMBER_ID_MAX - 1 - ID_RANDOM_DIGITS)
#define CHANGES_WAIT_MS 2000

static struct member_timing timing_of(const struct svc_task *t)
{
	return worker_timing_of(svc_member_timing(t->svc->shared));
}

static void put_timing(struct json_writer *w, const struct member_timing *timing)
{
	json_field_u64(w, "heartbeat_ms", timing->heartbeat_ms);
	json_field_u64(w, "lease_ms", timing->lease_ms);
}

static enum svc_verdict authorize(struct svc_task *t, struct str topic, struct svc_answer *a)
{
	if (rights_may(t->write->rights, "work", topic))
		return SVC_VERDICT_OK;
	svc_fail_write(a, 403, "forbidden", "none", fsm_reader_index(&t->svc->reader),
	               "a worker of " STR_FMT " requires a work grant on that topic, or admin", STR_ARG(topic));
	return SVC_VERDICT_REFUSED;
}

/* ---- register ---- */

struct worker_register {
	struct str_list topics;
	struct str name, addr;
	struct str_map tags;
};
static const struct field register_fields[] = {
	FIELD(STR_LIST, worker_register, topics, "topics", FIELD_REQUIRED),
	FIELD(STR, worker_register, name, "name", FIELD_OMITEMPTY),
	FIELD(STR, worker_register, addr, "addr", FIELD_OMITEMPTY),
	FIELD(STR_MAP, worker_register, tags, "tags", FIELD_OMITEMPTY),
};
const struct record_type worker_register_type = RECORD_TYPE("worker", worker_register, register_fields);

struct registration {
	struct cmd_worker_register command;
	struct member_timing timing;
};

static bool validate_registration(const struct worker_register *b, struct svc_answer *a)
{
	struct record_fault fault = { 0 };
	struct err e = { 0 };

	if (b->topics.count == 0 || b->topics.count > WORKER_TOPICS_MAX)
		return svc_bad_field(a, "topics", "topics must have 1 to 64 names");
	for (size_t i = 0; i < b->topics.count; i++)
		if (!rule_stored_topic_name(b->topics.items[i]))
			return svc_bad_field(a, "topics",
			                     "a topic name must be 1 to 255 characters of A-Z a-z 0-9 . _ -");
	if (b->name.len && (b->name.len > NAME_MAX_BYTES || !rule_member_id(b->name)))
		return svc_bad_field(a, "name", "name must be 1 to 50 characters of A-Z a-z 0-9 . _ -");
	if (b->addr.len && !rule_host_port(b->addr))
		return svc_bad_field(a, "addr", "addr must be host:port");
	for (size_t i = 0; i < b->tags.count; i++)
		if (!b->tags.items[i].value.p)
			return svc_bad_field(a, "tags", "a tag's value must be a string");
	return svc_write_check_rules(rules_check_labels(&b->tags, "tags", &fault, &e), &fault, &e, a);
}

static bool register_parse(struct svc_task *t, struct svc_answer *a)
{
	struct registration *r = t->data;
	struct worker_register b = { 0 };
	uint64_t random[2];

	if (!svc_write_read_body(t, &worker_register_type, &b, a) || !validate_registration(&b, a))
		return false;
	rand_secure(random, sizeof(random));
	const struct str name = b.name.len ? b.name : STR_LIT("worker");

	r->command = (struct cmd_worker_register){
		.id = str_of(arena_printf(&t->arena, STR_FMT "-%0*" PRIx64, STR_ARG(name), ID_RANDOM_DIGITS,
		                          random[0] >> (64 - 4 * ID_RANDOM_DIGITS))),
		.session = str_of(arena_printf(&t->arena, "%016" PRIx64, random[1])),
		.addr = b.addr,
		.tags = b.tags,
		.topics = b.topics,
		.at = (int64_t)(clock_wall_ms() / 1000),
	};
	t->target = r->command.id;
	return true;
}

static enum svc_verdict check_topic(struct svc_task *t, struct store_txn *txn, struct str name, struct svc_answer *a)
{
	const enum svc_verdict v = authorize(t, name, a);
	struct fsm_topic topic;

	if (v != SVC_VERDICT_OK || fsm_get_topic(txn, name, &topic) != 0 || topic.stateless)
		return v;
	svc_fail_write(a, 409, "not_stateless", "none", fsm_reader_index(&t->svc->reader),
	               STR_FMT " stores data on brokers; a worker needs a topic that was created with --stateless",
	               STR_ARG(name));
	return SVC_VERDICT_REFUSED;
}

static enum svc_verdict register_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct registration *r = t->data;
	enum svc_verdict v = SVC_VERDICT_OK;

	r->timing = timing_of(t);
	r->command.lease_ms = r->timing.lease_ms;
	for (size_t i = 0; v == SVC_VERDICT_OK && i < r->command.topics.count; i++)
		v = check_topic(t, txn, r->command.topics.items[i], a);
	if (v == SVC_VERDICT_OK)
		v = svc_write_require_entry(t, CMD_FENCES_END, a);
	return v == SVC_VERDICT_OK ? svc_write_validate(t, txn, CMD_WORKER_REGISTER, &r->command, a, rc) : v;
}

static void register_build(struct svc_task *t, struct entry_builder *b)
{
	entry_builder_add(b, CMD_WORKER_REGISTER, &((const struct registration *)t->data)->command);
}

static void register_answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	const struct registration *r = t->data;
	struct json_writer w = { .out = &a->body };

	json_begin_object(&w);
	json_field_str(&w, "id", r->command.id);
	json_field_str(&w, "session", r->command.session);
	put_timing(&w, &r->timing);
	json_end_object(&w);
	svc_answer_json(a, 201);
	a->index = index;
}

const struct svc_write_kind svc_worker_register_kind = {
	.state_size = sizeof(struct registration),
	.uses_reserve = true, /* A worker cannot return without registering, and its rows replace those that it had. */
	.parse = register_parse,
	.check = register_check,
	.build = register_build,
	.answer = register_answer,
};

/* ---- the session ---- */

/* ERR_NOTFOUND unless the path names a worker and the request has its session. */
static int load_worker(const struct svc_task *t, struct store_txn *txn, struct fsm_member_extra *x)
{
	const int rc = rule_member_id(t->rq.member_id) ? fsm_get_member_extra(txn, t->rq.member_id, x) : ERR_NOTFOUND;

	return rc || (x->kind == FSM_KIND_WORKER && str_eq(x->session, svc_presented_session(t, t->rq.member_id)))
	           ? rc
	           : ERR_NOTFOUND;
}

static uint64_t version_of(const struct fsm_member_extra *x)
{
	return x->broker.revoked > x->broker.registration ? x->broker.revoked : x->broker.registration;
}

static void fail_unknown(struct svc_task *t, struct svc_answer *a)
{
	svc_fail(a, 404, "member_not_found", NULL,
	         "no worker has this id and session; stop all shards and register again");
	a->index = fsm_reader_index(&t->svc->reader);
}

static bool has_session(const struct svc_task *t, struct svc_answer *a)
{
	if (svc_presented_session(t, t->rq.member_id).len > 0)
		return true;
	svc_fail(a, 400, "bad_parameter", "X-Veena-Session",
	         "this request needs the header X-Veena-Session: ID:SESSION, with both from the worker's registration");
	return false;
}

enum svc_verdict svc_worker_check(struct svc_task *t, struct store_txn *txn, struct fsm_member_extra *x,
                                  struct svc_answer *a, int *rc)
{
	enum svc_verdict v = SVC_VERDICT_OK;

	if (!has_session(t, a))
		return SVC_VERDICT_FAILED;
	const int found = load_worker(t, txn, x);

	if (found == ERR_NOTFOUND) {
		fail_unknown(t, a);
		return SVC_VERDICT_REFUSED;
	}
	if (found != 0) {
		*rc = found;
		return SVC_VERDICT_FAILED;
	}
	for (struct str rest = x->topics, name; v == SVC_VERDICT_OK && fsm_names_next(&rest, &name);)
		v = authorize(t, name, a);
	return v;
}

/* ---- heartbeat ---- */

struct worker_heartbeat {
	uint64_t version;
	struct record_list released;
	bool leaving;
};
static const struct field heartbeat_fields[] = {
	FIELD(U64, worker_heartbeat, version, "version", FIELD_OMITEMPTY),
	FIELD_SUB(RECORD_LIST, worker_heartbeat, released, "released", FIELD_OMITEMPTY, shard_release),
	FIELD(BOOL, worker_heartbeat, leaving, "leaving", FIELD_OMITEMPTY),
};
const struct record_type worker_heartbeat_type = RECORD_TYPE("heartbeat", worker_heartbeat, heartbeat_fields);

struct heartbeat {
	struct worker_heartbeat body;
	struct member_timing timing; /* The response must grant the lease that the entry records. */
	bool has_report, has_news;
};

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
	return true;
}

static enum svc_verdict heartbeat_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct heartbeat *h = t->data;
	const struct fsm_members *members;
	struct fsm_member_extra x;
	struct err e;
	const enum svc_verdict v = svc_worker_check(t, txn, &x, a, rc);

	if (v != SVC_VERDICT_OK)
		return v;
	/* The servers' disks were rolled back, so this worker's shards may have had other owners since. */
	if (h->body.version > version_of(&x)) {
		fail_unknown(t, a);
		return SVC_VERDICT_REFUSED;
	}
	if (fsm_is_rolled_back(txn))
		return svc_write_refuse(t, FSM_ROLLBACK_HOLD, "", a);
	*rc = h->body.leaving ? fsm_reader_members(&t->svc->reader, &members, &e) : 0;
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	h->timing = timing_of(t);
	h->has_news = h->body.version < version_of(&x);
	h->has_report = !x.offers || h->body.released.count > 0 ||
	                (h->body.leaving && !fsm_members_find(members->workers, t->rq.member_id)->draining);
	return SVC_VERDICT_OK;
}

/* A shard may be waiting for a heartbeat that brings or fetches news, so only the others wait to share an entry. */
static void heartbeat_build(struct svc_task *t, struct entry_builder *b)
{
	const struct heartbeat *h = t->data;
	const struct str id = t->rq.member_id, session = svc_presented_session(t, id);

	svc_control_note_heartbeat(id, true);
	entry_builder_add(
	    b, CMD_BROKER_RENEW,
	    &(struct cmd_broker_renew){ id, session, (int64_t)(clock_wall_ms() / 1000), h->timing.lease_ms });
	if (h->has_report)
		entry_builder_add(b, CMD_WORKER_REPORT,
		                  &(struct cmd_worker_report){ id, session, h->body.released, h->body.leaving, false });
	else if (!h->has_news)
		t->write->share_ms = svc_heartbeat_share_ms(h->timing.heartbeat_ms);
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
	bool releases_all;
};

static int put_shard(struct svc_task *t, struct store_txn *txn, const struct fsm_place *at, struct shard_topic *topic,
                     struct json_writer *w)
{
	const bool is_leaving = ((const struct heartbeat *)t->data)->body.leaving;
	struct fsm_replicas set;
	struct fsm_owner o;
	int rc = 0;

	if (!str_eq(topic->stored.name, at->topic)) {
		rc = fsm_get_topic(txn, at->topic, &topic->stored);
		if (rc == 0)
			rc = fsm_get_topic_extra(txn, at->topic, &t->arena, &topic->extra);
		topic->releases_all = is_leaving && !expects_successor(t, txn, at->topic);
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
	json_field_u64(w, "count", topic->stored.partition_count);
	json_field_u64(w, "token", fsm_log_epoch(&set));
	json_field_bool(w, "release", o.target.len > 0 || topic->releases_all || (is_leaving && o.pinned));
	json_field_bool(w, "write_without_lease", topic->extra.write_without_lease);
	json_end_object(w);
	return 0;
}

static int put_shards(struct svc_task *t, struct store_txn *txn, struct json_writer *w)
{
	struct shard_topic topic = { 0 };
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	int rc = fsm_held_open(&it, txn, t->rq.member_id, NULL);

	json_key(w, "shards");
	json_begin_array(w);
	while (rc == 0 && (rc = fsm_place_next(&it, &at)) == 0)
		if ((at.roles & FSM_ROLE_OWNER) || SIM_FAULT("target-starts-early"))
			rc = put_shard(t, txn, &at, &topic, w);
	json_end_array(w);
	fsm_place_close(&it);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

/* The entry skips the heartbeat of a worker that has been forgotten. Ids never return, so a worker that exists now has
 * had its lease renewed, and keeps what it owns now for that long. */
static void heartbeat_answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	struct json_writer w = { .out = &a->body };
	struct fsm_member_extra x;
	struct store_txn *txn;
	struct err e;
	int rc = fsm_read(&t->svc->reader, &txn, &e) == 0 ? load_worker(t, txn, &x) : ERR_IO;

	if (rc == 0) {
		json_begin_object(&w);
		json_field_u64(&w, "version", version_of(&x));
		put_timing(&w, &((const struct heartbeat *)t->data)->timing);
		rc = put_shards(t, txn, &w);
		json_end_object(&w);
	}
	if (rc == 0)
		svc_answer_json(a, 200);
	else if (rc == ERR_NOTFOUND)
		fail_unknown(t, a);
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
	.build = heartbeat_build,
	.answer = heartbeat_answer,
};

/* ---- leave ---- */

static enum svc_verdict leave_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct fsm_member_extra x;

	return svc_worker_check(t, txn, &x, a, rc);
}

static void leave_build(struct svc_task *t, struct entry_builder *b)
{
	const struct str id = t->rq.member_id;

	entry_builder_add(
	    b, CMD_WORKER_REPORT,
	    &(struct cmd_worker_report){ .id = id, .session = svc_presented_session(t, id), .gone = true });
}

const struct svc_write_kind svc_worker_leave_kind = {
	.state_size = 1,
	.uses_reserve = true,
	.check = leave_check,
	.build = leave_build,
	.answer = svc_write_no_content,
};

/* ---- changes ---- */

/* This node may be behind the one that the worker has heard from, and not know it yet. */
static void await_changes(struct svc_task *t, enum svc_wake why)
{
	const uint64_t seen = t->rq.since, waited_ms = (clock_mono_ns() - t->since_ns) / 1000000;
	struct svc_answer a = { 0 };
	struct json_writer w = { .out = &a.body };
	struct fsm_member_extra x;
	struct store_txn *txn;
	struct err e;
	const int rc = fsm_read(&t->svc->reader, &txn, &e) == 0 ? load_worker(t, txn, &x) : ERR_IO;
	const raft_index index = fsm_reader_index(&t->svc->reader);
	const bool is_unchanged = rc == 0 ? version_of(&x) <= seen : rc == ERR_NOTFOUND && (seen == 0 || index < seen);

	if (is_unchanged && why != SVC_WAKE_TIMEOUT && waited_ms < CHANGES_WAIT_MS) {
		t->resume = await_changes;
		svc_task_wait_applied(t, index + 1, CHANGES_WAIT_MS - waited_ms);
		return;
	}
	if (rc == 0) {
		json_begin_object(&w);
		json_field_u64(&w, "version", is_unchanged ? seen : version_of(&x));
		json_end_object(&w);
		svc_answer_json(&a, 200);
	} else if (rc == ERR_NOTFOUND) {
		fail_unknown(t, &a);
	} else {
		svc_fail_write(&a, 503, "not_ready", "none", 0, "this node cannot read its replica; try another node");
	}
	svc_task_answer(t, &a);
}

void svc_worker_changes(struct svc_task *t)
{
	struct svc_answer a = { 0 };

	if (2 * svc_outstanding(t->svc) > t->svc->slot_count) /* Leave the other slots to heartbeats. */
		svc_fail_write(&a, 503, "overloaded", "none", 0,
		               "too many requests are waiting on this node; try again");
	else if (svc_task_authorize(t, &a) && has_session(t, &a)) {
		await_changes(t, SVC_WAKE_REACHED);
		return;
	}
	svc_task_answer(t, &a);
}
