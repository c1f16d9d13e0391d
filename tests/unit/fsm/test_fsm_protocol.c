/* Tries every event of fsm/protocol on every state of three replicas, and checks what tests/model/partition.pml assumes
 * of the controller. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/mem.h"
#include "fsm/protocol/elections.h"
#include "fsm/protocol/reports.h"
#include "tests/support/scaled.h"

#define N 3
#define FEATURES                                                                                                       \
	(BROKER_LEASE | BROKER_MIN_IN_SYNC | BROKER_FENCING | BROKER_LOG_ENDS | BROKER_PROTOCOL_3 |                    \
	 BROKER_EARLY_HANDOVER)

static const struct str ids[N + 1] = { { "a", 1 }, { "b", 1 }, { "c", 1 }, { "d", 1 } }; /* d is not a replica. */

/* One bit for each of `ids`. */
struct sets {
	unsigned replicas, in_sync, eligible, complete, leader;
};

static struct trial {
	struct place before;
	struct partition_facts facts;
	struct partition_event event;
	struct partition_change change;
	struct sets was, now;
	unsigned subject;
} t;
static size_t accepted[EVENT_COUNT];

#define EXPECT(condition)                                                                                              \
	do {                                                                                                           \
		if (!(condition))                                                                                      \
			fail_msg("%s: event %d on %x; replicas %x -> %x, in sync %x -> %x, eligible %x -> %x, leader " \
			         "%x -> %x",                                                                           \
			         #condition, t.event.kind, t.subject, t.was.replicas, t.now.replicas, t.was.in_sync,   \
			         t.now.in_sync, t.was.eligible, t.now.eligible, t.was.leader, t.now.leader);           \
	} while (0)

static unsigned bit_of(struct str id)
{
	return id.len ? 1u << (id.p[0] - 'a') : 0;
}

static struct sets sets_of(const struct place *p)
{
	struct sets s = { .leader = bit_of(p->owner) };
	for (const struct fsm_replica *r = p->set.items; r < p->set.items + p->set.count; r++) {
		s.replicas |= bit_of(r->id);
		s.in_sync |= r->in_sync ? bit_of(r->id) : 0;
		s.eligible |= r->eligible ? bit_of(r->id) : 0;
	}
	s.complete = s.in_sync | s.eligible;
	return s;
}

static const struct broker_facts *facts_of(unsigned bit)
{
	return &t.facts.brokers[__builtin_ctz(bit)];
}

static bool is(enum partition_event_kind kind)
{
	return t.event.kind == kind;
}

static bool reports_loss(void)
{
	return is(EVENT_RESTARTED) || is(EVENT_EMPTIED) || is(EVENT_DISK_LOST) || is(EVENT_LOST) ||
	       (is(EVENT_RESIGN) && t.event.data_lost) ||
	       (is(EVENT_REPORT) && !t.event.in_sync && t.event.incomplete && t.subject != t.was.leader);
}

static bool is_unclean(void)
{
	return is(EVENT_ELECT) && t.subject && !(t.subject & t.was.complete);
}

static void check_shape(const struct place *now)
{
	EXPECT(!(t.now.in_sync & t.now.eligible));
	EXPECT(__builtin_popcount(t.now.replicas) == (int)now->set.count);
	EXPECT(!t.now.leader || (t.now.leader == bit_of(now->set.items[0].id) && (t.now.leader & t.now.in_sync)));
	for (const struct fsm_replica *r = now->set.items; r < now->set.items + now->set.count; r++) {
		EXPECT(!r->coming || !fsm_replica_is_complete(r));
		EXPECT(!r->replaces.len || (bit_of(r->replaces) & t.now.replicas));
	}
}

