/* A bounded in-memory table of what brokers report: load statistics and move progress.
 *
 * Reports are not replicated. A new leader starts without them, and each expires unless it is sent again.
 * Thread: any.
 */
#ifndef FSM_REPORTS_REPORTS_H
#define FSM_REPORTS_REPORTS_H

#include "codec/json.h"
#include "fsm/topics/topics.h"

#define FSM_REPORTS_BYTES (144u << 20) /* a server's limit */
/* For all but statistics. It is long, because the last progress of a stalled move is still useful. */
#define FSM_REPORT_TTL_MS 86400000

enum fsm_report_kind {
	FSM_REPORT_MEMBER_STATS,
	FSM_REPORT_PARTITION_STATS,
	FSM_REPORT_MOVE,
	FSM_REPORT_DISK,         /* a member's ledger; see load.h. It does not expire. */
	FSM_REPORT_STALL,        /* one for the cluster: the brokers that hold up writes */
	FSM_REPORT_MOVE_WATCH,   /* struct fsm_move_watch */
	FSM_REPORT_MOVE_TARGET,  /* when the moves to a member last made progress */
	FSM_REPORT_STALLED_FROM, /* struct fsm_move_stalls, of the moves from a member, */
	FSM_REPORT_STALLED_TO,   /* and of those to it */
	FSM_REPORT_MOVE_ALARM,   /* one for each enum fsm_move_alarm: its message */
	FSM_REPORT_DRAIN,        /* what a policy found in the way of a drain; `partition` is the policy's kind */
	FSM_REPORT_REFUSALS,     /* one for the cluster: the latest registrations that were refused */
	FSM_REPORT_WARNING,      /* the warning in a member's last load report, as a C string */
	FSM_REPORT_LEARNING,     /* whether a member learns the servers' addresses */
	FSM_REPORT_CHURN,        /* how often the rebalance has changed a partition lately */
	FSM_REPORT_CHURN_ALARM,  /* one for the cluster: struct fsm_churn_alarm */
	FSM_REPORT_KEPT_OUT,     /* struct fsm_kept_out */
	FSM_REPORT_ROUND,        /* struct view_round, of the brokers or of a stateless topic */
	FSM_REPORT_PERIOD,       /* what the means of such a fleet cover; see load.h */
	/* Only the test kit stores these, since its clusters have neither brokers nor a past. */
	FSM_REPORT_MEMBER_HISTORY,
	FSM_REPORT_PARTITION_HISTORY,
	FSM_REPORT_REPLICA,
	FSM_REPORT_FAULT,
	FSM_REPORT_BLAME,
	FSM_REPORT_ACCUSATIONS,
	FSM_REPORT_FORMER_OWNER,
	FSM_REPORT_LAST_OWNER,
	FSM_REPORT_STATED,
};

struct fsm_report_key {
	enum fsm_report_kind kind;
	uint32_t partition;
	uint64_t subject; /* a hash of the member id, or a topic key */
};

/* A topic key covers the topic's id, so a recreated topic inherits no reports. */
uint64_t fsm_topic_key_of(struct str name, struct str id);
MUST_CHECK int fsm_topic_key(const struct fsm_topic *t, struct arena *arena, uint64_t *out);
struct fsm_report_key fsm_member_key(enum fsm_report_kind kind, struct str id);

struct fsm_reports;
struct fsm_reports *fsm_reports_new(size_t max_bytes);
struct fsm_reports *fsm_reports_copy(struct fsm_reports *from); /* accepts NULL; the copy has no size limit */
void fsm_reports_free(struct fsm_reports *r);
void fsm_reports_forget(struct fsm_reports *r); /* Drop what a new leader would not have. */

/* Replace a value; `len` 0 deletes it. Times are monotonic. False: the table is full. Member statistics, rounds and
 * periods are always stored, so that a full table can neither hide a full disk nor lift the limit on moves. */
bool fsm_reports_put(struct fsm_reports *r, struct fsm_report_key key, const void *value, size_t len, int64_t at_ms);
typedef void fsm_report_update_fn(void *value, const void *arg);
/* Change a value in place, under the table's lock. A missing one starts as `len` zero bytes, or stays
 * missing if `len` is 0. */
void fsm_reports_update(struct fsm_reports *r, struct fsm_report_key key, size_t len, fsm_report_update_fn *fn,
                        const void *arg);
/* Copy a value to `out`, which must be large enough for its kind. Returns its age in milliseconds, or -1 if it is
 * missing or expired. `r` may be NULL. */
int64_t fsm_reports_get(struct fsm_reports *r, struct fsm_report_key key, void *out, int64_t now_ms);
/* Returns a number that changes whenever a partition of the topic gets other statistics, and now and then without
 * cause. It is 0 only if there are none. Expiry need not change it. `r` may be NULL. */
uint64_t fsm_reports_topic_version(struct fsm_reports *r, uint64_t topic_key);
/* How many times a partition without statistics has got some. `r` may be NULL. */
uint64_t fsm_reports_count_first(struct fsm_reports *r);
/* Returns a number that changes whenever any value but a round or a period does. Expiry need not change it. `r` may be
 * NULL.
 */
uint64_t fsm_reports_count_changes(struct fsm_reports *r);
bool fsm_reports_ever_had_load(struct fsm_reports *r); /* of any partition; `r` may be NULL */

/* ---- move progress ---- */

struct fsm_move_progress {
	raft_index move_id; /* 0 in the test kit: the current move */
	bool frozen;        /* the source accepts no writes */
	uint64_t copied_bytes, total_bytes;
	uint64_t at_ms; /* Unix time */
};

/* ---- load statistics ---- */

#define FSM_STATS_MAX 16
#define FSM_STAT_NAME_MAX 32
#define FSM_STATS_TTL_MS 300000
#define FSM_WARNING_MAX 200 /* bytes, without the terminator */

struct fsm_stats {
	int64_t age_ms;
	uint8_t count;
	uint8_t warm_ups;    /* those that have begun since a report last counted */
	uint16_t reporter;   /* of a partition's numbers; see fsm_load_set_reporter */
	uint32_t warm_up_ms; /* how much of the partition's warm-up was left at this report */
	struct fsm_stat {
		double value;    /* as last reported */
		double mean;     /* smoothed; see load.h */
		float noise;     /* the usual difference between two reports */
		uint8_t samples; /* earlier reports in the mean */
		uint8_t name_len;
		char name[FSM_STAT_NAME_MAX];
	} items[FSM_STATS_MAX];
};

/* Parse a JSON object of named numbers. Returns NULL, or the rule that it breaks. */
const char *fsm_stats_parse(struct str json, struct fsm_stats *out);
/* Adds a number to statistics that began zeroed. Returns NULL, or the rule that it breaks. */
const char *fsm_stats_add(struct fsm_stats *stats, struct str name, double value);
struct fsm_stat *fsm_stats_find(struct fsm_stats *s, struct str name);
bool fsm_stats_put(struct fsm_reports *r, struct fsm_report_key key, const struct fsm_stats *s, int64_t now_ms);
bool fsm_stats_get(struct fsm_reports *r, struct fsm_report_key key, struct fsm_stats *out, int64_t now_ms);
/* The current report's number `bytes`. False, leaving `out` alone, if there is none. */
bool fsm_stats_get_bytes(struct fsm_reports *r, struct fsm_report_key key, uint64_t *out);
bool fsm_stat_is_integer(double value);
/* Write the field "stats", if there is a report. */
void fsm_write_stats(struct json_writer *w, struct fsm_reports *r, struct fsm_report_key key, int64_t now_ms);

#endif /* FSM_REPORTS_REPORTS_H */
