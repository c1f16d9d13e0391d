/* Assignments: those of one topic, one partition, or all that pass the filters, a page at a time.
 *
 * A list walks the narrowest index its filters name - the partitions of a member, the moves under way, the topics with
 * an unplaced partition, else the topics in order of name - always in the order of topic and partition, so that a token
 * means the same place in each. */
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "fsm/formats.h"
#include "fsm/partitions/assignments.h"
#include "fsm/partitions/progress.h"
#include "fsm/partitions/redundancy.h"
#include "fsm/serving/serving.h"
#include "model/records.h"
#include "model/rules.h"
#include "service/partitions/assignments.h"
#include "service/partitions/states.h"
#include "service/topics/topics.h"

#define SCAN_MAX 50000 /* partitions looked at for one page when the filters let few through */

const char *svc_assignment_state(const struct fsm_owner *o, const struct fsm_members *members)
{
	const struct fsm_member *m = o->owner.len > 0 ? fsm_members_find_any(members, o->owner) : NULL;

	return fsm_assignment_state(o, m && m->alive);
}

int svc_get_replicas(struct store_txn *txn, const struct fsm_topic *t, uint32_t p, struct fsm_replicas *out)
{
	const int rc = fsm_get_replicas_of(txn, t, p, out);

	/* A held partition has its single owner as a replica. */
	if (!t->replicated && out->count > 0) {
		out->count = 0;
		out->epoch--;
	}
	out->shows_log_epoch = fsm_get_format(txn) >= FSM_FORMAT_3;
	return rc;
}

/* Ends of logs as this node heard of them since it leads; none on others. */
static void fill_ends(struct svc *s, struct str id, uint32_t p, struct fsm_replicas *set)
{
	const struct node_status *st = svc_node_status(s, NULL);

	if (set->count > 0 && st->role == RAFT_LEADER)
		fsm_progress_fill(s->shared->leos, st->term, id, p, set);
}

/* A replica stays in sync for a while after its broker has gone down, and a user of the topic may not list members. */
static void put_down(struct json_writer *w, const struct svc_partition *p)
{
	const struct str unreplicated[] = { p->owner.owner, p->owner.target };
	const size_t count = p->set->count ? p->set->count : ARRAY_LEN(unreplicated);
	size_t listed = 0;

	for (size_t i = 0; i < count; i++) {
		const struct str id = p->set->count ? p->set->items[i].id : unreplicated[i];
		const struct fsm_member *m = id.len ? fsm_members_find_any(p->facts->members, id) : NULL;

		if (!m || !svc_member_is_down(p->facts->svc, m))
			continue;
		if (listed++ == 0) {
			json_key(w, "down");
			json_begin_array(w);
		}
		json_put_str(w, id);
	}
	if (listed > 0)
		json_end_array(w);
}

/* The state "owner_dead" needs no fault beside it. */
static int put_assignment(struct json_writer *w, const struct svc_topic_facts *f, struct str id, uint32_t number,
                          const struct fsm_replicas *set, struct svc_state *state)
{
	struct svc_partition p;
	const int rc = svc_partition_read(f, number, set, &p);

	if (rc != 0)
		return rc;
	const struct fsm_member *owner = fsm_members_find_any(f->members, p.owner.owner);
	const bool is_alive = owner && owner->alive;

	json_begin_object(w);
	fsm_write_assignment_fields(w, f->topic.name, id, number, &p.owner, fsm_assignment_state(&p.owner, is_alive),
	                            set);
	if (f->topic.stateless)
		json_field_bool(w, "stateless", true);
	if (is_alive)
		fsm_write_fault(w, p.leader_fault);
	*state = svc_partition_state(&p);
	put_down(w, &p);
	svc_write_condition(w, "condition", state->condition);
	json_end_object(w);
	return 0;
}

