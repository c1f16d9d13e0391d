/* The `brokers` scenario: brokers, their disks and producers against the real service. See
 * docs/contributing/simulator.md.
 *
 *   session.c, replication.c, storage.c   a broker that follows docs/brokers/README.md, or the rules of release 0.1.0
 *   network.c                             requests to the servers, and messages between brokers
 *   metadata.c                            the committed state after each entry
 *   checks.c                              the acknowledged records, and the safety checks
 *   faults.c, operator.c, restore.c       what happens to the fleet
 *   scenario.c, drills.c                  the phases of a run, and the liveness checks
 *
 * A broker acts only on its disk, its view and what it receives. Faults and checks may read everything.
 */
#ifndef SIM_BROKERS_FLEET_H
#define SIM_BROKERS_FLEET_H

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/arena.h"
#include "base/mem.h"
#include "fsm/members/brokers.h"
#include "tests/sim/sim.h"

#define BROKERS_MAX 5
#define PARTITIONS 4 /* Each is partition 0 of its own topic. */
#define RECORDS_MAX 4096
#define NOBODY (-1)
#define MS UINT64_C(1000)
#define SECOND (1000 * MS)
#define LATE_MAX_US (2 * SECOND)
#define KEEP_US (3 * SECOND) /* The grace period before a deletion. It must outlast any late message. */

typedef uint32_t broker_set;

static inline broker_set set_of(int broker)
{
	return broker == NOBODY ? 0 : 1u << broker;
}

static inline bool set_has(broker_set set, int broker)
{
	return (set & set_of(broker)) != 0;
}

static inline int set_size(broker_set set)
{
	return __builtin_popcount(set);
}

static inline bool one_in(uint64_t n)
{
	return n > 0 && world_draw(n) == 0;
}

static inline const char *json_bool(bool value)
{
	return value ? "true" : "false";
}

/* ---- Metadata ---- */

struct assignment_state {
	char topic_id[HEX64_SIZE]; /* Empty if the topic does not exist. */
	uint64_t version, epoch, move_id;
	int leader, target, min_in_sync;
	broker_set replicas, in_sync, eligible; /* A single owner is its own in-sync set, and has no `replicas`. */
	bool held, unclean, write_without_lease;
};

static inline broker_set complete_replicas(const struct assignment_state *a)
{
	return a->in_sync | a->eligible;
}

static inline broker_set assigned_brokers(const struct assignment_state *a)
{
	return a->replicas | set_of(a->leader) | set_of(a->target);
}

/* The state after one entry. Immutable. */
struct metadata {
	const struct metadata *previous;
	uint64_t index;
	bool recovery;
	broker_set members, serving, draining, stopped, leased, longer_lease, modern;
	struct assignment_state partitions[PARTITIONS];
};

/* What an entry did that the state does not show. */
struct entry_effects {
	broker_set registered; /* by the process that started last */
	broker_set reported_loss[PARTITIONS];
	bool handover[PARTITIONS];
	bool by_operator;
};

sim_apply_fn metadata_apply;
const struct metadata *metadata_at(uint64_t index);

/* ---- Brokers ---- */

struct log_record {
	uint32_t id, epoch; /* Ids are unique, and grow with time. */
};

struct record_log {
	uint32_t end;
	struct log_record records[RECORDS_MAX];
};

struct stored_partition {
	char topic_id[HEX64_SIZE]; /* Empty if the disk does not have the partition. */
	uint64_t frozen_move;
	uint32_t synced;
	struct record_log log;
};

struct broker_disk {
	unsigned store_id;
	bool fresh;
	char clean_stop[HEX64_SIZE], cluster[HEX64_SIZE];
	bool inventory_accepted;
	uint64_t seen_index;
	struct stored_partition partitions[PARTITIONS];
};

struct follower {
	uint32_t leo;
	uint64_t registration, progress_us, reported_us;
};

struct leadership {
	uint64_t since; /* The version of the assignment with which it began; 0 if the broker does not lead. */
	bool confirmed;
	uint32_t high_watermark;
	uint64_t version;
	int min_in_sync;
	broker_set in_sync, eligible, pending;
	struct follower followers[BROKERS_MAX];
};

enum resignation { RESIGN_NONE, RESIGN_KEEPING_DATA, RESIGN_DATA_LOST };

struct served_partition {
	uint64_t epoch, inventory_epoch, assigned_us;
	struct leadership lead;
	enum resignation resigning;
	uint64_t resigned_epoch, resume_index;
	bool busy; /* A request about this partition is in flight. */
};

/* Everything that a crash erases. */
struct process {
	bool running, registered, stopping;
	bool session_busy, report_busy, inventory_busy;
	bool inventory_wanted;
	char session[HEX64_SIZE], previous_session[HEX64_SIZE], cluster[HEX64_SIZE];
	uint64_t registration, registered_index, recovery_index;
	uint64_t heartbeat_us, next_heartbeat_us;
	struct lease {
		uint64_t until_us, index, revoked_index;
	} lease, offered;
	const struct metadata *view;
	struct served_partition partitions[PARTITIONS];
};

