/* Derive what happened to the members from their records before and after an entry. */
#include "service/replay/incident.h"

#include <string.h>

#include "fsm/serving/serving.h"
#include "fsm/workers/workers.h"
#include "model/records.h"

static void begin(struct incident_events *out, const char *name, struct str id, uint64_t time_ms)
{
	incident_begin_event(out, name, time_ms);
	json_field_str(&out->w, "member", id);
}

static void write_event(struct incident_events *out, const char *name, struct str id, uint64_t time_ms)
{
	begin(out, name, id, time_ms);
	json_end_object(&out->w);
}

static void write_map(struct json_writer *w, const char *name, struct str json)
{
	json_key(w, name);
	json_put_raw(w, json.len > 0 ? json : STR_LIT("{}"));
}

/* A lease names the entry that renewed it. A member without one has only the whole seconds of its record. */
uint64_t incident_last_heartbeat_ms(const struct incident_events *out, const struct incident_change *c, struct str id)
{
	struct fsm_broker broker;
	struct member m;
	struct str record;
	if (fsm_get_broker(c->before.txn, id, &broker) == 0 && broker.lease.from >= out->first_index) {
		uint64_t time_ms;
		memcpy(&time_ms, out->times.data + (broker.lease.from - out->first_index) * sizeof(time_ms),
		       sizeof(time_ms));
		return time_ms;
	}
	if (fsm_get_member_record(c->before.txn, id, &record) == 0 &&
	    record_read_json(&member_type, record, c->arena, &m, NULL, NULL) == 0)
		return (uint64_t)m.last_heartbeat * 1000;
	return c->time_ms;
}

static void write_silence(struct incident_events *out, const struct incident_change *c, struct str id)
{
	const struct tally_absence silence = { id, incident_last_heartbeat_ms(out, c, id) };
	write_event(out, "silence", id, silence.since_ms);
	buf_put(&out->silences, &silence, sizeof(silence));
}

static void write_worker_topics(struct json_writer *w, const struct fsm_member *m)
{
	struct str rest = m->topics, name;
	json_begin_array(w);
	while (fsm_names_next(&rest, &name))
		json_put_str(w, name);
	json_end_array(w);
}

static void write_declaration(struct incident_events *out, const char *name, const struct fsm_member *m,
                              uint64_t time_ms)
{
	begin(out, name, m->id, time_ms);
	json_field_cstr(&out->w, "kind", fsm_member_kind_name(m->kind));
	if (m->kind != FSM_KIND_WORKER) /* A worker offers to take shards with its first heartbeat. */
		json_field_bool(&out->w, "placeable", m->offers);
	write_map(&out->w, "tags", m->tags);
	if (m->kind == FSM_KIND_WORKER) {
		json_key(&out->w, "topics");
		write_worker_topics(&out->w, m);
	} else if (m->features) {
		broker_features_write(&out->w, m->features);
	}
	json_end_object(&out->w);
}

bool incident_member_responds(const struct fsm_member *m)
{
	return fsm_member_is_serving(m) && !(m->observed.marks & MARK_UNRESPONSIVE);
}

static bool has_stopped(const struct fsm_member *m)
{
	return m->broker_status == FSM_BROKER_STOPPED || m->worker.is_leaving;
}

static void write_process_events(struct incident_events *out, const struct incident_change *c,
                                 const struct fsm_member *old, const struct fsm_member *m)
{
	const bool was_running = incident_member_responds(old);
	if (m->observed.liveness.crashed_ms != old->observed.liveness.crashed_ms) {
		if (was_running) /* It has restarted before its silence was noticed. */
			write_silence(out, c, m->id);
		write_event(out, "crash", m->id, c->time_ms);
	} else if (has_stopped(m) && !has_stopped(old)) {
		write_event(out, "stop", m->id, c->time_ms);
	} else if (was_running && !incident_member_responds(m)) {
		write_silence(out, c, m->id);
		if (fsm_member_is_serving(m)) /* Its peers have noticed the silence before the controller has. */
			write_event(out, "unresponsive", m->id, c->time_ms);
	} else if (!was_running && incident_member_responds(m)) {
		write_event(out, "recover", m->id, c->time_ms);
	}
}

