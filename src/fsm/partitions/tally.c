#include "fsm/partitions/tally.h"

#include <string.h>
#include <sys/param.h>

#include "base/mem.h"
#include "fsm/changes/changes.h"
#include "fsm/fsm.h"
#include "fsm/members/tags.h"
#include "fsm/partitions/redundancy.h"
#include "fsm/serving/serving.h"
#include "fsm/workers/growth.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/workers.h"

#define REPORT_REPEAT_MS 3600000

const char *const tally_names[TALLY_COUNT] = { "offline",          "below_min_in_sync", "down",
	                                       "under_replicated", "unprotected",       "draining" };

struct tally_partition {
	bool is_in[TALLY_COUNT];
	uint64_t began_ms[TALLY_COUNT];
	uint64_t ended_ms[TALLY_COUNT]; /* Nothing is backdated beyond this, so that no time counts twice. */
	uint64_t reported_ms;
};

struct tally_topic {
	char name[TOPIC_NAME_MAX + 1];
	uint64_t state_key; /* It changes with everything that the conditions of these partitions depend on. */
	bool is_stateless;
	bool has_had_worker; /* A topic that was scaled to zero before the period is no outage. */
	uint32_t partition_count;
	struct tally_partition *partitions;
};

struct update {
	struct tally *tally;
	const struct tally_state *state;
	uint64_t *sites; /* a hash for each of the members' rows */
	size_t site_count;
	uint64_t brokers_key, workers_key;
	struct arena arena;
};

static uint64_t mix(uint64_t key, uint64_t value)
{
	const uint64_t both[] = { key, value };
	return fsm_hash((struct str){ (const char *)both, sizeof(both) });
}

static size_t add_distinct(uint64_t *values, size_t count, uint64_t value)
{
	for (size_t i = 0; i < count; i++) {
		if (values[i] == value)
			return count;
	}
	values[count] = value;
	return count + 1;
}

static const struct tally_absence *find_absence(const struct tally_state *s, struct str id)
{
	for (size_t i = 0; i < s->absence_count; i++) {
		if (str_eq(s->absences[i].id, id))
			return &s->absences[i];
	}
	return NULL;
}

/* ---- The conditions of one partition ---- */

struct finding {
	bool is_in[TALLY_COUNT];
	uint64_t since_ms; /* the start of the earliest absence among its members, or else now */
};

static bool note_absence(const struct update *u, struct str id, struct finding *f)
{
	const struct tally_absence *absence = find_absence(u->state, id);
	if (absence)
		f->since_ms = MIN(f->since_ms, absence->since_ms);
	return absence != NULL;
}

/* A planned start is part of a move or a reload, and the move has a row of its own. */
static bool awaits_worker(struct store_txn *txn, const struct fsm_topic *t, uint32_t p, const struct fsm_owner *o)
{
	const struct fsm_run run = fsm_get_run(txn, t->name, p);
	return o->owner.len == 0 || (run.state == SHARD_STARTING && !run.is_planned);
}

/* A worker hands its shards over while it stops or is in maintenance, but no operator has drained it. */
static bool is_draining(const struct fsm_member *m)
{
	return m && m->draining && !(m->kind == FSM_KIND_WORKER && (m->worker.is_leaving || fsm_in_maintenance(m)));
}

static void examine_replicas(const struct update *u, const struct fsm_replicas *set, const struct topic_extra *options,
                             struct finding *f)
{
	const struct fsm_members *members = u->state->members;
	uint64_t sites[FSM_REPLICAS_MAX];
	size_t site_count = 0;
	int64_t working = 0;
	for (const struct fsm_replica *r = set->items; r < set->items + set->count; r++) {
		const struct fsm_member *m = fsm_members_find(members, r->id);
		f->is_in[TALLY_DRAINING] |= is_draining(m);
		if (note_absence(u, r->id, f) || !r->in_sync || fsm_member_fault(m).cause)
			continue;
		working++;
		site_count = add_distinct(sites, site_count, u->sites[m - members->rows]);
	}
	const size_t wanted_sites = MIN((size_t)options->replicas, u->site_count);
	f->is_in[TALLY_BELOW_MIN] = fsm_lacks_replicas(FSM_HEALTH_BELOW_MIN, set, options);
	f->is_in[TALLY_DOWN] |= working < topic_min_in_sync(options);
	f->is_in[TALLY_UNDER_REPLICATED] = working < options->replicas;
	f->is_in[TALLY_UNPROTECTED] = wanted_sites > 1 && site_count < wanted_sites;
}

