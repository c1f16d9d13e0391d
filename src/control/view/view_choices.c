#include "control/view/view_choices.h"

#include "control/view/view_internal.h"
#include "sandbox/lua_value.h"

struct chosen {
	struct view_choice choice;
	struct chosen *next;
};

struct chosen_topic {
	struct str name;
	uint32_t *holders; /* by member */
	struct chosen *first, **tail;
	struct chosen_topic *next;
};

struct view_choices {
	struct fsm_member_counts *counts; /* by member */
	struct chosen_topic *topics;
};

static struct chosen_topic *find_topic(const struct cluster_view *v, struct str name)
{
	struct chosen_topic *t = v->choices->topics;
	while (t && !str_eq(t->name, name))
		t = t->next;
	return t;
}

void view_choices_add(struct cluster_view *v, struct arena *a, const struct view_choice *choice)
{
	const struct fsm_member *m = fsm_members_find(v->members, choice->member);
	const struct fsm_member *from = fsm_members_find(v->members, choice->from);
	if (!m)
		return;
	if (!v->choices) {
		v->choices = arena_zalloc(a, sizeof(*v->choices));
		v->choices->counts = arena_zalloc(a, v->members->count * sizeof(*v->choices->counts));
	}
	struct chosen_topic *t = find_topic(v, choice->topic);
	if (!t) {
		t = arena_alloc(a, sizeof(*t));
		*t = (struct chosen_topic){ choice->topic, arena_zalloc(a, v->members->count * sizeof(*t->holders)),
			                    NULL, &t->first, v->choices->topics };
		v->choices->topics = t;
	}
	*t->tail = arena_zalloc(a, sizeof(**t->tail));
	(*t->tail)->choice = *choice;
	t->tail = &(*t->tail)->next;
	t->holders[m - v->members->rows]++;

	struct fsm_member_counts *n = &v->choices->counts[m - v->members->rows];
	n->owned += choice->role == VIEW_CHOICE_OWNER || choice->role == VIEW_CHOICE_LEADER;
	n->leads += choice->role == VIEW_CHOICE_LEADER;
	n->follows += choice->role == VIEW_CHOICE_FOLLOWER || choice->role == VIEW_CHOICE_REPLICA;
	n->coming += choice->role == VIEW_CHOICE_MOVE;
	if (from && choice->role == VIEW_CHOICE_MOVE)
		v->choices->counts[from - v->members->rows].leaving++;
}

void view_choices_count(const struct cluster_view *v, struct str id, struct fsm_member_counts *counts)
{
	const struct fsm_member *m = fsm_members_find(v->members, id);
	if (!m)
		return;
	const struct fsm_member_counts *n = &v->choices->counts[m - v->members->rows];
	counts->owned += n->owned;
	counts->leads += n->leads;
	counts->follows += n->follows;
	counts->coming += n->coming;
	counts->leaving += n->leaving;
}

void view_choices_count_holders(const struct cluster_view *v, struct str topic, uint32_t *holders)
{
	const struct chosen_topic *t = find_topic(v, topic);
	for (size_t i = 0; t && i < v->members->count; i++)
		holders[i] += t->holders[i];
}

void view_choices_overlay(const struct cluster_view *v, struct view_partition *p)
{
	const struct chosen_topic *t = find_topic(v, p->topic);
	for (const struct chosen *at = t ? t->first : NULL; at; at = at->next) {
		const struct view_choice *c = &at->choice;
		const bool added = c->role == VIEW_CHOICE_REPLICA;
		if (c->partition != p->partition)
			continue;
		if (c->role == VIEW_CHOICE_OWNER || c->role == VIEW_CHOICE_LEADER)
			p->owner.owner = c->member;
		if (c->role == VIEW_CHOICE_MOVE)
			p->owner.target = c->member;
		else if (c->role != VIEW_CHOICE_OWNER && p->set.count < FSM_REPLICAS_MAX)
			p->set.items[p->set.count++] = (struct fsm_replica){
				.id = c->member, .in_sync = !added, .coming = added, .replaces = c->from
			};
		if (c->role == VIEW_CHOICE_LEADER)
			p->set.epoch = 1;
	}
}

uint32_t view_choices_extent(const struct cluster_view *v, struct str topic)
{
	const struct chosen_topic *t = v->choices ? find_topic(v, topic) : NULL;
	uint32_t extent = 0;
	for (const struct chosen *at = t ? t->first : NULL; at; at = at->next)
		if (at->choice.partition >= extent && at->choice.partition <= UINT16_MAX)
			extent = (uint32_t)at->choice.partition + 1;
	return extent;
}

static bool precedes(const struct fsm_place *a, const struct fsm_place *b)
{
	const int order = str_cmp(a->topic, b->topic);
	return order < 0 || (order == 0 && a->partition < b->partition);
}

bool view_choices_next(const struct cluster_view *v, struct str member, unsigned roles, const struct fsm_place *after,
                       bool found, struct fsm_place *out)
{
	for (const struct chosen_topic *t = v->choices->topics; t; t = t->next) {
		for (const struct chosen *at = t->first; at; at = at->next) {
			const struct fsm_place place = { .topic = t->name,
				                         .partition = (uint32_t)at->choice.partition };
			if (!(roles & 1u << at->choice.role) || (member.p && !str_eq(member, at->choice.member)) ||
			    (after && !precedes(after, &place)) || (found && !precedes(&place, out)))
				continue;
			*out = place;
			found = true;
		}
	}
	return found;
}

/* Pushes the topic's entry in the holdings on top of the stack, and appends one if there is none. */
static LUA_JUMPS void push_holding(lua_State *L, struct str topic)
{
	const int list = lua_gettop(L);
	lua_Integer i = 1;
	for (; lua_rawgeti(L, list, i) == LUA_TTABLE; i++, lua_settop(L, list)) {
		lua_getfield(L, -1, "topic");
		if (str_eq(view_check_name(L, -1), topic)) {
			lua_pop(L, 1);
			return;
		}
	}
	lua_settop(L, list);
	lua_newtable(L);
	lua_set_str(L, "topic", topic);
	lua_newtable(L);
	lua_setfield(L, -2, "owners");
	lua_pushvalue(L, -1);
	lua_rawseti(L, list, i);
}

void view_choices_extend_holdings(lua_State *L, const struct cluster_view *v, struct str member)
{
	const int list = lua_gettop(L), entry = list + 1, assignment = list + 2;
	struct fsm_place after = { .topic = STR_LIT("") }, at;
	for (; view_choices_next(v, member, ~0u, &after, false, &at); after = at, lua_settop(L, list)) {
		push_holding(L, at.topic);
		cluster_view_push_assignment(L, v, at.topic, at.partition);
		const lua_Integer n = (lua_Integer)lua_rawlen(L, entry) + 1;
		lua_pushinteger(L, at.partition);
		lua_rawseti(L, entry, n);
		lua_pushboolean(L, lua_getfield(L, assignment, "replicas") == LUA_TTABLE);
		lua_setfield(L, entry, "replicated");
		lua_getfield(L, entry, "owners");
		lua_getfield(L, assignment, "owner_id");
		lua_rawseti(L, -2, n);
	}
}