/* Rows of the partitions from..to-1, with commas between them. */
static int put_rows(struct svc *s, struct store_txn *txn, const struct fsm_topic *t, uint32_t from, uint32_t to,
                    bool ends, struct buf *out)
{
	const struct str id = fsm_topic_id(t->record);
	struct svc_topic_facts facts;
	int rc = svc_facts_init(s, txn, &facts);

	if (rc == 0)
		rc = svc_facts_set_topic(&facts, t);
	for (uint32_t p = from; p < to && rc == 0; p++) {
		struct json_writer w = { .out = out };
		struct fsm_replicas set;
		struct svc_state state;

		rc = svc_get_replicas(txn, t, p, &set);
		if (rc != 0)
			break;
		if (p > from)
			buf_putc(out, ',');
		if (ends)
			fill_ends(s, id, p, &set);
		rc = put_assignment(&w, &facts, id, p, &set, &state);
	}
	return rc;
}

/* The answer with the tag of what is replicated; then the same with the ends of logs, if this node knows them. */
static int answer_rows(struct svc *s, struct store_txn *txn, const struct fsm_topic *t, uint32_t from, uint32_t to,
                       const char *open, const char *close, struct svc_answer *a)
{
	const int rounds = t->replicated && svc_node_status(s, NULL)->role == RAFT_LEADER ? 2 : 1;
	const size_t at = a->body.len;
	int rc = 0;

	for (int round = 0; round < rounds && rc == 0; round++) {
		a->body.len = at;
		buf_puts(&a->body, open);
		rc = put_rows(s, txn, t, from, to, round == 1, &a->body);
		buf_puts(&a->body, close);
		if (round == 0)
			svc_etag_record(a, a->body.len);
	}
	if (rc == 0)
		svc_answer_json(a, 200);
	return rc;
}

int svc_topic_assignments(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	struct fsm_topic t;
	int rc = fsm_get_topic(txn, rq->topic, &t);

	if (rc == ERR_NOTFOUND) {
		svc_fail_topic_missing(a);
		return 0;
	}
	return rc ? rc
	          : answer_rows(s, txn, &t, (uint32_t)rq->first, svc_topic_page_end(rq, &t), "{\"assignments\":[", "]}",
	                        a);
}

int svc_topic_assignment(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	struct fsm_topic t;
	int rc = fsm_get_topic(txn, rq->topic, &t);

	if (rc == ERR_NOTFOUND) {
		svc_fail_topic_missing(a);
		return 0;
	}
	if (rc != 0)
		return rc;
	if (rq->partition >= (int64_t)t.partition_count) {
		svc_fail(a, 404, "partition_not_found", NULL, "the topic has no partition %lld",
		         (long long)rq->partition);
		return 0;
	}
	return answer_rows(s, txn, &t, (uint32_t)rq->partition, (uint32_t)rq->partition + 1, "", "", a);
}

/* ---- where a list's partitions come from ---- */

enum source_kind { SOURCE_PLACES, SOURCE_HEALTH, SOURCE_UNPLACED, SOURCE_TOPICS };

struct source {
	enum source_kind kind;
	struct store_txn *txn;
	struct str prefix;
	struct fsm_place_iter places;
	struct fsm_topic_iter topics;
	const struct fsm_members *members;
	enum fsm_health health;            /* FSM_HEALTH_COUNT: no such filter */
	struct fsm_place_merge candidates; /* SOURCE_HEALTH */
	bool topics_open;
	/* the topic at hand */
	bool has_topic;
	struct fsm_topic topic;
	struct str id;
	uint32_t next; /* its next partition */
	char last_unplaced[TOPIC_STORED_NAME_MAX + 1];
	size_t last_unplaced_len;
};

bool svc_parse_partition_token(struct str token, struct fsm_place *out)
{
	int64_t p;

	if (!row_key_parse(token, &out->topic, &p) || p > UINT32_MAX || out->topic.len > TOPIC_STORED_NAME_MAX)
		return false;
	out->partition = p < FSM_PARTITIONS_MAX ? (uint32_t)p : FSM_PARTITIONS_MAX - 1;
	return true;
}

static int load_topic(struct source *src, struct str name)
{
	int rc = fsm_get_topic(src->txn, name, &src->topic);

	src->has_topic = rc == 0;
	if (rc == 0)
		src->id = fsm_topic_id(src->topic.record);
	src->next = 0;
	return rc;
}

