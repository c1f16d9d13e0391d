/* Keep the intents that a report lists, until it is known what became of them. Placements and elections are many, and
 * a report only counts them, so those are kept only if the core refused them. */
#include "trial/spec_decisions.h"

#include "control/calls/liveness.h"
#include "control/view/view_load.h"
#include "sandbox/lua_value.h"
#include "trial/spec_internal.h"

struct kept_intent {
	struct str json;
	uint64_t decision;
	size_t position;  /* among the decision's intents that the core did not refuse */
	const char *code; /* why it was refused, by the core or by the state machine */
	bool is_applied;
	enum move_cause cause;
};

/* One decision while its intents are written. */
struct writing {
	struct spec_decisions *d;
	const struct decision_draft *draft;
	struct buf json;
	struct json_writer w;
	size_t position;
	enum move_cause cause; /* of the current intent */
};

static struct str take_json(struct writing *out)
{
	const struct str json = arena_str(&out->d->arena, (struct str){ (const char *)out->json.data, out->json.len });
	buf_clear(&out->json);
	out->w = (struct json_writer){ .out = &out->json };
	return json;
}

static void write_text(struct writing *out, const char *name, struct str text)
{
	if (text.len > 0)
		json_field_str(&out->w, name, text);
}

static void begin_intent(struct writing *out, struct str reason)
{
	json_begin_object(&out->w);
	json_field_cstr(&out->w, "kind", policy_kind_name(out->draft->kind));
	write_text(out, "reason", reason);
}

static void end_intent(struct writing *out, const char *refused)
{
	json_end_object(&out->w);
	const struct kept_intent kept = { take_json(out), out->d->count, out->position, refused, false, out->cause };
	buf_put(&out->d->intents, &kept, sizeof(kept));
	out->position += !refused;
}

static void write_partition(struct writing *out, struct str topic, int64_t partition)
{
	json_field_str(&out->w, "topic", topic);
	json_field_i64(&out->w, "partition", partition);
}

/* ---- Plans ---- */

/* The plan names neither the owner that a partition leaves, nor that removing a new replica aborts its move. */
static void write_change(struct writing *out, const struct decision_intent *in)
{
	const struct cluster_view *v = out->draft->view;
	struct view_partition p;
	struct fsm_topic t;
	if (fsm_get_topic(v->txn, in->topic, &t) != 0 ||
	    view_read_partition(v, &t, fsm_topic_id(t.record), (uint32_t)in->partition, &p) != 0)
		return;
	const struct fsm_replica *leaving = fsm_replicas_find(&p.set, in->from);
	write_partition(out, in->topic, in->partition);
	write_text(out, "to", in->member);
	write_text(out, "from", t.replicated ? in->from : p.owner.owner);
	if (in->verb == DECISION_ABORT || (in->member.len == 0 && leaving && leaving->coming))
		json_field_bool(&out->w, "abort", true);
}

/* The placement of a shard that has lost its worker is a move to the reader of a report. Returns false for any other.
 */
static bool keep_takeover(struct writing *out, const struct decision_intent *in)
{
	if (out->draft->kind != POLICY_PLACEMENT)
		return false;
	const struct str from =
	    spec_find_last_owner(out->draft->view, in->topic, (uint32_t)in->partition, &out->d->arena);
	if (from.len == 0 || str_eq(from, in->member))
		return false;
	begin_intent(out, in->reason);
	write_partition(out, in->topic, in->partition);
	write_text(out, "to", in->member);
	write_text(out, "from", from);
	end_intent(out, NULL);
	return true;
}

static void keep_intents(struct writing *out)
{
	const struct decision_draft *draft = out->draft;
	for (const struct decision_intent *in = draft->items; in < draft->items + draft->count; in++) {
		const bool is_change = draft->kind == POLICY_REBALANCE && in->verb != DECISION_LEADER;
		out->cause = in->cause;
		if (in->verb == DECISION_WAIT)
			continue;
		if (!is_change && !in->code) {
			if (!keep_takeover(out, in))
				out->position++;
			continue;
		}
		begin_intent(out, in->reason);
		if (!in->code)
			write_change(out, in);
		end_intent(out, in->code);
	}
}

/* ---- Verdicts ---- */

static void begin_verdict(struct writing *out, const struct review *r, const char *action, struct str rule,
                          struct str reason, const char *refusal)
{
	begin_intent(out, reason);
	json_field_str(&out->w, "member", r->dead.member);
	json_field_cstr(&out->w, "action", action);
	write_text(out, "rule", rule);
	if (refusal)
		json_field_cstr(&out->w, "refusal", refusal);
}

