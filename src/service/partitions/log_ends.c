#include "service/partitions/log_ends.h"

#include <pthread.h>
#include <string.h>

#include "base/mem.h"
#include "fsm/changes/changes.h"

bool svc_replica_is_in_sync(const struct svc_replica_progress *c)
{
	const bool follows = c->leader_leo <= c->lag || c->leo >= c->leader_leo - c->lag;

	if (!follows || (!c->alive && c->leo < c->leader_leo))
		return false;
	return c->in_sync || (c->alive && c->leo >= c->high_watermark);
}

/* ---- the table ----
 *
 * A cache, not a record: a copy's end is in one of the slots of its set, and the one heard of longest ago gives way. So
 * it costs the same however many partitions there are; a copy that lost its slot shows no end until the next report.
 * The pages of slots that were never written cost nothing. */

#define SETS (1u << 17)
#define WAYS 4

struct slot {
	uint64_t key; /* hash of incarnation, partition and member; 0 = free */
	uint64_t epoch;
	uint64_t leo;
	uint64_t heard; /* counts reports */
};

struct svc_log_ends {
	pthread_mutex_t lock;
	raft_term term;
	uint64_t heard;
	struct slot (*sets)[WAYS];
};

struct svc_log_ends *svc_log_ends_new(void)
{
	struct svc_log_ends *l = mem_zalloc(sizeof(*l));

	pthread_mutex_init(&l->lock, NULL);
	return l;
}

void svc_log_ends_free(struct svc_log_ends *l)
{
	if (!l)
		return;
	pthread_mutex_destroy(&l->lock);
	mem_free(l->sets);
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
static struct slot *find(struct svc_log_ends *l, uint64_t key)
{
	struct slot *set = l->sets[key % SETS];

	for (size_t i = 0; i < WAYS; i++) {
		if (set[i].key == key)
			return &set[i];
	}
	return NULL;
}

static struct slot *find_oldest(struct svc_log_ends *l, uint64_t key)
{
	struct slot *set = l->sets[key % SETS], *oldest = &set[0];

	for (size_t i = 1; i < WAYS; i++) {
		if (set[i].heard < oldest->heard)
			oldest = &set[i];
	}
	return oldest;
}

void svc_log_ends_note(struct svc_log_ends *l, raft_term term, struct str topic_id, uint32_t partition, uint64_t epoch,
                       struct str replica, uint64_t leo)
{
	const uint64_t key = key_of(topic_id, partition, replica);

	if (key == 0)
		return;
	pthread_mutex_lock(&l->lock);
	if (term > l->term) {
		mem_free(l->sets);
		l->sets = NULL;
		l->term = term;
	}
	if (term == l->term) {
		if (!l->sets)
			l->sets = mem_zalloc(SETS * sizeof(*l->sets));

		struct slot *s = find(l, key);

		if (!s)
			s = find_oldest(l, key);
		*s = (struct slot){ key, epoch, leo, ++l->heard };
	}
	pthread_mutex_unlock(&l->lock);
}

void svc_log_ends_fill(struct svc_log_ends *l, raft_term term, struct str topic_id, uint32_t partition,
                       struct fsm_replicas *set)
{
	pthread_mutex_lock(&l->lock);
	for (size_t i = 0; i < set->count && l->sets && term == l->term; i++) {
		const uint64_t key = key_of(topic_id, partition, set->items[i].id);
		const struct slot *s = find(l, key);

		if (key && s && s->epoch == set->epoch)
			set->items[i].leo = (struct opt_u64){ .value = s->leo, .set = true };
	}
	pthread_mutex_unlock(&l->lock);
}
