/* Finds the latest decision about each partition of one topic. A request scans the decisions once, into an index. */
#include "control/lane/decisions_internal.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>

#include "fsm/changes/changes.h"

/* It holds numbers and not pointers, because a decision can expire between two lookups. */
struct intent_ref {
	uint64_t decision;
	uint32_t item;
	const struct intent_ref *older;
};

struct decision_index {
	uint64_t general; /* the newest decision that is about the topic, or about the cluster and without intents */
	const struct intent_ref *by_partition[]; /* the newest first */
};

static void index_intents(struct decision_index *index, const struct svc_decision_search *search,
                          const struct decision *x)
{
	for (uint32_t i = x->count; i-- > 0;) {
		const struct kept_intent *in = &x->items[i];
		if (in->partition < 0 || in->partition >= search->partition_count ||
		    !str_eq(text_at(x, in->topic), search->topic))
			continue;
		struct intent_ref *ref = arena_alloc(search->arena, sizeof(*ref));
		*ref = (struct intent_ref){ x->number, i, index->by_partition[in->partition] };
		index->by_partition[in->partition] = ref;
	}
}

static struct decision_index *build_index(struct decisions *d, enum policy_kind kind,
                                          const struct svc_decision_search *search)
{
	struct decision_index *index =
	    arena_zalloc(search->arena, sizeof(*index) + search->partition_count * sizeof(struct intent_ref *));
	for (uint64_t n = d->oldest; n < d->next; n++) {
		const struct decision *x = decision_at(d, n);
		if (x->kind != kind)
			continue;
		const struct str about = text_at(x, x->topic);
		if (about.len > 0 ? str_eq(about, search->topic) : x->count == 0)
			index->general = n;
		index_intents(index, search, x);
	}
	return index;
}

/* Readers can see a change a moment before its proposer learns the outcome. */
static bool made_change(const struct decision *x, const struct kept_intent *in, raft_index index)
{
	return in->outcome == PENDING ? x->index < index : in->outcome == APPLIED && in->index == index;
}

/* Returns NULL if the intent that made the change of this index is not kept. */
static const struct intent_ref *find_change(struct decisions *d, const struct intent_ref *newest, raft_index index)
{
	for (const struct intent_ref *ref = newest; ref; ref = ref->older) {
		const struct decision *x = decision_at(d, ref->decision);
		if (x && made_change(x, &x->items[ref->item], index))
			return ref;
	}
	return NULL;
}

/* `in` is NULL if the decision has no intent for the partition. */
static void fill_word(struct svc_last_word *out, const struct decision *x, const struct kept_intent *in)
{
	const struct str own = text_at(x, in ? in->reason : x->reason);
	const struct str reason = own.len ? own : text_at(x, x->reason);
	snprintf(out->id, sizeof(out->id), "%" PRIu64 "-%" PRIu64, x->term, x->number);
	snprintf(out->reason, sizeof(out->reason), STR_FMT, STR_ARG(reason));
	out->code = in ? in->code : NULL;
	out->is_intent = in != NULL;
	out->at_ms = x->at_ms;
	out->index = x->index;
	out->leader_hash = fsm_hash(text_at(x, x->leader));
}

bool decisions_find_latest(struct decisions *d, enum policy_kind kind, struct svc_decision_search *search,
                           uint32_t partition, raft_index applied, struct svc_last_word *out)
{
	assert(partition < search->partition_count);
	pthread_mutex_lock(&d->lock);
	if (!search->indexes[kind])
		search->indexes[kind] = build_index(d, kind, search);
	const struct intent_ref *newest = search->indexes[kind]->by_partition[partition];
	const struct intent_ref *ref = applied ? find_change(d, newest, applied) : newest;
	const uint64_t general = applied ? 0 : search->indexes[kind]->general;
	const bool is_intent = ref && ref->decision >= general;
	const struct decision *x = decision_at(d, is_intent ? ref->decision : general);
	if (x)
		fill_word(out, x, is_intent ? &x->items[ref->item] : NULL);
	pthread_mutex_unlock(&d->lock);
	return x != NULL;
}
