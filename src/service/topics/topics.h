/* Load, plan and render topics. Writes of children and partitions use these too. */
#ifndef SERVICE_TOPICS_TOPICS_H
#define SERVICE_TOPICS_TOPICS_H

#include "service/write.h"

void svc_fail_topic_missing(struct svc_answer *a);
void svc_put_topic_open(struct buf *out, const struct fsm_topic *t);                /* without the closing brace */
int svc_put_topic_shown(struct svc *s, const struct fsm_topic *t, struct buf *out); /* as the client may see it */
/* Give a response that holds only the topic the entity tag that a GET would have. */
void svc_tag_topic(struct svc *s, struct store_txn *txn, const struct fsm_topic *t, struct svc_answer *a);
void svc_put_schema(struct svc_answer *a, struct str topic, uint32_t version, struct str document);
/* "unassigned", "unknown", "alive" or "dead". */
const char *svc_owner_liveness(const struct fsm_members *members, struct str owner);

/* A topic as a write will leave it. Strings are in the task's arena. */
struct svc_topic_plan {
	struct topic topic;
	struct str tail; /* its struct topic_extra, as `,"field":value...` */
};

/* Load the path's topic, and check ?id= and If-Match. `stored` may be NULL; it borrows from `txn`. */
enum svc_verdict svc_topic_load(struct svc_task *t, struct store_txn *txn, struct svc_topic_plan *plan,
                                struct fsm_topic *stored, struct svc_answer *a, int *rc);
/* Load any topic, or refuse with `missing`. */
enum svc_verdict svc_topic_load_record(struct svc_task *t, struct store_txn *txn, struct str name, int missing,
                                       struct topic *out, struct svc_answer *a, int *rc);
/* Require the topic's owner or an admin. */
enum svc_verdict svc_topic_authorize(struct svc_task *t, const struct topic *topic, struct svc_answer *a);
/* Rebuild plan->tail. */
void svc_topic_plan_extra(struct svc_task *t, struct svc_topic_plan *plan, const struct topic_extra *extra);
enum svc_verdict svc_topic_plan_stored_extra(struct svc_task *t, struct store_txn *txn, struct svc_topic_plan *plan,
                                             int *rc);
void svc_topic_put_planned(const struct svc_topic_plan *plan, struct buf *out);
/* Respond with the stored topic if this write changed it last, otherwise with the plan. */
void svc_topic_respond(struct svc_task *t, const struct svc_topic_plan *plan, int status, raft_index index,
                       struct svc_answer *a);

/* The partition after the last one that the request's `first` and `limit` select. */
uint32_t svc_topic_page_end(const struct svc_request *rq, const struct fsm_topic *t);

#endif /* SERVICE_TOPICS_TOPICS_H */
