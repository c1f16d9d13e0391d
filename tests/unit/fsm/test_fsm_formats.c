/* Released entry types are frozen, migrations are deterministic, and record checksums catch damage. */
#include "tests/support/fsm_harness.h"

#include <signal.h>
#include <sys/wait.h>

#include "fsm/policies/policies.h"
#include "fsm/settings.h"

/* Applies a release's recording (tests/fixtures/recording.h), appends its entries to `all`, and marks their types. */
static void replay(struct rig *r, const char *version, const char *name, struct buf *all, bool applied[UINT8_MAX + 1])
{
	static uint8_t bytes[1 << 16];
	char command[128];
	uint8_t head[12];
	snprintf(command, sizeof(command), "gzip -dc tests/fixtures/%s/%s.gz", version, name);
	FILE *in = popen(command, "r");
	assert_non_null(in);
	while (fread(head, sizeof(head), 1, in) == 1) {
		const struct entry e = {
			.index = ++r->index, .term = 1, .kind = ENTRY_COMMAND, .len = get_le32(head), .data = bytes
		};
		struct fsm_result result;
		assert_true(e.len <= sizeof(bytes) && fread(bytes, e.len, 1, in) == 1);
		assert_int_equal(rig_apply(r, &e, &result), 0);
		const unsigned type = entry_max_type(bytes, e.len);
		if (result.refusal != (int)get_le32(head + 4) || (uint32_t)digest(r).total != get_le32(head + 8))
			fail_msg("entry %" PRIu64 " of type %u has another result (\"%s\") or effect than in %s; add a "
			         "new entry type instead",
			         e.index, type, fsm_refusal_word(result.refusal), version);
		applied[type] |= result.refusal == 0;
		buf_put(all, bytes, e.len);
	}
	assert_int_equal(pclose(in), 0);
	assert_true(r->index > 1000);
}

static void expect_every_type(struct rig *r, const char *version, const bool applied[UINT8_MAX + 1])
{
	if (fsm_formats[fsm_format_of_type(fsm_applied_type(r->f))].last_type != fsm_applied_type(r->f))
		fail_msg("the format of %s has gained an entry type; add a new format instead", version);
	for (unsigned type = 1; type <= fsm_applied_type(r->f); type++)
		if (command_info(type) && !applied[type])
			fail_msg("%s never applied entry type %u", version, type);
}

/* A recording holds every name that its release accepted, as a MessagePack string. */
static void expect_known(struct rig *r, const struct buf *recorded, unsigned type, const void *command,
                         const char *name)
{
	char packed[64];
	struct arena a = { 0 };
	const int len = snprintf(packed, sizeof(packed), "%c%s", 0xa0 | (int)strlen(name), name);
	const int refusal = fsm_judge(rig_read(r), &(struct fsm_question){ type, command, 0, NULL }, &a, NULL, NULL);
	arena_fini(&a);
	if (refusal == 0 && !memmem(recorded->data, recorded->len, packed, (size_t)len))
		fail_msg("released entry type %u now accepts \"%s\"; add a new entry type instead", type, name);
}

static void expect_no_new_names(struct rig *r, const struct buf *recorded)
{
	uint64_t newest;
	for (unsigned type = 1; type <= fsm_applied_type(r->f); type++) {
		if (!command_info(type) || command_info(type)->payload != &cmd_setting_type)
			continue;
		for (const struct fsm_setting_info *s = fsm_settings; s < fsm_settings + FSM_SETTING_COUNT; s++)
			expect_known(r, recorded, type, &(struct cmd_setting){ .name = str_of(s->name) }, s->name);
	}
	assert_int_equal(fsm_get_policy_newest(rig_read(r), &newest), 0);
	for (int k = 0; k < POLICY_KIND_COUNT; k++) {
		const char *name = policy_kind_name((enum policy_kind)k);
		const struct str_pair kind = { str_of(name), S("return {}") };
		expect_known(r, recorded, CMD_POLICY_PUSH,
		             &(struct cmd_policy_push){ .version = newest + 1, .kinds = { &kind, 1 } }, name);
		expect_known(r, recorded, CMD_CONTROL_PAUSE,
		             &(struct cmd_control_pause){ .kind = kind.key, .paused = true }, name);
	}
}

static void test_released_entry_types_are_frozen(void **state)
{
	char line[256], version[32];
	size_t count = 0;
	FILE *releases = fopen("tests/releases.txt", "r");
	assert_non_null(releases);
	while (fgets(line, sizeof(line), releases)) {
		struct buf recorded = { 0 };
		bool applied[UINT8_MAX + 1] = { false };
		if (sscanf(line, "%31[0-9.]", version) != 1)
			continue;
		replay(*state, version, "entries", &recorded, applied);
		expect_every_type(*state, version, applied);
		expect_no_new_names(*state, &recorded);
		rig_migrate(*state);
		if (applied[CMD_MIGRATE_6]) {
			rig_drop(*state);
			rig_make(*state);
			replay(*state, version, "workers", &recorded, applied);
			rig_migrate(*state);
			rig_check(*state);
		}
		buf_fini(&recorded);
		rig_drop(*state);
		rig_make(*state);
		count++;
	}
	fclose(releases);
	assert_true(count > 0);
}

/* ---- migration ---- */

#define TOPICS 100
#define STEP_ROWS 3

static void create_numbered(struct rig *r, raft_index number)
{
	char name[32];
	snprintf(name, sizeof(name), "t%" PRIu64, number * 37 % 1009);
	assert_int_equal(do_create(r, name, "1111111111111111", 3), 0);
}

