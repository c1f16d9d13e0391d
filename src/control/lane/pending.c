/* What was planned and is not yet applied, of both lanes, and the one lock under which owners are chosen.
 *
 * Whoever chooses owners - for a create, an increase, the sweep - holds it from looking at the plans until its own is
 * among them: so a burst of creates does not land on one member, and a sweep beside it neither. It is held for one
 * topic, under the budget of a request. */
#include <string.h>

#include "base/clock.h"
#include "base/mem.h"
#include "control/lane/lane.h"
#include "fsm/changes/changes.h"
#include "fsm/topics/topics.h"

#define PLANNED_FOR_MS 5000 /* an entry that is not applied by then was refused or lost */
#define BURST_MS_PER_PARTITION 10
#define BURST_GAP_MS 1000 /* A longer pause ends any burst of creates. */

static void forget(struct pending_placement *p)
{
	mem_free(p->shares);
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

/* A sum for each row of the member table. A burst of creates has thousands of shares, so they find theirs by hash. */
struct sums {
	struct view_pending *rows;
	struct sum_slot {
		uint64_t id_hash;
		struct view_pending *row;
	} * slots;
	size_t mask;
};

static struct sum_slot *find_sum(const struct sums *s, uint64_t id_hash)
{
	size_t at = id_hash & s->mask;
	while (s->slots[at].row && s->slots[at].id_hash != id_hash)
		at = (at + 1) & s->mask;
	return &s->slots[at];
}

static struct sums new_sums(const struct fsm_members *members, struct arena *arena)
{
	struct sums s = { .rows = arena_zalloc(arena, (members->count + 1) * sizeof(*s.rows)) };
	while (s.mask < 2 * members->count)
		s.mask = 2 * s.mask + 1;
	s.slots = mem_zalloc((s.mask + 1) * sizeof(*s.slots));
	for (size_t i = 0; i < members->count; i++) {
		const uint64_t id_hash = fsm_hash(members->rows[i].id);
		s.rows[i].member = members->rows[i].id;
		*find_sum(&s, id_hash) = (struct sum_slot){ id_hash, &s.rows[i] };
	}
	return s;
}

static void add_share(const struct sums *s, const struct pending_share *share)
{
	struct view_pending *sum = find_sum(s, share->id_hash)->row;
	if (!sum)
		return;
	sum->partitions += share->partitions;
	sum->copies += share->copies;
	sum->leads += share->leads;
}

void pending_begin(struct lane *l, uint64_t now_ms)
{
	struct pending *plans = &l->shared->pending;
	struct cluster_view *v = &l->lv.view;
	struct sums sums = { 0 };
	pthread_mutex_lock(&plans->lock);
	for (size_t i = 0; i < PENDING_MAX; i++) {
		struct pending_placement *p = &plans->planned[i];
		if (!p->topic)
			continue;
		if (now_ms >= p->until_ms || is_applied(p, v)) {
			forget(p);
			continue;
		}
		if (!sums.slots)
			sums = new_sums(v->members, &l->lv.arena);
		for (size_t k = 0; k < p->count; k++)
			add_share(&sums, &p->shares[k]);
	}
	mem_free(sums.slots);
	v->pending = sums.rows;
	v->pending_count = sums.rows ? v->members->count : 0;
}

static void remember(struct pending_placement *slot, const struct fsm_members *members, size_t asked,
                     const struct place_result *a)
{
	slot->shares = mem_zalloc(members->count * sizeof(*slot->shares));
	for (size_t i = 0; i < asked; i++) {
		const bool replicated = a->owners[i].count > 1;
		for (size_t k = 0; k < a->owners[i].count; k++) {
			const struct fsm_member *m = fsm_members_find(members, a->owners[i].items[k]);
			if (!m)
				continue;
			struct pending_share *share = &slot->shares[m - members->rows];
			share->partitions += k == 0;
			share->copies += replicated;
			share->leads += replicated && k == 0;
		}
	}
	for (size_t i = 0; i < members->count; i++) {
		struct pending_share share = slot->shares[i];
		if (share.partitions + share.copies == 0)
			continue;
		share.id_hash = fsm_hash(members->rows[i].id);
		slot->shares[slot->count++] = share;
	}
}

/* The rebalance yields to a burst of creates. A few small topics a second even out next to nothing, and may never stop,
 * so each placement extends the burst only in proportion to its size. */
static void extend_burst(struct pending *plans, size_t partitions)
{
	const uint64_t now_ms = clock_mono_ms(), ends_ms = atomic_load(&plans->burst_ends_ms);
	const uint64_t left_ms = (ends_ms > now_ms ? ends_ms - now_ms : 0) + partitions * BURST_MS_PER_PARTITION;
	atomic_store(&plans->burst_ends_ms, now_ms + (left_ms < BURST_GAP_MS ? left_ms : BURST_GAP_MS));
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
		extend_burst(plans, a->placed);
	}
	pthread_mutex_unlock(&plans->lock);
}
