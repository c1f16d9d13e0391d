/* Field tables and validation of the records in faults.h. */
#include "model/faults.h"

#include "base/mem.h"
#include "model/rules.h"

bool replica_condition_parse(struct str name, enum replica_condition *out)
{
	static const char *const names[] = {
		[REPLICA_FAILED] = "failed", [REPLICA_STARTING] = "starting", [REPLICA_ACCUSES] = "leader_unreachable"
	};
	for (size_t i = 0; i < ARRAY_LEN(names); i++) {
		*out = (enum replica_condition)i;
		if (str_is(name, names[i]))
			return true;
	}
	return false;
}

const char *replica_fault_invalid_field(const struct replica_fault *f)
{
	enum replica_condition condition;
	if (!rule_stored_topic_name(f->topic))
		return "topic";
	if (f->topic_id.len > INCARNATION_LEN)
		return "topic_id";
	if (f->partition > UINT16_MAX)
		return "partition";
	if (!replica_condition_parse(f->state, &condition))
		return "state";
	return f->reason.len > FAULT_REASON_MAX ? "reason" : NULL;
}

static const struct field replica_fault_fields[] = {
	FIELD(STR, replica_fault, topic, "topic", FIELD_REQUIRED),
	FIELD(STR, replica_fault, topic_id, "topic_id", FIELD_REQUIRED),
	FIELD(U32, replica_fault, partition, "partition", FIELD_REQUIRED),
	FIELD(U64, replica_fault, leader_epoch, "leader_epoch", FIELD_OMITEMPTY),
	FIELD(STR, replica_fault, state, "state", FIELD_REQUIRED),
	FIELD(STR, replica_fault, reason, "reason", FIELD_OMITEMPTY),
};
const struct record_type replica_fault_type = RECORD_TYPE("replica fault", replica_fault, replica_fault_fields);

static const struct field broker_faults_fields[] = {
	FIELD(STR, cmd_broker_faults, id, "id", 0),
	FIELD(U64, cmd_broker_faults, sequence, "sequence", 0),
	FIELD(STR, cmd_broker_faults, broker, "broker", FIELD_OMITEMPTY),
	FIELD_SUB(RECORD_LIST, cmd_broker_faults, replicas, "replicas", FIELD_OMITEMPTY, replica_fault),
	FIELD(U32, cmd_broker_faults, page, "page", FIELD_OMITEMPTY),
	FIELD(BOOL, cmd_broker_faults, more, "more", FIELD_OMITEMPTY),
};
const struct record_type cmd_broker_faults_type = RECORD_TYPE("broker faults", cmd_broker_faults, broker_faults_fields);

static const struct field broker_marks_fields[] = {
	FIELD(STR, cmd_broker_marks, id, "id", 0),           FIELD(U64, cmd_broker_marks, version, "version", 0),
	FIELD(U32, cmd_broker_marks, marks, "marks", 0),     FIELD(U32, cmd_broker_marks, failures, "failures", 0),
	FIELD(U64, cmd_broker_marks, overdue, "overdue", 0),
};
const struct record_type cmd_broker_marks_type = RECORD_TYPE("broker marks", cmd_broker_marks, broker_marks_fields);

static const struct field member_heartbeat_fields[] = {
	FIELD(OPT_BOOL, member_heartbeat, lease_valid, "lease_valid", 0),
};
const struct record_type member_heartbeat_type = RECORD_TYPE("heartbeat", member_heartbeat, member_heartbeat_fields);
