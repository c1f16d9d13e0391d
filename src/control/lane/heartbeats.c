/* Track the age of each member's last heartbeat and lease. */
#include "control/lane/heartbeats.h"

#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/fault.h"
#include "base/mem.h"
#include "control/view/view_replicas.h"

#define INTERVAL_MAX_MS 1000
#define STALL_MS 3000 /* A longer gap between two updates does not count as the members' silence. */
#define RETRY_MS 1000 /* A refused request is expected again within this time. */
#define STAMP_MS 1000 /* The resolution of the timestamp in a member's record. */

static uint64_t elapsed_ms(uint64_t since_ms, uint64_t now_ms)
{
	return now_ms > since_ms ? now_ms - since_ms : 0;
}

void heartbeats_fini(struct heartbeats *all)
{
	mem_free(all->items);
	pthread_mutex_destroy(&all->lock);
}

static int compare_id(const void *id, const void *item)
{
	return str_cmp(*(const struct str *)id, str_of(((const struct heard *)item)->id));
}

const struct heard *heartbeats_find(const struct heartbeats *all, struct str id)
{
	return all->count ? bsearch(&id, all->items, all->count, sizeof(*all->items), compare_id) : NULL;
}

int64_t heartbeats_silence_ms(struct heartbeats *all, struct str id)
{
	pthread_mutex_lock(&all->lock);
	const struct heard *h = heartbeats_find(all, id);
	const int64_t age_ms = h ? (int64_t)elapsed_ms(h->broker_since_ms, all->looked_ms) : -1;
	pthread_mutex_unlock(&all->lock);
	return age_ms;
}

int64_t heartbeats_since_arrival_ms(struct heartbeats *all, struct str id)
{
	const uint64_t now_ms = clock_mono_ms();
	pthread_mutex_lock(&all->lock);
	const struct heard *h = heartbeats_find(all, id);
	const int64_t age_ms = h && h->last_arrival_ms ? (int64_t)elapsed_ms(h->last_arrival_ms, now_ms) : -1;
	pthread_mutex_unlock(&all->lock);
	return age_ms;
}

struct heard *heartbeats_edit(struct heartbeats *all, struct str id)
{
	const struct heard *h = heartbeats_find(all, id);
	return h ? &all->items[h - all->items] : NULL;
}

void heartbeats_note_arrival(struct heartbeats *all, struct str id, bool lease_valid)
{
	const uint64_t now_ms = clock_mono_ms();
	pthread_mutex_lock(&all->lock);
	struct heard *h = heartbeats_edit(all, id);
	if (h && h->broker.status != FSM_BROKER_STOPPED) {
		const uint64_t since_ms = h->lease.invalid_since_ms ? h->lease.invalid_since_ms : now_ms;
		if (lease_valid)
			h->lease = (struct heard_lease){ .known = true };
		else
			h->lease = (struct heard_lease){ true, since_ms, elapsed_ms(since_ms, now_ms) };
		h->arrived = true;
		h->arrived_ms = now_ms;
		h->last_arrival_ms = now_ms;
	}
	pthread_mutex_unlock(&all->lock);
}

void heartbeats_note_applied(struct heartbeats *all, struct lane *l)
{
	const size_t count = all->progress_count;
	const raft_index noted = count > 0 ? all->progress[count - 1].index : all->applied;
	if (l->lv.view.index > noted && count < HEARTBEATS_APPLIED_MAX)
		all->progress[all->progress_count++] = (struct applied_at){ l->lv.view.index, lane_now_ms(l) };
}

/* A tenth of the timeout, because pauses are measured only from one update to the next. */
uint64_t heartbeats_interval_ms(const struct lane_view *lv)
{
	const uint64_t tenth_ms = (uint64_t)lv->view.settings[FSM_SETTING_FAILOVER_AFTER_S] * 100;
	return tenth_ms < INTERVAL_MAX_MS ? tenth_ms : INTERVAL_MAX_MS;
}

void heartbeats_note_request(struct heartbeats *all, struct str id, enum svc_request_event event)
{
	const uint64_t now_ms = clock_mono_ms();
	pthread_mutex_lock(&all->lock);
	struct heard *h = heartbeats_edit(all, id);
	/* Overlapping requests that are each served at once must not look like one long wait. */
	if (h && (event == SVC_REQUEST_SERVED || h->requests.count == 0))
		h->requests.since_ms = now_ms;
	if (h && event == SVC_REQUEST_ARRIVED) {
		h->requests.count++;
		h->requests.arrived_ms = now_ms;
	}
	if (h && event != SVC_REQUEST_ARRIVED && h->requests.count > 0)
		h->requests.count--;
	if (h && event == SVC_REQUEST_POSTPONED)
		h->requests.refused_until_ms = now_ms + RETRY_MS;
	pthread_mutex_unlock(&all->lock);
}

