/* tests/sim/sim.h - node-years from a seed: real raft, wal, fsm on LMDB and node driver, over a faked clock, network
 * and disk.
 *
 * One thread, one process per seed. The world holds the nodes and a queue of events in virtual time; each event runs
 * one turn of one node's thread, delivers one frame, lets a client act or a fault strike. The seed decides the order,
 * the delays and the faults, so the same seed gives the same trace. A safety phase comes first, then the network heals,
 * all nodes are started, and everything must converge within a bound.
 *
 *   disk*.c  the disk that forgets            net.c     links, delay, loss, partitions (links instead of src/net)
 *   clock.c  virtual time (instead of base/clock.c, rand_secure.c, store/bootid.c)
 *   world.c  events and the trace             life.c    a node's start, turns and end
 *   strike.c what befalls the cluster         client.c  who writes and reads
 *   noise.c  random commands of all kinds     api.c     clients of the service
 *   check.c  the rules                        owners.c  those of who owns and who leads partitions
 *   promises.c  what nodes told each other and must keep
 *   servers.c, brokers/, workers/  scenarios  service.c the service and the control plane
 *   main.c   seeds, faults, what is printed
 */
#ifndef SIM_SIM_H
#define SIM_SIM_H

#include <stdint.h>

#include "base/entry.h"
#include "base/err.h"
#include "base/rand.h"
#include "disk.h"
#include "fsm/fsm.h"
#include "node/node.h"
#include "service/service.h"

#define SIM_NODES_MAX DISK_NODES_MAX
#define SIM_TURNS 7 /* consensus, log, apply; service and the three lanes where there is a control plane */
/* Of members, in seeds with a control plane: short ones, so that its patience ends within a run. */
#define SIM_MEMBER_HEARTBEAT_MS 500
#define SIM_DEAD_AFTER_S 2

/* What the seed drew for this run. */
struct sim_plan {
	uint64_t seed;
	int initial;             /* servers that form the cluster: 3 or 5 */
	int nodes;               /* with those that join later: 3..7 */
	uint64_t safety_ms;      /* virtual length of the first phase */
	uint32_t loss_per_mille; /* frames lost */
	uint32_t dup_per_mille;  /* frames doubled */
	uint64_t delay_max_us;   /* each frame's own: later ones may overtake */
	uint64_t disk_max_us;    /* how long the log thread takes for a turn */
	uint64_t apply_max_us;
	int slow_node; /* whose threads take ten times as long; -1 = none */
	/* Mean times between strikes of a kind; 0 = none. */
	uint64_t crash_every_ms;
	uint64_t split_every_ms;
	uint64_t pause_every_ms;
	uint64_t restart_every_ms;  /* in good order */
	uint64_t break_every_ms;    /* a disk is full, or its writes or syncs fail */
	uint64_t hang_every_ms;     /* a call of a log thread does not come back for seconds */
	uint64_t transfer_every_ms; /* of leadership */
	uint64_t change_every_ms;   /* of the configuration */
	uint64_t wipe_every_ms;     /* a server comes back with an empty disk */
	uint64_t rot_every_ms;      /* bytes of a log change while its node is down */
	uint32_t power_per_cent;    /* of crashes: power cuts */
	uint64_t write_every_us;    /* mean time between writes of a client */
	uint32_t append_bytes;      /* small ones split what would travel together; 0 = the default */
	uint64_t snapshot_entries;  /* each server takes a snapshot after so many; 0 = it never does */
	uint32_t chunk_bytes;       /* of a snapshot in one frame; 0 = the default */
	uint32_t segment_bytes;     /* of the log */
	size_t log_slots;           /* few ones complete one by one what would be synced together; 0 = the default */
	bool hunt_leaders;          /* strike at whoever was just elected */
	bool stall_leaders;         /* let nobody hear it while a write hangs, and do nothing else */
	bool sync_fsm;              /* --sync fsm */
	bool service;               /* servers run the service and the control plane */
	int partition_owners;       /* this many servers, from the first, accept partitions */
	uint64_t pool_every_us;     /* least time between two jobs of a work pool */
};

/* In a scenario with variants, seeds that differ by a multiple of this have the same fleet and the same kinds of
 * faults, and differ in timing. */
