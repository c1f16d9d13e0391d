/* Readiness and alarms, which both the status and the metrics report. */
#ifndef SERVICE_STATUS_STATUS_H
#define SERVICE_STATUS_STATUS_H

#include "service/status/reasons.h"
#include "service/task.h"

bool svc_is_ready(struct svc *s, char *why, size_t cap); /* `why` is empty when the node is ready */
bool svc_is_current(struct svc *s);                      /* It is ready, and keeps up with what the leader commits. */

typedef void svc_alarm_fn(void *arg, enum svc_reason code, const char *message, uint64_t since_ms); /* Unix */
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

void svc_layout_alarms(struct svc *s, svc_alarm_fn *fn, void *arg);
MUST_CHECK int svc_disk_metrics(struct svc *s, struct store_txn *txn, const struct fsm_members *members,
                                struct buf *out);

void svc_load_alarms(struct svc *s, struct store_txn *txn, const struct fsm_members *members, svc_alarm_fn *fn,
                     void *arg);

void svc_refusal_alarms(struct svc *s, struct store_txn *txn, const struct fsm_members *members, svc_alarm_fn *fn,
                        void *arg);

void svc_login_alarms(struct svc *s, struct store_txn *txn, const struct fsm_members *members, svc_alarm_fn *fn,
                      void *arg);
void svc_login_metrics(struct svc *s, struct store_txn *txn, const struct fsm_members *members, struct buf *out);

void svc_certificate_alarms(struct svc *s, svc_alarm_fn *fn, void *arg);
void svc_certificate_metrics(const struct svc *s, struct buf *out);
void svc_certificate_degraded(const struct svc *s, struct json_writer *w); /* Narad's field of /readyz, if any */

#endif /* SERVICE_STATUS_STATUS_H */
