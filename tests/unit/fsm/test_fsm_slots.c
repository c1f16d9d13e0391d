/* A state machine that keeps replicas in the slots behaves like one that keeps them in x_replicas. */
#include "tests/support/fsm_harness.h"

#include "fsm/changes/initial_state.h"
#include "fsm/topics/topics_internal.h"
#include "tests/support/command_random.h"
#include "tests/support/scaled.h"

#define ENTRIES 1500
/* A new entry type shifts the random choices. If a seed then deletes both replicated topics early, it compares few
 * slots and fails for that, so choose other seeds. */
#define FIRST_SEED 9
#define ID "1111111111111111"

struct pair {
	struct rig slots, rows; /* `rows` has format 4 too, but never runs its migration. */
	struct command_dice dice;
};

static void put_changes(struct rig *r, struct buf *out)
{
	struct fsm_change_pos pos = { 0 };
	struct fsm_change c;
	assert_int_equal(fsm_changes_seek(r->f, r->index - 1, &pos), 0);
	while (fsm_changes_next(r->f, &pos, &c) == 0) {
		buf_printf(out, "\n%d %d " STR_FMT " %zu ", c.domain, c.op, STR_ARG(c.key), c.members.len);
		fsm_change_put_record(&c, out);
	}
	fsm_changes_leave(&pos);
}

/* What watchers were told of the last entry, and all that they could list. */
static struct buf describe(struct rig *r, const struct command_dice *d)
{
	const struct fsm_digest sums = digest(r);
	struct arena arena = { 0 };
	struct buf out = { 0 };
	put_changes(r, &out);
	for (const char *const *topic = d->topics; *topic; topic++) {
		int rc = 0;
		for (int p = 0; rc == 0; p++)
			rc = fsm_watched_record(rig_read(r), &arena, FSM_DOMAIN_ASSIGNMENTS,
			                        str_of(arena_printf(&arena, "%s/%d", *topic, p)), &out);
		assert_int_equal(rc, ERR_NOTFOUND);
	}
	for (int db = 0; db < STORE_DB_COUNT; db++)
		if (db != STORE_X_TOPIC && db != STORE_X_REPLICAS && db != STORE_X_CHECKSUMS && db != STORE_X_STATE)
			buf_printf(&out, "\n%s %" PRIx64, store_db_name((enum store_db)db), sums.db[db]);
	buf_putc(&out, '\0');
	fsm_read_end(&r->reader);
	arena_fini(&arena);
	return out;
}

static void assert_alike(struct pair *p)
{
	struct buf x = describe(&p->slots, &p->dice), y = describe(&p->rows, &p->dice);
	assert_string_equal((const char *)x.data, (const char *)y.data);
	buf_fini(&x);
	buf_fini(&y);
}

static enum command_type draw_type(struct command_dice *d)
{
	static const enum command_type frequent[] = { CMD_LEADER_ELECT,   CMD_REPLICA_REPORT,  CMD_LEADER_CHANGE,
		                                      CMD_IN_SYNC_CHANGE, CMD_REPLICAS_CHANGE, CMD_REPLICAS_PLACE,
		                                      CMD_RECOVERY_FINISH };
	const enum command_type type = dice_type(d);
	const bool migrates = type >= CMD_MIGRATE_4 && command_info(type)->payload == &cmd_migrate_type;
	return migrates || dice_roll(d, 2) ? frequent[dice_roll(d, ARRAY_LEN(frequent))] : type;
}

static void apply_random_entry(struct pair *p)
{
	struct fsm_result result;
	struct entry_builder b;
	entry_builder_init(&b);
	p->dice.txn = rig_read(&p->rows);
	const enum command_type type = draw_type(&p->dice);
	for (uint64_t n = dice_roll(&p->dice, 3) ? 1 : 2 + dice_roll(&p->dice, 2); n > 0; n--)
		dice_add(&p->dice, dice_roll(&p->dice, 4) ? type : draw_type(&p->dice), &b);
	fsm_read_end(&p->rows.reader);
	struct entry e = rig_entry_of(&p->rows, &b);
	assert_int_equal(rig_apply(&p->rows, &e, &result), 0);
	entry_unref(&e);
	assert_int_equal(rig_run(&p->slots, &b).refusal, result.refusal);
}

static void create_replicated(struct rig *r, const char *topic, uint32_t partitions)
{
	const struct str members[] = { S("n3"), S("n1"), S("n2"), S("n5"), S("n4") };
	const struct cmd_topic_replicas three = { str_of(topic), S(ID), .replicas = { .value = 3, .set = true } };
	assert_int_equal(do_create(r, topic, ID, partitions), 0);
	assert_int_equal(rig_do(r, CMD_TOPIC_REPLICAS, &three), 0);
	for (uint32_t p = 0; p < partitions; p++) {
		const struct cmd_replicas_place place = { str_of(topic), S(ID), p, { members, 1 + (p + 2) % 5 } };
		assert_int_equal(rig_do(r, CMD_REPLICAS_PLACE, &place), 0);
	}
}

