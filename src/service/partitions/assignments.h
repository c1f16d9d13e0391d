/* Load and render the assignment of one partition. */
#ifndef SERVICE_PARTITIONS_ASSIGNMENTS_H
#define SERVICE_PARTITIONS_ASSIGNMENTS_H

#include "service/topics/topics.h"

const char *svc_assignment_state(const struct fsm_owner *o, const struct fsm_members *members);
/* Parse a page token of the form "topic:partition". */
bool svc_parse_partition_token(struct str token, struct fsm_place *out);
/* The set is empty if the topic is not replicated. */
int svc_get_replicas(struct store_txn *txn, const struct fsm_topic *t, uint32_t p, struct fsm_replicas *out);
/* Load the path's topic. Check that it has the path's partition, and the id `expect_id` if that is given. */
enum svc_verdict svc_partition_load(struct svc_task *t, struct store_txn *txn, struct svc_topic_plan *plan,
                                    struct str expect_id, struct fsm_topic *stored, struct svc_answer *a, int *rc);
/* Respond with the stored assignment, or with `left` and `copies` if it is not stored. */
void svc_partition_respond(struct svc_task *t, const struct svc_topic_plan *plan, int status, raft_index index,
                           const struct fsm_owner *left, const struct fsm_replicas *copies, struct svc_answer *a);

#endif /* SERVICE_PARTITIONS_ASSIGNMENTS_H */
