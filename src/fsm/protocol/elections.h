/* fsm/protocol/elections.h - which replica may lead, and when. The controller and the API plan elections with these
 * functions, and EVENT_ELECT checks the leases again when the entry is applied. Thread: any. */
#ifndef FSM_PROTOCOL_ELECTIONS_H
#define FSM_PROTOCOL_ELECTIONS_H

#include "fsm/members/members.h"
#include "fsm/protocol/partition.h"
#include "model/entry.h"

/* A replicated partition as one transaction sees it. Its strings are borrowed from that transaction. */
struct fsm_partition {
	struct partition_version at;
	struct str leader; /* Empty if there is none. */
	struct fsm_replicas set;
	bool pinned;
};

/* Is the broker heartbeating on time, so that it will learn of a leader change promptly? `m` may be NULL, and
 * `silent_ms` is negative if the Raft leader has not watched it yet. */
bool fsm_member_is_responsive(const struct fsm_member *m, double silent_ms, uint64_t late_ms);

enum fsm_election_cause {
	FSM_ELECT_FAILOVER, /* The successor must be complete, or have the best log. */
	FSM_ELECT_BALANCE,  /* The change is optional, so the successor must be in sync and caught up. */
	FSM_ELECT_OPERATOR, /* The successor must be complete, unless the operator accepts a loss. */
};

/* A proposed leader change, with the facts that the state does not hold. */
struct fsm_election {
	enum fsm_election_cause cause;
	const struct fsm_members *members;
	const struct fsm_partition *partition;
	struct str candidate;
	bool leader_responsive; /* See fsm_member_is_responsive. */
	bool allows_unclean;    /* The topic's setting, or for an operator the request's. */
	bool allows_early;      /* See fsm_check_early_handover. */
};
/* May the candidate lead? Returns 0, FSM_MEMBER_NOT_FOUND, FSM_TARGET_NOT_ALIVE or FSM_NOT_IN_SYNC. */
int fsm_check_candidate(const struct fsm_election *e);
/* May it lead now? Also returns FSM_LEASE_ACTIVE. Fills in the command in any case, except for its reason. */
int fsm_plan_election(const struct fsm_election *e, struct cmd_leader_elect *out);

/* How long a partition without a live, complete replica waits before it takes the best log. */
enum fsm_wait_for {
	FSM_WAIT_FOR_ALL,  /* Until every replica has reported, and none is known to be complete. */
	FSM_WAIT_FOR_LIVE, /* Until every live replica that can report has done so: an unclean topic. */
	FSM_WAIT_FOR_NONE, /* An operator's command. */
};
/* Set `best` on the replicas that may be elected by their logs. One that has reported its log has a `last_epoch`, and
 * one that cannot report is compared by its `leo`. Bit i of `live` says that replica i is reachable. */
void fsm_choose_best_replicas(const struct fsm_members *members, struct fsm_replicas *set, uint32_t live,
                              enum fsm_wait_for wait);

void fsm_add_election(struct entry_builder *b, const struct cmd_leader_elect *c);

#endif /* FSM_PROTOCOL_ELECTIONS_H */
