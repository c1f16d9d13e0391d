/* The state of topic and schema writes, and their calls to the placement and schema policies. */
#ifndef SERVICE_TOPICS_TOPIC_WRITE_H
#define SERVICE_TOPICS_TOPIC_WRITE_H

#include "service/partitions/moves.h"
#include "service/topics/topics.h"

#define SVC_AVOID_MAX 128

/* One partition that wants an owner. */
struct svc_new_partition {
	uint32_t partition;
	struct str_list owners; /* the owner, or the leader and then the other copies; none = left to the sweep */
};

/* A schema document on its way to become a topic's next version. */
struct svc_schema_change {
	struct str document; /* without its white space; p NULL: the write has none */
	/* made by check */
	bool is_new;     /* it is to be stored; else the latest version says the same */
	int64_t version; /* then as this one */
	/* what the policy said, good for one version of one incarnation */
	struct svc_schema_question *question; /* being asked, or about to be */
	int64_t judged_after;                 /* the latest version it was compared with, 0 = none; -1: not judged */
	struct str judged_id;
	enum svc_schema_result result;
	char reason[SVC_SCHEMA_REASON_MAX + 1];
	unsigned asked; /* times */
};

struct svc_topic_write {
	union {
		struct topic_create create;
		struct topic_alter alter;
	} body;
	struct svc_topic_plan plan;
	struct topic_extra extra; /* valid if has_extra */
	bool has_extra, becomes_stateless;
	bool has_config, has_durability, has_replication, has_wanted_minimum; /* which parts change */
	struct svc_aborts aborts;  /* additions that a lower replica count makes unnecessary */
	raft_index waiting_since;  /* The leaders must send a heartbeat after this index. */
	uint64_t waiting_since_ms; /* monotonic */
	uint32_t below_minimum;    /* existing partitions that a higher min_in_sync stops */
	struct svc_schema_change schema;
	struct topic partner;                   /* the parent of a new child */
	char id[HEX64_SIZE], epoch[HEX64_SIZE]; /* generated once, so that every attempt uses the same */
	int64_t created_at;

	struct svc_new_partition *wants;
	size_t want_count;
	size_t lead;       /* commands in the entry before the first placement */
	struct str *avoid; /* owners that were rejected at apply */
	size_t avoid_count;
	size_t capacity; /* of wants and left_out */
	unsigned place_tries;
	bool *left_out;     /* by partition: left to the placement controller */
	char unplaced[256]; /* the reason for that, or "" */
	struct svc_placement *placement;
	bool owes_outcome; /* the outcome of `decision` is not reported yet */
	uint64_t decision;
};

/* The `prepare`, `completed` and `cleanup` hooks of a write that adds partitions. */
void svc_placement_prepare(struct svc_task *t);
bool svc_placement_completed(struct svc_task *t);
void svc_placement_cleanup(struct svc_task *t);

/* replication.c. The checks apply the request's replicas, min_in_sync and related options to `extra`. */
enum svc_verdict svc_replication_check_create(struct svc_task *t, struct svc_answer *a);
enum svc_verdict svc_replication_check_alter(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc);
void svc_replication_build(const struct svc_topic_write *w, struct entry_builder *b);
/* Warn of new partitions that start with fewer replicas than min_in_sync. A dry run estimates their placement. */
MUST_CHECK int svc_warn_if_replicas_do_not_fit(struct svc_task *t, struct store_txn *txn); /* disk_fit.c */
void svc_replication_warn_new(struct svc_task *t);

void svc_schema_set_document(struct svc_task *t, struct str document);
/* May the document follow version `latest`? Calls the policy at most once per version. */
enum svc_verdict svc_schema_check(struct svc_task *t, struct store_txn *txn, const struct topic *topic, int64_t latest,
                                  struct svc_answer *a, int *rc);
/* The same for a stored topic. `base`, if set, must be its latest version. */
enum svc_verdict svc_schema_check_next(struct svc_task *t, struct store_txn *txn, const struct fsm_topic *stored,
                                       const struct opt_i64 *base, struct svc_answer *a, int *rc);
void svc_schema_build(struct svc_task *t, struct entry_builder *b);
void svc_schema_cleanup(struct svc_task *t);

#endif /* SERVICE_TOPICS_TOPIC_WRITE_H */
