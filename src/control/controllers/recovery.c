/* Resumes the held partitions on which the restored metadata and the brokers' inventories agree. No policy is involved.
 */
#include "base/log.h"
#include "control/controllers/controllers.h"
#include "control/view/view_replicas.h"
#include "fsm/recovery/reconcile.h"

#define ENTRIES_PER_TURN 8

struct batch {
	struct passes *passes;
	struct entry_builder commands;
	bool awaits_brokers; /* A partition that was held again waits only for its own. */
};

static bool propose(struct batch *b)
{
	log_info("recovery.resume", "partitions=%zu", b->commands.count);
	const bool proposed = pass_propose_as(b->passes, "control:recovery", PASS_RECOVERY, &b->commands, 0);
	entry_builder_init(&b->commands);
	return proposed && b->passes->outstanding < ENTRIES_PER_TURN;
}

static bool add_if_agreed(void *arg, const struct difference *d)
{
	struct batch *b = arg;
	if (d->kind == DIFFERENCE_AGREES && (d->is_held_again || !b->awaits_brokers))
		entry_builder_add(&b->commands, CMD_RECOVERY_RESUME, d->resume);
	return !reconcile_entry_is_full(&b->commands) || propose(b);
}

bool recovery_holds_partitions(const struct passes *p)
{
	return view_check_hold(&p->lane.lv.view) != NULL;
}

bool recovery_freezes_assignments(const struct passes *p)
{
	return view_check_rollback(&p->lane.lv.view) != NULL;
}

/* Brokers that joined after the backup are unknown until they register, so wait while brokers keep arriving. */
static bool expects_brokers(struct passes *p, uint64_t now_ms)
{
	const struct cluster_view *view = &p->lane.lv.view;
	const uint64_t grace_ms = (uint64_t)view->settings[FSM_SETTING_FAILOVER_AFTER_S] * 1000;
	size_t registered = 0;
	for (size_t i = 0; i < view->members->count; i++)
		registered += view->members->rows[i].registration > 0;
	if (registered != p->recovery_brokers)
		p->recovery_arrival_ms = now_ms;
	p->recovery_brokers = registered;
	return now_ms < p->term_began_ms + grace_ms || now_ms < p->recovery_arrival_ms + grace_ms;
}

void recovery_turn(struct passes *p, uint64_t now_ms)
{
	const struct cluster_view *view = &p->lane.lv.view;
	struct batch batch = { .passes = p };
	const struct reconcile_options options = { .held_only = true, .visit = add_if_agreed, .arg = &batch };
	if (!recovery_holds_partitions(p) || recovery_freezes_assignments(p))
		return;
	batch.awaits_brokers =
	    expects_brokers(p, now_ms) || fsm_recovery_find_unreported(view->txn, view->members).len > 0;
	if (batch.awaits_brokers && !fsm_recovery_has_reheld(view->txn))
		return;
	const int rc = fsm_reconcile(view->txn, &options);
	if (rc)
		log_error("recovery.state", "code=%s", err_name(rc));
	else if (batch.commands.count > 0)
		propose(&batch);
	entry_builder_fini(&batch.commands);
}
