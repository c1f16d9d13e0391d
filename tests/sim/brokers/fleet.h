/* The `brokers` scenario: brokers, disks and producers against the service. See docs/contributing/simulator.md.
 *
 *   session.c, replication.c, storage.c   a broker of any generation
 *   takeover.c                            how it starts to lead if it has `quorum_acks`
 *   troubles.c                            the faults that it reports
 *   network.c                             requests to the servers, and messages between brokers
 *   metadata.c                            the committed state after each entry
 *   ledger.c                              the acknowledged records, and the permitted losses
 *   checks.c                              the other safety checks
 *   faults.c, disks.c, disasters.c        what happens to the brokers, to their disks, and to all servers
 *   branches.c                            a chain of faults that forks a log
 *   operations.c, operator.c, policies.c  the operator's commands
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
#include "fsm/protocol/best_log.h"
#include "tests/sim/sim.h"

#define BROKERS_MAX 5
#define TOPICS 4
#define PARTITIONS_MAX 16 /* over all incarnations of all topics */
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

/* scenario.c. The choices that shape a run depend only on its seed and on their own names. A seed therefore keeps its
 * character when a change to the code shifts its trace. */
uint64_t plan_draw_nth(const char *name, int nth, uint64_t n);

static inline uint64_t plan_draw(const char *name, uint64_t n)
{
	return plan_draw_nth(name, 0, n);
}

static inline bool plan_one_in(const char *name, uint64_t n)
{
	return plan_draw(name, n) == 0;
}

static inline const char *json_bool(bool value)
{
	return value ? "true" : "false";
}

/* ---- Metadata ---- */

/* One partition of one incarnation of a topic. Its position in fleet.partitions, called `p`, never changes. */
struct partition_id {
	int topic;
	uint32_t number;
	char topic_id[HEX64_SIZE];
	char name[16]; /* for messages */
};

struct assignment_state {
	uint64_t version, epoch, move_id;
	uint64_t log_epoch;
	int leader, target, min_in_sync, min_in_sync_wanted;
	broker_set replicas, in_sync, eligible; /* A single owner is its own in-sync set, and has no `replicas`. */
	broker_set former;
	bool exists, held, replacing, unclean, write_without_lease, has_loss;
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
	uint64_t step;     /* Orders all states of a run. Unlike the index, it never goes back. */
	unsigned timeline; /* Counts restores and rollbacks. */
	bool recovery, restored, rolled_back, has_unproven_report;
	unsigned pushed_policies, paused_policies; /* One bit for each kind. */
	uint64_t policy_version;
	broker_set members, serving, draining, cordoned, stopped, leased, longer_lease, modern, registered_now;
	broker_set set_aside, has_session;
	broker_set may_lead_alone; /* It has declared protocol_6, and not quorum_acks. */
	/* Since its last registration, the operator has admitted another disk for it; with accept_data_loss. */
	broker_set admitted, admitted_with_loss;
	broker_set stepping; /* A registration or `lost` has not reached all of their partitions yet. */
	uint64_t prompts[BROKERS_MAX];
	uint64_t stores[BROKERS_MAX]; /* A hash of each member's store id, or 0. */
	int first_partition[TOPICS];  /* -1 if the topic does not exist */
	struct assignment_state partitions[PARTITIONS_MAX];
};

struct call;

/* What an entry did that the state does not show. */
struct entry_effects {
	const struct call *call; /* The request that proposed it, or NULL. */
	bool accepts_loss;       /* That request, or the one whose work it continues, had accept_data_loss. */
	bool is_admission;       /* The registration has an empty disk, or an operator's consent. */
	broker_set registered;   /* by the process that started last */
	broker_set restarted;    /* The same, but only once the registration has reached all of its partitions. */
	broker_set mounted;      /* It registered with the disk that it still has. Its process may have ended since. */
	broker_set new_store;    /* The same, if the cluster knew another disk. */
	broker_set removed_dead; /* by the liveness policy */
	bool sets_aside,
	    evicts; /* It has a command that takes set-aside replicas out of sync; one that may take others. */
	bool handover[PARTITIONS_MAX], early_handover[PARTITIONS_MAX];
};

sim_apply_fn metadata_apply;
const struct metadata *metadata_at(uint64_t index);

/* ---- Brokers ---- */

/* The release of veena that a broker was written for. */
enum generation { RELEASE_0_1, RELEASE_0_2, PROTOCOL_3, PROTOCOL_4, PROTOCOL_6 };

