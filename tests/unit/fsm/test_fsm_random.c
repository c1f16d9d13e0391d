/* Random logs: the same entries give the same bytes whatever the batches, restarts and images in between, everything
 * derived fits the records at every look, no version ever goes back, and watchers are told what is there. */
#include "tests/support/fsm_harness.h"

#include "fsm/changes/initial_state.h"
#include "fsm/fsm_internal.h"
#include "tests/support/command_random.h"
#include "tests/support/scaled.h"

#define ENTRIES 2500
#define SEEDS SCALED(6, 2)
#define SEEDS_MAX SCALED(60, 2)

static const char *const topics[] = { "orders", "Orders", "a", "ab", "A", "orders.eu", "b", "x" };
static const char *const members[] = { "n1", "n2", "n3", "n10", "m", "last" };

struct dice {
	struct rand r;
	struct command_dice commands;
	bool applied[256]; /* types of which a command was applied */
};

static uint64_t roll(struct dice *d, uint64_t n)
{
	return rand_below(&d->r, n);
}

/* Chance seldom leaves a broker that is dead and holds nothing, so this removal brings its own. */
static void add_dead_removal(struct entry_builder *b)
{
	const struct str id = STR_LIT("gone");
	const struct cmd_member_register m = { .id = id,
		                               .addr = STR_LIT("h:1"),
		                               .session = STR_LIT("cccccccccccccccc") };
	entry_builder_add(b, CMD_MEMBER_REGISTER, &m); /* A lease would still be active in the same entry. */
	entry_builder_add(b, CMD_MEMBER_DEAD, &(struct cmd_name){ id });
	entry_builder_add(b, CMD_MEMBER_REMOVE_DEAD, &(struct cmd_member_remove_dead){ .id = id, .at = 1 });
}

/* Fits the state of `r`, mostly. */
static struct entry random_entry(struct dice *d, struct rig *r)
{
	struct entry_builder b;
	if (roll(d, 20) == 0)
		return (struct entry){ .index = ++r->index, .term = r->term, .kind = ENTRY_NOOP };
	entry_builder_init(&b);
	d->commands.txn = rig_read(r);
	unsigned type = dice_type(&d->commands);
	for (uint64_t n = roll(d, 4) ? 1 : 1 + roll(d, 4); n > 0; n--) {
		if (type == CMD_MEMBER_REMOVE_DEAD && roll(d, 2))
			add_dead_removal(&b);
		else
			dice_add(&d->commands, type, &b);
		if (roll(d, 2)) /* else another one of the same: placements share what they write */
			type = dice_type(&d->commands);
	}
	fsm_read_end(&r->reader);
	struct entry e = rig_entry_of(r, &b);
	entry_builder_fini(&b);
	r->term += roll(d, 50) == 0;
	return e;
}

static void note_applied(struct dice *d, const struct entry *e)
{
	struct entry_view v;
	struct entry_command c;
	const uint8_t *at = NULL;
	if (e->kind != ENTRY_COMMAND)
		return;
	assert_int_equal(entry_decode(e->data, e->len, &v, NULL), 0);
	while (entry_next(&v, &at, &c))
		d->applied[c.type] = true;
}

static void restart_or_restore(struct rig *r, struct dice *d)
{
	char path[128];
	if (roll(d, 2)) {
		rig_close(r, roll(d, 2));
		rig_open(r);
		return;
	}
	snprintf(path, sizeof(path), "%s/%s", r->dir, STORE_RESTORE_FILE);
	assert_int_equal(store_copy(fsm_store(r->f), path, NULL), 0);
	if (fsm_replace(r->f, path, &r->err) != 0)
		fail_msg("%s", r->err.msg);
}

/* Of each name and domain, as of the last look. */
struct versions {
	raft_index topic[ARRAY_LEN(topics)];
	struct fsm_topic_versions rows[ARRAY_LEN(topics)];
	raft_index domain[FSM_DOMAIN_COUNT];
};

