/* cluster:find(query): list the partitions that break a placement rule, without a Lua table for each of the others.
 *
 * Unlike the survey, it keeps no totals and reads every partition. Only optional goals call it. */
#include <stdlib.h>
#include <string.h>

#include "control/view/view_internal.h"
#include "fsm/partitions/assignments.h"
#include "model/records.h"
#include "sandbox/lua_value.h"

#define FOUND_MAX 1000
#define PARTITION_WORK 4

enum { ARG_QUERY = 2, ARG_DOMAINS, ARG_RULE, ARG_VALUE, ARG_LABEL };
enum rule { RULE_CROWDED, RULE_LED_OUTSIDE, RULE_OVER_LIMIT, RULE_SHARED };

struct holders {
	uint32_t count;
	uint32_t leader; /* the number of members if there is none */
	uint32_t members[FSM_REPLICAS_MAX];
};

struct finder {
	const struct cluster_view *view;
	enum rule rule;
	struct str label, value; /* A topic's label of that name overrides the value. */
	struct str *domains;     /* by member; empty if it has none */
	size_t domain_count;     /* at most FSM_REPLICAS_MAX */
	uint32_t *held;          /* by member: replicas of the current topic */
	struct fsm_place *found;
	uint64_t total, work;
	struct rand rand;
};

/* Keeps a uniform sample, so that partitions which cannot be helped do not hide the others. */
static void add_found(struct finder *f, struct str topic, uint32_t partition)
{
	const uint64_t at = f->total < FOUND_MAX ? f->total : rand_below(&f->rand, f->total + 1);
	if (at < FOUND_MAX)
		f->found[at] = (struct fsm_place){ .topic = topic, .partition = partition };
	f->total++;
}

static uint32_t member_index(const struct finder *f, struct str id)
{
	const struct fsm_members *members = f->view->members;
	const struct fsm_member *m = id.len ? fsm_members_find(members, id) : NULL;
	return (uint32_t)(m ? (size_t)(m - members->rows) : members->count);
}

static int read_holders(const struct finder *f, const struct fsm_topic *t, uint32_t p, struct holders *out)
{
	struct fsm_replicas set;
	struct fsm_owner o;
	fsm_topic_owner(t, p, &o);
	*out = (struct holders){ .count = 1, .leader = member_index(f, o.owner) };
	out->members[0] = out->leader;
	if (!t->replicated)
		return 0;
	const int rc = fsm_get_replicas_of(f->view->txn, t, p, &set);
	for (out->count = 0; rc == 0 && out->count < set.count; out->count++)
		out->members[out->count] = member_index(f, set.items[out->count].id);
	return rc;
}

/* Counts the distinct domains of the members, up to FSM_REPLICAS_MAX. One without a domain is its own. */
static size_t count_domains(const struct finder *f, const uint32_t *members, size_t count)
{
	struct str seen[FSM_REPLICAS_MAX];
	size_t distinct = 0;
	for (size_t i = 0; i < count && distinct < FSM_REPLICAS_MAX; i++) {
		const struct str domain = f->domains[members[i]];
		size_t k = 0;
		while (k < distinct && !(domain.len && str_eq(seen[k], domain)))
			k++;
		if (k == distinct)
			seen[distinct++] = domain;
	}
	return distinct;
}

static bool has_domain(const struct finder *f, struct str domain)
{
	for (size_t i = 0; i < f->view->members->count; i++) {
		if (str_eq(f->domains[i], domain))
			return true;
	}
	return false;
}

static bool breaks_rule(const struct finder *f, const struct holders *h, struct str value, uint32_t limit)
{
	if (f->rule == RULE_CROWDED || f->rule == RULE_SHARED) {
		const size_t distinct = count_domains(f, h->members, h->count);
		return distinct < h->count && (f->rule == RULE_SHARED || distinct < f->domain_count);
	}
	if (f->rule == RULE_LED_OUTSIDE)
		return h->leader < f->view->members->count && !str_eq(f->domains[h->leader], value);
	for (size_t i = 0; i < h->count; i++) {
		if (h->members[i] < f->view->members->count && f->held[h->members[i]] > limit)
			return true;
	}
	return false;
}

static int read_value(const struct finder *f, const struct fsm_topic *t, struct str *out)
{
	struct topic_extra extra = { 0 };
	const int rc = f->label.len ? fsm_get_topic_extra(f->view->txn, t->name, f->view->scratch, &extra) : 0;
	*out = f->value;
	for (size_t i = 0; rc == 0 && i < extra.labels.count; i++) {
		if (str_eq(extra.labels.items[i].key, f->label))
			*out = extra.labels.items[i].value;
	}
	return rc;
}

