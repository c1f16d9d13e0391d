/* The floors above the node, in every third seed: each node has the service and the control plane with the shipped
 * policies (placement, rebalance, liveness, drain, failover, schema), their threads are turns like the others', and
 * clients create, grow and delete topics and change their schemas through the service and hold its answers against the
 * state. In the other seeds they would hide what the core's own clients find.
 *
 * What must hold: a 201 has its owners unless the service said that it has not; nobody owns or is to own a partition
 * who is no member; whoever leads a partition with copies is in sync; a schema that refuses what the one before took is
 * refused; what was answered with 2xx is there in the end, what was refused with "nothing happened" is not; once all is
 * healed the sweep leaves nothing unplaced, and nothing is led by the dead. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/arena.h"
#include "fsm/fsm.h"
#include "fsm/topics/topics.h"
#include "model/commands.h"
#include "service/service.h"
#include "sim.h"

#define CLIENTS 3
#define TOPICS_PER_CLIENT 200

enum told { TOLD_NOTHING, TOLD_DONE, TOLD_MAYBE, TOLD_NO };

struct asked_topic {
	enum told create, delete;
	uint32_t acked, tried; /* partitions */
	uint32_t schemas;      /* versions that were answered */
	bool said_unplaced;    /* the log named it so, once */
};

struct client {
	int number;
	int node; /* where its request is; -1 = none */
	enum svc_op op;
	size_t topic;
	uint32_t partitions;
	bool narrows; /* the schema asked for refuses what the one before takes */
	char name[32], body[96];
	struct asked_topic topics[TOPICS_PER_CLIENT];
	size_t count;
};

static struct {
	bool on;
	struct rand rand;
	struct client clients[CLIENTS];
	uint64_t placed, unplaced, healed_creates;
	bool is_set; /* failover_after_s */
} api;

static uint64_t draw(uint64_t n)
{
	return rand_below(&api.rand, n);
}

/* What was asked there has no answer: it may have happened. */
static void forget_asked(struct client *c)
{
	struct asked_topic *t = &c->topics[c->topic];
	if (c->op == SVC_TOPIC_CREATE)
		t->create = TOLD_MAYBE;
	else if (c->op == SVC_TOPIC_DELETE)
		t->delete = TOLD_MAYBE;
	c->node = -1;
}

void api_node_down(int node)
{
	for (int i = 0; i < CLIENTS; i++) {
		if (api.clients[i].node == node)
			forget_asked(&api.clients[i]);
	}
}

/* ---- clients ---- */

void api_log(const char *line)
{
	if (!api.on || !strstr(line, "topic.unplaced"))
		return;
	for (int i = 0; i < CLIENTS; i++) {
		struct client *c = &api.clients[i];
		char name[48];
		snprintf(name, sizeof(name), " topic=%s ", c->name);
		if (c->node >= 0 && strstr(line, name))
			c->topics[c->topic].said_unplaced = true;
	}
}

/* Of what was just answered, on the node that answered. A partition that a member lost, before or since, has another
 * version than the entry that was answered. */
static void check_placed(const struct client *c, raft_index answered)
{
	const struct asked_topic *t = &c->topics[c->topic];
	const struct sim_node *s = &w.nodes[c->node];
	struct store_txn *txn;
	struct fsm_topic found;
	struct err e;
	if (store_begin_read(fsm_store(node_fsm(s->node)), &txn, &e) != 0)
		world_fail("%s: %s", s->name, e.msg);
	if (fsm_get_topic(txn, str_of(c->name), &found) != 0 || found.partition_count < c->partitions)
		world_fail("%s answered 2xx for %s and does not hold it", s->name, c->name);
	for (uint32_t p = 0; p < found.partition_count; p++) {
		struct fsm_owner o;
		fsm_topic_owner(&found, p, &o);
		api.placed += o.owner.len > 0;
		api.unplaced += o.owner.len == 0;
		if (o.owner.len == 0 && o.version == answered && !t->said_unplaced)
			world_fail("%s answered 2xx for %s, partition %u has no owner and nobody said why", s->name,
			           c->name, p);
	}
	store_abort(txn);
}

static enum told told_by(const struct svc_answer *a)
{
	if (a->status < 300)
		return TOLD_DONE;
	const struct str unknown = STR_LIT("\"outcome\":\"unknown\"");
	return a->body.len && memmem(a->body.data, a->body.len, unknown.p, unknown.len) ? TOLD_MAYBE : TOLD_NO;
}

