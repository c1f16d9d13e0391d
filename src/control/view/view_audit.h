/* The rules that the layout breaks, as the engine reports them in an audit or in the dry run of a drain. */
#ifndef CONTROL_VIEW_VIEW_AUDIT_H
#define CONTROL_VIEW_VIEW_AUDIT_H

#include "model/violations.h"

#define VIEW_AUDIT_DRAIN (-1) /* a value of `part`: the run is the dry run of a drain */

struct view_audit {
	int64_t part; /* what the next run examines, in the engine's numbering; 0 at the start */
	bool has_run; /* The last run did examine its part. */
	bool is_complete;
	bool is_brief;      /* The caller needs only the partitions, so the engine may leave their problems empty. */
	const char *ranges; /* NULL, or the only partitions to examine, as lines of "TOPIC FIRST COUNT" */
	bool reads_other_topics; /* What was found for a topic may change when another topic does. */
	struct violations found;
	const struct unprotected *last_unprotected; /* what the last complete audit found; may be NULL */
};

#endif /* CONTROL_VIEW_VIEW_AUDIT_H */