struct log_record {
	uint64_t epoch; /* 0: an older broker wrote it while the partition was not replicated */
	uint32_t id;    /* Ids are unique, and grow with time. */
	uint16_t offset;
	uint8_t writer;
	bool unreplicated;
};

struct record_log {
	uint32_t end;
	struct log_record records[RECORDS_MAX];
};

struct stored_partition {
	bool present;
	uint64_t frozen_move;
	uint32_t synced;
	uint32_t uncounted;  /* With `quorum_acks`, its reports omit this many records after a crash. */
	uint32_t marked_end; /* at the clean stop */
	struct record_log log;
};

struct broker_disk {
	unsigned store_id;
	char clean_stop[HEX64_SIZE], cluster[HEX64_SIZE], reported_to[HEX64_SIZE];
	uint64_t seen_index, registration;
	struct stored_partition partitions[PARTITIONS_MAX];
};

struct follower {
	uint32_t leo;
	uint64_t registration, progress_us, reported_us;
	bool has_fetched;
	uint32_t mark, reported_leo; /* Once it reaches the mark, it has caught up as of marked_us. */
	uint64_t caught_up_us, marked_us;
};

struct leadership {
	uint64_t since; /* The version of the assignment with which it began; 0 if the broker does not lead. */
	bool confirmed;
	uint32_t high_watermark, committed;
	uint64_t version;
	uint64_t released; /* The last version whose former replicas it has released. */
	int min_in_sync;
	broker_set in_sync, eligible, pending;
	struct follower followers[BROKERS_MAX];
};

enum resignation { RESIGN_NONE, RESIGN_KEEPING_DATA, RESIGN_DATA_LOST };

struct served_partition {
	uint64_t epoch, inventory_epoch, assigned_us;
	uint64_t followed_epoch, heard_us; /* A follower last heard from the leader of that epoch then. */
	struct leadership lead;
	struct takeover {
		uint64_t epoch;
		broker_set read;
		bool is_asking, is_done;
	} takeover;
	enum resignation resigning;
	uint64_t resigned_epoch, resume_index;
	bool busy; /* A request about this partition is in flight. */
};

/* Everything that a crash erases. */
struct process {
	bool running, registered, stopping;
	bool protocol_3; /* The cluster has accepted the feature. */
	bool session_busy, report_busy, inventory_busy, faults_busy;
	uint32_t faults_hash; /* of the last report */
	uint64_t faults_sequence, answered_prompt;
	bool inventory_wanted, in_hold, rolled_back;
	uint64_t inventory_accepted_us;
	char session[HEX64_SIZE], previous_session[HEX64_SIZE], cluster[HEX64_SIZE];
	uint64_t next_session; /* that it asks for, or 0 */
	uint64_t registration, recovery_index;
	uint64_t registered_index; /* It serves nothing before its view has reached this. */
	uint64_t heartbeat_us, next_heartbeat_us;
	struct lease {
		uint64_t until_us, index, revoked_index;
	} lease, offered;
	const struct metadata *view;
	struct served_partition partitions[PARTITIONS_MAX];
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
	DISK_FAILED,     /* It can neither write nor fetch, but responds and sends heartbeats. */
	LINK_CUT,        /* to broker.bad_peer */
	ACCUSES_WRONGLY, /* It accuses all its leaders and followers, although they respond. */
	ACCUSES_LATE,    /* It reports broker.bad_peer, for the previous epoch. */
	OUTAGE_COUNT
};

struct broker {
	int number;
	char name[8];
	enum generation generation;
	bool beside, early_handover;
	bool fails_whole; /* It reports a failed disk for the broker, not for each replica. */
	int bad_peer;
	bool fresh, accepts_loss; /* Flags that the operator passes until a registration succeeds. */
	bool turned_away;         /* The cluster does not know the cluster id on its disk. */
	unsigned run;             /* Counts starts. */
	uint64_t until_us[OUTAGE_COUNT];
	struct process process;
	struct broker_disk disk;
	struct broker_disk *own_disk; /* Set aside while `disk` is one that the cluster has not accepted, or NULL. */
};

static inline bool is_legacy(const struct broker *b)
{
	return b->generation == RELEASE_0_1;
}

static inline bool suffers(const struct broker *b, enum outage outage)
{
	return w.now_us < b->until_us[outage];
}