static enum fsm_health health_filter(const struct svc_request *rq)
{
	enum fsm_health h = 0;

	while (h < FSM_HEALTH_COUNT && !(rq->health.p && str_is(rq->health, fsm_health_names[h])))
		h++;
	return h;
}

static int source_open(struct source *src, struct store_txn *txn, const struct fsm_members *members,
                       const struct svc_request *rq, const struct fsm_place *after)
{
	const struct str *ids[] = { &rq->member, &rq->owner, &rq->target, &rq->replica };
	struct str from = after ? after->topic : (struct str){ "", 0 };
	int rc;

	memset(src, 0, sizeof(*src));
	src->txn = txn;
	src->members = members;
	src->prefix = rq->prefix.p ? rq->prefix : (struct str){ "", 0 };
	src->health = health_filter(rq);
	if (rq->health.p && fsm_health_is_indexed(txn, src->health)) {
		src->kind = SOURCE_HEALTH;
		return fsm_health_open(&src->candidates, txn, members, src->health, after);
	}
	if (rq->copying) {
		src->kind = SOURCE_PLACES;
		return fsm_copying_open(&src->places, txn, after);
	}
	for (size_t i = 0; i < ARRAY_LEN(ids); i++) {
		if (ids[i]->len > 0) {
			src->kind = SOURCE_PLACES;
			return fsm_held_open(&src->places, txn, *ids[i], after);
		}
	}
	if (rq->state.p && str_is(rq->state, "moving")) {
		src->kind = SOURCE_PLACES;
		return fsm_moves_open(&src->places, txn, after);
	}
	src->kind = rq->state.p && str_is(rq->state, "unplaced") ? SOURCE_UNPLACED : SOURCE_TOPICS;
	memcpy(src->last_unplaced, from.p, from.len);
	src->last_unplaced_len = from.len;
	if (src->kind == SOURCE_TOPICS) {
		src->topics_open = true;
		rc = fsm_topic_iter_open(&src->topics, txn, src->prefix, from);
		if (rc != 0)
			return rc;
	}
	/* The page before may have ended inside a topic. */
	if (after) {
		rc = load_topic(src, from);
		if (rc != 0 && rc != ERR_NOTFOUND)
			return rc;
		src->next = after->partition < UINT32_MAX ? after->partition + 1 : UINT32_MAX;
	}
	return 0;
}

static void source_close(struct source *src)
{
	fsm_place_close(&src->places);
	fsm_place_merge_close(&src->candidates);
	if (src->topics_open)
		fsm_topic_iter_close(&src->topics);
}

static int next_indexed(struct source *src, struct fsm_place *out)
{
	if (src->kind == SOURCE_PLACES)
		return fsm_place_next(&src->places, out);
	return fsm_place_merge_next(&src->candidates, out);
}

static int next_place(struct source *src, uint32_t *p)
{
	struct fsm_place at;
	int rc;

	while ((rc = next_indexed(src, &at)) == 0) {
		if (!src->has_topic || !str_eq(src->topic.name, at.topic)) {
			rc = load_topic(src, at.topic);
			if (rc != 0 && rc != ERR_NOTFOUND)
				return rc;
		}
		/* A row whose topic is gone, or past its partitions, is an orphan: no assignment of a topic. */
		if (src->has_topic && at.partition < src->topic.partition_count) {
			*p = at.partition;
			return 0;
		}
	}
	return rc;
}

static int next_topic(struct source *src)
{
	struct str name;
	int rc;

	if (src->kind == SOURCE_TOPICS) {
		rc = fsm_topic_iter_next(&src->topics, &src->topic);
		src->has_topic = rc == 0;
		src->next = 0;
		if (rc == 0)
			src->id = fsm_topic_id(src->topic.record);
		return rc;
	}
	rc = fsm_next_unplaced(src->txn, (struct str){ src->last_unplaced, src->last_unplaced_len }, &name);
	if (rc != 0)
		return rc;
	if (name.len > TOPIC_STORED_NAME_MAX)
		return ERR_CORRUPT;
	memcpy(src->last_unplaced, name.p, name.len);
	src->last_unplaced_len = name.len;
	rc = load_topic(src, name);
	return rc == ERR_NOTFOUND ? ERR_CORRUPT : rc;
}

