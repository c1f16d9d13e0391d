/* fsm/partitions/placements.h - the command that places a partition. Shared by the API and the controller. */
#ifndef FSM_PARTITIONS_PLACEMENTS_H
#define FSM_PARTITIONS_PLACEMENTS_H

#include "model/entry.h"

/* `owners` has the leader first. `legacy`: a server does not know CMD_PARTITION_PLACE yet. */
void fsm_add_placement(struct entry_builder *b, const struct topic *t, uint32_t partition,
                       const struct str_list *owners, bool replicated, bool legacy);

#endif /* FSM_PARTITIONS_PLACEMENTS_H */
