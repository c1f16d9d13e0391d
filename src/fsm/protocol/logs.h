/* fsm/protocol/logs.h - a log as its broker describes it, and how far two such logs provably agree.
 *
 * Thread: any.
 */
#ifndef FSM_PROTOCOL_LOGS_H
#define FSM_PROTOCOL_LOGS_H

#include "base/buf.h"
#include "fsm/protocol/best_log.h"
#include "model/recovery.h"

#define LOG_EPOCH_BYTES 24

struct fsm_log {
	struct fsm_log_end end;
	bool unreplicated; /* Its last record was written without replicas. */
	struct str epochs; /* Per epoch, oldest first: u64 epoch, u64 start, u64 hash of the writer or 0. */
};

struct fsm_epoch {
	uint64_t number, start, writer;
};

/* What the metadata adds to the comparison of two logs. */
struct log_context {
	bool replicated; /* The partition is, so even a broker that reports no `epochs` has stamped its records. */
	bool forked;     /* The cluster was rolled back, and may have issued an epoch twice. */
	bool in_sync;    /* The backup had both members in sync. */
};

/* Are the item's `epochs` in order, and consistent with its log end? */
bool log_epochs_are_valid(const struct inventory_item *item);
/* The result borrows `bytes`. */
struct fsm_log log_of_item(const struct inventory_item *item, uint8_t bytes[INVENTORY_EPOCHS_MAX * LOG_EPOCH_BYTES]);

/* A log without a usable epoch is newer than another only if it is longer. */
bool log_has_epoch(const struct fsm_log *log, bool replicated);
size_t log_count_epochs(const struct fsm_log *log);
struct fsm_epoch log_epoch_at(const struct fsm_log *log, size_t position);
/* The position of the first epoch that is not lower than `number`, or the count. */
size_t log_find_epoch(const struct fsm_log *log, uint64_t number);
/* Finds the position in `by` of the newest epoch of both logs. False if there is none, or if it was issued twice. */
bool log_find_shared_epoch(const struct fsm_log *log, const struct fsm_log *by, size_t *position);

/* The offset up to which `other` provably has the records of `log`. */
uint64_t log_shared_end(const struct fsm_log *log, const struct fsm_log *other, struct log_context context);
bool log_is_prefix(const struct fsm_log *log, const struct fsm_log *other, struct log_context context);

#endif /* FSM_PROTOCOL_LOGS_H */
