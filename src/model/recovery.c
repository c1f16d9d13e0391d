/* Field tables of the records in recovery.h. */
#include "model/recovery.h"

static const struct field log_epoch_fields[] = {
	FIELD(U64, log_epoch, epoch, "epoch", FIELD_REQUIRED),
	FIELD(U64, log_epoch, start, "start", FIELD_REQUIRED),
	FIELD(STR, log_epoch, writer, "writer", FIELD_OMITEMPTY),
};
const struct record_type log_epoch_type = RECORD_TYPE("log epoch", log_epoch, log_epoch_fields);

static const struct field inventory_item_fields[] = {
	FIELD(STR, inventory_item, topic, "topic", FIELD_REQUIRED),
	FIELD(STR, inventory_item, topic_id, "topic_id", FIELD_REQUIRED),
	FIELD(U32, inventory_item, partition, "partition", FIELD_REQUIRED),
	FIELD(U64, inventory_item, epoch, "epoch", FIELD_REQUIRED),
	FIELD(U64, inventory_item, leo, "leo", FIELD_REQUIRED),
	FIELD(U64, inventory_item, leader_epoch, "leader_epoch", FIELD_OMITEMPTY),
	FIELD_SUB(RECORD_LIST, inventory_item, epochs, "epochs", FIELD_OMITEMPTY, log_epoch),
	FIELD(BOOL, inventory_item, unreplicated, "unreplicated", FIELD_OMITEMPTY),
};
const struct record_type inventory_item_type = RECORD_TYPE("inventory item", inventory_item, inventory_item_fields);

static const struct field inventory_3_fields[] = {
	FIELD(STR, cmd_inventory, member, "member", 0),
	FIELD_SUB(RECORD_LIST, cmd_inventory, partitions, "partitions", FIELD_OMITEMPTY, inventory_item),
	FIELD(BOOL, cmd_inventory, complete, "complete", FIELD_OMITEMPTY),
	FIELD(BOOL, cmd_inventory, from_predecessor, "from_predecessor", FIELD_OMITEMPTY),
	FIELD(U64, cmd_inventory, index, "index", FIELD_OMITEMPTY),
};
const struct record_type cmd_inventory_3_type = RECORD_TYPE("inventory", cmd_inventory, inventory_3_fields);

/* The item as format 2 encodes it. */
static const struct field inventory_item_2_fields[] = {
	FIELD(STR, inventory_item, topic, "topic", FIELD_REQUIRED),
	FIELD(STR, inventory_item, topic_id, "topic_id", FIELD_REQUIRED),
	FIELD(U32, inventory_item, partition, "partition", FIELD_REQUIRED),
	FIELD(U64, inventory_item, epoch, "epoch", FIELD_REQUIRED),
	FIELD(U64, inventory_item, leo, "leo", FIELD_REQUIRED),
	FIELD(U64, inventory_item, leader_epoch, "leader_epoch", FIELD_OMITEMPTY),
};
static const struct record_type inventory_item_2_type =
    RECORD_TYPE("inventory item", inventory_item, inventory_item_2_fields);

static const struct field inventory_fields[] = {
	FIELD(STR, cmd_inventory, member, "member", 0),
	{ .name = "partitions",
	  .name_len = sizeof("partitions") - 1,
	  .kind = FIELD_RECORD_LIST,
	  .flags = FIELD_OMITEMPTY,
	  .offset = offsetof(struct cmd_inventory, partitions),
	  .sub = &inventory_item_2_type },
	FIELD(BOOL, cmd_inventory, complete, "complete", FIELD_OMITEMPTY),
};
const struct record_type cmd_inventory_type = RECORD_TYPE("inventory", cmd_inventory, inventory_fields);

static const struct field member_seen_fields[] = {
	FIELD(STR, cmd_member_seen, member, "member", 0),
	FIELD(U64, cmd_member_seen, index, "index", 0),
};
const struct record_type cmd_member_seen_type = RECORD_TYPE("seen index", cmd_member_seen, member_seen_fields);

static const struct field member_seen_4_fields[] = {
	FIELD(STR, cmd_member_seen, member, "member", 0),
	FIELD(U64, cmd_member_seen, index, "index", 0),
	FIELD(STR, cmd_member_seen, user, "user", 0),
};
const struct record_type cmd_member_seen_4_type = RECORD_TYPE("seen index", cmd_member_seen, member_seen_4_fields);

static const struct field recovery_hold_fields[] = { FIELD(U64, cmd_recovery_hold, since, "since", 0) };
const struct record_type cmd_recovery_hold_type =
    RECORD_TYPE("hold of deletions", cmd_recovery_hold, recovery_hold_fields);

