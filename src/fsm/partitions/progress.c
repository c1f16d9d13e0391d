#include "fsm/partitions/progress.h"

#include <pthread.h>
#include <string.h>

#include "base/fault.h"
#include "base/mem.h"
#include "fsm/changes/changes.h"

/* ---- the table ----
 *
 * A cache, not a record: a copy's end is in one of the slots of its set, and the one heard of longest ago gives way. So
 * it costs the same however many partitions there are; a copy that lost its slot shows no end until the next report.
 * A set holds the numbers of its slots, which are handed out in order, so a small fleet touches few pages. */

#define SETS (1u << 17)
#define WAYS 4

struct slot {
	uint64_t key; /* hash of incarnation, partition and member; 0 = free */
	uint64_t epoch;
	uint64_t leo, high_watermark;
	uint64_t stalled_since_ms, short_since_ms; /* 0: the timer is not running */
	uint64_t mark, mark_ms; /* The leader's log end at that time. The replica has not reached it. */
	uint64_t idle_since_ms; /* See fsm_progress_idle_ms. */
	bool watermark_exact;
	uint64_t heard; /* counts reports; 0: the replica has not been reported */
};

struct fsm_progress {
	pthread_mutex_t lock;
	raft_term term;
	uint64_t heard;
	uint32_t (*sets)[WAYS];
	struct slot *slots; /* Slot 0 stays free, and stands for every way that was never used. */
	uint32_t used;
	struct fsm_bookmark cursor;
};

struct fsm_progress *fsm_progress_new(void)
{
	struct fsm_progress *l = mem_zalloc(sizeof(*l));

	pthread_mutex_init(&l->lock, NULL);
	return l;
}

void fsm_progress_free(struct fsm_progress *l)
{
	if (!l)
		return;
	pthread_mutex_destroy(&l->lock);
	mem_free(l->sets);
	mem_free(l->slots);
	mem_free(l);
}

/* Incarnations have 16 digits and members at most 63 bytes: a longer one is no copy's, and finds nothing. */
static uint64_t key_of(struct str topic_id, uint32_t partition, struct str replica)
{
	char text[4 + 2 * 64];

	if (topic_id.len > 64 || replica.len > 64)
		return 0;
	put_le32(text, partition);
	memcpy(text + 4, topic_id.p, topic_id.len);
	memcpy(text + 4 + topic_id.len, replica.p, replica.len);

	const uint64_t key = fsm_hash((struct str){ text, 4 + topic_id.len + replica.len });

	return key ? key : 1;
}

/* The copy's slot, or NULL. */
static struct slot *find(struct fsm_progress *l, uint64_t key)
{
	const uint32_t *set = l->sets[key % SETS];

	for (size_t i = 0; i < WAYS; i++) {
		if (l->slots[set[i]].key == key)
			return &l->slots[set[i]];
	}
	return NULL;
}

/* Slots with a running timer are evicted last, so that a stalled replica is found in a fleet of any size. */
static uint64_t eviction_order(const struct slot *s)
{
	return s->heard | (s->mark_ms || s->idle_since_ms ? UINT64_C(1) << 63 : 0);
}

static struct slot *find_oldest(struct fsm_progress *l, uint64_t key)
{
	uint32_t *set = l->sets[key % SETS], *oldest = &set[0];

	for (size_t i = 1; i < WAYS; i++) {
		if (eviction_order(&l->slots[set[i]]) < eviction_order(&l->slots[*oldest]))
			oldest = &set[i];
	}
	if (*oldest == 0)
		*oldest = ++l->used;
	return &l->slots[*oldest];
}

static uint64_t run_timer(uint64_t *since_ms, bool running, uint64_t now_ms)
{
	if (!running || !*since_ms)
		*since_ms = running ? now_ms : 0;
	return running && now_ms > *since_ms ? now_ms - *since_ms : 0;
}

/* An older leader does not measure the lag, and reports a follower only while it is behind. The age of a log end that
 * the follower has yet to reach is then the least that the lag can be. */
static uint64_t estimate_lag(struct slot *s, const struct replica_report *r, bool is_behind, uint64_t now_ms)
{
	if (!s->mark_ms || r->leo.value >= s->mark) {
		s->mark = r->leader_leo.value;
		s->mark_ms = 0;
	}
	return run_timer(&s->mark_ms, is_behind, now_ms);
}

static struct fsm_replica_history advance(struct slot *s, const struct replica_report *r, uint64_t now_ms)
{
	const uint64_t leo = r->leo.value, high_watermark = r->high_watermark.value;
	const bool is_behind = leo < r->leader_leo.value || r->lag_ms.value > 0;
	const uint64_t estimate_ms = estimate_lag(s, r, is_behind, now_ms);

