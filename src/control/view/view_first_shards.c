#include "control/view/view_first_shards.h"

#include <lauxlib.h>

#include "control/view/view_internal.h"
#include "fsm/workers/failures.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/warmups.h"
#include "fsm/workers/workers.h"

#define SHARD_WORK 2    /* of looking at one shard's run */
#define OFFERS_MAX 8192 /* A larger scope offers a sample of each topic, to fit the sandbox's memory. */
#define UNFIT_MAX 256   /* More shards than this fail to run only in an outage, or while a wave of moves starts. */

/* How much the start of a shard shows about a new worker, from the best. */
enum rank { RANK_NONE, RANK_HEALTHY, RANK_RECOVERED, RANK_OFFLINE };

static bool is_unready(const struct fsm_member *m)
{
	return m->worker.readiness == FSM_WORKER_WAITING || m->worker.readiness == FSM_WORKER_FAILING;
}

/* While there are fewer shards than workers, no worker gives up its only one. That ends when a shard has failed on a
 * new worker or has no owner, because the spares may have a bad release. */
static uint32_t count_kept(const struct view_scope *s)
{
	uint64_t receivers = 0, owned = 0;
	for (size_t i = 0; i < s->workers.count; i++) {
		if (s->rows[i].worker.readiness == FSM_WORKER_FAILING && s->counts[i].owned > 0)
			return 0;
		receivers += s->standing[i].receives;
		owned += s->counts[i].owned;
	}
	return owned < receivers && owned + s->resting_shards == s->shards ? 1 : 0;
}

static bool can_give(const struct view_scope *s, size_t row, uint32_t kept)
{
	const uint32_t staying = s->counts[row].owned - s->counts[row].leaving;
	return staying > 1 || (staying > kept && !is_unready(&s->rows[row]));
}

/* The rollout must see the result of a spare's first start before it stops another worker. */
static bool is_being_tested(const struct view_scope *s, size_t row)
{
	return s->rows[row].worker.readiness == FSM_WORKER_SPARE && s->counts[row].owned + s->counts[row].coming > 0;
}

/* Does each shard of the topic have a worker to itself, while other workers of the topic are left over? */
static bool has_idle_workers(struct store_txn *txn, const struct view_scope *s, const struct fsm_topic *t)
{
	uint64_t idle = 0;
	for (uint32_t p = 0; p < t->partition_count; p++) {
		struct fsm_owner o;
		fsm_topic_owner(t, p, &o);
		const struct fsm_member *owner = fsm_members_find(&s->workers, o.owner);
		if (!owner && !fsm_shard_is_blamed(txn, t->name, p))
			return false;
		if (owner &&
		    (owner->worker.readiness == FSM_WORKER_FAILING || can_give(s, (size_t)(owner - s->rows), 1)))
			return false;
	}
	for (size_t i = 0; i < s->workers.count; i++) {
		if (!view_worker_serves(s, &s->rows[i], t->name))
			continue;
		if (is_being_tested(s, i))
			return false;
		idle += s->standing[i].receives && s->counts[i].owned + s->counts[i].coming == 0;
	}
	return idle > 0;
}

/* In a mixed scope, a worker can be left over for its own topics although the others have many shards. */
static bool is_spare_for_its_topics(struct store_txn *txn, const struct view_scope *s, size_t row)
{
	struct fsm_served_iter it = { .txn = txn, .topics = s->rows[row].topics };
	bool is_spare = s->is_mixed;
	for (struct fsm_topic t; is_spare && fsm_served_next(&it, &t);)
		is_spare = t.stopped || has_idle_workers(txn, s, &t);
	fsm_served_close(&it);
	return is_spare;
}

bool view_is_spare(struct store_txn *txn, const struct view_scope *s, size_t row)
{
	const uint32_t kept = count_kept(s);
	uint64_t receivers = 0, owned = 0;
	if (!s->standing[row].receives || s->standing[row].is_barred || is_spare_for_its_topics(txn, s, row))
		return true;
	for (size_t i = 0; i < s->workers.count; i++) {
		if (is_being_tested(s, i) || can_give(s, i, kept))
			return false;
		receivers += s->standing[i].receives;
		owned += s->counts[i].owned;
	}
	return owned < receivers && owned + s->resting_shards == s->shards;
}

