/* model/protocol.h - records and entry payloads of the partition protocol. See docs/brokers/README.md. */
#ifndef MODEL_PROTOCOL_H
#define MODEL_PROTOCOL_H

#include "codec/field.h"

/* The rules that a broker declares it follows. These bits are stored in the log. */
enum broker_feature {
	BROKER_LEASE = 1 << 0,          /* It stops writing when lease_ms runs out. */
	BROKER_MIN_IN_SYNC = 1 << 1,    /* It acknowledges nothing below the topic's min_in_sync. */
	BROKER_FENCING = 1 << 2,        /* Its reports name the assignment version and the follower's registration. */
	BROKER_LOG_ENDS = 1 << 3,       /* It reports its log end for partitions without a leader. */
	BROKER_BYTE_OFFSETS = 1 << 4,   /* Its offsets count bytes, so the cluster's replica_lag does not apply. */
	BROKER_LOAD = 1 << 5,           /* It sends load reports, so a new leader waits for one. */
	BROKER_PROTOCOL_3 = 1 << 6,     /* It follows the rules of release 0.3.0. */
	BROKER_EARLY_HANDOVER = 1 << 7, /* Once its successor acknowledges, it cannot, even within its lease. */
	BROKER_PROTOCOL_4 = 1 << 8,     /* It follows the rules of release 0.4.0. */
	BROKER_PROGRESS = 1 << 9,       /* It reports the progress of slow work, so its silence means a stall. */
	BROKER_QUORUM_ACKS = 1 << 10,   /* It acknowledges before all in-sync replicas have a write. */
	BROKER_PROTOCOL_6 = 1 << 11,    /* It follows the rules of release 0.6.0. */
	BROKER_COPY_RATE = 1 << 12,     /* It obeys max_copy_rate. */
};

/* Unknown names are ignored, so that a newer broker can register with an older cluster. */
uint32_t broker_features_parse(const struct str_list *names);
/* Write the "features" field of an open JSON object. */
void broker_features_write(struct json_writer *w, uint32_t features);
void broker_features_write_as(struct json_writer *w, const char *field, uint32_t features);

/* The intervals that follow from the cluster's settings. */
struct member_timing {
	uint64_t heartbeat_ms;
	uint64_t late_ms; /* A member that is silent for this long has missed a heartbeat. */
	uint64_t lease_ms;
	/* For a broker without BROKER_LEASE. It derives its own, longer lease and needs fewer heartbeats. */
	uint64_t legacy_heartbeat_ms, legacy_lease_ms;
	uint64_t dead_after_ms;
};
struct member_timing member_timing_of(int64_t heartbeat_ms, int64_t failover_after_s, int64_t dead_after_s);

#define LOST_LOGS_MAX 1000 /* in one registration */

/* A log that is not as the broker's clean stop left it. */
struct lost_log {
	struct str topic, topic_id;
	uint32_t partition;
};
extern const struct record_type lost_log_type, cmd_broker_register_4_type;

/* Record that these partitions have lost records with the member's logs. The Raft leader has selected them, so that
 * rule can change without a new entry type. Only the topic's id is checked, because no later assignment undoes a loss.
 */
struct cmd_logs_lost {
	struct str member;
	struct record_list logs; /* of struct lost_log */
};
extern const struct record_type cmd_logs_lost_type;

/* A disk has asked to register as a member that has another disk, and was refused. */
struct cmd_store_claim {
	struct str id, store_id;
};
extern const struct record_type cmd_store_claim_type;

#define BROKER_PORTS_MAX 4096 /* in one report */

/* The port on which one replica serves clients, on its broker's host. */
struct replica_port {
	struct str topic, topic_id;
	uint32_t partition, port;
};
/* The name of the first invalid field, or NULL. */
const char *replica_port_invalid_field(const struct replica_port *p);

/* All such ports of a broker. The list replaces one with a lower sequence number. */
struct cmd_broker_ports {
	struct str id;
	uint64_t sequence;
	struct record_list replicas;
};
extern const struct record_type replica_port_type, cmd_broker_ports_type;

