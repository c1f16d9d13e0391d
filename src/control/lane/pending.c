/* What was planned and is not yet applied, of both lanes, and the one lock under which owners are chosen.
 *
 * Whoever chooses owners - for a create, an increase, the sweep - holds it from looking at the plans until its own is
 * among them: so a burst of creates does not land on one member, and a sweep beside it neither. It is held for one
 * topic, under the budget of a request. */
#include <string.h>

#include "base/mem.h"
#include "control/lane/lane.h"
#include "fsm/topics/topics.h"

#define PLANNED_FOR_MS 5000 /* an entry that is not applied by then was refused or lost */

static void forget(struct pending_placement *p)
{
	for (size_t i = 0; i < p->count; i++)
		mem_free((char *)(uintptr_t)p->members[i].member.p);
	mem_free(p->members);
	mem_free(p->topic);
	*p = (struct pending_placement){ 0 };
}

void pending_init(struct pending *plans)
{
	pthread_mutex_init(&plans->lock, NULL);
}

void pending_fini(struct pending *plans)
{
	for (size_t i = 0; i < PENDING_MAX; i++)
		forget(&plans->planned[i]);
	pthread_mutex_destroy(&plans->lock);
}

/* A burst of creates asks again and again in one view: each plan is looked up once in it. */
static bool is_applied(struct pending_placement *p, const struct cluster_view *v)
{
	struct fsm_topic t;
	if (p->looked_at == v->index)
		return false;
	p->looked_at = v->index;
	return fsm_get_topic(v->txn, str_of(p->topic), &t) == 0 && t.changed.assignments > p->index;
}

/* The member's sum if it is new: its name is still the caller's. */
static struct view_pending *add_count(struct view_pending *sums, size_t *n, size_t cap, const struct view_pending *add)
{
	for (size_t i = 0; i < *n; i++) {
		if (str_eq(sums[i].member, add->member)) {
			sums[i].partitions += add->partitions;
			sums[i].copies += add->copies;
			return NULL;
		}
	}
	if (*n == cap)
		return NULL;
	sums[*n] = *add;
	return &sums[(*n)++];
}

void pending_begin(struct lane *l, uint64_t now_ms)
{
	struct pending *plans = &l->shared->pending;
	struct cluster_view *v = &l->lv.view;
	const size_t cap = v->members->count;
	struct view_pending *sums = arena_alloc(&l->lv.arena, (cap + 1) * sizeof(*sums));
	size_t n = 0;
	pthread_mutex_lock(&plans->lock);
	for (size_t i = 0; i < PENDING_MAX; i++) {
		struct pending_placement *p = &plans->planned[i];
		if (!p->topic)
			continue;
		if (now_ms >= p->until_ms || is_applied(p, v)) {
			forget(p);
			continue;
		}
		for (size_t k = 0; k < p->count; k++) {
			struct view_pending *sum = add_count(sums, &n, cap, &p->members[k]);
			if (sum) /* the view is read behind the lock too, when the plan may be forgotten */
				sum->member = arena_str(&l->lv.arena, sum->member);
		}
	}
	v->pending = sums;
	v->pending_count = n;
}

static void plan_copy(struct pending_placement *slot, size_t cap, struct str member, bool leads)
{
	const struct view_pending one = { .member = member, .partitions = leads, .copies = !leads };
	struct view_pending *added = add_count(slot->members, &slot->count, cap, &one);
	if (added)
		added->member.p = mem_strndup(member.p, member.len);
}

static void remember(struct pending_placement *slot, size_t asked, const struct place_result *a)
{
	size_t cap = 0;
	for (size_t i = 0; i < asked; i++)
		cap += a->owners[i].count;
	slot->members = mem_alloc(cap * sizeof(*slot->members));
	for (size_t i = 0; i < asked; i++) {
		for (size_t k = 0; k < a->owners[i].count; k++)
			plan_copy(slot, cap, a->owners[i].items[k], k == 0);
	}
}

void pending_end(const struct lane *l, struct str topic, size_t asked, const struct place_result *a, uint64_t now_ms)
{
	struct pending *plans = &l->shared->pending;
	if (a && a->placed > 0) {
		struct pending_placement *slot = &plans->planned[plans->next++ % PENDING_MAX];
		forget(slot);
		slot->topic = mem_strndup(topic.p, topic.len);
		slot->index = slot->looked_at = l->lv.view.index;
		slot->until_ms = now_ms + PLANNED_FOR_MS;
		remember(slot, asked, a);
	}
	pthread_mutex_unlock(&plans->lock);
}
