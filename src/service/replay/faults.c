/* List the faults that a replay cannot repeat: those of single partitions, and a time without a quorum. */
#include "service/replay/incident.h"

#include <inttypes.h>

#include "fsm/serving/serving.h"
#include "fsm/workers/workers.h"

struct fault {
	const char *kind; /* "failure" or "lag" */
	struct str member, reason;
};

/* A worker that reports no states only gives the shard up, with an error. */
static bool find_release_error(const struct incident_change *c, struct str topic, uint32_t partition, struct fault *out)
{
	struct fsm_shard_fault now, earlier = { 0 };
	if (!fsm_get_shard_fault(c->after.txn, topic, partition, 0, &now) ||
	    (fsm_get_shard_fault(c->before.txn, topic, partition, 0, &earlier) && earlier.steady_ms == now.steady_ms))
		return false;
	*out = (struct fault){ "failure", now.worker, now.reason };
	return true;
}

/* A fault of the whole member has an event of its own, and a takeover is no fault. */
static bool find_leader_fault(const struct incident_state *s, const struct fsm_topic *t, uint32_t p, struct fault *out)
{
	struct fsm_owner o;
	fsm_topic_owner(t, p, &o);
	if (fsm_member_fault(fsm_members_find_any(s->members, o.owner)).cause)
		return false;
	const struct fsm_fault fault = fsm_leader_fault(s->txn, s->members, o.owner, t->name, p);
	*out = (struct fault){ "failure", o.owner, fault.reason };
	return fault.cause != FSM_FAULT_NONE && fault.cause != FSM_FAULT_STARTING;
}

static bool find_follower_fault(const struct incident_change *c, struct str topic, uint32_t p, struct fault *out)
{
	struct fsm_replicas before, after;
	if (fsm_get_replicas(c->before.txn, topic, p, &before) != 0 ||
	    fsm_get_replicas(c->after.txn, topic, p, &after) != 0)
		return false;
	if (before.epoch != after.epoch) /* A change of leader can drop a follower for a moment. */
		return false;
	for (const struct fsm_replica *r = after.items; r < after.items + after.count; r++) {
		const struct fsm_member *m = fsm_members_find(c->after.members, r->id);
		const struct fsm_replica *old = fsm_replicas_find(&before, r->id);
		if (r->in_sync || !old || !old->in_sync || fsm_member_fault(m).cause)
			continue;
		const struct fsm_fault fault = fsm_replica_fault(c->after.txn, m, topic, p);
		*out = (struct fault){ fault.cause ? "failure" : "lag", r->id, fault.reason };
		return true;
	}
	return false;
}

bool incident_write_partition_fault(struct incident_events *out, const struct incident_change *c,
                                    const struct fsm_topic *t, uint32_t partition)
{
	struct fault f;
	bool is_found = find_leader_fault(&c->after, t, partition, &f);
	if (!is_found && c->before.txn && t->stateless)
		is_found = find_release_error(c, t->name, partition, &f);
	else if (!is_found && c->before.txn)
		is_found = find_follower_fault(c, t->name, partition, &f);
	if (!is_found)
		return false;
	const char *what = str_is(str_of(f.kind), "lag") ? "fell out of sync" : "failed";
	incident_begin_event(out, "other", c->time_ms);
	json_field_cstr(&out->w, "name", f.kind);
	json_field_str(&out->w, "member", f.member);
	json_field_cstr(&out->w, "text",
	                arena_printf(c->arena, STR_FMT "/%u %s on " STR_FMT "%s" STR_FMT, STR_ARG(t->name), partition,
	                             what, STR_ARG(f.member), f.reason.len ? ": " : "", STR_ARG(f.reason)));
	json_end_object(&out->w);
	return true;
}

void incident_write_outage(struct incident_events *out, uint64_t since_ms, uint64_t until_ms, struct arena *arena)
{
	incident_write_unreplayed(out, since_ms,
	                          arena_printf(arena, "the servers had no quorum, or were stalled, for %" PRIu64 " s",
	                                       (until_ms - since_ms + 500) / 1000));
}