/* A shard that has failed, has stalled, is in doubt or is blamed cannot prove its worker, so it does not count. */
static bool has_hopeful_shard(const struct cluster_view *v, struct str id)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	bool found = false;
	for (int rc = fsm_held_open(&it, v->txn, id, NULL); rc == 0 && !found && fsm_place_next(&it, &at) == 0;) {
		const struct fsm_run run = fsm_get_run(v->txn, at.topic, at.partition);
		const bool is_hopeful = !(at.roles & FSM_ROLE_OWNER) || !fsm_run_is_offline(&run);
		found = is_hopeful && view_shows_topic(v, at.topic, true) &&
		        !fsm_shard_is_blamed(v->txn, at.topic, at.partition) &&
		        !fsm_shard_is_in_doubt(v->txn, at.topic, at.partition);
	}
	fsm_place_close(&it);
	return found;
}

static bool awaits_proof(const struct fsm_member *m)
{
	return is_unready(m) && m->alive && m->placeable && !m->draining;
}

/* Only a trial ends the blame on a release, so the shards that the worker has kept do not replace it. */
bool view_needs_first_shard(const struct cluster_view *v, const struct fsm_member *m)
{
	return awaits_proof(m) && (v->scope->standing[m - v->scope->rows].is_on_trial || !has_hopeful_shard(v, m->id));
}

bool view_needs_first_shards(const struct cluster_view *v)
{
	for (size_t i = 0; i < v->scope->workers.count; i++)
		if (view_needs_first_shard(v, &v->scope->rows[i]) && !view_is_spare(v->txn, v->scope, i))
			return true;
	return false;
}

/* ---- For the engine ---- */

/* A new worker must not get a shard that does not run. No worker gets one whose warm-up has just failed, or a balance
 * could keep choosing that shard, and never end. */
static bool is_unfit(const struct cluster_view *v, struct fsm_place at, bool has_new_worker)
{
	const struct fsm_run run = fsm_get_run(v->txn, at.topic, at.partition);
	if (has_new_worker && run.state != SHARD_RUNNING)
		return true;
	return run.warming_move && fsm_warmup_failed_recently(v->txn, at.topic, at.partition, v->steady_ms);
}

/* The worker that has just given a shard up is the emptiest one. The balance would send the shard back to it, before it
 * has had its try on the next worker. */
static bool is_being_retried(const struct cluster_view *v, struct fsm_place at)
{
	const struct fsm_run run = fsm_get_run(v->txn, at.topic, at.partition);
	struct fsm_shard_fault fault;
	return fsm_run_is_starting(&run) && fsm_get_shard_fault(v->txn, at.topic, at.partition, v->steady_ms, &fault);
}

/* Pushes a list of the shards that the goals must leave on their workers. */
static LUA_JUMPS void push_unfit_shards(lua_State *L, const struct cluster_view *v)
{
	const struct view_scope *s = v->scope;
	struct fsm_place found[UNFIT_MAX], at;
	struct fsm_place_iter it = { 0 };
	size_t count = 0;
	bool has_new_worker = false;
	for (size_t i = 0; i < s->workers.count; i++)
		has_new_worker |= awaits_proof(&s->rows[i]);
	lua_newtable(L);
	for (int rc = fsm_runs_open(&it, v->txn, NULL);
	     rc == 0 && count < UNFIT_MAX && fsm_place_next(&it, &at) == 0;) {
		if (!view_shows_topic(v, at.topic, true))
			continue;
		const bool is_retried = is_being_retried(v, at);
		if (!is_retried && !is_unfit(v, at, has_new_worker))
			continue;
		const struct fsm_member *owner =
		    fsm_members_find(&s->workers, fsm_shard_owner(v->txn, at.topic, at.partition).owner);
		if (owner && !owner->draining && (is_retried || !is_unready(owner)))
			found[count++] = at;
	}
	fsm_place_close(&it);
	view_charge(v, L, count * SHARD_WORK);
	for (size_t i = 0; i < count; i++) {
		lua_createtable(L, 0, 2);
		lua_set_str(L, "topic", found[i].topic);
		lua_set_integer(L, "partition", found[i].partition);
		lua_rawseti(L, -2, (lua_Integer)i + 1);
	}
}

