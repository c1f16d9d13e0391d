/* The state of the service, shared and per thread, and its tasks.
 *
 * A task is an operation that cannot be answered at once. It has at most one completion outstanding from the node, and
 * its slot is not used again before that completion came: so the completion queue, which has a slot for each task,
 * never lacks room.   Thread: the http thread that owns the struct svc.
 */
#ifndef SERVICE_TASK_H
#define SERVICE_TASK_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include "base/arena.h"
#include "base/log.h"
#include "base/prom.h"
#include "base/queue.h"
#include "codec/json.h"
#include "fsm/changes/changes.h"
#include "fsm/fsm.h"
#include "fsm/members/members.h"
#include "fsm/partitions/assignments.h"
#include "fsm/policies/policies.h"
#include "fsm/reader.h"
#include "fsm/settings.h"
#include "fsm/topics/topics.h"
#include "model/protocol.h"
#include "service/auth/bcrypt.h"
#include "service/etag.h"
#include "service/hooks.h"
#include "service/member_waits.h"
#include "service/name_locks.h"
#include "service/response.h"
#include "service/service.h"

#define SVC_MIN_INDEX_MS 3000 /* longest wait of a read for min_index */
#define SVC_CONFIRM_MS 5000   /* what a majority is to confirm (strong read, barrier, refusal) becomes 503 after this */
#define SVC_TERM_WAIT_MS 3000 /* a new leader applies what came before its term within this, or refuses */
#define SVC_START_LOOK_MS 20  /* how often a create looks whether the leader's start is reconciled */
#define SVC_NAME_WAIT_MS 5000 /* behind other writes to the same topic */
#define SVC_THREADS_MAX 64

struct svc_shared {
	struct node *node;
	struct fsm *fsm;
	const char *data_dir, *build;
	uint32_t max_entry_type;
	int64_t flags[FSM_SETTING_COUNT];
	uint64_t started_ms;
	struct svc_names names;
	struct svc_idem *idem;
	struct svc *threads[SVC_THREADS_MAX]; /* filled before the threads start */
	struct wake *wakes[SVC_THREADS_MAX];
	size_t thread_count;
	struct pool *pool;
	struct bcrypt_queue bcrypt;
	struct auth *auth; /* NULL: auth is off */
	const char *admin_password;
	struct net_tls *http_tls, *cluster_tls;
	struct net_secrets secrets;
	struct svc_remote_rules remote_rules;
	struct remote_limiter *remote_limiter; /* remotes_guard.c */
	struct fsm_reports *reports;
	struct fsm_progress *leos; /* progress.h */
	/* Each of these copies the database on the work pool, so only one runs at a time. */
	_Atomic bool is_writing_backup, is_replaying;
	_Atomic size_t overtaking_bytes; /* see svc_rank_take_allowance */
	svc_shortage_fn *find_shortage;
	const void *transport;
};

enum svc_task_state {
	SVC_TASK_FREE,
	SVC_TASK_RUNNING,   /* inside one of its steps */
	SVC_TASK_QUEUED,    /* until the thread has time for it; see backlog.h */
	SVC_TASK_APPLIED,   /* until this node has applied `want` */
	SVC_TASK_MEMBER,    /* until a member changes; see member_waits.h */
	SVC_TASK_READ,      /* until the node answers with a read index */
	SVC_TASK_NAME,      /* until the topic's name is free */
	SVC_TASK_ASKED,     /* until the control plane answers a question of hooks.h */
	SVC_TASK_EXPECTING, /* until the work pool answers */
	SVC_TASK_PROPOSED,  /* until the node says what became of the entry */
	SVC_TASK_ABANDONED, /* answered; only its completion is still to come */
};

/* What ended a wait. */
enum svc_wake {
	SVC_WAKE_REACHED,   /* applied, name taken, question answered */
	SVC_WAKE_COMPLETED, /* `completion` is filled */
	SVC_WAKE_TIMEOUT,
};

struct svc_task {
	struct svc *svc;
	uint32_t slot, generation;
	enum svc_task_state state;
	bool owed;                    /* a completion of the node is outstanding */
	struct svc_task *prev, *next; /* in one of svc's lists while its state has a deadline */
	raft_index want;              /* SVC_TASK_APPLIED */
	uint64_t deadline_ms;         /* monotonic */
	uint32_t stripe;              /* of the name; held while holds_name */
	bool holds_name;
	uint32_t asked_seq; /* of the question asked last */
	struct node_completion completion;
	void (*resume)(struct svc_task *t, enum svc_wake why);
	struct svc_task *queued_next; /* SVC_TASK_QUEUED */
	enum svc_wake queued_why;
	size_t overtaking_bytes;            /* its proposal's share of the members' allowance */
	struct svc_member_wait member_wait; /* SVC_TASK_MEMBER */

	struct svc_request rq; /* a copy; its texts are the caller's */
	svc_done done;         /* one of these two is called, once */
	svc_reached reached;
	void *arg;
	uint64_t since_ns; /* of the stage being measured */
	struct arena arena;
	struct svc_write *write;            /* writes: in the arena */
	void *data;                         /* the operation's own state, usually in the arena */
	svc_task_fn *cleanup;               /* optional; runs once when the task ends or the service is freed */
	struct str target;                  /* for the audit log, when the body and not the path names the resource */
	struct str change;                  /* for the audit log: the description of the last proposal */
	struct str waiting_broker;          /* see svc_note_arrival */
	struct svc_warning *warnings;       /* see svc_write_warn; a write keeps those of its last check */
	struct svc_prediction *predictions; /* likewise, of svc_write_predict */
	struct svc_task *login_next;        /* auth.c's own */
};

