/* Ask the liveness policy about the failures of shards, and propose the verdicts that have changed.
 *
 * This runs before placement, which waits for its entry, so a pause takes effect before the shard has its next worker.
 * Without an answer from the policy, each verdict ends with its pause, and no new failure gets one. */
#include "control/calls/blame.h"

#include <sys/param.h>

#include "base/clock.h"
#include "base/log.h"
#include "control/controllers/controllers.h"
#include "fsm/formats.h"
#include "fsm/workers/workers.h"

#define VERDICTS_MAX 512 /* in one entry; the next turn continues */
/* A new failure is reviewed at once. Otherwise only time changes a verdict, so a long list is reviewed less often. */
#define REVIEW_MS 1000
#define SHARDS_PER_INTERVAL 500
#define RETRY_GAP_MS 250 /* Pauses that end within this time share a turn. */

/* The verdicts of one turn. */
struct batch {
	struct entry_builder entry;
	struct buf intents;  /* of struct decision_intent */
	const char *summary; /* The first verdict with a blame, or else the first one. */
	bool has_blame;
};

static bool is_same(const struct blame_verdict *a, const struct blame_verdict *b)
{
	return a->blame == b->blame && a->pause_ms == b->pause_ms && a->is_unready == b->is_unready &&
	       str_eq(a->rule, b->rule) && str_eq(a->reason, b->reason);
}

static void add_intent(struct batch *b, const char *subject, struct decision_intent in,
                       const struct blame_verdict *verdict, struct arena *arena)
{
	in.verb = DECISION_MEASURE;
	in.from = blame_verdict_is_empty(verdict) ? STR_LIT("clear") : STR_LIT("pause");
	if (verdict->is_unready)
		in.from = STR_LIT("unready");
	if (verdict->blame != BLAME_NONE)
		in.from = str_of(arena_printf(arena, "blame_%s", blame_names[verdict->blame]));
	in.reason = verdict->reason;
	in.rule = verdict->rule;
	buf_put(&b->intents, &in, sizeof(in));
	if (b->has_blame || (b->summary && verdict->blame == BLAME_NONE))
		return;
	b->has_blame = verdict->blame != BLAME_NONE;
	struct str action = in.from;
	if (b->has_blame)
		action = str_of(arena_printf(arena, "blame the %s", blame_names[verdict->blame]));
	b->summary = arena_printf(arena, "%s: " STR_FMT "%s" STR_FMT, subject, STR_ARG(action),
	                          in.reason.len ? ", because " : "", STR_ARG(in.reason));
}

static void log_verdict(const char *subject, const struct blame_verdict *verdict)
{
	if (verdict->blame != BLAME_NONE && verdict->blame != BLAME_OUTAGE)
		log_warn("failure.blamed",
		         "subject=%s blame=%s pause_s=%llu rule=\"" STR_FMT "\" reason=\"" STR_FMT "\"", subject,
		         blame_names[verdict->blame], (unsigned long long)(verdict->pause_ms / 1000),
		         STR_ARG(verdict->rule), STR_ARG(verdict->reason));
}

/* A pause stands until it ends, so that a rule which gives a shard up need not keep saying so. Even an empty verdict on
 * an error is logged, because until then the core avoids the worker by itself. */
static void add_shard_verdict(struct lane_view *lv, const struct shard_case *c, bool is_answered, struct batch *b)
{
	const struct fsm_shard_history *h = &c->history;
	const bool renews = h->reviewed != h->failures && !blame_verdict_is_empty(&c->verdict);
	const bool is_new_failure = is_answered && (h->has_unreviewed_error || renews || c->excused);
	if (lv->view.steady_ms < h->paused_until_ms || (is_same(&h->verdict, &c->verdict) && !is_new_failure))
		return;
	const struct cmd_shard_verdict command = { c->at.topic, c->at.partition, h->failures, c->verdict, c->excused };
	entry_builder_add(&b->entry, CMD_SHARD_VERDICT, &command);
	const char *subject = arena_printf(&lv->arena, STR_FMT "/%u", STR_ARG(c->at.topic), c->at.partition);
	add_intent(b, subject, (struct decision_intent){ .topic = c->at.topic, .partition = c->at.partition },
	           &c->verdict, &lv->arena);
	log_verdict(subject, &c->verdict);
}

static void add_worker_verdict(struct lane_view *lv, const struct worker_case *c, bool is_answered, struct batch *b)
{
	const struct fsm_worker_history *h = &c->history;
	const uint64_t until_ms = fsm_worker_pause_end(lv->view.txn, c->id, &c->verdict);
	if ((!is_answered && lv->view.steady_ms < h->paused_until_ms) ||
	    (is_same(&h->verdict, &c->verdict) && until_ms == h->paused_until_ms))
		return;
	entry_builder_add(&b->entry, CMD_WORKER_VERDICT, &(struct cmd_worker_verdict){ c->id, h->version, c->verdict });
	const char *subject = arena_str(&lv->arena, c->id).p;
	add_intent(b, subject, (struct decision_intent){ .topic = STR_LIT(""), .partition = -1, .member = c->id },
	           &c->verdict, &lv->arena);
	log_verdict(subject, &c->verdict);
}

/* A worker can be in several groups, which must not overrule each other. The group of its last failure decides,
 * or else that of its first topic. */
