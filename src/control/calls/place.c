#include "control/calls/place.h"

#include <lauxlib.h>
#include <stdio.h>
#include <string.h>

#include "fsm/fsm.h"
#include "fsm/partitions/assignments.h"
#include "fsm/recovery/recovery.h"
#include "sandbox/lua_value.h"

struct place_run {
	struct cluster_view *view;
	const struct place_request *q;
	struct arena *arena;
	struct place_result *out;
};

const struct place_refusal *place_refusal(const struct fsm_members *members, struct str id)
{
	static const struct place_refusal unknown = { "member_not_found", "is not a member" };
	static const struct place_refusal dead = { "target_not_alive", "is not alive" };
	static const struct place_refusal draining = { "target_draining", "is draining" };
	static const struct place_refusal cordoned = { "target_not_placeable", "is not placeable" };
	switch (fsm_members_receiver(members, id)) {
	case 0: return NULL;
	case FSM_MEMBER_NOT_FOUND: return &unknown;
	case FSM_TARGET_NOT_ALIVE: return &dead;
	case FSM_TARGET_DRAINING: return &draining;
	default: return &cordoned;
	}
}

/* Ids in byte order, a NUL behind each. */
bool place_receivers_grew(struct buf *seen, const struct fsm_members *m)
{
	struct buf now = { 0 };
	const char *old = buf_cstr(seen);
	const char *end = old + seen->len;
	bool grew = false;
	for (size_t i = 0; i < m->count; i++) {
		const struct str id = m->rows[i].id;
		if (place_refusal(m, id))
			continue;
		while (old < end && str_cmp(str_of(old), id) < 0)
			old += strlen(old) + 1;
		grew = grew || old == end || !str_is(id, old);
		buf_put(&now, id.p, id.len);
		buf_putc(&now, '\0');
	}
	buf_fini(seen);
	*seen = now;
	return grew;
}

size_t place_list_unplaced(struct store_txn *txn, const struct fsm_topic *t, uint32_t *out)
{
	size_t n = 0;
	for (uint32_t i = 0; i < t->partition_count && !t->stopped; i++) {
		struct fsm_owner o;
		fsm_topic_owner(t, i, &o);
		if (o.owner.len == 0 && !o.leaderless && !fsm_partition_is_held(txn, t->name, i))
			out[n++] = i;
	}
	return n;
}

static LUA_JUMPS void push_partitions(lua_State *L, const struct place_request *q)
{
	lua_createtable(L, (int)q->count, 0);
	for (size_t i = 0; i < q->count; i++) {
		lua_pushinteger(L, q->partitions[i]);
		lua_rawseti(L, -2, (lua_Integer)i + 1);
	}
	sandbox_mark_array(L, -1);
}

static bool was_asked(const struct place_request *q, lua_Integer p)
{
	if ((lua_Unsigned)p < q->count && q->partitions[p] == p) /* a new topic */
		return true;
	for (size_t i = 0; i < q->count; i++) {
		if ((lua_Integer)q->partitions[i] == p)
			return true;
	}
	return false;
}

/* Every key must be a partition that was asked for: a table indexed from 1 by mistake is told so, not half obeyed. */
static LUA_JUMPS void check_keys(lua_State *L, int index, const struct place_request *q)
{
	for (lua_pushnil(L); lua_next(L, index); lua_pop(L, 1)) {
		if (!lua_isinteger(L, -2) || !was_asked(q, lua_tointeger(L, -2))) {
			lua_pushvalue(L, -2);
			luaL_error(L,
			           "place: the result has the key %s, which is not a requested partition; partitions "
			           "start at 0",
			           luaL_tolstring(L, -1, NULL));
		}
	}
}