struct svc_task_queue {
	struct svc_task *first, *last;
};

/* What status/weak_topics.c has found, and in which state. */
struct svc_weak_topics {
	struct svc_weak_group {
		uint64_t count;
		char example[TOPIC_STORED_NAME_MAX + 1];
		int64_t replicas; /* that the example has, or could have */
	} low_minimum, single_copy;
	bool is_current;
	raft_index version; /* of the topics */
	uint64_t brokers;   /* a hash of their pools */
};

struct svc {
	struct svc_shared *shared;
	uint32_t number; /* in shared->threads */
	struct wake *wake;
	struct node_watcher watcher;
	raft_index follow;         /* 0, or wake the thread behind this index */
	struct queue *completions; /* of struct node_completion: the node's answers */
	struct queue *asked;       /* the same: the control plane's */
	size_t asked_out;          /* questions that are not answered yet */
	uint32_t asked_seq;
	size_t slot_count;
	struct svc_task **slots; /* made when first used */
	uint32_t *free_slots;    /* stack */
	size_t free_count;
	size_t outstanding;
	struct svc_task *waiting; /* those whose condition is checked in every turn */
	/* A reply resumes these, so they are visited only when one may have timed out, from `expecting_due_ms` on. */
	struct svc_task *expecting;
	uint64_t expecting_due_ms;
	struct svc_member_waits member_waits;
	struct svc_weak_topics weak_topics;
	struct {
		bool enabled;
		uint64_t turn_ends_ns; /* 0 until the turn's first request */
		struct svc_task_queue members, begun, fresh;
	} backlog;
	struct svc_watched_topic {         /* the last one that was rendered, since many streams need the same */
		raft_index state, created; /* `created` is 0 if it is unknown. */
		struct buf name, record;
	} watched_topic;
	struct fsm_reader reader;
	struct buf scratch; /* body of an answer given at once */
	struct arena arena; /* of one read */
	struct node_status status;
	uint64_t status_version; /* of `status`, plus 1 */
	struct prom_histogram stages[SVC_STAGE_END];
	struct log_limit login_log, report_log;
	const struct rights *rights;          /* of the read at hand */
	struct {                              /* whether there is an admission policy, as of these versions */
		raft_index policies, control; /* plus 1; 0: not looked yet */
		bool pushed;
		uint64_t paused_until_ms; /* steady time; 0: it is not paused */
	} admission;
	struct { /* the last recovery hold that was found to be only a precaution */
		raft_index index;
		uint64_t evidence;
	} precaution;
	struct auth_known *known;  /* auth on: the users this thread knows */
	struct {                   /* auth on, the first thread: the root user of a cluster without users */
		uint64_t again_ms; /* monotonic time of the next look */
		bool busy;
		char password[40]; /* made here; "" = none */
	} seed;
};

struct svc_task *svc_task_new(struct svc *s); /* NULL: all slots are in use */
struct svc_task *svc_task_begin(struct svc *s, const struct svc_request *rq, svc_done done, void *arg);
void svc_task_release(struct svc_task *t); /* ends it without an answer */
/* Answers and ends the task; `a`'s body is freed. */
void svc_task_answer(struct svc_task *t, struct svc_answer *a);
/* Each sets the state; `resume` goes on, maybe before these return. timeout_ms counts from now. */
void svc_task_wait_applied(struct svc_task *t, raft_index index, uint64_t timeout_ms);
/* Waits until the member may differ from what the thread's transaction shows. `member` is borrowed until then. */
void svc_task_wait_member(struct svc_task *t, struct str member, uint64_t timeout_ms);
void svc_task_wait_read(struct svc_task *t,
                        uint64_t timeout_ms); /* false completion: SVC_WAKE_COMPLETED with ERR_FULL */
void svc_task_wait_name(struct svc_task *t, struct str name, uint64_t timeout_ms);
void svc_task_unlock_name(struct svc_task *t); /* if it holds one */
/* Address a request to the control plane. False: too many are unanswered, and the reply queue would overflow. */
bool svc_task_prepare_ask(struct svc_task *t, struct node_reply_to *reply);
void svc_task_wait_asked(struct svc_task *t, uint64_t timeout_ms);
void svc_task_wait_proposal(struct svc_task *t); /* node_propose took it: no time limit */
/* A completion from another thread than the node's: expect it before it can come, wait for it, and put it there. What
 * is expected and not waited for yet is not missed. */
void svc_task_expect(struct svc_task *t);
void svc_task_wait_expected(struct svc_task *t, uint64_t timeout_ms);
void svc_task_complete(const struct svc_task *t, int code); /* any thread; from then on the task may be another's */
struct node_reply_to svc_task_reply_to(const struct svc_task *t);
void svc_tasks_turn(struct svc *s, uint64_t now_ms);
bool svc_tasks_prepare_sleep(struct svc *s, uint64_t *next_ms);

/* The value of a cluster setting: the replicated one if set, otherwise this node's flag. */
int64_t svc_setting(const struct svc_shared *sh, enum fsm_setting s);
struct member_timing svc_member_timing(const struct svc_shared *sh);
/* Check the route's grant, for TASK operations. False: `a` holds the error. */
bool svc_task_authorize(struct svc_task *t, struct svc_answer *a);
void svc_audit(const struct svc_task *t, const struct svc_answer *a); /* call before svc_task_answer */

#endif /* SERVICE_TASK_H */
