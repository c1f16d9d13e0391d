/* What is wrong with the layout. The leader has the full picture. */
#ifndef SERVICE_STATUS_LAYOUT_H
#define SERVICE_STATUS_LAYOUT_H

#include "fsm/causes.h"
#include "fsm/fleet.h"
#include "fsm/partitions/assignments.h"
#include "model/violations.h"
#include "service/status/verdict.h"

/* Returns a warning if the setting names a tag that no member has, and otherwise NULL. */
const char *svc_find_unused_tag(const struct fsm_fleet *fleet, enum fsm_fleet_setting s,
                                const struct fsm_members *members, struct arena *arena);
void svc_check_layout(struct store_txn *txn, const struct fsm_members *members, struct arena *arena, svc_notice_fn *fn,
                      void *arg);

/* What `why` needs for the partitions of one topic. The caller sets `members`. */
struct svc_layout_facts {
	const struct fsm_members *members;
	struct str topic;
	struct fsm_fleet fleet;
	const char *violations; /* the topic's lines of struct violations */
};

MUST_CHECK int svc_layout_facts_read(struct store_txn *txn, struct str topic, struct arena *arena,
                                     struct svc_layout_facts *out);
const char *svc_describe_cause(struct store_txn *txn, const struct fsm_cause *c, bool is_shard, struct arena *arena);
/* These write a field of an open JSON object. */
void svc_put_violations(struct json_writer *w, const struct svc_layout_facts *f, uint32_t partition,
                        const struct fsm_replicas *set, struct arena *arena);
void svc_put_cause(struct json_writer *w, const struct fsm_cause *c, const char *description);

/* What the last audit has found. It is empty except on the Raft leader. */
const struct unprotected *svc_read_unprotected(struct arena *arena);

#endif /* SERVICE_STATUS_LAYOUT_H */
