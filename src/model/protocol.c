/* Feature names, timing rules and field tables of the partition protocol. */
#include "model/protocol.h"

#include "base/mem.h"
#include "model/commands.h"
#include "model/rules.h"

/* In the order of the bits of enum broker_feature. */
static const char *const feature_names[] = { "lease",        "min_in_sync", "fencing",     "log_ends",
	                                     "byte_offsets", "load",        "protocol_3",  "early_handover",
	                                     "protocol_4",   "progress",    "quorum_acks", "protocol_6",
	                                     "copy_rate" };

uint32_t broker_features_parse(const struct str_list *names)
{
	uint32_t features = 0;
	for (size_t i = 0; i < names->count; i++)
		for (size_t bit = 0; bit < ARRAY_LEN(feature_names); bit++)
			if (str_is(names->items[i], feature_names[bit]))
				features |= 1u << bit;
	return features;
}

void broker_features_write(struct json_writer *w, uint32_t features)
{
	broker_features_write_as(w, "features", features);
}

void broker_features_write_as(struct json_writer *w, const char *field, uint32_t features)
{
	json_key(w, field);
	json_begin_array(w);
	for (size_t bit = 0; bit < ARRAY_LEN(feature_names); bit++)
		if (features & (1u << bit))
			json_put_str(w, str_of(feature_names[bit]));
	json_end_array(w);
}

/* A lease ends before either timeout, and spans three heartbeats so that one lost heartbeat interrupts nothing. */
struct member_timing member_timing_of(int64_t heartbeat_ms, int64_t failover_after_s, int64_t dead_after_s)
{
	const uint64_t timeout_ms =
	    (uint64_t)(failover_after_s < dead_after_s ? failover_after_s : dead_after_s) * 1000;
	struct member_timing t = { .late_ms = timeout_ms / 2,
		                   .lease_ms = timeout_ms * 9 / 10,
		                   .dead_after_ms = (uint64_t)dead_after_s * 1000 };
	t.heartbeat_ms = (uint64_t)heartbeat_ms < t.lease_ms / 3 ? (uint64_t)heartbeat_ms : t.lease_ms / 3;
	t.legacy_heartbeat_ms = (uint64_t)heartbeat_ms < t.late_ms ? (uint64_t)heartbeat_ms : t.late_ms;
	t.legacy_lease_ms = t.dead_after_ms - t.legacy_heartbeat_ms;
	return t;
}

static const struct field broker_register_fields[] = {
	FIELD_SUB(RECORD_PTR, cmd_broker_register, member, "member", 0, cmd_member_register),
	FIELD(U32, cmd_broker_register, features, "features", 0),
	FIELD(U64, cmd_broker_register, lease_ms, "lease_ms", 0),
	FIELD(BOOL, cmd_broker_register, beside, "beside", FIELD_OMITEMPTY),
	FIELD(STR, cmd_broker_register, running_session, "running_session", FIELD_SECRET),
	FIELD(STR, cmd_broker_register, stopped_session, "stopped_session", FIELD_SECRET),
};
const struct record_type cmd_broker_register_type =
    RECORD_TYPE("broker registration", cmd_broker_register, broker_register_fields);

static const struct field broker_register_3_fields[] = {
	FIELD_SUB(RECORD_PTR, cmd_broker_register, member, "member", 0, cmd_member_register),
	FIELD(U32, cmd_broker_register, features, "features", 0),
	FIELD(U64, cmd_broker_register, lease_ms, "lease_ms", 0),
	FIELD(BOOL, cmd_broker_register, beside, "beside", FIELD_OMITEMPTY),
	FIELD(STR, cmd_broker_register, running_session, "running_session", FIELD_SECRET),
	FIELD(STR, cmd_broker_register, stopped_session, "stopped_session", FIELD_SECRET),
	FIELD(BOOL, cmd_broker_register, from_predecessor, "from_predecessor", FIELD_OMITEMPTY),
	FIELD(U64, cmd_broker_register, seen_index, "seen_index", FIELD_OMITEMPTY),
};
const struct record_type cmd_broker_register_3_type =
    RECORD_TYPE("broker registration", cmd_broker_register, broker_register_3_fields);

static const struct field lost_log_fields[] = {
	FIELD(STR, lost_log, topic, "topic", FIELD_REQUIRED),
	FIELD(STR, lost_log, topic_id, "topic_id", FIELD_OMITEMPTY),
	FIELD(U32, lost_log, partition, "partition", FIELD_REQUIRED),
};
const struct record_type lost_log_type = RECORD_TYPE("lost log", lost_log, lost_log_fields);

static const struct field logs_lost_fields[] = {
	FIELD(STR, cmd_logs_lost, member, "member", 0),
	FIELD_SUB(RECORD_LIST, cmd_logs_lost, logs, "logs", 0, lost_log),
};
const struct record_type cmd_logs_lost_type = RECORD_TYPE("lost logs", cmd_logs_lost, logs_lost_fields);

