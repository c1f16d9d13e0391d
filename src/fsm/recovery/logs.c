/* The comparison of two logs.
 *
 * One member writes in each epoch, so two logs that share an epoch agree up to the earlier of its two ends. Beyond that
 * point, a replicated log holds only records that an election cut off. Those were never acknowledged, unless the
 * election was unclean. A restore is not an election: it may have resumed from an older log. */
#include "fsm/recovery/logs.h"

#include "base/fault.h"
#include "fsm/changes/changes.h"
#include "model/rules.h"

/* Elections raise the epoch by one, and a restore by 100 for each millisecond since the previous one. */
#define RESTORE_GAP 1000

struct epoch {
	uint64_t number, start, writer;
};

bool log_epochs_are_valid(const struct inventory_item *item)
{
	const struct log_epoch *all = item->epochs.items;
	const size_t count = item->epochs.count;
	if (count > INVENTORY_EPOCHS_MAX || (count && all[count - 1].epoch != item->epoch))
		return false;
	for (size_t i = 0; i < count; i++) {
		if (all[i].epoch == 0 || all[i].start >= item->leo ||
		    (all[i].writer.len && !rule_member_id(all[i].writer)))
			return false;
		if (i > 0 && (all[i].epoch <= all[i - 1].epoch || all[i].start <= all[i - 1].start))
			return false;
	}
	return true;
}

struct fsm_log log_of_item(const struct inventory_item *item, uint8_t bytes[INVENTORY_EPOCHS_MAX * LOG_EPOCH_BYTES])
{
	const struct log_epoch *all = item->epochs.items;
	for (size_t i = 0; i < item->epochs.count; i++) {
		uint8_t *to = bytes + i * LOG_EPOCH_BYTES;
		put_le64(to, all[i].epoch);
		put_le64(to + 8, all[i].start);
		put_le64(to + 16, all[i].writer.len ? fsm_hash(all[i].writer) : 0);
	}
	return (struct fsm_log){ { item->epoch, item->leo },
		                 item->unreplicated,
		                 { (const char *)bytes, item->epochs.count * LOG_EPOCH_BYTES } };
}

bool log_has_epoch(const struct fsm_log *log, bool replicated)
{
	return log->epochs.len > 0 || (replicated && !log->unreplicated && log->end.epoch > 0);
}

static size_t count_epochs(const struct fsm_log *log)
{
	return log->epochs.len / LOG_EPOCH_BYTES;
}

static struct epoch epoch_at(const struct fsm_log *log, size_t i)
{
	const char *at = log->epochs.p + i * LOG_EPOCH_BYTES;
	return (struct epoch){ get_le64(at), get_le64(at + 8), get_le64(at + 16) };
}

/* The position of the first epoch that is not lower than `number`, or the count. */
static size_t find_epoch(const struct fsm_log *log, uint64_t number)
{
	size_t i = 0;
	while (i < count_epochs(log) && epoch_at(log, i).number < number)
		i++;
	return i;
}

/* Finds the newest epoch that both logs have. False if there is none, or if it was issued twice. */
static bool find_shared_epoch(const struct fsm_log *log, const struct fsm_log *by, size_t *position)
{
	if (log->epochs.len == 0) {
		*position = find_epoch(by, log->end.epoch);
		return *position < count_epochs(by) && epoch_at(by, *position).number == log->end.epoch;
	}
	for (size_t i = count_epochs(log); i-- > 0;) {
		const struct epoch ours = epoch_at(log, i);
		*position = find_epoch(by, ours.number);
		if (*position == count_epochs(by))
			continue;
		const struct epoch theirs = epoch_at(by, *position);
		if (theirs.number == ours.number)
			return theirs.start == ours.start &&
			       (!theirs.writer || !ours.writer || theirs.writer == ours.writer);
	}
	return false;
}

/* An election in a new partition can cut off all of a log, which leaves no shared epoch. Losing every replica looks the
 * same, but an operator has accepted that loss, and it made this log deletable. */
static bool was_cut_off_whole(const struct fsm_log *log, const struct fsm_log *by)
{
	if (log->epochs.len == 0 || log->unreplicated || by->unreplicated)
		return false;
	const struct epoch ours = epoch_at(log, 0), theirs = epoch_at(by, 0);
	return ours.start == 0 && theirs.start == 0 && theirs.number > log->end.epoch &&
	       theirs.number - ours.number < RESTORE_GAP;
}

/* An unclean election can bring back and acknowledge records that an earlier one had cut off. */
static bool trusts_elections(struct log_context context)
{
	return !context.forked && (context.legacy || !context.unclean);
}

static bool is_superseded_by_epochs(const struct fsm_log *log, const struct fsm_log *by, struct log_context context)
{
	size_t shared;
	if (!find_shared_epoch(log, by, &shared))
		return trusts_elections(context) && was_cut_off_whole(log, by);
	const uint64_t number = epoch_at(by, shared).number;
	const uint64_t end = shared + 1 < count_epochs(by) ? epoch_at(by, shared + 1).start : by->end.leo;
	if (number == log->end.epoch && log->end.leo <= end)
		return true;
	/* A broker without `epochs` does not say whether it wrote its tail unreplicated, and so acknowledged it. */
	if (log->epochs.len == 0 && !context.legacy)
		return false;
	/* No restore may lie between the first record that `by` lacks and the election that cut it off. */
	const size_t own = find_epoch(log, number + 1), next = find_epoch(by, log->end.epoch + 1);
	const bool has_shared_epoch_whole = own < count_epochs(log) && epoch_at(log, own).start <= end;
	const uint64_t first_lacking = has_shared_epoch_whole ? epoch_at(log, own).number : number;
	return trusts_elections(context) && !log->unreplicated && next < count_epochs(by) &&
	       epoch_at(by, next).number - first_lacking < RESTORE_GAP;
}

bool log_is_superseded(const struct fsm_log *log, const struct fsm_log *by, struct log_context context)
{
	const int order = fsm_log_end_cmp(log->end, by->end);
	if (log->end.leo == 0)
		return true;
	if (SIM_FAULT("shorter-log-is-prefix"))
		return order <= 0 || log->end.leo <= by->end.leo;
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