static const struct field recovery_begin_fields[] = {
	FIELD(BOOL, cmd_recovery_begin, restored, "restored", 0),
	FIELD(STR, cmd_recovery_begin, predecessor, "predecessor", FIELD_OMITEMPTY),
};
const struct record_type cmd_recovery_begin_type =
    RECORD_TYPE("recovery begin", cmd_recovery_begin, recovery_begin_fields);

static const struct field recovery_topic_fields[] = {
	FIELD(STR, cmd_recovery_topic, topic, "topic", 0),
	FIELD(STR, cmd_recovery_topic, id, "id", 0),
	FIELD(BOOL, cmd_recovery_topic, exists, "exists", FIELD_OMITEMPTY),
	FIELD(STR, cmd_recovery_topic, expect_id, "expect_id", FIELD_OMITEMPTY),
	FIELD(U32, cmd_recovery_topic, partitions, "partitions", 0),
	FIELD(U32, cmd_recovery_topic, replicas, "replicas", 0),
};
const struct record_type cmd_recovery_topic_type =
    RECORD_TYPE("recovered topic", cmd_recovery_topic, recovery_topic_fields);

static const struct field recovery_resume_fields[] = {
	FIELD(STR, cmd_recovery_resume, topic, "topic", 0),
	FIELD(STR, cmd_recovery_resume, expect_id, "expect_id", FIELD_OMITEMPTY),
	FIELD(U32, cmd_recovery_resume, partition, "partition", 0),
	FIELD(STR_LIST, cmd_recovery_resume, replicas, "replicas", FIELD_OMITEMPTY),
	FIELD(STR_LIST, cmd_recovery_resume, in_sync, "in_sync", FIELD_OMITEMPTY),
	FIELD(BOOL, cmd_recovery_resume, reported, "reported", 0),
	FIELD(U64, cmd_recovery_resume, epoch, "epoch", 0),
	FIELD(U64, cmd_recovery_resume, leo, "leo", 0),
};
const struct record_type cmd_recovery_resume_type =
    RECORD_TYPE("recovered partition", cmd_recovery_resume, recovery_resume_fields);

static const struct field recovery_provisional_fields[] = {
	FIELD(STR, cmd_recovery_resume, topic, "topic", 0),
	FIELD(STR, cmd_recovery_resume, expect_id, "expect_id", FIELD_OMITEMPTY),
	FIELD(U32, cmd_recovery_resume, partition, "partition", 0),
	FIELD(STR_LIST, cmd_recovery_resume, replicas, "replicas", FIELD_OMITEMPTY),
	FIELD(STR_LIST, cmd_recovery_resume, in_sync, "in_sync", FIELD_OMITEMPTY),
};
const struct record_type cmd_recovery_provisional_type =
    RECORD_TYPE("provisional resume", cmd_recovery_resume, recovery_provisional_fields);

static const struct field recovery_rehold_fields[] = {
	FIELD(STR, cmd_recovery_rehold, topic, "topic", 0),
	FIELD(STR, cmd_recovery_rehold, expect_id, "expect_id", FIELD_OMITEMPTY),
	FIELD(U32, cmd_recovery_rehold, partition, "partition", 0),
	FIELD(U64, cmd_recovery_rehold, version, "version", 0),
	FIELD(STR, cmd_recovery_rehold, member, "member", 0),
	FIELD(BOOL, cmd_recovery_rehold, is_chosen, "is_chosen", FIELD_OMITEMPTY),
};
const struct record_type cmd_recovery_rehold_type =
    RECORD_TYPE("partition held again", cmd_recovery_rehold, recovery_rehold_fields);

static const struct field recovery_finish_fields[] = {
	FIELD(U64, cmd_recovery_finish, evidence, "evidence", 0),
};
const struct record_type cmd_recovery_finish_type =
    RECORD_TYPE("recovery finish", cmd_recovery_finish, recovery_finish_fields);

static const struct field held_partition_fields[] = {
	FIELD(STR, held_partition, leader, "leader", 0),
	FIELD(U64, held_partition, epoch, "epoch", 0),
	FIELD(STR_LIST, held_partition, in_sync, "in_sync", FIELD_OMITEMPTY),
	FIELD(BOOL, held_partition, pinned, "pinned", FIELD_OMITEMPTY),
	FIELD(STR, held_partition, late_member, "late_member", FIELD_OMITEMPTY),
	FIELD(BOOL, held_partition, is_chosen, "is_chosen", FIELD_OMITEMPTY),
	FIELD(STR_LIST, held_partition, replicas, "replicas", FIELD_OMITEMPTY),
};
const struct record_type held_partition_type = RECORD_TYPE("held partition", held_partition, held_partition_fields);
