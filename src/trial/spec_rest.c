#include "trial/spec_rest.h"

#include <string.h>

#include "fsm/reports/load.h"
#include "fsm/workers/failures.h"
#include "trial/spec_leader.h"

static void put_number(struct buf *out, uint64_t number)
{
	buf_put(out, &number, sizeof(number));
}

/* A heartbeat that brings a broker back changes the members' version. The others only end a silence. */
static void write_members(struct buf *out, const struct cluster_view *v)
{
	put_number(out, v->members->version);
	for (const struct fsm_member *m = v->members->rows; m < v->members->rows + v->members->count; m++) {
		const double watched_s = cluster_view_watched_silence(v, m->id);
		const double silent_s = watched_s >= 0 ? watched_s : view_heartbeat_age(v, m->id);
		const struct fsm_disk disk = fsm_load_disk(v->reports, m->id, (int64_t)v->now_s);
		buf_put(out, &silent_s, sizeof(silent_s));
		buf_put(out, &disk, sizeof(disk));
	}
	if (!v->members->workers)
		return;
	FSM_EACH_MEMBER (m, v->members->workers) /* The end of a pause is no entry. */
		put_number(out, v->steady_ms < fsm_get_worker_history(v->txn, m->id).paused_until_ms);
}

static void write_inputs(struct buf *out, const struct spec_leader *leader, const struct cluster_view *v)
{
	buf_clear(out);
	put_number(out, leader->cluster->changes);
	put_number(out, fsm_reports_count_changes(v->reports));
	put_number(out, v->term);
	write_members(out, v);
}

/* The core ages a broker's reports and a replica's stall by itself, where the engine sees no timer. */
static bool may_rest(const struct spec_cluster *c)
{
	return !c->takes_no_shortcuts && !c->has_reporters && !c->view.has_stated_stalls;
}

bool spec_rest_repeat_plan(struct spec_leader *leader, const struct cluster_view *v)
{
	struct spec_rest *rest = &leader->rest;
	if (!may_rest(leader->cluster))
		return false;
	write_inputs(&rest->current_inputs, leader, v);
	const struct buf current = rest->current_inputs;
	if (rest->is_final && current.len == rest->inputs.len &&
	    memcmp(current.data, rest->inputs.data, current.len) == 0) {
		spec_decisions_set_plan(&leader->decisions, rest->reason, &rest->outcome);
		leader->has_repeated_plan = true;
		return true;
	}
	rest->current_inputs = rest->inputs;
	rest->inputs = current;
	rest->is_final = false;
	return false;
}

void spec_rest_note_plan(struct spec_rest *rest, const struct decision_draft *draft)
{
	rest->is_final = draft->outcome.is_final && draft->count == 0 && draft->logs.len == 0;
	if (!rest->is_final)
		return;
	arena_reset(&rest->arena);
	rest->reason = arena_str(&rest->arena, draft->reason);
	rest->outcome = view_copy_outcome(&draft->outcome, &rest->arena);
}

void spec_rest_fini(struct spec_rest *rest)
{
	buf_fini(&rest->inputs);
	buf_fini(&rest->current_inputs);
	arena_fini(&rest->arena);
}
