/* What the leader derives from a series of load reports: smoothed rates, and a ledger of each member's disk.
 *
 * A report shows a disk as it was. It lacks the replicas that have arrived since, and it includes those that have left,
 * because a broker keeps their data for 10 minutes. The ledger accounts for both. Like the reports, it is not
 * replicated. `now_ms` is monotonic, and `now_s` is Unix time.
 * Thread: any.
 */
#ifndef FSM_REPORTS_LOAD_H
#define FSM_REPORTS_LOAD_H

#include "fsm/history.h"
#include "fsm/reports/reports.h"

#define FSM_REPORT_DUE_S 75 /* Brokers report at least every 60 s. */

struct fsm_disk {
	double bytes, capacity; /* of the last report, even if it has expired; 0 if unknown */
	double arrived;         /* size of the replicas that were completed after that report */
	double doubtful;        /* the same for slightly earlier ones and aborted copies, until reports show them */
	double freeing;         /* size of the replicas that have left, as far as no report has shown their deletion */
	double grown;   /* growth that no completed replica explains; unfinished copies are at most this large */
	double reports; /* received without a gap, which is how many the averages have had */
};

enum fsm_load_outcome { FSM_LOAD_DROPPED, FSM_LOAD_STORED, FSM_LOAD_FIRST_SIZE };

/* The rebalance policy chooses, in each pass, the period that the means of its fleet cover. A group of workers has it
 * under the name of each of its topics. The brokers, and every member's own numbers, have it under this name. */
#define FSM_BROKERS STR_LIT("")
void fsm_load_set_period(struct fsm_reports *r, struct str fleet, double seconds, int64_t now_ms);

/* Store a broker's report about itself or a partition, and set each `mean` in it. A full table drops it. */
enum fsm_load_outcome fsm_load_report(struct fsm_reports *r, struct fsm_report_key key, struct str fleet,
                                      struct fsm_stats *s, int64_t now_ms, int64_t now_s);
/* Name the owner in a partition's report before storing it. The first report of another owner begins a warm-up, during
 * which the means stay as they were. */
void fsm_load_set_reporter(struct fsm_stats *s, struct str member);
/* Make the partition's next report begin a warm-up, even if it comes from the same owner. */
void fsm_load_note_restart(struct fsm_reports *r, struct fsm_report_key partition);
/* Get a partition's last reported size, even if that report has expired, or else the size that the target of its last
 * move reported. `r` may be NULL. */
bool fsm_load_last_size(struct fsm_reports *r, struct fsm_report_key partition, double *out);
/* Record that the holders of a partition have changed. One without a reported size changes nothing. */
void fsm_load_note_holders(struct fsm_reports *r, struct fsm_report_key partition, struct fsm_holders before,
                           struct fsm_holders now, int64_t now_s);
/* Call after FSM_LOAD_FIRST_SIZE. The ledgers lack the partition's last move, which a late report may lack too.
 * The history does not name the target, so a recent move counts as doubtful on every replica. */
MUST_CHECK int fsm_load_note_missed_move(struct fsm_reports *r, struct fsm_report_key key, struct store_txn *txn,
                                         struct str topic, struct str owner, int64_t moved_s, int64_t now_s);
/* For the test kit: replace a member's ledger, and give a number the mean of a full series of reports. */
void fsm_load_set_disk(struct fsm_reports *r, struct str member, const struct fsm_disk *disk, int64_t now_s);
void fsm_load_set_mean(struct fsm_stat *s, double mean);
struct fsm_disk fsm_load_disk(struct fsm_reports *r, struct str member, int64_t now_s); /* `r` may be NULL */

#endif /* FSM_REPORTS_LOAD_H */
