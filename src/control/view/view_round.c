#include "control/view/view_round.h"

#include <lauxlib.h>
#include <stdlib.h>
#include <string.h>

#include "control/view/view_internal.h"
#include "control/view/view_scope.h"
#include "control/view/view_show.h"
#include "fsm/changes/changes.h"
#include "fsm/reports/load.h"
#include "fsm/workers/failures.h"
#include "sandbox/lua_value.h"

#define DIGEST_BITS 52 /* It must survive as a number in JSON. */
#define DEPTH_MAX 3    /* of the tables in a parameter, such as keep_apart */

/* ---- the numbers ---- */

/* A scope has no lasting name, because its topics come and go. So each of its topics has the round. */
static struct str_list list_names(const struct cluster_view *v)
{
	static const struct str brokers = { "", 0 };
	return v->scope ? v->scope->topics : (struct str_list){ &brokers, 1 };
}

/* A test cluster may be described without a term, and its controllers then run in the first. */
static raft_term term_of(const struct cluster_view *v)
{
	return v->term > 0 ? v->term : 1;
}

bool view_get_round(const struct cluster_view *v, struct view_round *out)
{
	const struct str_list names = list_names(v);
	for (size_t i = 0; i < names.count; i++) {
		const struct fsm_report_key key = fsm_member_key(FSM_REPORT_ROUND, names.items[i]);
		if (fsm_reports_get(v->reports, key, out, v->reports_ms) >= 0 && out->term == term_of(v))
			return true;
	}
	memset(out, 0, sizeof(*out));
	return false;
}

void view_put_round(const struct cluster_view *v, struct view_round *round)
{
	const struct str_list names = list_names(v);
	const size_t size =
	    offsetof(struct view_round, numbers.items) + round->numbers.count * sizeof(round->numbers.items[0]);
	round->term = term_of(v);
	for (size_t i = 0; v->reports && i < names.count; i++)
		(void)fsm_reports_put(v->reports, fsm_member_key(FSM_REPORT_ROUND, names.items[i]), round, size,
		                      v->reports_ms);
}

void view_set_period(const struct cluster_view *v, double seconds)
{
	const struct str_list names = list_names(v);
	for (size_t i = 0; v->reports && i < names.count; i++)
		fsm_load_set_period(v->reports, names.items[i], seconds, v->reports_ms);
}

bool view_add_round_number(struct view_round_numbers *numbers, const char *name, double value)
{
	const size_t size = strlen(name) + 1;
	const bool is_in_range = value >= 0 && value < (double)INT64_MAX;
	if (numbers->count == VIEW_ROUND_NUMBERS_MAX || size > VIEW_ROUND_NAME_SIZE || !is_in_range)
		return false;
	struct view_round_number *n = &numbers->items[numbers->count++];
	memcpy(n->name, name, size);
	n->value = value;
	return true;
}

bool view_read_round(lua_State *L, struct view_round_numbers *out)
{
	const int top = lua_gettop(L);
	bool is_valid = lua_istable(L, top);
	memset(out, 0, sizeof(*out));
	for (lua_pushnil(L); is_valid && lua_next(L, top); lua_pop(L, 1))
		is_valid = lua_type(L, -2) == LUA_TSTRING && lua_type(L, -1) == LUA_TNUMBER &&
		           view_add_round_number(out, lua_tostring(L, -2), lua_tonumber(L, -1));
	lua_settop(L, top);
	return is_valid;
}

static int compare_names(const void *a, const void *b)
{
	const struct view_round_number *x = a, *y = b;
	return strcmp(x->name, y->name);
}

VIEW_SHOW(round)
{
	struct view_round round;
	if (!view_get_round(s->v, &round))
		return;
	qsort(round.numbers.items, round.numbers.count, sizeof(round.numbers.items[0]), compare_names);
	json_key(out->w, name);
	json_begin_object(out->w);
	for (size_t i = 0; i < round.numbers.count; i++) {
		const struct view_round_number *n = &round.numbers.items[i];
		json_key(out->w, n->name);
		if (fsm_stat_is_integer(n->value))
			json_put_i64(out->w, (int64_t)n->value);
		else
			json_put_double(out->w, n->value);
	}
	json_end_object(out->w);
}

/* ---- the digest ----
 *
 * A simulation's copy must have the same digest as the cluster. So it covers only what a description has, and ignores
 * the order of a table's fields. */

static uint64_t mix(uint64_t a, uint64_t b)
{
	const uint64_t product = (a * UINT64_C(0x9e3779b97f4a7c15) + b + 1) * UINT64_C(0xbf58476d1ce4e5b9);
	return product ^ product >> 29;
}