/* The next partition, of src->topic. ERR_NOTFOUND: the end. */
static int source_next(struct source *src, uint32_t *p)
{
	if (src->kind == SOURCE_PLACES || src->kind == SOURCE_HEALTH)
		return next_place(src, p);
	while (!src->has_topic || src->next >= src->topic.partition_count) {
		int rc = next_topic(src);

		if (rc != 0)
			return rc;
	}
	*p = src->next++;
	return 0;
}

/* ---- the list ---- */

/* The filters that need no replica set go first, because reading one is most of the cost of a search. */
static bool matches_owner(const struct svc_request *rq, const struct source *src, uint32_t p, const struct fsm_owner *o)
{
	return str_starts(src->topic.name, src->prefix) && (!rq->owner.p || str_eq(o->owner, rq->owner)) &&
	       (!rq->target.p || str_eq(o->target, rq->target)) &&
	       (!rq->state.p || str_is(rq->state, svc_assignment_state(o, src->members))) &&
	       (src->health != FSM_HEALTH_OFFLINE || fsm_is_offline(src->txn, src->members, &src->topic, p));
}

static bool matches_replicas(const struct svc_request *rq, const struct fsm_owner *o, const struct fsm_replicas *set)
{
	return (!rq->replica.p || fsm_replicas_find(set, rq->replica)) &&
	       (!rq->member.p || str_eq(o->owner, rq->member) || str_eq(o->target, rq->member) ||
	        fsm_replicas_find(set, rq->member)) &&
	       (!rq->copying || fsm_is_copying(set));
}

/* Applies a health filter that has no index yet. Returns 0 if the set passes, else ERR_NOTFOUND or a store error. */
static int match_redundancy(const struct source *src, const struct fsm_replicas *set)
{
	struct arena scratch = { 0 };
	struct topic_extra extra;

	if (src->health == FSM_HEALTH_COUNT || src->kind == SOURCE_HEALTH)
		return 0;
	const int rc = fsm_get_topic_extra(src->txn, src->topic.name, &scratch, &extra);

	arena_fini(&scratch);
	return rc ? rc : fsm_lacks_replicas(src->health, set, &extra) ? 0 : ERR_NOTFOUND;
}

static void end_list(struct svc_answer *a, const char *token)
{
	struct json_writer w = { .out = &a->body };

	buf_puts(&a->body, "],\"next_page_token\":");
	json_put_cstr(&w, token);
	buf_putc(&a->body, '}');
	svc_answer_json(a, 200);
}

static int put_page(struct svc *s, struct source *src, const struct svc_request *rq, struct svc_answer *a)
{
	char token[ROW_KEY_MAX + 1] = "";
	struct svc_topic_facts facts;
	uint32_t shown = 0, seen = 0, p;
	uint64_t problems = 0; /* a hash of the rows whose level is not OK */
	bool more = false;
	int rc = svc_facts_init(s, src->txn, &facts);

	while (rc == 0 && (rc = source_next(src, &p)) == 0) {
		struct json_writer w = { .out = &a->body };
		struct fsm_replicas set;
		struct fsm_owner o;
		struct svc_state state;

		if (shown == rq->limit || seen == SCAN_MAX) {
			more = true;
			break;
		}
		seen++;
		token[row_key(token, src->topic.name, p)] = '\0';
		fsm_topic_owner(&src->topic, p, &o);
		if (!matches_owner(rq, src, p, &o))
			continue;
		rc = svc_get_replicas(src->txn, &src->topic, p, &set);
		if (rc == 0)
			rc = matches_replicas(rq, &o, &set) ? match_redundancy(src, &set) : ERR_NOTFOUND;
		if (rc == ERR_NOTFOUND) {
			rc = 0;
			continue;
		}
		if (rc == 0 && facts.topic.record.p != src->topic.record.p)
			rc = svc_facts_set_topic(&facts, &src->topic);
		if (rc != 0)
			return rc;
		if (shown++ > 0)
			buf_putc(&a->body, ',');
		fill_ends(s, src->id, p, &set);
		rc = put_assignment(&w, &facts, src->id, p, &set, &state);
		if (rc == 0 && state.condition.level != SVC_LEVEL_OK)
			problems = problems * 1000003 + (uint64_t)shown * 64 + state.id;
	}
	if (rc != 0 && rc != ERR_NOTFOUND)
		return rc;
	end_list(a, more ? token : "");
	/* Some states begin or end without a change to any domain, such as a loss that is accepted. */
	if (problems != 0)
		svc_etag_number(a, fsm_hash(str_of(a->etag)), problems);
	return 0;
}

