/* The fields of a topic, an assignment and a replica. view_load.c has a partition's reports and history. */
#include "control/view/view_internal.h"
#include "control/view/view_replicas.h"
#include "control/view/view_returns.h"
#include "control/view/view_show.h"
#include "fsm/partitions/move_causes.h"
#include "sandbox/lua_value.h"

VIEW_SHOW(schema_version)
{
	view_put_integer(out, name, s->topic->schema_version);
}

/* ---- An assignment ---- */

void view_show_assignment(struct view_out *out, const struct cluster_view *v, struct str topic_id,
                          const struct view_partition *p)
{
	struct view_subject s = { .v = v, .partition = p, .topic_id = topic_id };
	struct fsm_stats stats;
	view_note_read(out, view_partition_history(v, p, &s.history));
	view_replica_fault(v, p->topic, p->partition, p->owner.owner, &p->set, p->owner.owner, &s.fault);
	if (fsm_stats_get(v->reports, view_partition_key(FSM_REPORT_PARTITION_STATS, p), &stats, v->reports_ms))
		s.stats = &stats;
	view_show_fields(out, VIEW_ASSIGNMENT, &s);
}

VIEW_SHOW(topic)
{
	view_put_text(out, name, s->partition->topic);
}

VIEW_SHOW(topic_id)
{
	view_put_text(out, name, s->topic_id);
}

VIEW_SHOW(partition)
{
	view_put_integer(out, name, s->partition->partition);
}

VIEW_SHOW(state)
{
	const struct fsm_member *m = fsm_members_find(s->v->members, s->partition->owner.owner);
	view_put_text(out, name, str_of(fsm_assignment_state(&s->partition->owner, m && m->alive)));
}

VIEW_SHOW(owner_id)
{
	view_put_text(out, name, s->partition->owner.owner);
}

VIEW_SHOW(leader)
{
	view_put_optional_text(out, name, s->partition->owner.owner);
}

VIEW_SHOW(version)
{
	view_put_integer(out, name, (int64_t)s->partition->owner.version);
}

VIEW_SHOW(target_id)
{
	view_put_optional_text(out, name, s->partition->owner.target);
}

VIEW_SHOW(move_id)
{
	if (s->partition->owner.target.len > 0)
		view_put_integer(out, name, (int64_t)s->partition->owner.move_id);
}

static LUA_JUMPS void put_cause(struct view_out *out, const char *name, const struct view_subject *s, struct str target)
{
	enum move_cause cause;
	view_note_read(out,
	               fsm_get_move_cause(s->v->txn, s->partition->topic, s->partition->partition, target, &cause));
	view_put_unlisted_text(out, s, name, move_cause_name(cause));
}

VIEW_SHOW(move_cause)
{
	if (s->partition->owner.target.len > 0)
		put_cause(out, name, s, s->partition->owner.target);
}

VIEW_SHOW(pinned)
{
	view_put_flag(out, name, s->partition->owner.pinned);
}

/* A test cluster stores epochs of its own, and shows them as counting on from the described one. */
VIEW_SHOW(leader_epoch)
{
	if (s->partition->set.count == 0)
		return;
	const int64_t first = view_get_stated_integer(s->v, view_subject_key(s), name, 1);
	const uint64_t elections =
	    s->partition->set.epoch - view_first_epoch(s->v, s->partition->topic, s->partition->partition);
	view_put_integer(out, name, first + (int64_t)elections);
}

VIEW_SHOW(former_owner_id)
{
	const struct fsm_member *former = view_find_former_owner(s->v, s->partition);
	if (former)
		view_put_text(out, name, former->id);
}

/* What cluster:protects needs to know about a partition that has lost records. */
VIEW_SHOW(old_logs)
{
	const struct view_partition *p = s->partition;
	if (!view_has_lost_records(s->v, p->topic, p->partition))
		return;
	json_key(out->w, name);
	json_begin_array(out->w);
	for (const struct fsm_member *m = s->v->members->rows; m < s->v->members->rows + s->v->members->count; m++) {
		if (view_may_have_old_log(s->v, p->topic, p->partition, m->id))
			json_put_str(out->w, m->id);
	}
	json_end_array(out->w);
}

/* ---- Its replicas ---- */

static LUA_JUMPS void show_replica(struct view_out *out, const struct view_subject *assignment, size_t i)
{
	const struct view_partition *p = assignment->partition;
	struct view_subject s = {
		.v = assignment->v, .partition = p, .topic_id = assignment->topic_id, .replica = &p->set.items[i]
	};
	view_replica_fault(s.v, p->topic, p->partition, p->owner.owner, &p->set, s.replica->id, &s.fault);
	view_show_fields(out, VIEW_REPLICA, &s);
}

VIEW_SHOW(replicas)
{
	const size_t count = s->partition->set.count;
	if (count == 0)
		return;
	if (!out->L) {
		json_key(out->w, name);
		json_begin_array(out->w);
		for (size_t i = 0; i < count; i++) {
			json_begin_object(out->w);
			show_replica(out, s, i);
			json_end_object(out->w);
		}
		json_end_array(out->w);
		return;
	}
	view_charge(s->v, out->L, VIEW_LOOKUP_WORK);
	lua_createtable(out->L, (int)count, 0);
	for (size_t i = 0; i < count; i++) {
		lua_createtable(out->L, 0, 2);
		show_replica(out, s, i);
		lua_rawseti(out->L, -2, (lua_Integer)i + 1);
	}
	sandbox_mark_array(out->L, -1);
	lua_setfield(out->L, -2, name);
}

VIEW_SHOW(replica_id)
{
	view_put_text(out, name, s->replica->id);
}

VIEW_SHOW(in_sync)
{
	view_put_bool(out, name, s->replica->in_sync);
}

VIEW_SHOW(eligible)
{
	view_put_flag(out, name, s->replica->eligible);
}

VIEW_SHOW(coming)
{
	view_put_flag(out, name, s->replica->coming);
}

VIEW_SHOW(replaces)
{
	view_put_optional_text(out, name, s->replica->replaces);
}

VIEW_SHOW(replica_cause)
{
	if (fsm_replica_is_moving(s->replica))
		put_cause(out, name, s, s->replica->id);
}

VIEW_SHOW(leo)
{
	if (s->replica->leo.set)
		view_put_integer(out, name, (int64_t)s->replica->leo.value);
}

VIEW_SHOW(last_epoch)
{
	if (s->replica->last_epoch.set)
		view_put_integer(out, name, (int64_t)s->replica->last_epoch.value);
}

VIEW_SHOW(lagging)
{
	view_put_flag(out, name, s->replica->lagging);
}

VIEW_SHOW(best)
{
	view_put_flag(out, name, s->replica->best);
}

VIEW_SHOW(early)
{
	view_put_flag(out, name, s->fault.early);
}

VIEW_SHOW(stalled_s)
{
	const struct view_partition *p = s->partition;
	const struct fsm_partition at = {
		.at = { .topic = p->topic, .topic_id = s->topic_id, .partition = p->partition },
		.leader = p->owner.owner,
		.set.epoch = p->set.epoch,
	};
	const uint64_t ms = view_stalled_ms(s->v, &at, s->replica);
	if (ms > 0)
		view_put_integer(out, name, (int64_t)(ms / 1000));
}
