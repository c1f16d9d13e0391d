/* fsm/workers/served.h - the topics that a worker serves.
 *
 * A worker's `topics` is a list of names and patterns (see fsm_names_next and model/patterns.h). A pattern stands for
 * the stateless topics that match it at any moment, so a new topic changes no worker's row. Patterns need format 9.
 *
 * Ownership: strings are borrowed from the transaction.   Thread: any, each with its own transaction.
 */
#ifndef FSM_WORKERS_SERVED_H
#define FSM_WORKERS_SERVED_H

#include "fsm/topics/topics.h"
#include "model/patterns.h"

/* Does a name or pattern of the list match the topic? The caller must know that the topic is stateless. */
bool fsm_topics_match(struct str topics, struct str topic);

/* Iterates over the stateless topics that a list matches. A topic is repeated if several items match it. Set the first
 * two fields, and leave the others zero. */
struct fsm_served_iter {
	struct store_txn *txn;
	struct str topics;
	struct store_cursor *cursor; /* while it is within a pattern, */
	struct str prefix;           /* and that pattern's prefix */
};
/* False at the end, and on a store error. It leaves the topic's `record` empty, which saves a look-up. */
bool fsm_served_next(struct fsm_served_iter *it, struct fsm_topic *out);
void fsm_served_close(struct fsm_served_iter *it);

/* The list with which the worker has registered. Its `topics` are the part of it that its user may work on. */
MUST_CHECK int fsm_get_wanted_topics(struct store_txn *txn, struct str id, struct str *out);
/* A worker that has lost a grant still owns the topic's shards until it has released them. */
bool fsm_worker_serves(struct store_txn *txn, struct str id, struct str topic);

#endif /* FSM_WORKERS_SERVED_H */
