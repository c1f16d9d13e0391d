/* veena.try: turn Lua arguments into a call of control/calls/, and its result into Lua tables. No rule lives here. */
#include <lauxlib.h>
#include <string.h>

#include "base/mem.h"
#include "control/calls/admission.h"
#include "control/calls/failover.h"
#include "control/calls/liveness.h"
#include "control/calls/place.h"
#include "control/calls/plan.h"
#include "control/calls/schema.h"
#include "sandbox/lua_value.h"
#include "trial/spec_internal.h"

struct trial {
	struct spec_cluster *cluster;
	struct spec_policy *policy;
	enum policy_kind kind;
	const struct sandbox_budget *budget;
	struct cluster_view view;
	struct arena *arena;
	struct sandbox_fault fault;
	const char *uncalled; /* why the controllers would not call the policy about this subject */
};

/* The stack of spec_try; what a branch needs beyond these it pushes above. */
enum { TRY_POLICY = 1, TRY_CLUSTER, TRY_ARGS, TRY_INTENTS, TRY_REFUSED, TRY_RESULT, TRY_TOP = TRY_RESULT };

static LUA_JUMPS void push_new_list(lua_State *L)
{
	lua_newtable(L);
	sandbox_mark_array(L, -1);
}

/* Puts the intent on top among the intents, or with a code among the refused. */
static LUA_JUMPS void sort_in(lua_State *L, const char *code)
{
	if (code) {
		lua_createtable(L, 0, 2);
		lua_insert(L, -2);
		lua_setfield(L, -2, "intent");
		lua_set_str(L, "code", str_of(code));
	}
	const int list = code ? TRY_REFUSED : TRY_INTENTS;
	lua_rawseti(L, list, (lua_Integer)lua_rawlen(L, list) + 1);
}

static LUA_JUMPS void set_text(lua_State *L, int table, const char *name, struct str text)
{
	table = lua_absindex(L, table);
	if (text.len == 0)
		return;
	lua_push_str(L, text);
	lua_setfield(L, table, name);
}

static LUA_JUMPS void push_intent(lua_State *L, struct str topic, int64_t partition, struct str reason)
{
	lua_createtable(L, 0, 5);
	lua_set_str(L, "topic", topic);
	lua_set_integer(L, "partition", partition);
	set_text(L, -1, "reason", reason);
}

/* The value at `index` as JSON; p NULL for nil. */
static LUA_JUMPS struct str to_json(lua_State *L, struct trial *t, int index)
{
	struct buf *json = &t->cluster->json;
	if (lua_isnil(L, index))
		return (struct str){ 0 };
	buf_clear(json);
	lua_write_json(L, lua_absindex(L, index), &(struct json_writer){ .out = json });
	return arena_str(t->arena, (struct str){ (const char *)json->data, json->len });
}

static LUA_JUMPS struct str get_text(lua_State *L, struct trial *t, int table, const char *name)
{
	lua_getfield(L, table, name);
	const struct str text = lua_copy_text(L, -1, t->arena, LUA_NAME_READ);
	lua_pop(L, 1);
	return text;
}

/* Raises the policy's fault, or else the store's error. */
static LUA_JUMPS void check_call(lua_State *L, struct trial *t, int rc)
{
	spec_end_call(L, t->policy);
	if (rc != 0)
		luaL_error(L, "the state could not be read");
}

/* A policy that is asked about nothing would fail at a line of its own. */
static LUA_JUMPS void check_given(lua_State *L, bool is_given, const char *name)
{
	if (!is_given)
		luaL_error(L, "try: `%s` is missing, as in veena.try(p, c, { %s = ... })", name, name);
}

/* ---- place ---- */

/* The list on top as the core has it. */
static LUA_JUMPS void read_partitions(lua_State *L, struct arena *a, struct place_request *q)
{
	q->count = lua_rawlen(L, -1);
	uint32_t *partitions = arena_alloc(a, (q->count + 1) * sizeof(*partitions));
	for (size_t i = 0; i < q->count; i++) {
		lua_rawgeti(L, -1, (lua_Integer)i + 1);
		const lua_Integer p = lua_isinteger(L, -1) ? lua_tointeger(L, -1) : -1;
		if (p < 0 || p > UINT32_MAX)
			luaL_error(L, "partitions: %s is not a valid partition number", luaL_tolstring(L, -1, NULL));
		partitions[i] = (uint32_t)p;
		lua_pop(L, 1);
	}
	q->partitions = partitions;
}

