/* control/lane/host.h - what the lanes need from their surroundings.
 *
 * There are two hosts. A server (control/server_host.c) has Raft and the system's clocks. The leader of a test cluster
 * (trial/spec_leader.c) has a scratch database and a simulated clock. The controllers reach neither directly,
 * so a preview runs the same code as the cluster, and cannot change it.
 * Thread: each function is called on the thread of the lane that it gets. */
#ifndef CONTROL_LANE_HOST_H
#define CONTROL_LANE_HOST_H

#include "control/lane/decisions.h"
#include "node/node.h"

struct lane;
struct passes;

struct lane_host {
	/* Fills the lane's `lv.status`. Returns true if this host leads in `term`, and has applied every entry that was
	 * committed before that term. */
	bool (*read_status)(struct lane *l, raft_term term);
	/* Adds the time, the settings, the servers and the policies to a view whose state has just been opened. Returns
	 * false if the state cannot be read. */
	bool (*complete_view)(struct lane *l, uint64_t now_ms);
	uint64_t (*now_ms)(const struct lane *l); /* monotonic */
	bool (*is_paused)(struct lane *l, enum policy_kind kind);
	bool (*may_prune)(const struct lane *l);

	/* These three return false if nothing was started. Otherwise a completion follows. */
	bool (*propose)(struct lane *l, const struct node_proposal *proposal);
	bool (*transfer_leadership)(struct lane *l, struct node_reply_to reply);
	bool (*remove_server)(struct lane *l, struct str id, struct node_reply_to reply);

	/* As decisions_add, decisions_settle and decisions_begin_term. */
	uint64_t (*add_decision)(struct lane *l, const struct decision_draft *draft);
	void (*settle_decision)(struct lane *l, uint64_t number, size_t first, size_t count,
	                        enum svc_intent_outcome outcome, const char *code, raft_index index);

	/* The remaining functions may be NULL. */
	void (*begin_term)(struct lane *l, raft_term term);
	void (*note_held_back)(struct lane *l, unsigned type, const struct node_blocker *by, bool falls_back);
	void (*serve_trial)(struct passes *p); /* Serves one of `p->questions`, on the lane's open view. */
	/* Returns true if the host knows that the rebalance would repeat an empty plan, which then does not run. */
	bool (*repeat_plan)(struct lane *l);
};

#endif /* CONTROL_LANE_HOST_H */
