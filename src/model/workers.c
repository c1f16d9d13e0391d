#include "model/workers.h"

#include "model/faults.h"
#include "model/liveness.h"
#include "model/rules.h"

/* A worker stops its shards three quarters of a lease after it sent its last successful heartbeat. A pause of the
 * servers can begin just before the next one, so it must end within that time less one interval. A ninth of the lease
 * leaves half a lease for the pause, and over a second for the retry. */
struct member_timing worker_timing_of(struct member_timing t)
{
	t.lease_ms = t.lease_ms < WORKER_LEASE_MAX_MS ? t.lease_ms : WORKER_LEASE_MAX_MS;
	t.heartbeat_ms = t.heartbeat_ms < t.lease_ms / 9 ? t.heartbeat_ms : t.lease_ms / 9;
	t.late_ms = t.lease_ms / 2;
	return t;
}

static const struct field stateless_fields[] = {
	FIELD(STR, cmd_topic_stateless, topic, "topic", 0),
	FIELD(STR, cmd_topic_stateless, expect_id, "expect_id", 0),
};
const struct record_type cmd_topic_stateless_type =
    RECORD_TYPE("stateless topic", cmd_topic_stateless, stateless_fields);

static const struct field pause_fields[] = {
	FIELD(STR, cmd_shards_pause, topic, "topic", 0),
	FIELD(STR, cmd_shards_pause, expect_id, "expect_id", 0),
	FIELD(U32, cmd_shards_pause, old_count, "old_count", 0),
};
const struct record_type cmd_shards_pause_type = RECORD_TYPE("pause of shards", cmd_shards_pause, pause_fields);

static const struct field restart_fields[] = {
	FIELD(STR, cmd_shards_restart, topic, "topic", 0),
	FIELD(STR, cmd_shards_restart, expect_id, "expect_id", 0),
	FIELD(U32, cmd_shards_restart, first, "first", 0),
	FIELD(U32, cmd_shards_restart, last, "last", 0),
};
const struct record_type cmd_shards_restart_type = RECORD_TYPE("restart of shards", cmd_shards_restart, restart_fields);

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

static const struct field topics_fields[] = {
	FIELD(STR, cmd_worker_topics, id, "id", 0),
	FIELD(STR, cmd_worker_topics, session, "session", 0),
	FIELD(STR_LIST, cmd_worker_topics, topics, "topics", 0),
};
const struct record_type cmd_worker_topics_type = RECORD_TYPE("worker topics", cmd_worker_topics, topics_fields);

bool worker_topic_is_valid(struct str topic)
{
	return rule_stored_topic_name(topic) || rule_grant_pattern(topic);
}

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

const char *const shard_state_names[SHARD_STATE_COUNT] = { "running", "starting", "failed" };

enum shard_state shard_state_parse(struct str name)
{
	enum shard_state state = SHARD_RUNNING;
	while (state < SHARD_STATE_COUNT && !str_is(name, shard_state_names[state]))
		state++;
	return state;
}

const char *shard_status_invalid_field(const struct shard_status *s)
{
	if (!rule_stored_topic_name(s->topic))
		return "topic";
	if (shard_state_parse(s->state) == SHARD_STATE_COUNT)
		return "state";
	if (s->port > UINT16_MAX)
		return "port";
	return s->error.len > FAULT_REASON_MAX ? "error" : NULL;
}

static const struct field shard_status_fields[] = {
	FIELD(STR, shard_status, topic, "topic", FIELD_REQUIRED),
	FIELD(U32, shard_status, partition, "partition", FIELD_REQUIRED),
	FIELD(U64, shard_status, token, "token", FIELD_REQUIRED),
	FIELD(STR, shard_status, state, "state", FIELD_REQUIRED),
	FIELD(U32, shard_status, port, "port", FIELD_OMITEMPTY),
	FIELD(STR, shard_status, error, "error", FIELD_OMITEMPTY),
};
const struct record_type shard_status_type = RECORD_TYPE("shard status", shard_status, shard_status_fields);

static const struct field status_fields[] = {
	FIELD(STR, cmd_worker_status, id, "id", 0),
	FIELD(STR, cmd_worker_status, session, "session", 0),
	FIELD(U64, cmd_worker_status, arrived_index, "arrived_index", 0),
	FIELD(BOOL, cmd_worker_status, reports_states, "reports_states", FIELD_OMITEMPTY),
	FIELD(BOOL, cmd_worker_status, leaving, "leaving", FIELD_OMITEMPTY),
	FIELD_SUB(RECORD_LIST, cmd_worker_status, states, "states", FIELD_OMITEMPTY, shard_status),
};
const struct record_type cmd_worker_status_type = RECORD_TYPE("worker status", cmd_worker_status, status_fields);

