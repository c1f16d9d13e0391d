/* One member writes in each epoch, so two logs that share an epoch agree up to the earlier of its two ends. */
#include "fsm/protocol/logs.h"

#include <sys/param.h>

#include "base/fault.h"
#include "fsm/changes/changes.h"
#include "model/rules.h"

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

size_t log_count_epochs(const struct fsm_log *log)
{
	return log->epochs.len / LOG_EPOCH_BYTES;
}

struct fsm_epoch log_epoch_at(const struct fsm_log *log, size_t position)
{
	const char *at = log->epochs.p + position * LOG_EPOCH_BYTES;
	return (struct fsm_epoch){ get_le64(at), get_le64(at + 8), get_le64(at + 16) };
}

size_t log_find_epoch(const struct fsm_log *log, uint64_t number)
{
	size_t i = 0;
	while (i < log_count_epochs(log) && log_epoch_at(log, i).number < number)
		i++;
	return i;
}

bool log_find_shared_epoch(const struct fsm_log *log, const struct fsm_log *by, size_t *position)
{
	if (log->epochs.len == 0) {
		*position = log_find_epoch(by, log->end.epoch);
		return *position < log_count_epochs(by) && log_epoch_at(by, *position).number == log->end.epoch;
	}
	for (size_t i = log_count_epochs(log); i-- > 0;) {
		const struct fsm_epoch ours = log_epoch_at(log, i);
		*position = log_find_epoch(by, ours.number);
		if (*position == log_count_epochs(by))
			continue;
		const struct fsm_epoch theirs = log_epoch_at(by, *position);
		if (theirs.number == ours.number)
			return theirs.start == ours.start &&
			       (!theirs.writer || !ours.writer || theirs.writer == ours.writer);
	}
	return false;
}

static uint64_t end_of_epoch(const struct fsm_log *log, uint64_t number)
{
	const size_t next = log_find_epoch(log, number + 1);
	return next < log_count_epochs(log) ? log_epoch_at(log, next).start : log->end.leo;
}

uint64_t log_shared_end(const struct fsm_log *log, const struct fsm_log *other, struct log_context context)
{
	const uint64_t shorter = MIN(log->end.leo, other->end.leo);
	size_t position;
	if (SIM_FAULT("shorter-log-is-prefix"))
		return shorter;
	/* Unstamped records are not copies of stamped ones, and a report need not show where the stamps begin. */
	if (!log_has_epoch(log, context.replicated))
		return context.in_sync && !context.forked && other->end.epoch == 0 ? shorter : 0;
	if (!log_has_epoch(other, context.replicated))
		return 0;
	/* Only its start and its writer can show that an epoch was issued twice. */
	if (context.forked && !(log->epochs.len && other->epochs.len))
		return fsm_log_end_cmp(log->end, other->end) == 0 ? shorter : 0;
	if (other->epochs.len == 0)
		return log->end.epoch == other->end.epoch ? shorter : 0;
	if (!log_find_shared_epoch(log, other, &position))
		return 0;
	const uint64_t number = log_epoch_at(other, position).number;
	return MIN(end_of_epoch(log, number), end_of_epoch(other, number));
}

bool log_is_prefix(const struct fsm_log *log, const struct fsm_log *other, struct log_context context)
{
	return log_shared_end(log, other, context) == log->end.leo;
}