#define SIM_VARIANT_STEP 1000000

/* A deliberate fault, and a seed that last caught it. Other changes shift traces; the search then finds a new seed. */
struct sim_known_fault {
	const char *name;
	uint64_t seed;
};

typedef int sim_apply_fn(struct fsm *f, const struct entry *entries, size_t n, struct fsm_result *results,
                         struct err *e);
sim_apply_fn __real_fsm_apply;

/* A workload with its faults and checks. */
struct sim_scenario {
	const char *name;
	bool checks_raft, has_variants;
	uint64_t short_seeds, full_seeds; /* for CI and `make faults` */
	const struct sim_known_fault *faults;
	size_t fault_count;
	void (*draw_plan)(struct sim_plan *p);
	void (*run)(void);
	sim_apply_fn *apply;       /* wraps __real_fsm_apply */
	void (*on_turn)(int node); /* optional */
	void (*on_down)(int node); /* optional */
	/* Optional. Gets the union of all seeds' w.coverage, prints what is missing, and returns how much is. */
	size_t (*check_coverage)(const uint8_t *coverage);
};
extern const struct sim_scenario servers_scenario, brokers_scenario, workers_scenario;

struct sim_node {
	int number;   /* 0.. */
	char name[8]; /* "n1" */
	char addr[32];
	char dir[300];
	struct node *node; /* NULL while down */
	struct net_peers *net;
	struct pool *pool;
	uint64_t boots;                 /* starts after a power cut: what the boot id is made of */
	uint64_t run;                   /* starts: old events of an earlier run are stale */
	uint64_t turn_at_us[SIM_TURNS]; /* when a turn is scheduled; 0 = not */
	uint64_t paused_until_us;
	uint64_t apply_stalled_until_us;
	uint64_t hung_until_us; /* its log thread */
	bool in_sync;           /* its log thread is inside a call */
	bool leaving;           /* was asked to end */
	bool ending;            /* and will */
	bool stalled;           /* dies with its next effect after it acknowledged something */
	bool wipe;              /* its disk is replaced before it starts again */
	bool rot;               /* bytes of its log change before it starts again */
	char declared_file[32]; /* newest segment at its last start ... */
	size_t declared_bytes;  /* ... and how much of it the log knows to be durable */
	uint64_t leads_since_us;
	int64_t wall_skew_ms;
};

/* What a seed did with an operation of the API. */
enum sim_coverage { SIM_SUCCEEDED = 1, SIM_IN_HOLD = 2 };

struct sim_world {
	const struct sim_scenario *scenario;
	struct sim_plan plan;
	struct rand rand;
	uint64_t now_us;
	struct sim_node nodes[SIM_NODES_MAX];
	int current;                            /* whose code runs; -1 = the world's own */
	bool healing;                           /* second phase: no more faults */
	bool resting;                           /* its end: clients ask for nothing new */
	bool cut[SIM_NODES_MAX][SIM_NODES_MAX]; /* frames from row to column are lost */
	uint64_t removal_term;                  /* in which a voter was last to go */
	uint64_t trace_hash;                    /* over everything that happened, in order */
	bool applied_types[256];                /* entry types of which noise had a command applied */
	uint8_t coverage[SVC_OP_END];           /* enum sim_coverage */
	bool verbose;                           /* print the trace */
	bool restored;                          /* the first server starts a new cluster from a backup */
	bool failed;
	char failure[512];
};

extern struct sim_world w;

/* ---- world.c ---- */

void world_run(const struct sim_scenario *scenario, uint64_t seed, bool verbose);
void world_heal(void);
bool world_wait(bool (*done)(void), uint64_t limit_ms); /* false: the time ran out */
/* One line of the trace: hashed always, printed when verbose. */
void world_trace(const char *fmt, ...) PRINTF_LIKE(1, 2);
/* A rule is broken: the run ends with this sentence. Does not return to the event. */
[[noreturn]] void world_fail(const char *fmt, ...) PRINTF_LIKE(1, 2);
uint64_t world_draw(uint64_t n); /* uniform in 0..n-1 */
void world_pass(uint64_t us);    /* everything goes on for so long, from inside an event */
struct sim_node *world_find(const char *name);