/* One reason for all partitions, or a table of reasons by partition. */
static LUA_JUMPS void read_reasons(lua_State *L, int index, const struct place_request *q, struct arena *a,
                                   struct place_result *out)
{
	struct str summary = lua_copy_text(L, index, a, POLICY_RESULT_REASON_MAX);
	if (!lua_istable(L, index))
		out->summary = summary;
	out->reasons = arena_alloc(a, (q->count + 1) * sizeof(*out->reasons));
	for (size_t i = 0; i < q->count; i++) {
		out->reasons[i] = summary;
		if (!lua_istable(L, index))
			continue;
		lua_rawgeti(L, index, q->partitions[i]);
		out->reasons[i] = lua_copy_text(L, -1, a, POLICY_RESULT_REASON_MAX);
		lua_pop(L, 1);
		if (q->partitions[i] == 0)
			summary = out->reasons[i];
	}
	snprintf(out->reason, sizeof(out->reason), "%s", summary.p);
}

static LUA_JUMPS struct str read_id(lua_State *L, int index, struct arena *a, uint32_t partition)
{
	if (lua_type(L, index) != LUA_TSTRING)
		luaL_error(L, "place: partition %d maps to a %s; expected a member id", (int)partition,
		           luaL_typename(L, index));
	return lua_copy_text(L, index, a, LUA_NAME_READ);
}

/* A member id, or a list of them, the leader first. */
static LUA_JUMPS struct str_list read_copies(lua_State *L, int index, struct arena *a, uint32_t partition)
{
	const bool is_list = lua_istable(L, index);
	const size_t n = is_list ? lua_rawlen(L, index) : 1;
	if (n == 0 || n > FSM_REPLICAS_MAX)
		luaL_error(L, "place: partition %d maps to %d members; expected 1 to %d", (int)partition, (int)n,
		           FSM_REPLICAS_MAX);
	struct str *ids = arena_alloc(a, n * sizeof(*ids));
	for (size_t i = 0; i < n; i++) {
		if (is_list)
			lua_rawgeti(L, index, (lua_Integer)i + 1);
		else
			lua_pushvalue(L, index);
		ids[i] = read_id(L, -1, a, partition);
		lua_pop(L, 1);
	}
	return (struct str_list){ ids, n };
}

static LUA_JUMPS void place_read(lua_State *L, int index, const struct place_request *q, struct arena *a,
                                 struct place_result *out)
{
	if (!lua_istable(L, index))
		luaL_error(L, "place: returned a %s; expected a table of partition = member id",
		           luaL_typename(L, index));
	check_keys(L, index, q);
	*out = (struct place_result){ .owners = arena_zalloc(a, (q->count + 1) * sizeof(*out->owners)) };
	read_reasons(L, index + 1, q, a, out);
	for (size_t i = 0; i < q->count; i++) {
		lua_rawgeti(L, index, q->partitions[i]);
		if (lua_toboolean(L, -1))
			out->owners[i] = read_copies(L, lua_gettop(L), a, q->partitions[i]);
		lua_pop(L, 1);
	}
}

/* Keys of the registry, under which the set-up leaves its results. */
static const char function_key, cluster_key;

/* Does what is the same for every topic. The built-in policy is known to begin by reading the layout with unchanged
 * parameters, so the engine can do that here too. */
static LUA_JUMPS int set_up_place(lua_State *L)
{
	const struct place_run *run = lua_touserdata(L, 1);
	policy_push_function(L, "place");
	lua_rawsetp(L, LUA_REGISTRYINDEX, &function_key);
	cluster_view_push(L, run->view);
	lua_rawsetp(L, LUA_REGISTRYINDEX, &cluster_key);
	if (!policy_runs_shipped(L))
		return 0;
	sandbox_push_module(L, "engine.read.goals");
	lua_getfield(L, -1, "prepare_placement");
	lua_rawgetp(L, LUA_REGISTRYINDEX, &cluster_key);
	cluster_view_push_params(L);
	lua_call(L, 2, 0);
	return 0;
}

static LUA_JUMPS int run_place(lua_State *L)
{
	const struct place_run *run = lua_touserdata(L, 1);
	lua_rawgetp(L, LUA_REGISTRYINDEX, &function_key);
	lua_rawgetp(L, LUA_REGISTRYINDEX, &cluster_key);
	lua_push_json(L, run->q->topic_json);
	cluster_view_offer_topic(L);
	push_partitions(L, run->q);
	lua_call(L, 3, 2);
	sandbox_check_results(L, 2);
	place_read(L, lua_gettop(L) - 1, run->q, run->arena, run->out);
	return 0;
}

