/* What the explanations of stored partitions and of shards have in common. */
#ifndef SERVICE_STATUS_WHY_INTERNAL_H
#define SERVICE_STATUS_WHY_INTERNAL_H

#include "fsm/history.h"
#include "fsm/partitions/assignments.h"
#include "fsm/serving/serving.h"
#include "service/policies/policies.h"
#include "service/status/layout.h"

struct why {
	struct svc *svc;
	struct store_txn *txn;
	const struct fsm_members *members;
	const struct fsm_topic *topic;
	uint32_t partition;
	struct fsm_owner o;
	struct fsm_replicas set;
	const struct svc_topic_facts *facts;
	const struct svc_layout_facts *layout;
	struct svc_decision_search *decisions;
	struct svc_condition *member_conditions; /* by fsm_members_position; `state` is NULL until one is needed */
	struct fsm_cause cause;
	const char *cause_text;   /* NULL if the cause is not known */
	uint64_t absent_since_ms; /* Unix; 0 unless the leader is down */

	/* the answer */
	const char *code;
	struct svc_last_word word; /* id "": no policy said anything of it */
	char reason[700], next[400];
	struct str lost_on; /* See fsm_get_loss. */
	struct str blocker;
	struct fsm_fault fault; /* the blocker's */
	uint64_t since_ms;      /* Unix; 0 = not known */
};

/* Sets `y->word` to the policy's decision that led to the entry at `index`. False if it is not known. */
bool why_find_decision(struct why *y, enum policy_kind kind, raft_index index);
/* Sets `y->next` to the text, or to a note that the policy is paused. */
void why_set_next(struct why *y, enum policy_kind kind, const char *text);

void why_explain_unplaced(struct why *y);
void why_explain_placed(struct why *y);
/* `run` is the reason why the owner does not serve the shard, if there is one. */
void why_explain_shard(struct why *y, struct fsm_fault run);

#endif /* SERVICE_STATUS_WHY_INTERNAL_H */
