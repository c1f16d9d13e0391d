/* Smoothing removes noise but follows a real change, and the ledger knows what a report cannot show. */
#include <math.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/rand.h"
#include "fsm/reports/load.h"

static const struct fsm_report_key partition = { FSM_REPORT_PARTITION_STATS, 0, 1 };
static struct fsm_reports *reports;
static int64_t now_s;
static const char *owner;
static struct str fleet;

static int setup(void **state)
{
	(void)state;
	reports = fsm_reports_new(FSM_REPORTS_BYTES);
	now_s = 1700000000;
	fsm_load_set_period(reports, FSM_BROKERS, 300, now_s * 1000);
	owner = "a";
	fleet = FSM_BROKERS;
	return 0;
}

static int teardown(void **state)
{
	(void)state;
	fsm_reports_free(reports);
	return 0;
}

/* Reports a number 30 seconds after the last report, and returns its mean. */
static double report(struct fsm_report_key key, const char *name, double value)
{
	struct fsm_stats stats;
	char json[100];
	snprintf(json, sizeof(json), "{\"%s\":%f,\"capacity\":1000}", name, value);
	assert_null(fsm_stats_parse(str_of(json), &stats));
	if (key.kind == FSM_REPORT_PARTITION_STATS)
		fsm_load_set_reporter(&stats, str_of(owner));
	now_s += 30;
	assert_true(fsm_load_report(reports, key, fleet, &stats, now_s * 1000, now_s));
	assert_true(fsm_stats_get(reports, key, &stats, now_s * 1000));
	assert_true(fabs(stats.items[0].value - value) < 0.001);
	return stats.items[0].mean;
}

static void noise_is_smoothed_and_a_step_is_followed(void **state)
{
	(void)state;
	struct rand dice;
	rand_seed(&dice, 1);
	for (int i = 0; i < 2000; i++) {
		const double rate = i < 1000 ? 1000 : 2000;
		const double mean = report(partition, "rate", rate * (0.83 + (double)rand_below(&dice, 341) / 1000));
		const double allowed = i % 1000 >= 40 ? 0.1 : i % 1000 >= 15 ? 0.2 : 1;
		assert_true(fabs(mean / rate - 1) < allowed);
	}
}

static void no_burst_or_pause_restarts_the_mean(void **state)
{
	(void)state;
	for (int i = 0; i < 50; i++)
		report(partition, "rate", 1000);
	for (int i = 1; i <= 5; i++)
		assert_true(fabs(report(partition, "rate", 0) - 1000 * pow(0.9, i)) < 0.001);
	fsm_load_set_period(reports, FSM_BROKERS, 0, now_s * 1000); /* A policy without the engine names no period. */
	assert_true(fabs(report(partition, "rate", 0) - 1000 * pow(0.9, 5) * 39 / 40) < 0.001);
}

static void each_fleet_has_its_own_period(void **state)
{
	(void)state;
	fsm_load_set_period(reports, STR_LIT("jobs"), 1200, now_s * 1000);
	for (int i = 0; i < 50; i++)
		report(partition, "rate", 1000);
	assert_true(fabs(report(partition, "rate", 0) - 900) < 0.001);
	fleet = STR_LIT("jobs");
	assert_true(fabs(report(partition, "rate", 0) - 900.0 * 39 / 40) < 0.001);
	fsm_load_set_period(reports, fleet, 60, now_s * 1000);
	assert_true(fabs(report(partition, "rate", 0) - 900.0 * 39 / 80) < 0.001);
}

static void a_warm_up_does_not_count_but_a_lasting_load_does(void **state)
{
	(void)state;
	assert_int_equal(report(partition, "rate", 100), 100);
	owner = "b";
	for (int i = 0; i < 5; i++)
		assert_int_equal(report(partition, "rate", 900), 100);
	for (int i = 0; i < 2; i++)
		assert_true(report(partition, "rate", 900) > 100);
	assert_int_equal(report(partition, "rate", 900), 700);
}

static void a_restart_on_the_same_owner_begins_a_warm_up(void **state)
{
	(void)state;
	fsm_load_note_restart(reports, partition);
	assert_int_equal(report(partition, "rate", 100), 100);
	assert_int_equal(report(partition, "rate", 100), 100);
	fsm_load_note_restart(reports, partition);
	for (int i = 0; i < 5; i++)
		assert_int_equal(report(partition, "rate", 0), 100);
	assert_true(report(partition, "rate", 0) < 100);
}

static void a_hot_program_that_keeps_restarting_is_seen(void **state)
{
	(void)state;
	double mean = report(partition, "rate", 100);
	for (int i = 0; i < 10; i++) {
		if (i % 2 == 0)
			fsm_load_note_restart(reports, partition);
		mean = report(partition, "rate", 900);
	}
	assert_true(mean > 300);
}

static void each_move_begins_a_warm_up(void **state)
{
	(void)state;
	assert_int_equal(report(partition, "rate", 100), 100);
	for (int i = 0; i < 20; i++) {
		owner = i / 4 % 2 ? "c" : "b";
		if (i % 4 == 0)
			fsm_load_note_restart(reports, partition);
		assert_int_equal(report(partition, "rate", 900), 100);
	}
}

static void a_warm_up_does_not_hide_a_size(void **state)
{
	(void)state;
	report(partition, "bytes", 100);
	owner = "b";
	assert_int_equal(report(partition, "bytes", 900), 900);
}

static void bursts_are_averaged(void **state)
{
	(void)state;
	fsm_load_set_period(reports, FSM_BROKERS, 1200, now_s * 1000);
	for (int i = 0; i < 300; i++) {
		const double mean = report(partition, "rate", i % 5 == 0 ? 5000 : 0);
		if (i > 150)
			assert_in_range(mean, 850, 1150);
	}
}