static const struct place_refusal *replica_refusal(const struct fsm_members *members, const struct place_request *q,
                                                   const struct str *ids, size_t at)
{
	static const struct place_refusal again = { "refused_before", "was rejected in the previous attempt" };
	static const struct place_refusal twice = { "already_owner", "is listed twice" };
	static const struct place_refusal more = { "not_replicated", "exceeds the topic's replica count" };
	const struct place_refusal *why =
	    fsm_members_replica_receiver(members, ids[at]) ? place_refusal(members, ids[at]) : NULL;
	if (!why && str_is_among(ids[at], q->avoid, q->avoid_count))
		why = &again;
	if (!why && str_is_among(ids[at], ids, at))
		why = &twice;
	return why || at < q->replicas ? why : &more;
}

static struct allowed_batch place_list_targets(struct cluster_view *view, const struct place_request *q,
                                               struct arena *a, const struct place_result *r)
{
	struct allowed_batch b = { .view = view, .arena = a, .topic_json = q->topic_json };
	const enum view_choice_role first = q->replicas > 1 ? VIEW_CHOICE_LEADER : VIEW_CHOICE_OWNER;
	for (size_t i = 0; i < q->count; i++)
		b.count += r->owners[i].count;
	struct allowed_target *t = b.items = arena_zalloc(a, (b.count + 1) * sizeof(*t));
	for (size_t i = 0; i < q->count; i++) {
		for (size_t k = 0; k < r->owners[i].count; k++, t++) {
			const struct place_refusal *why = replica_refusal(view->members, q, r->owners[i].items, k);
			t->choice.partition = q->partitions[i];
			t->choice.member = r->owners[i].items[k];
			t->choice.role = k > 0 ? VIEW_CHOICE_FOLLOWER : first;
			t->refused = why ? why->code : NULL;
			if (why)
				t->reason = str_of(arena_printf(a, "%.64s %s", t->choice.member.p, why->text));
		}
	}
	return b;
}

/* A refused replica is left out and added later. If the leader is refused, the whole partition waits. */
static void place_drop_refused(const struct place_request *q, const struct allowed_batch *b, struct place_result *r)
{
	const struct allowed_target *t = b->items;
	r->refusals = arena_alloc(b->arena, (b->count + 1) * sizeof(*r->refusals));
	for (size_t i = 0; i < q->count; i++) {
		const bool has_leader = r->owners[i].count > 0 && !t->refused;
		struct str *kept = arena_alloc(b->arena, (r->owners[i].count + 1) * sizeof(*kept));
		size_t n = 0;
		for (size_t k = 0; k < r->owners[i].count; k++, t++) {
			if (t->refused) {
				r->refusals[r->refused++] = *t;
				snprintf(r->reason, sizeof(r->reason), "partition %u: %.230s", q->partitions[i],
				         t->reason.p);
			} else if (has_leader) {
				kept[n++] = t->choice.member;
			}
		}
		r->owners[i] = (struct str_list){ kept, n };
		r->placed += has_leader;
	}
}

int place_call(struct policy_set *ps, const struct sandbox_budget *budget, struct cluster_view *view,
               const struct place_request *q, struct arena *a, struct place_result *out, struct sandbox_fault *fault)
{
	struct place_run run = { .view = view, .q = q, .arena = a, .out = out };
	const struct policy_call call = { POLICY_PLACEMENT, budget,      run_place,
		                          run.view,         .arg = &run, .set_up = set_up_place };
	const int rc = policy_run(ps, &call, fault);
	if (rc != 0)
		return rc;
	struct allowed_batch b = place_list_targets(view, q, a, out);
	out->over_budget = allowed_check(ps, budget, &b) == SANDBOX_FAULT_BUDGET;
	place_drop_refused(q, &b, out);
	return 0;
}