/* A replica is complete only if it holds every committed record. */
static void check_complete(void)
{
	const unsigned gained = t.now.complete & ~t.was.complete;
	const bool is_admitted = is(EVENT_REPORT) && t.event.in_sync;
	EXPECT(!gained || (gained == t.subject && (is_admitted || is_unclean())));
	EXPECT(!is_unclean() || (t.event.unclean && t.now.complete == t.subject));
	EXPECT(!reports_loss() || !(t.now.complete & t.subject));
	/* The leader does not wait for an eligible replica, which must therefore not count as in sync again unasked. */
	EXPECT(!t.now.leader || !(t.now.in_sync & ~t.was.in_sync & ~t.subject));
	/* A leader that had stopped for an eligible replica resumes only after a report that ends eligibility. */
	const bool may_commit = __builtin_popcount(t.now.in_sync) >= t.facts.min_in_sync;
	EXPECT(!is(EVENT_REPORT) || !may_commit || !t.now.eligible);
}

/* No event but a loss leaves a partition without a complete replica. */
static void check_survivors(void)
{
	const unsigned removed = t.was.replicas & ~t.now.replicas;
	EXPECT(t.now.complete || !(t.was.complete & ~(reports_loss() ? t.subject : 0)));
	EXPECT(!removed || t.now.complete || is(EVENT_LOST) || is(EVENT_DISK_LOST));
	if (!is(EVENT_REMOVE) && !(is(EVENT_CANCEL) && removed))
		return;
	unsigned trusted = 0;
	for (size_t i = 0; i < N; i++)
		trusted |= t.facts.brokers[i].in_doubt ? 0 : 1u << i;
	EXPECT(t.now.complete & trusted);
}

/* An epoch has one leader, and a leader under a lease is replaced only if it or its followers will stop its writes. */
static void check_leader(const struct place *now)
{
	const bool is_new = t.now.leader && t.now.leader != t.was.leader;
	EXPECT(now->set.epoch >= t.before.set.epoch);
	EXPECT(!is_new || (is(EVENT_ELECT) && now->set.epoch > t.before.set.epoch));
	EXPECT(!is_new || facts_of(t.now.leader)->status == FSM_BROKER_ACTIVE);
	EXPECT(!(is(EVENT_RETURNED) && t.subject == t.was.leader) || now->set.epoch > t.before.set.epoch);
	EXPECT(!(is(EVENT_RESIGN) && t.event.data_lost) || now->set.epoch > t.before.set.epoch);
	EXPECT(!is(EVENT_ADD) || (now->set.epoch > t.before.set.epoch) == !t.was.leader);
	if (!is(EVENT_ELECT))
		return;
	EXPECT(!t.was.leader || !facts_of(t.was.leader)->leased || t.event.handover || t.event.early);
	EXPECT(!t.event.early ||
	       ((t.subject & t.was.in_sync) && facts_of(t.was.leader)->unresponsive && !t.facts.unclean));
	EXPECT(!is_unclean() || !t.facts.deposed.len);
}

static void try_event(struct partition_event e)
{
	t.event = e;
	t.subject = bit_of(e.replica);
	if (partition_apply(&t.before, &t.facts, &e, &t.change) != 0)
		return;
	const struct place *now = &t.change.now;
	accepted[e.kind]++;
	t.now = sets_of(t.change.is_stored ? now : &t.before);
	check_shape(t.change.is_stored ? now : &t.before);
	check_complete();
	check_survivors();
	check_leader(t.change.is_stored ? now : &t.before);
	/* The new version voids the reports and elections that were planned before. */
	EXPECT(t.change.is_stored || !(t.subject & t.was.replicas) || !(reports_loss() || is(EVENT_REPORT)));
}

/* Whichever brokers are set aside, min_in_sync working replicas stay in sync, and at least two. A measure's floor of
 * one counts only if the replica that would be left alone may lead alone. */
