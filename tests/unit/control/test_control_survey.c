/* The survey's cache: it never changes a result, and it spares reading the topics that have not changed. */
#include "tests/support/control_world.h"

#include "control/view/survey.h"
#include "fsm/reports/reports.h"

enum { MEMBERS = 6, TOPICS = 5, PARTITIONS = 8 };

static const struct fsm_members no_agents;
static const char *const ids[MEMBERS] = { "a", "b", "c", "d", "e", "f" };
static struct survey_member members[MEMBERS];
static struct survey_cache cache;
static struct fsm_reports *reports;
static struct rand dice;

static void assert_same_sample(const struct survey_sample *a, const struct survey_sample *b)
{
	assert_int_equal(a->total, b->total);
	for (size_t i = 0; i < a->total; i++) {
		assert_true(str_eq(a->items[i].topic, b->items[i].topic));
		assert_memory_equal(&a->items[i].finding, &b->items[i].finding, sizeof(struct survey_finding));
	}
}

/* Returns the number of partitions that the survey with the cache has read. */
static uint64_t compare_surveys(void)
{
	const struct survey_query q = { S("bytes"), S("pool"), true, true, true, 2, 1.5, members, MEMBERS, 3, 1 };
	struct arena arena = { 0 };
	struct cluster_view v = { .txn = look(),
		                  .members = &no_agents,
		                  .reports = reports,
		                  .reports_ms = (int64_t)now,
		                  .scratch = &arena,
		                  .index = world.index };
	struct survey_result fresh, cached;
	assert_int_equal(survey_run(&v, &q, &fresh), 0);
	v.surveys = &cache;
	assert_int_equal(survey_run(&v, &q, &cached), 0);
	assert_int_equal(fresh.partitions_read, cached.partitions);
	assert_int_equal(fresh.reported, cached.reported);
	assert_int_equal(fresh.moved_at, cached.moved_at);
	assert_memory_equal(fresh.members, cached.members, MEMBERS * sizeof(*fresh.members));
	for (size_t kind = 0; kind < SURVEY_KINDS; kind++)
		assert_same_sample(&fresh.found[kind], &cached.found[kind]);
	fsm_read_end(&reader);
	arena_fini(&arena);
	return cached.partitions_read + cached.loads_read;
}

/* Returns the refusal, if the random command does not suit the state. */
static int change_topic(struct str name)
{
	const uint32_t p = (uint32_t)rand_below(&dice, PARTITIONS);
	const struct str on[] = { members[rand_below(&dice, 3)].id, members[3 + rand_below(&dice, 3)].id };
	const struct str_pair label = { S("pool"), p % 2 ? S("x") : S("y") };
	const struct cmd_topic_replicas wanted = { name, S(ID1), .replicas = { .value = 2 + p % 2, .set = true } };
	const double size = (double)rand_below(&dice, 100);
	const struct fsm_stats stats = { .count = p > 0, .items = { { size, size, .name_len = 5, .name = "bytes" } } };
	const struct fsm_report_key key = { FSM_REPORT_PARTITION_STATS, p / 2, fsm_topic_key_of(name, S(ID1)) };
	switch (rand_below(&dice, 8)) {
	case 0:
		if (p == 0)
			return apply_command(CMD_TOPIC_DELETE, &(struct cmd_name){ name });
		return apply_command(CMD_TOPIC_CREATE,
		                     &(struct topic){ .name = name, .id = S(ID1), .partitions = PARTITIONS });
	case 1: return apply_command(CMD_TOPIC_REPLICAS, &wanted);
	case 2: return apply_command(CMD_TOPIC_LABELS, &(struct cmd_topic_labels){ name, S(ID1), { &label, 1 } });
	case 3:
		return apply_command(CMD_REPLICAS_CHANGE,
		                     &(struct cmd_replicas_change){ name, S(ID1), p, 1, on[0], on[1], S("") });
	case 4: return apply_command(CMD_PARTITION_PLACE, &(struct cmd_partition_place){ name, p, on[0], S(ID1) });
	case 5: return apply_command(CMD_REPLICAS_PLACE, &(struct cmd_replicas_place){ name, S(ID1), p, { on, 2 } });
	default: return !fsm_stats_put(reports, key, &stats, (int64_t)now);
	}
}

static void test_cache_follows_random_changes(void **state)
{
	unsigned applied = 0;
	(void)state;
	rand_seed(&dice, 1);
	reports = fsm_reports_new(SIZE_MAX);
	cache.fsm = world.fsm;
	for (uint32_t i = 0; i < MEMBERS; i++) {
		add_broker(ids[i]);
		members[i] = (struct survey_member){ str_of(ids[i]), S("x"), 1 + i % 3, 1, 1, 1 };
	}
	for (int step = 1; step <= 1500; step++) {
		applied += change_topic(str_of(ids[rand_below(&dice, TOPICS)])) == 0;
		const uint64_t read = compare_surveys();
		assert_int_equal(compare_surveys(), 0);
		if (step <= 750) { /* Later, a report may also evict expired ones of other topics. */
			assert_in_range(read, 0, PARTITIONS);
			continue;
		}
		now += rand_below(&dice, FSM_STATS_TTL_MS / 20);
		if (step % 7 == 0)
			members[rand_below(&dice, MEMBERS)].weight = (double)rand_below(&dice, 3);
		if (step % 20 == 0)
			members[rand_below(&dice, MEMBERS)].site = (uint32_t)rand_below(&dice, 4);
	}
	assert_true(applied > 600);
	survey_cache_clear(&cache);
	fsm_reports_free(reports);
}

