#include "control/view/worklist.h"

#include "base/mem.h"
#include "control/view/view_scope.h"
#include "fsm/changes/changes.h"

#define UNUSED_S 600 /* After this long, the list of a fleet that no longer exists is freed. */

/* ---- the lists of all fleets ---- */

static void drop_list(struct worklist **link)
{
	struct worklist *list = *link;
	*link = list->next;
	mem_free(list->items);
	arena_fini(&list->names);
	mem_free(list);
}

void worklists_clear(struct worklists *all)
{
	while (all->first)
		drop_list(&all->first);
}

/* The new items may borrow their names from the old ones. */
static void set_items(struct worklist *list, const struct work_item *from, size_t count)
{
	struct work_item *items = mem_zalloc((count + 1) * sizeof(*items));
	struct arena names = { 0 };
	for (size_t i = 0; i < count; i++) {
		items[i] = from[i];
		items[i].topic = arena_str(&names, from[i].topic);
	}
	mem_free(list->items);
	arena_fini(&list->names);
	list->items = items;
	list->count = count;
	list->names = names;
}

void worklists_copy(struct worklists *empty, const struct worklists *from)
{
	for (const struct worklist *list = from ? from->first : NULL; list; list = list->next) {
		struct worklist *copy = mem_zalloc(sizeof(*copy));
		*copy = (struct worklist){ list->fleet, list->context, list->turn, list->used_s, .next = empty->first };
		set_items(copy, list->items, list->count);
		empty->first = copy;
	}
}

bool worklists_want_plan(struct worklists *all)
{
	if (!all->has_progressed)
		return false;
	all->has_progressed = false;
	for (const struct worklist *list = all->first; list; list = list->next) {
		for (size_t i = 0; i < list->count; i++)
			if (list->items[i].state < WORK_BLOCKED)
				return true;
	}
	return false;
}

struct worklist *worklist_of(struct worklists *all, const struct cluster_view *v)
{
	const uint64_t fleet = v->scope ? fsm_hash(v->scope->patterns.items[0]) : 0;
	struct worklist **link = &all->first;
	while (*link && (*link)->fleet != fleet) {
		if (v->now_s > (*link)->used_s + UNUSED_S)
			drop_list(link);
		else
			link = &(*link)->next;
	}
	if (!*link)
		*link = mem_zalloc(sizeof(**link));
	(*link)->fleet = fleet;
	(*link)->used_s = v->now_s;
	return *link;
}

/* ---- finding what has changed ---- */

static uint64_t mix(uint64_t hash, struct str text)
{
	return hash * 0x9e3779b97f4a7c15u + (text.len > 0 ? fsm_hash(text) : 0);
}

/* The order of the modules does not matter. */
static uint64_t mix_policy(uint64_t hash, const struct view_policy *policy)
{
	const struct str_map *lib = policy->modules.arg;
	for (size_t i = 0; lib && i < lib->count; i++)
		hash += mix(0, lib->items[i].value);
	return mix(mix(hash, policy->text), policy->params);
}

static uint64_t hash_context(const struct cluster_view *v, struct str goals)
{
	uint64_t hash = mix_policy(mix_policy(mix(0, goals), &v->layout), &v->placement);
	for (enum fsm_fleet_setting s = 0; s < FSM_FLEET_COUNT; s++)
		hash = mix(hash, str_of(v->fleet.values[s]));
	for (size_t i = 0; i < v->members->count; i++) {
		const struct fsm_member *m = &v->members->rows[i];
		const bool status[] = { m->alive, m->draining, m->placeable };
		hash = mix(mix(mix(hash, m->id), m->tags), m->labels);
		hash = mix(hash, (struct str){ (const char *)status, sizeof(status) });
	}
	return hash;
}

/* Merges the topics, which arrive in order of name, with the old items. */
struct merge {
	const struct worklist *old;
	size_t position;
	bool has_new_context;
	struct buf items;
};

static const struct work_item *take_old_item(struct merge *m, struct str topic)
{
	const struct work_item *items = m->old->items;
	while (m->position < m->old->count && str_cmp(items[m->position].topic, topic) < 0)
		m->position++;
	return m->position < m->old->count && str_eq(items[m->position].topic, topic) ? &items[m->position++] : NULL;
}

static void merge_topic(struct merge *m, const struct fsm_topic *t)
{
	const uint64_t stamp = mix(mix(t->changed.assignments, t->record), t->tail);
	for (uint32_t first = 0; first < t->partition_count; first += WORK_ITEM_PARTITIONS) {
		const struct work_item *old = take_old_item(m, t->name);
		const uint32_t left = t->partition_count - first;
		/* Placement has followed the goals, so a new topic is less urgent than one that was altered. */
		struct work_item item = { t->name, first, .state = WORK_STALE };
		if (old)
			item = *old;
		if (old && old->stamp != stamp)
			item.state = WORK_CHANGED;
		else if (m->has_new_context && item.state == WORK_BLOCKED)
			item.state = WORK_OPEN;
		else if (m->has_new_context && item.state == WORK_SETTLED)
			item.state = WORK_STALE;
		item.count = left < WORK_ITEM_PARTITIONS ? left : WORK_ITEM_PARTITIONS;
		item.stamp = stamp;
		buf_put(&m->items, &item, sizeof(item));
	}
}

int worklist_update(struct worklist *list, const struct cluster_view *v, struct str goals)
{
	const uint64_t context = hash_context(v, goals);
	struct merge m = { .old = list, .has_new_context = context != list->context };
	struct fsm_topic t = { .name = STR_LIT("") };
	int rc;
	while ((rc = view_next_topic(v, STR_LIT(""), t.name, &t)) == 0)
		merge_topic(&m, &t);
	if (rc == ERR_NOTFOUND) {
		set_items(list, (const void *)m.items.data, m.items.len / sizeof(struct work_item));
		list->context = context;
		list->turn++;
		rc = 0;
	}
	buf_fini(&m.items);
	return rc;
}