struct fleet {
	int count, partition_count;
	uint64_t delay_max_us, late_one_in, loss_one_in, write_one_in, sync_one_in;
	bool calm;                  /* It is quiet, the commands are routine, and no loss is accepted. */
	bool quiet;                 /* No broker or server fails, so that a long chain of events can complete. */
	bool quorum_acks;           /* Every broker has this feature, and flushes each record. No disk loses data. */
	bool reports_highest_epoch; /* Release 0.2.0 documented both this and the last record's epoch. */
	const struct metadata *metadata; /* The latest. */
	unsigned timeline;
	char cluster[HEX64_SIZE];   /* The id of the cluster that responded last. */
	bool rolled_back;           /* The servers run on an old disk, whether they know it or not. */
	unsigned rollback_timeline; /* The last timeline in which they did, or 0. */
	uint32_t last_record_id;
	unsigned last_store_id;
	uint64_t last_session;
	uint64_t idle_until_us[PARTITIONS_MAX]; /* No producer writes. */
	struct arena arena;                     /* Lasts for the run. */
	struct partition_id partitions[PARTITIONS_MAX];
	struct broker brokers[BROKERS_MAX];
};
extern struct fleet fleet;
extern const char *const topic_names[TOPICS];

static inline const char *partition_name(int p)
{
	return fleet.partitions[p].name;
}

static inline broker_set all_brokers(void)
{
	return set_of(fleet.count) - 1;
}

static inline broker_set brokers_since(enum generation generation)
{
	broker_set set = 0;
	for (int i = 0; i < fleet.count; i++)
		set |= fleet.brokers[i].generation >= generation ? set_of(i) : 0;
	return set;
}

static inline broker_set early_handover_brokers(void)
{
	broker_set set = 0;
	for (int i = 0; i < fleet.count; i++)
		set |= fleet.brokers[i].early_handover ? set_of(i) : 0;
	return set & brokers_since(PROTOCOL_3);
}

/* session.c */
void broker_init(int number, enum generation generation, bool beside);
int broker_find(struct str name);
broker_set broker_read_set(struct str object, const char *key); /* from a JSON list of names */
void broker_exit(struct broker *b);                             /* It starts again once it is no longer DOWN. */
void broker_stop(struct broker *b);
void broker_leave_for_good(struct broker *b);
bool broker_has_lease(const struct broker *b, int p);
const struct assignment_state *broker_assignment(const struct broker *b, int p); /* NULL: it must not serve `p`. */

/* replication.c */
void replication_follow_view(struct broker *b, int p);
void replication_serve(struct broker *b, int p, const struct assignment_state *a);
void replication_report(struct broker *b);
void replication_resign(struct broker *b, int p);

/* takeover.c */
bool takeover_advance(struct broker *b, int p, uint64_t epoch); /* Returns true once the broker may lead. */
void takeover_on_crash(struct stored_partition *s);

/* troubles.c */
void troubles_report(struct broker *b);

/* storage.c */
uint64_t log_last_epoch(const struct record_log *log);
struct fsm_log_end log_end_of(const struct record_log *log);
uint32_t log_common_end(const struct record_log *log, const struct log_record *records, uint32_t count);
void storage_put_partition(int p, struct buf *out); /* Opens a JSON object that names the partition. */
void storage_append(struct broker *b, int p, const struct log_record *records, uint32_t count);
void storage_truncate(struct broker *b, int p, uint32_t end); /* as the protocol demands */
void storage_damage(struct broker *b, int p, uint32_t end);   /* as a fault does */
void storage_sync(struct broker *b);
bool storage_accept_write(struct broker *b, int p, const struct assignment_state *a);
void storage_serve_unreplicated(struct broker *b, int p, const struct assignment_state *a);
void storage_sweep(struct broker *b, int p);
void storage_report_inventory(struct broker *b);
void storage_report_load(struct broker *b);

/* ---- network.c ---- */

typedef void call_done(struct broker *b, const struct call *c);

struct call {
	struct svc_request request;
	struct broker *from; /* NULL: the operator */
	int partition;
	const void *context;
	call_done *done; /* Called once, unless the process has exited. May be NULL. */
	unsigned run, store_id, timeline;
	bool finished;
	uint64_t sent_us;
	int status; /* 0: timed out */
	struct str code, body;
	uint64_t index;
};

/* Send a request about partition `p`, or about none if p < 0. The caller may amend the call before the next event. */
struct call *call_send(struct broker *from, enum svc_op op, int p, call_done *done, const char *body_format, ...)
    PRINTF_LIKE(5, 6);
const struct call *call_find(struct str origin); /* By the origin in an entry's header; NULL for any other entry. */

struct message {
	void (*receive)(struct broker *b, const struct message *m);
	int from, partition;
	uint64_t epoch, registration, move_id;
	uint32_t leo, last_id; /* of the follower */
	uint64_t last_epoch;
	bool wants_reply, diverged, reaches_unassigned;
	uint32_t common_end;
	uint64_t common_epoch;
	const struct log_record *records;
	uint32_t count;
};
void message_send(const struct broker *from, int to, struct message m);

