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

/* Returns a zeroed sum for each row of the member table. */
static struct view_pending *new_sums(const struct fsm_members *members, struct arena *arena)
{
	struct view_pending *sums = arena_zalloc(arena, (members->count + 1) * sizeof(*sums));
	for (size_t i = 0; i < members->count; i++)
		sums[i].member = members->rows[i].id;
	return sums;
}

static void add_count(const struct fsm_members *members, struct view_pending *sums, const struct view_pending *add)
{
	const struct fsm_member *m = fsm_members_find(members, add->member);
	if (!m)
		return;
	struct view_pending *sum = &sums[m - members->rows];
	sum->partitions += add->partitions;
	sum->copies += add->copies;
	sum->leads += add->leads;
}

void pending_begin(struct lane *l, uint64_t now_ms)
{
	struct pending *plans = &l->shared->pending;
	struct cluster_view *v = &l->lv.view;
	struct view_pending *sums = NULL;
	pthread_mutex_lock(&plans->lock);
	for (size_t i = 0; i < PENDING_MAX; i++) {
		struct pending_placement *p = &plans->planned[i];
		if (!p->topic)
			continue;
		if (now_ms >= p->until_ms || is_applied(p, v)) {
			forget(p);
			continue;
		}
		if (!sums)
			sums = new_sums(v->members, &l->lv.arena);
		for (size_t k = 0; k < p->count; k++)
			add_count(v->members, sums, &p->members[k]);
	}
	v->pending = sums;
	v->pending_count = sums ? v->members->count : 0;
}

static void remember(struct pending_placement *slot, const struct fsm_members *members, size_t asked,
                     const struct place_result *a)
{
	slot->members = mem_zalloc(members->count * sizeof(*slot->members));
	for (size_t i = 0; i < asked; i++) {
		const bool replicated = a->owners[i].count > 1;
		for (size_t k = 0; k < a->owners[i].count; k++) {
			const struct view_pending one = { .member = a->owners[i].items[k],
				                          .partitions = k == 0,
				                          .copies = replicated,
				                          .leads = replicated && k == 0 };
			add_count(members, slot->members, &one);
		}
	}
	for (size_t i = 0; i < members->count; i++) {
		struct view_pending sum = slot->members[i];
		const struct str id = members->rows[i].id;
		if (sum.partitions + sum.copies == 0)
			continue;
		sum.member = (struct str){ mem_strndup(id.p, id.len), id.len };
		slot->members[slot->count++] = sum;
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
		remember(slot, l->lv.view.members, asked, a);
	}
	pthread_mutex_unlock(&plans->lock);
}
