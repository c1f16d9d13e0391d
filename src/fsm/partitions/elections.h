/* fsm/partitions/elections.h - which replica may lead, and when. Shared by the controller, the API and apply. */
#ifndef FSM_PARTITIONS_ELECTIONS_H
#define FSM_PARTITIONS_ELECTIONS_H

#include "fsm/members/members.h"
#include "fsm/partitions/assignments.h"
#include "model/entry.h"

/* A replicated partition as one transaction sees it. Its strings are borrowed from that transaction. */
struct fsm_partition {
	struct partition_version at;
	struct str leader; /* Empty if there is none. */
	struct fsm_replicas set;
	bool pinned;
};
/* ERR_NOTFOUND: the partition does not exist or has no replicas. */
MUST_CHECK int fsm_get_partition(struct store_txn *txn, struct str topic, uint32_t partition,
                                 struct fsm_partition *out);

bool fsm_replicas_any_eligible(const struct fsm_replicas *set);
/* Is a replica on a member other than `id` known to hold every acknowledged record? */
bool fsm_replicas_complete_without(const struct fsm_replicas *set, struct str id);
/* Does a leader with these features refuse to acknowledge writes with this in-sync set? */
bool fsm_replicas_below_minimum(const struct fsm_replicas *set, const struct topic_extra *topic, uint32_t features);
/* Make `next`, one of the replicas, the leader in a new epoch. */
void fsm_replicas_promote(struct fsm_replicas *set, struct str *leader, struct str next);

/* Must an election wait for the lease of replica `r` on member `m` (may be NULL)? `clean`: the successor is complete.
 */
bool fsm_lease_blocks_election(const struct fsm_member *m, const struct fsm_replica *r, bool leads, bool clean);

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
/* Fill in the log ends that replicas reported, and set `best` on those that recovery may elect. Bit i of `live` says
 * that replica i is reachable. A replica that cannot report is compared by the `leo` that the caller filled in. */
MUST_CHECK int fsm_mark_best_replicas(struct store_txn *txn, const struct fsm_members *members, struct fsm_partition *p,
                                      uint32_t live, enum fsm_wait_for wait);

/* Add the election to an entry. `legacy` uses the entry type of 0.1.0, for a cluster that is still being upgraded. */
void fsm_add_election(struct entry_builder *b, const struct cmd_leader_elect *c, uint64_t epoch, bool legacy);

#endif /* FSM_PARTITIONS_ELECTIONS_H */
