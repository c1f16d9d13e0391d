/* Owners for partitions that have none, and the end of rows that belong to no partition.
 *
 * A sweep asks the placement policy topic by topic and proposes one entry a topic of insert-only placements: a
 * partition that got an owner meanwhile refuses the entry, and the next sweep sees it. */
#include <stdlib.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "control/controllers/controllers.h"
#include "control/view/view_outage.h"
#include "fsm/changes/changes.h"
#include "fsm/partitions/assignments.h"
#include "fsm/partitions/placements.h"
#include "fsm/recovery/recovery.h"
#include "fsm/topics/topics.h"
#include "fsm/workers/failures.h"
#include "fsm/workers/workers.h"
#include "model/commands.h"
#include "model/entry.h"

#define SWEEP_PARTITIONS 256   /* per call and entry, so that a large topic fits the budget and the entry size */
#define RECORDED_WAITS_MAX 100 /* per second, or the waits of many tenants would displace all other decisions */

/* ---- one topic ---- */

/* One entry with a placement per partition that got an owner. */
static bool propose(struct passes *p, const struct topic *t, const struct place_request *q,
                    const struct place_result *a)
{
	const bool copies = q->replicas > 1;
	const bool older = !copies && pass_held_back(p, CMD_PARTITION_PLACE, true);
	struct entry_builder b;
	entry_builder_init(&b);
	for (size_t i = 0; i < q->count; i++) {
		if (a->owners[i].count > 0)
			fsm_add_placement(&b, t, q->partitions[i], &a->owners[i], copies, older);
	}
	log_debug("sweep.place", "topic=" STR_FMT " partitions=%zu reason=\"%s\"", STR_ARG(t->name), a->placed,
	          a->reason);
	return pass_propose(p, POLICY_PLACEMENT, &b, a->placed);
}

static void count_placed(const struct view_scope *scope, size_t asked, const struct place_result *a)
{
	for (size_t i = 0; scope && i < asked; i++) {
		const struct fsm_member *m =
		    a->owners[i].count > 0 ? fsm_members_find(&scope->workers, a->owners[i].items[0]) : NULL;
		if (m)
			scope->standing[m - scope->rows].placed++;
	}
}

/* False ends this turn of the sweep: a spent budget must neither delay the other passes nor block the next topics. */
static bool call_policy(struct passes *p, const struct topic *record, const struct place_request *q, uint64_t now_ms,
                        bool *is_declined)
{
	struct lane_view *lv = &p->lane.lv;
	struct place_result a;
	struct sandbox_fault fault;
	const uint64_t began_ns = clock_mono_ns();
	pending_begin(&p->lane, now_ms);
	/* Under a request's budget, since creates wait for the lock. */
	const int rc = place_call(p->lane.policies, &sandbox_budget_request, &lv->view, q, &lv->arena, &a, &fault);
	pending_end(&p->lane, record->name, q->count, rc == 0 ? &a : NULL, now_ms);
	*is_declined = rc == 0 && a.placed == 0;
	if (rc != 0)
		return fault.kind != SANDBOX_FAULT_BUDGET;
	count_placed(lv->view.scope, q->count, &a);
	lane_count_intents(p->lane.shared, POLICY_PLACEMENT, SVC_INTENT_REFUSED, a.refused);
	struct decision_draft d = decision_draft_placement(&p->lane, record->name, q, &a, p->trigger, began_ns);
	decision_begin(p, &d);
	const bool go_on = a.placed == 0 || propose(p, record, q, &a);
	decision_end(p);
	return go_on && !a.over_budget;
}

/* Avoiding a worker must not leave a shard without an owner, as it would if the policy forbids all others. */
static bool sweep_partitions(struct passes *p, const struct topic *record, const struct place_request *q,
                             struct view_scope *scope, const struct fsm_shard_fault *fault, uint64_t now_ms)
{
	bool go_on = true, is_declined = true;
	if (!scope)
		return call_policy(p, record, q, now_ms, &is_declined);
	size_t offered = 0;
	for (enum view_avoid level = VIEW_AVOID_FAILING; go_on && is_declined && level <= VIEW_AVOID_NONE; level++) {
		const size_t before = offered;
		offered = view_avoid_workers(scope, level, fault);
		if (offered > before)
			go_on = call_policy(p, record, q, now_ms, &is_declined);
	}
	return go_on;
}

/* A shard that has just failed is placed on its own, because it avoids other workers than the rest do. */
static bool sweep_failed_shards(struct passes *p, const struct topic *record, struct place_request *q, uint32_t *list,
                                struct view_scope *scope, uint64_t now_ms)
{
	const struct cluster_view *v = &p->lane.lv.view;
	const size_t count = q->count;
	bool go_on = true;
	q->count = 0;
	for (size_t i = 0; i < count && go_on; i++) {
		struct fsm_shard_fault fault;
		if (fsm_shard_is_resting(v->txn, record->name, list[i], v->steady_ms))
			continue;
		if (!fsm_get_shard_fault(v->txn, record->name, list[i], v->steady_ms, &fault)) {
			list[q->count++] = list[i];
			continue;
		}
		if (fsm_get_shard_history(v->txn, record->name, list[i]).verdict.blame == BLAME_OUTAGE)
			fault.tried = STR_LIT(""); /* The few workers that it has not tried are no better. */
		struct place_request one = *q;
		one.partitions = &list[i];
		one.count = 1;
		go_on = p->outstanding < PASS_PROPOSALS_MAX && sweep_partitions(p, record, &one, scope, &fault, now_ms);
	}
	return go_on;
}