static LUA_JUMPS void list_unplaced(lua_State *L, struct trial *t, struct str topic, struct place_request *q)
{
	struct fsm_topic stored;
	if (fsm_get_topic(t->view.txn, topic, &stored) != 0)
		luaL_error(L, "the cluster has no topic '%s'; specify partitions", topic.p);
	uint32_t *partitions = arena_alloc(t->arena, (stored.partition_count + 1) * sizeof(*partitions));
	q->count = place_list_unplaced(t->view.txn, &stored, partitions);
	q->partitions = partitions;
}

static LUA_JUMPS void report_placements(lua_State *L, struct str topic, const struct place_request *q,
                                        const struct place_result *r)
{
	const struct allowed_target *refusal = r->refusals;
	lua_newtable(L); /* the reasons by partition */
	for (size_t i = 0; i < q->count; i++) {
		if (!r->summary.p && r->reasons[i].len > 0) {
			lua_push_str(L, r->reasons[i]);
			lua_rawseti(L, -2, q->partitions[i]);
		}
		for (; refusal < r->refusals + r->refused && refusal->choice.partition == q->partitions[i]; refusal++) {
			push_intent(L, topic, q->partitions[i], r->reasons[i]);
			lua_set_str(L, "to", refusal->choice.member);
			sort_in(L, refusal->refused);
		}
		if (r->owners[i].count == 0)
			continue;
		push_intent(L, topic, q->partitions[i], r->reasons[i]);
		lua_set_str(L, "to", r->owners[i].items[0]);
		if (q->replicas > 1) {
			lua_newtable(L);
			for (size_t k = 0; k < r->owners[i].count; k++) {
				lua_push_str(L, r->owners[i].items[k]);
				lua_rawseti(L, -2, (lua_Integer)k + 1);
			}
			lua_setfield(L, -2, "replicas");
		}
		sort_in(L, NULL);
	}
	if (r->summary.p)
		set_text(L, TRY_RESULT, "reason", r->summary);
	else
		lua_setfield(L, TRY_RESULT, "reason");
}

static LUA_JUMPS void try_place(lua_State *L, struct trial *t)
{
	const int record = TRY_TOP + 1;
	struct place_result result;
	lua_getfield(L, TRY_ARGS, "topic");
	spec_name_to_topic(L, TRY_CLUSTER, record);
	check_given(L, lua_istable(L, record), "topic");
	const struct str topic = get_text(L, t, record, "name");
	check_given(L, topic.len > 0, "topic");
	lua_getfield(L, record, "replicas");
	struct place_request q = { .replicas = (uint32_t)luaL_optinteger(L, -1, 1) };
	q.topic_json = to_json(L, t, record);
	if (lua_getfield(L, TRY_ARGS, "partitions") == LUA_TNIL)
		list_unplaced(L, t, topic, &q);
	else
		read_partitions(L, t->arena, &q);
	spec_use_placement(L, TRY_POLICY, &t->view);
	check_call(L, t, place_call(t->policy->set, t->budget, &t->view, &q, t->arena, &result, &t->fault));
	report_placements(L, topic, &q, &result);
}

/* ---- plan ---- */

static LUA_JUMPS void try_plan(lua_State *L, struct trial *t)
{
	struct plan_result plan;
	lua_getfield(L, TRY_ARGS, "ignores_rules");
	t->view.ignores_rules = lua_toboolean(L, -1);
	lua_getfield(L, TRY_ARGS, "placement");
	spec_use_placement(L, lua_gettop(L), &t->view);
	struct spec_policy *placement = lua_touserdata(L, -1);
	check_call(L, t, plan_call(t->policy->set, t->budget, &t->view, t->arena, &plan, &t->fault));
	if (t->view.placement.chunk) {
		plan_check_allowed(placement->set, t->budget, &t->view, t->arena, &plan);
		spec_end_call(L, placement);
	}
	set_text(L, TRY_RESULT, "reason", plan.reason);
	lua_pushvalue(L, TRY_RESULT);
	view_set_outcome_fields(L, &plan.outcome);
	lua_pop(L, 1);
	for (const struct plan_intent *in = plan.items; in < plan.items + plan.count; in++) {
		push_intent(L, in->topic, in->partition, in->reason);
		if (in->abort)
			lua_set_bool(L, "abort", true);
		set_text(L, -1, "to", in->to);
		set_text(L, -1, "from", in->from);
		set_text(L, -1, "leader", in->leader);
		/* Released specs compare whole intents. */
		lua_set_unlisted_str(L, "cause", move_cause_name(in->cause));
		sort_in(L, in->refused);
	}
}

