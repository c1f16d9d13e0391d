#include "fsm/reports/waits.h"

#include <stdio.h>
#include <string.h>

#include "fsm/serving/withheld.h"
#include "model/rules.h"

#define PAIRS_MAX 128 /* Further pairs get a slot when an earlier one has expired. */
#define SLOW_MIN_MS 1000
/* Unless a client sends WAIT, a Redis replica acknowledges once a second. Its agent then reports a lag of up to two
 * such intervals and two ticks, although no write waits. A sampled lag therefore counts only from this length. */
#define SAMPLING_MS 4000

/* An unbroken run of waits. */
struct span {
	uint64_t first_ms, last_ms, spell_ms;
	uint64_t lag_ms, lag_at_ms; /* The longest recent wait, and when it was reported. */
};

struct pair {
	char leader[MEMBER_ID_MAX + 1], replica[MEMBER_ID_MAX + 1], topic[TOPIC_NAME_MAX + 1];
	uint32_t partition;
	bool is_unreplicated;
	struct span reported;
};

struct note {
	const struct fsm_wait *wait;
	uint64_t period_ms;
};

static const struct fsm_report_key key = { .kind = FSM_REPORT_STALL };

/* Waits that are further apart belong to different runs. */
static uint64_t gap_ms(uint64_t period_ms)
{
	return period_ms * 3 / 4;
}

static bool is_current(const struct span *s, uint64_t now_ms, uint64_t period_ms)
{
	return s->last_ms && now_ms <= s->last_ms + gap_ms(period_ms);
}

/* A wait is reported while it lasts, so each one starts short. Its first report must not hide how long the one before
 * it became. */
static void extend(struct span *s, const struct fsm_wait *w, uint64_t period_ms)
{
	if (!is_current(s, w->first_ms, period_ms))
		*s = (struct span){ .first_ms = w->first_ms, .spell_ms = w->first_ms };
	s->last_ms = w->last_ms > s->first_ms ? w->last_ms : s->first_ms;
	if (w->lag_ms >= s->lag_ms || s->last_ms > s->lag_at_ms + gap_ms(period_ms)) {
		s->lag_ms = w->lag_ms;
		s->lag_at_ms = s->last_ms;
	}
}

/* str_of tests its argument for NULL. For the first field of a struct, gcc then warns about the other fields. */
static struct str leader_of(const struct pair *p)
{
	return (struct str){ p->leader, strnlen(p->leader, sizeof(p->leader)) };
}

/* Returns the start of the oldest spell that this wait continues. */
static uint64_t find_spell(const struct pair *pairs, const struct pair *own, const struct note *n)
{
	const struct fsm_wait *w = n->wait;
	uint64_t spell_ms = own->reported.spell_ms;
	for (const struct pair *p = pairs; p < pairs + PAIRS_MAX; p++) {
		if (is_current(&p->reported, w->first_ms, n->period_ms) && !p->is_unreplicated &&
		    p->reported.spell_ms < spell_ms && w->set && fsm_replicas_find(w->set, leader_of(p)))
			spell_ms = p->reported.spell_ms;
	}
	return spell_ms;
}

static struct pair *claim_slot(struct pair *pairs, const struct note *n)
{
	struct pair *oldest = pairs;
	for (struct pair *p = pairs; p < pairs + PAIRS_MAX; p++) {
		if (str_eq(n->wait->leader, leader_of(p)) && str_is(n->wait->replica, p->replica) &&
		    n->wait->is_unreplicated == p->is_unreplicated)
			return p;
		if (p->reported.last_ms < oldest->reported.last_ms)
			oldest = p;
	}
	if (is_current(&oldest->reported, n->wait->last_ms, n->period_ms))
		return NULL;
	*oldest = (struct pair){ .is_unreplicated = n->wait->is_unreplicated };
	snprintf(oldest->leader, sizeof(oldest->leader), STR_FMT, STR_ARG(n->wait->leader));
	snprintf(oldest->replica, sizeof(oldest->replica), STR_FMT, STR_ARG(n->wait->replica));
	return oldest;
}

static void update_pairs(void *pairs, const void *arg)
{
	const struct note *n = arg;
	struct pair *p = claim_slot(pairs, n);
	if (!p)
		return;
	snprintf(p->topic, sizeof(p->topic), STR_FMT, STR_ARG(n->wait->topic));
	p->partition = n->wait->partition;
	extend(&p->reported, n->wait, n->period_ms);
	p->reported.spell_ms = n->wait->spell_ms ? n->wait->spell_ms : find_spell(pairs, p, n);
}

bool fsm_wait_is_long(const struct fsm_wait *wait, uint64_t period_ms)
{
	return wait->lag_ms >= (wait->is_sampled ? SAMPLING_MS : SLOW_MIN_MS) && wait->lag_ms >= period_ms / 10;
}

