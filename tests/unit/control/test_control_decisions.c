/* What is kept of decisions: the newest, what became of their intents, runs that repeat, and what they saw of a sample.
 */
#include "tests/support/fsm_harness.h"

#include "base/clock.h"
#include "control/lane/decisions.h"
#include "service/service.h"

struct scene {
	struct rig *r;
	struct cluster_view view;
	struct decisions *d;
	struct arena scratch;
	struct buf out;
};

static void scene_open(struct scene *s, struct rig *r)
{
	*s = (struct scene){ .r = r, .d = decisions_new(1 << 20) };
	assert_int_equal(do_join(r, "b1", 1700000000), 0);
	assert_int_equal(do_create(r, "orders", "1111111111111111", 3), 0);
	s->view = (struct cluster_view){ .txn = rig_read(r), .index = r->index, .term = 3, .scratch = &s->scratch };
	assert_int_equal(fsm_members_load(s->view.txn, &s->view.members), 0);
}

static void scene_close(struct scene *s)
{
	fsm_members_unref(s->view.members);
	fsm_read_end(&s->r->reader);
	decisions_free(s->d);
	arena_fini(&s->scratch);
	buf_fini(&s->out);
}

static void put_calls(const void *arg, struct json_writer *w)
{
	(void)arg;
	json_put_cstr(w, "call");
}

static uint64_t add(struct scene *s, const char *reason, const struct decision_intent *items, size_t count)
{
	const struct decision_draft f = { .kind = POLICY_PLACEMENT,
		                          .trigger = "request",
		                          .began_ns = clock_mono_ns(),
		                          .topic = S("orders"),
		                          .reason = str_of(reason),
		                          .items = items,
		                          .count = count,
		                          .view = &s->view,
		                          .put_calls = put_calls };
	return decisions_add(s->d, &f);
}

static const char *list(struct scene *s, struct svc_decision_query q)
{
	struct svc_list_cursor cursor = { 0 };
	buf_clear(&s->out);
	do {
		decisions_list(s->d, &q, &cursor, &s->out);
	} while (cursor.position);
	return buf_cstr(&s->out);
}

static bool find_latest(struct scene *s, enum policy_kind kind, struct str topic, uint32_t partition,
                        raft_index applied, struct svc_last_word *out)
{
	struct svc_decision_search search = { .topic = topic, .partition_count = 3, .arena = &s->scratch };
	return decisions_find_latest(s->d, kind, &search, partition, applied, out);
}

static size_t occurrences(const char *text, const char *part)
{
	size_t n = 0;
	for (const char *p = text; (p = strstr(p, part)) != NULL; p++)
		n++;
	return n;
}

static const struct svc_decision_query all = { .partition = -1, .limit = DECISIONS_MAX };