/* No version goes back, and where an entry was refused none has moved. */
static void watch_versions(struct rig *r, struct versions *v, bool refused)
{
	struct store_txn *txn = rig_read(r);
	struct versions now;
	for (size_t i = 0; i < ARRAY_LEN(topics); i++) {
		now.topic[i] = fsm_topic_version(r->f, str_of(topics[i]));
		assert_int_equal(fsm_get_topic_versions(txn, str_of(topics[i]), &now.rows[i]), 0);
		assert_true(now.topic[i] >= v->topic[i]);
		assert_true(now.rows[i].assignments >= v->rows[i].assignments);
		assert_true(now.rows[i].schema >= v->rows[i].schema);
	}
	for (int d = 0; d < FSM_DOMAIN_COUNT; d++) {
		assert_int_equal(fsm_get_domain_version(txn, (enum fsm_domain)d, &now.domain[d]), 0);
		assert_true(now.domain[d] >= v->domain[d]);
	}
	if (refused)
		assert_memory_equal(&now, v, sizeof(now));
	*v = now;
	fsm_read_end(&r->reader);
}

/* The next change with its record as watchers get it, added to the sum of what they are told of its entry. */
static bool next_change(struct rig *r, struct fsm_change_pos *pos, struct fsm_change *c, struct buf *record,
                        uint64_t *told)
{
	if (fsm_changes_next(r->f, pos, c) != 0)
		return false;
	buf_clear(record);
	fsm_change_put_record(c, record);
	const struct str json = { (const char *)record->data, record->len };
	told[c->index] += fsm_hash(c->key) + 3 * fsm_hash(json) + 5 * fsm_hash(c->members) + c->op + c->more;
	return true;
}

/* Each put that the newest entry has in the list of changes carries the record that a reader finds. */
static void check_changes(struct rig *r, struct fsm_change_pos *pos, uint64_t *sums)
{
	struct store_txn *txn = rig_read(r);
	struct buf told = { 0 }, there = { 0 };
	struct arena arena = { 0 };
	struct fsm_change c;
	while (next_change(r, pos, &c, &told, sums)) {
		buf_clear(&there);
		if (c.op != FSM_OP_PUT || c.domain == FSM_DOMAIN_TOMBSTONES)
			continue;
		const int rc = fsm_watched_record(txn, &arena, c.domain, c.key, &there);
		if (rc != 0)
			assert_int_equal(rc, ERR_NOTFOUND);
		if (rc == 0 && strcmp(buf_cstr(&told), buf_cstr(&there)) != 0)
			fail_msg(STR_FMT ": told %s, there is %s", STR_ARG(c.key), buf_cstr(&told), buf_cstr(&there));
	}
	arena_fini(&arena);
	buf_fini(&told);
	buf_fini(&there);
	fsm_read_end(&r->reader);
}

/* The same of entries that were applied together. */
static void read_changes(struct rig *r, struct fsm_change_pos *pos, uint64_t *sums)
{
	struct buf told = { 0 };
	struct fsm_change c;
	while (next_change(r, pos, &c, &told, sums))
		;
	buf_fini(&told);
}

/* Makes the log and applies it, one entry after the other, each made for the state it meets. */
static void write_log(struct rig *r, struct dice *d, struct entry *log, size_t n, struct fsm_result *results,
                      uint64_t *told)
{
	struct versions seen = { 0 };
	struct fsm_change_pos pos = { 0 };
	fsm_changes_end(r->f, &pos);
	for (size_t i = 0; i < n; i++) {
		log[i] = random_entry(d, r);
		if (fsm_apply(r->f, &log[i], 1, &results[i], &r->err) != 0)
			fail_msg("%s", r->err.msg);
		if (results[i].refusal == 0)
			note_applied(d, &log[i]);
		watch_versions(r, &seen, results[i].refusal != 0);
		check_changes(r, &pos, told);
		if (roll(d, 100) == 0)
			rig_check(r);
	}
	fsm_changes_leave(&pos);
	rig_check(r);
}

/* Gives `log` in batches of at most `most` entries, with restarts and images in between, looking at the whole state now
 * and then. */
static void replay_log(struct rig *r, struct dice *d, const struct entry *log, size_t n, size_t most,
                       struct fsm_result *results, uint64_t *told)
{
	struct versions seen = { 0 };
	struct fsm_change_pos pos = { 0 };
	fsm_changes_end(r->f, &pos);
	for (size_t i = 0; i < n;) {
		size_t take = 1 + roll(d, most);
		if (take > n - i)
			take = n - i;
		if (fsm_apply(r->f, log + i, take, results + i, &r->err) != 0)
			fail_msg("%s", r->err.msg);
		i += take;
		r->index = log[i - 1].index;
		watch_versions(r, &seen, take == 1 && results[i - 1].refusal != 0);
		read_changes(r, &pos, told);
		if (roll(d, 40) == 0) {
			fsm_changes_leave(&pos);
			restart_or_restore(r, d);
			fsm_changes_end(r->f, &pos);
			watch_versions(r, &seen, false); /* a start may move them */
		}
		if (roll(d, 100) == 0)
			rig_check(r);
	}
	fsm_changes_leave(&pos);
	rig_check(r);
}

