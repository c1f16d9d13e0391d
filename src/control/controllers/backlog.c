#include "control/controllers/backlog.h"

#include <math.h>

#include "base/clock.h"
#include "fsm/members/drains.h"
#include "fsm/serving/serving.h"

/* The rebalance runs at least every 20 s. After a longer gap, something has stopped it, such as a recovery hold. */
#define QUEUE_VALID_MS 60000

/* Before format 7 no move has a cause, so a move without one counts too. */
static bool counts_for_pace(enum move_cause cause)
{
	return cause == MOVE_CAUSE_REPAIR || cause == MOVE_CAUSE_DRAIN || cause == MOVE_CAUSE_UNKNOWN;
}

static void add_move(const struct cluster_view *v, const struct fsm_move *m, struct move_sample *sample)
{
	if (!counts_for_pace(m->cause) || m->caught_up)
		return;
	const struct fsm_move_status status = fsm_get_move_status(v->txn, v->reports, v->log_ends, v->term, m);
	sample->in_flight.moves++;
	sample->in_flight.bytes += (double)status.remaining_bytes;
	sample->has_unmeasured |= !status.has_remaining;
	sample->has_losing |= fsm_move_is_losing(v->reports, m);
}

void backlog_note_plan(struct passes *p, struct backlog_turn *turn, const struct plan_result *plan)
{
	const struct cluster_view *v = &p->lane.lv.view;
	if (!plan->outcome.queue || p->planning != PLAN_ON_SCHEDULE) /* A preview has no operator to inform. */
		return;
	buf_put(&turn->parts, plan->outcome.queue, sizeof(*plan->outcome.queue));
	turn->has_brokers |= !v->scope;
	for (const struct plan_intent *in = plan->items; in < plan->items + plan->count; in++) {
		if (in->refused || in->to.len == 0 || !counts_for_pace(in->cause))
			continue;
		const struct fsm_report_key key = { FSM_REPORT_PARTITION_STATS, (uint32_t)in->partition,
			                            fsm_topic_key_of(in->topic, in->topic_id) };
		uint64_t bytes = 0;
		(void)fsm_stats_get_bytes(v->reports, key, &bytes);
		turn->started.moves++;
		turn->started.bytes += (double)bytes;
	}
}

/* The pace is that of the whole cluster, and hides a target with much to copy at a low limit. Returns the seconds that
 * the slowest target needs for its copies in flight. */
static int64_t find_least_time_left(struct passes *p, const struct fsm_moves *moves)
{
	struct lane_view *lv = &p->lane.lv;
	const struct cluster_view *v = &lv->view;
	double *seconds = arena_zalloc(&lv->arena, (v->members->count + 1) * sizeof(*seconds));
	double longest = 0;
	for (const struct fsm_move *m = moves->items; m < moves->items + moves->count; m++) {
		const int64_t rate = pass_get_copy_rate(p, m);
		if (rate == 0 || !counts_for_pace(m->cause) || m->caught_up)
			continue;
		const struct fsm_move_status status = fsm_get_move_status(v->txn, v->reports, v->log_ends, v->term, m);
		double *of_target = &seconds[fsm_members_find(v->members, m->target) - v->members->rows];
		*of_target += (double)status.remaining_bytes / (double)rate;
		longest = fmax(longest, *of_target);
	}
	return (int64_t)ceil(fmin(longest, INT32_MAX));
}

/* The pace of the other moves says nothing about work that cannot be done. */
static bool is_blocked(const struct cluster_view *v, const struct fsm_moves *moves)
{
	struct fsm_drain drain;
	FSM_EACH_MEMBER (m, v->members) {
		if (m->draining && fsm_get_drain(v->txn, m->id, &drain) == 0 && drain.code.len > 0)
			return true;
	}
	for (const struct fsm_move *m = moves->items; m < moves->items + moves->count; m++) {
		const struct fsm_member *source = fsm_members_find(v->members, m->source);
		if (counts_for_pace(m->cause) && source && fsm_member_fault(source).cause != FSM_FAULT_NONE)
			return true;
	}
	return false;
}

static int64_t estimate_time_left(struct passes *p, const struct backlog_turn *turn, const struct move_backlog *backlog)
{
	struct lane_view *lv = &p->lane.lv;
	struct move_sample sample = {
		.at_ms = lane_now_ms(&p->lane),
		.started = turn->started,
		.waiting = { (double)(backlog->repairs + backlog->drains),
		             (double)(backlog->repair_bytes + backlog->drain_bytes) },
	};
	struct fsm_moves moves;
	if (fsm_list_moves(lv->view.txn, NULL, FSM_MOVES_MAX, &lv->arena, &moves) != 0)
		return -1;
	for (size_t i = 0; i < moves.count; i++)
		add_move(&lv->view, &moves.items[i], &sample);
	/* A pause or another leader's term would count as slow copying. */
	if (sample.at_ms - p->pace.last.at_ms > QUEUE_VALID_MS)
		p->pace = (struct move_pace){ 0 };
	move_pace_add(&p->pace, &sample);
	const int64_t at_pace_s = move_pace_time_left(&p->pace);
	if (at_pace_s < 0 || is_blocked(&lv->view, &moves))
		return -1;
	const int64_t least_s = find_least_time_left(p, &moves);
	return at_pace_s < least_s ? least_s : at_pace_s;
}

void backlog_publish(struct passes *p, struct backlog_turn *turn)
{
	struct lane_shared *shared = p->lane.shared;
	struct move_queue sum = { 0 };
	int64_t time_left_s = -1;
	if (turn->has_brokers) {
		sum =
		    move_queue_merge((const void *)turn->parts.data, turn->parts.len / sizeof(sum), &p->lane.lv.arena);
		time_left_s = estimate_time_left(p, turn, &sum.backlog);
	}
	pthread_mutex_lock(&shared->queue.lock);
	arena_reset(&shared->queue.arena);
	shared->queue.found = turn->has_brokers ? move_queue_copy(&sum, &shared->queue.arena) : NULL;
	shared->queue.term = p->term;
	shared->queue.at_ms = lane_now_ms(&p->lane);
	shared->queue.time_left_s = time_left_s;
	pthread_mutex_unlock(&shared->queue.lock);
	buf_fini(&turn->parts);
}

static struct move_queue select_topic(const struct move_queue *all, struct str topic, struct arena *arena)
{
	struct move_queue selected = *all;
	selected.wait_count = 0;
	if (topic.len == 0) {
		selected.source_count = 0;
		return selected;
	}
	selected.waits = arena_alloc(arena, (all->wait_count + 1) * sizeof(*selected.waits));
	for (size_t i = 0; i < all->wait_count; i++) {
		if (str_eq(all->waits[i].topic, topic))
			selected.waits[selected.wait_count++] = all->waits[i];
	}
	return selected;
}

bool backlog_copy_published(struct lane_shared *shared, struct str topic, struct arena *arena, struct svc_queue *out)
{
	pthread_mutex_lock(&shared->queue.lock);
	const bool is_current = shared->queue.found && shared->queue.term == atomic_load(&shared->leading) &&
	                        clock_mono_ms() - shared->queue.at_ms <= QUEUE_VALID_MS;
	if (is_current) {
		const struct move_queue selected = select_topic(shared->queue.found, topic, arena);
		out->moves = *move_queue_copy(&selected, arena);
		out->time_left_s = shared->queue.time_left_s;
	}
	pthread_mutex_unlock(&shared->queue.lock);
	return is_current;
}
