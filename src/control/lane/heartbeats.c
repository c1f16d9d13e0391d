/* Track the age of each member's last heartbeat and lease. */
#include "control/lane/heartbeats.h"

#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/fault.h"
#include "base/mem.h"
#include "control/view/view_replicas.h"

#define STALL_MS 3000 /* A longer gap between two updates does not count as the members' silence. */
#define STAMP_MS 1000 /* The resolution of the timestamp in a member's record. */

static uint64_t elapsed_ms(uint64_t since_ms, uint64_t now_ms)
{
	return now_ms > since_ms ? now_ms - since_ms : 0;
}

static void replace(struct heartbeats *all, struct heard *items, size_t count, uint64_t now_ms)
{
	mem_free(all->items);
	all->items = items;
	all->count = count;
	all->looked_ms = now_ms;
}

void heartbeats_reset(struct heartbeats *all)
{
	pthread_mutex_lock(&all->lock);
	replace(all, NULL, 0, 0);
	pthread_mutex_unlock(&all->lock);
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

struct heard *heartbeats_edit(struct heartbeats *all, struct str id)
{
	const struct heard *h = heartbeats_find(all, id);
	return h ? &all->items[h - all->items] : NULL;
}

void heartbeats_note_arrival(struct heartbeats *all, struct str id, bool lease_valid)
{
	const uint64_t now_ms = lease_valid ? 0 : clock_mono_ms();
	pthread_mutex_lock(&all->lock);
	struct heard *h = heartbeats_edit(all, id);
	if (h && h->broker.status != FSM_BROKER_STOPPED) {
		const uint64_t since_ms = now_ms && h->lease.invalid_since_ms ? h->lease.invalid_since_ms : now_ms;
		h->lease = (struct heard_lease){ true, since_ms, elapsed_ms(since_ms, now_ms) };
		h->arrived = true;
	}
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

static bool read_member(struct lane_view *lv, struct str id, struct heard *out)
{
	struct str record;
	struct member m;
	if (id.len > RAFT_NAME_MAX || fsm_get_member_record(lv->view.txn, id, &record) != 0 ||
	    record_read_json(&member_type, record, &lv->arena, &m, NULL, NULL) != 0 ||
	    fsm_get_broker(lv->view.txn, id, &out->broker) != 0)
		return false;
	memcpy(out->id, id.p, id.len);
	out->heartbeat = m.last_heartbeat;
	return true;
}

/* A heartbeat that renews no lease shows only in the timestamp, so further ones in the same second are invisible. If
 * the timeout is too short to absorb that, the member counts as heard for the whole second. */
static uint64_t stamp_grace_ms(const struct heard *h, const struct member_timing *timing)
{
	const bool only_stamped = !fsm_broker_is_known(&h->broker) || h->broker.beside;
	return only_stamped && timing->late_ms < STAMP_MS ? STAMP_MS : 0;
}

/* Keep the timers that nothing has restarted. */
static void carry_over(struct heard *h, const struct heard *before, uint64_t stalled_ms)
{
	const bool renewed = h->broker.lease.from != before->broker.lease.from;
	if (h->heartbeat == before->heartbeat && (!renewed || h->broker.beside))
		h->since_ms = before->since_ms + stalled_ms;
	if (!h->broker.beside || SIM_FAULT("beside-uses-server-heartbeat"))
		h->broker_since_ms = h->since_ms;
	else if (!renewed)
		h->broker_since_ms = before->broker_since_ms + stalled_ms;
	if (!renewed)
		h->lease_since_ms = before->lease_since_ms;
	if (h->broker.longer.from == before->broker.longer.from)
		h->longer_since_ms = before->longer_since_ms;
	if (h->broker.registration == before->broker.registration && h->broker.status == FSM_BROKER_ACTIVE)
		h->lease = before->lease;
	if (h->lease.invalid_since_ms)
		h->lease.invalid_since_ms += stalled_ms;
	for (size_t i = 0; i < TIMER_COUNT; i++)
		h->timers[i] = (struct heard_timer){ before->timers[i].key, before->timers[i].since_ms + stalled_ms };
	h->unconfirmed = before->unconfirmed;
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

/* Since the last update, was this lane not running, an HTTP thread stuck, or the log unable to advance? */
static bool was_stalled(struct heartbeats *all, const struct lane_view *lv, uint64_t gap_ms)
{
	return gap_ms > STALL_MS || atomic_load(&all->stalled) ||
	       (all->appended > all->applied && lv->view.index == all->applied);
}

void heartbeats_update(struct heartbeats *all, struct lane_view *lv, uint64_t now_ms)
{
	const struct fsm_members *members = lv->view.members;
	const struct member_timing timing = view_timing(&lv->view);
	const uint64_t gap_ms = all->looked_ms ? now_ms - all->looked_ms : 0;
	/* Members learn of a shorter interval only with their next heartbeat, which comes at the old interval. */
	const uint64_t grace_ms =
	    all->looked_ms ? elapsed_ms(timing.legacy_heartbeat_ms, all->timing.legacy_heartbeat_ms) : 0;
	/* `now_ms` was read before the view was opened, so it may precede a heartbeat that the view shows. */
	const uint64_t seen_ms = now_ms + elapsed_ms(now_ms, clock_mono_ms());
	struct heard *items = mem_zalloc((members->count + 1) * sizeof(*items));
	size_t count = 0;
	for (size_t i = 0; i < members->count; i++)
		count += read_member(lv, members->rows[i].id, &items[count]);
	const uint64_t stalled_ms = was_stalled(all, lv, gap_ms) ? gap_ms : 0;
	pthread_mutex_lock(&all->lock);
	for (struct heard *h = items; h < items + count; h++) {
		const struct heard *before = heartbeats_find(all, str_of(h->id));
		h->since_ms = now_ms + stamp_grace_ms(h, &timing);
		h->broker_since_ms = now_ms;
		h->lease_since_ms = h->longer_since_ms = seen_ms;
		if (before) {
			carry_over(h, before, stalled_ms);
			count_arrival(h, before, lv, now_ms);
		}
		h->since_ms += grace_ms;
		h->broker_since_ms += grace_ms;
	}
	all->timing = timing;
	all->applied = lv->view.index;
	all->appended = lv->status.last_index;
	replace(all, items, count, now_ms);
	pthread_mutex_unlock(&all->lock);
}
