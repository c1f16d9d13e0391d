/* GET /v1/map: where everything is, in one response whose size follows the members and not the partitions.
 *
 * Every member comes with its counters. Partitions are listed only while they are few: all those of a small cluster,
 * or else those of the chosen topic. */
#include "base/clock.h"
#include "fsm/members/drains.h"
#include "fsm/partitions/move_list.h"
#include "fsm/serving/serving.h"
#include "service/fleet.h"
#include "service/partitions/states.h"
#include "service/status/layout.h"
#include "service/topics/topics.h"

#define LISTED_MAX 512 /* partitions */

struct tally {
	uint32_t arriving, leaving;
	uint32_t chosen; /* replicas of the chosen topic */
};

struct map {
	struct svc *svc;
	struct store_txn *txn;
	struct json_writer w;
	const struct fsm_members *members;
	struct svc_topic_facts facts;
	/* One for each member in the order of FSM_EACH_MEMBER, and a last one for unknown ids. */
	struct tally *tallies;
	int64_t now_ms;
};

static struct tally *tally_of(const struct map *map, struct str id)
{
	const struct fsm_members *table = map->members;
	const struct fsm_member *m = fsm_members_find_any(table, id);

	return &map->tallies[m ? fsm_members_position(table, m) : fsm_members_total(table)];
}

static int tally_moves(const struct map *map)
{
	struct fsm_moves moves;
	const int rc = fsm_list_moves(map->txn, NULL, FSM_MOVES_MAX, &map->svc->arena, &moves);

	for (size_t i = 0; rc == 0 && i < moves.count; i++) {
		tally_of(map, moves.items[i].target)->arriving++;
		tally_of(map, moves.items[i].from)->leaving += moves.items[i].kind != FSM_MOVE_ADD;
	}
	return rc;
}

/* Gives an unreplicated partition the same form as a replicated one: its owner, and the target of its move. */
static int get_holders(const struct map *map, const struct fsm_topic *t, uint32_t partition, struct fsm_replicas *out)
{
	struct fsm_owner o;
	const int rc = fsm_get_replicas_of(map->txn, t, partition, out);

	fsm_topic_owner(t, partition, &o);
	if (rc != 0 || out->count > 0 || o.owner.len == 0)
		return rc;
	out->items[out->count++] = fsm_replica_of(o.owner, FSM_REPLICA_IN_SYNC);
	if (o.target.len > 0) {
		out->items[out->count] = fsm_replica_of(o.target, FSM_REPLICA_COMING);
		out->items[out->count++].replaces = o.owner;
	}
	return 0;
}

static int tally_topic(const struct map *map, const struct fsm_topic *t)
{
	struct fsm_replicas holders;
	int rc = 0;

	for (uint32_t p = 0; rc == 0 && p < t->partition_count; p++) {
		rc = get_holders(map, t, p, &holders);
		for (size_t i = 0; rc == 0 && i < holders.count; i++)
			tally_of(map, holders.items[i].id)->chosen++;
	}
	return rc;
}

/* ---- Members ---- */

static void write_count(struct json_writer *w, const char *name, uint32_t count)
{
	if (count > 0)
		json_field_u64(w, name, count);
}

static int write_member(struct map *map, const struct fsm_member *m, struct str site_tag)
{
	const struct tally *tally = tally_of(map, m->id);
	struct json_writer *w = &map->w;
	struct fsm_member_counts counts;
	const int rc = fsm_get_member_counts(map->txn, m->id, &counts);

	if (rc != 0)
		return rc;
	json_begin_object(w);
	json_field_str(w, "id", m->id);
	json_field_cstr(w, "kind", fsm_member_kind_name(m->kind));
	json_field_str(w, "site", svc_member_group(m, site_tag, &map->svc->arena));
	svc_write_condition(w, "condition", svc_member_condition(map->svc, map->txn, m));
	json_field_u64(w, "leaders", counts.owned);
	json_field_u64(w, "replicas", fsm_member_replicas(&counts));
	write_count(w, "arriving", tally->arriving);
	write_count(w, "leaving", tally->leaving);
	write_count(w, "chosen", tally->chosen);
	fsm_write_stats(w, map->svc->shared->reports, fsm_member_key(FSM_REPORT_MEMBER_STATS, m->id), map->now_ms);
	json_end_object(w);
	return 0;
}

static int write_members(struct map *map, struct str site_tag)
{
	json_key(&map->w, "members");
	json_begin_array(&map->w);
	FSM_EACH_MEMBER (m, map->members) {
		const int rc = write_member(map, m, site_tag);

		if (rc != 0)
			return rc;
	}
	json_end_array(&map->w);
	return 0;
}

/* ---- Partitions ---- */

static const char *replica_state(const struct svc_topic_facts *f, uint32_t partition,
                                 const struct fsm_replicas *holders, const struct fsm_replica *r)
{
	const struct fsm_member *m = fsm_members_find_any(f->members, r->id);

	if (fsm_replica_fault(f->txn, m, f->topic.name, partition).cause)
		return "down";
	if (fsm_replica_is_moving(r))
		return "arriving";
	for (size_t i = 0; i < holders->count; i++) {
		if (str_eq(holders->items[i].replaces, r->id))
			return "leaving";
	}
	/* A shard has arrived only once it runs. */
	if (f->topic.stateless && fsm_own_fault(f->txn, m, f->topic.name, partition).cause == FSM_FAULT_STARTING)
		return "arriving";
	return r->in_sync ? "in_sync" : "behind";
}