static bool decides_on(const struct cluster_view *v, const struct worker_case *w)
{
	struct str topic = w->history.topic;
	struct str rest = fsm_members_find(v->members, w->id)->topics;
	while (!fsm_topic_is_stateless(v->txn, topic))
		if (!fsm_names_next(&rest, &topic))
			return true;
	return view_shows_topic(v, topic, true);
}

static void review_group(struct passes *p, const struct shard_case *all, size_t count, struct batch *b)
{
	struct lane_view *lv = &p->lane.lv;
	struct shard_evidence e = shard_evidence_of(&lv->view, all, count, &lv->arena);
	const bool is_answered = e.json.len > 0 && !lane_is_paused(&p->lane, POLICY_LIVENESS) &&
	                         blame_call(p->lane.policies, &lv->view, &lv->arena, &e) == 0;
	for (size_t i = 0; i < e.worker_count && b->entry.count < VERDICTS_MAX; i++)
		if (decides_on(&lv->view, &e.workers[i]))
			add_worker_verdict(lv, &e.workers[i], is_answered, b);
	for (size_t i = 0; i < e.shard_count && b->entry.count < VERDICTS_MAX; i++)
		add_shard_verdict(lv, &e.shards[i], is_answered, b);
}

static bool has_worker_to_review(const struct cluster_view *v)
{
	FSM_EACH_MEMBER (m, v->members->workers) {
		const struct fsm_worker_history h = fsm_get_worker_history(v->txn, m->id);
		if (shard_evidence_concerns_worker(v, &h))
			return true;
	}
	return false;
}

/* A new worker is reviewed at once, because a verdict can only delay its readiness while it is not ready. */
static uint64_t find_newest_worker_ms(const struct cluster_view *v)
{
	uint64_t newest_ms = 0;
	FSM_EACH_MEMBER (m, v->members->workers)
		newest_ms = MAX(newest_ms, m->worker.since_ms);
	return newest_ms;
}

static void propose(struct passes *p, struct batch *b, uint64_t began_ns)
{
	struct decision_draft d = { .kind = POLICY_LIVENESS,
		                    .trigger = p->trigger,
		                    .began_ns = began_ns,
		                    .topic = STR_LIT(""),
		                    .reason = str_of(b->summary),
		                    .items = (const void *)b->intents.data,
		                    .count = b->entry.count };
	decision_begin(p, &d);
	(void)pass_propose(p, POLICY_LIVENESS, &b->entry, d.count); /* The next turn retries. */
	decision_end(p);
}

/* Returns false if some verdicts did not fit into the entry. */
static bool review_groups(struct passes *p, const struct shard_case *all, size_t count)
{
	struct lane_view *lv = &p->lane.lv;
	const struct cluster_view brokers = lv->view;
	const uint64_t began_ns = clock_mono_ns();
	struct batch b = { 0 };
	entry_builder_init(&b.entry);
	for (struct view_scope *s = view_list_scopes(&brokers, STR_LIT(""), &lv->arena); s; s = s->next) {
		view_enter_scope(&lv->view, s, &lv->arena);
		review_group(p, all, count, &b);
		lv->view = brokers;
	}
	const bool is_complete = b.entry.count < VERDICTS_MAX;
	if (b.entry.count > 0)
		propose(p, &b, began_ns);
	else
		entry_builder_fini(&b.entry);
	buf_fini(&b.intents);
	return is_complete;
}

/* A failure either changes a worker, or leaves a shard without an owner and so makes a sweep due. */
static bool may_have_news(const struct passes *p, bool is_due)
{
	return p->wanted[POLICY_PLACEMENT] || (is_due && p->lane.lv.view.members->version != p->blame_idle_version);
}

bool blame_turn(struct passes *p, uint64_t now_ms)
{
	struct lane_view *lv = &p->lane.lv;
	const struct cluster_view *v = &lv->view;
	const bool is_due = now_ms >= p->next_blame_ms;
	bool has_rested = false;
	size_t count;
	if (is_due)
		p->next_blame_ms = now_ms + REVIEW_MS;
	if (v->members->workers->count == 0 || !may_have_news(p, is_due) || fsm_get_format(v->txn) < FSM_FORMAT_9 ||
	    recovery_freezes_assignments(p))
		return false;
	const struct shard_case *all = shard_evidence_list(v, &lv->arena, &count);
	const bool is_idle = count == 0 && !has_worker_to_review(v);
	p->blame_idle_version = is_idle ? v->members->version : UINT64_MAX;
	if (is_due)
		p->next_blame_ms += count / SHARDS_PER_INTERVAL * REVIEW_MS;
	uint64_t facts = is_idle ? 0 : find_newest_worker_ms(v);
	for (const struct shard_case *c = all; c < all + count; c++) {
		const uint64_t until_ms = c->history.paused_until_ms;
		facts += c->last.steady_ms + c->history.failures;
		has_rested |= until_ms && v->steady_ms >= until_ms;
		if (until_ms > v->steady_ms)
			p->next_blame_ms = MIN(p->next_blame_ms, now_ms + MAX(until_ms - v->steady_ms, RETRY_GAP_MS));
	}
	if (is_idle || (!is_due && facts == p->blame_facts))
		return false;
	const bool is_complete = review_groups(p, all, count);
	p->blame_facts = is_complete ? facts : 0;
	if (!is_complete)
		p->next_blame_ms = MIN(p->next_blame_ms, now_ms + REVIEW_MS);
	return has_rested;
}
