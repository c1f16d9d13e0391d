/* Record in the log that a broker's lease has run out, or that it has gone silent. Elections depend on those entries
 * instead of on a clock, so they are ordered against heartbeats. */
#include "base/log.h"
#include "control/controllers/controllers.h"
#include "control/view/view_replicas.h"

#define DRIFT_DIVISOR 100      /* A broker's clock may run 1% slower than ours. */
#define ENTRY_BYTES (1u << 20) /* Further timeouts wait for the next turn. */
#define ENTRY_REPLICAS 1000    /* The same for in-sync changes, so that heartbeats are applied in between. */

static raft_index expired_from(const struct fsm_lease *lease, uint64_t since_ms, uint64_t now_ms)
{
	return lease->ms && now_ms >= since_ms + lease->ms + lease->ms / DRIFT_DIVISOR ? lease->from : 0;
}

/* When many brokers are cut off at once, they time out one after another. Evicting each from the in-sync sets of the
 * next would leave a single replica that may lead, although no write was acknowledged meanwhile. */
static struct str_list find_late_members(struct lane_view *lv)
{
	const struct fsm_members *members = lv->view.members;
	struct str *ids = arena_alloc(&lv->arena, (members->count + 1) * sizeof(*ids));
	size_t count = 0;
	for (size_t i = 0; i < members->count; i++)
		if (!view_member_is_responsive(&lv->view, members->rows[i].id))
			ids[count++] = members->rows[i].id;
	return (struct str_list){ ids, count };
}

void leases_expire(struct passes *p, uint64_t now_ms)
{
	struct lane_view *lv = &p->lane.lv;
	const uint64_t silent_ms = (uint64_t)lv->view.settings[FSM_SETTING_FAILOVER_AFTER_S] * 1000;
	struct str_list late = { 0 };
	struct entry_builder b;
	entry_builder_init(&b);
	size_t i = 0, replicas = 0;
	for (; i < p->heartbeats->count && entry_builder_size(&b) < ENTRY_BYTES && replicas < ENTRY_REPLICAS; i++) {
		const struct heard *h = &p->heartbeats->items[i];
		struct cmd_broker_timeout c = {
			.id = str_of(h->id),
			.lease_from = expired_from(&h->broker.lease, h->lease_since_ms, now_ms),
			.longer_lease_from = expired_from(&h->broker.longer, h->longer_since_ms, now_ms),
		};
		if (fsm_broker_is_known(&h->broker) && h->broker.status == FSM_BROKER_ACTIVE &&
		    now_ms >= h->broker_since_ms + silent_ms && !lane_is_paused(&p->lane, POLICY_FAILOVER)) {
			struct fsm_member_extra x;
			if (fsm_get_member_extra(lv->view.txn, c.id, &x) == 0)
				replicas += x.counts.follows;
			if (!late.items)
				late = find_late_members(lv);
			c.silent_from = h->broker.lease.from;
			c.late_leaders = late;
			log_warn("broker.silent", "member=%s", h->id);
		}
		if (c.lease_from || c.longer_lease_from || c.silent_from)
			entry_builder_add(&b, CMD_BROKER_TIMEOUT, &c);
	}
	p->timeouts_due = i < p->heartbeats->count;
	if (b.count > 0)
		(void)pass_propose_as(p, "core:leases", PASS_LEASES, &b, 0); /* The next turn retries. */
	else
		entry_builder_fini(&b);
}