/* Each topic is one client's alone: a refusal means that something happened twice, or that it happened after all. */
static void check_refusal(const struct client *c, const struct svc_answer *a)
{
	const struct asked_topic *t = &c->topics[c->topic];
	const bool may_be = t->create == TOLD_MAYBE || t->delete == TOLD_MAYBE;
	/* 412: noise has members that are too old for copies. */
	const bool over = a->status == 503 || a->status == 504 || a->status == 412;
	/* Narrower is refused; and if the wider one is there after all, that is what is wrong with it. */
	const bool narrows = c->op == SVC_SCHEMA_PUT && c->narrows && (a->status == 400 || a->status == 409);
	if (!over && !a->not_leader && !narrows && !(may_be && (a->status == 404 || a->status == 409)))
		world_fail("api client %d: %d %s for %s: %.*s", c->number, a->status, a->code ? a->code : "", c->name,
		           (int)a->body.len, (const char *)a->body.data);
}

static void on_done(void *arg, struct svc_answer *a)
{
	struct client *c = arg;
	struct asked_topic *t = &c->topics[c->topic];
	const enum told told = a->not_leader ? TOLD_NO : told_by(a);
	world_trace("api %d %s op=%d status=%d index=%" PRIu64, c->number, c->name, c->op, a->status, a->index);
	if (told == TOLD_NO)
		check_refusal(c, a);
	if (c->op == SVC_TOPIC_CREATE) {
		t->create = told;
		t->tried = c->partitions;
		api.healed_creates += told == TOLD_DONE && w.healing;
		/* The name is free for another try, and if that was untrue the try will be told so. */
		c->count -= told == TOLD_NO;
	} else if (c->op == SVC_TOPIC_DELETE && (told != TOLD_NO || t->delete != TOLD_MAYBE)) {
		t->delete = told;
	}
	if (told == TOLD_DONE && c->op == SVC_SCHEMA_PUT) {
		if (c->narrows)
			world_fail("%s was given a schema that refuses what the one before takes", c->name);
		t->schemas++;
	} else if (told == TOLD_DONE && c->op != SVC_TOPIC_DELETE) {
		t->acked = c->partitions;
		check_placed(c, a->index);
	}
	c->node = -1;
}

/* What to do next: mostly a new topic. */
static void choose(struct client *c)
{
	c->topic = c->count ? (size_t)draw(c->count) : 0;
	const struct asked_topic *t = &c->topics[c->topic];
	const bool stands = c->count && t->create == TOLD_DONE && t->delete != TOLD_DONE && t->delete != TOLD_MAYBE;
	const uint64_t what = stands ? draw(5) : 2;
	if (what == 0) {
		c->op = SVC_TOPIC_DELETE;
		c->body[0] = '\0';
	} else if (what == 1 && t->tried < 100) {
		c->op = SVC_TOPIC_ALTER;
		c->partitions = t->tried + 1 + (uint32_t)draw(3);
		snprintf(c->body, sizeof(c->body), "{\"partitions\":%u}", c->partitions);
	} else if (what == 4) {
		c->op = SVC_SCHEMA_PUT;
		c->narrows = t->schemas > 0 && draw(3) == 0;
		snprintf(c->body, sizeof(c->body), "{\"maxLength\":%u}", c->narrows ? 1 : 101 + t->schemas);
	} else {
		c->op = SVC_TOPIC_CREATE;
		c->topic = c->count;
		c->partitions = 3 + (uint32_t)draw(6);
	}
	snprintf(c->name, sizeof(c->name), "a%d-%zu", c->number, c->topic);
	if (c->op == SVC_TOPIC_CREATE)
		snprintf(c->body, sizeof(c->body), "{\"name\":\"%s\",\"partitions\":%u,\"replicas\":%d}", c->name,
		         c->partitions, draw(2) ? 1 : 3);
}

static void on_set(void *arg, struct svc_answer *a)
{
	(void)arg;
	api.is_set = api.is_set || a->status == 200;
}

/* Leaders get less time to come back than a run lasts. */
static void set_failover(uint64_t a, uint64_t b, void *p)
{
	(void)a;
	(void)b;
	(void)p;
	const int node = service_choose_node();
	if (api.is_set)
		return;
	world_at(200000, set_failover, 0, 0, NULL);
	if (!world_is_up(node) || w.now_us < w.nodes[node].paused_until_us)
		return;
	struct svc_request rq = service_request(SVC_SETTINGS_SET, "{\"failover_after_s\":1}");
	service_run(node, &rq, on_set, NULL);
}