	/* A new leader reports its whole log as acknowledged. That excuses a follower only until the follower reaches
	 * the mark or the mark advances. The first leader starts with an empty log. */
	s->watermark_exact |= s->epoch == 1 || leo >= high_watermark || high_watermark > s->high_watermark;
	if (leo != s->leo)
		s->stalled_since_ms = 0;
	if (leo != s->leo || !(is_behind || fsm_report_asks_removal(r)))
		s->idle_since_ms = 0;
	s->leo = leo;
	s->high_watermark = high_watermark;
	return (struct fsm_replica_history){
		.lag_ms = r->lag_ms.set ? r->lag_ms.value : estimate_ms,
		.stalled_ms = run_timer(&s->stalled_since_ms, is_behind, now_ms),
		.short_ms = run_timer(&s->short_since_ms, leo < high_watermark, now_ms),
		.watermark_exact = s->watermark_exact,
	};
}

/* Finds or makes the replica's slot. Returns NULL for an earlier term. The caller holds the lock. */
static struct slot *claim(struct fsm_progress *l, raft_term term, uint64_t key, uint64_t epoch)
{
	if (key == 0 || term < l->term)
		return NULL;
	if (term > l->term || !l->sets) {
		mem_free(l->sets);
		mem_free(l->slots);
		l->sets = mem_zalloc(SETS * sizeof(*l->sets));
		l->slots = mem_zalloc((SETS * WAYS + 1) * sizeof(*l->slots));
		l->used = 0;
		l->term = term;
	}
	struct slot *s = find(l, key);

	if (!s)
		s = find_oldest(l, key);
	if (s->key != key || s->epoch != epoch)
		*s = (struct slot){ .key = key, .epoch = epoch, .high_watermark = UINT64_MAX };
	return s;
}

struct fsm_replica_history fsm_progress_note(struct fsm_progress *l, raft_term term, const struct replica_report *r,
                                             uint64_t now_ms)
{
	const uint64_t key = key_of(r->topic_id, (uint32_t)r->partition.value, r->replica);
	struct fsm_replica_history history = { 0 };

	pthread_mutex_lock(&l->lock);
	struct slot *s = claim(l, term, key, r->leader_epoch.value);

	if (s) {
		s->heard = ++l->heard;
		history = advance(s, r, now_ms);
	}
	pthread_mutex_unlock(&l->lock);
	return history;
}

uint64_t fsm_progress_idle_ms(struct fsm_progress *l, raft_term term, const struct fsm_progress_replica *r,
                              bool can_advance, uint64_t now_ms)
{
	const uint64_t key = key_of(r->topic_id, r->partition, r->id);

	pthread_mutex_lock(&l->lock);
	const bool is_timed = can_advance || (key && l->sets && find(l, key));
	struct slot *s = is_timed ? claim(l, term, key, r->epoch) : NULL;
	const uint64_t idle_ms = s ? run_timer(&s->idle_since_ms, can_advance, now_ms) : 0;

	pthread_mutex_unlock(&l->lock);
	return idle_ms;
}

uint64_t fsm_progress_peek_idle_ms(struct fsm_progress *l, raft_term term, const struct fsm_progress_replica *r,
                                   uint64_t now_ms)
{
	const uint64_t key = key_of(r->topic_id, r->partition, r->id);

	pthread_mutex_lock(&l->lock);
	const struct slot *s = key && l->sets && term == l->term ? find(l, key) : NULL;
	uint64_t since_ms = s && s->epoch == r->epoch ? s->idle_since_ms : 0;

	pthread_mutex_unlock(&l->lock);
	return run_timer(&since_ms, true, now_ms);
}

struct fsm_bookmark fsm_progress_swap_cursor(struct fsm_progress *l, struct fsm_bookmark next)
{
	pthread_mutex_lock(&l->lock);
	const struct fsm_bookmark last = l->cursor;

	l->cursor = next;
	pthread_mutex_unlock(&l->lock);
	return last;
}

void fsm_progress_fill(struct fsm_progress *l, raft_term term, struct str topic_id, uint32_t partition,
                       struct fsm_replicas *set)
{
	pthread_mutex_lock(&l->lock);
	for (size_t i = 0; i < set->count && l->sets && term == l->term; i++) {
		const uint64_t key = key_of(topic_id, partition, set->items[i].id);
		const struct slot *s = find(l, key);

		if (key && s && s->heard && s->epoch == set->epoch) {
			set->items[i].leo = (struct opt_u64){ .value = s->leo, .set = true };
			set->items[i].lagging =
			    set->items[i].in_sync && s->short_since_ms && !SIM_FAULT("short-replica-stays");
		}
	}
	pthread_mutex_unlock(&l->lock);
}
