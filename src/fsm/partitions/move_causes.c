/* Store the causes of a partition's moves in one row of x_pending, under PENDING_CAUSE.
 *
 *   per move: u8 cause   u8 length, target
 *
 * A cause is deleted when its move ends, so a later move to the same member cannot inherit it. */
#include "fsm/partitions/move_causes.h"

#include "fsm/partitions/partitions_internal.h"

#define ITEM_HEADER 2

struct item {
	enum move_cause cause;
	struct str target;
};

/* Returns false at the end of the row. `rest` is then empty, unless the row is damaged. */
static bool take_item(struct str *rest, struct item *out)
{
	if (rest->len < ITEM_HEADER)
		return false;
	const uint8_t cause = (uint8_t)rest->p[0];
	const size_t size = ITEM_HEADER + (uint8_t)rest->p[1];
	if (cause >= MOVE_CAUSE_COUNT || size > rest->len)
		return false;
	*out = (struct item){ cause, { rest->p + ITEM_HEADER, size - ITEM_HEADER } };
	*rest = (struct str){ rest->p + size, rest->len - size };
	return true;
}

static void put_item(struct buf *row, struct item item)
{
	buf_putc(row, (char)item.cause);
	buf_putc(row, (char)item.target.len);
	buf_put(row, item.target.p, item.target.len);
}

/* A missing row reads as an empty one. */
static int read_row(struct store_txn *txn, struct str key, struct str *out)
{
	const int rc = store_get(txn, STORE_X_PENDING, key, out);
	if (rc == ERR_NOTFOUND) {
		*out = STR_LIT("");
		return 0;
	}
	return rc;
}

static int check_end(struct store_txn *txn, struct str rest)
{
	return rest.len == 0 ? 0 : store_report_damage(txn, STORE_X_PENDING, "unsupported row format");
}

int fsm_get_move_cause(struct store_txn *txn, struct str topic, uint32_t partition, struct str target,
                       enum move_cause *out)
{
	uint8_t key[STORE_KEY_MAX];
	struct str row;
	struct item item;
	*out = MOVE_CAUSE_UNKNOWN;
	const int rc = read_row(txn, key_held(key, PENDING_CAUSE, topic, partition), &row);
	if (rc)
		return rc;
	while (take_item(&row, &item)) {
		if (str_eq(item.target, target))
			*out = item.cause;
	}
	return check_end(txn, row);
}

void fsm_add_move_cause(struct entry_builder *b, struct str topic, int64_t partition, struct str target,
                        enum move_cause cause)
{
	if (cause == MOVE_CAUSE_UNKNOWN)
		return;
	const struct cmd_move_cause command = { topic, partition, target, move_cause_name(cause) };
	entry_builder_add(b, CMD_MOVE_CAUSE, &command);
}

static bool is_moving_to(const struct place *p, struct str target)
{
	if (target.len == 0)
		return false;
	const struct fsm_replica *r = fsm_replicas_find(&p->set, target);
	return r ? fsm_replica_is_moving(r) : str_eq(p->target, target);
}

bool move_causes_match_place(struct str row, const struct place *p)
{
	struct item item;
	while (take_item(&row, &item)) {
		if (!is_moving_to(p, item.target))
			return false;
	}
	return row.len == 0;
}

/* Keeps the causes of the moves that `p` has in flight, and sets that of `added` unless it is NULL. */
static int rewrite_row(struct apply *a, const struct place *p, const struct item *added)
{
	uint8_t bytes[STORE_KEY_MAX];
	const struct str key = key_held(bytes, PENDING_CAUSE, p->topic, p->partition);
	struct str row;
	struct item item;
	int rc = read_row(a->txn, key, &row);
	if (rc || (row.len == 0 && !added))
		return rc;
	buf_clear(&a->value);
	while (take_item(&row, &item)) {
		const bool is_replaced = added && str_eq(item.target, added->target);
		if (is_moving_to(p, item.target) && !is_replaced)
			put_item(&a->value, item);
	}
	rc = check_end(a->txn, row);
	if (rc)
		return rc;
	if (added)
		put_item(&a->value, *added);
	if (a->value.len == 0)
		return fsm_del(a, STORE_X_PENDING, key);
	return fsm_put(a, STORE_X_PENDING, key, (struct str){ (const char *)a->value.data, a->value.len }, 0);
}

static bool ends_a_move(const struct place *before, const struct place *now)
{
	for (const struct fsm_replica *r = before->set.items; r < before->set.items + before->set.count; r++) {
		if (fsm_replica_is_moving(r) && !is_moving_to(now, r->id))
			return true;
	}
	return before->target.len > 0 && !is_moving_to(now, before->target);
}

int move_causes_update_place(struct apply *a, const struct place *before, const struct place *now)
{
	return ends_a_move(before, now) ? rewrite_row(a, now, NULL) : 0;
}

/* The command only explains another one, so it does nothing if that has left no move in flight. */
int fsm_move_cause(struct apply *a, const void *command)
{
	const struct cmd_move_cause *c = command;
	const struct item item = { move_cause_parse(c->cause), c->target };
	struct place p;
	if (item.cause == MOVE_CAUSE_UNKNOWN || item.target.len > UINT8_MAX)
		return FSM_INVALID;
	const int rc = place_load(a, c->topic, c->partition, &p);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	if (is_judging(a) || !is_moving_to(&p, c->target))
		return 0;
	return rewrite_row(a, &p, &item);
}
