/* fsm/protocol/best_log.h - which of a partition's logs has every committed record that any of them has.
 *
 * Elections and recoveries both use this comparison. One leader writes in each epoch. Before its first record, every
 * replica that can succeed it has truncated whatever that leader lacks. So a log with a record of epoch E has all
 * records of earlier epochs that are ever committed, and the longest log of the highest epoch is the best.
 *
 * Thread: any.
 */
#ifndef FSM_PROTOCOL_BEST_LOG_H
#define FSM_PROTOCOL_BEST_LOG_H

#include <stdint.h>

struct fsm_log_end {
	uint64_t epoch, leo;
};

/* Positive if `a` is the newer log. */
static inline int fsm_log_end_cmp(struct fsm_log_end a, struct fsm_log_end b)
{
	if (a.epoch != b.epoch)
		return a.epoch > b.epoch ? 1 : -1;
	return (a.leo > b.leo) - (a.leo < b.leo);
}

/* Start from zero, and add each log. */
struct best_log {
	struct fsm_log_end newest;
	uint64_t longest_unstamped;
};

/* An older broker stamps no epoch on what it writes as a single owner, so such a log is known only by its length. */
static inline void best_log_add(struct best_log *best, struct fsm_log_end end, bool is_unstamped)
{
	if (fsm_log_end_cmp(end, best->newest) > 0)
		best->newest = end;
	if (is_unstamped && end.leo > best->longest_unstamped)
		best->longest_unstamped = end.leo;
}

/* An unstamped log wins if it is longer, unless the other has records of `current_epoch`, which are certainly newer. */
static inline struct fsm_log_end best_log_end(const struct best_log *best, uint64_t current_epoch)
{
	if (best->longest_unstamped > best->newest.leo && best->newest.epoch < current_epoch)
		return (struct fsm_log_end){ 0, best->longest_unstamped };
	return best->newest;
}

#endif /* FSM_PROTOCOL_BEST_LOG_H */
