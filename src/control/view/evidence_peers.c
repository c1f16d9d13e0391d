/* The evidence that comes from a broker's partitions and from their other replicas.
 *
 * It is gathered every second, so it looks only at the broker's first partitions, and only for a broker that is slow,
 * has just crashed or is set aside. */
#include "control/view/evidence.h"
#include "fsm/partitions/facts.h"
#include "fsm/reports/kept_out.h"
#include "fsm/serving/former.h"

#define PARTITIONS_MAX 100
#define LOAD_MOVES_PERIODS 2 /* Waits that begin this soon after a broker was set aside may have moved from it. */

struct subject {
	const struct cluster_view *view;
	const struct evidence *evidence;
	uint64_t period_ms;
	struct str other; /* for is_led_by_other and can_avoid_link */
};

typedef bool partition_test(const struct subject *s, const struct fsm_partition *p);

/* Does the test hold for one of the broker's first replicated partitions? */
static bool any_partition(const struct subject *s, partition_test *test)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_partition p;
	struct fsm_place at;
	bool holds = false;
	const int rc = fsm_held_open(&it, s->view->txn, s->evidence->member->id, NULL);
	for (size_t i = 0; rc == 0 && !holds && i < PARTITIONS_MAX && fsm_place_next(&it, &at) == 0; i++)
		holds = fsm_get_partition(s->view->txn, at.topic, at.partition, &p) == 0 && test(s, &p);
	fsm_place_close(&it);
	return holds;
}

static bool is_set_aside(const struct fsm_member *m)
{
	return fsm_withholds(&m->observed, WITHHOLD_IN_SYNC);
}

/* ---- Whether a partition needs the broker ---- */

static bool is_any(const struct subject *s, const struct fsm_partition *p)
{
	(void)s;
	(void)p;
	return true;
}

/* Would the in-sync replicas that are not slow meet this floor without the broker? */
static bool can_spare(const struct subject *s, const struct fsm_partition *p, uint32_t floor)
{
	struct arena scratch = { 0 };
	struct topic_extra topic;
	int64_t others = 0;
	uint32_t features = 0;
	for (const struct fsm_replica *r = p->set.items; r < p->set.items + p->set.count; r++) {
		const struct fsm_member *m = fsm_members_find(s->view->members, r->id);
		if (m && m != s->evidence->member && r->in_sync &&
		    !evidence_merge_waits(&s->evidence->sources, m, UINT64_MAX).cause) {
			others++;
			features = m->features;
		}
	}
	const int rc = fsm_get_topic_extra(s->view->txn, p->at.topic, &scratch, &topic);
	arena_fini(&scratch);
	return rc == 0 && others >= partition_set_aside_floor(topic_min_in_sync(&topic), floor, features);
}

static bool needs_broker(const struct subject *s, const struct fsm_partition *p)
{
	return !can_spare(s, p, SET_ASIDE_FLOOR_DEFAULT);
}

static bool can_avoid_link(const struct subject *s, const struct fsm_partition *p)
{
	return fsm_replicas_find(&p->set, s->other) && !needs_broker(s, p);
}

static bool keeps_broker_out(const struct subject *s, const struct fsm_partition *p)
{
	return fsm_is_kept_out_of(s->evidence->member, &p->set);
}

static bool is_assigned(const struct cluster_view *v, struct str id)
{
	struct fsm_member_counts n;
	return fsm_get_member_counts(v->txn, id, &n) != 0 || n.owned || n.coming || n.follows ||
	       fsm_find_former(v->txn, (struct fsm_former){ .member = id }, NULL);
}

static struct opt_bool find_need(const struct subject *s)
{
	const struct fsm_member *m = s->evidence->member;
	const uint64_t crashed_ms = m->observed.liveness.crashed_ms;
	if (!m->alive && !m->awaits_verdict)
		return (struct opt_bool){ .value = is_assigned(s->view, m->id), .set = true };
	const bool has_just_crashed = crashed_ms && s->view->steady_ms < crashed_ms + s->period_ms;
	if (!(s->evidence->slow.cause || has_just_crashed) || !any_partition(s, is_any))
		return (struct opt_bool){ 0 };
	return (struct opt_bool){ .value = any_partition(s, needs_broker), .set = true };
}

/* ---- Whether the other replicas are slow too ---- */

/* Disks that were slow together recover one after another, and their waits expire in that order. So a peer counts as
 * slow if it was within a period of the broker's own last wait, or the last to recover would seem to be the only one.
 */
static bool is_slow_peer(const struct subject *s, const struct fsm_member *m)
{
	const uint64_t last_ms = s->evidence->slow.last_ms;
	const struct fsm_wait run =
	    evidence_merge_waits(&s->evidence->sources, m, last_ms > s->period_ms ? last_ms - s->period_ms : 0);
	return run.cause && run.last_ms - run.first_ms >= s->period_ms / 4;
}

