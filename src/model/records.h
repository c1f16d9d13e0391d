/* model/records.h - the records of the eight buckets, and the bodies of requests.
 *
 * Stored records carry Narad's fields under Narad's names in Narad's order, so that a bucket can be carried over and
 * back byte for byte. What veena adds stands in databases and records of its own. Request bodies are read strictly; a
 * field that no release of this daemon acts upon is not in their tables, so it is refused instead of ignored.
 *
 * Integers that are `int` in Narad are int64_t here. Lists of sub-records name their struct in the comment.
 * Thread: any.
 */
#ifndef MODEL_RECORDS_H
#define MODEL_RECORDS_H

#include <stdint.h>

#include "codec/field.h"

/* ---- bucket "topics": key = name ---- */

/* What makes a child topic a stub: its records go to a topic of another cluster. */
struct remote_link {
	struct str name;      /* of the remote */
	struct str topic;     /* on the remote */
	struct str target_id; /* its incarnation; "" = not served */
	struct str from;      /* "attach", "unconsumed" or "earliest" */
	int64_t lanes;        /* 1..8 */
	bool paused;
	struct str pause_reason;
	struct str paused_by; /* shown to admins only */
	int64_t paused_at_ms;
	struct offsets_map skip; /* offsets given up, ascending */
	struct str created_by;   /* shown to admins only */
};

struct topic {
	struct str name;
	struct str id;        /* incarnation: 16 hex; "" on topics of old releases */
	int64_t partitions;   /* 0 only on a stub */
	int64_t retention_ms; /* 0 = for ever */
	int64_t visibility_timeout_ms;
	int64_t max_in_flight_per_partition;
	int64_t max_acked_ahead_per_partition;
	int64_t created_at;       /* Unix seconds */
	struct str owner;         /* user */
	struct str role;          /* "standalone", "parent" or "child"; "" reads as standalone */
	struct str_list children; /* in the order they were attached */
	struct str parent;
	struct str attach_epoch; /* 16 hex */
	int64_t fanout_delay_ms;
	struct i64_list attach_offsets;   /* the parent's high watermark per partition at the attach */
	const struct remote_link *remote; /* NULL unless a stub */
};

#define TOPIC_ROLE_STANDALONE "standalone"
#define TOPIC_ROLE_PARENT "parent"
#define TOPIC_ROLE_CHILD "child"

static inline bool topic_is_child(const struct topic *t)
{
	return str_is(t->role, TOPIC_ROLE_CHILD);
}
static inline bool topic_is_parent(const struct topic *t)
{
	return str_is(t->role, TOPIC_ROLE_PARENT);
}
static inline bool topic_is_stub(const struct topic *t)
{
	return t->remote && topic_is_child(t);
}

/* ---- bucket "assignments": key = <topic>:<partition> ---- */

struct assignment {
	struct str topic;
	int64_t partition;    /* 0-based */
	struct str owner_id;  /* member */
	struct str target_id; /* member a move goes to; "" = none */
};

/* ---- bucket "members": key = id ---- */

struct member {
	struct str id;
	struct str addr;         /* host:port, HTTP */
	struct str cluster_addr; /* host:port, between servers; "" = a broker */
	struct str status;       /* "alive" or "dead" */
	int64_t last_heartbeat;  /* Unix seconds, of the leader's clock */
	bool draining;
	struct str build;
	uint32_t entry_types; /* newest entry type it applies; 0 reads as COMMAND_LEGACY_MAX */
};

#define MEMBER_ALIVE "alive"
#define MEMBER_DEAD "dead"

/* ---- bucket "removed_members": key = id ---- */

struct removed_member {
	int64_t removed_at; /* Unix seconds */
};

/* ---- bucket "users": key = username ---- */

struct grant {
	struct str action;
	struct str_list patterns;
};

struct user {
	struct str username;
	struct str password_hash;  /* secret: the bcrypt text's bytes */
	struct record_list grants; /* struct grant */
	bool root;
	int64_t created_at_ms;
	int64_t updated_at_ms;
};

/* ---- bucket "remotes": key = name, and the reserved REMOTE_KEYS_KEY ---- */