/* The entry depends only on its index. Writes land before and after the migration's position. */
static bool advance(struct rig *r)
{
	r->index = fsm_applied_index(r->f);
	r->time_ms = r->index;
	if (fsm_migrated_format(r->f) == FSM_FORMAT_2)
		return false;
	const uint64_t before = rows(r, STORE_X_CHECKSUMS);
	if (r->index < TOPICS || r->index % 4 == 3)
		create_numbered(r, r->index);
	else
		assert_int_equal(rig_do(r, CMD_MIGRATE, &(struct cmd_migrate){ STEP_ROWS }), 0);
	assert_in_range(rows(r, STORE_X_CHECKSUMS) - before, 0, r->index <= TOPICS ? 0 : STEP_ROWS);
	return true;
}

/* The child reports each entry and runs on, so the signal hits it at an arbitrary point. */
static void advance_until_killed(struct rig *r)
{
	int ends[2], status;
	char byte;
	rig_close(r, false);
	assert_int_equal(pipe(ends), 0);
	const pid_t child = fork();
	assert_true(child >= 0);
	if (child == 0) {
		rig_open(r);
		for (int i = 0; i < 10 && advance(r) && write(ends[1], "", 1) == 1; i++)
			;
		raise(SIGKILL);
	}
	close(ends[1]);
	assert_int_equal(read(ends[0], &byte, 1), 1);
	kill(child, SIGKILL);
	assert_true(waitpid(child, &status, 0) == child && WIFSIGNALED(status));
	close(ends[0]);
	rig_open(r);
}

static void test_migration_is_bounded_and_survives_kills(void **state)
{
	struct rig *killed = *state, calm;
	rig_make(&calm);
	while (advance(&calm))
		;
	while (killed->index < TOPICS)
		advance(killed);
	while (fsm_migrated_format(killed->f) < FSM_FORMAT_2) {
		advance_until_killed(killed);
		rig_check(killed);
	}
	assert_int_equal(digest(killed).total, digest(&calm).total);
	assert_int_equal(rows(killed, STORE_X_CHECKSUMS), 2 * rows(killed, STORE_TOPICS));
	assert_int_equal(rig_do(&calm, CMD_MIGRATE, &(struct cmd_migrate){ FSM_MIGRATE_ROWS_MAX + 1 }), FSM_INVALID);
	rig_drop(&calm);
}

/* ---- record checksums ---- */

static void count_damage(void *arg, const char *what)
{
	assert_non_null(strstr(what, "is corrupt"));
	++*(int *)arg;
}

/* Changes a record without its checksum. NULL deletes it. */
static void damage(struct rig *r, enum store_db db, const char *key, const char *value)
{
	struct store_txn *t;
	fsm_read_end(&r->reader);
	assert_int_equal(store_begin_write(fsm_store(r->f), &t, NULL), 0);
	assert_int_equal(value ? store_put(t, db, str_of(key), str_of(value)) : store_del(t, db, str_of(key)), 0);
	assert_int_equal(store_commit(t, NULL), 0);
}

static void test_verified_reads_catch_changed_lost_and_stray_records(void **state)
{
	struct rig *r = *state;
	struct str value;
	int reports = 0;
	assert_int_equal(do_user(r, "changed", false) | do_user(r, "lost", false) | do_user(r, "whole", false), 0);
	rig_migrate(r);
	store_on_damage(fsm_store(r->f), count_damage, &reports);
	damage(r, STORE_USERS, "changed", "{}");
	damage(r, STORE_USERS, "lost", NULL);
	damage(r, STORE_USERS, "stray", "{}");
	assert_int_equal(store_get(rig_read(r), STORE_USERS, S("changed"), &value), 0);
	fsm_reader_verify(&r->reader, true);
	assert_int_equal(store_get(rig_read(r), STORE_USERS, S("whole"), &value), 0);
	assert_int_equal(store_get(rig_read(r), STORE_USERS, S("absent"), &value), ERR_NOTFOUND);
	assert_int_equal(store_get(rig_read(r), STORE_USERS, S("changed"), &value), ERR_CORRUPT);
	assert_int_equal(store_get(rig_read(r), STORE_USERS, S("lost"), &value), ERR_CORRUPT);
	assert_int_equal(store_find(rig_read(r), STORE_USERS, S("s"), false, NULL, NULL), ERR_CORRUPT);
	assert_int_equal(reports, 3);
	rig_close(r, false);
}

static void test_apply_does_not_checksum_a_damaged_owner(void **state)
{
	struct rig *r = *state;
	struct entry_builder b;
	struct fsm_result result;
	int reports = 0;
	rig_migrate(r);
	assert_int_equal(do_create(r, "t", "1111111111111111", 3), 0);
	assert_int_equal(do_assign(r, "t", 0, "b1"), 0);
	store_on_damage(fsm_store(r->f), count_damage, &reports);
	damage(r, STORE_ASSIGNMENTS, "t:0", "{\"topic\":\"t\",\"partition\":0,\"owner_id\":\"b3\"}");
	entry_builder_init(&b);
	entry_builder_add(&b, CMD_MOVE_TARGET, &(struct cmd_move_target){ S("t"), 0, S("b2") });
	struct entry e = rig_entry_of(r, &b);
	assert_int_equal(rig_apply(r, &e, &result), ERR_CORRUPT);
	assert_int_equal(reports, 1);
	assert_true(str_is(owner_at(r, "t", 0).owner, "b1"));
	entry_unref(&e);
	entry_builder_fini(&b);
	rig_close(r, false);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		CASE(test_released_entry_types_are_frozen),
		CASE(test_migration_is_bounded_and_survives_kills),
		CASE(test_verified_reads_catch_changed_lost_and_stray_records),
		CASE(test_apply_does_not_checksum_a_damaged_owner),
	};
	return cmocka_run_group_tests_name("fsm_formats", tests, NULL, NULL);
}