static bool are_most_slow(const struct subject *s, const struct fsm_replicas *set, bool with_set_aside)
{
	size_t count = 0;
	for (const struct fsm_replica *r = set->items; r < set->items + set->count; r++) {
		const struct fsm_member *m = fsm_members_find(s->view->members, r->id);
		if (m == s->evidence->member)
			count++;
		else if (m)
			count += is_set_aside(m) ? with_set_aside : is_slow_peer(s, m);
	}
	return 2 * count > set->count;
}

static bool gains_without_broker(const struct subject *s, const struct fsm_partition *p)
{
	return (p->set.count > 2 && !are_most_slow(s, &p->set, true)) || can_spare(s, p, 1);
}

/* If the waiting partition has lost a replica to another slow broker, the broker's partitions may still be better off
 * without it. */
static bool is_slowness_shared(const struct subject *s, const struct fsm_replicas *waiting)
{
	return are_most_slow(s, waiting, false) ||
	       (are_most_slow(s, waiting, true) && !any_partition(s, gains_without_broker));
}

/* ---- Whether the waits have moved with a leadership ---- */

static struct fsm_replicas replicas_of(const struct cluster_view *v, const struct fsm_wait *w)
{
	struct fsm_partition p;
	return fsm_get_partition(v->txn, w->topic, w->partition, &p) == 0 ? p.set : (struct fsm_replicas){ 0 };
}

/* A measure that has run out, or that an operator has ended, explains no waits. */
static bool began_after_set_aside(const struct subject *s, const struct fsm_wait *run, const struct fsm_member *m)
{
	const struct measure *aside = &m->observed.liveness.measures[MEASURE_SET_ASIDE];
	return (aside->active || aside->lifted) && run->first_ms >= aside->since_ms &&
	       run->first_ms <= aside->since_ms + LOAD_MOVES_PERIODS * s->period_ms;
}

static const struct fsm_member *find_origin(const struct subject *s, const struct fsm_replicas *waiting)
{
	for (const struct fsm_replica *r = waiting->items; r < waiting->items + waiting->count; r++) {
		const struct fsm_member *m = fsm_members_find(s->view->members, r->id);
		if (m && m != s->evidence->member && began_after_set_aside(s, &s->evidence->slow, m))
			return m;
	}
	return NULL;
}

static bool is_led_by_other(const struct subject *s, const struct fsm_partition *p)
{
	return str_eq(p->leader, s->other);
}

/* A broker that is itself set aside was found slow on its own evidence. One that was set aside in vain may have several
 * hot partitions, of which its waits name only one, so it is enough that it leads any partition of this broker. */
static bool has_taken_the_load(const struct subject *s, const struct fsm_member *other)
{
	const struct fsm_wait run = evidence_merge_waits(&s->evidence->sources, other, UINT64_MAX);
	if (is_set_aside(other) || !run.cause || run.last_ms - run.first_ms < s->period_ms ||
	    !began_after_set_aside(s, &run, s->evidence->member))
		return false;
	const struct fsm_replicas waiting = replicas_of(s->view, &run);
	if (fsm_replicas_find(&waiting, s->evidence->member->id))
		return true;
	struct subject with_other = *s;
	with_other.other = other->id;
	return other->observed.liveness.measures[MEASURE_SET_ASIDE].lifted &&
	       any_partition(&with_other, is_led_by_other);
}

static const struct fsm_member *find_destination(const struct subject *s)
{
	const struct evidence_sources *from = &s->evidence->sources;
	for (const struct fsm_wait *w = from->waits; w < from->waits + from->wait_count; w++)
		if (has_taken_the_load(s, w->cause))
			return w->cause;
	return NULL;
}

static struct wait_facts compare_waits(const struct subject *s)
{
	const struct fsm_replicas waiting = replicas_of(s->view, &s->evidence->slow);
	return (struct wait_facts){ is_slowness_shared(s, &waiting), find_origin(s, &waiting) };
}

/* The waits for a link are compared with the peers' as if they were waits for the broker. */
static void compare_link(struct subject s, struct peer_facts *facts)
{
	struct evidence as_slow = *s.evidence;
	as_slow.slow = as_slow.link;
	s.evidence = &as_slow;
	s.other = fsm_wait_other_end(&as_slow.link);
	facts->link = compare_waits(&s);
	facts->can_avoid_link = any_partition(&s, can_avoid_link);
}

struct peer_facts evidence_compare_with_peers(const struct cluster_view *v, const struct evidence *e)
{
	const struct subject s = { v, e, .period_ms = (uint64_t)v->settings[FSM_SETTING_FAILOVER_AFTER_S] * 1000 };
	struct peer_facts facts = { .is_needed = find_need(&s) };
	if (e->slow.cause)
		facts.slow = compare_waits(&s);
	if (e->link.cause)
		compare_link(s, &facts);
	if (is_set_aside(e->member)) {
		facts.moved_to = find_destination(&s);
		facts.is_kept_out = fsm_stated_floor(&e->member->observed) == 1 && any_partition(&s, keeps_broker_out);
	}
	return facts;
}