/* Places as many shards as the preferred workers can take within the limit. Returns false if the policy places none.
 * `go_on` is set as call_policy returns it. */
static bool place_within_limit(struct passes *p, const struct topic *record, struct place_request q,
                               struct view_scope *scope, const struct view_outage *outage, uint64_t now_ms, bool *go_on)
{
	const size_t count = MIN(q.count, SWEEP_PARTITIONS);
	bool is_declined = true;
	size_t free = 0;
	for (enum view_avoid level = VIEW_AVOID_FAILING; is_declined && level < VIEW_AVOID_NONE; level++) {
		const size_t before = free;
		free = view_avoid_full_workers(scope, level, outage);
		q.count = MIN(count, free);
		if (free > before)
			*go_on = call_policy(p, record, &q, now_ms, &is_declined);
	}
	return !is_declined;
}

static bool sweep_topic(struct passes *p, const struct fsm_topic *t, struct view_scope *scope, uint64_t now_ms)
{
	struct lane_view *lv = &p->lane.lv;
	struct topic record;
	struct err e;
	if (record_read_json(&topic_type, t->record, &lv->arena, &record, NULL, &e) != 0) {
		log_error("sweep.record", "topic=" STR_FMT " error=\"%s\"", STR_ARG(t->name), e.msg);
		return true;
	}
	struct topic_extra extra;
	int rc = fsm_get_topic_extra(lv->view.txn, t->name, &lv->arena, &extra);
	if (rc != 0) {
		log_error("sweep.record", "topic=" STR_FMT " error=\"%s\"", STR_ARG(t->name), err_text(rc));
		return true;
	}
	uint32_t *partitions = arena_alloc(&lv->arena, (t->partition_count + 1) * sizeof(*partitions));
	struct place_request q = {
		.replicas = (uint32_t)extra.replicas,
		.topic_json = fsm_topic_json(t, &lv->arena),
		.partitions = partitions,
		.count = place_list_unplaced(lv->view.txn, t, partitions),
	};
	if (scope && !sweep_failed_shards(p, &record, &q, partitions, scope, now_ms))
		return false;
	const struct view_outage *outage = scope && q.count > 0 ? view_find_outage(&lv->view, scope, &lv->arena) : NULL;
	if (outage && outage->limits) {
		/* If the topic may have shards left, the turn ends here, and the next sweep lists them. */
		bool go_on = true;
		if (place_within_limit(p, &record, q, scope, outage, now_ms, &go_on))
			return go_on && q.count == 1;
		if (outage->awaits_workers) {
			if (p->outage_waits++ < RECORDED_WAITS_MAX)
				decision_record_outage_wait(p, t->name);
			return true;
		}
	}
	for (size_t at = 0; at < q.count; at += SWEEP_PARTITIONS) {
		struct place_request part = q;
		part.partitions += at;
		part.count = q.count - at < SWEEP_PARTITIONS ? q.count - at : SWEEP_PARTITIONS;
		if (!sweep_partitions(p, &record, &part, scope, NULL, now_ms))
			return false;
	}
	return true;
}

static bool somebody_can_receive(const struct fsm_members *m)
{
	for (size_t i = 0; i < m->count; i++) {
		if (!place_refusal(m, m->rows[i].id))
			return true;
	}
	return false;
}

/* A scope that this turn of the sweep has entered. A worker that expires can leave hundreds of its topics to place. */
struct entered_scope {
	struct view_scope *scope;
	struct cluster_view view;
	struct entered_scope *next;
};

/* NULL if the topic has no worker. */
static struct entered_scope *enter_scope_of(struct lane_view *lv, struct str topic, struct entered_scope **entered)
{
	for (struct entered_scope *e = *entered; e; e = e->next)
		if (view_scope_has_topic(e->scope, topic))
			return e;
	struct view_scope *scope = view_list_scopes(&lv->view, topic, &lv->arena);
	if (!scope)
		return NULL;
	struct entered_scope *e = arena_alloc(&lv->arena, sizeof(*e));
	*e = (struct entered_scope){ scope, lv->view, *entered };
	view_enter_scope(&e->view, scope, &lv->arena);
	view_avoid_trials(scope);
	*entered = e;
	return e;
}

