/* model/liveness.h - what the liveness policy has decided about a member. */
#ifndef MODEL_LIVENESS_H
#define MODEL_LIVENESS_H

#include "codec/field.h"

#define LIVENESS_REASON_MAX 256 /* bytes */

/* Each measure withholds something from a member for a limited time; see fsm/serving/withheld.h. */
enum measure_kind { MEASURE_DELAY, MEASURE_AVOID, MEASURE_DEMOTE, MEASURE_SET_ASIDE, MEASURE_COUNT };

/* The latest measure of one kind. It stays in the record after its end, so that a policy can back off. */
struct measure {
	bool active;
	bool lifted;                 /* The policy ended it early. */
	uint32_t count;              /* Recent measures of this kind, including this one. */
	uint64_t since_ms, until_ms; /* steady time */
	int64_t until;               /* Unix seconds, for display only */
	struct str reason;
};

/* Times are steady, and 0 stands for never. */
struct liveness_record {
	struct measure measures[MEASURE_COUNT];
	struct str reason; /* Why the member is dead, or why the policy leaves a suspect alone. */
	uint64_t reason_ms;
	uint64_t restarted_ms, crashed_ms;
};

/* Replaces these parts of the member's observed state, if that state still has this version. The entry carries the
 * result rather than the decision, so the rules can change without another entry type. */
struct cmd_member_withhold {
	struct str id;
	uint64_t version;
	uint32_t marks; /* Only MARK_BACKOFF, MARK_DELAYED and MARK_AVOIDED are read. */
	uint32_t failures;
	uint64_t failed_ms;
	struct liveness_record record;
};

extern const struct record_type liveness_record_type, cmd_member_withhold_type;

#endif /* MODEL_LIVENESS_H */
