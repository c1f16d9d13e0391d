/* http/watch/watch.h - streams of changes: GET /v1/watch once it is answered.
 *
 *                     .-- since ----------.
 *   QUEUED -> STATE --+--> BEHIND --------+-> LIVE      (from now: LIVE at once)
 *    waits for   |            ^  caught up |  |
 *    its turn    |            `------------+--'  the client does not take what it is sent
 *                `--> ended: error line      any state: error line, then the connection closes
 *
 * A thread reads the list of changes once, for all its LIVE streams; which of them want a change is looked up by domain
 * and, of assignments, by the members it names, so that a change costs nothing for those whom it does not concern. A
 * stream whose client is slow stops being written to and reads the list for itself later, from a place of its own: what
 * it holds in memory is at most HTTP_WATCH_UNSENT and the lines of one index. What it is owed is counted, and over
 * HTTP_WATCH_SLOW it is closed.
 *
 * Lines of one index are always given together, all but the last with `more`. Progress says that all up to its index
 * was given, so only LIVE streams say it.
 * Ownership: a stream belongs to its connection.   Thread: its http thread.
 */
#ifndef HTTP_WATCH_WATCH_H
#define HTTP_WATCH_WATCH_H

#include <stdatomic.h>
#include <stdint.h>

#include "base/buf.h"
#include "fsm/changes/changes.h"
#include "service/watch.h"

struct http_conn;
struct http_thread;
struct http_watch;
struct svc_answer;

#define HTTP_WATCH_UNSENT (16u << 10) /* a stream that has more unsent is BEHIND */
#define HTTP_WATCH_SLOW (4u << 20)    /* unread bytes beyond which it is closed */
#define HTTP_WATCH_SENDS_PER_S 3000   /* to brokers, and as many in a burst; beyond that, their lines are batched */
#define HTTP_WATCH_DEFER_MAX_MS 250
#define HTTP_WATCH_PROGRESS_MS 10000
#define HTTP_WATCH_QUICK_PROGRESS_MS 2000 /* for changed routes, whose clients must soon notice a dead server */
#define HTTP_WATCH_STATES 64              /* at once, divided among the threads: each holds a read transaction */
#define HTTP_WATCH_MEMBERS 1024           /* slots of the index by member */

/* Why streams ended: the label of a counter, and the code of the last line where there is one. */
#define HTTP_WATCH_END_MAP(X)                                                                                          \
	X(CLIENT, "client") /* it went away */                                                                         \
	X(COMPACTED, "compacted")                                                                                      \
	X(SLOW, "slow")                                                                                                \
	X(STALE, "stale")                                                                                              \
	X(FORBIDDEN, "forbidden")                                                                                      \
	X(STOPPED, "stopped")                                                                                          \
	X(NOT_READY, "not_ready")                                                                                      \
	X(OVERLOADED, "overloaded")

enum http_watch_end {
#define HTTP_WATCH_END_ENUM(id, word) HTTP_WATCH_END_##id,
	HTTP_WATCH_END_MAP(HTTP_WATCH_END_ENUM)
#undef HTTP_WATCH_END_ENUM
	    HTTP_WATCH_ENDS
};
extern const char *const http_watch_end_words[HTTP_WATCH_ENDS];

#define HTTP_WATCH_ROUTE_SLOTS 256

struct http_watch_list {
	struct http_watch *first, *last;
};

/* The order in which streams get a slot for their initial state, and a share of each turn. */
enum http_watch_tier {
	HTTP_WATCH_OF_MEMBER,
	HTTP_WATCH_OF_FEW,  /* its client has few watches, as an operator does */
	HTTP_WATCH_OF_MANY, /* its client has many, which may all have stopped reading */
	HTTP_WATCH_TIERS,
};

/* The streams of a thread. Zeroed is none. */
struct http_watch_room {
	struct http_watch_list domains[FSM_DOMAIN_COUNT];   /* LIVE and BEHIND, without those in `members` */
	struct http_watch_list members[HTTP_WATCH_MEMBERS]; /* the same, of assignments, with member= */
	struct http_watch_list queued[HTTP_WATCH_TIERS];
	struct http_watch_list reading[HTTP_WATCH_TIERS]; /* STATE and BEHIND */
	struct http_watch_list blocked;        /* taken from `reading` until the client reads what it was sent */
	struct http_watch_list progress;       /* LIVE, the next one due first */
	struct http_watch_list quick_progress; /* the same, for the shorter interval */
	struct http_watch_list dirty;          /* given something in this turn */
	struct http_watch_list deferred;       /* brokers whose lines wait for the next send */
	uint64_t sends_paid_us;                /* when the sends so far are within the rate again */
	struct fsm_change_pos pos;             /* of the LIVE ones */
	raft_index index;                      /* all changes up to it were given to them */
	raft_index users;                      /* version of the users at which all were allowed */
	uint64_t expiry_check_ms;              /* monotonic time of the next check for expired tokens */
	raft_index late_index;                 /* It was applied, but not yet sent, */
	uint64_t late_since_ms;                /* at this time. */
	size_t count, states;
	size_t lines;                                              /* of the current push */
	uint64_t change;                                           /* number of the one being offered */
	struct http_watched_topic *routes[HTTP_WATCH_ROUTE_SLOTS]; /* hash chains of the watched topics */
	struct buf line;                                           /* scratch */
	struct buf topic_line; /* scratch, for when `line` holds the change that follows the topic */
	bool fresh;            /* something is left to do: the turn goes round once more */
};

/* Is this answer the beginning of a stream? Then of this type. */
const char *http_watch_content_type(const struct http_conn *c);
bool http_watch_is_begun(const struct http_conn *c, const struct svc_answer *a);
/* Finds a slot for the connection's watch, which may end another client's. False: `a` becomes the refusal. */
bool http_watch_make_room(struct http_conn *c, struct svc_answer *a);
/* Its head is in the connection's `out`. */
void http_watch_begin(struct http_conn *c);
/* Ends with an error line; the connection closes when that is sent. */
void http_watch_end(struct http_watch *w, enum http_watch_end why);
void http_watch_free(struct http_watch *w);         /* its connection is closed; accepts NULL */
void http_watch_note_drained(struct http_watch *w); /* its connection has nothing left to send */
struct http_conn *http_watch_conn(const struct http_watch *w);

/* Gives on what has changed; returns the next monotonic deadline in ms (UINT64_MAX: none). */
uint64_t http_watch_turn(struct http_thread *t, uint64_t now_ms);
void http_watch_room_fini(struct http_watch_room *r); /* no stream is left */

#endif /* HTTP_WATCH_WATCH_H */
