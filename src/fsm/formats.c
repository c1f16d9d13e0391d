/* Migrates the state to a newer format by filling its derived indexes.
 *
 * A migration is a series of log entries. Each visits a bounded number of rows and stores its position in the same
 * transaction, so all servers migrate alike and a crash or a new leader continues where the last entry ended. Commands
 * maintain the new indexes from the start, which covers rows that change before the position.
 *
 *   x_state "migration":  0 u8 newest finished format   1 u8 current backfill   2 last key visited */
#include "fsm/formats.h"

#include <string.h>

#include "base/mem.h"
#include "fsm/partitions/partitions_internal.h"

#define KEY_MIGRATION STR_LIT("migration")
#define HEADER 2

const struct fsm_format_info fsm_formats[FSM_FORMAT_NEWEST + 1] = {
	[FSM_FORMAT_1] = { 0, CMD_CONTROL_PAUSE, STORE_X_COPYING + 1 },
	[FSM_FORMAT_2] = { CMD_MIGRATE, CMD_TOKEN_REVOKE, STORE_X_TOKENS + 1 },
	[FSM_FORMAT_3] = { CMD_MIGRATE_3, CMD_MAINTENANCE_END, STORE_X_PENDING + 1 },
	[FSM_FORMAT_4] = { CMD_MIGRATE_4, CMD_RECOVERY_REPLICAS, STORE_X_LOGINS + 1 },
	[FSM_FORMAT_5] = { CMD_MIGRATE_5, CMD_SERVER_CHANGE, STORE_X_RESUMED + 1 },
	[FSM_FORMAT_6] = { CMD_MIGRATE_6, CMD_RECOVERY_PROVISIONAL, STORE_X_RESUMED + 1 },
	[FSM_FORMAT_7] = { CMD_MIGRATE_7, CMD_POLICY_PUSH_7, STORE_X_RESUMED + 1 },
	[FSM_FORMAT_8] = { CMD_MIGRATE_8, CMD_SHARDS_PAUSE, STORE_X_RESUMED + 1 },
	[FSM_FORMAT_9] = { CMD_MIGRATE_9, COMMAND_MAX, STORE_DB_COUNT },
};

/* In order of format. The stored position refers to this table, so rows of a released format never change. */
static const struct backfill {
	enum fsm_format format;
	enum store_db source;
	int (*visit)(struct apply *a, struct str key); /* idempotent; NULL fills x_checksums */
} backfills[] = {
	{ FSM_FORMAT_2, STORE_TOPICS, NULL },
	{ FSM_FORMAT_2, STORE_X_TOPIC, NULL },
	{ FSM_FORMAT_2, STORE_X_LABELS, NULL },
	{ FSM_FORMAT_2, STORE_X_REPLICAS, NULL },
	{ FSM_FORMAT_2, STORE_MEMBERS, NULL },
	{ FSM_FORMAT_2, STORE_X_MEMBER, NULL },
	{ FSM_FORMAT_2, STORE_USERS, NULL },
	{ FSM_FORMAT_2, STORE_REMOTES, NULL },
	{ FSM_FORMAT_2, STORE_X_POLICIES, NULL },
	{ FSM_FORMAT_2, STORE_X_REPLICAS, redundancy_backfill },
	{ FSM_FORMAT_3, STORE_X_REPLICAS, handover_backfill },
	{ FSM_FORMAT_4, STORE_X_REPLICAS, slots_backfill },
	{ FSM_FORMAT_9, STORE_SCHEMAS, NULL },
	{ FSM_FORMAT_9, STORE_X_SETTINGS, NULL },
	{ FSM_FORMAT_9, STORE_X_CONTROL, NULL },
};

enum fsm_format fsm_format_of_type(uint32_t type)
{
	enum fsm_format format = FSM_FORMAT_1;
	while (format < FSM_FORMAT_NEWEST && type > fsm_formats[format].last_type)
		format++;
	return format;
}

enum fsm_format format_of(struct apply *a)
{
	return a->work ? fsm_format_of_type(a->work->state.max_entry_type) : fsm_get_format(a->txn);
}

struct position {
	uint8_t finished, backfill;
	struct str key; /* borrowed from the transaction */
};

static int load_position(struct store_txn *txn, struct position *out)
{
	struct str row;
	*out = (struct position){ .finished = FSM_FORMAT_1, .key = STR_LIT("") };
	const int rc = store_get(txn, STORE_X_STATE, KEY_MIGRATION, &row);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	if (row.len < HEADER || row.len > HEADER + STORE_KEY_MAX || (uint8_t)row.p[0] < FSM_FORMAT_1)
		return ERR_CORRUPT;
	*out = (struct position){ (uint8_t)row.p[0], (uint8_t)row.p[1], { row.p + HEADER, row.len - HEADER } };
	return 0;
}

int format_load_migrated(struct store_txn *txn, uint32_t *format)
{
	struct position at;
	const int rc = load_position(txn, &at);
	*format = at.finished;
	return rc;
}

bool fsm_is_migrated(struct store_txn *txn, enum fsm_format format)
{
	uint32_t finished;
	return format_load_migrated(txn, &finished) == 0 && finished >= format;
}

enum fsm_format fsm_migrated_format(const struct fsm *f)
{
	return (enum fsm_format)atomic_load(&f->migrated);
}

static bool is_pending(const struct position *at, enum fsm_format target)
{
	return at->backfill < ARRAY_LEN(backfills) && backfills[at->backfill].format <= target;
}

static int migrate(struct apply *a, enum fsm_format target, uint32_t rows)
{
	char row[HEADER + STORE_KEY_MAX];
	struct position at;
	if (rows == 0 || rows > FSM_MIGRATE_ROWS_MAX)
		return FSM_INVALID;
	int rc = load_position(a->txn, &at);
	if (rc || is_judging(a) || at.finished >= target)
		return rc;
	while (rows > 0 && is_pending(&at, target)) {
		const struct backfill *b = &backfills[at.backfill];
		struct str key;
		rc = store_find(a->txn, b->source, at.key, true, &key, NULL);
		if (rc == ERR_NOTFOUND) {
			at.backfill++;
			at.key.len = 0;
			continue;
		}
		if (rc)
			return rc;
		at.key = arena_str(a->arena, key); /* a write invalidates LMDB pointers */
		rc = b->visit ? b->visit(a, at.key) : checksum_backfill(a, b->source, at.key);
		if (rc)
			return rc;
		rows--;
	}
	rc = slots_flush(a);
	if (rc)
		return rc;
	a->work->state.migrated = is_pending(&at, target) ? at.finished : target;
	row[0] = (char)a->work->state.migrated;
	row[1] = (char)at.backfill;
	memcpy(row + HEADER, at.key.p, at.key.len);
	return fsm_put(a, STORE_X_STATE, KEY_MIGRATION, (struct str){ row, HEADER + at.key.len }, 0);
}

int fsm_migrate(struct apply *a, const void *command)
{
	const struct cmd_migrate *c = command;
	const int rc = migrate(a, fsm_format_of_type(a->type), c->rows);
	if (rc == 0 && a->type == CMD_MIGRATE_6 && !is_judging(a))
		fsm_touch(a, FSM_DOMAIN_MEMBERS); /* Whether a stopped broker awaits a verdict depends on the format. */
	return rc;
}