static const struct field warmup_fields[] = {
	FIELD(STR, shard_warmup, topic, "topic", 0),
	FIELD(U32, shard_warmup, partition, "partition", 0),
	FIELD(U64, shard_warmup, move_id, "move_id", 0),
	FIELD(U32, shard_warmup, step, "step", 0),
	FIELD(STR, shard_warmup, error, "error", FIELD_OMITEMPTY),
};
const struct record_type shard_warmup_type = RECORD_TYPE("warm-up", shard_warmup, warmup_fields);

static const struct field warmups_fields[] = {
	FIELD(STR, cmd_worker_warmups, id, "id", 0),
	FIELD(STR, cmd_worker_warmups, session, "session", 0),
	FIELD(U32, cmd_worker_warmups, limit, "limit", 0),
	FIELD_SUB(RECORD_LIST, cmd_worker_warmups, steps, "steps", FIELD_OMITEMPTY, shard_warmup),
};
const struct record_type cmd_worker_warmups_type = RECORD_TYPE("worker warm-ups", cmd_worker_warmups, warmups_fields);

static const struct field timeout_fields[] = {
	FIELD(U64, cmd_workers_timeout, stall_ms, "stall_ms", 0),
};
const struct record_type cmd_workers_timeout_type = RECORD_TYPE("workers timeout", cmd_workers_timeout, timeout_fields);

static const struct field fences_fields[] = {
	FIELD(U64, cmd_fences_end, index, "index", 0),
};
const struct record_type cmd_fences_end_type = RECORD_TYPE("end of fences", cmd_fences_end, fences_fields);

const char *const blame_names[BLAME_COUNT] = { "nothing", "shard", "outage", "machine", "release" };

enum blame blame_parse(struct str name)
{
	for (enum blame blame = 0; blame < BLAME_COUNT; blame++)
		if (str_is(name, blame_names[blame]))
			return blame;
	return BLAME_NONE;
}

bool blame_verdict_is_valid(const struct blame_verdict *v)
{
	return v->blame < BLAME_COUNT && v->pause_ms <= BLAME_PAUSE_MAX_MS && v->rule.len <= LIVENESS_RULE_MAX &&
	       v->reason.len <= LIVENESS_REASON_MAX;
}

const char *blame_verdict_describe(const struct blame_verdict *verdict, struct arena *arena)
{
	const struct str reason = verdict->reason.len ? verdict->reason : STR_LIT("no reason was given");
	return arena_printf(arena, STR_FMT " (liveness rule " STR_FMT ")", STR_ARG(reason), STR_ARG(verdict->rule));
}

static const struct field verdict_fields[] = {
	FIELD(U32, blame_verdict, blame, "blame", 0),
	FIELD(U64, blame_verdict, pause_ms, "pause_ms", FIELD_OMITEMPTY),
	FIELD(STR, blame_verdict, rule, "rule", FIELD_OMITEMPTY),
	FIELD(STR, blame_verdict, reason, "reason", FIELD_OMITEMPTY),
	FIELD(BOOL, blame_verdict, is_unready, "unready", FIELD_OMITEMPTY),
};
const struct record_type blame_verdict_type = RECORD_TYPE("verdict", blame_verdict, verdict_fields);

static const struct field shard_verdict_fields[] = {
	FIELD(STR, cmd_shard_verdict, topic, "topic", 0),
	FIELD(U32, cmd_shard_verdict, partition, "partition", 0),
	FIELD(U64, cmd_shard_verdict, failures, "failures", 0),
	FIELD_SUB(RECORD, cmd_shard_verdict, verdict, "verdict", 0, blame_verdict),
	FIELD(U32, cmd_shard_verdict, excused, "excused", 0),
};
const struct record_type cmd_shard_verdict_type = RECORD_TYPE("shard verdict", cmd_shard_verdict, shard_verdict_fields);

static const struct field worker_verdict_fields[] = {
	FIELD(STR, cmd_worker_verdict, id, "id", 0),
	FIELD(U64, cmd_worker_verdict, version, "version", 0),
	FIELD_SUB(RECORD, cmd_worker_verdict, verdict, "verdict", 0, blame_verdict),
};
const struct record_type cmd_worker_verdict_type =
    RECORD_TYPE("worker verdict", cmd_worker_verdict, worker_verdict_fields);
