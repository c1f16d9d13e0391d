/* Readiness and alarms, which both the status and the metrics report. */
#ifndef SERVICE_STATUS_STATUS_H
#define SERVICE_STATUS_STATUS_H

#include "service/task.h"

bool svc_is_ready(struct svc *s, char *why, size_t cap); /* `why` is empty when the node is ready */

enum svc_alarm {
	SVC_ALARM_POLICY_FAULT,
	SVC_ALARM_UNPLACED,
	SVC_ALARM_LEADERLESS,
	SVC_ALARM_LOG_HELD,
	SVC_ALARM_SNAPSHOT_FAILED,
	SVC_ALARM_POLICY_FILES_DIFFER,
	SVC_ALARM_FLAGS_DIFFER,
	SVC_ALARM_STOPPED,
	SVC_ALARM_DISK_LOW,
	SVC_ALARM_OTHER_CLUSTER,
	SVC_ALARM_SERVER_REFUSED,
	SVC_ALARM_SERVER_ROLLED_BACK,
	SVC_ALARM_SERVER_AHEAD,
	SVC_ALARM_SERVER_DUPLICATE,
	SVC_ALARM_CLOCK_SKEW,
	SVC_ALARM_DIGEST_MISMATCH,
	SVC_ALARM_RECOVERY_HOLD,
	SVC_ALARM_ROLLED_BACK,
	SVC_ALARM_OFFLINE,
	SVC_ALARM_UNDER_REPLICATED,
	SVC_ALARM_BELOW_MIN_IN_SYNC,
	SVC_ALARM_CERTIFICATE_EXPIRING,
	SVC_ALARM_CERTIFICATE_EXPIRED,
	SVC_ALARM_CERTIFICATE_RELOAD_FAILED,
	SVC_ALARM_BROKER_FAULT,
	SVC_ALARM_RECORDS_LOST,
	SVC_ALARM_LEADER_UNREACHABLE,
	SVC_ALARM_REPLICA_STALLED,
	SVC_ALARM_LOAD_REPORT_MISSING,
	SVC_ALARM_BROKER_DISK_FULL,
	SVC_ALARM_FLAPPING,
	SVC_ALARM_LEADERS_ACCUSED,
	SVC_ALARM_MOVE_STALLED,
	SVC_ALARM_MIN_IN_SYNC_PENDING,
	SVC_ALARM_TOKEN_EXPIRING,
	SVC_ALARM_REGISTRATION_REFUSED,
	SVC_ALARM_DISK_SLOW,
	SVC_ALARM_SHARD_FAILED,
	SVC_ALARM_HANDOVER_STUCK,
	SVC_ALARM_COUNT,
};
extern const char *const svc_alarm_names[SVC_ALARM_COUNT];
typedef void svc_alarm_fn(void *arg, enum svc_alarm code, const char *message, uint64_t since_ms); /* Unix */
/* Calls `fn` for each thing that an operator should look at now. */
int svc_each_alarm(struct svc *s, struct store_txn *txn, const struct fsm_members *members, svc_alarm_fn *fn,
                   void *arg);
bool svc_hold_is_precaution(struct svc *s, struct store_txn *txn); /* Such a hold raises no alarm. */

void svc_fault_alarms(struct svc *s, struct store_txn *txn, const struct fsm_members *members, svc_alarm_fn *fn,
                      void *arg);
void svc_shard_alarms(struct svc *s, struct store_txn *txn, svc_alarm_fn *fn, void *arg);
void svc_fault_metrics(const struct fsm_members *members, struct buf *out);

void svc_move_alarms(struct svc *s, struct store_txn *txn, svc_alarm_fn *fn, void *arg);
MUST_CHECK int svc_move_metrics(struct svc *s, struct store_txn *txn, const struct fsm_members *members,
                                struct buf *out);

void svc_load_alarms(struct svc *s, struct store_txn *txn, const struct fsm_members *members, svc_alarm_fn *fn,
                     void *arg);

void svc_refusal_alarms(struct svc *s, svc_alarm_fn *fn, void *arg);

void svc_login_alarms(struct svc *s, struct store_txn *txn, const struct fsm_members *members, svc_alarm_fn *fn,
                      void *arg);
void svc_login_metrics(struct svc *s, struct store_txn *txn, const struct fsm_members *members, struct buf *out);

void svc_certificate_alarms(struct svc *s, svc_alarm_fn *fn, void *arg);
void svc_certificate_metrics(const struct svc *s, struct buf *out);
void svc_certificate_degraded(const struct svc *s, struct json_writer *w); /* Narad's field of /readyz, if any */

#endif /* SERVICE_STATUS_STATUS_H */