/* Every record of both, byte by byte; only the transaction id may differ. */
static void assert_same_bytes(struct rig *x, struct rig *y)
{
	struct store_txn *left = rig_read(x), *right = rig_read(y);
	for (int db = 0; db < STORE_DB_COUNT; db++) {
		struct store_cursor *l, *r;
		struct str lk, lv, rk, rv;
		assert_int_equal(store_cursor_open(left, (enum store_db)db, &l), 0);
		assert_int_equal(store_cursor_open(right, (enum store_db)db, &r), 0);
		int lrc = store_cursor_seek(l, NONE, &lk, &lv), rrc = store_cursor_seek(r, NONE, &rk, &rv);
		while (lrc == 0 && rrc == 0) {
			if (!str_eq(lk, rk) || (!str_is(lk, "txid") && !str_eq(lv, rv)))
				fail_msg("%s: " STR_FMT " and " STR_FMT, store_db_name((enum store_db)db), STR_ARG(lk),
				         STR_ARG(rk));
			lrc = store_cursor_next(l, &lk, &lv);
			rrc = store_cursor_next(r, &rk, &rv);
		}
		assert_int_equal(lrc, ERR_NOTFOUND);
		assert_int_equal(rrc, ERR_NOTFOUND);
		store_cursor_close(l);
		store_cursor_close(r);
	}
	fsm_read_end(&x->reader);
	fsm_read_end(&y->reader);
}

static void one_seed(struct dice *d, uint64_t seed)
{
	struct entry *log = mem_alloc(ENTRIES * sizeof(*log));
	struct fsm_result *first = mem_alloc(ENTRIES * sizeof(*first)), *again = mem_alloc(ENTRIES * sizeof(*again));
	struct rig one, other;
	uint64_t *told = mem_zalloc((ENTRIES + 1) * sizeof(*told));
	uint64_t *told_again = mem_zalloc((ENTRIES + 1) * sizeof(*told_again));
	size_t applied = 0;
	rand_seed(&d->r, seed);
	rig_make(&one);
	rig_make(&other);
	write_log(&one, d, log, ENTRIES, first, told);
	replay_log(&other, d, log, ENTRIES, roll(d, 2) ? 40 : 512, again, told_again);
	for (size_t i = 0; i < ENTRIES; i++) {
		applied += first[i].refusal == 0;
		/* an entry before a restart was passed over by no one: results are of the entry, not of the run */
		assert_int_equal(first[i].refusal, again[i].refusal);
		assert_int_equal(first[i].command, again[i].command);
	}
	assert_memory_equal(told, told_again, (ENTRIES + 1) * sizeof(*told));
	/* a log that is all refusals would prove little */
	assert_in_range(applied, ENTRIES / 6, ENTRIES - ENTRIES / 6);
	assert_int_equal(digest(&one).total, digest(&other).total);
	assert_same_bytes(&one, &other);
	for (size_t i = 0; i < ENTRIES; i++)
		entry_unref(&log[i]);
	rig_drop(&one);
	rig_drop(&other);
	mem_free(log);
	mem_free(first);
	mem_free(again);
	mem_free(told);
	mem_free(told_again);
	slab_drain_pool();
}

/* Types of which no command was ever applied: they were not tried. command_random.h says what to do about them. */
static size_t count_missing(const struct dice *d, bool name_them)
{
	static const struct {
		unsigned type;
		const char *name;
	} types[] = {
#define TYPE(id, number, text, tag, type) { (number), #id },
		COMMAND_MAP(TYPE)
#undef TYPE
	};
	size_t missing = 0;
	for (size_t i = 0; i < ARRAY_LEN(types); i++) {
		if (d->applied[types[i].type])
			continue;
		if (name_them)
			print_error("CMD_%s (%u) was never applied: see command_random.h\n", types[i].name,
			            types[i].type);
		missing++;
	}
	return missing;
}

