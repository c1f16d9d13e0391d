/* Describe a log entry in an operator's words. `veena log`, the dashboard and the audit log all show this text.
 *
 * Ownership: results are in the arena.   Thread: any.
 */
#ifndef SERVICE_DESCRIBE_CHANGE_H
#define SERVICE_DESCRIBE_CHANGE_H

#include "model/entry.h"

struct svc_change {
	struct str subject;  /* such as "orders/3" or "b1"; empty if the change concerns the whole cluster */
	struct str text;     /* what changed, with the new values and without secrets */
	bool is_bookkeeping; /* It is neither an operator's change nor a decision of veena. */
};

struct svc_change svc_describe_entry(const struct entry *e, struct arena *arena);
/* Returns only the text. */
struct str svc_describe_proposal(const struct slab *entry, struct arena *arena);
/* Does changes.def have a row for this command type? A test requires that of every type. */
bool svc_command_is_described(unsigned type);

#endif /* SERVICE_DESCRIBE_CHANGE_H */