/* The order is that in which the controllers propose them. */
static void keep_verdicts(struct writing *out, const struct review *r)
{
	if (r->removal.yes || r->removal.refused) {
		begin_verdict(out, r, "remove", r->rule, r->removal.reason, r->removal.refusal);
		end_intent(out, r->removal.refused);
	}
	if (r->dead.yes || r->dead.refused) {
		begin_verdict(out, r, "dead", r->rule, r->dead.reason, r->dead.refusal);
		end_intent(out, r->dead.refused);
	}
	for (enum measure_kind kind = 0; kind < MEASURE_COUNT; kind++) {
		const struct liveness_measure *m = &r->measures[kind];
		if (!m->is_intent)
			continue;
		begin_verdict(out, r, fsm_measure_names[kind], m->request.rule, m->request.reason, m->refusal);
		json_key(&out->w, "for_s");
		json_put_double(&out->w, m->request.for_s < MEASURE_MAX_S ? m->request.for_s : MEASURE_MAX_S);
		if (kind == MEASURE_SET_ASIDE)
			json_field_u64(&out->w, "floor", m->request.floor);
		end_intent(out, m->refused);
	}
	for (size_t i = 0; i < r->evidence.move_count && (out->draft->reviews->parts & REVIEW_MOVES); i++) {
		const struct stalled_move *s = &r->evidence.moves[i];
		if (!s->aborts)
			continue;
		begin_verdict(out, r, "abort", r->abort_rule, s->reason, NULL);
		write_partition(out, s->move.topic, s->move.partition);
		end_intent(out, NULL);
	}
}

static void keep_reviews(struct writing *out)
{
	const struct reviews *all = out->draft->reviews;
	for (size_t i = 0; i < all->count; i++)
		keep_verdicts(out, &all->items[i]);
	if (!(all->parts & REVIEW_MEMBERS))
		return;
	json_begin_object(&out->w);
	for (const struct review *r = all->items; r < all->items + all->count; r++)
		if (r->dead.reason.len > 0 && !r->dead.yes)
			json_field_str(&out->w, arena_str(&out->d->arena, r->dead.member).p, r->dead.reason);
	json_end_object(&out->w);
	out->d->reasons = take_json(out);
}

/* ---- The list ---- */

void spec_decisions_set_plan(struct spec_decisions *d, struct str reason, const struct view_outcome *outcome)
{
	d->plan_reason = arena_str(&d->arena, reason.p ? reason : STR_LIT(""));
	d->plan_outcome = view_copy_outcome(outcome, &d->arena);
}

uint64_t spec_decisions_add(struct spec_decisions *d, const struct decision_draft *draft)
{
	struct writing out = { d, draft, .w.out = &out.json };
	d->count++;
	if (draft->reviews)
		keep_reviews(&out);
	else
		keep_intents(&out);
	if (draft->kind == POLICY_REBALANCE)
		spec_decisions_set_plan(d, draft->reason, &draft->outcome);
	if (draft->logs.len > 0)
		buf_put(&d->logs, draft->logs.p, draft->logs.len);
	buf_fini(&out.json);
	return d->count;
}

void spec_decisions_settle(struct spec_decisions *d, uint64_t number, size_t first, size_t count,
                           enum svc_intent_outcome outcome, const char *code)
{
	struct kept_intent *all = (void *)d->intents.data;
	for (size_t i = d->intents.len / sizeof(*all); i-- > 0 && all[i].decision >= number;) {
		struct kept_intent *in = &all[i];
		if (in->decision != number || in->code || in->position < first || in->position - first >= count)
			continue;
		in->is_applied = outcome == SVC_INTENT_APPLIED;
		in->code = outcome == SVC_INTENT_REFUSED ? code : NULL;
	}
}

void spec_decisions_push(lua_State *L, const struct spec_decisions *d)
{
	const struct kept_intent *all = (const void *)d->intents.data;
	lua_Integer count = 0;
	lua_newtable(L);
	for (size_t i = 0; i < d->intents.len / sizeof(*all); i++) {
		if (!all[i].is_applied && !all[i].code) /* It was dropped, and will be planned again. */
			continue;
		lua_push_json(L, all[i].json);
		if (all[i].code)
			lua_set_str(L, "refused", str_of(all[i].code));
		lua_set_unlisted_str(L, "cause", move_cause_name(all[i].cause));
		lua_rawseti(L, -2, ++count);
	}
	lua_setfield(L, -2, "intents");
	spec_push_lines(L, (struct str){ (const char *)d->logs.data, d->logs.len });
	lua_setfield(L, -2, "logs");
	if (d->plan_reason.p)
		lua_set_str(L, "reason", d->plan_reason);
	view_set_outcome_fields(L, &d->plan_outcome);
	if (d->reasons.len > 0) {
		lua_push_json(L, d->reasons);
		lua_setfield(L, -2, "reasons");
	}
}

void spec_decisions_clear(struct spec_decisions *d)
{
	arena_fini(&d->arena);
	buf_fini(&d->intents);
	buf_fini(&d->logs);
	*d = (struct spec_decisions){ .count = d->count };
}