/* Events: `run` is called at now + delay_us with these arguments. */
typedef void (*world_event)(uint64_t a, uint64_t b, void *p);
void world_at(uint64_t delay_us, world_event run, uint64_t a, uint64_t b, void *p);

/* ---- life.c ---- */

bool world_is_up(int node);
void life_start_later(int node, uint64_t delay_us);
void life_end(int node);  /* asks it to end in good order; it starts again later */
void life_wipe(int node); /* kills it and empties its disk; call it between events */
void life_bury_dead(void);
void life_schedule_woken(void);

/* ---- strike.c ---- */

void strike_on_ack(int node); /* it acknowledged entries */

void strike_start(void);
void strike_heal(void);
void strike_on_leader(int node); /* a new leader was seen */

/* ---- net.c ---- */

void net_reset(void);
void net_node_up(int node);
void net_node_down(int node); /* its links break; peers hear of it */
void net_breathe(void);       /* after a change of cuts or lives: dials that can succeed are tried */

/* ---- client.c ---- */

void client_start(void);
void client_node_down(int node); /* what it had in hand is unknown now */
void client_poll(int node);      /* completions after a turn of that node */
uint64_t client_acked(void);     /* writes, so far */
void client_check_end(void);     /* every acknowledged write is on every node; nothing refused is anywhere */

/* ---- noise.c ---- */

void noise_start(uint64_t seed);
void noise_node_down(int node);
void noise_poll(int node);
bool noise_holds_back(void); /* one of its members keeps newer entry types out of the log */
void noise_check_end(void);  /* what is derived fits the records, on every node */

/* ---- service.c ---- */

void service_start(int node);
void service_stop(int node); /* before node_close */
struct wake *service_wake(int node, int which);
uint64_t service_turn(int node, int which); /* returns the next deadline, in monotonic ms */
int service_choose_node(void);              /* one that believes it leads, if any does */
struct svc_request service_request(enum svc_op op, const char *body);
void service_run(int node, struct svc_request *rq, svc_done done, void *arg);

/* ---- body.c ---- */

bool body_flag(struct str object, const char *key);
struct str body_field(struct str object, const char *key); /* Its text, unquoted; empty if absent. */
struct str body_item(struct str array, size_t index);
uint64_t body_number(struct str object, const char *key);

/* ---- backup.c ---- */

raft_index backup_take(int node); /* returns its index */
void backup_restore(void);        /* Wipe all servers first. */

/* ---- api.c ---- */

void api_start(uint64_t seed);
void api_node_down(int node);
void api_log(const char *line);
uint64_t api_healed_creates(void); /* since healing began */
bool api_check_converged(char *why, size_t cap);
void api_check_end(void);

/* ---- owners.c ---- */

/* Entries that nobody applied before, just applied there. */
void owners_check_applied(int node, const struct entry *entries, const struct fsm_result *results, size_t n);
/* Every partition has its owner, and a leader where there may be one. */
bool owners_are_settled(struct store_txn *txn, char *why, size_t cap);
uint64_t owners_elected(void); /* leaders, so far */

/* ---- check.c ---- */

sim_apply_fn check_apply;
void check_started(int node);
void check_applied(int node, const struct entry *entries, size_t n);
void check_node(int node);   /* after each turn of its consensus thread */
void check_digest(int node); /* after each turn of its apply thread */
/* One leader, every server of its configuration up and all committed applied there. */
bool check_converged(char *why, size_t cap);
bool check_is_member(int node);            /* of the leader's configuration, in the end */
raft_term check_term_of(raft_index index); /* of an entry that somebody applied; 0 = nobody */
raft_index check_committed(void);          /* highest index that anybody applied */

/* ---- promises.c ---- */

void promise_frame(int node, uint16_t type, struct slab *slab); /* a frame that leaves */
void promise_look(int node);                                    /* after each turn of its consensus thread */
void promise_check_leader(int node, raft_term term, const struct raft_conf *conf); /* first seen in this term */
void promise_started(int node);

/* ---- main.c ---- */

void sim_root(uint64_t seed, char *out, size_t cap); /* where the files of this seed's nodes go */
extern const char *sim_active_fault;                 /* name of the deliberate fault in this run; NULL = none */

#endif /* SIM_SIM_H */
