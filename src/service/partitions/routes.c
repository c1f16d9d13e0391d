/* Routing for clients: the leader, address and epoch of each partition of one topic. */
#include "service/partitions/routes.h"

#include <string.h>

#include "fsm/partitions/assignments.h"
#include "fsm/serving/ports.h"
#include "fsm/serving/serving.h"
#include "fsm/workers/growth.h"
#include "fsm/workers/runs.h"
#include "service/partitions/assignments.h"
#include "service/topics/topics.h"

struct str svc_address_with_port(struct str addr, uint32_t port, struct arena *arena)
{
	const char *colon = port && addr.len ? memrchr(addr.p, ':', addr.len) : NULL;

	return colon ? str_of(arena_printf(arena, "%.*s:%u", (int)(colon - addr.p), addr.p, port)) : addr;
}

/* A shard with a port of its own is reached on its worker's host. While a topic is growing, any of its addresses
 * may lead to a shard with the old number, so even a client that ignores `alive` gets none. */
static struct str route_address(struct store_txn *txn, const struct fsm_topic *t, uint32_t p, struct str owner_addr,
                                struct arena *arena)
{
	if (t->stateless && fsm_topic_is_growing(txn, t->name))
		return STR_LIT("");
	const uint32_t port = t->stateless && owner_addr.len ? fsm_get_run(txn, t->name, p).port : 0;

	return svc_address_with_port(owner_addr, port, arena);
}

int svc_routes_open(struct svc *s, struct str topic, struct svc_routes *out)
{
	struct err e;

	*out = (struct svc_routes){ .txn = s->reader.txn, .arena = &s->arena };
	const int rc = fsm_get_topic(out->txn, topic, &out->topic);

	return rc ? rc : fsm_reader_members(&s->reader, &out->members, &e);
}

void svc_routes_write_head(const struct svc_routes *r, struct json_writer *w)
{
	json_begin_object(w);
	json_field_str(w, "topic", r->topic.name);
	json_field_str(w, "topic_id", fsm_topic_id(r->topic.record));
	json_key(w, "routes");
	json_begin_array(w);
}

int svc_routes_write_route(const struct svc_routes *r, uint32_t p, struct json_writer *w, struct svc_route *out)
{
	const struct fsm_topic *t = &r->topic;
	struct store_txn *txn = r->txn;
	struct fsm_replicas set;
	struct fsm_owner o;
	const int rc = t->replicated || t->stateless ? fsm_get_replicas_of(txn, t, p, &set) : 0;

	if (rc != 0)
		return rc;
	fsm_topic_owner(t, p, &o);
	const struct fsm_member *leader = o.owner.len > 0 ? fsm_members_find_any(r->members, o.owner) : NULL;
	const struct fsm_fault fault = fsm_leader_fault(txn, r->members, o.owner, t->name, p);
	const uint32_t client_port = leader && !t->stateless ? fsm_get_replica_port(txn, leader, t, p) : 0;

	*out = (struct svc_route){ .leader = o.owner,
		                   .is_alive = fault.cause == FSM_FAULT_NONE,
		                   .is_leader_accused = leader && (leader->observed.marks & MARK_ISOLATED) };
	json_begin_object(w);
	json_field_u64(w, "partition", p);
	json_field_str(w, "leader", o.owner);
	json_field_str(w, "addr", leader ? route_address(txn, t, p, leader->addr, r->arena) : STR_LIT(""));
	if (client_port)
		json_field_str(w, "client_addr", svc_address_with_port(leader->addr, client_port, r->arena));
	json_field_bool(w, "alive", out->is_alive);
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
	struct svc_routes routes;
	struct svc_route route;
	int rc = svc_routes_open(s, rq->topic, &routes);

	(void)txn;
	if (rc == ERR_NOTFOUND) {
		svc_fail_topic_missing(a);
		return 0;
	}
	if (rc != 0)
		return rc;
	svc_routes_write_head(&routes, &w);
	for (uint32_t p = 0; p < routes.topic.partition_count && rc == 0; p++)
		rc = svc_routes_write_route(&routes, p, &w, &route);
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
