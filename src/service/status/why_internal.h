/* What the explanations of stored partitions and of shards have in common. */
#ifndef SERVICE_STATUS_WHY_INTERNAL_H
#define SERVICE_STATUS_WHY_INTERNAL_H

#include "fsm/history.h"
#include "service/partitions/states.h"
#include "service/policies/policies.h"
#include "service/status/layout.h"

/* The queue of the rebalance, which is read once for all partitions of a request. */
struct why_queue {
	bool is_known;
	struct svc_queue queue;
	const char *slots; /* a clause on the use of the move slots; empty for shards, which need none */
};

struct why {
	struct svc *svc;
	struct store_txn *txn;
	const struct fsm_members *members; /* the workers, if the partition is a shard */
	const struct fsm_topic *topic;
	uint32_t partition;
	struct fsm_owner o;
	struct fsm_replicas set;
	struct fsm_moves moves;
	const struct svc_topic_facts *facts;
	const struct svc_layout_facts *layout;
	struct svc_decision_search *decisions;
	const struct why_queue *queue;
	struct svc_condition *member_conditions; /* by fsm_members_position; `state` is NULL until one is needed */
	struct fsm_cause cause;
	const char *cause_text;   /* NULL if the cause of the last change is not known */
	uint64_t absent_since_ms; /* Unix; 0 unless the leader is down */

	/* The response. The state gives the code, the blocker, and the reason if nothing else does. */
	struct svc_state state;
	struct svc_last_word word;  /* id "": no policy said anything of it */
	enum policy_kind word_kind; /* the policy that `word` is from */
	struct move_wait wait;      /* Its code is empty unless a move of the partition waits. */
	char reason[700], next[400];
	uint64_t since_ms; /* Unix; 0 = not known */
};

/* Sets `y->word` to the policy's decision that led to the entry at `index`. False if it is not known. */
bool why_find_decision(struct why *y, enum policy_kind kind, raft_index index);
/* Sets `y->next` to the text, or to a note that the policy is paused. */
void why_set_next(struct why *y, enum policy_kind kind, const char *text);

/* The column `explain` of states.def. */
void why_explain_held(struct why *y);
void why_explain_leaderless(struct why *y);
void why_explain_unplaced(struct why *y);
void why_explain_dead_source(struct why *y);
void why_explain_dead_owner(struct why *y);
void why_explain_leader_fault(struct why *y);
void why_explain_loss(struct why *y);
void why_explain_follower_fault(struct why *y);
void why_explain_unreachable(struct why *y);
void why_explain_dead_target(struct why *y);
void why_explain_stalled_move(struct why *y);
void why_explain_losing_move(struct why *y);
void why_explain_wait(struct why *y);
void why_explain_move(struct why *y);
void why_explain_drain(struct why *y);
void why_explain_set_aside(struct why *y);
void why_explain_lag(struct why *y);
void why_explain_missing_replicas(struct why *y);
void why_explain_placed(struct why *y);

void why_explain_fenced_shard(struct why *y);
void why_explain_resting_shard(struct why *y);
void why_explain_stopped_shard(struct why *y);
void why_explain_recall(struct why *y);
void why_explain_stuck_recall(struct why *y);
void why_explain_unplaced_shard(struct why *y);
void why_explain_failed_shard(struct why *y);
void why_explain_stuck_growth(struct why *y);
void why_explain_growth(struct why *y);
void why_explain_stuck_handover(struct why *y);
void why_explain_handover(struct why *y);
void why_explain_starting_shard(struct why *y);
void why_explain_retried_shard(struct why *y);

/* These amend the explanation of any state. */
void why_explain_bare_server(struct why *y);
void why_add_expired_owner(struct why *y); /* to `cause_text` */
void why_add_remedy(struct why *y);
void why_add_liveness_reason(struct why *y);

/* why_queue.c */
MUST_CHECK int why_read_queue(struct svc *s, struct store_txn *txn, const struct fsm_topic *topic,
                              struct why_queue *out);
void why_add_wait(struct why *y);
void why_put_wait(const struct why *y, struct json_writer *w); /* the field "waiting_move", if there is one */

#endif /* SERVICE_STATUS_WHY_INTERNAL_H */