static void begin_without_slots(struct rig *r)
{
	rig_make(r);
	create_replicated(r, "a", 5);
	create_replicated(r, "b", 5);
	assert_int_equal(rig_do(r, CMD_MIGRATE_3, &(struct cmd_migrate){ FSM_MIGRATE_ROWS_MAX }), 0);
	assert_int_equal(rig_do(r, CMD_BROKER_PROMPT, &(struct cmd_name){ S("n1") }), 0);
}

static void test_slots_behave_like_rows(void **state)
{
	(void)state;
	for (uint64_t seed = FIRST_SEED; seed < FIRST_SEED + SCALED(8, 2); seed++) {
		struct rand rng;
		struct pair p = { .dice = {
				      &rng, { "a", "b", "c" }, { "n1", "n2", "n3", "n4", "n5" }, .restores = true } };
		unsigned with_slots = 0;
		rand_seed(&rng, seed);
		begin_without_slots(&p.slots);
		begin_without_slots(&p.rows);
		for (int i = 0; i < ENTRIES; i++) {
			if (i % 10 == 9) {
				assert_int_equal(rig_do(&p.slots, CMD_MIGRATE_4, &(struct cmd_migrate){ 2 }), 0);
				assert_int_equal(rig_do(&p.rows, CMD_MIGRATE_3, &(struct cmd_migrate){ 2 }), 0);
				rig_check(&p.slots);
			} else {
				apply_random_entry(&p);
			}
			with_slots += rows(&p.slots, STORE_X_REPLICAS) < rows(&p.rows, STORE_X_REPLICAS);
			assert_alike(&p);
		}
		assert_true(with_slots > ENTRIES / 2);
		rig_drop(&p.slots);
		rig_drop(&p.rows);
		arena_fini(&p.dice.arena);
	}
	slab_drain_pool();
}

/* The teardown's fsm_check finds an index of format 2 that has missed a row. */
static void test_migration_from_format_1_indexes_every_row(void **state)
{
	struct rig *r = *state;
	create_replicated(r, "a", 10);
	assert_int_equal(rig_do(r, CMD_MIGRATE_4, &(struct cmd_migrate){ 1 }), 0);
	const struct cmd_in_sync_change change = { S("a"), S(ID), 9, 1, S("n1"), false };
	assert_int_equal(rig_do(r, CMD_IN_SYNC_CHANGE, &change), 0);
	while (fsm_migrated_format(r->f) < FSM_FORMAT_4)
		assert_int_equal(rig_do(r, CMD_MIGRATE_4, &(struct cmd_migrate){ 3 }), 0);
	assert_int_equal(rows(r, STORE_X_REPLICAS), 2); /* those with five replicas */
}

static void test_large_epochs_are_kept(void **state)
{
	struct place p = { .set = { (UINT64_C(1) << 48) - 2, 1, { { .id = S("n1") } } } };
	struct slot_replicas replicas, read;
	struct slot slot = { .replicas = &replicas };
	struct buf row = { 0 };
	(void)state;
	assert_true(packed_fit_replicas(&p, &replicas));
	packed_encode(&(struct packed){ .count = 1, .slots = &slot }, &row);
	assert_true(packed_get_slot((struct str){ (const char *)row.data, row.len }, 0, &slot, &read));
	assert_int_equal(read.epoch, p.set.epoch);
	p.set.epoch += 2;
	assert_false(packed_fit_replicas(&p, &replicas));
	buf_fini(&row);
}

/* As `veena moves abort` does for many moves. Each command changes the members of a slot, and so decodes the topic. */
static void test_entry_keeps_one_decoded_topic(void **state)
{
	enum { MOVES = 32 };
	struct rig *r = *state;
	const struct str members[] = { S("n1"), S("n2") };
	const struct cmd_topic_replicas two = { S("a"), S(ID), .replicas = { .value = 2, .set = true } };
	struct entry_builder b;
	assert_int_equal(rig_do(r, CMD_MIGRATE_4, &(struct cmd_migrate){ FSM_MIGRATE_ROWS_MAX }), 0);
	assert_int_equal(do_create(r, "a", ID, FSM_PARTITIONS_MAX), 0);
	assert_int_equal(rig_do(r, CMD_TOPIC_REPLICAS, &two), 0);
	entry_builder_init(&b);
	for (uint32_t p = 0; p < MOVES; p++) {
		const struct cmd_replicas_place place = { S("a"), S(ID), p, { members, 2 } };
		const struct cmd_replicas_change move = { S("a"), S(ID), p, 1, .add = S("n3"), .remove = S("n2") };
		const struct cmd_move_cancel cancel = { S("a"), S(ID), p, .target = S("n3") };
		assert_int_equal(rig_do(r, CMD_REPLICAS_PLACE, &place), 0);
		assert_int_equal(rig_do(r, CMD_REPLICAS_CHANGE, &move), 0);
		entry_builder_add(&b, CMD_MOVE_CANCEL, &cancel);
	}
	assert_int_equal(rig_run(r, &b).refusal, 0);
	assert_in_range(r->f->arena.used, 1, 1 << 20);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_slots_behave_like_rows),
		CASE(test_migration_from_format_1_indexes_every_row),
		CASE(test_entry_keeps_one_decoded_topic),
		cmocka_unit_test(test_large_epochs_are_kept),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
