/* The operations of the API, independent of HTTP and sockets.
 *
 * The HTTP layer turns a request into a struct svc_request, calls svc_run, and sends the struct svc_answer that comes
 * back. A request that another server has forwarded runs the same code as a direct one.
 *
 * A read responds before svc_run returns, unless it has to wait for an index.
 *
 * A write runs only on the Raft leader. On another server, svc_run responds at once with `not_leader` set, and the
 * caller forwards the request. The leader authorizes the request, and its handler plans one log entry: it adds each
 * command with svc_write_add, which validates the command against the applied state. The leader proposes that entry,
 * waits until it is applied, and responds. If the handler adds no command, nothing needs to change, and nothing is
 * proposed. A write never blocks the thread: svc_turn resumes it when the event that it waits for has happened.
 * write.h explains how to write a handler.
 *
 * Ownership: the service borrows a request's bytes until it has responded, and `done` borrows the response.
 * Thread: each HTTP thread has its own struct svc. Create the svc_shared before the first, and free it after the last.
 */
#ifndef SERVICE_SERVICE_H
#define SERVICE_SERVICE_H

#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/wake.h"
#include "net/tls.h"
#include "node/node.h"
#include "service/ops.h"
#include "service/remotes/keyring.h"

struct svc;
struct svc_shared;
struct svc_backup; /* service/cluster/backup.h */

#define SVC_USER_MAX 64
#define SVC_PEER_MAX 64 /* an address and port as text */

/* The caller. Without authentication, every caller is "anonymous", may do everything, and creates unowned topics. */
struct svc_principal {
	char name[SVC_USER_MAX + 1];
	bool anonymous;
	bool root;
	/* A hash of the stored password hash that was checked, which the leader compares with its own record. The
	 * record's time would not do: a change of grants moves it too, so a server that lags would have its requests
	 * refused. */
	uint64_t credential;
	raft_index version;     /* of the users, when the caller was authenticated; not forwarded */
	bool by_token;          /* `credential` is a token id; not forwarded */
	uint64_t expires_at_ms; /* of that token, in Unix time; 0: never; not forwarded */
};

/* The caller's name in entries, records and policies. Borrowed. */
static inline struct str svc_actor(const struct svc_principal *p)
{
	return p->anonymous ? STR_LIT("anonymous") : str_of(p->name);
}

#define SVC_LIMIT_DEFAULT 100
#define SVC_LIMIT_MAX 1000

struct svc_request {
	struct svc_principal principal;
	char peer[SVC_PEER_MAX];        /* the client's address, for the audit log */
	bool in_clear;                  /* others on the network may have read the request on its way to this cluster */
	char origin[RAFT_NAME_MAX + 1]; /* server the client spoke to */
	struct str body;                /* as received */

	/* The remaining members are reset for each request on a connection. */
	enum svc_op op;
	enum svc_grant grant;

	/* path */
	struct str topic;     /* decoded, unchecked; empty: the path has none */
	struct str child;     /* the same, of a parent's child */
	struct str server;    /* its id; likewise */
	struct str remote;    /* likewise, its name */
	struct str member_id; /* the same, of a member */
	struct str user;      /* the same, a user's name */
	struct str kind;      /* the same, of a policy */
	int64_t partition;    /* of the path or the query; -1: none given */
	int64_t version;      /* of the path a schema's, of the query a policy's; -1: none given */

	/* query; an absent text has p == NULL */
	uint64_t limit; /* 1..SVC_LIMIT_MAX */
	struct str page_token, prefix, owner, role, target, replica, member, state, health;
	struct str search;                 /* a part of a topic's name */
	uint64_t first;                    /* the first partition of a page */
	uint64_t max_intents;              /* per listed decision; 0: all */
	bool has_limit;                    /* for lists that are complete by default */
	bool copying;                      /* only partitions that are gaining a replica */
	struct str tag_key, tag_value;     /* tag=k=v */
	struct str label_key, label_value; /* label=k=v */
	struct str id, child_id;           /* incarnations that the topic and the child must have */
	struct str attach_epoch;           /* of its link to a parent: that it must still have */
	raft_index min_index;              /* 0: none */
	bool strong;                       /* a read: not before a read index begun after the request came */
	bool has_max_age;
	uint64_t max_age_ms; /* a read: 503 when the last contact with the leader is older */
	struct str note;     /* why a policy is pushed */
	struct str lib;      /* of a policy, this module that came with it */
	bool is_lua;         /* the body is a policy's text, and no JSON */
	bool detail;
	bool force;                /* delete it though it is in use */
	bool allow_fewer_replicas; /* of a decommission */
	bool no_nodes;             /* remotes: without what the servers hold of them */
	bool no_bookkeeping;       /* the log: only changes and decisions */
	bool dry_run;              /* a write: validate it, but change nothing */
	bool has_since;
	raft_index since;            /* only log entries or changes after this index */
	uint64_t since_ms, until_ms; /* Unix time of a replayed period; 0: not given */
	uint32_t domains;            /* of a watch: bit per enum fsm_domain; 0: none named */
	bool initial;                /* of a watch: the state first */
	bool allow_stale;            /* of a watch: that state, even from a node that is out of sync */
	bool only_changes;           /* of a watch of routes: patches after the first table */
	struct str topics_of;        /* of a watch: only this member's topics */
	raft_index seen_index;       /* the highest index that a broker has acted on */
	struct str cluster;          /* id that this cluster must have */

