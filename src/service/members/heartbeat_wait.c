#include "service/members/heartbeat_wait.h"

#include "base/clock.h"
#include "fsm/serving/observed.h"

/* A client behind a load balancer sends a copy of its heartbeat after a sixth of its timeout, which is at least one
 * interval. The wait is shorter than that. */
#define INTERVAL_DIVISOR 7
#define WAIT_MAX_MS 500
#define LATENESS_DIVISOR 20 /* of the lease */

/* A new leader does not know how long the members of its predecessor have been trying to reach one. */
static bool may_be_near_end_of_lease(struct svc_task *t, const struct fsm_broker *broker,
                                     const struct member_timing *timing)
{
	const struct node_status *node = svc_node_status(t->svc, NULL);
	const bool has_new_leader =
	    broker->registration < node->term_start && clock_mono_ms() - node->leader_since_ms < timing->heartbeat_ms;

	return broker->status != FSM_BROKER_ACTIVE || has_new_leader ||
	       svc_control_silence_ms(t->rq.member_id) > (int64_t)broker->lease.ms / 2;
}

/* A broker that is asked for a heartbeat loses its leaderships unless that is applied soon. One that was already
 * waiting is not held up either, because the prompt's own entry ends the wait. */
static bool is_prompted(struct store_txn *txn, struct str id)
{
	struct fsm_observed observed;

	return fsm_get_observed(txn, id, &observed) != 0 || observed.prompt != 0;
}

/* An early client sends its next heartbeat right after the last response, and would pay the whole wait each time. A
 * late one may serve several members in turn, whose waits would add up until a short pause ends their leases. */
static bool is_off_schedule(struct str id, const struct member_timing *timing)
{
	const int64_t since_ms = svc_control_since_heartbeat_ms(id);

	return since_ms < (int64_t)timing->heartbeat_ms / 2 ||
	       since_ms > (int64_t)(timing->heartbeat_ms + timing->lease_ms / LATENESS_DIVISOR);
}

uint32_t svc_heartbeat_wait_ms(struct svc_task *t, struct store_txn *txn, const struct fsm_broker *broker,
                               const struct member_timing *timing)
{
	/* Round up. A server's own heartbeat ends the wait once per interval, so a remainder would get an entry too. */
	const uint64_t wait_ms = (timing->heartbeat_ms + INTERVAL_DIVISOR - 1) / INTERVAL_DIVISOR;

	if (may_be_near_end_of_lease(t, broker, timing) || is_prompted(txn, t->rq.member_id) ||
	    is_off_schedule(t->rq.member_id, timing))
		return SVC_HEARTBEAT_NO_WAIT;
	return wait_ms < WAIT_MAX_MS ? (uint32_t)wait_ms : WAIT_MAX_MS;
}