/* A replayed broker either works or is silent. Other faults move leaderships too, and so explain a disagreement. */
static void write_faults(struct incident_events *out, const struct incident_change *c, const struct fsm_member *old,
                         const struct fsm_member *m)
{
	const enum fsm_fault_cause cause = fsm_member_fault(m).cause;
	const struct measure *aside = &m->observed.liveness.measures[MEASURE_SET_ASIDE];
	if (cause && incident_member_responds(m) && cause != fsm_member_fault(old).cause)
		incident_write_unreplayed(
		    out, c->time_ms,
		    arena_printf(c->arena, STR_FMT " has the fault %s", STR_ARG(m->id), fsm_fault_names[cause]));
	if (aside->since_ms != old->observed.liveness.measures[MEASURE_SET_ASIDE].since_ms &&
	    str_is(aside->rule, "slow"))
		incident_write_unreplayed(
		    out, c->time_ms,
		    arena_printf(c->arena, STR_FMT " is slow: " STR_FMT, STR_ARG(m->id), STR_ARG(aside->reason)));
}

static void write_operator_events(struct incident_events *out, const struct incident_change *c,
                                  const struct fsm_member *old, const struct fsm_member *m)
{
	if (m->draining != old->draining && !m->worker.is_leaving)
		write_event(out, m->draining ? "drain" : "cancel_drain", m->id, c->time_ms);
	if (m->cordoned != old->cordoned)
		write_event(out, m->cordoned ? "cordon" : "uncordon", m->id, c->time_ms);
	if (!str_eq(m->labels, old->labels)) {
		begin(out, "label", m->id, c->time_ms);
		write_map(&out->w, "labels", m->labels);
		json_end_object(&out->w);
	}
	if (m->maintenance.deadline_ms == old->maintenance.deadline_ms)
		return;
	begin(out, fsm_in_maintenance(m) ? "start_maintenance" : "end_maintenance", m->id, c->time_ms);
	if (fsm_in_maintenance(m))
		json_field_i64(&out->w, "for_s", m->maintenance.until - (int64_t)(c->time_ms / 1000));
	json_end_object(&out->w);
}

/* A worker's record ends with its process. Any other member is removed by a controller, which the replay runs itself,
 * or by an operator. */
static void write_departure(struct incident_events *out, const struct incident_change *c, const struct fsm_member *old)
{
	if (old->kind != FSM_KIND_WORKER) {
		if (!c->is_decision)
			write_event(out, "remove", old->id, c->time_ms);
	} else if (c->is_decision) {
		write_silence(out, c, old->id);
	} else {
		write_event(out, "leave", old->id, c->time_ms);
	}
}

/* A view shows a member as not placeable while it is unresponsive or in maintenance, or while the broker beside a
 * server is down. The test kit would take that for the member's own wish, which never ends. */
void incident_write_starting_members(struct incident_events *out, const struct incident_change *c)
{
	FSM_EACH_MEMBER (m, c->after.members) {
		if (m->kind == FSM_KIND_WORKER) {
			/* A view shows every worker in maintenance as draining. */
			if (m->draining && fsm_in_maintenance(m) && !m->worker.is_leaving)
				write_event(out, "drain", m->id, c->time_ms);
			continue;
		}
		if (m->offers && !m->placeable && !m->cordoned && !m->last_resort && !m->observed.reason.len)
			write_declaration(out, "declare", m, c->time_ms);
		if (fsm_member_is_serving(m) && !incident_member_responds(m)) {
			write_event(out, "silence", m->id, c->time_ms);
			write_event(out, "unresponsive", m->id, c->time_ms);
		} else if (m->kind == FSM_KIND_BROKER && m->alive && !fsm_member_is_serving(m)) {
			write_event(out, "silence", m->id, c->time_ms);
		}
	}
}

void incident_write_member_events(struct incident_events *out, const struct incident_change *c)
{
	FSM_EACH_MEMBER (m, c->after.members) {
		const struct fsm_member *old = fsm_members_find_any(c->before.members, m->id);
		if (!old) {
			const struct fsm_member unset = { .labels = STR_LIT("{}") };
			write_declaration(out, "join", m, c->time_ms);
			write_operator_events(out, c, &unset, m);
			continue;
		}
		write_process_events(out, c, old, m);
		write_faults(out, c, old, m);
		const bool has_new_features = m->features && m->features != old->features;
		if (m->kind != FSM_KIND_WORKER &&
		    (m->offers != old->offers || !str_eq(m->tags, old->tags) || has_new_features))
			write_declaration(out, "declare", m, c->time_ms);
		write_operator_events(out, c, old, m);
	}
	FSM_EACH_MEMBER (old, c->before.members) {
		if (!fsm_members_find_any(c->after.members, old->id))
			write_departure(out, c, old);
	}
}