#define REMOTE_KEYS_KEY "_keys"

struct sealed {
	int64_t v;     /* format, 1 */
	struct str kv; /* key version, 16 hex */
	struct str ct; /* nonce, ciphertext, tag */
};

struct remote_limits {
	int64_t max_in_flight;
	int64_t request_timeout_ms;
	int64_t idle_conn_timeout_ms;
	int64_t conn_max_age_ms;
	int64_t check_interval_ms;
	struct str compression; /* "none" or "zstd" */
};

/* The limits a change names; the others keep their value. */
struct remote_limits_patch {
	struct opt_i64 max_in_flight;
	struct opt_i64 request_timeout_ms;
	struct opt_i64 idle_conn_timeout_ms;
	struct opt_i64 conn_max_age_ms;
	struct opt_i64 check_interval_ms;
	struct str compression;
};

struct remote {
	struct str name;
	struct str id; /* 16 hex */
	struct str url;
	struct str username;
	struct sealed credential; /* secret */
	uint64_t credential_version;
	struct str fingerprint;
	int64_t password_set_at_ms;
	struct str password_set_by;
	struct str ca_pem;
	struct remote_limits limits;
	uint64_t revision;
	int64_t created_at_ms;
	struct str created_by;
};

struct key_version {
	struct str key; /* the key version, 16 hex: the key of the JSON object */
	uint64_t seals;
	int64_t first_sealed_at_ms;
};

struct remote_keys {
	struct str salt;             /* secret: 32 bytes; absent until the first remote */
	struct record_list versions; /* struct key_version, sorted by key */
};

/* ---- veena's own ---- */

#define MEMBER_KIND_SERVER "server"
#define MEMBER_KIND_BROKER "broker"
#define MEMBER_KIND_WORKER "worker"

/* What a member has beyond Narad's record (command 64). */
struct member_extra {
	struct str id;
	struct str kind; /* "server" or "broker" */
	bool placeable;  /* the member itself takes partitions; an operator's cordon is another thing (command 66) */
	struct str_map tags;
};

/* The options that veena adds to Narad's topic record, which is frozen. The stored record, both request bodies, the log
 * entry, the CLI flags, dumps and OpenAPI derive from this list. Append new rows. The columns are:
 *
 *   name, kind         The kind is I64 or BOOL.
 *   since              The format that adds the option. It is refused until the cluster has that format.
 *   default, min, max  A stored 0 means the default, so an option that allows 0 must have that default.
 *   stored flags       FIELD_OMITEMPTY for every new option, so that old rows keep their bytes.
 *   PATCH flags        With FIELD_NULLABLE, null restores the default.
 *   help */
/* clang-format off */
#define TOPIC_OPTION_MAP(X)                                                                                            \
	X(replicas, I64, 1, 1, 1, TOPIC_REPLICAS_MAX, 0, 0,                                                            \
	  "Replicas per partition; by default one for each broker, up to 3")                                           \
	X(unclean, BOOL, 1, false, false, true, 0, 0,                                                                  \
	  "Allow an out-of-sync replica to become leader")                                                             \
	X(replica_lag, I64, 1, 0, 0, INT64_MAX, FIELD_OMITEMPTY, FIELD_NULLABLE,                                       \
	  "Maximum lag of an in-sync replica; 0 uses the cluster setting")                                             \
	X(min_in_sync, I64, 2, 1, 1, TOPIC_REPLICAS_MAX, FIELD_OMITEMPTY, 0,                                           \
	  "In-sync replicas that a write needs; by default 2 of 3 or more")                                            \
	X(write_without_lease, BOOL, 2, false, false, true, FIELD_OMITEMPTY, 0,                                        \
	  "Let leaders write while they cannot reach the controller")                                                  \
	X(stateless, BOOL, 4, false, false, true, FIELD_OMITEMPTY, 0,                                                  \
	  "Give the partitions to workers, as shards without data") \
	X(stopped, BOOL, 9, false, false, true, FIELD_OMITEMPTY, 0, \
	  "Run none of a stateless topic's shards")
