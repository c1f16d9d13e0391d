/* http/watch/watch_internal.h - what watch.c and watch_line.c share: one stream, its places in lists, its lines.
 *
 * Thread: its http thread.
 */
#ifndef HTTP_WATCH_WATCH_INTERNAL_H
#define HTTP_WATCH_WATCH_INTERNAL_H

#include "http/conn.h"
#include "http/watch/watch.h"
#include "service/watch_topics.h"

enum link {
	LINK_MEMBER,
	LINK_READING,
	LINK_PROGRESS,
	LINK_DIRTY,
	LINK_DEFERRED,
	LINK_ROUTES,
	LINK_HOLDER,
	LINK_DOMAIN
};
#define LINKS ((int)LINK_DOMAIN + (int)FSM_DOMAIN_COUNT)

enum state { QUEUED, STATE, BEHIND, LIVE, ENDED };

struct http_watch {
	struct http_conn *conn;
	struct svc_watch filter;
	struct svc_sent_topics *sent_topics; /* with topics_of, otherwise NULL */
	bool lacks_topic;                    /* one could not be read */
	bool is_urgent; /* It holds a change to its own member, which may be a prompt with a short deadline. */
	enum state state;
	enum http_watch_tier tier;
	struct http_watch_list *waits_in; /* the list that LINK_READING belongs to, or NULL */
	bool has_socket_limit;
	bool allows_stale; /* until its initial state is complete */
	bool is_sse, is_chunked;
	bool is_routes;     /* always LIVE; also in the `reading` list while its table may have changed */
	bool wants_patches; /* changes=true */
	struct http_watched_topic *routes; /* shared with the topic's other streams */
	raft_index routes_index;           /* the next table must reflect this index */
	uint64_t routes_revision;          /* of the last table sent */
	bool is_doomed;                    /* to be ended with `doom` when the room is not being walked */
	enum http_watch_end doom;
	struct svc_state *given;   /* STATE */
	struct fsm_change_pos pos; /* BEHIND; STATE and QUEUED: where it will go on */
	raft_index at;             /* not LIVE: all up to it was given; 0: nothing to go on from */
	uint64_t owed;             /* BEHIND: bytes of lines that passed while it read elsewhere */
	uint64_t offered;          /* number of the change that it was offered last */
	uint64_t progress_ms;      /* LIVE: next one due */
	/* the line added last: `more` may still have to be put into it */
	raft_index line_index;
	size_t line_at, line_text, line_end; /* in conn->out: its chunk, its text, behind its text */
	bool line_open;
	struct {
		struct http_watch *prev, *next;
		bool in;
	} links[LINKS];
};

/* What a line costs a client that has not read it, beside its text. */
#define LINE_OVERHEAD 16

static inline struct http_watch_room *watch_room(const struct http_watch *w)
{
	return &w->conn->thread->watch;
}

/* ---- lists: a stream is in each at most once ---- */

void watch_link(struct http_watch_list *l, struct http_watch *w, size_t which);
void watch_unlink(struct http_watch_list *l, struct http_watch *w, size_t which);
/* Moves it to the end of one of the lists `queued`, `reading` and `blocked`. NULL takes it out of them. */
void watch_wait_in(struct http_watch *w, struct http_watch_list *l);
static inline struct http_watch_list *watch_reading_list(const struct http_watch *w)
{
	return &watch_room(w)->reading[w->tier];
}
/* Of streams with this member=; others may share it. */
struct http_watch_list *watch_member_list(struct http_watch_room *r, struct str member);
static inline struct http_watch_list *watch_progress_list(const struct http_watch *w)
{
	return w->wants_patches ? &watch_room(w)->quick_progress : &watch_room(w)->progress;
}
/* From here on changes are offered to it. */
void watch_join(struct http_watch *w);
/* Out of all lists. */
void watch_part(struct http_watch *w);
/* All up to here was given to it: where its client may go on. */
raft_index watch_given_index(const struct http_watch *w);

/* ---- slots ---- */

void watch_slot_take(struct http_watch *w); /* counts it for its connection's holder, and sets its tier */
void watch_slot_free(struct http_watch *w);
/* Bounds what the kernel buffers for a client that stops reading. Call it when the stream becomes live. */
void watch_limit_socket(struct http_watch *w);

/* ---- lines ---- */

struct str watch_text(const struct buf *b);
static inline struct str watch_member(const struct http_watch *w)
{
	return (struct str){ w->filter.member, w->filter.member_len };
}

/* A line's text without its last brace, in `out`. */
struct str watch_make_line(struct buf *out, const char *op, raft_index index, enum fsm_domain domain, struct str key,
                           struct str record);
struct str watch_change_line(struct buf *out, const struct fsm_change *c);
/* Adds a line to what its connection sends. The lines of one index come together: if the one before has the same, that
 * one gets its `more` now. */
void watch_put_line(struct http_watch *w, struct str text, raft_index index, bool more);
/* With topics_of: adds the topic line that goes before this change, if any. False: the replica cannot be read. */
bool watch_put_topic(struct http_watch *w, const struct fsm_change *c);
void watch_put_synced(struct http_watch *w, raft_index index);
void watch_put_progress(struct http_watch *w);

/* ---- streams of a topic's routes ---- */

void watch_routes_begin(struct http_watch *w);
void watch_routes_leave(struct http_watch *w); /* accepts any stream */
/* Marks the streams of the topics whose routes the change may affect. */
void watch_routes_offer(struct http_watch_room *r, const struct fsm_change *c);
/* The routes, or the permission to read them, may have changed at `index`. */
void watch_routes_mark(struct http_watch *w, raft_index index);
/* Send the table if it has changed. Returns why the stream must end, or HTTP_WATCH_ENDS. */
enum http_watch_end watch_routes_send(struct http_watch *w);

#endif /* HTTP_WATCH_WATCH_INTERNAL_H */
