#include "control/controllers/fleets.h"

#include <string.h>
#include <sys/param.h>

#include "base/mem.h"
#include "control/view/view_pacing.h"
#include "fsm/changes/changes.h"
#include "fsm/fsm.h"
#include "model/patterns.h"

/* A plan reads all topics of its group, and placement has already given a new topic its workers. So a large group
 * whose last plan was empty lets the changes of its topics gather. A change of its workers never waits. */
#define REST_MS_PER_TOPIC 2
#define SMALL_GROUP_TOPICS 100

struct fleet {
	uint64_t identity; /* a hash of its workers' ids and its patterns */
	bool has_changed;
	uint64_t rest_until_ms, tick_ms;
	struct arena arena;
	struct move_queue *queue; /* of its last plan, in `arena`; may be NULL */
};

static uint64_t due_ms(const struct fleet *f)
{
	return f->has_changed ? f->rest_until_ms : f->tick_ms;
}

static uint64_t identify(const struct view_scope *s)
{
	uint64_t hash = 1;
	FSM_EACH_MEMBER (m, &s->workers)
		hash = hash * 31 + fsm_hash(m->id);
	for (size_t i = 0; i < s->patterns.count; i++)
		hash = hash * 31 + fsm_hash(s->patterns.items[i]);
	return hash;
}

/* Takes the group's record out of the old list, where it is usually at `guess`. A new one is due at once. */
static struct fleet take_record(struct fleets *old, uint64_t identity, size_t guess)
{
	for (size_t i = 0; i < old->count; i++) {
		struct fleet *f = &old->items[(guess + i) % old->count];
		if (f->identity == identity) {
			const struct fleet found = *f;
			*f = (struct fleet){ 0 };
			return found;
		}
	}
	return (struct fleet){ .identity = identity, .has_changed = true };
}

static void free_records(struct fleets *all)
{
	for (size_t i = 0; i < all->count; i++)
		arena_fini(&all->items[i].arena);
	mem_free(all->items);
}

static void match_records(struct fleets *all, const struct view_scope *scopes)
{
	size_t count = 1;
	for (const struct view_scope *s = scopes; s; s = s->next)
		count++;
	struct fleet *items = mem_alloc(count * sizeof(*items));
	items[0] = take_record(all, 1, 0);
	for (size_t i = 1; scopes; scopes = scopes->next, i++)
		items[i] = take_record(all, identify(scopes), i);
	free_records(all);
	all->items = items;
	all->count = count;
}

/* ---- Changes ---- */

static void wake(struct fleet *f)
{
	f->has_changed = true;
	f->rest_until_ms = 0;
}

static void note_topic(struct passes *p, const struct view_scope *scopes, struct str name)
{
	struct fleet *f = p->fleets.items;
	struct fsm_topic t;
	const bool exists = fsm_get_topic(p->lane.lv.view.txn, name, &t) == 0;
	f->has_changed |= !exists || !t.stateless;
	if (exists && !t.stateless)
		return;
	for (f++; scopes; scopes = scopes->next, f++)
		f->has_changed = f->has_changed || patterns_match(scopes->patterns.items, scopes->patterns.count, name);
}

/* A worker that is gone has changed the identity of its group, and a broker that is gone the number of members. */
static void note_member(struct passes *p, const struct view_scope *scopes, struct str id)
{
	struct fleet *f = p->fleets.items;
	f->has_changed |= fsm_members_find(p->lane.lv.view.members, id) != NULL;
	for (f++; scopes; scopes = scopes->next, f++)
		if (fsm_members_find(&scopes->workers, id))
			wake(f);
}

static struct str topic_of_row(struct str key)
{
	const char *slash = memrchr(key.p, '/', key.len);
	return slash ? (struct str){ key.p, (size_t)(slash - key.p) } : key;
}

