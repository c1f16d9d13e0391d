/* model/workers.h - the entry payloads of workers and stateless shards. See docs/reference/workers.md. */
#ifndef MODEL_WORKERS_H
#define MODEL_WORKERS_H

#include "codec/field.h"
#include "model/protocol.h"

#define WORKER_DEFAULT_NAME "worker"
#define WORKER_ID_DIGITS 12 /* An id is the name, a hyphen and this many random digits. */
#define WORKER_TOPICS_MAX 64
#define WORKER_RELEASES_MAX 4096 /* in one heartbeat */
#define WORKER_STATES_MAX 4096   /* in one heartbeat */
#define WORKER_MEMBERS_MAX 8192  /* No worker registers once the cluster has this many members. */
/* A restored cluster cannot know the settings under which its predecessor granted leases, so it waits this long. */
#define WORKER_LEASE_MAX_MS 20000

/* The timing of brokers, limited by WORKER_LEASE_MAX_MS. */
struct member_timing worker_timing_of(struct member_timing t);

/* Make a new topic stateless. It is part of the entry that creates the topic. */
struct cmd_topic_stateless {
	struct str topic, expect_id;
};

/* Stop all shards of a stateless topic before any starts again. It follows the command that adds shards, in the same
 * entry. See fsm/workers/growth.h. */
struct cmd_shards_pause {
	struct str topic, expect_id;
	uint32_t old_count;
};

struct cmd_worker_register {
	struct str id, addr, session;
	struct str_map tags;
	struct str_list topics;
	int64_t at; /* Unix seconds */
	uint64_t lease_ms;
};

struct shard_release {
	struct str topic;
	uint32_t partition;
	uint64_t token;
	struct str error; /* Why the shard cannot run on this worker, or empty. */
};

/* What a heartbeat reports beyond renewing the lease. The first one lets the worker receive shards. With a stale
 * session it does nothing, and so does a release with a stale token. */
struct cmd_worker_report {
	struct str id, session;
	struct record_list released;
	bool leaving;
	bool gone; /* All of its work has stopped, so it is forgotten. */
};

/* What a worker reports about one of its shards. These numbers are stored. */
enum shard_state { SHARD_RUNNING, SHARD_STARTING, SHARD_FAILED, SHARD_STATE_COUNT };
extern const char *const shard_state_names[SHARD_STATE_COUNT];
enum shard_state shard_state_parse(struct str name); /* SHARD_STATE_COUNT if the name is unknown */

/* A heartbeat's state for a start that the worker has planned, as in a reload. An entry has it as SHARD_STARTING with
 * this name as its `error`, which the formats before 6 ignore. */
#define SHARD_RESTARTING "restarting"
/* A heartbeat's state for a shard that runs, but has not passed its first live check. An entry has it as SHARD_RUNNING
 * with this name as its `error`, which the formats before 7 ignore. */
#define SHARD_CHECKING "checking"

struct shard_status {
	struct str topic;
	uint32_t partition;
	uint64_t token;
	struct str state; /* one of shard_state_names */
	uint32_t port;    /* 0: the shard has no port of its own */
	struct str error; /* Why it has failed. */
};
/* The name of the first invalid field, or NULL. */
const char *shard_status_invalid_field(const struct shard_status *s);

/* What a heartbeat shows about a worker's progress. With a stale session it does nothing, and so does a state with a
 * stale token. */
struct cmd_worker_status {
	struct str id, session;
	uint64_t arrived_index; /* The heartbeat arrived after this entry, so it confirms the moves up to it. */
	bool reports_states, leaving;
	struct record_list states; /* of struct shard_status */
};

/* Mark the starts that have taken `stall_ms` as stalled, and forget the names of workers that expired long ago. */
struct cmd_workers_timeout {
	uint64_t stall_ms;
};

/* The leases behind the fences up to this index have run out. */
struct cmd_fences_end {
	uint64_t index;
};

extern const struct record_type cmd_topic_stateless_type, cmd_worker_register_type, shard_release_type;
extern const struct record_type cmd_worker_report_type, cmd_fences_end_type, cmd_shards_pause_type;
extern const struct record_type shard_status_type, cmd_worker_status_type, cmd_workers_timeout_type;

#endif /* MODEL_WORKERS_H */
