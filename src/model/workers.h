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
#define WORKER_WARMUPS_MAX 1024  /* at once, on one worker */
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

/* Restart the shards from `first` to `last`, one at a time. See fsm/workers/restarts.h. */
struct cmd_shards_restart {
	struct str topic, expect_id;
	uint32_t first, last;
};

struct cmd_worker_register {
	struct str id, addr, session;
	struct str_map tags;
	struct str_list topics;
	int64_t at; /* Unix seconds */
	uint64_t lease_ms;
};

/* Set the topics of a worker that has registered with a pattern, to the part that its user's grants permit. */
struct cmd_worker_topics {
	struct str id, session;
	struct str_list topics;
};

/* Is it a topic's name, or a pattern as in a grant? */
bool worker_topic_is_valid(struct str topic);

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
/* A heartbeat's state for a shard that its owner has to warm up before it can start it. An entry has it as
 * SHARD_STARTING with this name as its `error`, which the formats before 9 ignore. */
#define SHARD_WARMING "warming"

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

/* What happens to the warm-up for one move. See fsm/workers/warmups.h. These numbers are stored. */
enum warmup_step {
	WARMUP_BEGIN,
	WARMUP_DONE,   /* The owner is asked to release the shard. */
	WARMUP_FAILED, /* The move is abandoned. */
	WARMUP_SKIP,   /* The owner is asked to release the shard, although the target has not warmed it up. */
	WARMUP_STEP_COUNT
};

struct shard_warmup {
	struct str topic;
	uint32_t partition;
	uint64_t move_id;
	uint32_t step;    /* enum warmup_step */
	struct str error; /* with WARMUP_FAILED */
};

/* Record that a worker warms shards up, and advance the moves to it. It precedes the heartbeat's CMD_WORKER_STATUS.
 * With a stale session it does nothing, and so does a step of a move that has ended. */
struct cmd_worker_warmups {
	struct str id, session;
	uint32_t limit;           /* how many moves it warms up for at once */
	struct record_list steps; /* of struct shard_warmup */
};

/* Mark the starts that have taken `stall_ms` as stalled, and forget the names of workers that expired long ago. */
struct cmd_workers_timeout {
	uint64_t stall_ms;
};

/* The leases behind the fences up to this index have run out. */
struct cmd_fences_end {
	uint64_t index;
};

/* What the liveness policy holds responsible for failures of shards. These numbers are stored. */
enum blame { BLAME_NONE, BLAME_SHARD, BLAME_OUTAGE, BLAME_MACHINE, BLAME_RELEASE, BLAME_COUNT };
extern const char *const blame_names[BLAME_COUNT];
enum blame blame_parse(struct str name); /* BLAME_NONE if the name is unknown */

#define BLAME_PAUSE_MAX_MS                                                                                             \
	(UINT64_C(100) * 365 * 86400 * 1000) /* It stands for a pause that only an operator ends.                      \
	                                      */

struct blame_verdict {
	uint32_t blame;    /* enum blame */
	uint64_t pause_ms; /* from the subject's last failure */
	bool is_unready;   /* A worker that is not ready yet stays so. */
	struct str rule, reason;
};
bool blame_verdict_is_valid(const struct blame_verdict *v);
/* "REASON (liveness rule NAME)" */
const char *blame_verdict_describe(const struct blame_verdict *verdict, struct arena *arena);

static inline bool blame_verdict_is_empty(const struct blame_verdict *v)
{
	return v->blame == BLAME_NONE && v->pause_ms == 0 && !v->is_unready;
}

/* It does nothing unless the shard has failed exactly `failures` times. See fsm/workers/failures.h. */
struct cmd_shard_verdict {
	struct str topic;
	uint32_t partition;
	uint64_t failures;
	struct blame_verdict verdict;
	uint32_t excused; /* Bit 0 excuses the oldest failure that is kept, bit 1 the next, and so on. */
};

/* It does nothing unless the worker's history has this version. An operator gives 0, which matches any. */
struct cmd_worker_verdict {
	struct str id;
	uint64_t version;
	struct blame_verdict verdict;
};

extern const struct record_type blame_verdict_type, cmd_shard_verdict_type, cmd_worker_verdict_type;
extern const struct record_type cmd_topic_stateless_type, cmd_worker_register_type, shard_release_type;
extern const struct record_type cmd_worker_topics_type, cmd_shards_restart_type;
extern const struct record_type shard_warmup_type, cmd_worker_warmups_type;
extern const struct record_type cmd_worker_report_type, cmd_fences_end_type, cmd_shards_pause_type;
extern const struct record_type shard_status_type, cmd_worker_status_type, cmd_workers_timeout_type;

#endif /* MODEL_WORKERS_H */