	struct str if_match, if_none_match; /* header fields as received; p NULL: none */
	struct str session;                 /* the same: ID:SESSION of a broker */
	bool learns_servers;                /* X-Veena-Learns: true */
	struct str idem_key;                /* a write: Idempotency-Key; empty: none */
	uint64_t request_hash;              /* of what makes the request the same one under its key */

	/* see rank.h */
	bool is_of_member;
	struct str watching_member; /* of a member's watch: its id */
};

#define SVC_ETAG_SIZE 36 /* two numbers of 16 hex digits, '-', quotes, NUL */

/* How far a list that is written in steps has got. It starts zeroed. */
struct svc_list_cursor {
	uint64_t position; /* where the next step continues; 0 once the list is complete */
	uint64_t listed;
};

struct svc_answer {
	int status;                /* HTTP's number */
	const char *code;          /* stable word of an error, static; NULL on success, and in a replay */
	const char *content_type;  /* static; NULL: no body (204) */
	struct buf body;           /* whole, with its final newline */
	struct svc_backup *backup; /* instead of a body; the sender sets this to NULL and frees it */
	char etag[SVC_ETAG_SIZE];  /* with its quotes; "" = none */
	raft_index index;       /* a read: where it was read; a write: of its last entry; 0: the applied index of now */
	uint32_t retry_after_s; /* 0: none */
	bool replayed;          /* the stored response to an earlier request with this key */
	bool not_applied;       /* a write that is committed and not yet applied on this node */
	bool not_leader;        /* nothing happened; another node may be asked */
	struct svc_list_cursor cursor; /* see OP_STEPS */
	unsigned allowed;              /* for a 405 of the HTTP layer: the methods that the path takes */
};

/* Called once per svc_run, on the same thread, maybe before svc_run returns. */
typedef void (*svc_done)(void *arg, struct svc_answer *a);

/* Where remotes may point: what an admin of the cluster cannot widen. Texts are borrowed until freed. */
struct svc_remote_rules {
	const char *const *hosts; /* exact, or "*.suffix"; none: any */
	size_t host_count;
	const char *const *ports; /* decimal; none: 443 */
	size_t port_count;
};

#define SVC_HOLDER_MAX 80

/* The transport is running out of connections. */
struct svc_shortage {
	size_t open, limit;
	char holder[SVC_HOLDER_MAX]; /* the client with the most, such as "user app" */
	size_t held;
};
/* Returns false if there is no shortage. Any thread. */
typedef bool svc_shortage_fn(const void *transport, struct svc_shortage *out);

struct svc_shared_options {
	struct node *node;
	const char *data_dir;       /* for the disk's figures; borrowed */
	const char *build;          /* borrowed */
	uint32_t max_entry_type;    /* newest entry type this node claims */
	const int64_t *flags;       /* of enum fsm_setting, as this server was started; NULL: the defaults; borrowed for
	                             * the call */
	bool auth;                  /* clients must say who they are */
	struct pool *pool;          /* for bcrypt and backups; borrowed */
	struct net_secrets secrets; /* of the cluster, for sealing; borrowed until freed */
	struct svc_remote_rules remotes;
	const char *admin_password; /* auth: of the root user, should this node make it; NULL: a random one. Borrowed */
	const char *admin_recovery; /* also accepted for the root user until its password changes; may be NULL */
	struct net_tls *http_tls, *cluster_tls; /* for alarms and metrics; borrowed; may be NULL */
	svc_shortage_fn *find_shortage;         /* for an alarm; may be NULL */
	const void *transport;
};
struct svc_shared *svc_shared_new(const struct svc_shared_options *o);
struct fsm_progress *svc_shared_log_ends(struct svc_shared *sh); /* for the control plane to read */
struct fsm_reports *svc_shared_reports(struct svc_shared *sh);
void svc_shared_free(struct svc_shared *sh); /* after all svc_free; accepts NULL */

/* `slots`: operations that may be outstanding on this thread; one more is answered 503 overloaded. `wake` (borrowed) is
 * signalled when svc_turn has something to do. Registers a watcher of the applied index: before the threads start. */
struct svc *svc_new(struct svc_shared *sh, size_t slots, struct wake *wake);
void svc_free(struct svc *s); /* outstanding operations are dropped without `done`; the node's threads have ended;
                               * accepts NULL */

/* Who sends this request? `header` is its Authorization field (p NULL: none), `peer` the client's address. `done` once,
 * maybe before this returns: `p` NULL means no, and `a` says why (401, 429, 503); both borrowed for the call. With auth
 * on, before svc_run; header and peer are borrowed for the call only. */
