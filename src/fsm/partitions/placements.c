#include "fsm/partitions/placements.h"

void fsm_add_placement(struct entry_builder *b, const struct topic *t, uint32_t partition,
                       const struct str_list *owners, bool replicated, bool legacy)
{
	const struct cmd_replicas_place replicas = { t->name, t->id, partition, *owners };
	const struct cmd_partition_place single = { t->name, partition, owners->items[0], t->id };
	const struct assignment older = { t->name, partition, owners->items[0], { "", 0 } };
	if (replicated)
		entry_builder_add(b, CMD_REPLICAS_PLACE, &replicas);
	else if (legacy)
		entry_builder_add(b, CMD_PARTITION_ASSIGN, &older);
	else
		entry_builder_add(b, CMD_PARTITION_PLACE, &single);
}