/* ---- liveness, finished ---- */

/* Leaves the member's record on top of the stack. */
static LUA_JUMPS struct verdict read_member(lua_State *L, struct trial *t)
{
	const int record = TRY_TOP + 1;
	struct verdict v = { 0 };
	if (lua_getfield(L, TRY_ARGS, "member") == LUA_TSTRING) {
		v.member = get_text(L, t, TRY_ARGS, "member");
		cluster_view_push_member(L, &t->view, v.member);
		if (lua_isnil(L, -1))
			luaL_error(L, "the cluster has no member '%s'", v.member.p);
	} else {
		check_given(L, lua_istable(L, record), "member");
		v.member = get_text(L, t, record, "id");
		check_given(L, v.member.len > 0, "member");
		v.record = to_json(L, t, record);
	}
	return v;
}

static LUA_JUMPS void push_member_intent(lua_State *L, struct str member, struct str reason)
{
	lua_createtable(L, 0, 4);
	lua_set_str(L, "member", member);
	set_text(L, -1, "reason", reason);
}

static LUA_JUMPS void try_finished(lua_State *L, struct trial *t)
{
	struct verdict v = read_member(L, t);
	lua_getfield(L, -1, "draining");
	if (!lua_toboolean(L, -1))
		t->uncalled = arena_printf(t->arena, STR_FMT " is not draining", STR_ARG(v.member));
	check_call(L, t, verdict_call_drain(t->policy->set, t->budget, &t->view, t->arena, &v, 1, &t->fault));
	set_text(L, TRY_RESULT, "reason", v.reason);
	if (!v.yes && !v.refused)
		return;
	push_member_intent(L, v.member, v.reason);
	lua_set_bool(L, "remove", true);
	sort_in(L, v.refused);
}

static LUA_JUMPS void sort_in_with_rule(lua_State *L, const char *code, const char *rule)
{
	sort_in(L, code);
	if (!code)
		return;
	lua_rawgeti(L, TRY_REFUSED, (lua_Integer)lua_rawlen(L, TRY_REFUSED));
	lua_set_str(L, "rule", str_of(rule));
	lua_pop(L, 1);
}

static LUA_JUMPS void report_review(lua_State *L, const struct review *r)
{
	set_text(L, TRY_RESULT, "reason", r->dead.reason);
	if (r->dead.yes || r->dead.refused) {
		push_member_intent(L, r->dead.member, r->dead.reason);
		lua_set_bool(L, "dead", true);
		set_text(L, -1, "rule", r->rule);
		sort_in_with_rule(L, r->dead.refused, r->dead.refusal);
	}
	set_text(L, TRY_RESULT, "reason", r->removal.reason);
	if (r->removal.yes || r->removal.refused) {
		push_member_intent(L, r->removal.member, r->removal.reason);
		lua_set_bool(L, "remove", true);
		set_text(L, -1, "rule", r->rule);
		sort_in_with_rule(L, r->removal.refused, r->removal.refusal);
	}
	for (enum measure_kind kind = 0; kind < MEASURE_COUNT; kind++) {
		const struct liveness_measure *m = &r->measures[kind];
		if (!m->is_intent)
			continue;
		push_member_intent(L, r->dead.member, m->request.reason);
		set_text(L, -1, "rule", m->request.rule);
		if (kind == MEASURE_SET_ASIDE && m->request.floor != SET_ASIDE_FLOOR_DEFAULT)
			lua_set_integer(L, "floor", m->request.floor);
		lua_set_str(L, "measure", str_of(fsm_measure_names[kind]));
		lua_pushnumber(L, m->request.for_s < MEASURE_MAX_S ? m->request.for_s : MEASURE_MAX_S);
		lua_setfield(L, -2, "for_s");
		sort_in_with_rule(L, m->refused, m->refusal);
	}
	for (size_t i = 0; i < r->evidence.move_count; i++) {
		const struct stalled_move *s = &r->evidence.moves[i];
		if (!s->aborts)
			continue;
		push_intent(L, s->move.topic, s->move.partition, s->reason);
		lua_set_str(L, "member", r->dead.member);
		lua_set_bool(L, "abort", true);
		set_text(L, -1, "rule", r->abort_rule);
		sort_in(L, NULL);
	}
}