void fsm_note_wait(struct fsm_reports *r, const struct fsm_wait *wait, uint64_t period_ms)
{
	if (fsm_wait_is_long(wait, period_ms))
		fsm_reports_update(r, key, PAIRS_MAX * sizeof(struct pair), update_pairs,
		                   &(struct note){ wait, period_ms });
}

/* Waits that have just ended count too. They expire one by one, and the last must not change who is blamed. */
static bool is_recent(const struct pair *p, const struct fsm_wait_query *q)
{
	return is_current(&p->reported, q->now_ms, 2 * q->period_ms);
}

static size_t count_involved(const struct pair *pairs, const struct fsm_wait_query *q, struct str id)
{
	size_t count = 0;
	for (const struct pair *p = pairs; p < pairs + PAIRS_MAX; p++)
		if (is_recent(p, q))
			count += (size_t)str_is(id, p->leader) + str_is(id, p->replica);
	return count;
}

static bool is_set_aside(const struct fsm_member *m)
{
	return m && fsm_withholds(&m->observed, WITHHOLD_IN_SYNC);
}

/* A slow leader delays all its followers, and a slow follower all its leaders. A broker that is set aside has few peers
 * left to show that, but is already known to be slow. */
static void find_cause(const struct pair *pairs, const struct fsm_wait_query *q, struct fsm_wait *w)
{
	const struct fsm_member *leader = fsm_members_find(q->members, w->leader);
	const struct fsm_member *replica = fsm_members_find(q->members, w->replica);
	const size_t of_leader = count_involved(pairs, q, w->leader), of_replica = count_involved(pairs, q, w->replica);
	const bool blames_leader =
	    is_set_aside(leader) != is_set_aside(replica) ? is_set_aside(leader) : of_leader > of_replica;
	w->cause = blames_leader ? leader : replica;
	w->involved = blames_leader ? of_leader : of_replica;
}

/* Two brokers that wait only for each other have a bad link, and nothing shows which end is at fault. */
static bool is_one_link(const struct pair *pairs, const struct fsm_wait_query *q, const struct fsm_wait *w)
{
	if (w->involved != 2 || str_eq(w->leader, w->replica))
		return false;
	for (const struct pair *p = pairs; p < pairs + PAIRS_MAX; p++)
		if (is_recent(p, q) && str_is(w->leader, p->replica) && str_is(w->replica, p->leader))
			return true;
	return false;
}

/* Writes recover without either end of a slow link, so both directions must name the same one. That is the end that is
 * already set aside, or else the one whose id sorts last, which every Raft leader chooses alike. */
static const struct fsm_member *choose_end(const struct fsm_wait_query *q, const struct fsm_wait *w)
{
	const struct fsm_member *leader = fsm_members_find(q->members, w->leader);
	const struct fsm_member *replica = fsm_members_find(q->members, w->replica);
	if (is_set_aside(leader) != is_set_aside(replica))
		return is_set_aside(leader) ? leader : replica;
	return str_cmp(w->leader, w->replica) > 0 ? leader : replica;
}

size_t fsm_list_waits(struct fsm_reports *r, struct fsm_wait_query q, struct arena *arena, struct fsm_wait **out)
{
	struct pair pairs[PAIRS_MAX];
	size_t count = 0;
	*out = NULL;
	if (fsm_reports_get(r, key, pairs, 0) < 0)
		return 0;
	*out = arena_alloc(arena, PAIRS_MAX * sizeof(**out));
	for (const struct pair *p = pairs; p < pairs + PAIRS_MAX; p++) {
		const struct span *s = &p->reported;
		const bool has_ended = !is_current(s, q.now_ms, q.period_ms);
		if (has_ended && !(q.with_ended && is_recent(p, &q)))
			continue;
		struct fsm_wait w = { .topic = arena_str(arena, str_of(p->topic)),
			              .leader = arena_str(arena, str_of(p->leader)),
			              .replica = arena_str(arena, str_of(p->replica)),
			              .partition = p->partition,
			              .lag_ms = s->lag_ms,
			              .first_ms = s->first_ms,
			              .last_ms = s->last_ms,
			              .spell_ms = s->spell_ms,
			              .is_unreplicated = p->is_unreplicated,
			              .has_ended = has_ended };
		find_cause(pairs, &q, &w);
		w.is_link = is_one_link(pairs, &q, &w);
		if (w.is_link)
			w.cause = choose_end(&q, &w);
		if (fsm_member_is_serving(w.cause)) /* A broker that is down has a reason of its own. */
			(*out)[count++] = w;
	}
	return count;
}
