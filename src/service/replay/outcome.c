/* Count what really happened in a period. lua/spec/replay_outcome.lua counts the same for a replay. */
#include "service/replay/incident.h"

#include "fsm/changes/changes.h"
#include "fsm/workers/workers.h"
#include "model/commands.h"

/* A broker that has stopped cleanly keeps its replicas until the liveness policy gives it up. */
static bool is_marked_dead(const struct fsm_member *m)
{
	return !m->alive && !m->awaits_verdict;
}

static void count_dead_marks(struct incident_outcome *o, const struct incident_change *c)
{
	FSM_EACH_MEMBER (old, c->before.members) {
		const struct fsm_member *m = fsm_members_find_any(c->after.members, old->id);
		const bool has_expired = !m && old->kind == FSM_KIND_WORKER && c->is_decision;
		if (!has_expired && (!m || is_marked_dead(old) || !is_marked_dead(m)))
			continue;
		json_begin_object(&o->dead_marks);
		json_field_str(&o->dead_marks, "member", old->id);
		json_field_u64(&o->dead_marks, "time_ms", c->time_ms);
		json_end_object(&o->dead_marks);
	}
}

static void count_move(struct incident_outcome *o, const struct incident_change *c, struct str topic, struct str target)
{
	if (target.len == 0)
		return;
	if (fsm_topic_is_stateless(c->after.txn, topic))
		o->shard_moves++;
	else
		o->copies++;
}

/* The first placement of a shard is no move. */
static void count_takeover(struct incident_outcome *o, const struct incident_change *c,
                           const struct cmd_partition_place *place)
{
	struct fsm_replicas set;
	if (fsm_topic_is_stateless(c->before.txn, place->topic) &&
	    fsm_get_replicas(c->before.txn, place->topic, (uint32_t)place->partition, &set) == 0 && set.epoch > 0)
		o->shard_moves++;
}

static void count_command(struct incident_outcome *o, const struct incident_change *c, unsigned type, const void *args)
{
	if (type == CMD_LEADER_CHANGE) {
		o->leader_changes += ((const struct cmd_leader_change *)args)->leader.len > 0;
	} else if (type == CMD_LEADER_ELECT || type == CMD_EARLY_HANDOVER) {
		o->leader_changes += ((const struct cmd_leader_elect *)args)->leader.len > 0;
	} else if (type == CMD_REPLICAS_CHANGE) {
		const struct cmd_replicas_change *p = args;
		count_move(o, c, p->topic, p->add);
	} else if (type == CMD_MOVE_SET_IF) {
		const struct cmd_move_set_if *p = args;
		count_move(o, c, p->topic, p->target);
	} else if (type == CMD_MOVE_TARGET) {
		const struct cmd_move_target *p = args;
		count_move(o, c, p->topic, p->target);
	} else if (type == CMD_PARTITION_PLACE) {
		const struct cmd_partition_place *p = args;
		count_takeover(o, c, p);
		incident_time_shard(o, c, p->topic, (uint32_t)p->partition);
	} else if (type == CMD_WORKER_STATUS) {
		const struct cmd_worker_status *p = args;
		const struct shard_status *states = p->states.items;
		for (size_t i = 0; i < p->states.count; i++)
			incident_time_shard(o, c, states[i].topic, states[i].partition);
	} else if (type == CMD_WORKER_WARMUPS) {
		const struct cmd_worker_warmups *p = args;
		const struct shard_warmup *steps = p->steps.items;
		for (size_t i = 0; i < p->steps.count; i++)
			incident_time_shard(o, c, steps[i].topic, steps[i].partition);
	} else if (type == CMD_WORKER_REPORT) {
		const struct cmd_worker_report *p = args;
		const struct shard_release *released = p->released.items;
		for (size_t i = 0; i < p->released.count; i++)
			incident_time_shard(o, c, released[i].topic, released[i].partition);
	}
}

void incident_count_decisions(struct incident_outcome *o, struct incident_events *events,
                              const struct incident_change *c)
{
	struct entry_command command;
	if (incident_has_changed(c, FSM_DOMAIN_MEMBERS))
		count_dead_marks(o, c);
	for (const uint8_t *at = NULL; c->commands.count > 0 && entry_next(&c->commands, &at, &command);) {
		const void *args = incident_read_command(&command, c->arena);
		if (!args)
			continue;
		count_command(o, c, command.type, args);
		incident_write_shard_failures(events, c, command.type, args);
	}
}

static struct tally_state describe(const struct incident_outcome *o, const struct incident_state *state,
                                   const struct buf *absences)
{
	return (struct tally_state){ .txn = state->txn,
		                     .changes = state->fsm,
		                     .members = state->members,
		                     .site_tag = str_of(o->fleet.values[FSM_FLEET_SITE_TAG]),
		                     .absences = (const void *)absences->data,
		                     .absence_count = absences->len / sizeof(struct tally_absence) };
}

struct listener {
	struct incident_events *events;
	const struct incident_change *change;
};

static bool on_change(void *context, const struct fsm_topic *t, uint32_t partition)
{
	const struct listener *l = context;
	return incident_write_partition_fault(l->events, l->change, t, partition);
}

int incident_count_health(struct incident_outcome *o, struct incident_events *events, const struct incident_change *c)
{
	struct listener listener = { events, c };
	int rc = 0;
	if (!c->before.txn || incident_has_changed(c, FSM_DOMAIN_SETTINGS) ||
	    incident_has_changed(c, FSM_DOMAIN_POLICIES))
		rc = fsm_get_fleet(c->after.txn, STR_LIT(""), c->arena, &o->fleet);
	if (rc == 0 &&
	    events->silences.len > 0) { /* Only the state before still has the shards of an expired worker. */
		const struct tally_state before = describe(o, &c->before, &events->silences);
		rc = tally_update(&o->tally, &before, c->time_ms);
		buf_clear(&events->silences);
	}
	if (rc)
		return rc;
	struct tally_state after = describe(o, &c->after, &events->silences);
	after.on_change = on_change;
	after.context = &listener;
	return tally_update(&o->tally, &after, c->time_ms);
}

int incident_count_outage(struct incident_outcome *o, const struct incident_events *events,
                          const struct incident_change *c)
{
	struct buf lease_ends = { 0 };
	FSM_EACH_MEMBER (m, c->before.members) {
		struct fsm_broker broker;
		if (fsm_get_broker(c->before.txn, m->id, &broker) != 0 || broker.lease.ms == 0)
			continue;
		const struct tally_absence end = { m->id,
			                           incident_last_heartbeat_ms(events, c, m->id) + broker.lease.ms };
		buf_put(&lease_ends, &end, sizeof(end));
	}
	const struct tally_state state = describe(o, &c->before, &lease_ends);
	const int rc = tally_add_outage(&o->tally, &state, c->time_ms);
	buf_fini(&lease_ends);
	return rc;
}
