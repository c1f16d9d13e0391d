/* Routing for clients: the leader, address and epoch of each partition of one topic. */
#include <string.h>

#include "fsm/partitions/assignments.h"
#include "fsm/serving/serving.h"
#include "fsm/workers/runs.h"
#include "service/partitions/assignments.h"
#include "service/topics/topics.h"

/* A shard with a port of its own is reached on its worker's host. */
static struct str route_address(struct store_txn *txn, const struct fsm_topic *t, uint32_t p, struct str owner_addr,
                                struct arena *arena)
{
	const uint32_t port = t->stateless && owner_addr.len ? fsm_get_run(txn, t->name, p).port : 0;
	const char *colon = port ? memrchr(owner_addr.p, ':', owner_addr.len) : NULL;

	return colon ? str_of(arena_printf(arena, "%.*s:%u", (int)(colon - owner_addr.p), owner_addr.p, port))
	             : owner_addr;
}

static int put_route(struct json_writer *w, struct store_txn *txn, const struct fsm_topic *t, uint32_t p,
                     const struct fsm_members *members, struct arena *arena)
{
	struct fsm_replicas set;
	struct fsm_owner o;
	const int rc = t->replicated || t->stateless ? fsm_get_replicas_of(txn, t, p, &set) : 0;

	if (rc != 0)
		return rc;
	fsm_topic_owner(t, p, &o);
	const struct fsm_member *leader = o.owner.len > 0 ? fsm_members_find_any(members, o.owner) : NULL;
	const struct fsm_fault fault = fsm_leader_fault(txn, members, o.owner, t->name, p);

	json_begin_object(w);
	json_field_u64(w, "partition", p); /* It must come first: route_table.c splits the list there. */
	json_field_str(w, "leader", o.owner);
	json_field_str(w, "addr", leader ? route_address(txn, t, p, leader->addr, arena) : STR_LIT(""));
	json_field_bool(w, "alive", fault.cause == FSM_FAULT_NONE);
	if (leader)
		fsm_write_fault(w, fault);
	json_field_u64(w, "epoch", t->replicated && set.count > 0 ? set.epoch : 0);
	json_field_u64(w, "version", o.version);
	if (t->stateless)
		json_field_u64(w, "token", o.owner.len > 0 ? fsm_log_epoch(&set) : 0);
	json_end_object(w);
	return 0;
}

int svc_topic_routes(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	struct json_writer w = { .out = &a->body };
	const struct fsm_members *members;
	struct fsm_topic t;
	struct err e;
	int rc = fsm_get_topic(txn, rq->topic, &t);

	if (rc == ERR_NOTFOUND) {
		svc_fail_topic_missing(a);
		return 0;
	}
	if (rc == 0)
		rc = fsm_reader_members(&s->reader, &members, &e);
	if (rc != 0)
		return rc;
	json_begin_object(&w);
	json_field_str(&w, "topic", t.name);
	json_field_str(&w, "topic_id", fsm_topic_id(t.record));
	json_key(&w, "routes");
	json_begin_array(&w);
	for (uint32_t p = 0; p < t.partition_count && rc == 0; p++)
		rc = put_route(&w, txn, &t, p, members, &s->arena);
	if (rc != 0)
		return rc;
	json_end_array(&w);
	json_end_object(&w);
	svc_etag_record(a, a->body.len);
	svc_answer_json(a, 200);
	return 0;
}

/* The HTTP layer turns a 200 into the stream. */
int svc_topic_routes_watch(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	struct fsm_topic t;
	const int rc = fsm_get_topic(txn, rq->topic, &t);

	if (rc != ERR_NOTFOUND)
		return rc ? rc : svc_watch_get(s, txn, rq, a);
	svc_fail_topic_missing(a);
	return 0;
}