/* Returns 0, for no limit, unless the text has one to six digits. */
static uint32_t parse_limit(struct str text)
{
	uint32_t limit = 0;
	for (size_t i = 0; i < text.len; i++) {
		if (text.len > 6 || text.p[i] < '0' || text.p[i] > '9')
			return 0;
		limit = 10 * limit + (uint32_t)(text.p[i] - '0');
	}
	return limit;
}

static int scan_topic(struct finder *f, const struct fsm_topic *t)
{
	struct holders h;
	struct str value;
	int rc = read_value(f, t, &value);
	const uint32_t limit = parse_limit(value);
	if (f->rule == RULE_OVER_LIMIT
	        ? limit == 0 || limit >= t->partition_count
	        : !t->replicated || (f->rule == RULE_LED_OUTSIDE && !(value.len && has_domain(f, value))))
		return rc;
	f->work += PARTITION_WORK * (uint64_t)t->partition_count;
	if (f->rule == RULE_OVER_LIMIT) {
		bool is_over = false;
		memset(f->held, 0, (f->view->members->count + 1) * sizeof(*f->held));
		for (uint32_t p = 0; rc == 0 && p < t->partition_count; p++) {
			rc = read_holders(f, t, p, &h);
			for (size_t i = 0; i < h.count; i++)
				is_over |= ++f->held[h.members[i]] > limit;
		}
		if (!is_over)
			return rc;
	}
	for (uint32_t p = 0; rc == 0 && p < t->partition_count; p++) {
		rc = read_holders(f, t, p, &h);
		if (rc == 0 && breaks_rule(f, &h, value, limit))
			add_found(f, t->name, p);
	}
	return rc;
}

/* The string stays on the stack. */
static LUA_JUMPS struct str push_text(lua_State *L, const char *name)
{
	struct str text;
	lua_getfield(L, ARG_QUERY, name);
	text.p = luaL_optlstring(L, -1, "", &text.len);
	return text;
}

/* Only members that can receive a replica count towards `domain_count`. */
static LUA_JUMPS void read_domains(lua_State *L, struct finder *f)
{
	const struct fsm_members *members = f->view->members;
	uint32_t *receivers = arena_alloc(f->view->scratch, (members->count + 1) * sizeof(*receivers));
	size_t count = 0;
	for (size_t i = 0; lua_istable(L, ARG_DOMAINS) && i < members->count; i++) {
		const struct fsm_member *m = &members->rows[i];
		lua_push_str(L, m->id);
		if (lua_rawget(L, ARG_DOMAINS) == LUA_TSTRING)
			f->domains[i] = arena_str(f->view->scratch, str_of(lua_tostring(L, -1)));
		lua_pop(L, 1);
		if (fsm_receiver_refusal(m->alive, m->draining, m->placeable) == 0)
			receivers[count++] = (uint32_t)i;
	}
	f->domain_count = count_domains(f, receivers, count);
}

int view_find(lua_State *L)
{
	static const char *const rules[] = { "crowded", "led_outside", "over_limit", "shared", NULL };
	luaL_checktype(L, ARG_QUERY, LUA_TTABLE);
	lua_settop(L, ARG_QUERY);
	lua_getfield(L, ARG_QUERY, "domains");
	lua_getfield(L, ARG_QUERY, "rule");
	struct finder f = { .rule = (enum rule)luaL_checkoption(L, ARG_RULE, NULL, rules) };
	f.value = push_text(L, "value");
	f.label = push_text(L, "label");
	/* Last, since a metamethod of the query could call another method, which resets the scratch arena. */
	const struct cluster_view *v = cluster_view_check(L);
	f.view = v;
	f.domains = arena_zalloc(v->scratch, (v->members->count + 1) * sizeof(*f.domains));
	f.held = arena_alloc(v->scratch, (v->members->count + 1) * sizeof(*f.held));
	f.found = arena_alloc(v->scratch, FOUND_MAX * sizeof(*f.found));
	rand_seed(&f.rand, v->index + (uint64_t)v->now_s);
	read_domains(L, &f);
	struct fsm_topic t = { .name = STR_LIT("") };
	int rc = 0;
	while (rc == 0 && (rc = view_next_topic(v, STR_LIT(""), t.name, &t)) == 0) {
		rc = scan_topic(&f, &t);
		view_charge(v, L, f.work + VIEW_LOOKUP_WORK);
		f.work = 0;
	}
	view_check_read(L, rc);
	const int count = f.total < FOUND_MAX ? (int)f.total : FOUND_MAX;
	lua_createtable(L, count, 1);
	lua_set_integer(L, "total", (int64_t)f.total);
	for (int i = 0; i < count; i++) {
		lua_createtable(L, 0, 2);
		lua_set_str(L, "topic", f.found[i].topic);
		lua_set_integer(L, "partition", f.found[i].partition);
		lua_rawseti(L, -2, i + 1);
	}
	return 1;
}