int svc_assignment_list(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	const struct fsm_members *members;
	struct fsm_place after;
	struct source src;
	struct err e;
	bool resumes = rq->page_token.len > 0;
	/* A row's state depends on the members, and how many rows there are on the topics. */
	static const enum fsm_domain domains[] = { FSM_DOMAIN_ASSIGNMENTS, FSM_DOMAIN_TOPICS, FSM_DOMAIN_MEMBERS };
	int rc = 0;

	if (resumes && !svc_parse_partition_token(rq->page_token, &after)) {
		svc_fail(a, 400, "bad_parameter", "page_token", "invalid page_token for this list");
		return 0;
	}
	if (rq->prefix.len > TOPIC_STORED_NAME_MAX) {
		svc_fail(a, 400, "bad_parameter", "prefix", "exceeds the maximum length of a topic name");
		return 0;
	}
	/* The page can still change the tag, so the preconditions are evaluated only after it. */
	(void)svc_etag_list(txn, &(struct svc_request){ 0 }, domains, ARRAY_LEN(domains), a, &rc);
	if (rc == 0)
		rc = fsm_reader_members(&s->reader, &members, &e);
	if (rc != 0)
		return rc;
	buf_puts(&a->body, "{\"assignments\":[");
	rc = source_open(&src, txn, members, rq, resumes ? &after : NULL);
	if (rc == 0)
		rc = put_page(s, &src, rq, a);
	source_close(&src);
	return rc;
}

/* ---- for writes ---- */

enum svc_verdict svc_partition_load(struct svc_task *t, struct store_txn *txn, struct svc_topic_plan *plan,
                                    struct str expect_id, struct fsm_topic *stored, struct svc_answer *a, int *rc)
{
	enum svc_verdict v = svc_topic_load(t, txn, plan, stored, a, rc);

	if (v != SVC_VERDICT_OK)
		return v;
	if (expect_id.p && !str_eq(expect_id, plan->topic.id))
		return svc_write_refuse(t, FSM_TOPIC_CHANGED, "", a);
	if (t->rq.partition >= (int64_t)stored->partition_count)
		return svc_write_refuse(t, FSM_PARTITION_RANGE, "", a);
	return SVC_VERDICT_OK;
}

void svc_partition_respond(struct svc_task *t, const struct svc_topic_plan *plan, int status, raft_index index,
                           const struct fsm_owner *left, const struct fsm_replicas *copies, struct svc_answer *a)
{
	const struct topic *topic = &plan->topic;
	const uint32_t p = (uint32_t)t->rq.partition;
	const char *state = fsm_assignment_state(left, true);
	struct json_writer w = { .out = &a->body };
	const struct fsm_members *members;
	struct fsm_replicas set = *copies;
	struct fsm_owner o = *left;
	struct store_txn *txn;
	struct fsm_topic stored;
	struct err e;

	if (index != SVC_INDEX_PLANNED && fsm_read(&t->svc->reader, &txn, &e) == 0 &&
	    fsm_reader_members(&t->svc->reader, &members, &e) == 0 && fsm_get_topic(txn, topic->name, &stored) == 0 &&
	    p < stored.partition_count && svc_get_replicas(txn, &stored, p, &set) == 0) {
		fsm_topic_owner(&stored, p, &o);
		state = svc_assignment_state(&o, members);
	}
	fsm_write_assignment(&w, topic->name, topic->id, p, &o, state, &set);
	svc_answer_json(a, status);
	a->index = index;
}
