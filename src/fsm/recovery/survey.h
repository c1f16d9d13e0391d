/* fsm/recovery/survey.h - compares one partition with its reports, for reconcile.c. */
#ifndef FSM_RECOVERY_SURVEY_H
#define FSM_RECOVERY_SURVEY_H

#include "fsm/recovery/reconcile.h"
#include "fsm/recovery/recovery_internal.h"

struct partition_survey {
	struct store_txn *txn;
	struct arena *arena;
	const struct fsm_recovery *hold;
	const struct reconcile_options *options;
	struct difference difference; /* The caller names the partition, and the kind that it has if it is unknown. */
	struct resume_facts facts;    /* The caller sets `replicas`. */

	bool is_held;
	struct fsm_owner owner;
	struct risk_basis basis;
	size_t current_logs; /* The outdated logs of `difference` come after this many. */

	/* The commands of `difference` point here. */
	struct resume_plan plan;
	struct cmd_topic_replicas raise;
	struct cmd_recovery_resume resume;
	struct cmd_recovery_rehold rehold;
};

/* `topic` is NULL if the metadata lacks the partition. */
MUST_CHECK int survey_load(struct partition_survey *s, const struct fsm_topic *topic, const struct inventory_row *rows,
                           size_t count);
void survey_plan_resume(struct partition_survey *s);
/* Call it after survey_plan_resume. */
enum difference_kind survey_classify_held(const struct partition_survey *s);
/* For a partition that is in service, or whose id was replaced. It differs only by logs that are at risk or that its
 * assignment does not name. Returns false if there are none. */
bool survey_classify_served(struct partition_survey *s);

#endif /* FSM_RECOVERY_SURVEY_H */