static uint64_t digest_tags(struct str json)
{
	struct json_reader r;
	uint64_t sum = 0;
	if (json.len <= strlen("{}"))
		return sum;
	json_reader_init(&r, json, 0);
	(void)json_next(&r);
	while (json_next(&r) == JSON_KEY) {
		const uint64_t key = fsm_hash(r.token);
		(void)json_next(&r);
		sum += mix(key, fsm_hash(r.token));
	}
	return sum;
}

/* A worker's late heartbeat or failed shard is no event. Those come with high load, which a round would then chase. */
static uint64_t digest_members(const struct cluster_view *v)
{
	const struct fsm_members *members = v->members;
	uint64_t digest = 0;
	for (const struct fsm_member *m = members->rows; m < members->rows + members->count; m++) {
		const bool is_open = v->scope ? m->offers : m->placeable;
		const unsigned state = m->alive + 2u * m->draining + 4u * m->cordoned + 8u * is_open;
		digest = mix(mix(digest, fsm_hash(m->id)), state + 16u * fsm_in_maintenance(m));
		digest = mix(mix(digest, digest_tags(m->tags)), digest_tags(m->labels));
	}
	return digest;
}

static LUA_JUMPS uint64_t digest_value(lua_State *L, const struct cluster_view *v, int at, int depth)
{
	uint64_t sum = 0;
	struct str text;
	at = lua_absindex(L, at);
	switch (lua_type(L, at)) {
	case LUA_TSTRING:
		text.p = lua_tolstring(L, at, &text.len);
		view_charge(v, L, text.len / 64);
		return fsm_hash(text);
	case LUA_TNUMBER:
		return fsm_hash((struct str){ (const char *)&(double){ lua_tonumber(L, at) }, sizeof(double) });
	case LUA_TTABLE:
		luaL_checkstack(L, LUA_MINSTACK, NULL);
		for (lua_pushnil(L); depth > 0 && lua_next(L, at); lua_pop(L, 1)) {
			view_charge(v, L, 1);
			sum += mix(digest_value(L, v, -2, 0), digest_value(L, v, -1, depth - 1));
		}
		return sum;
	default: return (uint64_t)lua_toboolean(L, at);
	}
}

/* A pause whose cause is not known yet does not count, because each broken tenant brings one. */
static lua_Integer score_standing(const struct cluster_view *v)
{
	lua_Integer score = 0;
	for (size_t i = 0; i < v->scope->workers.count; i++) {
		const struct view_worker *w = &v->scope->standing[i];
		const struct fsm_worker_history h = fsm_get_worker_history(v->txn, v->scope->rows[i].id);
		const bool is_held = w->is_delayed || h.verdict.blame != BLAME_NONE || (w->has_verdict && h.trial_ms);
		score += w->is_on_trial ? 2 : !is_held;
	}
	return score;
}

int view_round(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	struct view_round round;
	luaL_checktype(L, 2, LUA_TTABLE);
	luaL_checktype(L, 3, LUA_TTABLE);
	view_charge(v, L, VIEW_LOOKUP_WORK + v->members->count);
	uint64_t digest = mix(digest_members(v), digest_value(L, v, 3, DEPTH_MAX));
	cluster_view_push_params(L);
	digest = mix(digest, digest_value(L, v, -1, DEPTH_MAX));
	digest = mix(mix(digest, fsm_hash(v->rebalance_text)), fsm_hash(v->layout.text));
	digest = mix(digest, fsm_hash(v->placement.text));
	for (size_t i = 0; i < FSM_SETTING_COUNT; i++) {
		if (!v->scope || i != FSM_SETTING_MAX_MOVES) /* A scope derives its own. */
			digest = mix(digest, (uint64_t)v->settings[i]);
	}

	double started = 0;
	lua_pushboolean(L, view_get_round(v, &round));
	for (size_t i = 0; i < round.numbers.count; i++) {
		const struct view_round_number *n = &round.numbers.items[i];
		if (strcmp(n->name, VIEW_ROUND_STARTED) == 0) {
			started = n->value;
			continue;
		}
		lua_pushstring(L, n->name);
		lua_pushnumber(L, n->value);
		lua_rawset(L, 2);
	}
	lua_pushnumber(L, started);
	lua_pushinteger(L, (lua_Integer)(digest >> (64 - DIGEST_BITS)));
	lua_pushinteger(L, v->scope ? (lua_Integer)(v->scope->tenants >> (64 - DIGEST_BITS)) : 0);
	if (!v->scope)
		return 4;
	lua_pushinteger(L, (lua_Integer)v->scope->sibling_shards);
	lua_pushinteger(L, score_standing(v));
	return 6;
}
