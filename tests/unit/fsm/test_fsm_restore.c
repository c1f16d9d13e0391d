/* Try the rule for restores on every combination of three small logs, and compare it with their records. */
#include "fsm/protocol/resume.h"
#include "tests/support/fsm_harness.h"

#define MEMBERS 3
#define EPOCHS 3
#define RECORDS 3
#define LOGS_MAX 32
#define FIRST_EPOCH 100 /* The first epoch after the restore. */

/* Each character of `records` is the epoch of one record. */
static struct sample {
	char records[RECORDS + 1];
	struct fsm_log log;
	uint8_t bytes[INVENTORY_EPOCHS_MAX * LOG_EPOCH_BYTES];
} samples[LOGS_MAX];
static size_t sample_count;

static const char *const names[MEMBERS] = { "b1", "b2", "b3" };

static void add_sample(const char *records)
{
	struct sample *s = &samples[sample_count++];
	struct log_epoch epochs[RECORDS];
	struct inventory_item item = { .leo = strlen(records), .epochs = { epochs, 0 } };
	memcpy(s->records, records, item.leo);
	for (size_t i = 0; i < item.leo; i++) {
		const uint64_t epoch = (uint64_t)(records[i] - '0');
		if (epoch != item.epoch)
			epochs[item.epochs.count++] = (struct log_epoch){ epoch, .start = i };
		item.epoch = epoch;
	}
	s->log = log_of_item(&item, s->bytes);
}

static int make_samples(void **state)
{
	(void)state;
	add_sample("");
	for (size_t i = 0; samples[i].log.end.leo < RECORDS; i++) {
		const struct fsm_log_end end = samples[i].log.end;
		for (uint64_t epoch = end.epoch ? end.epoch : 1; epoch <= EPOCHS; epoch++) {
			char records[RECORDS + 1];
			memcpy(records, samples[i].records, sizeof(records));
			records[end.leo] = (char)('0' + epoch);
			add_sample(records);
		}
	}
	return 0;
}

static size_t count_shared(const struct sample *a, const struct sample *b)
{
	size_t count = 0;
	while (a->records[count] && a->records[count] == b->records[count])
		count++;
	return count;
}

static bool is_prefix(const struct sample *a, const struct sample *b)
{
	return count_shared(a, b) == a->log.end.leo;
}

/* An epoch has one leader, so two logs that have it agree up to its first record. */
static bool can_coexist(const struct sample *a, const struct sample *b)
{
	for (int epoch = '1'; epoch <= '0' + EPOCHS; epoch++) {
		const char *first = strchr(a->records, epoch);
		if (first && strchr(b->records, epoch) && count_shared(a, b) <= (size_t)(first - a->records))
			return false;
	}
	return true;
}

/* Calls `check` with every possible set of disks, and every variant below `variants`. */
static void enumerate(void (*check)(const struct sample *const *disks, unsigned variant), unsigned variants)
{
	const size_t n = sample_count;
	size_t tried = 0;
	for (size_t i = 0; i < n * n * n; i++) {
		const struct sample *disks[MEMBERS] = { &samples[i % n], &samples[i / n % n], &samples[i / n / n] };
		if (!can_coexist(disks[0], disks[1]) || !can_coexist(disks[0], disks[2]) ||
		    !can_coexist(disks[1], disks[2]))
			continue;
		for (unsigned variant = 0; variant < variants; variant++)
			check(disks, variant);
		tried++;
	}
	assert_true(tried > 1000);
}

static size_t number_of(struct str member)
{
	return (size_t)(member.p[1] - '1');
}

static struct restore_facts resumed_from(const struct sample *s)
{
	return (struct restore_facts){ { S("b1"), s->log, FIRST_EPOCH, .replicated = true }, .epoch = FIRST_EPOCH };
}

/* ---- Resuming ---- */

/* The assignment names the first `assigned` members, and b1 was the leader. */
static struct resume_facts held_on(size_t assigned)
{
	struct resume_facts facts = { .held = { S("b1"), .epoch = 1 }, .member_count = assigned, .replicas = MEMBERS };
	for (size_t i = 0; i < assigned; i++)
		facts.members[i] = (struct resume_member){ str_of(names[i]), .is_up = true, .has_reported = true };
	return facts;
}

