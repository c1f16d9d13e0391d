/* Find the partitions that would become unavailable if some members stopped. */
#include <string.h>

#include "fsm/members/maintenance.h"
#include "fsm/members/steps.h"
#include "fsm/recovery/recovery.h"
#include "fsm/serving/serving.h"
#include "model/records.h"

#define NO_RISK STOP_RISK_COUNT

enum presence {
	STAYS,
	AWAY,     /* It is in maintenance, or its restart has not reached all of its partitions. */
	STOPPING, /* It is one of the members in question. */
};

struct survey {
	struct store_txn *txn;
	const struct fsm_members *members;
	uint8_t *presence; /* in the order of the members */
	bool failover_paused;
	uint32_t stop_at, found; /* sets of risks */
	struct arena scratch;
	struct str name;
	struct topic_extra topic; /* of that name */
};

static enum presence presence_of(const struct survey *s, struct str id)
{
	const struct fsm_member *m = fsm_members_find(s->members, id);
	return m ? (enum presence)s->presence[m - s->members->rows] : AWAY;
}

/* A replica is dropped as soon as its replacement is in sync, which may be just before that member stops. A replaced
 * leader stays a moment longer, but must not be counted beside its replacement. */
static bool is_replaced(const struct survey *s, const struct fsm_replicas *set, struct str id)
{
	for (const struct fsm_replica *r = set->items; r < set->items + set->count; r++)
		if (str_eq(r->replaces, id) && (r->in_sync || presence_of(s, r->id) != STAYS))
			return true;
	return false;
}

/* A broker that just went down stays in sync until failover has run. */
static int64_t count_remaining(const struct survey *s, const struct fsm_place *at, const struct fsm_replicas *set)
{
	int64_t n = 0;
	for (const struct fsm_replica *r = set->items; r < set->items + set->count; r++)
		n += r->in_sync && presence_of(s, r->id) == STAYS && !is_replaced(s, set, r->id) &&
		     !fsm_replica_fault(s->txn, fsm_members_find(s->members, r->id), at->topic, at->partition).cause;
	return n;
}

/* The first stopping member that the partition relies on, so that it is counted once. Empty if there is none. */
static struct str first_needed(const struct survey *s, const struct fsm_replicas *set)
{
	for (const struct fsm_replica *r = set->items; r < set->items + set->count; r++)
		if ((fsm_replica_is_complete(r) || r->replaces.len) && presence_of(s, r->id) == STOPPING)
			return r->id;
	return STR_LIT("");
}

static enum stop_risk classify(const struct survey *s, const struct fsm_place *at, const struct fsm_replicas *set,
                               struct str id)
{
	if (set->count == 0)
		return STOP_ONLY_REPLICA;
	if (!str_eq(first_needed(s, set), id))
		return NO_RISK;
	const int64_t remaining = count_remaining(s, at, set);
	if (remaining == 0)
		return STOP_LAST_IN_SYNC;
	if (remaining < topic_min_in_sync(&s->topic))
		return STOP_BELOW_MIN;
	const bool is_frozen = s->failover_paused || fsm_partition_is_held(s->txn, at->topic, at->partition);
	return (at->roles & FSM_ROLE_OWNER) && is_frozen ? STOP_NO_FAILOVER : NO_RISK;
}

static int add_member(struct survey *s, struct str id, struct fsm_stop_impact *out)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_replicas set;
	struct fsm_place at;
	int rc = fsm_held_open(&it, s->txn, id, NULL);
	while (rc == 0 && !(s->found & s->stop_at) && (rc = fsm_place_next(&it, &at)) == 0) {
		if (!str_eq(s->name, at.topic)) {
			s->name = at.topic;
			arena_reset(&s->scratch);
			rc = fsm_get_topic_extra(s->txn, s->name, &s->scratch, &s->topic);
		}
		if (rc == 0)
			rc = fsm_get_replicas(s->txn, s->name, at.partition, &set);
		const enum stop_risk risk = rc ? NO_RISK : classify(s, &at, &set, id);
		if (risk != NO_RISK && out[risk].count++ == 0) {
			out[risk] = (struct fsm_stop_impact){ 1, s->name, at.partition };
			s->found |= 1u << risk;
		}
	}
	fsm_place_close(&it);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

int fsm_stop_impact(struct store_txn *txn, const struct fsm_members *members, struct str_list ids, bool failover_paused,
                    uint32_t stop_at, struct fsm_stop_impact out[STOP_RISK_COUNT])
{
	struct arena arena = { 0 };
	struct survey s = {
		txn, members, arena_zalloc(&arena, members->count + 1), failover_paused, stop_at, .name = STR_LIT("")
	};
	int rc = 0;
	memset(out, 0, STOP_RISK_COUNT * sizeof(*out));
	for (size_t i = 0; i < members->count; i++)
		if (fsm_in_maintenance(&members->rows[i]) || fsm_member_has_steps(txn, members->rows[i].id))
			s.presence[i] = AWAY;
	/* A member that is down takes nothing away by stopping. */
	for (size_t i = 0; i < ids.count; i++) {
		const struct fsm_member *m = fsm_members_find(members, ids.items[i]);
		if (m)
			s.presence[m - members->rows] = fsm_member_is_serving(m) ? STOPPING : AWAY;
	}
	for (size_t i = 0; i < members->count && rc == 0; i++)
		if (s.presence[i] == STOPPING)
			rc = add_member(&s, members->rows[i].id, out);
	arena_fini(&s.scratch);
	arena_fini(&arena);
	return rc;
}