static void try_setting_aside(unsigned aside, unsigned floor_of_one, uint32_t features)
{
	unsigned working = 0;
	for (size_t i = 0; i < N; i++) {
		struct broker_facts *b = &t.facts.brokers[i];
		b->set_aside = aside & 1u << i;
		b->floor = floor_of_one & 1u << i ? 1 : 2;
		b->features = FEATURES | features;
		working |= b->status == FSM_BROKER_ACTIVE && !b->cannot_follow ? 1u << i : 0;
	}
	try_event((struct partition_event){ .kind = EVENT_SET_ASIDE });
	const int others = __builtin_popcount(t.was.in_sync & working & ~aside);
	unsigned leaves = 0;
	if (t.was.leader && others >= t.facts.min_in_sync)
		leaves = others >= 2 ? aside : features == BROKER_PROTOCOL_6 ? aside & floor_of_one : 0;
	EXPECT(t.now.in_sync == (t.was.in_sync & (~leaves | t.was.leader)));
	EXPECT(t.now.complete == t.was.complete);
}

static void try_all_events(void)
{
	static const enum partition_event_kind plain[] = { EVENT_STOPPED,   EVENT_RETURNED, EVENT_RESTARTED,
		                                           EVENT_DISK_LOST, EVENT_EMPTIED,  EVENT_LOST,
		                                           EVENT_REMOVE,    EVENT_CANCEL };
	const struct str none = STR_LIT("");
	try_event((struct partition_event){ .kind = EVENT_EVICT });
	for (unsigned aside = 0; aside < 1u << N; aside++) {
		try_setting_aside(aside, aside, BROKER_PROTOCOL_6 | BROKER_QUORUM_ACKS);
		try_setting_aside(aside, aside, BROKER_PROTOCOL_6);
		try_setting_aside(aside, aside & 2, BROKER_PROTOCOL_6);
		try_setting_aside(aside, aside, 0);
	}
	for (size_t i = 0; i <= N; i++) {
		const struct str id = ids[i];
		for (size_t k = 0; k < ARRAY_LEN(plain); k++)
			try_event((struct partition_event){ .kind = plain[k], .replica = id });
		for (unsigned flags = 0; flags < 8; flags++) {
			const bool x = flags & 1, y = flags & 2, z = flags & 4;
			try_event((struct partition_event){ .kind = EVENT_ELECT,
			                                    .replica = i < N ? id : none,
			                                    .unclean = x,
			                                    .handover = y,
			                                    .early = z });
			try_event((struct partition_event){
			    .kind = EVENT_REPORT, .replica = id, .in_sync = x, .incomplete = y, .add = z });
		}
		try_event((struct partition_event){ .kind = EVENT_RESIGN, .replica = id });
		try_event((struct partition_event){ .kind = EVENT_RESIGN, .replica = id, .data_lost = true });
		try_event((struct partition_event){ .kind = EVENT_ADD, .replica = ids[N], .other = i < N ? id : none });
	}
}

/* Takes the next digit of a mixed-radix number. */
static unsigned take(unsigned *number, unsigned radix)
{
	const unsigned digit = *number % radix;
	*number /= radix;
	return digit;
}

/* Returns false for a state that cannot be stored. */
static bool build_partition(unsigned number)
{
	t.before =
	    (struct place){ .owner = take(&number, 2) ? ids[0] : STR_LIT(""), .set = { .epoch = 5, .count = N } };
	for (size_t i = 0; i < N; i++) {
		const unsigned state = take(&number, 4);
		t.before.set.items[i] = (struct fsm_replica){ .id = ids[i],
			                                      .in_sync = state == FSM_REPLICA_IN_SYNC,
			                                      .eligible = state == FSM_REPLICA_ELIGIBLE,
			                                      .coming = state == FSM_REPLICA_COMING };
	}
	const unsigned replaced = take(&number, N);
	t.before.set.items[N - 1].replaces = replaced < N - 1 ? ids[replaced] : STR_LIT("");
	t.was = sets_of(&t.before);
	return !t.was.leader || (t.was.in_sync & t.was.leader);
}
#define PARTITIONS (2 * 4 * 4 * 4 * N)

