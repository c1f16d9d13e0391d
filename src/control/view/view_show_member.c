/* The fields of a member. view_load.c has its reports and history. */
#include "control/view/evidence.h"
#include "control/view/view_scope.h"
#include "control/view/view_show.h"
#include "fsm/members/drains.h"
#include "fsm/partitions/move_list.h"
#include "fsm/workers/workers.h"
#include "model/protocol.h"
#include "model/records.h"

void view_show_member(struct view_out *out, const struct cluster_view *v, const struct fsm_member *m,
                      const struct evidence *evidence)
{
	struct view_subject s = { .v = v, .member = m, .evidence = evidence };
	struct fsm_stats stats;
	if (out->place != VIEW_IN_FLEET) {
		view_note_read(out, view_member_history(v, m->id, &s.history));
		view_member_fault(v, m->id, &s.fault);
		if (fsm_stats_get(v->reports, fsm_member_key(FSM_REPORT_MEMBER_STATS, m->id), &stats, v->reports_ms))
			s.stats = &stats;
	}
	view_show_fields(out, VIEW_MEMBER, &s);
}

/* ---- What it has declared, and what operators have set ---- */

VIEW_SHOW(kind)
{
	view_put_text(out, name, str_of(view_kind_name(s->v, s->member)));
}

VIEW_SHOW(placeable)
{
	view_put_bool(out, name, s->member->placeable);
}

VIEW_SHOW(cordoned)
{
	view_put_flag(out, name, s->member->cordoned);
}

VIEW_SHOW(maintenance)
{
	const struct maintenance *grant = &s->member->maintenance;
	if (!fsm_in_maintenance(s->member))
		return;
	if (out->place == VIEW_IN_FLEET) {
		view_put_bool(out, name, true);
		return;
	}
	view_begin_record(out, name, 4);
	view_put_text(out, "reason", grant->reason);
	view_put_text(out, "author", grant->author);
	view_put_integer(out, "since", view_get_stated_integer(s->v, view_subject_key(s), "since", grant->since));
	view_put_integer(out, "until", view_get_stated_integer(s->v, view_subject_key(s), "until", grant->until));
	view_end_record(out, name);
}

VIEW_SHOW(tags)
{
	view_put_json(out, name, s->member->tags);
}

VIEW_SHOW(member_labels)
{
	view_put_json(out, name, s->member->labels);
}

/* ---- Its session ---- */

static struct fsm_broker read_broker(struct view_out *out, const struct view_subject *s)
{
	struct fsm_broker broker = { 0 };
	if (s->member->kind != FSM_KIND_WORKER || s->member->leased)
		view_note_read(out, fsm_get_broker(s->v->txn, s->member->id, &broker));
	return broker;
}

/* To a released command, a member with this field holds a lease. */
VIEW_SHOW(features)
{
	const struct fsm_broker broker = read_broker(out, s);
	if (fsm_broker_is_known(&broker) && s->member->leased)
		broker_features_write_as(out->w, name, broker.features);
}

VIEW_SHOW(last_features)
{
	const struct fsm_broker broker = read_broker(out, s);
	if (fsm_broker_is_known(&broker) && !s->member->leased)
		broker_features_write_as(out->w, name, broker.features);
}

/* The member's `status` is that of the server, so this field says whether its broker is down. */
VIEW_SHOW(beside)
{
	const struct fsm_broker broker = read_broker(out, s);
	if (broker.beside && broker.status == FSM_BROKER_SILENT)
		view_put_text(out, name, STR_LIT("silent"));
	else if (broker.beside && broker.status == FSM_BROKER_STOPPED)
		view_put_text(out, name, STR_LIT("stopped"));
	else
		view_put_flag(out, name, broker.beside);
}

VIEW_SHOW(reports_load)
{
	view_put_flag(out, name, s->member->features & BROKER_LOAD);
}

/* ---- Its status ---- */

