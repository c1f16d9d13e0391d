/* GET /v1/summary: totals for the cluster and for each group of members. It reads counters, never partitions. */
#include <stdlib.h>

#include "fsm/members/drains.h"
#include "fsm/partitions/assignments.h"
#include "service/describe/condition.h"
#include "service/fleet.h"
#include "service/members/members.h"

struct group {
	struct str name; /* the tag's value; empty for members without the tag */
	uint64_t members, down, draining, leaders, replicas;
};

static int write_totals(struct json_writer *w, struct store_txn *txn)
{
	uint64_t topics, rows, orphans, leaderless, unplaced, moving, copying;
	int rc = fsm_count_topics(txn, &topics);

	if (rc == 0)
		rc = fsm_count_assignments(txn, &rows);
	if (rc == 0)
		rc = fsm_count_orphans(txn, &orphans);
	if (rc == 0)
		rc = fsm_count_leaderless(txn, &leaderless);
	if (rc == 0)
		rc = fsm_count_unplaced(txn, &unplaced);
	if (rc == 0)
		rc = fsm_count_moves(txn, &moving);
	if (rc == 0)
		rc = fsm_count_copying(txn, &copying);
	if (rc != 0)
		return rc;
	json_field_u64(w, "topics", topics);
	/* Only a partition with an owner has a row. */
	json_field_u64(w, "partitions", rows - orphans + leaderless + unplaced);
	json_field_u64(w, "unplaced", unplaced);
	json_field_u64(w, "moving", moving);
	json_field_u64(w, "copying", copying);
	return 0;
}

static void write_down(struct json_writer *w, struct svc *s, const struct fsm_members *members)
{
	json_key(w, "down");
	json_begin_array(w);
	FSM_EACH_MEMBER (m, members) {
		if (svc_member_is_down(s, m))
			json_put_str(w, m->id);
	}
	json_end_array(w);
}

static int compare_groups(const void *a, const void *b)
{
	return str_cmp(((const struct group *)a)->name, ((const struct group *)b)->name);
}

/* Write the sum of the leading rows that share a name, and return their number. */
static size_t write_group(struct json_writer *w, const struct group *rows, size_t count)
{
	struct group sum = { .name = rows->name };

	for (const struct group *g = rows; g < rows + count && str_eq(g->name, sum.name); g++) {
		sum.members++;
		sum.down += g->down;
		sum.draining += g->draining;
		sum.leaders += g->leaders;
		sum.replicas += g->replicas;
	}
	json_begin_object(w);
	json_field_str(w, "name", sum.name);
	json_field_u64(w, "members", sum.members);
	json_field_u64(w, "down", sum.down);
	json_field_u64(w, "draining", sum.draining);
	json_field_u64(w, "leaders", sum.leaders);
	json_field_u64(w, "replicas", sum.replicas);
	json_end_object(w);
	return sum.members;
}

static int write_groups(struct json_writer *w, struct svc *s, struct store_txn *txn, const struct fsm_members *members,
                        struct str tag)
{
	struct arena *arena = &s->arena;
	struct group *rows = arena_alloc(arena, (fsm_members_total(members) + 1) * sizeof(*rows));
	size_t count = 0;

	FSM_EACH_MEMBER (m, members) {
		struct fsm_member_extra x;
		const int rc = fsm_get_member_extra(txn, m->id, &x);

		if (rc != 0)
			return rc;
		rows[count++] = (struct group){ .name = svc_member_group(m, tag, arena),
			                        .down = svc_member_is_down(s, m),
			                        .draining = m->draining,
			                        .leaders = x.counts.owned,
			                        .replicas = fsm_member_replicas(&x.counts) };
	}
	qsort(rows, count, sizeof(*rows), compare_groups);
	json_key(w, "groups");
	json_begin_array(w);
	for (size_t i = 0; i < count;)
		i += write_group(w, rows + i, count - i);
	json_end_array(w);
	return 0;
}

int svc_summary_get(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	struct json_writer w = { .out = &a->body };
	const struct fsm_members *members;
	struct err e;
	int rc = fsm_reader_members(&s->reader, &members, &e);

	if (rc != 0)
		return rc;
	json_begin_object(&w);
	json_field_u64(&w, "members", fsm_members_total(members));
	write_down(&w, s, members);
	rc = write_totals(&w, txn);
	if (rc == 0 && rq->tag_key.p)
		rc = write_groups(&w, s, txn, members, rq->tag_key);
	json_end_object(&w);
	svc_answer_json(a, 200);
	return rc;
}