enum { PLACED = 3 * SURVEY_EXACT_PARTITIONS / 2 }; /* The world's log has no space to place more topics. */
static unsigned many;                              /* topics */
static uint64_t stored_reads;                      /* of partitions, by all surveys */

static struct str many_name(char *buffer, size_t size, unsigned i)
{
	return (struct str){ buffer, (size_t)snprintf(buffer, size, "t%u", i) };
}

static void report_all(double bytes)
{
	const struct fsm_stats stats = { .count = 1, .items = { { bytes, bytes, .name_len = 5, .name = "bytes" } } };
	char name[16];
	for (unsigned i = 0; i < many; i++) {
		const uint64_t topic = fsm_topic_key_of(many_name(name, sizeof(name), i), S(ID1));
		assert_true(fsm_stats_put(reports, (struct fsm_report_key){ FSM_REPORT_PARTITION_STATS, 0, topic },
		                          &stats, (int64_t)now));
	}
}

/* Returns the partitions that it read. Also checks that the slices of a member's topics add up to its partitions. */
static uint64_t survey_many(double *load_of_a)
{
	const struct survey_query q = { S("bytes"), S(""), false, false, false, 2, 1.5, members, MEMBERS, 3, 1 };
	struct arena arena = { 0 };
	const struct cluster_view v = { .txn = look(),
		                        .members = &no_agents,
		                        .index = world.index,
		                        .reports = reports,
		                        .reports_ms = (int64_t)now,
		                        .scratch = &arena,
		                        .surveys = &cache };
	struct survey_result r;
	struct buf names = { 0 };
	uint32_t owned_by_a = 0;
	assert_int_equal(survey_run(&v, &q, &r), 0);
	for (uint64_t slice = 0; slice < 11; slice++)
		assert_true(survey_list_topics(&v, S("a"), slice, 11, &names));
	for (size_t i = 0; i < names.len / sizeof(struct str); i++) {
		struct fsm_topic t;
		struct fsm_owner o;
		assert_int_equal(fsm_get_topic(v.txn, ((const struct str *)(const void *)names.data)[i], &t), 0);
		fsm_topic_owner(&t, 0, &o);
		owned_by_a += str_is(o.owner, "a");
	}
	struct fsm_member_counts counts;
	assert_int_equal(fsm_get_member_counts(v.txn, S("a"), &counts), 0);
	assert_int_equal(owned_by_a, counts.owned);
	*load_of_a = r.members[0].load;
	buf_fini(&names);
	fsm_read_end(&reader);
	arena_fini(&arena);
	stored_reads += r.partitions_read;
	return r.partitions_read + r.loads_read;
}

/* `round_ms` is the time in which every changed load must show. */
static void check_large_survey(unsigned topics, unsigned round_ms)
{
	const unsigned share = PLACED / MEMBERS;
	char name[16];
	double load;
	many = topics;
	reports = fsm_reports_new(SIZE_MAX);
	cache.fsm = world.fsm;
	for (uint32_t i = 0; i < MEMBERS; i++) {
		add_broker(ids[i]);
		members[i] = (struct survey_member){ str_of(ids[i]), S(""), 1 + i % 3, 1, 1, 1 };
	}
	for (unsigned i = 0; i < many; i++) {
		const struct str topic = many_name(name, sizeof(name), i);
		const struct cmd_partition_place place = { topic, 0, members[i % MEMBERS].id, S(ID1) };
		assert_int_equal(
		    apply_command(CMD_TOPIC_CREATE, &(struct topic){ .name = topic, .id = S(ID1), .partitions = 1 }),
		    0);
		if (i < PLACED)
			assert_int_equal(apply_command(CMD_PARTITION_PLACE, &place), 0);
	}
	assert_int_equal(survey_many(&load), many);
	stored_reads = 0;
	report_all(1e18); /* First reports count at once. */
	assert_int_equal(survey_many(&load), many);
	assert_true(load > 0.99e18 * share);

	report_all(2); /* Later ones are read over one round. */
	for (int i = 0; i < 10; i++) {
		now += round_ms / 10;
		assert_in_range(survey_many(&load), 1, many / 5);
	}
	assert_int_equal(load, 2 * share);
	assert_int_equal(stored_reads, 0);
	report_all(2);
	now += round_ms;
	members[1].weight = 0;
	assert_int_equal(survey_many(&load), 0);

	assert_int_equal(apply_command(CMD_PARTITION_ASSIGN, &(struct assignment){ S("t1"), 0, S("a"), S("") }), 0);
	assert_int_equal(survey_many(&load), 1);
	assert_int_equal(load, 2 * share + 2);
	assert_int_equal(apply_command(CMD_TOPIC_DELETE, &(struct cmd_name){ S("t0") }), 0);
	assert_int_equal(survey_many(&load), 0);
	assert_int_equal(load, 2 * share);
	survey_cache_clear(&cache);
	fsm_reports_free(reports);
}

static void test_large_survey_costs_what_has_changed(void **state)
{
	(void)state;
	check_large_survey(PLACED, SURVEY_LOAD_MS);
}

static void test_round_of_load_checks_is_longer_with_many_topics(void **state)
{
	(void)state;
	check_large_survey(16800, 2 * SURVEY_LOAD_MS);
}

int main(void)
{
	const struct CMUnitTest tests[] = { TEST(test_cache_follows_random_changes),
		                            TEST(test_large_survey_costs_what_has_changed),
		                            TEST(test_round_of_load_checks_is_longer_with_many_topics) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