/* The member's record is on top. It is taken at its word, even if the cluster has no such member. */
static LUA_JUMPS struct review begin_review(lua_State *L, struct trial *t, const struct evidence_sources *sources,
                                            struct verdict subject)
{
	const struct fsm_member *m = fsm_members_find_any(t->view.members, subject.member);
	struct fsm_member *stranger = arena_zalloc(t->arena, sizeof(*stranger));
	stranger->id = subject.member;
	stranger->alive = true;
	struct review r = { .dead = subject, .evidence = evidence_of(&t->view, sources, m ? m : stranger) };
	lua_getfield(L, -1, "silent_s");
	r.evidence.silent_s = lua_tonumber(L, -1);
	return r;
}

static LUA_JUMPS void select_member(lua_State *L, struct trial *t, struct reviews *all)
{
	const struct verdict subject = read_member(L, t);
	const struct evidence_sources sources = evidence_read_sources(&t->view, t->arena);
	all->items = arena_zalloc(t->arena, sizeof(*all->items));
	all->items[0] = begin_review(L, t, &sources, subject);
	all->count = 1;
	all->is_trial = true;
	t->uncalled = spec_explain_review(all);
}

/* The same for each id in the list on top, so that the policy is loaded once for all of them. */
static LUA_JUMPS void select_members(lua_State *L, struct trial *t, struct reviews *all)
{
	const int list = lua_gettop(L);
	const struct evidence_sources sources = evidence_read_sources(&t->view, t->arena);
	all->count = lua_rawlen(L, list);
	all->items = arena_zalloc(t->arena, (all->count + 1) * sizeof(*all->items));
	all->is_trial = true;
	for (size_t i = 0; i < all->count; i++) {
		lua_rawgeti(L, list, (lua_Integer)i + 1);
		const struct verdict subject = { .member = lua_copy_text(L, -1, t->arena, LUA_NAME_READ) };
		cluster_view_push_member(L, &t->view, subject.member);
		if (lua_isnil(L, -1))
			luaL_error(L, "the cluster has no member '%s'", luaL_tolstring(L, list + 1, NULL));
		all->items[i] = begin_review(L, t, &sources, subject);
		lua_settop(L, list);
	}
}

static LUA_JUMPS void try_review(lua_State *L, struct trial *t)
{
	struct reviews all = { &t->view, t->arena, .parts = REVIEW_MEMBERS | REVIEW_MOVES | REVIEW_DEAD };
	lua_getfield(L, TRY_ARGS, "suspects");
	const bool as_leader = lua_toboolean(L, -1);
	if (as_leader) {
		liveness_select(&all);
	} else if (lua_getfield(L, TRY_ARGS, "members") == LUA_TTABLE) {
		select_members(L, t, &all);
	} else {
		lua_settop(L, TRY_TOP);
		select_member(L, t, &all);
	}
	check_call(L, t, liveness_call(t->policy->set, t->budget, &all, &t->fault));
	lua_newtable(L);
	for (const struct review *r = all.items; r < all.items + all.count; r++) {
		report_review(L, r);
		lua_push_str(L, r->dead.member);
		lua_push_str(L, r->dead.reason);
		lua_rawset(L, -3);
	}
	lua_setfield(L, TRY_RESULT, "reasons");
}

/* ---- elect ---- */