/* narad 64: one random log, handed over in one go, in batches, with restarts and through an image in between. */
static void test_equal_logs_give_equal_bytes(void **state)
{
	(void)state;
	struct dice d = { .commands = { .rng = &d.r, .restores = true } };
	memcpy(d.commands.topics, topics, sizeof(topics));
	memcpy(d.commands.members, members, sizeof(members));
	/* More seeds when one of the rare types had no luck yet. */
	for (uint64_t seed = 1; seed <= SEEDS || (seed <= SEEDS_MAX && count_missing(&d, false)); seed++) {
		print_message("seed %" PRIu64 "\n", seed);
		one_seed(&d, seed);
	}
	arena_fini(&d.commands.arena);
	if (SEEDS < SEEDS_MAX)
		assert_int_equal(count_missing(&d, true), 0);
}

/* The slow check sees each kind of damage: proof that its silence means something. */
static void test_check_sees_damage(void **state)
{
	struct rig *r = *state;
	static const struct {
		enum store_db db;
		const char *key;
		size_t key_len;
	} targets[] = {
		{ STORE_TOPICS, "orders", 6 },
		{ STORE_ASSIGNMENTS, "orders:0", 8 },
		{ STORE_X_TOPIC, "orders", 6 },
		{ STORE_X_FOLD, "orders\0orders", 13 },
		{ STORE_X_BY_USER, "ann\0orders", 10 },
		{ STORE_X_BY_MEMBER, "n1\0orders\0\0\0", 12 },
		{ STORE_X_MEMBER, "n1", 2 },
		{ STORE_X_MOVE, "orders\0\0\0", 9 },
		{ STORE_X_UNPLACED, "orders", 6 },
		{ STORE_X_ORPHAN, "ghost\0\0\7", 8 },
		{ STORE_SCHEMAS, "orders:1", 8 },
		{ STORE_MEMBERS, "n1", 2 },
		{ STORE_REMOVED_MEMBERS, "gone", 4 },
		{ STORE_USERS, "ann", 3 },
		{ STORE_X_BY_REMOTE, "eu\0stub", 7 },
	};
	struct topic t = topic_of("orders", "1111111111111111", 3);
	t.owner = S("ann");
	assert_int_equal(do_create_with(r, t, "{}", NULL), 0);
	assert_int_equal(do_join(r, "n1", 1), 0);
	assert_int_equal(do_place(r, "orders", "1111111111111111", 0, "n1"), 0);
	assert_int_equal(do_target(r, "orders", 0, "n2"), 0);
	assert_int_equal(do_assign(r, "ghost", 7, "n1"), 0);
	assert_int_equal(do_remove(r, "gone"), 0);
	assert_int_equal(do_user(r, "ann", false), 0);
	const struct remote_link link = { .name = S("eu"), .topic = S("t"), .lanes = 1 };
	struct topic stub = topic_of("stub", "2222222222222222", 0);
	stub.role = S("child");
	stub.parent = S("p");
	stub.remote = &link;
	assert_int_equal(rig_do(r, CMD_TOPIC_CREATE, &stub), 0);
	rig_check(r);
	for (size_t i = 0; i < ARRAY_LEN(targets); i++) {
		const struct str key = { targets[i].key, targets[i].key_len };
		struct store_txn *txn;
		struct err e = { 0 };
		assert_int_equal(store_begin_write(fsm_store(r->f), &txn, NULL), 0);
		assert_int_equal(fsm_check(txn, &e), 0);
		assert_int_equal(store_del(txn, targets[i].db, key), 0);
		if (fsm_check(txn, &e) != ERR_CORRUPT)
			fail_msg("%s: a missing row was not seen", store_db_name(targets[i].db));
		assert_string_not_equal(e.msg, "");
		store_abort(txn);
		/* and one too many */
		assert_int_equal(store_begin_write(fsm_store(r->f), &txn, NULL), 0);
		assert_int_equal(store_put(txn, targets[i].db, S("x\0y\0\0"), S("{}")), 0);
		if (fsm_check(txn, &e) != ERR_CORRUPT)
			fail_msg("%s: a row too many was not seen", store_db_name(targets[i].db));
		store_abort(txn);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_equal_logs_give_equal_bytes),
		CASE(test_check_sees_damage),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