/* Register a broker. Without proof that it kept its data, it loses leadership and in-sync status. */
struct cmd_broker_register {
	const struct cmd_member_register *member;
	uint32_t features;
	uint64_t lease_ms;
	bool beside;                /* The member is a server, which keeps its own record. */
	struct str running_session; /* The session of a process that has not restarted, or empty. */
	struct str stopped_session; /* The session of a process that stopped cleanly, or empty. */
	/* Only in BROKER_REGISTER_3: */
	bool from_predecessor; /* Its data belongs to a cluster that this one succeeds, */
	uint64_t seen_index;   /* in which it acted on this index. */
	/* Only in BROKER_REGISTER_4, which is a heartbeat if the member already has this session: */
	uint64_t replaces;            /* The member's current registration, or 0. Any other value is refused. */
	struct record_list lost_logs; /* The exceptions to `stopped_session`. */
	bool empty;                   /* The disk stores no partition. */
};

/* Lets the member's next registration come with another disk. */
struct cmd_member_admit {
	struct str id;
	bool accept_data_loss;
};
extern const struct record_type cmd_member_admit_type;

/* Refuses the whole entry unless the member is dead and its lease has run out. It changes nothing. */
struct cmd_member_down {
	struct str id;
	bool nothing_lost; /* The member must also not have the only complete replica of any records. */
};

struct cmd_broker_heartbeat {
	struct str id;
	int64_t at; /* Unix seconds */
	uint64_t lease_ms;
};

/* A heartbeat that can share an entry. It is never rejected: with a stale session, it does nothing. */
struct cmd_broker_renew {
	struct str id, session;
	int64_t at; /* Unix seconds */
	uint64_t lease_ms;
};

/* Visit the next partitions of a change that concerns all of a member's; see fsm/members/steps.h. Such a change later
 * in the same entry is left to further steps if the member has more partitions than this. */
struct cmd_member_step {
	struct str id;
	uint32_t partitions;
};
extern const struct record_type cmd_broker_renew_type, cmd_member_step_type;

/* Record which of a broker's timers ran out. Each is named by the index that started it (0: it is still running), so a
 * heartbeat that is applied first voids the timeout. */
struct cmd_broker_timeout {
	struct str id;
	uint64_t lease_from;
	uint64_t longer_lease_from;
	uint64_t silent_from;
};

/* Remove the followers whose brokers are silent, when this is applied, from the in-sync sets of these partitions. */
struct cmd_replicas_evict {
	struct str topic;
	struct i64_list partitions;
};

/* One partition in one state. A command that carries it is refused once the assignment has changed. */
struct partition_version {
	struct str topic;
	struct str topic_id;
	int64_t partition;
	uint64_t version;
};

/* Start a new epoch under `leader`. An empty `leader` takes the partition offline in the same epoch. */
struct cmd_leader_elect {
	struct partition_version at;
	struct str leader;
	bool unclean;  /* The new leader need not be in sync or eligible. */
	bool handover; /* The current leader is responsive, so its lease is revoked instead of waited out. */
	struct str reason;
	bool early; /* Not stored: it selects the entry type CMD_EARLY_HANDOVER. */
};

/* The result of a leader's report on one replica, which may be its own. It always raises the version. */
struct cmd_replica_report {
	struct partition_version at;
	struct str replica;
	bool in_sync;
	bool incomplete; /* It lacks acknowledged records, so it cannot be eligible. */
	bool add;        /* It is not a replica of the partition yet. */
};

/* A leader's first report of an epoch, if it changes nothing else. The partition and its version stay as they are. */
struct cmd_leader_confirm {
	struct str topic;
	int64_t partition;
	struct str leader;
	uint64_t index;    /* of the entry that started the epoch, or 0 */
	uint64_t released; /* The replicas that were removed up to this assignment version are no longer needed. */
};

/* A member gives up leadership and in-sync status for one partition. */
struct cmd_replica_resign {
	struct partition_version at;
	struct str replica;
	bool data_lost;
};

struct cmd_topic_durability {
	struct str topic;
	struct str expect_id;
	int64_t min_in_sync;
	bool write_without_lease;
};

/* Request bodies. */
struct partition_resign {
	struct str topic_id;
	struct opt_u64 leader_epoch;
	struct opt_bool data_lost;
};

struct partition_elect {
	struct str topic_id;
	struct opt_bool accept_data_loss;
};

extern const struct record_type cmd_broker_register_type, cmd_broker_heartbeat_type, cmd_broker_timeout_type;
extern const struct record_type cmd_broker_register_3_type, cmd_member_down_type;
extern const struct record_type cmd_leader_elect_type, cmd_replica_report_type, cmd_replica_resign_type;
extern const struct record_type cmd_topic_durability_type, partition_resign_type, partition_elect_type,
    cmd_replicas_evict_type, cmd_leader_confirm_type;

#endif /* MODEL_PROTOCOL_H */
