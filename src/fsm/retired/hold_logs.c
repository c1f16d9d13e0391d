/* How a hold that began before format 5 compares two logs.
 *
 * One member writes in each epoch, so two logs that share an epoch agree up to the earlier of its two ends. Beyond that
 * point, a replicated log holds only records that an election cut off. Those were never acknowledged, unless the
 * election was unclean. A restore is not an election: it may have resumed from an older log. */
#include "fsm/retired/holds.h"

/* Elections raise the epoch by one, and a restore by 100 for each millisecond since the previous one. */
#define RESTORE_GAP 1000

/* An election in a new partition can cut off all of a log, which leaves no shared epoch. Losing every replica looks the
 * same, but an operator has accepted that loss, and it made this log deletable. */
static bool was_cut_off_whole(const struct fsm_log *log, const struct fsm_log *by)
{
	if (log->epochs.len == 0 || log->unreplicated || by->unreplicated)
		return false;
	const struct fsm_epoch ours = log_epoch_at(log, 0), theirs = log_epoch_at(by, 0);
	return ours.start == 0 && theirs.start == 0 && theirs.number > log->end.epoch &&
	       theirs.number - ours.number < RESTORE_GAP;
}

/* An unclean election can bring back and acknowledge records that an earlier one had cut off. */
static bool trusts_elections(struct legacy_context context)
{
	return !context.forked && (context.legacy || !context.unclean);
}

static bool is_superseded_by_epochs(const struct fsm_log *log, const struct fsm_log *by, struct legacy_context context)
{
	size_t shared;
	if (!log_find_shared_epoch(log, by, &shared))
		return trusts_elections(context) && was_cut_off_whole(log, by);
	const uint64_t number = log_epoch_at(by, shared).number;
	const uint64_t end = shared + 1 < log_count_epochs(by) ? log_epoch_at(by, shared + 1).start : by->end.leo;
	if (number == log->end.epoch && log->end.leo <= end)
		return true;
	/* A broker without `epochs` does not say whether it wrote its tail unreplicated, and so acknowledged it. */
	if (log->epochs.len == 0 && !context.legacy)
		return false;
	/* No restore may lie between the first record that `by` lacks and the election that cut it off. */
	const size_t own = log_find_epoch(log, number + 1), next = log_find_epoch(by, log->end.epoch + 1);
	const bool has_shared_epoch_whole = own < log_count_epochs(log) && log_epoch_at(log, own).start <= end;
	const uint64_t first_lacking = has_shared_epoch_whole ? log_epoch_at(log, own).number : number;
	return trusts_elections(context) && !log->unreplicated && next < log_count_epochs(by) &&
	       log_epoch_at(by, next).number - first_lacking < RESTORE_GAP;
}

bool log_is_superseded(const struct fsm_log *log, const struct fsm_log *by, struct legacy_context context)
{
	const int order = fsm_log_end_cmp(log->end, by->end);
	if (log->end.leo == 0)
		return true;
	/* Records without an epoch are no copies of stamped ones, and a report need not show where the stamps begin. */
	if (!log_has_epoch(log, context.replicated))
		return context.in_sync && !context.forked && log->end.leo <= by->end.leo &&
		       (context.legacy || by->end.epoch == 0);
	if (!log_has_epoch(by, context.replicated) || order > 0)
		return false;
	if (context.forked && !(log->epochs.len && by->epochs.len))
		return order == 0;
	if (by->epochs.len)
		return is_superseded_by_epochs(log, by, context);
	return by->end.epoch == log->end.epoch ||
	       (trusts_elections(context) && !log->unreplicated && by->end.epoch - log->end.epoch < RESTORE_GAP);
}