/* Checks what holds for every plan, and returns the leader's log. */
static const struct sample *check_plan(const struct sample *const *disks, const struct resume_facts *facts)
{
	struct reported_log logs[MEMBERS];
	struct resume_plan plan;
	for (size_t i = 0; i < MEMBERS; i++)
		logs[i] = (struct reported_log){ str_of(names[i]), disks[i]->log, log_has_epoch(&disks[i]->log, true),
			                         .assigned = i < facts->member_count };
	resume_sort_logs(logs, MEMBERS);
	resume_plan(facts, logs, MEMBERS, &plan);
	const struct sample *leader = disks[number_of(plan.replicas[0])];
	const struct str_list replicas = { plan.replicas, plan.replica_count };
	const struct str_list in_sync = { plan.in_sync, plan.in_sync_count };
	for (size_t i = 0; i < MEMBERS; i++) {
		const struct sample *disk = disks[number_of(logs[i].member)];
		assert_int_equal(logs[i].shared_end, count_shared(disk, leader));
		assert_int_equal(logs[i].at_risk, !is_prefix(disk, leader));
		assert_int_equal(recovery_list_has(&replicas, logs[i].member), is_prefix(disk, leader));
		assert_int_equal(recovery_list_has(&in_sync, logs[i].member), disk == leader);
	}
	return leader;
}

static void check_restore(const struct sample *const *disks, unsigned assigned)
{
	struct resume_facts facts = held_on(assigned);
	const struct sample *leader = check_plan(disks, &facts);
	for (size_t i = 0; i < MEMBERS; i++) {
		assert_true(fsm_log_end_cmp(leader->log.end, disks[i]->log.end) >= 0);
		facts.leader = str_of(names[i]);
		assert_ptr_equal(check_plan(disks, &facts), disks[i]);
	}
}

static void test_the_best_or_named_log_leads_and_only_prefixes_follow(void **state)
{
	(void)state;
	enumerate(check_restore, MEMBERS + 1);
}

static void check_rehold(const struct sample *const *disks, unsigned is_chosen)
{
	struct resume_facts facts = held_on(1);
	facts.held.late_member = S("b3");
	facts.held.is_chosen = is_chosen;
	const struct sample *served = disks[0], *late = disks[2], *leader = check_plan(disks, &facts);
	if (is_chosen && late->log.end.leo > 0)
		assert_ptr_equal(leader, late);
	else
		assert_true(is_prefix(served, leader));
	if (is_prefix(served, late))
		assert_true(fsm_log_end_cmp(leader->log.end, late->log.end) >= 0);
}

static void test_only_a_choice_makes_a_rehold_drop_served_records(void **state)
{
	(void)state;
	enumerate(check_rehold, 2);
}

/* The leader b1 is down without a report. b2 is its follower, and the assignment does not name b3. */
static void check_dead_leader(const struct sample *const *disks, unsigned is_rehold)
{
	struct resume_facts facts = held_on(2);
	struct reported_log logs[2];
	struct resume_plan plan;
	facts.held.epoch = EPOCHS;
	facts.held.late_member = str_of(is_rehold ? "b3" : "");
	facts.members[0] = (struct resume_member){ S("b1"), .is_outdated = is_rehold };
	for (size_t i = 1; i < MEMBERS; i++)
		logs[i - 1] = (struct reported_log){ str_of(names[i]), disks[i]->log,
			                             log_has_epoch(&disks[i]->log, true), .assigned = i == 1 };
	resume_sort_logs(logs, ARRAY_LEN(logs));
	resume_plan(&facts, logs, ARRAY_LEN(logs), &plan);
	if (is_rehold || is_prefix(disks[1], disks[2]))
		assert_non_null(plan.source);
	if (plan.source)
		assert_true(is_prefix(disks[1], disks[number_of(plan.source->member)]));
}

static void test_a_longer_log_does_not_leave_a_partition_with_its_dead_leader(void **state)
{
	(void)state;
	enumerate(check_dead_leader, 2);
}

/* ---- In service ---- */