/* engine_first_shards() returns two tables by the ids of workers, or nothing in a view of brokers. The first has the
 * number of shards of each worker that needs a first shard. The second has `true` for each whose first shard starts.
 * The third result lists the shards that the goals must not move, as { topic, partition }. */
int view_first_shards(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	if (!v->scope)
		return 0;
	view_charge(v, L, v->members->count / 8);
	lua_newtable(L);
	lua_newtable(L);
	for (size_t i = 0; i < v->scope->workers.count; i++) {
		const struct fsm_member *m = &v->scope->rows[i];
		const struct fsm_member_counts *counts = &v->scope->counts[i];
		if (view_needs_first_shard(v, m) && !is_spare_for_its_topics(v->txn, v->scope, i)) {
			lua_push_str(L, m->id);
			lua_pushinteger(L, counts->owned - counts->leaving);
			lua_rawset(L, -4);
		} else if (is_unready(m) && !m->draining && counts->owned == 1 && has_hopeful_shard(v, m->id)) {
			lua_push_str(L, m->id);
			lua_pushboolean(L, true);
			lua_rawset(L, -3);
		}
	}
	push_unfit_shards(L, v);
	return 3;
}

/* RANK_NONE for a shard that is blamed, or is starting and may yet run. */
static enum rank rank_shard(const struct cluster_view *v, struct str topic, uint32_t partition)
{
	const struct fsm_run run = fsm_get_run(v->txn, topic, partition);
	struct fsm_shard_fault fault;
	if (fsm_shard_is_blamed(v->txn, topic, partition))
		return RANK_NONE;
	if (fsm_run_is_offline(&run))
		return RANK_OFFLINE;
	if (run.state != SHARD_RUNNING)
		return RANK_NONE;
	return fsm_get_shard_fault(v->txn, topic, partition, v->steady_ms, &fault) ? RANK_RECOVERED : RANK_HEALTHY;
}

/* Appends to the list on top of the stack. */
static LUA_JUMPS void add_offers(lua_State *L, const struct cluster_view *v, struct str name, uint32_t kept)
{
	const struct view_scope *s = v->scope;
	const uint32_t step = 1 + (uint32_t)(s->shards / OFFERS_MAX);
	struct fsm_topic t;
	if (fsm_get_topic(v->txn, name, &t) != 0)
		return;
	view_charge(v, L, (uint64_t)t.partition_count / step * SHARD_WORK);
	for (uint32_t p = 0; p < t.partition_count; p += step) {
		struct fsm_owner o;
		fsm_topic_owner(&t, p, &o);
		const struct fsm_member *owner = fsm_members_find(&s->workers, o.owner);
		const bool is_offered = owner && can_give(s, (size_t)(owner - s->rows), kept);
		if (kept > 0 && !is_offered) /* It must not keep a worker from being barred from all the others. */
			continue;
		const enum rank rank = is_offered ? rank_shard(v, name, p) : RANK_NONE;
		lua_createtable(L, 0, 3);
		lua_set_str(L, "topic", name);
		lua_set_integer(L, "partition", p);
		if (rank)
			lua_set_integer(L, "rank", rank);
		lua_rawseti(L, -2, (lua_Integer)lua_rawlen(L, -2) + 1);
	}
}

/* engine_offered_shards() lists the shards as { topic, partition }, with a `rank` if a new worker may take it now. The
 * second result is the number of shards that each worker keeps. */
int view_offered_shards(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	if (!v->scope)
		return 0;
	const uint32_t kept = count_kept(v->scope);
	lua_newtable(L);
	sandbox_mark_array(L, -1);
	for (size_t i = 0; i < v->scope->topics.count; i++)
		add_offers(L, v, v->scope->topics.items[i], kept);
	lua_pushinteger(L, kept);
	return 2;
}

/* engine_note_barred(id) records that the layout permits no shard on the worker. */
int view_note_barred(lua_State *L)
{
	const struct cluster_view *v = cluster_view_check(L);
	const struct fsm_member *m = fsm_members_find(v->members, view_check_name(L, 2));
	if (v->scope && m)
		v->scope->standing[m - v->scope->rows].is_barred = true;
	return 0;
}