struct heard_lease heartbeats_lease(struct heartbeats *all, const struct heard *h)
{
	pthread_mutex_lock(&all->lock);
	const struct heard_lease lease = h->lease;
	pthread_mutex_unlock(&all->lock);
	return lease;
}

void heartbeats_publish(struct heartbeats *all, struct lane_view *lv, bool of_brokers)
{
	const uint64_t failover_ms = (uint64_t)lv->view.settings[FSM_SETTING_FAILOVER_AFTER_S] * 1000;
	pthread_mutex_lock(&all->lock);
	struct view_silence *ages = arena_alloc(&lv->arena, (all->count + 1) * sizeof(*ages));
	for (size_t i = 0; i < all->count; i++) {
		const struct heard *h = &all->items[i];
		uint64_t age_ms = elapsed_ms(of_brokers ? h->broker_since_ms : h->since_ms, all->looked_ms);
		/* No policy should wait for, or choose, a broker that has stopped or already timed out. */
		if (of_brokers && h->broker.status != FSM_BROKER_ACTIVE && age_ms < failover_ms)
			age_ms = failover_ms;
		ages[i] = (struct view_silence){ arena_str(&lv->arena, str_of(h->id)), (double)age_ms / 1000.0 };
	}
	lv->view.silences = ages;
	lv->view.silence_count = all->count;
	pthread_mutex_unlock(&all->lock);
}

static bool read_record(struct lane_view *lv, struct str id, struct heard *out)
{
	struct str record;
	struct member m;
	if (fsm_get_member_record(lv->view.txn, id, &record) != 0 ||
	    record_read_json(&member_type, record, &lv->arena, &m, NULL, NULL) != 0)
		return false;
	out->heartbeat = m.last_heartbeat;
	out->alive = !str_is(m.status, "dead");
	return true;
}

/* Each heartbeat of a worker renews its lease, so its record would show nothing more. */
static bool read_member(struct lane_view *lv, const struct fsm_member *m, struct heard *out)
{
	*out = (struct heard){ .alive = m->alive, .is_worker = m->kind == FSM_KIND_WORKER };
	if (m->id.len > RAFT_NAME_MAX || fsm_get_broker(lv->view.txn, m->id, &out->broker) != 0)
		return false;
	memcpy(out->id, m->id.p, m->id.len);
	return out->is_worker || read_record(lv, m->id, out);
}

/* Merges the tables of brokers and workers. */
static struct heard *read_members(struct lane_view *lv, size_t *count)
{
	const struct fsm_members *brokers = lv->view.members, *workers = brokers->workers;
	struct heard *items = mem_alloc((brokers->count + workers->count + 1) * sizeof(*items));
	*count = 0;
	for (size_t b = 0, w = 0; b < brokers->count || w < workers->count;) {
		const bool is_worker = b == brokers->count ||
		                       (w < workers->count && str_cmp(workers->rows[w].id, brokers->rows[b].id) < 0);
		*count += read_member(lv, is_worker ? &workers->rows[w++] : &brokers->rows[b++], &items[*count]);
	}
	return items;
}

/* A heartbeat that renews no lease shows only in the timestamp, so further ones in the same second are invisible. If
 * the timeout is too short to absorb that, the member counts as heard for the whole second. */
static uint64_t stamp_grace_ms(const struct heard *h, const struct member_timing *timing)
{
	const bool only_stamped = !fsm_broker_is_known(&h->broker) || h->broker.beside;
	return only_stamped && timing->late_ms < STAMP_MS ? STAMP_MS : 0;
}

/* Keep the timers that nothing has restarted. Silence excludes `paused_ms`, and the deadlines for acting on the watch
 * exclude `excused_ms`. */
static void carry_over(struct heard *h, const struct heard *before, uint64_t paused_ms, uint64_t excused_ms)
{
	const bool renewed = h->broker.lease.from != before->broker.lease.from;
	if (h->heartbeat == before->heartbeat && h->alive <= before->alive && (!renewed || h->broker.beside))
		h->since_ms = before->since_ms + paused_ms;
	if (!h->broker.beside || SIM_FAULT("beside-uses-server-heartbeat"))
		h->broker_since_ms = h->since_ms;
	else if (!renewed)
		h->broker_since_ms = before->broker_since_ms + paused_ms;
	if (!renewed) {
		h->lease_since_ms = before->lease_since_ms;
		h->arrived_ms = before->arrived_ms;
	}
	if (h->broker.longer.from == before->broker.longer.from)
		h->longer_since_ms = before->longer_since_ms;
	if (h->broker.registration == before->broker.registration && h->broker.status == FSM_BROKER_ACTIVE)
		h->lease = before->lease;
	if (h->lease.invalid_since_ms)
		h->lease.invalid_since_ms += excused_ms;
	for (size_t i = 0; i < TIMER_COUNT; i++)
		h->timers[i] = (struct heard_timer){ before->timers[i].key, before->timers[i].since_ms + excused_ms };
	h->last_arrival_ms = before->last_arrival_ms;
	h->logged_failure = before->logged_failure;
	h->unconfirmed = before->unconfirmed;
	h->unconfirmed_newer = before->unconfirmed_newer;
	h->started = before->started;
	h->requests = before->requests;
	h->isolated_at = before->isolated_at;
	h->accusations_at = before->accusations_at;
}