static bool sweep_shards(struct passes *p, const struct fsm_topic *t, struct entered_scope **entered, uint64_t now_ms)
{
	struct lane_view *lv = &p->lane.lv;
	const struct cluster_view brokers = lv->view;
	const struct entered_scope *e =
	    fsm_is_fenced(brokers.txn, t->name) ? NULL : enter_scope_of(lv, t->name, entered);
	if (!e)
		return true;
	lv->view = e->view;
	e->scope->placed_topic = t->name;
	const bool go_on = sweep_topic(p, t, e->scope, now_ms);
	lv->view = brokers;
	return go_on;
}

bool placement_has_waiting_shards(const struct passes *p)
{
	const struct cluster_view *v = &p->lane.lv.view;
	struct str name = STR_LIT("");
	while (v->members->workers->count > 0 && fsm_next_unplaced(v->txn, name, &name) == 0)
		if (fsm_topic_is_stateless(v->txn, name) && !fsm_is_fenced(v->txn, name) &&
		    fsm_topic_has_receiver(v->members->workers, name, STR_LIT("")))
			return true;
	return false;
}

/* Goes on from `resume` until the proposals in hand are as many as may be outstanding; the turn after their completion
 * goes on. */
void placement_sweep(struct passes *p, uint64_t now_ms)
{
	struct lane_view *lv = &p->lane.lv;
	struct entered_scope *entered = NULL;
	const bool has_brokers = somebody_can_receive(lv->view.members);
	if (!has_brokers && lv->view.members->workers->count == 0) {
		p->wanted[POLICY_PLACEMENT] = false;
		return;
	}
	while (p->outstanding < p->sweep_window) {
		struct str name;
		struct fsm_topic t;
		const struct str after = { (const char *)p->resume.data, p->resume.len };
		if (fsm_next_unplaced(lv->view.txn, after, &name) != 0 || fsm_get_topic(lv->view.txn, name, &t) != 0) {
			p->wanted[POLICY_PLACEMENT] = false;
			p->sweep_is_stuck =
			    p->outstanding == 0 && fsm_next_unplaced(lv->view.txn, STR_LIT(""), &name) == 0;
			return;
		}
		buf_clear(&p->resume);
		buf_put(&p->resume, name.p, name.len);
		if (t.stateless ? !sweep_shards(p, &t, &entered, now_ms)
		                : has_brokers && !sweep_topic(p, &t, NULL, now_ms))
			return;
	}
}

/* ---- orphans ---- */

#define ORPHANS_LOGGED_MAX 4096

static int compare_hashes(const void *a, const void *b)
{
	const uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
	return (x > y) - (x < y);
}

/* Logs each row that cannot be pruned yet, once. `at` is the first, and `it` yields the rest. */
static void log_orphans(struct passes *p, struct fsm_place_iter *it, struct fsm_place at)
{
	uint64_t *seen = mem_alloc(ORPHANS_LOGGED_MAX * sizeof(*seen));
	size_t count = 0;
	do {
		seen[count] = fsm_hash(at.topic) + at.partition;
		if (!p->orphans_logged ||
		    !bsearch(&seen[count], p->orphans_logged, p->orphans_logged_count, sizeof(*seen), compare_hashes))
			log_error("prune.held_back",
			          "orphan assignment row for " STR_FMT
			          "/%u; it is pruned once every member runs a release with entry type %d",
			          STR_ARG(at.topic), at.partition, CMD_PARTITION_PRUNE);
	} while (++count < ORPHANS_LOGGED_MAX && fsm_place_next(it, &at) == 0);
	qsort(seen, count, sizeof(*seen), compare_hashes);
	mem_free(p->orphans_logged);
	p->orphans_logged = seen;
	p->orphans_logged_count = count;
}

/* Rows of topics that are gone, or past a topic's partitions: the state machine looks again before it lets one go. */
void placement_prune(struct passes *p)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	size_t pruned = 0;
	if (!p->lane.shared->host->may_prune(&p->lane))
		return; /* it stays wanted: a new leader may be looked at before its start is */
	p->prune_wanted = false;
	int rc = fsm_orphans_open(&it, p->lane.lv.view.txn, NULL);
	if (rc == 0)
		rc = fsm_place_next(&it, &at);
	if (rc == 0 && pass_held_back(p, CMD_PARTITION_PRUNE, false)) {
		log_orphans(p, &it, at);
		rc = ERR_NOTFOUND;
	}
	while (rc == 0 && p->outstanding < PASS_PROPOSALS_MAX) {
		const struct cmd_partition_prune c = { .topic = at.topic, .partition = at.partition };
		struct entry_builder b;
		entry_builder_init(&b);
		entry_builder_add(&b, CMD_PARTITION_PRUNE, &c);
		if (!pass_propose_as(p, "control:prune", PASS_PRUNE, &b, 1))
			break;
		pruned++;
		rc = fsm_place_next(&it, &at);
	}
	fsm_place_close(&it);
	p->prune_wanted = rc == 0; /* there are more */
	if (pruned > 0)
		log_info("prune.orphans", "rows=%zu more=%s", pruned, p->prune_wanted ? "yes" : "no");
}
