/* Keep the list of broken rules current, for health, metrics and `why`.
 *
 * Each turn examines one part of the cluster: first of the brokers, and then of each scope of workers. A finished round
 * replaces the published list. A pause or max_moves 0 stops the rebalance policy but not this, so the built-in one
 * audits then. */
#include <sys/param.h>

#include "base/clock.h"
#include "control/controllers/controllers.h"
#include "control/controllers/fleets.h"

#define IDLE_MS 10000  /* between rounds, unless the cluster has changed */
#define TURN_MS 20     /* Small fleets share a turn of this length. */
#define FLEET_MS 100   /* A round covers every fleet, so the least time between two grows by this for each. */
#define REST_FACTOR 20 /* An audit takes at most one part in so many of the lane's time. */

static void restart_round(struct audit_round *r)
{
	buf_clear(&r->list);
	r->audit = (struct view_audit){ 0 };
	r->fleet = 0;
}

static void publish(struct passes *p)
{
	struct lane_shared *shared = p->lane.shared;
	struct audit_round *r = &p->audit;
	pthread_mutex_lock(&shared->violations.lock);
	const struct buf old = shared->violations.list;
	shared->violations.found = r->audit.found;
	shared->violations.list = r->list;
	pthread_mutex_unlock(&shared->violations.lock);
	r->list = old;
	restart_round(r);
}

void audit_reset(struct passes *p)
{
	p->audit = (struct audit_round){ .list = p->audit.list };
	buf_clear(&p->audit.list);
	publish(p);
}

/* `scope` is NULL for the brokers. */
static int audit_part(struct passes *p, struct view_scope *scope)
{
	struct audit_round *r = &p->audit;
	struct cluster_view view = p->lane.lv.view;
	struct sandbox_fault fault;
	if (scope) {
		view_enter_scope(&view, scope, &p->lane.lv.arena);
		r->topics_rest_ms = MAX(r->topics_rest_ms, fleets_rest_ms(scope));
	}
	r->audit.found.list = &r->list;
	r->audit.last_unprotected = &p->lane.shared->violations.found.unprotected; /* Only this thread writes it. */
	const int rc = audit_call(p->lane.policies, r->only_shipped, &view, &r->audit, &fault);
	if (rc == 0 || r->only_shipped || view.in_layout)
		return rc;
	r->only_shipped = true;
	return audit_call(p->lane.policies, true, &view, &r->audit, &fault);
}

static void audit_fleets(struct passes *p, uint64_t began_ms)
{
	struct audit_round *r = &p->audit;
	struct view_scope *const first = view_list_scopes(&p->lane.lv.view, STR_LIT(""), &p->lane.lv.arena);
	struct view_scope *scope = r->fleet > 0 ? first : NULL;
	for (size_t i = 1; scope && i < r->fleet; i++)
		scope = scope->next;
	while (r->fleet == 0 || scope) {
		if (audit_part(p, scope) != 0) { /* The last list stays, and the fault raises an alarm. */
			restart_round(r);
			return;
		}
		if (!r->audit.is_complete)
			return;
		r->audit.part = 0;
		r->fleet++;
		scope = scope ? scope->next : first;
		if (scope && clock_mono_ms() >= began_ms + TURN_MS)
			return;
	}
	publish(p);
}

void audit_turn(struct passes *p, uint64_t now_ms)
{
	struct audit_round *r = &p->audit;
	const struct cluster_view *view = &p->lane.lv.view;
	const raft_index state = p->change_seen + view->members->version;
	const bool is_new = r->audit.part == 0 && r->fleet == 0;
	if (now_ms < r->rest_until_ms || atomic_load(&p->lane.shared->failing_over) ||
	    (is_new && state == r->state && now_ms < r->began_ms + IDLE_MS))
		return;
	const uint64_t topics_rest_ms = view->members->version == r->members_version ? r->topics_rest_ms : 0;
	if (is_new && now_ms < r->began_ms + MIN(MAX(topics_rest_ms, p->fleets.count * FLEET_MS), IDLE_MS))
		return;
	const uint64_t began_ms = clock_mono_ms();
	if (is_new) {
		r->only_shipped = lane_is_rebalance_off(&p->lane);
		r->state = state;
		r->began_ms = now_ms;
		r->members_version = view->members->version;
		r->topics_rest_ms = 0;
	}
	audit_fleets(p, began_ms);
	r->rest_until_ms = now_ms + REST_FACTOR * (clock_mono_ms() - began_ms);
}
