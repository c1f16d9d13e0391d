/* service/recovery/survey.h - the plan and the report that status, adopt, release and finish share.
 *
 * Thread: the one that serves the request.
 */
#ifndef SERVICE_RECOVERY_SURVEY_H
#define SERVICE_RECOVERY_SURVEY_H

#include "fsm/recovery/reconcile.h"
#include "service/fleet.h"
#include "service/write.h"

/* The fields of all request bodies. */
struct recovery_body {
	struct str topic, topic_id, leader, predecessor;
	struct opt_u64 partition;
	struct str_list keep_settings; /* See floor_plan. */
	bool replace, accept_data_loss, all_deletions;
};

struct json_list {
	struct buf items;
	uint64_t count;
};

struct survey {
	const struct svc_request *rq;
	struct store_txn *txn; /* of the current step */
	struct fsm_recovery hold;
	struct fsm_fleet fleet;
	struct arena arena;
	struct json_list waiting, differences, deletable, witnesses, settings;
	struct json_list retained; /* the ids of the requested topic that have a record */
	struct json_list stateless,
	    missing;             /* after a restore: those topics, and the unknown ones that workers ask for */
	struct json_list needed; /* those of `waiting` whose records a finish could lose */
	uint64_t counts[DIFFERENCE_COUNT];
	uint64_t at_risk; /* logs that may hold records which the partition's leader lacks */
	uint64_t
	    awaited; /* those of `waiting` that an adoption of the requested id needs: all, unless it has a record */
	uint64_t unreported; /* those of `awaited` that have sent no inventory at all in their session */
	uint64_t resumed, held_again;
	uint64_t adoptable;         /* diverged partitions that an adoption would hold again */
	uint64_t would_start_empty; /* partitions that a release leaves held, unless it accepts the loss */
	uint64_t outdated;          /* partitions of a deleted topic that have only outdated logs */
	bool names_topic, was_deleted;
	bool accepts_loss, releases_outdated;
	bool more;
	bool partial; /* only the topics that this request changes are surveyed */
	struct entry_builder commands;
	struct buf position; /* the topic after which a status request continues */
};

/* Overwrites `s`, which needs svc_survey_fini even after a failure. Without `finds_late_logs`, a partial survey skips
 * the settled topics. */
MUST_CHECK int svc_survey_run(struct svc *svc, struct store_txn *txn, const struct svc_request *rq,
                              const struct recovery_body *b, bool finds_late_logs, struct survey *s);
/* The survey of a status request runs in steps. Call this while `s->position` is not empty. */
MUST_CHECK int svc_survey_continue(struct store_txn *txn, struct survey *s);
/* Writes the report into an object that the caller has opened. */
void svc_survey_put_fields(struct json_writer *w, const struct survey *s);
void svc_survey_fini(struct survey *s);

#endif /* SERVICE_RECOVERY_SURVEY_H */
