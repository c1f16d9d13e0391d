/* Keep the fencing tokens above those of every earlier cluster.
 *
 * A restore continues the log index from the clock. That is not enough after `load`, which starts a new log, or if the
 * clock was set back. A running cluster cannot skip indexes, so its versions then run ahead of them by an offset.
 *
 *   x_state   "tokens" -> u64 offset, u64 floor
 *             "shard_token" -> u64, the last one that a shard got */
#include "base/fault.h"
#include "base/mem.h"
#include "fsm/recovery/recovery_internal.h"
#include "fsm/workers/workers_internal.h"

#define KEY_TOKENS STR_LIT("tokens")
#define ROW_BYTES 16
#define TOKEN_MAX (1ull << 52) /* A clock or a report that is further ahead than this is wrong. */

int tokens_load(struct store_txn *txn, struct fsm_tokens *out)
{
	struct str row;
	*out = (struct fsm_tokens){ 0 };
	const int rc = store_get(txn, STORE_X_STATE, KEY_TOKENS, &row);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	if (row.len != ROW_BYTES)
		return ERR_CORRUPT;
	*out = (struct fsm_tokens){ get_le64(row.p), get_le64(row.p + 8) };
	return 0;
}

raft_index fsm_index_of_version(struct store_txn *txn, uint64_t version)
{
	struct fsm_tokens tokens;
	return tokens_load(txn, &tokens) == 0 && version > tokens.floor ? version - tokens.offset : version;
}

static uint64_t clock_token(uint64_t now_ms)
{
	const uint64_t ticks =
	    now_ms > RECOVERY_CLOCK_START_MS ? (now_ms - RECOVERY_CLOCK_START_MS) * RECOVERY_TICKS_PER_MS : 0;
	return ticks < TOKEN_MAX ? ticks : 0;
}

raft_index tokens_first_index(const struct fsm_state *restored, uint64_t now_ms)
{
	const uint64_t last = restored->applied + restored->tokens.offset, ticks = clock_token(now_ms);
	return ticks > last && !SIM_FAULT("restore-repeats-tokens") ? ticks : last + RECOVERY_INDEX_MARGIN;
}

static int load_shard_token(struct apply *a, uint64_t *out)
{
	struct str row;
	const int rc = store_get(a->txn, STORE_X_STATE, KEY_SHARD_TOKEN, &row);
	*out = rc == 0 && row.len == sizeof(*out) ? get_le64(row.p) : 0;
	return rc == ERR_NOTFOUND ? 0 : rc;
}

static int store_shard_token(struct apply *a, uint64_t token)
{
	char row[sizeof(token)];
	put_le64(row, token);
	return fsm_put(a, STORE_X_STATE, KEY_SHARD_TOKEN, (struct str){ row, sizeof(row) }, 0);
}

/* Workers store nothing, so none can report the tokens of an earlier cluster. The clock is ahead of those. */
int tokens_next_for_shard(struct apply *a, uint64_t *token)
{
	uint64_t last;
	const int rc = load_shard_token(a, &last);
	const uint64_t floors[] = { last, version_of(a), clock_token(a->time_ms) };
	for (size_t i = 0; i < ARRAY_LEN(floors) && !SIM_FAULT("shard-tokens-restart"); i++)
		*token = floors[i] > *token ? floors[i] : *token;
	return rc ? rc : store_shard_token(a, ++*token);
}

/* The index has continued from the clock. If the shards' tokens are ahead of it, that clock is behind. */
int tokens_on_restore(struct apply *a)
{
	uint64_t last;
	int rc = load_shard_token(a, &last);
	if (rc == 0 && last >= a->index)
		rc = store_shard_token(a, last + RECOVERY_INDEX_MARGIN);
	a->work->state.tokens = (struct fsm_tokens){ 0 };
	return rc ? rc : fsm_del(a, STORE_X_STATE, KEY_TOKENS);
}

/* `floor` must exceed the current version. */
static int raise_floor(struct apply *a, uint64_t floor)
{
	char row[ROW_BYTES];
	if (format_of(a) < FSM_FORMAT_3 || floor >= TOKEN_MAX)
		return 0;
	a->work->state.tokens = (struct fsm_tokens){ floor + 1 - a->index, floor };
	put_le64(row, a->work->state.tokens.offset);
	put_le64(row + 8, floor);
	return fsm_put(a, STORE_X_STATE, KEY_TOKENS, (struct str){ row, sizeof(row) }, 0);
}

/* Older brokers do not report the index that they have seen, so the clock stands in for it. */
int tokens_on_adoption(struct apply *a, const struct fsm_recovery *hold)
{
	const uint64_t ticks = clock_token(a->time_ms), version = version_of(a);
	return hold->restored || version >= RECOVERY_INDEX_MARGIN || ticks <= version ? 0 : raise_floor(a, ticks);
}

uint64_t tokens_floor(const struct apply *a, const struct fsm_recovery *hold)
{
	const uint64_t floor = a->work->state.tokens.floor;
	return floor > hold->index ? floor : hold->index;
}

/* The margin covers the tokens that the earlier cluster issued after the last one that a broker stored. */
int tokens_on_evidence(struct apply *a, const struct fsm_recovery *hold, uint64_t token, bool is_foreign)
{
	const uint64_t version = version_of(a);
	const bool overlaps = is_foreign && hold->restored && token > tokens_floor(a, hold);
	if (!(token > version || overlaps) || token >= TOKEN_MAX || SIM_FAULT("restore-repeats-tokens"))
		return 0;
	return raise_floor(a, (token > version ? token : version) + RECOVERY_EPOCH_MARGIN);
}
