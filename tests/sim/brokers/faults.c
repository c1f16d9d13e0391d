/* Inject faults into the fleet. Each seed enables a few kinds, because all kinds together would mask one another. */
#include "fleet.h"

static uint64_t enabled; /* One bit for each element of `kinds`. */
static uint64_t interval_us, admission_one_in;
static int favourite; /* Most faults hit the replicas of this partition. */

struct broker *fault_choose_broker(broker_set among)
{
	for (;;) {
		const int i = (int)world_draw((uint64_t)fleet.count);
		if (!among || set_has(among, i))
			return &fleet.brokers[i];
	}
}

/* Either well within the timeouts, or around and beyond them. */
static uint64_t draw_duration_us(void)
{
	return world_draw(one_in(3) ? 300 * MS : 5 * SECOND);
}

void fault_begin_outage(struct broker *b, enum outage outage, uint64_t us)
{
	static const char *const names[OUTAGE_COUNT] = {
		"down", "paused", "cut from the servers", "cut from its peers", "without its watch", "unable to append"
	};
	world_trace("%s is %s for %" PRIu64 " ms", b->name, names[outage], us / MS);
	b->until_us[outage] = w.now_us + us;
}

void fault_crash(struct broker *b, uint64_t down_us)
{
	broker_exit(b);
	fault_begin_outage(b, DOWN, down_us);
	for (int p = 0; p < PARTITIONS; p++) {
		const struct stored_partition *s = &b->disk.partitions[p];
		if (s->synced == s->log.end)
			continue;
		checks_on_data_loss(b, p);
		storage_truncate(b, p, s->synced + (uint32_t)world_draw(s->log.end - s->synced));
	}
}

static void crash(struct broker *b, int p)
{
	(void)p;
	fault_crash(b, one_in(2) ? 0 : draw_duration_us());
}

static void crash_replicas(struct broker *b, int p)
{
	const broker_set victims = fleet.metadata->partitions[p].replicas;
	for (int i = 0; i < fleet.count; i++) {
		if (i == b->number)
			storage_sync(b);
		if (set_has(victims, i))
			crash(&fleet.brokers[i], p);
	}
}

static void replace_disk(struct broker *b, int p)
{
	(void)p;
	storage_replace_disk(b);
	fault_begin_outage(b, DOWN, draw_duration_us());
}

static void shut_down(struct broker *b, int p)
{
	(void)p;
	broker_stop(b);
	fault_begin_outage(b, DOWN, draw_duration_us());
}

static void upgrade(struct broker *b, int p)
{
	(void)p;
	broker_exit(b);
	b->legacy = false;
}

static void disturb(struct broker *b, int p)
{
	(void)p;
	const enum outage outage = (enum outage)(PAUSED + world_draw(OUTAGE_COUNT - PAUSED));
	fault_begin_outage(b, outage, draw_duration_us());
}

/* The broker's watch recovers later than its heartbeats. */
static void isolate(struct broker *b, int p)
{
	const uint64_t us = draw_duration_us();
	(void)p;
	fault_begin_outage(b, CUT_FROM_SERVERS, us);
	fault_begin_outage(b, CUT_FROM_PEERS, one_in(2) ? us : 0);
	fault_begin_outage(b, WATCH_STALLED, us + world_draw(SECOND));
}

static void hit_lone_leader(uint64_t p, uint64_t tries, void *arg)
{
	const struct assignment_state *a = &fleet.metadata->partitions[p];
	if (w.healing || tries == 0 || a->leader == NOBODY)
		return;
	if (set_size(a->in_sync) > 1)
		world_at(300 * MS, hit_lone_leader, p, tries - 1, arg);
	else
		(one_in(2) ? crash : isolate)(&fleet.brokers[a->leader], (int)p);
}

/* Shrink the in-sync set to the leader, and then hit the leader. */
static void lose_last_replica(struct broker *b, int p)
{
	const struct assignment_state *a = &fleet.metadata->partitions[p];
	const enum outage outage = one_in(2) ? PAUSED : CUT_FROM_PEERS;
	(void)b;
	for (int i = 0; i < fleet.count; i++)
		if (i != a->leader && set_has(a->replicas, i))
			fault_begin_outage(&fleet.brokers[i], outage, 2 * SECOND + world_draw(3 * SECOND));
	world_at(0, hit_lone_leader, (uint64_t)p, 12, NULL);
}

/* The broker misses the change, and so keeps the lease of the old settings. */
static void isolate_and_change_settings(struct broker *b, int p)
{
	isolate(b, p);
	operator_change_settings(b, p);
}

static void retry_lost(uint64_t p, uint64_t tries, void *broker)
{
	if (w.healing || tries == 0)
		return;
	operator_declare_lost(broker, (int)p);
	world_at(400 * MS, retry_lost, p, tries - 1, broker);
}

static void isolate_and_declare_lost(struct broker *b, int p)
{
	isolate_and_change_settings(b, p);
	world_at(SECOND, retry_lost, (uint64_t)p, 8, b);
}

static void resign(struct broker *b, int p)
{
	const struct assignment_state *a = broker_assignment(b, p);
	struct served_partition *s = &b->process.partitions[p];
	if (b->legacy || !a || !a->replicas || !b->disk.partitions[p].topic_id[0])
		return;
	s->resigning = one_in(2) ? RESIGN_DATA_LOST : RESIGN_KEEPING_DATA;
	s->resigned_epoch = a->epoch;
	if (s->resigning == RESIGN_DATA_LOST) {
		checks_on_data_loss(b, p);
		storage_truncate(b, p, 0);
	}
}

static fault_fn *const kinds[] = {
	crash,
	crash,
	crash_replicas,
	replace_disk,
	shut_down,
	upgrade,
	disturb,
	disturb,
	isolate,
	lose_last_replica,
	lose_last_replica,
	isolate_and_change_settings,
	isolate_and_declare_lost,
	resign,
	operator_change_settings,
	operator_alter_topic,
	operator_move,
	operator_remove_replica,
	operator_set_leader,
	operator_force_leader,
	operator_drain,
};

static void inject(uint64_t x, uint64_t y, void *arg)
{
	const int p = one_in(3) ? (int)world_draw(PARTITIONS) : favourite;
	const struct assignment_state *a = &fleet.metadata->partitions[p];
	uint64_t kind;
	if (w.healing)
		return;
	world_at(world_draw(2 * interval_us), inject, x, y, arg);
	do
		kind = world_draw(ARRAY_LEN(kinds));
	while (!(enabled >> kind & 1));
	kinds[kind](fault_choose_broker(one_in(3) ? set_of(a->leader) : assigned_brokers(a)), p);
}

/* Races between an admission and the follower's failure are too short for random timing to find. */
void faults_on_admission(int follower)
{
	struct broker *b = &fleet.brokers[follower];
	if (w.healing || !one_in(admission_one_in))
		return;
	if (one_in(2))
		fault_crash(b, 0);
	fault_begin_outage(b, CUT_FROM_PEERS, world_draw(2 * SECOND));
}

void faults_start(void)
{
	for (uint64_t n = 2 + world_draw(7); n > 0; n--)
		enabled |= UINT64_C(1) << world_draw(ARRAY_LEN(kinds));
	interval_us = 300 * MS + world_draw(1200 * MS);
	admission_one_in = one_in(3) ? 3 : 0;
	favourite = (int)world_draw(PARTITIONS - 1);
	world_at(world_draw(SECOND), inject, 0, 0, NULL);
}
