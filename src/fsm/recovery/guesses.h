/* fsm/recovery/guesses.h - what a recovery does not know about a topic. Brokers report logs, and no settings.
 *
 * Thread: any, each with its own transaction.
 */
#ifndef FSM_RECOVERY_GUESSES_H
#define FSM_RECOVERY_GUESSES_H

#include "fsm/topics/topics.h"
#include "model/records.h"

/* The settings are those that the topic has, or would have after an adoption. */
struct topic_guesses {
	struct str topic;
	uint32_t partitions, replicas, min_in_sync;
	struct str_map labels;
	bool is_created;            /* An adoption creates the topic, or has created it during this hold. */
	bool has_new_id;            /* The same for an adoption that gives an existing topic another id. */
	int64_t retention_ms;       /* Only if `is_created`. */
	uint32_t guessed_replicas;  /* The count that an adoption has taken from the reports, or 0. */
	uint32_t reported_replicas; /* The count that the reports suggest if it is above `replicas`, or 0. */
};

/* A topic that is created from its record (retained.h) lacks only its labels. */
static inline bool guesses_cover_numbers(const struct topic_guesses *g)
{
	return g->is_created && g->guessed_replicas > 0;
}

struct inventory_row;

/* `rows` are the reports of the topic's id, in the order of their partitions. */
MUST_CHECK int guesses_load(struct store_txn *txn, struct arena *arena, const struct fsm_topic *topic,
                            const struct inventory_row *rows, size_t count, struct topic_guesses *out);

/* The minimum of a topic that an adoption creates from the brokers' logs alone. */
uint32_t guesses_min_in_sync(struct store_txn *txn, uint32_t replicas);

#endif /* FSM_RECOVERY_GUESSES_H */