static int write_partition(struct map *map, const struct svc_topic_facts *f, struct fsm_report_key key)
{
	const uint32_t partition = key.partition;
	struct json_writer *w = &map->w;
	static const struct fsm_replicas unreplicated;
	struct fsm_replicas holders;
	struct svc_partition p;
	int rc = get_holders(map, &f->topic, partition, &holders);

	if (rc == 0)
		rc = svc_partition_read(f, partition, f->topic.replicated ? &holders : &unreplicated, &p);
	if (rc != 0)
		return rc;
	json_begin_object(w);
	json_field_str(w, "topic", f->topic.name);
	json_field_u64(w, "partition", partition);
	if (f->topic.stateless)
		json_field_bool(w, "stateless", true);
	json_field_str(w, "leader", p.owner.owner);
	svc_write_condition(w, "condition", svc_partition_state(&p).condition);
	json_key(w, "replicas");
	json_begin_object(w);
	for (const struct fsm_replica *r = holders.items; r < holders.items + holders.count; r++) {
		json_key_str(w, r->id);
		json_put_cstr(w, replica_state(f, partition, &holders, r));
	}
	json_end_object(w);
	fsm_write_stats(w, map->svc->shared->reports, key, map->now_ms);
	json_end_object(w);
	return 0;
}

static int write_topic(struct map *map, const struct fsm_topic *t)
{
	struct fsm_report_key key = { .kind = FSM_REPORT_PARTITION_STATS };
	int rc = svc_facts_set_topic(&map->facts, t);

	if (rc == 0)
		rc = fsm_topic_key(t, &map->svc->arena, &key.subject);
	for (; rc == 0 && key.partition < t->partition_count; key.partition++)
		rc = write_partition(map, &map->facts, key);
	return rc;
}

/* Collects every topic in `topics`, which has room for LISTED_MAX, unless there are too many partitions to list. */
static int collect_topics(const struct map *map, struct fsm_topic *topics, size_t *count, bool *is_complete)
{
	struct fsm_topic_iter it = { 0 };
	struct fsm_topic t;
	uint64_t partitions = 0;
	int rc = fsm_topic_iter_open(&it, map->txn, STR_LIT(""), STR_LIT(""));

	while (rc == 0 && (rc = fsm_topic_iter_next(&it, &t)) == 0) {
		partitions += t.partition_count;
		if (partitions > LISTED_MAX || *count == LISTED_MAX)
			break;
		topics[(*count)++] = t;
	}
	fsm_topic_iter_close(&it);
	*is_complete = rc == ERR_NOTFOUND;
	return *is_complete ? 0 : rc;
}

/* `chosen` may be NULL. */
static int write_partitions(struct map *map, const struct fsm_topic *chosen)
{
	struct fsm_topic *all = arena_alloc(&map->svc->arena, LISTED_MAX * sizeof(*all));
	size_t count = 0;
	bool is_complete;
	int rc = collect_topics(map, all, &count, &is_complete);
	const bool lists_chosen = !is_complete && chosen && chosen->partition_count <= LISTED_MAX;

	json_field_bool(&map->w, "complete", is_complete);
	json_key(&map->w, "partitions");
	json_begin_array(&map->w);
	for (size_t i = 0; rc == 0 && is_complete && i < count; i++)
		rc = write_topic(map, &all[i]);
	if (rc == 0 && lists_chosen)
		rc = write_topic(map, chosen);
	json_end_array(&map->w);
	return rc;
}

static void write_full_sites(struct map *map)
{
	const struct unprotected *found = svc_read_unprotected(&map->svc->arena);

	if (found->full_site_count == 0)
		return;
	json_key(&map->w, "full_sites");
	json_begin_array(&map->w);
	for (size_t i = 0; i < found->full_site_count; i++)
		json_put_cstr(&map->w, found->full_sites[i]);
	json_end_array(&map->w);
}

int svc_map_get(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	struct map map = { .svc = s, .txn = txn, .w = { .out = &a->body }, .now_ms = (int64_t)clock_mono_ms() };
	struct fsm_topic topic;
	struct fsm_fleet fleet;
	struct err e;
	int rc = rq->topic.len ? fsm_get_topic(txn, rq->topic, &topic) : 0;

	if (rc == ERR_NOTFOUND) {
		svc_fail_topic_missing(a);
		return 0;
	}
	if (rc == 0)
		rc = fsm_reader_members(&s->reader, &map.members, &e);
	if (rc == 0)
		rc = svc_facts_init(s, txn, &map.facts);
	if (rc == 0)
		rc = svc_get_fleet(txn, &s->arena, &fleet);
	if (rc != 0)
		return rc;
	const struct str site_tag = str_of(fleet.values[FSM_FLEET_SITE_TAG]);

	map.tallies = arena_zalloc(&s->arena, (fsm_members_total(map.members) + 1) * sizeof(*map.tallies));
	rc = tally_moves(&map);
	if (rc == 0 && rq->topic.len)
		rc = tally_topic(&map, &topic);
	json_begin_object(&map.w);
	json_field_str(&map.w, "site_tag", site_tag);
	write_full_sites(&map);
	if (rc == 0)
		rc = write_members(&map, site_tag);
	if (rc == 0)
		rc = write_partitions(&map, rq->topic.len ? &topic : NULL);
	json_end_object(&map.w);
	svc_answer_json(a, 200);
	return rc;
}
