#include "fsm/workers/groups.h"

#include <stdlib.h>

#include "fsm/workers/workers.h"

/* A worker lists a name or a pattern. */
struct offer {
	struct str pattern;
	size_t worker;
};

struct offers {
	struct offer *items;
	size_t count;
};

/* The '*' sorts before every character of a name, so a pattern is followed directly by all that it matches. */
static int compare_offers(const void *a, const void *b)
{
	const struct offer *x = a, *y = b;
	const int order = str_cmp(x->pattern, y->pattern);
	return order ? order : (x->worker > y->worker) - (x->worker < y->worker);
}

/* Returns the sorted offers that match a stateless topic. */
static struct offers list_offers(struct store_txn *txn, const struct fsm_members *workers, struct arena *arena)
{
	struct buf list = { 0 };
	for (size_t i = 0; i < workers->count; i++) {
		for (struct str rest = workers->rows[i].topics, pattern; fsm_names_next(&rest, &pattern);)
			buf_put(&list, &(struct offer){ pattern, i }, sizeof(struct offer));
	}
	const size_t total = list.len / sizeof(struct offer);
	struct offers offers = { total > 0 ? arena_dup(arena, list.data, list.len) : NULL, 0 };
	buf_fini(&list);
	if (total > 0)
		qsort(offers.items, total, sizeof(struct offer), compare_offers);
	struct str checked = { 0 };
	bool is_kept = false;
	for (size_t i = 0; i < total; i++) {
		if (!str_eq(offers.items[i].pattern, checked)) {
			checked = offers.items[i].pattern;
			is_kept = fsm_any_topic_is_stateless(txn, checked);
		}
		if (is_kept)
			offers.items[offers.count++] = offers.items[i];
	}
	return offers;
}

/* Returns the end of the offers that the one at `first` matches. */
static size_t skip_matched(struct offers offers, size_t first)
{
	size_t end = first + 1;
	while (end < offers.count && pattern_matches(offers.items[first].pattern, offers.items[end].pattern))
		end++;
	return end;
}

/* A node of a union-find forest. The fields after `has_offer` count only in a root. */
struct node {
	struct node *parent; /* NULL in a root */
	bool has_offer;
	size_t worker_count, pattern_count;
	struct str *patterns;
	struct fsm_worker_group *group;
};

static struct node *find_root(struct node *n)
{
	for (; n->parent; n = n->parent)
		if (n->parent->parent)
			n->parent = n->parent->parent;
	return n;
}

static struct node *join_workers(struct offers offers, size_t worker_count, struct arena *arena)
{
	struct node *nodes = arena_zalloc(arena, worker_count * sizeof(*nodes));
	for (size_t first = 0, end = 0; first < offers.count; first = end) {
		struct node *root = find_root(&nodes[offers.items[first].worker]);
		end = skip_matched(offers, first);
		root->pattern_count++;
		for (size_t i = first; i < end; i++) {
			struct node *worker = &nodes[offers.items[i].worker];
			struct node *other = find_root(worker);
			worker->has_offer = true;
			if (other != root) {
				other->parent = root;
				root->pattern_count += other->pattern_count;
			}
		}
	}
	for (size_t i = 0; i < worker_count; i++)
		find_root(&nodes[i])->worker_count++;
	return nodes;
}

static struct fsm_worker_group *list_groups(struct offers offers, const struct fsm_members *workers,
                                            struct arena *arena)
{
	struct fsm_worker_group *groups = NULL, **tail = &groups;
	if (offers.count == 0)
		return NULL;
	struct node *nodes = join_workers(offers, workers->count, arena);
	for (size_t first = 0; first < offers.count; first = skip_matched(offers, first)) {
		const struct str pattern = offers.items[first].pattern;
		struct node *root = find_root(&nodes[offers.items[first].worker]);
		if (!root->group) {
			root->patterns = arena_alloc(arena, root->pattern_count * sizeof(*root->patterns));
			root->group = *tail = arena_zalloc(arena, sizeof(**tail));
			root->group->patterns.items = root->patterns;
			root->group->workers = arena_alloc(arena, root->worker_count * sizeof(struct fsm_member *));
			tail = &root->group->next;
		}
		root->patterns[root->group->patterns.count++] = pattern;
		/* No worker lists a pattern twice, so all of them list this one if its offers are as many. */
		const size_t last = first + root->worker_count - 1;
		root->group->is_mixed |= last >= offers.count || !str_eq(offers.items[last].pattern, pattern);
	}
	for (size_t i = 0; i < workers->count; i++) {
		struct fsm_worker_group *g = find_root(&nodes[i])->group;
		if (nodes[i].has_offer)
			g->workers[g->worker_count++] = &workers->rows[i];
	}
	return groups;
}

struct fsm_worker_group *fsm_list_worker_groups(struct store_txn *txn, const struct fsm_members *workers,
                                                struct arena *arena)
{
	return list_groups(list_offers(txn, workers, arena), workers, arena);
}