/* Each lasts until the time in broker.until_us. */
enum outage {
	DOWN,
	PAUSED,
	CUT_FROM_SERVERS,
	CUT_FROM_PEERS,
	WATCH_STALLED,
	DISK_STALLED,
	RESPONSES_LOST,
	OUTAGE_COUNT
};

struct broker {
	int number;
	char name[8];
	bool legacy, beside;
	unsigned run; /* Counts starts. */
	uint64_t until_us[OUTAGE_COUNT];
	struct process process;
	struct broker_disk disk;
};

static inline bool suffers(const struct broker *b, enum outage outage)
{
	return w.now_us < b->until_us[outage];
}

struct fleet {
	int count;
	uint64_t delay_max_us, late_one_in, loss_one_in, write_one_in, sync_one_in;
	const struct metadata *metadata; /* The latest. */
	uint32_t last_record_id;
	struct arena arena; /* Lasts for the run. */
	struct broker brokers[BROKERS_MAX];
};
extern struct fleet fleet;
extern const char *const topic_names[PARTITIONS];

static inline broker_set all_brokers(void)
{
	return set_of(fleet.count) - 1;
}

/* session.c */
void broker_init(int number, bool legacy, bool beside);
int broker_find(struct str name);
void broker_exit(struct broker *b); /* It starts again once it is no longer DOWN. */
void broker_stop(struct broker *b);
bool broker_has_lease(const struct broker *b, int p);
const struct assignment_state *broker_assignment(const struct broker *b, int p); /* NULL: it must not serve `p`. */

/* replication.c */
void replication_follow_view(struct broker *b, int p);
void replication_serve(struct broker *b, int p, const struct assignment_state *a);
void replication_report(struct broker *b);
void replication_resign(struct broker *b, int p);

/* storage.c */
uint32_t log_last_epoch(const struct record_log *log);
void storage_append(struct broker *b, int p, const struct log_record *records, uint32_t count);
void storage_truncate(struct broker *b, int p, uint32_t end);
void storage_sync(struct broker *b);
void storage_replace_disk(struct broker *b);
bool storage_accept_write(struct broker *b, int p, uint64_t epoch);
void storage_serve_unreplicated(struct broker *b, int p, const struct assignment_state *a);
void storage_sweep(struct broker *b, int p);
void storage_report_inventory(struct broker *b);

/* ---- network.c ---- */

struct call;
typedef void call_done(struct broker *b, const struct call *c);

struct call {
	struct svc_request request;
	struct broker *from; /* NULL: the operator */
	int partition;
	const void *context;
	call_done *done; /* Called once, unless the process has exited. May be NULL. */
	unsigned run, store_id;
	bool restored, finished;
	uint64_t sent_us;
	int status; /* 0: timed out */
	struct str code, body;
	uint64_t index;
};

/* Send a request about partition `p`, or about none if p < 0. The caller may amend the call before the next event. */
struct call *call_send(struct broker *from, enum svc_op op, int p, call_done *done, const char *body_format, ...)
    PRINTF_LIKE(5, 6);
struct str body_field(struct str object, const char *key); /* Its text, unquoted; empty if absent. */
struct str body_item(struct str array, size_t index);
uint64_t body_number(struct str object, const char *key);

struct message {
	void (*receive)(struct broker *b, const struct message *m);
	int from, partition;
	uint64_t epoch, registration, move_id;
	uint32_t leo, last_epoch; /* of the follower */
	bool diverged;
	uint32_t common_end, common_epoch;
	const struct log_record *records;
	uint32_t count;
};
void message_send(const struct broker *from, int to, struct message m);

/* ---- checks.c ---- */

void checks_on_entry(const struct metadata *before, const struct metadata *now, const struct entry_effects *e);
void checks_on_response(const struct call *c, struct str body, uint64_t index);
void checks_on_write(const struct broker *b, int p);
void checks_on_ack(const struct broker *b, int p, uint32_t end);
void checks_on_data_loss(const struct broker *b, int p); /* Call it before a fault destroys data. */
void checks_verify_replicas(int p);
void checks_verify_end(int p);
uint32_t checks_last_acked_id(int p);

/* ---- Faults ---- */

struct broker *fault_choose_broker(broker_set among); /* Any broker if the set is empty. */
void fault_begin_outage(struct broker *b, enum outage outage, uint64_t us);
void fault_crash(struct broker *b, uint64_t down_us);
void faults_start(void);
void faults_on_admission(int follower); /* A report that may add it to an in-sync set was sent. */

/* Each acts on a partition, on a broker, or on both. */
typedef void fault_fn(struct broker *b, int p);
fault_fn operator_change_settings, operator_alter_topic, operator_move, operator_remove_replica, operator_set_leader,
    operator_force_leader, operator_drain, operator_declare_lost;
void operator_set_timeouts(int failover_s, int dead_s, int stall_s);
void operator_create_topic(int p);
void operator_recover(void);
void operator_repair(void);

bool restore_take_backup(void);
void restore_cluster(void);
void drills_run(void);

#endif /* SIM_BROKERS_FLEET_H */