VIEW_SHOW(status)
{
	if (s->member->awaits_verdict)
		view_put_text(out, name, str_of(view_is_alive(s->v, s->member) ? MEMBER_ALIVE : MEMBER_DEAD));
}

/* view_complete_member derives it for a record, which a trial may also get as an argument. */
VIEW_SHOW(alive)
{
	if (out->place == VIEW_IN_FLEET)
		view_put_bool(out, name, view_is_alive(s->v, s->member));
}

VIEW_SHOW(silent_s)
{
	const double watched_s = cluster_view_watched_silence(s->v, s->member->id);
	if (watched_s >= 0)
		view_put_number(out, name, watched_s);
	else if (out->place != VIEW_IN_COPY) /* The copy has `last_heartbeat`. */
		view_put_number(out, name, view_heartbeat_age(s->v, s->member->id));
}

VIEW_SHOW(awaits_verdict)
{
	view_put_flag(out, name, s->member->awaits_verdict);
}

VIEW_SHOW(stopping)
{
	view_put_flag(out, name, s->member->worker.is_leaving);
}

/* Without this field, a worker serves all topics of its group. */
VIEW_SHOW(worker_topics)
{
	if (!s->v->scope || !s->v->scope->is_mixed || s->member->topics.len == 0)
		return;
	json_key(out->w, name);
	json_begin_array(out->w);
	for (struct str rest = s->member->topics, pattern; fsm_names_next(&rest, &pattern);)
		json_put_str(out->w, pattern);
	json_end_array(out->w);
}

/* A worker that its group avoids is shown as not placeable, but it takes shards again when the reason has ended. */
VIEW_SHOW(avoided)
{
	const struct view_scope *scope = s->v->scope;
	const struct view_worker *w = scope ? &scope->standing[s->member - scope->rows] : NULL;
	if (!w || !w->receives)
		return;
	if (w->is_suspect && !(s->member->observed.marks & MARK_DELAYED))
		view_put_text(out, name, STR_LIT("suspect"));
	else if (w->is_failing || w->is_short)
		view_put_text(out, name, STR_LIT("failing"));
	else if (!s->member->placeable)
		view_put_text(out, name, str_of(w->is_late ? "late" : "delayed"));
}

/* It becomes placeable again when the measures in its evidence end. */
VIEW_SHOW(last_resort)
{
	view_put_flag(out, name, s->evidence && s->member->last_resort);
}

VIEW_SHOW(evidence)
{
	if (!s->evidence)
		return;
	json_key(out->w, name);
	evidence_write(out->w, s->v, s->evidence);
}

VIEW_SHOW(withheld)
{
	(void)name;
	evidence_set_withheld(out->L, s->v, s->member);
}

VIEW_SHOW(stalled_from)
{
	const struct fsm_move_stalls stalls =
	    fsm_get_move_stalls(s->v->reports, fsm_member_key(FSM_REPORT_STALLED_TO, s->member->id), s->v->reports_ms);
	view_put_optional_text(out, name, str_of(stalls.peer));
}

/* ---- Its drain ---- */

VIEW_SHOW(draining)
{
	view_put_bool(out, name, s->member->draining);
}

VIEW_SHOW(drain_rank)
{
	struct fsm_drain drain = { 0 };
	if (!s->member->draining)
		return;
	view_note_read(out, fsm_get_drain(s->v->txn, s->member->id, &drain));
	/* Its replicas may never arrive, so it must not hold up the others. */
	if (str_is(drain.code, "move_stalled") || str_is(drain.code, "move_losing"))
		drain.rank |= FSM_DRAIN_YIELDS;
	if (drain.rank || out->place != VIEW_IN_COPY)
		view_put_integer(out, name, (int64_t)(drain.rank ? drain.rank : s->v->index + 1));
}

VIEW_SHOW(relieves_drains)
{
	view_put_flag(out, name, s->member->draining && s->member->alive && s->member->placeable);
}

VIEW_SHOW(is_trial)
{
	view_put_flag(out, name, s->member->draining && str_eq(s->member->id, s->v->trial_drain));
}