static void sizes_are_not_smoothed_and_expired_rates_are_forgotten(void **state)
{
	(void)state;
	report(partition, "bytes", 100);
	assert_int_equal(report(partition, "bytes", 110), 110);
	report(partition, "rate", 100);
	assert_int_equal(report(partition, "rate", 110), 105);
	now_s += FSM_STATS_TTL_MS / 1000;
	assert_int_equal(report(partition, "rate", 120), 120);
}

static struct fsm_disk disk(const char *id)
{
	return fsm_load_disk(reports, str_of(id), now_s);
}

static struct fsm_disk report_disk(const char *id, double bytes)
{
	report(fsm_member_key(FSM_REPORT_MEMBER_STATS, str_of(id)), "bytes", bytes);
	return disk(id);
}

static void move_100_bytes(void)
{
	const struct fsm_replicas none = { 0 };
	report(partition, "bytes", 100);
	fsm_load_note_holders(reports, partition, (struct fsm_holders){ STR_LIT("a"), .set = &none },
	                      (struct fsm_holders){ STR_LIT("b"), .set = &none }, now_s);
}

static void departed_data_counts_until_it_is_deleted_or_overdue(void **state)
{
	(void)state;
	report_disk("a", 900);
	move_100_bytes();
	move_100_bytes();
	assert_int_equal(report_disk("a", 900).freeing, 200);
	assert_int_equal(report_disk("a", 800).freeing, 100);
	now_s += 600;
	assert_int_equal(disk("a").freeing, 100);
	now_s += 300;
	assert_int_equal(disk("a").freeing, 0);
	move_100_bytes();
	assert_int_equal(disk("a").freeing, 100);
	assert_int_equal(disk("a").bytes, 800); /* outlives the report */
}

static void an_arrival_counts_until_a_report_shows_it(void **state)
{
	(void)state;
	assert_int_equal(report_disk("b", 500).grown, 0);
	assert_int_equal(report_disk("b", 530).grown, 30);
	move_100_bytes();
	assert_int_equal(disk("b").arrived, 100);
	assert_int_equal(report_disk("b", 560).doubtful, 40); /* measured before the copy ended */
	const struct fsm_disk d = report_disk("b", 600);
	assert_int_equal(d.arrived + d.doubtful + d.grown, 0);
}

static void an_aborted_copy_counts_until_reports_are_current(void **state)
{
	const struct fsm_replicas none = { 0 }, alone = { .count = 1, .items = { { .id = STR_LIT("a") } } };
	struct fsm_replicas copying = alone;
	(void)state;
	copying.items[copying.count++] = (struct fsm_replica){ .id = STR_LIT("c"), .coming = true };
	report(partition, "bytes", 100);
	report_disk("b", 500);
	fsm_load_note_holders(reports, partition, (struct fsm_holders){ STR_LIT("a"), &none, STR_LIT("b") },
	                      (struct fsm_holders){ STR_LIT("a"), .set = &none }, now_s);
	fsm_load_note_holders(reports, partition, (struct fsm_holders){ STR_LIT("a"), .set = &copying },
	                      (struct fsm_holders){ STR_LIT("a"), .set = &alone }, now_s);
	assert_int_equal(disk("c").doubtful, 100);
	assert_int_equal(report_disk("b", 530).doubtful, 70);
	now_s += 120;
	assert_int_equal(report_disk("b", 530).doubtful, 0);
}

static void earlier_growth_does_not_pass_for_a_copy(void **state)
{
	const struct fsm_replicas none = { 0 };
	const struct fsm_holders moving = { STR_LIT("a"), &none, STR_LIT("b") };
	(void)state;
	report(partition, "bytes", 100);
	report_disk("b", 400);
	report_disk("b", 500);
	fsm_load_note_holders(reports, partition, (struct fsm_holders){ STR_LIT("a"), .set = &none }, moving, now_s);
	fsm_load_note_holders(reports, partition, moving, (struct fsm_holders){ STR_LIT("b"), .set = &none }, now_s);
	assert_int_equal(report_disk("b", 500).doubtful, 100);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(noise_is_smoothed_and_a_step_is_followed, setup, teardown),
		cmocka_unit_test_setup_teardown(no_burst_or_pause_restarts_the_mean, setup, teardown),
		cmocka_unit_test_setup_teardown(each_fleet_has_its_own_period, setup, teardown),
		cmocka_unit_test_setup_teardown(an_aborted_copy_counts_until_reports_are_current, setup, teardown),
		cmocka_unit_test_setup_teardown(earlier_growth_does_not_pass_for_a_copy, setup, teardown),
		cmocka_unit_test_setup_teardown(a_warm_up_does_not_count_but_a_lasting_load_does, setup, teardown),
		cmocka_unit_test_setup_teardown(a_restart_on_the_same_owner_begins_a_warm_up, setup, teardown),
		cmocka_unit_test_setup_teardown(a_hot_program_that_keeps_restarting_is_seen, setup, teardown),
		cmocka_unit_test_setup_teardown(each_move_begins_a_warm_up, setup, teardown),
		cmocka_unit_test_setup_teardown(a_warm_up_does_not_hide_a_size, setup, teardown),
		cmocka_unit_test_setup_teardown(bursts_are_averaged, setup, teardown),
		cmocka_unit_test_setup_teardown(sizes_are_not_smoothed_and_expired_rates_are_forgotten, setup,
		                                teardown),
		cmocka_unit_test_setup_teardown(departed_data_counts_until_it_is_deleted_or_overdue, setup, teardown),
		cmocka_unit_test_setup_teardown(an_arrival_counts_until_a_report_shows_it, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