/* clang-format on */

#define TOPIC_OPTION_STORED(name, kind, ...) FIELD_CTYPE_##kind name;
#define TOPIC_OPTION_REQUESTED(name, kind, ...) FIELD_CTYPE_OPT_##kind name;

/* An option with FIELD_OMITEMPTY stores its default as 0. topic_option_get returns the effective value. */
struct topic_extra {
	TOPIC_OPTION_MAP(TOPIC_OPTION_STORED)
	int64_t min_in_sync_wanted; /* It takes effect once every partition has so many replicas in sync. 0: none. */
	struct str_map labels;
};
#define TOPIC_EXTRA_DEFAULT ((struct topic_extra){ .replicas = 1 })

static inline int64_t topic_min_in_sync(const struct topic_extra *x)
{
	return x->min_in_sync > 1 ? x->min_in_sync : 1;
}

/* With two replicas, a minimum of two would stop writes at every restart. */
static inline int64_t topic_default_min_in_sync(int64_t replicas)
{
	return replicas >= 3 ? 2 : 1;
}

bool topic_options_are_default(const struct topic_extra *x);

extern const struct record_type topic_extra_type;
extern const struct record_type remote_link_type, topic_type, assignment_type, member_type, removed_member_type;
extern const struct record_type grant_type, user_type, sealed_type, remote_limits_type, remote_limits_patch_type;
extern const struct record_type remote_type, key_version_type, remote_keys_type, member_extra_type;

/* ---- keys of rows that belong to a topic: <topic>:<decimal number> ---- */

#define ROW_KEY_MAX (255 + 1 + 20) /* longest topic name of any release, ':', digits */

/* Of an assignment (number = partition) or a schema version. Writes at most ROW_KEY_MAX bytes, no NUL; returns how
 * many, 0 if the name is longer than 255 bytes or the number is negative. */
size_t row_key(char out[ROW_KEY_MAX], struct str topic, int64_t number);
/* Splits at the last ':'. False: no ':' or no plain decimal number behind it. `topic` points into `key`. */
bool row_key_parse(struct str key, struct str *topic, int64_t *number);

/* ---- request bodies ---- */

struct topic_create {
	struct str name;
	struct opt_i64 partitions;
	struct opt_i64 retention_ms;
	struct opt_i64 visibility_timeout_ms;
	struct opt_i64 max_in_flight_per_partition;
	struct opt_i64 max_acked_ahead_per_partition;
	struct str schema; /* a JSON document */
	struct str parent;
	struct opt_i64 fanout_delay_ms;
	struct str owner; /* accepted and not used: the caller is the owner */
	TOPIC_OPTION_MAP(TOPIC_OPTION_REQUESTED)
	struct str_map labels;
};

struct topic_alter {
	struct opt_i64 partitions;
	bool without_pause; /* Shards are added while the old ones still run. */
	struct opt_i64 retention_ms;
	struct opt_i64 max_in_flight_per_partition;
	struct opt_i64 max_acked_ahead_per_partition;
	struct str schema;
	struct opt_i64 schema_base_version;
	TOPIC_OPTION_MAP(TOPIC_OPTION_REQUESTED)
	struct str_map labels; /* those named change; a null value removes */
};

bool topic_alter_has_options(const struct topic_alter *b);

struct child_attach {
	struct str child;
	struct opt_i64 delay_ms;
	struct str remote; /* this and what follows: a child on another cluster */
	struct str remote_topic;
	struct str from;
	struct opt_i64 lanes;
	struct opt_bool dry_run;
};

struct child_pause {
	struct str reason;
};

struct child_resume {
	struct opt_bool accept_target;
};

struct child_skip {
	struct opt_i64 partition; /* required */
	struct opt_i64 offset;    /* required */
};

struct user_create {
	struct str username;
	struct str password;       /* secret */
	struct record_list grants; /* struct grant */
};

struct user_grants {
	struct record_list grants; /* struct grant; required, may be empty */
};

struct user_password {
	struct str new_password;     /* secret */
	struct str current_password; /* secret */
};

