/* fsm/recovery/logs.h - the proof that one log of a partition supersedes another. See docs/reference/recovery.md.
 *
 * Which log is newer and whether the other one is safe to give up are separate questions. The first always has a
 * result (best_log.h). The second needs proof, because a restore, a rollback or a replaced disk can fork a partition's
 * history.
 *
 * Thread: any.
 */
#ifndef FSM_RECOVERY_LOGS_H
#define FSM_RECOVERY_LOGS_H

#include "base/buf.h"
#include "fsm/protocol/best_log.h"
#include "model/recovery.h"

#define LOG_EPOCH_BYTES 24

/* A log as its broker reported it. */
struct fsm_log {
	struct fsm_log_end end;
	bool unreplicated; /* Its last record was written without replicas, so it was acknowledged at once. */
	struct str epochs; /* Per epoch, oldest first: u64 epoch, u64 start, u64 hash of the writer or 0. */
};

/* What the metadata adds to the comparison. */
struct log_context {
	bool replicated; /* The topic is, so the epochs of older brokers mean something too. */
	bool forked;     /* The cluster was rolled back, and may have issued an epoch twice. */
	bool in_sync;    /* The backup had both members in sync. */
	bool unclean;    /* The topic permits unclean elections, or did during the hold. */
	bool legacy;     /* The state is older than format 4, and must be judged as released servers do. */
};

/* A log without a usable epoch is newer than another only if it is longer. */
bool log_has_epoch(const struct fsm_log *log, bool replicated);

/* Is it proven that every acknowledged record of `log` is in `by`? */
bool log_is_superseded(const struct fsm_log *log, const struct fsm_log *by, struct log_context context);

/* Are the item's `epochs` in order, and consistent with its log end? */
bool log_epochs_are_valid(const struct inventory_item *item);
/* The result borrows `bytes`. */
struct fsm_log log_of_item(const struct inventory_item *item, uint8_t bytes[INVENTORY_EPOCHS_MAX * LOG_EPOCH_BYTES]);

#endif /* FSM_RECOVERY_LOGS_H */
