/* model/faults.h - what brokers report about themselves and their leaders, and what the controller concludes. */
#ifndef MODEL_FAULTS_H
#define MODEL_FAULTS_H

#include "codec/field.h"

#define FAULT_ITEMS_MAX 1000 /* in one page of a report */
#define FAULT_REASON_MAX 200 /* bytes */

enum replica_condition {
	REPLICA_FAILED,      /* It cannot serve, as leader or follower. */
	REPLICA_STARTING,    /* It leads, is not ready yet, and makes progress. */
	REPLICA_ACCUSES,     /* It follows, and cannot reach the leader. */
	REPLICA_UNCONFIRMED, /* It leads, and has sent no report in this epoch. Brokers do not report this one, */
	REPLICA_SUCCESSOR,   /* nor this: it leads because its predecessor could not. */
};
/* False if brokers cannot report such a state. */
bool replica_condition_parse(struct str name, enum replica_condition *out);

struct replica_fault {
	struct str topic, topic_id;
	uint32_t partition;
	uint64_t leader_epoch;
	struct str state, reason;
};
/* The name of the first invalid field, or NULL. */
const char *replica_fault_invalid_field(const struct replica_fault *f);

/* A page of a broker's list of faults. The last page withdraws whatever was reported before the first. */
struct cmd_broker_faults {
	struct str id;
	uint64_t sequence;
	struct str broker; /* Why the whole broker cannot serve, or empty. */
	struct record_list replicas;
	uint32_t page; /* from 0 */
	bool more;
};

/* These bits are stored in the log. */
enum broker_mark {
	MARK_NO_LEASE = 1 << 0,     /* Its heartbeats arrive, but do not renew its lease. */
	MARK_ISOLATED = 1 << 1,     /* Most replicas of a partition that it leads have been accusing it for a while. */
	MARK_UNRESPONSIVE = 1 << 2, /* It was accused, and did not answer the prompt. */
	MARK_BACKOFF = 1 << 3,      /* Its last failure is too recent for new work. */
	MARK_DELAYED = 1 << 4,      /* The same, and enough other brokers can take that work. */
	MARK_DEPOSED = 1 << 5,      /* It was replaced early, and may still rely on its lease. */
	MARK_AVOIDED = 1 << 6,      /* A move to it stalled a short while ago. */
	MARK_ALL = (1 << 7) - 1,
};

/* The controller's conclusions. They have no effect unless the broker's observed state still has this version. */
struct cmd_broker_marks {
	struct str id;
	uint64_t version;
	uint32_t marks, failures;
	uint64_t overdue;
};

/* The body of a heartbeat. */
struct member_heartbeat {
	struct opt_bool lease_valid;
};

extern const struct record_type replica_fault_type, cmd_broker_faults_type, cmd_broker_marks_type;
extern const struct record_type member_heartbeat_type;

#endif /* MODEL_FAULTS_H */