/* Reads "orders/3". False: it is not replicated, so the record is pushed instead. */
static LUA_JUMPS bool load_partition(lua_State *L, struct trial *t, struct str name, struct fsm_partition *out)
{
	const char *slash = name.len ? memrchr(name.p, '/', name.len) : NULL;
	uint64_t p = 0;
	if (!slash || !u64_parse((struct str){ slash + 1, name.len - (size_t)(slash + 1 - name.p) }, &p) ||
	    p > UINT32_MAX)
		luaL_error(L, "try: invalid assignment '%s'; expected TOPIC/PARTITION", name.p);
	const struct str topic = { name.p, (size_t)(slash - name.p) };
	if (view_get_partition(&t->view, topic, (uint32_t)p, out) == 0)
		return true;
	cluster_view_push_assignment(L, &t->view, topic, (uint32_t)p);
	if (lua_isnil(L, -1))
		luaL_error(L, "the cluster has no assignment '%s'", name.p);
	return false;
}

/* A record on top of the stack is taken at its word. */
static LUA_JUMPS void read_partition(lua_State *L, struct trial *t, struct failover_choice *out)
{
	const int record = lua_gettop(L);
	check_given(L, lua_istable(L, record), "assignment");
	spec_copy_table(L);
	lua_replace(L, record);
	spec_match_leader(L, record, false);
	lua_getfield(L, record, "partition");
	out->partition = (struct fsm_partition){
		.at = { .topic = get_text(L, t, record, "topic"), .partition = lua_tointeger(L, record + 1) },
		.leader = get_text(L, t, record, "owner_id"),
	};
	spec_read_replicas(L, t->cluster, record, false, &out->partition.set);
	out->record = to_json(L, t, record);
}

static LUA_JUMPS void push_election(lua_State *L, const struct cmd_leader_elect *e)
{
	push_intent(L, e->at.topic, e->at.partition, e->reason);
	lua_set_str(L, "leader", e->leader);
}

/* A described fault is only in the assignment's record, where the controllers do not look. */
static LUA_JUMPS bool has_fault(lua_State *L, struct trial *t, const struct fsm_partition *p)
{
	const int top = lua_gettop(L);
	if (lua_getfield(L, TRY_ARGS, "assignment") == LUA_TSTRING)
		cluster_view_push_assignment(L, &t->view, p->at.topic, (uint32_t)p->at.partition);
	const bool found = lua_getfield(L, -1, "fault") != LUA_TNIL;
	lua_settop(L, top);
	return found;
}

/* Leaves the election that removes the leader on top, if there is one. */
static LUA_JUMPS bool report_choice(lua_State *L, const struct failover_choice *c)
{
	set_text(L, TRY_RESULT, "reason", c->election.reason);
	if (c->election.leader.len > 0) {
		push_election(L, &c->election);
		sort_in(L, c->refused);
	}
	if (!c->goes_offline || c->partition.set.count == 0)
		return false;
	const struct cmd_leader_elect offline = failover_offline(&c->partition);
	push_election(L, &offline);
	return true;
}

/* Elects leaders for the list on top in one run, as the controller does: each choice sees those before it. */
static LUA_JUMPS void try_elect_batch(lua_State *L, struct trial *t)
{
	const int list = lua_gettop(L);
	const struct fsm_members *members = t->view.members;
	struct failover_batch batch = { .view = &t->view, .arena = t->arena, .count = lua_rawlen(L, list) };
	batch.items = arena_zalloc(t->arena, (batch.count + 1) * sizeof(*batch.items));
	batch.leads = arena_zalloc(t->arena, (members->count + 1) * sizeof(*batch.leads));
	for (size_t i = 0; i < members->count; i++)
		batch.leads[i].member = members->rows[i].id;
	t->view.pending = batch.leads;
	t->view.pending_count = members->count;
	for (size_t i = 0; i < batch.count; i++) {
		lua_rawgeti(L, list, (lua_Integer)i + 1);
		const struct str name = arena_str(t->arena, str_of(luaL_checkstring(L, -1)));
		if (!load_partition(L, t, name, &batch.items[i].partition))
			luaL_error(L, "try: %s is not replicated", name.p);
		lua_settop(L, list);
	}
	lua_getfield(L, TRY_ARGS, "placement");
	if (!lua_isnil(L, -1))
		spec_use_placement(L, lua_gettop(L), &t->view);
	check_call(L, t, failover_call(t->policy->set, t->budget, &batch, &t->fault));
	for (size_t i = 0; i < batch.count; i++) {
		const struct failover_choice *c = &batch.items[i];
		if (!report_choice(L, c))
			continue;
		if (c->election.leader.len > 0 && !c->refused)
			lua_pop(L, 1);
		else
			sort_in(L, NULL);
	}
}

