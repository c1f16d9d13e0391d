/* service/partitions/report_evaluation.h - what each report of a request to /v1/replicas/fetch changes.
 *
 * Ownership: the task's arena.   Thread: the http thread that owns the task.
 */
#ifndef SERVICE_PARTITIONS_REPORT_EVALUATION_H
#define SERVICE_PARTITIONS_REPORT_EVALUATION_H

#include "fsm/partitions/facts.h"
#include "fsm/reports/reports.h"
#include "service/members/members.h"
#include "service/write.h"

struct reported_topic {
	struct fsm_topic stored;
	struct str id;
	struct topic_extra extra;
};

struct svc_report {
	const struct replica_report *said;
	const struct reported_topic *topic; /* NULL if there is none; borrows from the transaction */
	const char *code;                   /* why it is refused, or NULL */
	bool changes;                       /* the in-sync set */
	bool shows_state;                   /* in spite of `code`, so that the leader can catch up */
	bool is_unreplicated;               /* It only says how long a write takes. */
	bool proposes;                      /* `command` goes into the entry */
	struct cmd_replica_report command;
	struct cmd_leader_confirm confirmation; /* goes into the entry if svc_report_confirms */
	bool policy_checked;                    /* `allowed` has decided on the new replica, */
	const char *policy_code;                /* and this is its refusal, or NULL */
};

struct svc_reports {
	struct replicas_fetch body;
	struct svc_report *items;
	struct reported_topic *topics; /* one for each item */
	struct str response;           /* written during the check, if the entry changes no partition */
	size_t count;
	unsigned policy_calls, evictions;
	bool has_former;    /* some partition has a former replica */
	bool planning;      /* the response is for SVC_INDEX_PLANNED */
	struct str sender;  /* the calling member; p is NULL for an operator or a server */
	struct str vouched; /* without a session: the last leader that was authorised */
};

struct reported {
	const struct reported_topic *topic;
	struct fsm_owner owner;
	struct fsm_replicas set;
	uint32_t features; /* of the leader */
	bool follower_failed;
};

/* Sets the `topic` of each report. Call it again in each new transaction. */
MUST_CHECK int svc_reports_load_topics(struct svc_task *t, struct store_txn *txn);
/* Loads the report's partition. Sets `code` if there is none, or if it has another epoch. */
MUST_CHECK int svc_report_load(struct store_txn *txn, const struct svc_report *item, struct reported *out,
                               const char **code);
/* Fills `r` with its refusal or its commands. Any verdict but SVC_VERDICT_OK applies to the whole request. */
enum svc_verdict svc_report_evaluate(struct svc_task *t, struct store_txn *txn, const struct fsm_members *members,
                                     struct svc_report *r, struct svc_answer *a, int *rc);
bool svc_report_confirms(const struct svc_report *r);
bool svc_report_must_end_eligibility(const struct reported *at);

#endif /* SERVICE_PARTITIONS_REPORT_EVALUATION_H */