/* Each broker is active, faulty, silent or stopped. The leader's lease and the topic's settings vary too. */
static void build_facts(unsigned number)
{
	static const enum fsm_broker_status statuses[] = { FSM_BROKER_ACTIVE, FSM_BROKER_ACTIVE, FSM_BROKER_SILENT,
		                                           FSM_BROKER_STOPPED };
	t.facts = (struct partition_facts){ .format = FSM_FORMAT_NEWEST, .replicas = N - 1 };
	for (size_t i = 0; i < N; i++) {
		const unsigned state = take(&number, 4);
		t.facts.brokers[i] = (struct broker_facts){ .status = statuses[state],
			                                    .features = FEATURES,
			                                    .leased = state < 2,
			                                    .unresponsive = state == 1,
			                                    .cannot_follow = state == 1,
			                                    .in_doubt = state == 1 };
	}
	t.facts.min_in_sync = 1 + take(&number, N);
	const unsigned rare = take(&number, 3);
	t.facts.unclean = rare == 1;
	t.facts.deposed = rare == 2 ? ids[N] : STR_LIT("");
	t.facts.brokers[0].leased |= rare == 1;
}
#define FACTS (4 * 4 * 4 * N * 3)

static void test_every_event_keeps_the_invariants(void **state)
{
	(void)state;
	const unsigned stride = is_short_scale() ? 7 : 1;
	for (unsigned p = 0; p < PARTITIONS; p++) {
		for (unsigned f = p % stride; f < FACTS && build_partition(p); f += stride) {
			build_facts(f);
			try_all_events();
		}
	}
	for (enum partition_event_kind kind = 0; kind <= EVENT_SET_ASIDE; kind++)
		assert_true(accepted[kind] > 0 || (kind >= EVENT_PLACE && kind <= EVENT_COMPLETE));
}

/* Storing the partition gives the move a new id, so the completion from before the restart is refused. */
static void test_restart_of_any_source_renews_its_move(void **state)
{
	const struct partition_event restart = { .kind = EVENT_RESTARTED, .replica = ids[0] };
	(void)state;
	t.before = (struct place){ .owner = ids[0], .target = ids[1] };
	for (t.facts.format = FSM_FORMAT_3; t.facts.format <= FSM_FORMAT_NEWEST; t.facts.format++) {
		t.facts.brokers[0] = (struct broker_facts){ .status = FSM_BROKER_ACTIVE, .features = BROKER_LEASE };
		assert_int_equal(partition_apply(&t.before, &t.facts, &restart, &t.change), 0);
		assert_int_equal(t.change.is_stored, t.facts.format > FSM_FORMAT_3);
	}
}

/* Each replica has one of nine log ends, or has not reported. */
static void test_only_the_best_log_is_elected(void **state)
{
	static const struct fsm_members members;
	(void)state;
	for (unsigned number = 0; number < 10 * 10 * 10 * (1 << N); number++) {
		struct fsm_replicas set = { .epoch = 5, .count = N };
		unsigned rest = number, ranks[N], highest = 0;
		const uint32_t live = take(&rest, 1 << N);
		bool all_reported = true;
		for (size_t i = 0; i < N; i++) {
			ranks[i] = take(&rest, 10);
			highest = ranks[i] > highest ? ranks[i] : highest;
			all_reported &= ranks[i] < 9;
			set.items[i] =
			    (struct fsm_replica){ .id = ids[i],
				                  .leo = { .value = 1 + ranks[i] % 3, .set = true },
				                  .last_epoch = { .value = 1 + ranks[i] / 3, .set = ranks[i] < 9 } };
		}
		fsm_choose_best_replicas(&members, &set, live, FSM_WAIT_FOR_ALL);
		for (size_t i = 0; i < N; i++)
			assert_int_equal(set.items[i].best, all_reported && ranks[i] == highest && (live >> i & 1));
	}
}

