/* control/control.h - the leader's control plane: three lanes that run policies and propose what they decide.
 *
 * requests: a client waits (placement of a create or a partition increase, a schema that shall be judged). passes: the
 * sweep over partitions that have no owner, when members come, when topics are left unplaced, and every 10 s; rebalance
 * and drain. failover: heartbeat ages, leases, liveness and elections. Each lane
 * has its own reader, policies and Lua states, so a long pass delays no create or failover. Lanes act only while this
 * node leads, after its term's first entry is applied here, and every proposal carries the term it was decided in:
 * nothing of an old term takes effect. A lane's turn never blocks but for Lua, under a budget. The thread loops stand
 * in src/daemon/threads.c.
 */
#ifndef CONTROL_CONTROL_H
#define CONTROL_CONTROL_H

#include <stdint.h>

#include "base/wake.h"
#include "node/node.h"
#include "service/hooks.h"

enum control_lane { CONTROL_REQUESTS, CONTROL_PASSES, CONTROL_FAILOVER, CONTROL_LANE_COUNT };

struct control;
struct passes;

struct control_options {
	struct node *node;
	struct fsm_reports *reports;   /* of svc_shared_reports; may be NULL */
	struct fsm_progress *log_ends; /* of svc_shared_log_ends; may be NULL */
	struct pool *pool;             /* for tests on random clusters; may be NULL */
	const char *policy_dir;        /* NULL: only what is shipped; borrowed for the call */
	const int64_t *flags;          /* by enum fsm_setting: the values of settings that are not patched; copied */
	void (*serve_trial)(struct passes *p); /* Runs the trials of policies; see trial/policy_try.h. */
};

/* Before the threads start: registers the placer, the judge and what it says of itself (service/hooks.h), a watcher of
 * the applied index for each lane, and the node's notice of leadership. */
struct control *control_new(const struct control_options *o);
void control_free(struct control *c); /* after the lanes' and the http threads; accepts NULL */

void control_reload(struct control *c); /* looks at the policies' files at once; any thread */

/* While this server cannot read requests, the members' silence is not counted. Any thread. */
void control_set_stalled(struct control *c, bool stalled);
/* A broker cannot act on an assignment or a prompt that its watch has yet to show, so those deadlines pause. It can
 * still send heartbeats, so its silence counts. Any thread. */
void control_set_watches_late(struct control *c, bool late);

/* One turn of a lane; returns the next deadline (monotonic ms, UINT64_MAX: none). */
uint64_t control_turn(struct control *c, enum control_lane lane, uint64_t now_ms);
struct wake *control_wake(struct control *c, enum control_lane lane);

#endif /* CONTROL_CONTROL_H */