static void act(uint64_t number, uint64_t b, void *p)
{
	(void)b;
	(void)p;
	struct client *c = &api.clients[number];
	if (w.resting)
		return;
	world_at(1 + draw(16 * w.plan.write_every_us), act, number, 0, NULL);
	if (c->node >= 0 || c->count == TOPICS_PER_CLIENT)
		return;
	const int node = service_choose_node();
	if (!world_is_up(node) || w.now_us < w.nodes[node].paused_until_us)
		return;
	choose(c);
	c->count += c->op == SVC_TOPIC_CREATE;
	struct asked_topic *t = &c->topics[c->topic];
	if (c->op == SVC_TOPIC_ALTER)
		t->tried = c->partitions;
	c->node = node;
	struct svc_request rq = service_request(c->op, c->body);
	if (c->op != SVC_TOPIC_CREATE)
		rq.topic = str_of(c->name);
	if (c->op == SVC_SCHEMA_PUT)
		rq.version = t->schemas + 1;
	service_run(node, &rq, on_done, c);
}

/* ---- the end ---- */

uint64_t api_healed_creates(void)
{
	return api.healed_creates;
}

bool api_check_converged(char *why, size_t cap)
{
	struct store_txn *txn;
	struct err e;
	if (!api.on)
		return true;
	const int node = service_choose_node();
	if (!world_is_up(node) || store_begin_read(fsm_store(node_fsm(w.nodes[node].node)), &txn, &e) != 0)
		return false;
	const bool settled = owners_are_settled(txn, why, cap);
	store_abort(txn);
	return settled;
}

static void check_end(const struct client *c, size_t topic, const struct sim_node *s, struct store_txn *txn)
{
	const struct asked_topic *t = &c->topics[topic];
	const bool open = c->node >= 0 && c->topic == topic; /* still being asked for */
	char name[32];
	struct fsm_topic found;
	snprintf(name, sizeof(name), "a%d-%zu", c->number, topic);
	const bool there = fsm_get_topic(txn, str_of(name), &found) == 0;
	if (open)
		return;
	if (t->delete == TOLD_DONE && there)
		world_fail("%s was deleted and is on %s", name, s->name);
	if (t->create == TOLD_NO && there)
		world_fail("%s was refused as \"nothing happened\" and is on %s", name, s->name);
	if (t->create == TOLD_DONE && t->delete <= TOLD_NOTHING && !there)
		world_fail("acknowledged write lost: %s was created and is not on %s", name, s->name);
	if (there && found.partition_count < t->acked)
		world_fail("acknowledged write lost: %s has %u partitions on %s, %u were answered", name,
		           found.partition_count, s->name, t->acked);
	if (there && found.schema_version < t->schemas)
		world_fail("acknowledged write lost: %s has %u schemas on %s, %u were answered", name,
		           (unsigned)found.schema_version, s->name, t->schemas);
}

void api_check_end(void)
{
	if (!api.on)
		return;
	world_trace("api placed=%" PRIu64 " unplaced=%" PRIu64 " elected=%" PRIu64, api.placed, api.unplaced,
	            owners_elected());
	for (int node = 0; node < w.plan.nodes; node++) {
		struct store_txn *txn;
		struct err e;
		if (!world_is_up(node) || !check_is_member(node))
			continue;
		if (store_begin_read(fsm_store(node_fsm(w.nodes[node].node)), &txn, &e) != 0)
			world_fail("%s: %s", w.nodes[node].name, e.msg);
		for (int i = 0; i < CLIENTS; i++) {
			for (size_t k = 0; k < api.clients[i].count; k++)
				check_end(&api.clients[i], k, &w.nodes[node], txn);
		}
		store_abort(txn);
	}
}

void api_start(uint64_t seed)
{
	api.on = w.plan.service;
	if (!api.on)
		return;
	rand_seed(&api.rand, seed ^ 0x617069); /* not the world's row of numbers */
	for (int i = 0; i < CLIENTS; i++) {
		api.clients[i] = (struct client){ .number = i, .node = -1 };
		world_at(draw(100000), act, (uint64_t)i, 0, NULL);
	}
	set_failover(0, 0, NULL);
}