typedef void (*svc_auth_done)(void *arg, const struct svc_principal *p, struct svc_answer *a);
void svc_authenticate(struct svc *s, struct str header, const char *peer, svc_auth_done done, void *arg);

/* What a connection remembers of its last login: the requests behind it say the same, and a comparison of the header's
 * bytes is a tenth of what looking at them costs. Zeroed is nothing. */
#define SVC_AUTH_HEADER_MAX 264
struct svc_session {
	char header[SVC_AUTH_HEADER_MAX]; /* secret */
	size_t len;                       /* 0: nothing */
	struct svc_principal principal;
};
/* Is it the same login, and is what was found out about it still so? Constant time in the bytes. */
bool svc_session_is(const struct svc *s, const struct svc_session *session, struct str header);
void svc_session_keep(struct svc_session *session, struct str header, const struct svc_principal *p);

/* Returns true, with the refusal in `a`, while this server must not serve a restored state; see node/boot/rival.c. */
bool svc_refuse_second_cluster(struct svc *s, struct svc_answer *a);
/* Likewise on a server that knows of its removal, whose state and users no longer change. */
bool svc_refuse_removed(struct svc *s, struct svc_answer *a);

void svc_run(struct svc *s, const struct svc_request *rq, svc_done done, void *arg);

/* Resume the operations whose wait has ended. */
void svc_turn(struct svc *s, uint64_t now_ms);
/* End the wait of each read that has waited at least `min_ms` for its min_index, unless it is a member's. The next
 * svc_turn responds to it with 503 `behind`. */
void svc_end_index_waits(struct svc *s, uint64_t min_ms);
/* Last thing before the thread blocks, after wake_prepare: ends the read transaction and arms the watcher. Lowers
 * *next_ms to the next monotonic deadline. False: there is work, do not block but call svc_turn. */
bool svc_prepare_sleep(struct svc *s, uint64_t *next_ms);
/* From now on, postpone requests once a turn has run for a few milliseconds. svc_prepare_sleep ends a turn. */
void svc_limit_turns(struct svc *s);
bool svc_has_backlog(const struct svc *s);
size_t svc_outstanding(const struct svc *s); /* operations not yet answered */

/* The node's status, copied when it moved; borrowed until the next call. `version` (may be NULL) moves when it does. */
const struct node_status *svc_node_status(struct svc *s, uint64_t *version);
raft_index svc_applied_index(const struct svc *s);
/* Wakes the thread when more than `index` is applied; 0: no more. Until told otherwise. */
void svc_follow(struct svc *s, raft_index index);

/* The lease that brokers are granted under the present settings. */
uint64_t svc_lease_ms(const struct svc *s);

/* `done` once this node has applied `index` (maybe before this returns) or the time is over. */
typedef void (*svc_reached)(void *arg, bool reached);
void svc_wait_index(struct svc *s, raft_index index, uint32_t timeout_ms, svc_reached done, void *arg);

bool svc_has_code(const struct svc_answer *a, const char *code);

/* Fills `a` with {"error", "code", "field"?}: the one place that writes an error's body. `field` may be NULL. */
void svc_fail(struct svc_answer *a, int status, const char *code, const char *field, const char *fmt, ...)
    PRINTF_LIKE(5, 6);
/* The same for a failed write: every 5xx has an outcome ("none" or "unknown"), and a 503 with "none" a Retry-After;
 * index 0: left out. */
void svc_fail_write(struct svc_answer *a, int status, const char *code, const char *outcome, raft_index index,
                    const char *fmt, ...) PRINTF_LIKE(6, 7);

/* Respond with 503 to a request that needs a confirmed leader. The caller keeps the state that it has. */
void svc_fail_not_confirmed(struct svc_answer *a, enum svc_op op, const char *why);

/* The stages of a write whose durations are recorded. The HTTP layer measures those of a follower. */
enum svc_stage {
	SVC_STAGE_CHECK,   /* parse, authorize, validate */
	SVC_STAGE_PLACE,   /* waiting for the placement policy */
	SVC_STAGE_JUDGE,   /* waiting for the schema policy */
	SVC_STAGE_HASH,    /* waiting for bcrypt */
	SVC_STAGE_COMMIT,  /* proposed until applied here */
	SVC_STAGE_CONFIRM, /* read index of a refusal */
	SVC_STAGE_FORWARD, /* follower: frame out until answer in */
	SVC_STAGE_CATCHUP, /* follower: until the own replica applied the answer's index */
	SVC_STAGE_TOTAL,
	SVC_STAGE_END,
};
/* The audit line of a write that was forwarded and whose outcome is not known here. */
void svc_audit_lost(const struct svc_request *rq, const struct svc_answer *a);
void svc_note_stage(struct svc *s, enum svc_op op, enum svc_stage stage, uint64_t ns);

#endif /* SERVICE_SERVICE_H */
