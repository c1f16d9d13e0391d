/* fsm/recovery/floor.h - the least protection that a deleted topic gets back when it takes over a newer topic's name.
 *
 * The newer topic's settings stay, but they now apply to the old records. An application that created the topic again
 * with the defaults would otherwise cost those records their replicas, and let them expire. So `replicas`,
 * `min_in_sync` and the retention are raised to those in the record of the deletion (retained.h).
 *
 * Thread: any, each with its own transaction.
 */
#ifndef FSM_RECOVERY_FLOOR_H
#define FSM_RECOVERY_FLOOR_H

#include "fsm/recovery/retained.h"
#include "model/entry.h"
#include "model/recovery.h"

struct floor_plan {
	struct topic topic; /* as the adoption leaves it, with the retention that it is to get */
	struct topic_extra old_options, options;
	bool raises_retention;
};

/* The names of the settings that have a floor. */
extern const struct str_list floor_settings;

/* `adopt` replaces the id of an existing topic. The settings named in `kept` stay as that topic has them. */
MUST_CHECK int floor_plan(struct store_txn *txn, struct arena *arena, const struct cmd_recovery_topic *adopt,
                          const struct retained_topic *record, const struct str_list *kept, struct floor_plan *out);
/* The commands must follow the adoption in its entry, and precede the partitions' resumption. */
void floor_add_commands(const struct floor_plan *plan, struct entry_builder *commands);

#endif /* FSM_RECOVERY_FLOOR_H */
