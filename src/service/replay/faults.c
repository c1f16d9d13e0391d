/* List the faults that a replay cannot repeat: those of single partitions, and a time without a quorum. See
 * shard_failures.c for the part of a shard's failure that it does repeat. */
#include "service/replay/incident.h"

#include <inttypes.h>

#include "fsm/serving/serving.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/workers.h"

#define SLOW_START_MS 3000

enum fault_kind { FAULT_FAILURE, FAULT_LAG, FAULT_RESTART, FAULT_SLOW_START };
static const struct {
	const char *name, *words;
} kinds[] = {
	[FAULT_FAILURE] = { "failure", "failed" },
	[FAULT_LAG] = { "lag", "fell out of sync" },
	[FAULT_RESTART] = { "restart", "restarted" },
	[FAULT_SLOW_START] = { "slow_start", "started slowly" },
};

struct fault {
	enum fault_kind kind;
	struct str member, reason;
	uint64_t start_s; /* how long a slow start took */
};

/* A fault of the whole member has an event of its own, and a takeover is no fault. */
static bool find_leader_fault(const struct incident_state *s, const struct fsm_topic *t, uint32_t p, struct fault *out)
{
	struct fsm_owner o;
	fsm_topic_owner(t, p, &o);
	if (fsm_member_fault(fsm_members_find_any(s->members, o.owner)).cause)
		return false;
	const struct fsm_fault fault = fsm_leader_fault(s->txn, s->members, o.owner, t->name, p);
	*out = (struct fault){ FAULT_FAILURE, o.owner, fault.reason, 0 };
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
		*out = (struct fault){ fault.cause ? FAULT_FAILURE : FAULT_LAG, r->id, fault.reason, 0 };
		return true;
	}
	return false;
}

/* A replayed shard starts in its topic's usual time, and never loses its lease to a pause. */
static bool find_start(const struct incident_change *c, struct str topic, uint32_t p, struct fault *out)
{
	const struct str owner = fsm_shard_owner(c->after.txn, topic, p).owner;
	const struct fsm_run before = fsm_get_run(c->before.txn, topic, p), after = fsm_get_run(c->after.txn, topic, p);
	uint64_t offset_ms;
	if (owner.len == 0 || !str_eq(owner, fsm_shard_owner(c->before.txn, topic, p).owner))
		return false;
	if (before.state == SHARD_RUNNING && after.state == SHARD_STARTING) {
		*out = (struct fault){ FAULT_RESTART, owner, STR_LIT(""), 0 };
		return true;
	}
	if (before.state != SHARD_STARTING || before.is_warming || after.state != SHARD_RUNNING ||
	    fsm_get_clock_offset(c->after.txn, &offset_ms) != 0 ||
	    c->time_ms - offset_ms <= before.started_ms + SLOW_START_MS)
		return false;
	const uint64_t seconds = (c->time_ms - offset_ms - before.started_ms) / 1000;
	const char *reason = arena_printf(c->arena, "it took %" PRIu64 " s", seconds);
	*out = (struct fault){ FAULT_SLOW_START, owner, str_of(reason), seconds };
	return true;
}

static bool find_fault(const struct incident_change *c, const struct fsm_topic *t, uint32_t p, struct fault *out)
{
	if (find_leader_fault(&c->after, t, p, out))
		return true;
	if (!c->before.txn) /* It is the period's start. */
		return false;
	if (t->stateless)
		return find_start(c, t->name, p, out);
	return find_follower_fault(c, t->name, p, out);
}

bool incident_write_partition_fault(struct incident_events *out, const struct incident_change *c,
                                    const struct fsm_topic *t, uint32_t partition)
{
	struct fault f;
	if (!find_fault(c, t, partition, &f))
		return false;
	incident_begin_event(out, "other", c->time_ms);
	json_field_cstr(&out->w, "name", kinds[f.kind].name);
	json_field_str(&out->w, "member", f.member);
	if (f.kind == FAULT_SLOW_START) {
		json_field_str(&out->w, "topic", t->name);
		json_field_u64(&out->w, "for_s", f.start_s);
	}
	json_field_cstr(&out->w, "text",
	                arena_printf(c->arena, STR_FMT "/%u %s on " STR_FMT "%s" STR_FMT, STR_ARG(t->name), partition,
	                             kinds[f.kind].words, STR_ARG(f.member), f.reason.len ? ": " : "",
	                             STR_ARG(f.reason)));
	json_end_object(&out->w);
	return f.kind == FAULT_FAILURE || f.kind == FAULT_LAG;
}

void incident_write_outage(struct incident_events *out, uint64_t since_ms, uint64_t until_ms, struct arena *arena)
{
	incident_write_unreplayed(out, since_ms,
	                          arena_printf(arena, "the servers had no quorum, or were stalled, for %" PRIu64 " s",
	                                       (until_ms - since_ms + 500) / 1000));
}