static LUA_JUMPS void try_elect(lua_State *L, struct trial *t)
{
	if (lua_getfield(L, TRY_ARGS, "assignments") == LUA_TTABLE) {
		try_elect_batch(L, t);
		return;
	}
	lua_pop(L, 1);
	struct failover_choice c = { 0 };
	struct failover_batch batch = { .view = &t->view, .arena = t->arena, .items = &c, .count = 1 };
	if (lua_getfield(L, TRY_ARGS, "assignment") != LUA_TSTRING ||
	    !load_partition(L, t, str_of(lua_tostring(L, -1)), &c.partition))
		read_partition(L, t, &c);
	if (!has_fault(L, t, &c.partition))
		t->uncalled = spec_explain_election(&t->view, t->arena, &c.partition);
	if (lua_getfield(L, TRY_ARGS, "placement") != LUA_TNIL)
		spec_use_placement(L, lua_gettop(L), &t->view);
	check_call(L, t, failover_call(t->policy->set, t->budget, &batch, &t->fault));
	if (report_choice(L, &c))
		lua_setfield(L, TRY_RESULT, "offline");
}

/* ---- compatible, admit ---- */

static LUA_JUMPS void report_request(lua_State *L, const char *refusal, struct str reason)
{
	set_text(L, TRY_RESULT, "reason", reason);
	if (!refusal)
		return;
	lua_createtable(L, 0, 1);
	set_text(L, -1, "reason", reason);
	sort_in(L, refusal);
}

static LUA_JUMPS void try_compatible(lua_State *L, struct trial *t)
{
	struct compat_result r;
	lua_getfield(L, TRY_ARGS, "topic");
	lua_getfield(L, TRY_ARGS, "old");
	check_given(L, lua_getfield(L, TRY_ARGS, "new") != LUA_TNIL, "new");
	const struct compat_request q = { to_json(L, t, TRY_TOP + 1), to_json(L, t, TRY_TOP + 2),
		                          to_json(L, t, TRY_TOP + 3) };
	check_call(L, t, compat_call(t->policy->set, t->budget, &q, t->arena, &r, &t->fault));
	report_request(L, r.compatible ? NULL : COMPAT_REFUSAL, str_of(r.reason));
}

static LUA_JUMPS void try_admit(lua_State *L, struct trial *t)
{
	struct admission_result r;
	spec_push_function(L, "veena.spec.requests", "complete");
	lua_pushvalue(L, TRY_CLUSTER);
	check_given(L, lua_getfield(L, TRY_ARGS, "request") == LUA_TTABLE, "request");
	lua_call(L, 2, 1);
	check_call(L, t,
	           admission_call(t->policy->set, t->budget, &t->view, to_json(L, t, -1), t->arena, &r, &t->fault));
	report_request(L, r.admitted ? NULL : ADMISSION_REFUSAL, r.reason);
}

/* ---- goals ---- */

/* A layout decides nothing by itself, so another policy runs under it. That call's result replaces this one's. */
static LUA_JUMPS void try_goals(lua_State *L, struct trial *t)
{
	(void)t;
	spec_push_function(L, "veena.spec.layout", "try");
	for (int i = TRY_POLICY; i <= TRY_ARGS; i++)
		lua_pushvalue(L, i);
	lua_call(L, TRY_ARGS, 1);
}

/* ---- the whole ---- */

static LUA_JUMPS void (*const trials[])(lua_State *L, struct trial *t) = {
	[POLICY_PLACEMENT] = try_place, [POLICY_REBALANCE] = try_plan, [POLICY_LIVENESS] = try_review,
	[POLICY_DRAIN] = try_finished,  [POLICY_FAILOVER] = try_elect, [POLICY_SCHEMA] = try_compatible,
	[POLICY_ADMISSION] = try_admit, [POLICY_LAYOUT] = try_goals,
};
static_assert(ARRAY_LEN(trials) == POLICY_KIND_COUNT, "every policy kind needs a trial function");