/* ---- ledger.c ---- */

void ledger_on_entry(const struct metadata *before, const struct metadata *now, const struct entry_effects *e);
void ledger_on_early_write(int p); /* A leader appends before every in-sync follower has fetched. */
bool ledger_protects_reads(int p);
void ledger_on_ack(const struct broker *b, int p, uint32_t end);
void ledger_on_damage(const struct broker *b, int p);                 /* Call it before a fault destroys data. */
void ledger_on_deletion(const struct broker *b, int p, uint32_t end); /* Call it before the protocol does. */
void ledger_on_takeover(const struct broker *b, int p);
void ledger_on_disaster(void);
void ledger_verify_replicas(int p);
void ledger_verify_end(int p);
uint32_t ledger_count_stored(int broker, int p); /* How many acknowledged records, from the first, does it store? */
uint32_t ledger_last_acked_id(int p);

/* ---- checks.c ---- */

void checks_on_entry(const struct metadata *before, const struct metadata *now, const struct entry_effects *e);
void checks_on_response(const struct call *c, struct str body, uint64_t index);
void checks_on_write(const struct broker *b, int p, const struct log_record *record);
bool checks_legacy_may_write(const struct broker *b, int p);

/* ---- Faults ---- */

/* Each acts on a partition, on a broker, or on both. */
typedef void fault_fn(struct broker *b, int p);

/* faults.c */
struct broker *fault_choose_broker(broker_set among); /* Any broker if the set is empty. */
struct broker *fault_choose_victim(int *p);
uint64_t fault_draw_duration_us(void);
void fault_begin_outage(struct broker *b, enum outage outage, uint64_t us);
void fault_crash(struct broker *b, uint64_t down_us);
void fault_halt(struct broker *b, uint64_t down_us); /* Crash it or shut it down. */
void faults_start(void);
void faults_on_admission(int follower);              /* A report that may add it to an in-sync set was sent. */
void faults_on_move_completion(int source);          /* The target has sent it. */
void faults_on_registration(const struct broker *b); /* A server is about to handle it. */

/* branches.c */
fault_fn branches_strand_record;

/* disks.c */
fault_fn disks_replace, disks_go_back, disks_change_hands, disks_stop_all_and_go_back, disks_lose_one_log;
void disks_take_snapshot(struct broker *b);
void disks_revert(struct broker *b);
bool disks_is_new(const struct broker *b);                     /* It has joined no cluster, and stores nothing. */
void disks_on_refusal(struct broker *b, const struct call *c); /* The operator reacts to a refused registration. */

/* disasters.c */
void disasters_take_backup(void);
void disasters_take_snapshot(void);
void disasters_restore(void);
void disasters_roll_back(void); /* Returns after the operator has run `recover`. */
bool disasters_hide_servers(void);
bool disasters_admit(const struct call *c);
void disasters_on_response(void); /* A server has accepted or refused a request. */

/* operations.c */
void operations_start(void);
void operations_on_request(const struct call *c); /* A server is about to handle it. */
size_t operations_check_coverage(const uint8_t *coverage);

/* operator.c */
fault_fn operator_create_topic, operator_alter_topic, operator_delete_topic, operator_attach_child,
    operator_detach_child, operator_move, operator_move_here, operator_abort_move, operator_abort_moves,
    operator_set_replicas, operator_set_leader, operator_elect, operator_force_leader, operator_patch_member,
    operator_start_maintenance, operator_stop_maintenance, operator_decommission, operator_recommission,
    operator_declare_lost, operator_admit, operator_set_server, operator_remove_server, operator_transfer_leadership,
    operator_change_settings, operator_adopt, operator_choose_log, operator_release, operator_finish, operator_hold;
void operator_hand_over(struct broker *b, int p); /* without accepting a loss */
void operator_accept_loss(int p);
void operator_set_timeouts(int failover_s, int dead_s, int stall_s);
void operator_create(int topic);
void operator_recover(void);
bool operator_repair(void); /* Returns true if nothing was left to do. */

/* policies.c */
fault_fn policies_push, policies_push_several, policies_set, policies_delete, policies_roll_back, policies_pause,
    policies_resume;
void policies_push_reckless_rules(void);
bool policies_repair(void); /* Returns true if nothing was left to do. */

bool drills_are_planned(void);
void drills_run(void);

#endif /* SIM_BROKERS_FLEET_H */
