#include "control/lane/copy_rates.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/log.h"
#include "fsm/partitions/rule_rates.h"

void copy_rates_init(struct copy_rates *r)
{
	pthread_mutex_init(&r->lock, NULL);
}

void copy_rates_fini(struct copy_rates *r)
{
	pthread_mutex_destroy(&r->lock);
	buf_fini(&r->given);
}

void copy_rates_forget(struct copy_rates *r)
{
	pthread_mutex_lock(&r->lock);
	buf_clear(&r->given);
	r->is_planned = false;
	pthread_mutex_unlock(&r->lock);
}

static size_t count_rates(const struct buf *list)
{
	return list->len / sizeof(struct view_copy_rate);
}

static int compare_members(const void *a, const void *b)
{
	return strcmp(((const struct view_copy_rate *)a)->member, ((const struct view_copy_rate *)b)->member);
}

static const struct view_copy_rate *find_rate(const struct buf *list, const struct view_copy_rate *key)
{
	return list->len ? bsearch(key, list->data, count_rates(list), sizeof(*key), compare_members) : NULL;
}

static bool log_changes(const struct buf *before, const struct buf *after)
{
	const struct view_copy_rate *old = (const void *)before->data, *new = (const void *)after->data;
	bool has_changed = false;
	for (size_t i = 0; i < count_rates(after); i++) {
		const struct view_copy_rate *last = find_rate(before, &new[i]);
		if (last && last->rate == new[i].rate)
			continue;
		log_info("copies.rate", "member=%s max_copy_rate=%" PRId64 " rule=%s", new[i].member, new[i].rate,
		         new[i].rule);
		has_changed = true;
	}
	for (size_t i = 0; i < count_rates(before); i++) {
		if (find_rate(after, &old[i]))
			continue;
		log_info("copies.rate", "member=%s max_copy_rate=setting rule=-", old[i].member);
		has_changed = true;
	}
	return has_changed;
}

bool copy_rates_replace(struct copy_rates *r, struct buf *given)
{
	if (given->len > 0)
		qsort(given->data, count_rates(given), sizeof(struct view_copy_rate), compare_members);
	pthread_mutex_lock(&r->lock);
	struct buf before = r->given;
	r->given = *given;
	r->is_planned = true;
	r->is_paused = false;
	pthread_mutex_unlock(&r->lock);
	const bool has_changed = log_changes(&before, given);
	buf_fini(&before);
	*given = (struct buf){ 0 };
	return has_changed;
}

struct cmd_rule_rates copy_rates_command(const struct copy_rates *r, struct arena *arena)
{
	const struct view_copy_rate *given = (const void *)r->given.data;
	const size_t count = count_rates(&r->given);
	struct rule_rate *rates = arena_alloc(arena, count * sizeof(*rates));
	for (size_t i = 0; i < count; i++)
		rates[i] = (struct rule_rate){ str_of(given[i].member), given[i].rate };
	return (struct cmd_rule_rates){ { rates, count } };
}

void copy_rates_pause(struct copy_rates *r)
{
	pthread_mutex_lock(&r->lock);
	r->is_paused = true;
	pthread_mutex_unlock(&r->lock);
}

int64_t copy_rates_get(struct copy_rates *r, struct store_txn *txn, struct str member, int64_t setting)
{
	struct view_copy_rate key = { 0 };
	if (member.len >= sizeof(key.member))
		return setting;
	memcpy(key.member, member.p, member.len);
	pthread_mutex_lock(&r->lock);
	const struct view_copy_rate *found = find_rate(&r->given, &key);
	int64_t rate = found ? found->rate : setting;
	const bool is_planned = r->is_planned;
	const bool is_paused = r->is_paused;
	pthread_mutex_unlock(&r->lock);
	if (!is_planned && txn)
		(void)fsm_get_rule_rate(txn, member, &rate);
	/* A new leader may not know yet that the rebalance is paused. */
	const bool is_setting_lower = setting > 0 && (rate == 0 || setting < rate);
	return (is_paused || !is_planned) && is_setting_lower ? setting : rate;
}
