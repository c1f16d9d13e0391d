/* model/workers.h - the entry payloads of workers and stateless shards. See docs/reference/workers.md. */
#ifndef MODEL_WORKERS_H
#define MODEL_WORKERS_H

#include "codec/field.h"
#include "model/protocol.h"

#define WORKER_TOPICS_MAX 64
#define WORKER_RELEASES_MAX 4096 /* in one heartbeat */
#define WORKER_MEMBERS_MAX 8192  /* No worker registers once the cluster has this many members. */
/* A restored cluster cannot know the settings under which its predecessor granted leases, so it waits this long. */
#define WORKER_LEASE_MAX_MS 20000

/* The timing of brokers, limited by WORKER_LEASE_MAX_MS. */
struct member_timing worker_timing_of(struct member_timing t);

/* Make a new topic stateless. It is part of the entry that creates the topic. */
struct cmd_topic_stateless {
	struct str topic, expect_id;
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

/* The leases behind the fences up to this index have run out. */
struct cmd_fences_end {
	uint64_t index;
};

extern const struct record_type cmd_topic_stateless_type, cmd_worker_register_type, shard_release_type;
extern const struct record_type cmd_worker_report_type, cmd_fences_end_type;

#endif /* MODEL_WORKERS_H */