/* Returns false if a change may concern every fleet. */
static bool read_changes(struct passes *p, const struct view_scope *scopes)
{
	const struct fsm *fsm = p->lane.shared->fsm;
	struct fsm_change_pos pos = { 0 };
	struct fsm_change c;
	uint64_t last_topic = 0;
	int rc = fsm_changes_seek(fsm, p->fleets.index, &pos);
	while (rc == 0 && (rc = fsm_changes_next(fsm, &pos, &c)) == 0) {
		if (c.index >
		    p->lane.lv.view.index) { /* The scheduler may have seen it already, and would not wake for it. */
			p->wanted[POLICY_REBALANCE] = true;
			rc = ERR_TIMEOUT;
		} else if (c.domain == FSM_DOMAIN_SETTINGS || c.domain == FSM_DOMAIN_POLICIES) {
			rc = ERR_NOTFOUND;
		} else if (c.domain == FSM_DOMAIN_MEMBERS) {
			note_member(p, scopes, c.key);
		} else if (c.domain == FSM_DOMAIN_TOPICS || c.domain == FSM_DOMAIN_ASSIGNMENTS) {
			const struct str topic = topic_of_row(c.key);
			if (fsm_hash(topic) != last_topic)
				note_topic(p, scopes, topic);
			last_topic = fsm_hash(topic);
		}
	}
	fsm_changes_leave(&pos);
	return rc == ERR_TIMEOUT;
}

void fleets_follow_changes(struct passes *p, const struct view_scope *scopes)
{
	const struct cluster_view *v = &p->lane.lv.view;
	struct fleets *all = &p->fleets;
	/* A view can show a commit just before its changes are listed. The next turn then reads them. */
	const raft_index listed = MIN(fsm_applied_index(p->lane.shared->fsm), v->index);
	match_records(all, scopes);
	if (!scopes || all->wants_all || p->planning != PLAN_ON_SCHEDULE || !read_changes(p, scopes)) {
		for (size_t i = 0; i < all->count; i++)
			wake(&all->items[i]);
	}
	all->items[0].has_changed |= all->has_ticked || v->members->count != all->member_count;
	all->wants_all = all->has_ticked = false;
	all->member_count = v->members->count;
	all->index = listed;
	all->has_skipped_brokers = !fleets_is_due(p, 0);
	all->brokers_wait = all->has_skipped_brokers && all->items[0].has_changed;
}

/* ---- Plans ---- */

bool fleets_is_due(const struct passes *p, size_t fleet)
{
	const struct fleets *all = &p->fleets;
	if (p->planning != PLAN_ON_SCHEDULE)
		return true;
	if (fleet == 0)
		return all->items[0].has_changed && all->turn_ms >= p->next_plan_ms;
	return all->turn_ms >= due_ms(&all->items[fleet]);
}

uint64_t fleets_rest_ms(const struct view_scope *entered)
{
	const size_t topics = entered->topics.count;
	return topics <= SMALL_GROUP_TOPICS ? 0 : MIN(topics * REST_MS_PER_TOPIC, PASS_TICK_MS);
}

void fleets_note_plan(struct passes *p, size_t fleet, bool has_proposed, const struct backlog_turn *turn,
                      size_t first_part)
{
	const struct view_scope *scope = p->lane.lv.view.scope;
	struct fleet *f = &p->fleets.items[fleet];
	const bool is_busy = has_proposed || (scope && view_scope_is_moving(&p->lane.lv.view));
	f->has_changed = p->outstanding >= p->plan_window; /* Its intents may have found no room. */
	f->tick_ms = p->fleets.turn_ms + PASS_TICK_MS;
	f->rest_until_ms = scope && !is_busy ? p->fleets.turn_ms + fleets_rest_ms(scope) : 0;
	arena_reset(&f->arena);
	f->queue = NULL;
	if (turn->parts.len > first_part)
		f->queue = move_queue_copy((const void *)(turn->parts.data + first_part), &f->arena);
}

void fleets_reuse_queue(const struct passes *p, size_t fleet, struct backlog_turn *turn)
{
	const struct move_queue *queue = p->fleets.items[fleet].queue;
	if (!queue)
		return;
	buf_put(&turn->parts, queue, sizeof(*queue));
	turn->has_brokers |= fleet == 0;
}

bool fleets_want_plan(const struct fleets *all, uint64_t now_ms)
{
	for (size_t i = 1; i < all->count; i++)
		if (now_ms >= due_ms(&all->items[i]))
			return true;
	return false;
}

bool fleets_have_waiting_shards(const struct fleets *all)
{
	for (size_t i = 1; i < all->count; i++)
		if (all->items[i].queue && all->items[i].queue->wait_count > 0)
			return true;
	return false;
}

void fleets_clear(struct fleets *all)
{
	free_records(all);
	*all = (struct fleets){ .wants_all = true };
}
