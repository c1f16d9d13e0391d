/*   x_state   "rule_rates" -> for each member: u64 rate, u8 length of the id, the id */
#include "fsm/partitions/rule_rates.h"

#include "fsm/partitions/partitions_internal.h"
#include "model/rules.h"

#define KEY STR_LIT("rule_rates")
#define HEADER 9

static struct str read_row(struct store_txn *txn)
{
	struct str row;
	return store_get(txn, STORE_X_STATE, KEY, &row) == 0 ? row : STR_LIT("");
}

static bool take_rate(struct str *rest, struct rule_rate *out)
{
	if (rest->len < HEADER || rest->len - HEADER < (uint8_t)rest->p[HEADER - 1])
		return false;
	out->rate = (int64_t)get_le64(rest->p);
	out->member = (struct str){ rest->p + HEADER, (uint8_t)rest->p[HEADER - 1] };
	rest->p += HEADER + out->member.len;
	rest->len -= HEADER + out->member.len;
	return true;
}

bool fsm_get_rule_rate(struct store_txn *txn, struct str member, int64_t *rate)
{
	struct rule_rate stored;
	for (struct str rest = read_row(txn); take_rate(&rest, &stored);) {
		if (str_eq(stored.member, member)) {
			*rate = stored.rate;
			return true;
		}
	}
	return false;
}

bool fsm_has_rule_rates(struct store_txn *txn, const struct cmd_rule_rates *rates)
{
	const struct rule_rate *items = rates->rates.items;
	struct str rest = read_row(txn);
	struct rule_rate stored;
	for (size_t i = 0; i < rates->rates.count; i++) {
		if (!take_rate(&rest, &stored) || stored.rate != items[i].rate ||
		    !str_eq(stored.member, items[i].member))
			return false;
	}
	return rest.len == 0;
}

int fsm_rule_rates(struct apply *a, const void *command)
{
	const struct cmd_rule_rates *c = command;
	const struct rule_rate *items = c->rates.items;
	buf_clear(&a->value);
	for (size_t i = 0; i < c->rates.count; i++) {
		char header[HEADER];
		if (!rule_member_id(items[i].member) || items[i].rate < 0)
			return FSM_INVALID;
		put_le64(header, (uint64_t)items[i].rate);
		header[HEADER - 1] = (char)items[i].member.len;
		buf_put(&a->value, header, HEADER);
		buf_put(&a->value, items[i].member.p, items[i].member.len);
	}
	if (is_judging(a))
		return 0;
	if (c->rates.count == 0)
		return fsm_del(a, STORE_X_STATE, KEY);
	return fsm_put(a, STORE_X_STATE, KEY, (struct str){ (const char *)a->value.data, a->value.len }, 0);
}