/* A broker that waits for the response to its heartbeat sends no other, so it is heard for as long as it waits. */
static void count_arrival(struct heard *h, const struct heard *before, const struct lane_view *lv, uint64_t now_ms)
{
	if (!before->arrived && lv->view.index >= before->awaited)
		return;
	if (h->broker.lease.from == before->broker.lease.from)
		h->awaited = before->arrived ? lv->status.last_index : before->awaited;
	h->broker_since_ms += elapsed_ms(h->broker_since_ms, now_ms);
	if (!h->broker.beside)
		h->since_ms = h->broker_since_ms;
}

/* Returns the first time at which this server saw the entry applied, or else `otherwise_ms`. */
static uint64_t applied_at_ms(const struct heartbeats *all, raft_index index, uint64_t otherwise_ms)
{
	for (size_t i = 0; index > all->applied && i < all->progress_count; i++)
		if (all->progress[i].index >= index)
			return all->progress[i].at_ms;
	return otherwise_ms;
}

/* Starts a renewed broker's silence at the arrival of its heartbeat, instead of at this update. The time of the entry
 * counts instead if the heartbeat waited for long, or if the renewal was a registration or came through another
 * leader. */
static void backdate_silence(struct heard *h, const struct heard *before, const struct lane_view *lv)
{
	const bool was_prompt =
	    before->arrived_ms != 0 && elapsed_ms(before->arrived_ms, h->lease_since_ms) <= heartbeats_interval_ms(lv);
	const uint64_t heard_ms = was_prompt ? before->arrived_ms : h->lease_since_ms;
	if (heard_ms >= h->broker_since_ms)
		return;
	h->broker_since_ms = heard_ms;
	if (!h->broker.beside)
		h->since_ms = heard_ms;
}

/* Could veena have heard brokers since the last update? */
static bool was_listening(struct heartbeats *all, const struct lane_view *lv, uint64_t now_ms)
{
	if (lv->view.ages_from_records) /* The clock of a test cluster jumps, but its leader never stalls. */
		return true;
	if (now_ms - all->looked_ms > STALL_MS || (all->appended > all->applied && lv->view.index == all->applied))
		return false;
	if (lv->view.term && lv->view.term == all->term)
		return !atomic_load(&all->stalled);
	return lv->status.leader[0] && all->broker_heard_ms &&
	       all->looked_ms <= all->broker_heard_ms + all->timing.heartbeat_ms;
}

/* A request can outlive its sender. A live broker keeps sending heartbeats, or gives up and sends the request again. */
static bool has_waiting_request(const struct heartbeats *all, const struct heard *h, const struct lane_view *lv)
{
	const uint64_t failover_ms = (uint64_t)lv->view.settings[FSM_SETTING_FAILOVER_AFTER_S] * 1000;
	return h->requests.count > 0 && h->requests.since_ms <= all->looked_ms &&
	       (all->looked_ms < h->requests.arrived_ms + failover_ms ||
	        all->looked_ms < h->lease_since_ms + failover_ms);
}

static bool was_kept_waiting(const struct heartbeats *all, const struct heard *h, const struct lane_view *lv)
{
	return lv->view.index < h->awaited || has_waiting_request(all, h, lv) ||
	       h->requests.refused_until_ms > all->looked_ms;
}

/* Only the leader receives heartbeats, so what they say about a lease is timed only while this server leads. */
static void suspend_lease_timer(struct heard *h, uint64_t ms)
{
	h->awaited = 0; /* That entry may have been replaced. */
	h->lease.known = false;
	h->lease.invalid_since_ms += h->lease.invalid_since_ms ? ms : 0;
}

/* Times one entry after another, and returns how long the current one has taken. The error is at most one update
 * interval, since both ends are seen at the next update. */
