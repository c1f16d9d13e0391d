#include "model/workers.h"

struct member_timing worker_timing_of(struct member_timing t)
{
	t.lease_ms = t.lease_ms < WORKER_LEASE_MAX_MS ? t.lease_ms : WORKER_LEASE_MAX_MS;
	t.heartbeat_ms = t.heartbeat_ms < t.lease_ms / 3 ? t.heartbeat_ms : t.lease_ms / 3;
	return t;
}

static const struct field stateless_fields[] = {
	FIELD(STR, cmd_topic_stateless, topic, "topic", 0),
	FIELD(STR, cmd_topic_stateless, expect_id, "expect_id", 0),
};
const struct record_type cmd_topic_stateless_type =
    RECORD_TYPE("stateless topic", cmd_topic_stateless, stateless_fields);

static const struct field register_fields[] = {
	FIELD(STR, cmd_worker_register, id, "id", 0),
	FIELD(STR, cmd_worker_register, addr, "addr", FIELD_OMITEMPTY),
	FIELD(STR, cmd_worker_register, session, "session", 0),
	FIELD(STR_MAP, cmd_worker_register, tags, "tags", FIELD_OMITEMPTY),
	FIELD(STR_LIST, cmd_worker_register, topics, "topics", 0),
	FIELD(I64, cmd_worker_register, at, "at", 0),
	FIELD(U64, cmd_worker_register, lease_ms, "lease_ms", 0),
};
const struct record_type cmd_worker_register_type =
    RECORD_TYPE("worker registration", cmd_worker_register, register_fields);

static const struct field release_fields[] = {
	FIELD(STR, shard_release, topic, "topic", FIELD_REQUIRED),
	FIELD(U32, shard_release, partition, "partition", FIELD_REQUIRED),
	FIELD(U64, shard_release, token, "token", FIELD_REQUIRED),
	FIELD(STR, shard_release, error, "error", FIELD_OMITEMPTY),
};
const struct record_type shard_release_type = RECORD_TYPE("released shard", shard_release, release_fields);

static const struct field report_fields[] = {
	FIELD(STR, cmd_worker_report, id, "id", 0),
	FIELD(STR, cmd_worker_report, session, "session", 0),
	FIELD_SUB(RECORD_LIST, cmd_worker_report, released, "released", FIELD_OMITEMPTY, shard_release),
	FIELD(BOOL, cmd_worker_report, leaving, "leaving", FIELD_OMITEMPTY),
	FIELD(BOOL, cmd_worker_report, gone, "gone", FIELD_OMITEMPTY),
};
const struct record_type cmd_worker_report_type = RECORD_TYPE("worker report", cmd_worker_report, report_fields);

static const struct field fences_fields[] = {
	FIELD(U64, cmd_fences_end, index, "index", 0),
};
const struct record_type cmd_fences_end_type = RECORD_TYPE("end of fences", cmd_fences_end, fences_fields);