struct remote_create {
	struct str name;
	struct str url;
	struct str username;
	struct str password; /* secret */
	struct str ca_pem;
	const struct remote_limits_patch *limits;
};

struct remote_patch {
	struct str url;
	struct str username;
	struct str password; /* secret */
	struct str ca_pem;   /* "" = the system's roots */
	const struct remote_limits_patch *limits;
};

/* A broker registers itself. */
struct member_register {
	struct str id;
	struct str addr;
	struct str_map tags;
	struct str store_id;
	struct str_list features;    /* see enum broker_feature */
	struct str previous_session; /* proof of a clean stop */
	struct opt_bool beside;      /* the id is a server's */
	struct opt_bool fresh;
	struct opt_bool accept_data_loss;
	/* With a session of the broker's choice, the request can be repeated. See struct cmd_broker_register. */
	struct str session;
	struct opt_u64 replaces;
	struct record_list lost_logs;
	struct opt_bool empty;
};

/* An operator's word about a member; what is absent stays. */
struct member_patch {
	struct opt_bool placeable;
	struct str_map labels; /* those named change; a null value removes */
};

struct member_leave {
	struct str mode; /* MEMBER_LEAVE_* */
};
#define MEMBER_LEAVE_RESTART "restart"
#define MEMBER_LEAVE_REMOVE "remove"

struct member_lost {
	struct opt_bool accept_data_loss;
	struct opt_bool if_nothing_lost; /* refused only where data is lost */
	struct str reason;
};

struct move_set {
	struct str target;
	struct str from; /* the member that gives up its replica; by default the owner */
	struct str topic_id;
	struct str expected_target;
	struct opt_bool pin;
};

struct move_complete {
	struct str topic_id;
	struct opt_u64 move_id;
	struct str expected_owner;
	struct str target;
	struct opt_bool force;
};

struct move_progress {
	struct str topic_id;
	struct opt_u64 move_id; /* required, as is phase */
	struct str phase;       /* copying, frozen */
	struct opt_u64 copied_bytes, total_bytes;
};

struct leader_set {
	struct str leader;
	struct str topic_id;
	struct opt_u64 expected_epoch;
	struct opt_bool unclean;
};

struct replicas_set {
	struct str topic_id;
	struct str add, remove;
};

/* What a partition's leader says of one copy. Offsets are those behind the last record: a log of n records from 0 on
 * has the end n. */
struct replica_report {
	struct str topic, topic_id;
	struct opt_i64 partition;
	struct opt_u64 leader_epoch;
	struct str replica;
	struct opt_u64 leo;                  /* up to which the copy has everything, durably */
	struct opt_u64 leader_leo;           /* the end of the leader's log */
	struct opt_u64 high_watermark;       /* up to which the leader has acknowledged, or may have */
	struct opt_u64 version;              /* optional: of the assignment that the report is based on */
	struct opt_u64 replica_registration; /* optional: of the process that fetched up to `leo` */
	struct opt_bool in_sync;             /* optional: false asks for the replica's removal */
	struct opt_u64 lag_ms;               /* optional: the time since the replica last had all that the leader had */
	struct opt_bool release;             /* optional: the leader needs no former replica */
};

struct replicas_fetch {
	struct record_list reports; /* of struct replica_report */
};

/* What a server is to be in the Raft configuration. */
struct server_set {
	struct str id;
	struct str cluster_addr; /* absent: as it is */
	struct opt_bool voter;   /* default true */
};

struct leader_transfer {
	struct str to; /* absent: any */
};

extern const struct record_type topic_create_type, topic_alter_type, child_attach_type, child_pause_type;
extern const struct record_type child_resume_type, child_skip_type, user_create_type, user_grants_type;
extern const struct record_type user_password_type, remote_create_type, remote_patch_type, member_register_type;
extern const struct record_type move_progress_type, replica_report_type, replicas_fetch_type;
extern const struct record_type move_set_type, move_complete_type, leader_transfer_type;
extern const struct record_type server_set_type, leader_set_type, replicas_set_type, member_patch_type,
    member_leave_type, member_lost_type;

#endif /* MODEL_RECORDS_H */
