/* fsm/protocol/restore.h - the rule that protects the brokers' logs after a restore.
 *
 *   A log may be truncated or deleted only if its records from before the restore are a prefix of the log from which
 *   the partition resumed. Any other log is at risk, and is kept until an operator gives it up.
 *
 * A member whose log is at risk must not follow a leader or copy from an owner, because either would overwrite that
 * log. No verdict is stored: each report is compared with the resumed log whenever the result is needed.
 * tests/model/restore.pml models the rule, and test_fsm_restore.c tries every combination of three small logs.
 *
 * Thread: any.
 */
#ifndef FSM_PROTOCOL_RESTORE_H
#define FSM_PROTOCOL_RESTORE_H

#include "fsm/protocol/logs.h"
#include "fsm/protocol/partition.h"

/* The log from which a partition resumed. */
struct resumed_log {
	struct str member; /* The member that reported it. */
	struct fsm_log log;
	/* The first epoch that continues this log. It is 0 if the partition has stayed in service throughout the hold,
	 * as after a load. `log` is then a report of its leader, with which the logs of late brokers are compared. */
	uint64_t first_epoch;
	bool replicated;
	bool was_in_sync; /* The backup had the member in sync. */
};

struct restore_facts {
	struct resumed_log resumed;
	uint64_t epoch;         /* The partition's current log epoch. */
	uint64_t foreign_epoch; /* An earlier cluster may have issued any epoch up to this one. */
	bool forked;            /* See struct log_context. */
};

/* The circumstances of a report, which the log itself does not show. */
struct report_origin {
	bool is_native;   /* The member was already serving this cluster, so it did not bring the log from another. */
	bool was_in_sync; /* The backup had the member in sync. */
	/* With `quorum_acks`, the end that a crashed replica reports is only a lower bound, and a new leader reads the
	 * real one. This report came too late for that, or restore_skips_log applies. */
	bool is_unread;
};

struct restore_report {
	struct str member;
	struct fsm_log log;
	struct report_origin origin;
	bool is_outdated; /* The partition was held again, and the member has not reported since. */
};

bool restore_is_at_risk(const struct restore_facts *facts, const struct restore_report *report);
/* The offset at which the records at risk begin. */
uint64_t restore_shared_end(const struct restore_facts *facts, const struct restore_report *report);
/* Does the log end in a record that was written since the partition resumed? */
bool restore_has_new_records(const struct restore_facts *facts, const struct fsm_log *log);
/* Does the log have all records of the resumed log, and more? */
bool restore_is_extension(const struct restore_facts *facts, const struct fsm_log *log);

/* A new leader with `quorum_acks` copies nothing from a log that ends in an earlier epoch than its own. If the backup
 * does not assign that log, an earlier restore may have resumed without the records after its reported end. */
bool restore_skips_log(const struct fsm_log *resumed, const struct fsm_log *log);

struct restore_review {
	struct place now;           /* No follower or target has a log at risk. */
	struct restore_facts facts; /* Pass them to restore_is_at_risk. */
	bool has_new_log;           /* `facts.resumed` has changed, and must be stored. */
};

/* Applies the rule to a partition that has a leader. `leader` is the one of `reports` that the leader has sent in its
 * current session, or NULL. */
void restore_review(const struct place *p, const struct restore_facts *facts, const struct restore_report *reports,
                    size_t count, const struct restore_report *leader, struct restore_review *out);

#endif /* FSM_PROTOCOL_RESTORE_H */
