/* Detect that this server has stopped applying entries, and transfer its leadership to a voter that still does.
 *
 * Raft checks only that the leader's log works. If the leader's database hangs, entries keep committing, but no
 * heartbeat gets its response and the clock of failure detection stays paused. */
#include "node/node_internal.h"

#include <inttypes.h>

#include "fsm/settings.h"

/* Servers report their position once a second, so a shorter stall cannot be compared with theirs. */
#define LIMIT_MIN_MS 2000

/* A third of the failover time leaves the successor enough time to renew the leases before they end. */
static uint64_t limit_ms(const struct node *n)
{
	const enum fsm_setting failover = FSM_SETTING_FAILOVER_AFTER_S;
	const uint64_t ms = (uint64_t)fsm_setting_value(n->fsm, failover, fsm_settings[failover].value) * 1000 / 3;
	return ms > LIMIT_MIN_MS ? ms : LIMIT_MIN_MS;
}

/* Returns the electable voter that has applied the most, or 0 if none is ahead of this server. Each transfer thus
 * reaches a higher index, so the leadership does not circulate among servers that are all stalled. */
static node_id find_successor(const struct node *n)
{
	node_id successor = 0;
	raft_index highest = n->applied_told;
	for (uint32_t i = 0; i < n->conf.count; i++) {
		node_id id = n->conf.servers[i].id;
		const raft_index applied = node_compare_peer_applied(n, id);
		uint64_t lag;
		if (applied > highest && raft_judge_heir(n->raft, &id, &lag) == RAFT_HEIR_FIT) {
			successor = id;
			highest = applied;
		}
	}
	return successor;
}

void node_apply_overdue_turn(struct node *n)
{
	struct node_apply_overdue *stall = &n->apply_overdue;
	const bool has_work = n->view.handed_index > n->applied_told;
	if (!has_work || stall->applied != n->applied_told || stall->since_ms == 0) {
		*stall = (struct node_apply_overdue){ .applied = n->applied_told, .since_ms = has_work ? n->now : 0 };
		return;
	}
	stall->is_overdue = n->now - stall->since_ms >= limit_ms(n);
	if (!stall->is_overdue || n->view.role != RAFT_LEADER || n->now < stall->retry_ms)
		return;

	const node_id successor = find_successor(n);
	if (successor == 0 || raft_transfer(n->raft, successor, NULL) != 0)
		return;
	log_warn("apply.overdue", "applied=%" PRIu64 " for_ms=%" PRIu64 " successor=%s", n->applied_told,
	         n->now - stall->since_ms, raft_conf_find(&n->conf, successor)->name);
	stall->retry_ms = n->now + limit_ms(n);
}