static void test_lag_is_time(void **state)
{
	struct fsm_replica_progress c = { .in_sync = true,
		                          .alive = true,
		                          .leo = 10,
		                          .leader_leo = 1000000,
		                          .high_watermark = 10,
		                          .lag = UINT64_MAX,
		                          .stall_ms = 15000,
		                          .grace_ms = 10000 };
	(void)state;
	c.history.lag_ms = 15000;
	assert_true(fsm_replica_is_in_sync(&c)); /* a burst */
	c.history.lag_ms++;
	assert_false(fsm_replica_is_in_sync(&c));
	c.is_needed = true;
	assert_true(fsm_replica_is_in_sync(&c));
	c.history.stalled_ms = 15001;
	assert_false(fsm_replica_is_in_sync(&c));
	c.in_sync = false;
	c.history.stalled_ms = 0;
	assert_false(fsm_replica_is_in_sync(&c));
	c.history.lag_ms = 0;
	assert_true(fsm_replica_is_in_sync(&c));
	c.leo--;
	assert_false(fsm_replica_is_in_sync(&c)); /* Joining needs the high watermark. */
}

static void check_report_decision(const struct fsm_report_facts *f)
{
	const struct fsm_report_decision d = fsm_report_decide(f);
	const struct fsm_replica *r = fsm_replicas_find(f->set, f->report->replica);
	const bool was_in_sync = r && r->in_sync, removal = fsm_report_asks_removal(f->report);
	const struct place p = { .owner = f->leader, .set = *f->set };
	const struct partition_facts facts = { .format = FSM_FORMAT_NEWEST,
		                               .min_in_sync = f->min_in_sync,
		                               .brokers = { { .features = FEATURES } } };
	const struct partition_event e = { .kind = EVENT_REPORT,
		                           .replica = f->report->replica,
		                           .in_sync = d.in_sync,
		                           .incomplete = d.incomplete,
		                           .add = d.add };
	struct partition_change change;
	assert_int_equal(partition_apply(&p, &facts, &e, &change), 0);
	const bool has_effect = !replicas_equal(&p.set, &change.now.set);
	const bool needs_version = removal || (f->is_first && f->first_needs_version);
	const bool may_defer = was_in_sync && !d.in_sync && f->is_silent && !f->may_evict_silent &&
	                       !fsm_report_ends_eligibility(f->set, f->min_in_sync, FEATURES);
	if (needs_version || !may_defer)
		assert_int_equal(d.proposes, has_effect || needs_version);
	if (d.in_sync && !was_in_sync)
		assert_true(f->progress.alive && f->progress.leo >= f->progress.high_watermark && !removal);
	assert_true(d.proposes || !d.changes);
}

static void test_a_report_is_proposed_if_it_has_an_effect(void **state)
{
	(void)state;
	for (unsigned n = 0; n < 1u << 17; n++) {
		const struct fsm_replicas set = { .epoch = 1,
			                          .count = N,
			                          .items = { fsm_replica_of(ids[0], FSM_REPLICA_IN_SYNC),
			                                     fsm_replica_of(ids[1], n & 3),
			                                     fsm_replica_of(ids[2], n >> 2 & 3) } };
		const struct replica_report report = { .replica = ids[n >> 4 & 3], .in_sync = { .set = n >> 6 & 1 } };
		check_report_decision(&(struct fsm_report_facts){
		    .report = &report,
		    .set = &set,
		    .leader = ids[0],
		    .leader_features = FEATURES,
		    .min_in_sync = 1 + (n >> 7 & 1),
		    .progress = { .alive = n >> 8 & 1,
		                  .leo = n >> 9 & 3,
		                  .leader_leo = 3,
		                  .high_watermark = 1,
		                  .lag = 1,
		                  .history = { .watermark_exact = n >> 11 & 1 } },
		    .is_set_aside = n >> 12 & 1,
		    .is_silent = n >> 13 & 1,
		    .may_evict_silent = n >> 14 & 1,
		    .is_first = n >> 15 & 1,
		    .first_needs_version = n >> 16 & 1,
		});
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_every_event_keeps_the_invariants),
		cmocka_unit_test(test_restart_of_any_source_renews_its_move),
		cmocka_unit_test(test_only_the_best_log_is_elected),
		cmocka_unit_test(test_lag_is_time),
		cmocka_unit_test(test_a_report_is_proposed_if_it_has_an_effect),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