static void test_intents_hear_what_became_of_them(void **state)
{
	const struct decision_intent items[] = {
		{ DECISION_TO, S("orders"), 0, S("b1"), { 0 }, { 0 }, S("first"), NULL, { 0 }, 0 },
		{ DECISION_TO, S("orders"), 1, S("b9"), { 0 }, { 0 }, S("second"), "member_not_found", { 0 }, 0 },
		{ DECISION_TO, S("orders"), 2, S("b1"), S("b2"), { 0 }, S("third"), NULL, { 0 }, 0 },
	};
	struct svc_decision_query q = all;
	struct svc_last_word word;
	struct scene s;
	scene_open(&s, *state);
	const uint64_t n = add(&s, "why", items, 3);
	assert_int_equal(occurrences(list(&s, all), "\"pending\""), 2);
	assert_true(find_latest(&s, POLICY_PLACEMENT, S("orders"), 2, 77, &word)); /* still pending */
	/* The second of those that were proposed is the third of all. */
	decisions_settle(s.d, n, 1, 1, SVC_INTENT_APPLIED, NULL, 77);
	assert_non_null(strstr(list(&s, all), "\"reason\":\"third\",\"outcome\":\"applied\",\"index\":77"));
	decisions_settle(s.d, n, 0, SIZE_MAX, SVC_INTENT_REFUSED, "topic_changed", 78);
	assert_int_equal(occurrences(list(&s, all), "\"code\":\"topic_changed\""), 2);
	assert_int_equal(occurrences(list(&s, all), "\"code\":\"member_not_found\""), 1);
	decisions_settle(s.d, n + 1, 0, 1, SVC_INTENT_APPLIED, NULL, 1); /* nobody's */

	q.member = S("b9");
	assert_int_equal(occurrences(list(&s, q), "\"id\""), 1);
	q.partition = 2;
	assert_int_equal(occurrences(list(&s, q), "\"id\""), 0);
	q.member = S("b2"); /* who has a copy less */
	assert_int_equal(occurrences(list(&s, q), "\"from\":\"b2\",\"to\":\"b1\""), 1);
	assert_true(find_latest(&s, POLICY_PLACEMENT, S("orders"), 2, 0, &word));
	assert_string_equal(word.reason, "third");
	assert_string_equal(word.id, "3-1");
	assert_false(find_latest(&s, POLICY_PLACEMENT, S("audit"), 2, 0, &word));
	assert_false(find_latest(&s, POLICY_DRAIN, S("orders"), 2, 0, &word));
	/* Who made the change of an index: nobody who was refused, and no later run that had nothing to say of it. */
	assert_false(find_latest(&s, POLICY_PLACEMENT, S("orders"), 2, 78, &word));
	decisions_settle(s.d, n, 1, 1, SVC_INTENT_APPLIED, NULL, 79);
	add(&s, "nothing to do", NULL, 0);
	assert_true(find_latest(&s, POLICY_PLACEMENT, S("orders"), 2, 79, &word));
	assert_string_equal(word.reason, "third");
	scene_close(&s);
}

/* F06: what an earlier term left without an answer is dropped when the next one begins; of this term it is pending. */
static void test_F06_a_new_term_drops_what_was_left(void **state)
{
	const struct decision_intent items[] = {
		{ DECISION_TO, S("orders"), 0, S("b1"), { 0 }, { 0 }, S(""), NULL, { 0 }, 0 },
		{ DECISION_TO, S("orders"), 1, S("b1"), { 0 }, { 0 }, S(""), NULL, { 0 }, 0 },
	};
	struct scene s;
	scene_open(&s, *state);
	const uint64_t n = add(&s, "why", items, 2);
	decisions_settle(s.d, n, 0, 1, SVC_INTENT_APPLIED, NULL, 77);
	decisions_begin_term(s.d, s.view.term);
	assert_int_equal(occurrences(list(&s, all), "\"pending\""), 1);
	decisions_begin_term(s.d, s.view.term + 1);
	assert_int_equal(occurrences(list(&s, all), "\"dropped\""), 1);
	assert_int_equal(occurrences(list(&s, all), "\"applied\""), 1);
	scene_close(&s);
}

static void test_idle_runs_are_counted(void **state)
{
	struct scene s;
	scene_open(&s, *state);
	assert_int_equal(add(&s, "balanced", NULL, 0), 1);
	for (int i = 0; i < 5; i++)
		assert_int_equal(add(&s, "balanced", NULL, 0), 0);
	assert_int_equal(add(&s, "paused", NULL, 0), 2);
	assert_non_null(strstr(list(&s, all), "\"repeated\":5"));
	assert_int_equal(occurrences(list(&s, all), "\"id\""), 2);
	scene_close(&s);
}

/* Writing a whole cluster down for each create made creates several times slower: a burst keeps its first views, and
 * then there are ten a second. */
static void test_views_are_a_sample(void **state)
{
	const struct decision_intent one = {
		DECISION_TO, S("orders"), 0, S("b1"), { 0 }, { 0 }, S(""), NULL, { 0 }, 0
	};
	struct scene s;
	scene_open(&s, *state);
	const uint64_t began_ms = clock_mono_ms();
	for (int i = 0; i < 2000; i++)
		(void)add(&s, "x", &one, 1);
	const uint64_t ms = clock_mono_ms() - began_ms;
	const size_t views = occurrences(list(&s, all), "\"has_view\":true");
	assert_true(views >= 15 && views <= 17 + ms / 100);
	struct json_writer w = { .out = &s.out };
	buf_clear(&s.out);
	assert_true(decisions_get(s.d, S("3-1"), &w));
	assert_non_null(strstr(buf_cstr(&s.out), "\"calls\":[\"call\"]"));
	assert_non_null(strstr(buf_cstr(&s.out), "\"name\":\"orders\""));
	assert_false(decisions_get(s.d, S("2-1"), &w));
	assert_false(decisions_get(s.d, S("x"), &w));
	scene_close(&s);
}