/* The partition resumed from disks[2]. Its leader now reports disks[0], and a follower or target disks[1]. */
static void check_review(const struct sample *const *disks, unsigned is_move)
{
	const struct restore_facts facts = resumed_from(disks[2]);
	const struct restore_report reports[] = { { S("b1"), .log = disks[0]->log },
		                                  { S("b2"), .log = disks[1]->log } };
	struct place p = { S("t"), 0, S("b1"), str_of(is_move ? "b2" : ""), { .epoch = FIRST_EPOCH } };
	struct restore_review first, second;
	for (size_t i = 0; i < ARRAY_LEN(reports) && !is_move; i++)
		p.set.items[p.set.count++] = (struct fsm_replica){ .id = reports[i].member, .in_sync = true };
	restore_review(&p, &facts, reports, ARRAY_LEN(reports), reports, &first);

	const struct sample *resumed = is_prefix(disks[0], disks[2]) ? disks[2] : disks[0];
	const struct fsm_replica *follower = fsm_replicas_find(&first.now.set, S("b2"));
	assert_true(str_is(first.now.owner, "b1"));
	assert_int_equal(first.has_new_log, resumed != disks[2]);
	assert_false(restore_is_at_risk(&first.facts, &reports[0]));
	assert_int_equal(restore_is_at_risk(&first.facts, &reports[1]), !is_prefix(disks[1], resumed));
	assert_int_equal(follower || first.now.target.len, is_prefix(disks[1], resumed));
	if (follower && first.has_new_log)
		assert_int_equal(follower->in_sync, disks[1] == resumed);

	restore_review(&first.now, &first.facts, reports, ARRAY_LEN(reports), reports, &second);
	assert_false(second.has_new_log);
	assert_int_equal(second.now.set.count, first.now.set.count);
}

static void test_a_review_drops_exactly_the_logs_at_risk(void **state)
{
	(void)state;
	enumerate(check_review, 2);
}

enum doubt { NO_EPOCHS = 1, NO_RESUMED_EPOCHS = 2, UNSTAMPED = 4, FORKED = 8, UNREAD = 16, OUTDATED = 32, DOUBTS = 64 };

static void check_doubts(const struct sample *const *disks, unsigned doubts)
{
	struct restore_facts facts = resumed_from(disks[0]);
	struct restore_report report = { S("b2"), disks[1]->log, { .is_unread = doubts & UNREAD }, doubts & OUTDATED };
	facts.forked = doubts & FORKED;
	if (doubts & (NO_EPOCHS | UNSTAMPED))
		report.log.epochs.len = 0;
	if (doubts & UNSTAMPED)
		report.log.end.epoch = 0;
	if (doubts & NO_RESUMED_EPOCHS)
		facts.resumed.log.epochs.len = 0;
	const bool may_repeat_epoch =
	    facts.forked && (doubts & (NO_EPOCHS | NO_RESUMED_EPOCHS)) && disks[0] != disks[1];
	const bool is_unproven = report.log.end.leo > 0 && ((doubts & (UNSTAMPED | UNREAD)) || may_repeat_epoch);
	if (is_unproven || report.is_outdated || !is_prefix(disks[1], disks[0]))
		assert_true(restore_is_at_risk(&facts, &report));
}

static void test_an_unproven_prefix_is_at_risk(void **state)
{
	(void)state;
	enumerate(check_doubts, DOUBTS);
}

static void test_only_epochs_of_this_cluster_continue_the_resumed_log(void **state)
{
	(void)state;
	struct restore_facts facts = resumed_from(&samples[1]);
	for (uint64_t epoch = FIRST_EPOCH - 1; epoch <= FIRST_EPOCH + 1; epoch++) {
		const struct restore_report report = { S("b2"), .log.end = { epoch, 9 } };
		facts.foreign_epoch = 0;
		assert_int_equal(restore_is_at_risk(&facts, &report), epoch != FIRST_EPOCH);
		facts.foreign_epoch = FIRST_EPOCH;
		assert_true(restore_is_at_risk(&facts, &report));
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_the_best_or_named_log_leads_and_only_prefixes_follow),
		cmocka_unit_test(test_only_a_choice_makes_a_rehold_drop_served_records),
		cmocka_unit_test(test_a_longer_log_does_not_leave_a_partition_with_its_dead_leader),
		cmocka_unit_test(test_a_review_drops_exactly_the_logs_at_risk),
		cmocka_unit_test(test_an_unproven_prefix_is_at_risk),
		cmocka_unit_test(test_only_epochs_of_this_cluster_continue_the_resumed_log),
	};
	return cmocka_run_group_tests(tests, make_samples, NULL);
}