/* The kind that the arguments name, else the first whose function the policy has; POLICY_KIND_COUNT if none fits. */
static LUA_JUMPS enum policy_kind choose(lua_State *L)
{
	enum policy_kind kind = POLICY_KIND_COUNT;
	if (lua_getfield(L, TRY_ARGS, "kind") == LUA_TSTRING && !policy_kind_find(str_of(lua_tostring(L, -1)), &kind))
		luaL_error(L, "unknown policy kind '%s'", lua_tostring(L, -1));
	lua_pop(L, 1);
	for (enum policy_kind k = 0; k < POLICY_KIND_COUNT; k++) {
		if ((kind == POLICY_KIND_COUNT || kind == k) &&
		    spec_policy_has(L, TRY_POLICY, policy_kinds[k].function))
			return k;
	}
	return POLICY_KIND_COUNT;
}

void spec_push_lines(lua_State *L, struct str text)
{
	const char *p = text.len ? text.p : "", *end = p + text.len;
	push_new_list(L);
	for (lua_Integer i = 1; p < end; i++) {
		const char *nl = memchr(p, '\n', (size_t)(end - p));
		lua_pushlstring(L, p, (size_t)((nl ? nl : end) - p));
		lua_rawseti(L, -2, i);
		p = nl ? nl + 1 : end;
	}
}

int spec_try(lua_State *L)
{
	static const char *const fields[] = { "topic",       "partitions", "member",  "assignment",  "old",
		                              "new",         "placement",  "kind",    "request",     "layout",
		                              "rebalance",   "suspects",   "members", "assignments", "ignores_rules",
		                              "precompiled", NULL };
	lua_settop(L, TRY_ARGS);
	if (lua_isnil(L, TRY_ARGS)) {
		lua_newtable(L);
		lua_replace(L, TRY_ARGS);
	}
	struct spec_policy *p = luaL_checkudata(L, TRY_POLICY, SPEC_POLICY_TYPE);
	struct spec_cluster *c = spec_check_cluster(L, TRY_CLUSTER);
	luaL_checktype(L, TRY_ARGS, LUA_TTABLE);
	spec_check_fields(L, TRY_ARGS, "try", fields);
	spec_check_deadline(L);
	buf_clear(c->view.log);
	push_new_list(L);
	push_new_list(L);
	lua_createtable(L, 0, 8);
	const enum policy_kind kind = choose(L);
	if (kind == POLICY_KIND_COUNT)
		return luaL_error(L, "%s defines no policy function", p->chunk);
	arena_reset(&c->step);
	p->trial.instructions = p->trial.bytes = 0;
	struct trial t = { c, p, kind, spec_budget(kind), c->view, &c->step, { 0 }, NULL };
	lua_getfield(L, TRY_ARGS, "layout");
	spec_use_layout(L, lua_gettop(L), &t.view);
	lua_getfield(L, TRY_ARGS, "rebalance");
	spec_use_rebalance(L, lua_gettop(L), &t.view);
	lua_getfield(L, TRY_ARGS, "precompiled");
	p->trial.is_precompiled = lua_toboolean(L, -1);
	lua_pop(L, 3);
	trials[kind](L, &t);
	if (kind == POLICY_LAYOUT)
		return 1;
	lua_settop(L, TRY_RESULT);
	lua_pushvalue(L, TRY_INTENTS);
	lua_setfield(L, -2, "intents");
	lua_pushvalue(L, TRY_REFUSED);
	lua_setfield(L, -2, "refused");
	spec_set_warnings(L, p);
	spec_push_lines(L, (struct str){ (const char *)c->view.log->data, c->view.log->len });
	lua_setfield(L, -2, "logs");
	lua_set_integer(L, "instructions", (int64_t)p->trial.instructions);
	lua_set_integer(L, "bytes", (int64_t)p->trial.bytes);
	spec_note_uncalled(L, &t.view, t.arena, kind, t.uncalled);
	return 1;
}