/* What was seen goes before the decision does. */
static void test_the_newest_keep_what_they_saw(void **state)
{
	const struct decision_intent one = {
		DECISION_TO, S("orders"), 0, S("b1"), { 0 }, { 0 }, S(""), NULL, { 0 }, 0
	};
	struct scene s;
	scene_open(&s, *state);
	decisions_free(s.d);
	s.d = decisions_new(1000);
	for (int i = 0; i < 10; i++)
		(void)add(&s, "x", &one, 1);
	struct json_writer w = { .out = &s.out };
	buf_clear(&s.out);
	assert_true(decisions_get(s.d, S("3-10"), &w));
	const size_t kept = occurrences(list(&s, all), "\"has_view\":true");
	assert_in_range(kept, 2, 9);
	assert_int_equal(occurrences(list(&s, all), "\"id\""), 10);
	const char *first = strstr(list(&s, all), "\"has_view\":true");
	assert_int_equal(occurrences(first, "\"has_view\":false"), 0);
	scene_close(&s);
}

static void test_the_newest_are_kept(void **state)
{
	const struct decision_intent one = {
		DECISION_TO, S("orders"), 0, S("b1"), { 0 }, { 0 }, S(""), NULL, { 0 }, 0
	};
	struct svc_decision_query q = { .partition = -1, .limit = 2 };
	struct scene s;
	struct json_writer w = { 0 };
	scene_open(&s, *state);
	for (int i = 0; i < DECISIONS_MAX + 10; i++)
		(void)add(&s, "x", &one, 1);
	assert_int_equal(occurrences(list(&s, all), "\"id\""), DECISIONS_MAX);
	assert_non_null(strstr(list(&s, q), "\"3-10009\""));
	assert_non_null(strstr(list(&s, q), "\"3-10010\""));
	q.since = 1; /* the first behind it */
	assert_non_null(strstr(list(&s, q), "\"3-11\""));
	w.out = &s.out;
	assert_false(decisions_get(s.d, S("3-10"), &w));
	scene_close(&s);
}

static void test_decisions_can_expire_during_a_request(void **state)
{
	const struct decision_intent intent = { .topic = S("orders"), .partition = 1, .member = S("b1") };
	struct svc_list_cursor cursor = { 0 };
	struct svc_last_word word;
	struct scene s;
	scene_open(&s, *state);
	struct svc_decision_search search = { .topic = S("orders"), .partition_count = 3, .arena = &s.scratch };
	for (size_t i = 0; i < DECISIONS_MAX; i++)
		add(&s, "old", &intent, 1);
	decisions_list(s.d, &all, &cursor, &s.out);
	const size_t first_step = cursor.listed;
	assert_in_range(first_step, 1, DECISIONS_MAX / 10);
	assert_true(decisions_find_latest(s.d, POLICY_PLACEMENT, &search, 1, 0, &word) && word.is_intent);
	assert_true(decisions_find_latest(s.d, POLICY_PLACEMENT, &search, 0, 0, &word) && !word.is_intent);

	for (size_t i = 0; i < DECISIONS_MAX; i++)
		add(&s, "new", &intent, 1);
	assert_false(decisions_find_latest(s.d, POLICY_PLACEMENT, &search, 1, 0, &word));
	assert_false(decisions_find_latest(s.d, POLICY_PLACEMENT, &search, 1, 77, &word));
	while (cursor.position)
		decisions_list(s.d, &all, &cursor, &s.out);
	assert_int_equal(cursor.listed, DECISIONS_MAX);
	assert_int_equal(occurrences(buf_cstr(&s.out), "\"old\""), first_step);
	scene_close(&s);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		CASE(test_intents_hear_what_became_of_them),
		CASE(test_decisions_can_expire_during_a_request),
		CASE(test_F06_a_new_term_drops_what_was_left),
		CASE(test_idle_runs_are_counted),
		CASE(test_views_are_a_sample),
		CASE(test_the_newest_keep_what_they_saw),
		CASE(test_the_newest_are_kept),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
