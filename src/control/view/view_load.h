/* Load reports, move progress and history in the view. `topic_key` comes from fsm_topic_key. */
#ifndef CONTROL_VIEW_VIEW_LOAD_H
#define CONTROL_VIEW_VIEW_LOAD_H

#include "control/view/view.h"
#include "fsm/history.h"
#include "fsm/reports/reports.h"

/* Gets the smoothed value. False: the number was not reported, or the report has expired. */
bool view_partition_stat(const struct cluster_view *v, uint64_t topic_key, uint32_t p, struct str name, double *out);

/* The value of FSM_REPORT_MEMBER_HISTORY. */
struct view_member_history {
	struct fsm_history history;
	bool alive;
	bool shows_as_server; /* It was described as one, and has since been registered as a broker. */
};

struct view_partition {
	struct str topic;
	uint64_t topic_key;
	uint32_t partition;
	struct fsm_owner owner;
	struct fsm_replicas set;
};

MUST_CHECK int view_read_partition(const struct cluster_view *v, const struct fsm_topic *t, struct str topic_id,
                                   uint32_t p, struct view_partition *out);
struct fsm_report_key view_partition_key(enum fsm_report_kind kind, const struct view_partition *p);
MUST_CHECK int view_partition_history(const struct cluster_view *v, const struct view_partition *p,
                                      struct fsm_history *out);

MUST_CHECK int view_member_history(const struct cluster_view *v, struct str id, struct fsm_history *out);

/* The numbers of a member's `ledger`, by their place in struct fsm_disk. */
#define VIEW_LEDGER_NUMBERS 7
extern const struct view_ledger_number {
	const char *name;
	size_t offset;
} view_ledger_numbers[VIEW_LEDGER_NUMBERS];

#endif /* CONTROL_VIEW_VIEW_LOAD_H */