static const struct field store_claim_fields[] = {
	FIELD(STR, cmd_store_claim, id, "id", 0),
	FIELD(STR, cmd_store_claim, store_id, "store_id", 0),
};
const struct record_type cmd_store_claim_type = RECORD_TYPE("store claim", cmd_store_claim, store_claim_fields);

const char *replica_port_invalid_field(const struct replica_port *p)
{
	if (!rule_stored_topic_name(p->topic))
		return "topic";
	if (p->topic_id.len > INCARNATION_LEN)
		return "topic_id";
	if (p->partition > UINT16_MAX)
		return "partition";
	return p->port == 0 || p->port > UINT16_MAX ? "port" : NULL;
}

static const struct field replica_port_fields[] = {
	FIELD(STR, replica_port, topic, "topic", FIELD_REQUIRED),
	FIELD(STR, replica_port, topic_id, "topic_id", FIELD_REQUIRED),
	FIELD(U32, replica_port, partition, "partition", FIELD_REQUIRED),
	FIELD(U32, replica_port, port, "port", FIELD_REQUIRED),
};
const struct record_type replica_port_type = RECORD_TYPE("replica port", replica_port, replica_port_fields);

static const struct field broker_ports_fields[] = {
	FIELD(STR, cmd_broker_ports, id, "id", 0),
	FIELD(U64, cmd_broker_ports, sequence, "sequence", 0),
	FIELD_SUB(RECORD_LIST, cmd_broker_ports, replicas, "replicas", FIELD_OMITEMPTY, replica_port),
};
const struct record_type cmd_broker_ports_type = RECORD_TYPE("broker ports", cmd_broker_ports, broker_ports_fields);

static const struct field broker_register_4_fields[] = {
	FIELD_SUB(RECORD_PTR, cmd_broker_register, member, "member", 0, cmd_member_register),
	FIELD(U32, cmd_broker_register, features, "features", 0),
	FIELD(U64, cmd_broker_register, lease_ms, "lease_ms", 0),
	FIELD(BOOL, cmd_broker_register, beside, "beside", FIELD_OMITEMPTY),
	FIELD(STR, cmd_broker_register, stopped_session, "stopped_session", FIELD_SECRET),
	FIELD(BOOL, cmd_broker_register, from_predecessor, "from_predecessor", FIELD_OMITEMPTY),
	FIELD(U64, cmd_broker_register, seen_index, "seen_index", FIELD_OMITEMPTY),
	FIELD(U64, cmd_broker_register, replaces, "replaces", FIELD_OMITEMPTY),
	FIELD_SUB(RECORD_LIST, cmd_broker_register, lost_logs, "lost_logs", FIELD_OMITEMPTY, lost_log),
	FIELD(BOOL, cmd_broker_register, empty, "empty", FIELD_OMITEMPTY),
};
const struct record_type cmd_broker_register_4_type =
    RECORD_TYPE("broker registration", cmd_broker_register, broker_register_4_fields);

static const struct field member_admit_fields[] = {
	FIELD(STR, cmd_member_admit, id, "id", 0),
	FIELD(BOOL, cmd_member_admit, accept_data_loss, "accept_data_loss", FIELD_OMITEMPTY),
};
const struct record_type cmd_member_admit_type = RECORD_TYPE("member consent", cmd_member_admit, member_admit_fields);

static const struct field member_down_fields[] = {
	FIELD(STR, cmd_member_down, id, "id", 0),
	FIELD(BOOL, cmd_member_down, nothing_lost, "nothing_lost", FIELD_OMITEMPTY),
};
const struct record_type cmd_member_down_type = RECORD_TYPE("member down", cmd_member_down, member_down_fields);

static const struct field broker_heartbeat_fields[] = {
	FIELD(STR, cmd_broker_heartbeat, id, "id", 0),
	FIELD(I64, cmd_broker_heartbeat, at, "at", 0),
	FIELD(U64, cmd_broker_heartbeat, lease_ms, "lease_ms", 0),
};
const struct record_type cmd_broker_heartbeat_type =
    RECORD_TYPE("broker heartbeat", cmd_broker_heartbeat, broker_heartbeat_fields);

static const struct field broker_renew_fields[] = {
	FIELD(STR, cmd_broker_renew, id, "id", 0),
	FIELD(STR, cmd_broker_renew, session, "session", FIELD_SECRET),
	FIELD(I64, cmd_broker_renew, at, "at", 0),
	FIELD(U64, cmd_broker_renew, lease_ms, "lease_ms", 0),
};
const struct record_type cmd_broker_renew_type = RECORD_TYPE("broker heartbeat", cmd_broker_renew, broker_renew_fields);

static const struct field member_step_fields[] = {
	FIELD(STR, cmd_member_step, id, "id", 0),
	FIELD(U32, cmd_member_step, partitions, "partitions", 0),
};
const struct record_type cmd_member_step_type = RECORD_TYPE("member step", cmd_member_step, member_step_fields);