static int examine(const struct update *u, const struct fsm_topic *t, const struct topic_extra *options, uint32_t p,
                   struct finding *f)
{
	const struct tally_state *s = u->state;
	struct fsm_replicas set;
	struct fsm_owner o;
	fsm_topic_owner(t, p, &o);
	*f = (struct finding){ .since_ms = u->tally->time_ms };
	if (t->stopped)
		return 0;
	f->is_in[TALLY_OFFLINE] =
	    fsm_is_offline(s->txn, s->members, t, p) || (t->stateless && awaits_worker(s->txn, t, p, &o));
	f->is_in[TALLY_DOWN] = note_absence(u, o.owner, f) || f->is_in[TALLY_OFFLINE];
	f->is_in[TALLY_DOWN] |= t->stateless && fsm_topic_is_growing(s->txn, t->name);
	f->is_in[TALLY_DRAINING] = is_draining(fsm_members_find_any(s->members, o.owner));
	if (!t->replicated)
		return 0;
	const int rc = fsm_get_replicas_of(s->txn, t, p, &set);
	if (rc == 0 && set.count > 0)
		examine_replicas(u, &set, options, f);
	return rc;
}

/* Returns true if the partition has entered or left a condition. */
static bool record(struct tally *t, struct tally_partition *p, const struct finding *f)
{
	bool has_changed = false;
	for (enum tally_condition c = 0; c < TALLY_COUNT; c++) {
		if (f->is_in[c] && !p->is_in[c]) {
			t->partitions[c]++;
			p->began_ms[c] = t->time_ms;
		} else if (!f->is_in[c] && p->is_in[c]) {
			t->partitions[c]--;
			p->ended_ms[c] = t->time_ms;
		}
		has_changed |= p->is_in[c] != f->is_in[c];
		p->is_in[c] = f->is_in[c];
		const uint64_t began_ms = MAX(f->since_ms, p->ended_ms[c]);
		if (c >= TALLY_DOWN && c <= TALLY_UNPROTECTED && p->is_in[c] && began_ms < p->began_ms[c]) {
			t->total_ms[c] += p->began_ms[c] - began_ms;
			p->began_ms[c] = began_ms;
		}
	}
	return has_changed;
}

/* ---- Topics ---- */

static void resize(struct tally *t, struct tally_topic *topic, uint32_t count)
{
	for (uint32_t p = count; p < topic->partition_count; p++)
		(void)record(t, &topic->partitions[p], &(struct finding){ .since_ms = t->time_ms });
	topic->partitions = mem_realloc(topic->partitions, (count + 1) * sizeof(*topic->partitions));
	for (uint32_t p = topic->partition_count; p < count; p++) {
		topic->partitions[p] = (struct tally_partition){ 0 };
		for (enum tally_condition c = 0; c < TALLY_COUNT; c++)
			topic->partitions[p].ended_ms[c] = t->time_ms;
	}
	topic->partition_count = count;
}

static void drop_topic(struct tally *t, struct tally_topic *topic)
{
	resize(t, topic, 0);
	mem_free(topic->partitions);
}

static bool has_worker(const struct fsm_members *members, struct str topic)
{
	FSM_EACH_MEMBER (m, members) {
		if (fsm_topics_match(m->topics, topic))
			return true;
	}
	return false;
}

static void report_change(const struct update *u, const struct fsm_topic *topic, uint32_t partition,
                          struct tally_partition *p)
{
	const struct tally_state *s = u->state;
	const bool is_due = p->reported_ms == 0 || u->tally->time_ms - p->reported_ms >= REPORT_REPEAT_MS;
	if (s->on_change && is_due && s->on_change(s->context, topic, partition))
		p->reported_ms = u->tally->time_ms;
}

static int update_topic(struct update *u, struct tally_topic *topic, const struct fsm_topic *t)
{
	const uint64_t members_key = t->stateless ? u->workers_key : u->brokers_key;
	const uint64_t key = mix(mix(members_key, t->changed.assignments), fsm_hash(t->tail));
	struct topic_extra options;
	if (key == topic->state_key)
		return 0;
	topic->state_key = key;
	topic->is_stateless = t->stateless;
	topic->has_had_worker = topic->has_had_worker || (t->stateless && has_worker(u->state->members, t->name));
	if (t->stateless && !topic->has_had_worker)
		return 0;
	resize(u->tally, topic, t->partition_count);
	int rc = fsm_get_topic_extra(u->state->txn, t->name, &u->arena, &options);
	for (uint32_t p = 0; rc == 0 && p < t->partition_count; p++) {
		struct finding f;
		rc = examine(u, t, &options, p, &f);
		if (rc == 0 && record(u->tally, &topic->partitions[p], &f))
			report_change(u, t, p, &topic->partitions[p]);
	}
	return rc;
}