static uint64_t time_commit(struct heartbeats *all, const struct lane_view *lv, bool led, uint64_t now_ms)
{
	const uint64_t taken_ms = all->applied < all->timed_index ? elapsed_ms(all->timed_since_ms, now_ms) : 0;
	if (!led || lv->view.index >= all->timed_index) {
		all->timed_index = lv->status.last_index;
		all->timed_since_ms = now_ms;
	}
	return taken_ms;
}

/* A broker cannot renew its lease while commits take longer than the timeout of its heartbeats. Pausing its timer is
 * not enough then, because the timer runs for a moment at each commit, and those moments add up. */
static void restart_lease_timer(struct heard *h, uint64_t now_ms)
{
	if (h->lease.invalid_since_ms)
		h->lease.invalid_since_ms += elapsed_ms(h->lease.invalid_since_ms, now_ms);
	h->lease.invalid_for_ms = 0;
}

/* The members of a test cluster send no requests. Its view states for how long each has been silent. */
static void copy_stated_silence(struct heard *h, const struct cluster_view *v, uint64_t now_ms)
{
	const uint64_t failover_ms = (uint64_t)v->settings[FSM_SETTING_FAILOVER_AFTER_S] * 1000;
	const double silent_s = cluster_view_watched_silence(v, str_of(h->id));
	uint64_t silent_ms = silent_s > 0 ? (uint64_t)(silent_s * 1000 + 0.5) : 0;
	if (!h->alive && fsm_broker_is_known(&h->broker) && silent_ms < failover_ms)
		silent_ms = failover_ms;
	h->since_ms = h->broker_since_ms = elapsed_ms(silent_ms, now_ms);
	h->lease_since_ms = h->longer_since_ms = h->alive ? h->since_ms : 0;
}

static bool is_new_heartbeat(const struct heard *h, const struct heard *before)
{
	return fsm_broker_is_known(&h->broker) && h->broker.lease.from != before->broker.lease.from;
}

void heartbeats_update(struct heartbeats *all, struct lane *l, uint64_t now_ms)
{
	struct lane_view *lv = &l->lv;
	const struct member_timing timing = view_timing(&lv->view);
	const uint64_t gap_ms = all->looked_ms ? now_ms - all->looked_ms : 0;
	/* Members learn of a shorter interval only with their next heartbeat, which comes at the old interval. */
	const uint64_t grace_ms =
	    all->looked_ms ? elapsed_ms(timing.legacy_heartbeat_ms, all->timing.legacy_heartbeat_ms) : 0;
	/* `now_ms` was read before the view was opened, so it may precede a heartbeat that the view shows. */
	const uint64_t seen_ms = now_ms + elapsed_ms(now_ms, lane_now_ms(l));
	size_t count;
	struct heard *items = read_members(lv, &count);
	const bool listened = was_listening(all, lv, now_ms), led = lv->view.term && lv->view.term == all->term;
	const bool is_late = led && atomic_load(&all->watches_late);
	const bool is_commit_slow = time_commit(all, lv, led, now_ms) >= timing.lease_ms / 3;
	pthread_mutex_lock(&all->lock);
	for (struct heard *h = items; h < items + count; h++) {
		const struct heard *before = heartbeats_find(all, str_of(h->id));
		h->since_ms = now_ms + stamp_grace_ms(h, &timing);
		h->broker_since_ms = now_ms;
		h->lease_since_ms = h->longer_since_ms = seen_ms;
		if (before) {
			const uint64_t paused_ms = listened && !was_kept_waiting(all, before, lv) ? 0 : gap_ms;
			const uint64_t excused_ms = is_late ? gap_ms : paused_ms;
			carry_over(h, before, paused_ms, excused_ms);
			count_arrival(h, before, lv, now_ms);
			if (!led)
				suspend_lease_timer(h, gap_ms - excused_ms);
			else if (is_commit_slow)
				restart_lease_timer(h, now_ms);
			if (is_new_heartbeat(h, before)) {
				all->broker_heard_ms = now_ms;
				h->lease_since_ms = applied_at_ms(all, h->broker.lease.from, seen_ms);
				if (paused_ms == 0) /* The pause may have come after the heartbeat. */
					backdate_silence(h, before, lv);
			}
		}
		h->since_ms += grace_ms;
		h->broker_since_ms += grace_ms;
		if (lv->view.ages_from_records)
			copy_stated_silence(h, &lv->view, now_ms);
	}
	all->timing = timing;
	all->applied = lv->view.index;
	all->progress_count = 0;
	all->appended = lv->status.last_index;
	all->term = lv->view.term;
	all->looked_ms = now_ms;
	all->listened_ms += listened ? gap_ms : 0;
	atomic_fetch_add(&all->paused_ms, listened && !is_late ? 0 : gap_ms);
	mem_free(all->items);
	all->items = items;
	all->count = count;
	pthread_mutex_unlock(&all->lock);
}