static const struct field broker_timeout_fields[] = {
	FIELD(STR, cmd_broker_timeout, id, "id", 0),
	FIELD(U64, cmd_broker_timeout, lease_from, "lease_from", FIELD_OMITEMPTY),
	FIELD(U64, cmd_broker_timeout, longer_lease_from, "longer_lease_from", FIELD_OMITEMPTY),
	FIELD(U64, cmd_broker_timeout, silent_from, "silent_from", FIELD_OMITEMPTY),
};
const struct record_type cmd_broker_timeout_type =
    RECORD_TYPE("broker timeout", cmd_broker_timeout, broker_timeout_fields);

static const struct field leader_confirm_fields[] = {
	FIELD(STR, cmd_leader_confirm, topic, "topic", 0),
	FIELD(I64, cmd_leader_confirm, partition, "partition", 0),
	FIELD(STR, cmd_leader_confirm, leader, "leader", 0),
	FIELD(U64, cmd_leader_confirm, index, "index", 0),
	FIELD(U64, cmd_leader_confirm, released, "released", FIELD_OMITEMPTY),
};
const struct record_type cmd_leader_confirm_type =
    RECORD_TYPE("leader confirmation", cmd_leader_confirm, leader_confirm_fields);

static const struct field replicas_evict_fields[] = {
	FIELD(STR, cmd_replicas_evict, topic, "topic", 0),
	FIELD(I64_LIST, cmd_replicas_evict, partitions, "partitions", 0),
};
const struct record_type cmd_replicas_evict_type = RECORD_TYPE("eviction", cmd_replicas_evict, replicas_evict_fields);

static const struct field partition_version_fields[] = {
	FIELD(STR, partition_version, topic, "topic", 0),
	FIELD(STR, partition_version, topic_id, "topic_id", FIELD_OMITEMPTY),
	FIELD(I64, partition_version, partition, "partition", 0),
	FIELD(U64, partition_version, version, "version", 0),
};
static const struct record_type partition_version_type =
    RECORD_TYPE("partition version", partition_version, partition_version_fields);

static const struct field leader_elect_fields[] = {
	FIELD_SUB(RECORD, cmd_leader_elect, at, "at", 0, partition_version),
	FIELD(STR, cmd_leader_elect, leader, "leader", FIELD_OMITEMPTY),
	FIELD(BOOL, cmd_leader_elect, unclean, "unclean", FIELD_OMITEMPTY),
	FIELD(BOOL, cmd_leader_elect, handover, "handover", FIELD_OMITEMPTY),
	FIELD(STR, cmd_leader_elect, reason, "reason", FIELD_OMITEMPTY),
};
const struct record_type cmd_leader_elect_type = RECORD_TYPE("leader election", cmd_leader_elect, leader_elect_fields);

static const struct field replica_report_fields[] = {
	FIELD_SUB(RECORD, cmd_replica_report, at, "at", 0, partition_version),
	FIELD(STR, cmd_replica_report, replica, "replica", 0),
	FIELD(BOOL, cmd_replica_report, in_sync, "in_sync", 0),
	FIELD(BOOL, cmd_replica_report, incomplete, "incomplete", FIELD_OMITEMPTY),
	FIELD(BOOL, cmd_replica_report, add, "add", FIELD_OMITEMPTY),
};
const struct record_type cmd_replica_report_type =
    RECORD_TYPE("replica report", cmd_replica_report, replica_report_fields);

static const struct field replica_resign_fields[] = {
	FIELD_SUB(RECORD, cmd_replica_resign, at, "at", 0, partition_version),
	FIELD(STR, cmd_replica_resign, replica, "replica", 0),
	FIELD(BOOL, cmd_replica_resign, data_lost, "data_lost", FIELD_OMITEMPTY),
};
const struct record_type cmd_replica_resign_type =
    RECORD_TYPE("replica resignation", cmd_replica_resign, replica_resign_fields);

static const struct field topic_durability_fields[] = {
	FIELD(STR, cmd_topic_durability, topic, "topic", 0),
	FIELD(STR, cmd_topic_durability, expect_id, "expect_id", FIELD_OMITEMPTY),
	FIELD(I64, cmd_topic_durability, min_in_sync, "min_in_sync", 0),
	FIELD(BOOL, cmd_topic_durability, write_without_lease, "write_without_lease", 0),
};
const struct record_type cmd_topic_durability_type =
    RECORD_TYPE("topic durability", cmd_topic_durability, topic_durability_fields);

static const struct field partition_resign_fields[] = {
	FIELD(STR, partition_resign, topic_id, "topic_id", FIELD_REQUIRED),
	FIELD(OPT_U64, partition_resign, leader_epoch, "leader_epoch", FIELD_REQUIRED),
	FIELD(OPT_BOOL, partition_resign, data_lost, "data_lost", 0),
};
const struct record_type partition_resign_type = RECORD_TYPE("resign", partition_resign, partition_resign_fields);

static const struct field partition_elect_fields[] = {
	FIELD(STR, partition_elect, topic_id, "topic_id", FIELD_REQUIRED),
	FIELD(OPT_BOOL, partition_elect, accept_data_loss, "accept_data_loss", 0),
};
const struct record_type partition_elect_type = RECORD_TYPE("elect", partition_elect, partition_elect_fields);