/* Merges the stored topics with the known ones. Both are in the order of their names. */
static int update_topics(struct update *u)
{
	struct buf known = u->tally->topics;
	struct tally_topic *old = (void *)known.data;
	const size_t old_count = known.len / sizeof(*old);
	struct fsm_topic_iter it = { 0 };
	struct fsm_topic t;
	size_t i = 0;
	u->tally->topics = (struct buf){ 0 };
	int rc = fsm_topic_iter_open(&it, u->state->txn, STR_LIT(""), STR_LIT(""));
	while (rc == 0 && (rc = fsm_topic_iter_next(&it, &t)) == 0) {
		struct tally_topic topic = { 0 };
		while (i < old_count && str_cmp(str_of(old[i].name), t.name) < 0)
			drop_topic(u->tally, &old[i++]);
		if (i < old_count && str_is(t.name, old[i].name))
			topic = old[i++];
		else
			memcpy(topic.name, t.name.p, MIN(t.name.len, TOPIC_NAME_MAX));
		rc = update_topic(u, &topic, &t);
		buf_put(&u->tally->topics, &topic, sizeof(topic));
	}
	fsm_topic_iter_close(&it);
	while (i < old_count)
		drop_topic(u->tally, &old[i++]);
	buf_fini(&known);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

/* Returns the position of the first known topic whose name is not before `name`. */
static size_t find_position(const struct tally_topic *topics, size_t count, struct str name)
{
	size_t low = 0;
	while (low < count) {
		const size_t middle = low + (count - low) / 2;
		if (str_cmp(str_of(topics[middle].name), name) < 0)
			low = middle + 1;
		else
			count = middle;
	}
	return low;
}

static int update_named_topic(struct update *u, struct str name)
{
	struct buf *known = &u->tally->topics;
	struct tally_topic *topics = (void *)known->data;
	const size_t count = known->len / sizeof(*topics);
	const size_t at = find_position(topics, count, name);
	const bool is_known = at < count && str_is(name, topics[at].name);
	struct fsm_topic t;
	const int rc = fsm_get_topic(u->state->txn, name, &t);
	if (rc == ERR_NOTFOUND && is_known) {
		drop_topic(u->tally, &topics[at]);
		memmove(&topics[at], &topics[at + 1], (count - at - 1) * sizeof(*topics));
		known->len -= sizeof(*topics);
	}
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	if (!is_known) {
		struct tally_topic created = { 0 };
		memcpy(created.name, name.p, MIN(name.len, TOPIC_NAME_MAX));
		buf_put(known, &created, sizeof(created));
		topics = (void *)known->data;
		memmove(&topics[at + 1], &topics[at], (count - at) * sizeof(*topics));
		topics[at] = created;
	}
	return update_topic(u, &topics[at], &t);
}

/* Visits only the topics that the entries up to `index` have changed, and the stateless ones if their workers have.
 * A walk over all topics for each entry would make a busy period cost its entries times the topics. */
static int update_changed_topics(struct update *u, raft_index index)
{
	struct tally *tally = u->tally;
	struct fsm_change_pos pos = { 0 };
	struct fsm_change change;
	int rc = fsm_changes_seek(u->state->changes, tally->index, &pos);
	while (rc == 0 && (rc = fsm_changes_next(u->state->changes, &pos, &change)) == 0 && change.index <= index) {
		if (change.domain == FSM_DOMAIN_TOPICS || change.domain == FSM_DOMAIN_ASSIGNMENTS)
			rc = update_named_topic(u, (struct str){ change.key.p, strcspn(change.key.p, "/") });
	}
	fsm_changes_leave(&pos);
	if (rc == ERR_TIMEOUT) /* It has read the last change. */
		rc = 0;
	struct tally_topic *topics = (void *)tally->topics.data;
	const size_t count = u->workers_key == tally->workers_key ? 0 : tally->topics.len / sizeof(*topics);
	for (size_t i = 0; rc == 0 && i < count; i++) {
		struct fsm_topic t;
		if (topics[i].is_stateless && (rc = fsm_get_topic(u->state->txn, str_of(topics[i].name), &t)) == 0)
			rc = update_topic(u, &topics[i], &t);
	}
	return rc;
}

/* ---- Members ---- */

/* A site that is down still counts, so its outage shows as lost protection. A member without one is a site of its own,
 * but not one that the fleet offers. */
static void read_brokers(struct update *u)
{
	const struct fsm_members *members = u->state->members;
	uint64_t *offered = arena_alloc(&u->arena, (members->count + 1) * sizeof(*offered));
	u->sites = arena_alloc(&u->arena, (members->count + 1) * sizeof(*u->sites));
	for (size_t i = 0; i < members->count; i++) {
		const struct fsm_member *m = &members->rows[i];
		const struct str site = fsm_find_member_tag(m, u->state->site_tag, true, &u->arena);
		u->sites[i] = site.p ? fsm_hash(site) : ~fsm_hash(m->id);
		if (site.p && m->offers && !m->draining)
			u->site_count = add_distinct(offered, u->site_count, u->sites[i]);
		const uint64_t health = mix(mix(fsm_member_fault(m).cause, m->observed.version), m->draining);
		u->brokers_key =
		    mix(mix(u->brokers_key, u->sites[i]), mix(health, find_absence(u->state, m->id) != NULL));
	}
	u->brokers_key = mix(u->brokers_key, u->site_count);
}

static int read_versions(const struct tally_state *s, uint64_t *workers_key, uint64_t *state_key)
{
	raft_index members = 0, topics = 0, assignments = 0;
	int rc = fsm_get_domain_version(s->txn, FSM_DOMAIN_MEMBERS, &members);
	if (rc == 0)
		rc = fsm_get_domain_version(s->txn, FSM_DOMAIN_TOPICS, &topics);
	if (rc == 0)
		rc = fsm_get_domain_version(s->txn, FSM_DOMAIN_ASSIGNMENTS, &assignments);
	*workers_key = members; /* It also moves with the state of a shard. */
	for (size_t i = 0; i < s->absence_count; i++)
		*workers_key = mix(*workers_key, fsm_hash(s->absences[i].id));
	*state_key = mix(mix(*workers_key, fsm_hash(s->site_tag)), mix(topics, assignments));
	return rc;
}

/* ---- The interface ---- */

static void advance(struct tally *t, uint64_t time_ms)
{
	time_ms = MAX(time_ms, t->time_ms);
	for (enum tally_condition c = 0; c < TALLY_COUNT; c++)
		t->total_ms[c] += t->partitions[c] * (time_ms - t->time_ms);
	t->time_ms = time_ms;
}

int tally_update(struct tally *t, const struct tally_state *state, uint64_t time_ms)
{
	struct update u = { .tally = t, .state = state };
	uint64_t state_key;
	advance(t, time_ms);
	int rc = read_versions(state, &u.workers_key, &state_key);
	if (rc || state_key == t->state_key)
		return rc;
	raft_index index;
	rc = fsm_get_index(state->txn, &index);
	if (rc)
		return rc;
	read_brokers(&u);
	const bool can_follow = state->changes && t->index > 0 && u.brokers_key == t->brokers_key;
	if (!can_follow || update_changed_topics(&u, index) != 0)
		rc = update_topics(&u);
	t->state_key = state_key;
	t->brokers_key = u.brokers_key;
	t->workers_key = u.workers_key;
	t->index = index;
	for (enum tally_condition c = 0; c < TALLY_COUNT; c++)
		t->most[c] = MAX(t->most[c], t->partitions[c]);
	arena_fini(&u.arena);
	return rc;
}

static void add_past_time(struct tally *t, struct tally_partition *p, enum tally_condition c, uint64_t since_ms)
{
	since_ms = MAX(since_ms, p->ended_ms[c]);
	if (p->is_in[c] || since_ms >= t->time_ms)
		return;
	t->total_ms[c] += t->time_ms - since_ms;
	p->ended_ms[c] = t->time_ms;
}

static int add_topic_outage(struct tally *t, const struct tally_state *state, struct tally_topic *topic)
{
	struct topic_extra options = { 0 };
	struct arena arena = { 0 };
	struct fsm_topic stored;
	int rc = fsm_get_topic(state->txn, str_of(topic->name), &stored);
	if (rc == 0)
		rc = fsm_get_topic_extra(state->txn, stored.name, &arena, &options);
	arena_fini(&arena);
	if (rc || options.write_without_lease)
		return rc;
	for (uint32_t p = 0; p < MIN(topic->partition_count, stored.partition_count); p++) {
		struct fsm_owner o;
		fsm_topic_owner(&stored, p, &o);
		const struct tally_absence *absence = find_absence(state, o.owner);
		if (!absence)
			continue;
		add_past_time(t, &topic->partitions[p], TALLY_OFFLINE, absence->since_ms);
		add_past_time(t, &topic->partitions[p], TALLY_DOWN, absence->since_ms);
	}
	return 0;
}

int tally_add_outage(struct tally *t, const struct tally_state *state, uint64_t time_ms)
{
	struct tally_topic *topics = (void *)t->topics.data;
	int rc = 0;
	advance(t, time_ms);
	for (size_t i = 0; rc == 0 && i < t->topics.len / sizeof(*topics); i++)
		rc = add_topic_outage(t, state, &topics[i]);
	return rc;
}

void tally_fini(struct tally *t)
{
	struct tally_topic *topics = (void *)t->topics.data;
	for (size_t i = 0; i < t->topics.len / sizeof(*topics); i++)
		mem_free(topics[i].partitions);
	buf_fini(&t->topics);
}
