#include "control/controllers/topic_walk.h"

#include "base/mem.h"

struct walk_source {
	struct fsm_place_iter it;
	struct fsm_place at;
	uint32_t roles; /* A partition with other roles is skipped. */
	int rc;         /* 0 while `at` is valid */
};

static void advance(struct walk_source *s)
{
	while (s->rc == 0 && (s->rc = fsm_place_next(&s->it, &s->at)) == 0 && s->at.roles != s->roles)
		;
}

void topic_walk_open(struct topic_walk *w, struct lane_view *lv, struct buf *position)
{
	w->lv = lv;
	w->position = position;
	w->sources = arena_alloc(&lv->arena, (lv->view.members->count + 1) * sizeof(*w->sources));
	w->source_count = w->count = 0;
}

static void add_source(struct topic_walk *w, struct str member, uint32_t roles)
{
	const struct fsm_place last = { .topic = { (const char *)w->position->data, w->position->len },
		                        .partition = FSM_PARTITIONS_MAX - 1 };
	const struct fsm_place *after = last.topic.len ? &last : NULL;
	struct walk_source *s = &w->sources[w->source_count++];
	s->roles = roles;
	s->rc = member.len ? fsm_held_open(&s->it, w->lv->view.txn, member, after)
	                   : fsm_leaderless_open_after(&s->it, w->lv->view.txn, after);
	advance(s);
}

void topic_walk_add_leaderless(struct topic_walk *w)
{
	add_source(w, STR_LIT(""), 0);
}

void topic_walk_add_member(struct topic_walk *w, struct str id, bool leads)
{
	struct fsm_member_counts counts;
	if (fsm_get_member_counts(w->lv->view.txn, id, &counts) == 0 && (leads ? counts.leads : counts.follows) > 0)
		add_source(w, id, FSM_ROLE_REPLICA | (leads ? FSM_ROLE_OWNER : 0));
}

static const struct walk_source *first_source(const struct topic_walk *w)
{
	const struct walk_source *first = NULL;
	for (const struct walk_source *s = w->sources; s < w->sources + w->source_count; s++)
		if (s->rc == 0 && (!first || str_cmp(s->at.topic, first->at.topic) < 0))
			first = s;
	return first;
}

bool topic_walk_next(struct topic_walk *w)
{
	uint64_t found[FSM_PARTITIONS_MAX / 64] = { 0 };
	const struct walk_source *first = first_source(w);
	if (!first)
		return false;
	w->topic = arena_str(&w->lv->arena, first->at.topic);
	buf_clear(w->position);
	buf_put(w->position, w->topic.p, w->topic.len);
	for (struct walk_source *s = w->sources; s < w->sources + w->source_count; s++)
		for (; s->rc == 0 && str_eq(s->at.topic, w->topic); advance(s))
			if (s->at.partition < FSM_PARTITIONS_MAX)
				found[s->at.partition / 64] |= UINT64_C(1) << s->at.partition % 64;
	w->count = 0;
	for (size_t i = 0; i < ARRAY_LEN(found); i++)
		for (uint64_t bits = found[i]; bits; bits &= bits - 1)
			w->partitions[w->count++] = (uint16_t)(64 * i + (size_t)__builtin_ctzll(bits));
	return true;
}

bool topic_walk_close(struct topic_walk *w)
{
	const bool more = first_source(w) != NULL;
	for (size_t i = 0; i < w->source_count; i++)
		fsm_place_close(&w->sources[i].it);
	return more;
}
