/* The commands that change a topic's options, and with them how it is replicated. */
#include "fsm/members/maintenance.h"
#include "fsm/members/members_internal.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/recovery/recovery_internal.h"
#include "fsm/serving/serving.h"
#include "fsm/topics/topics_internal.h"
#include "fsm/workers/workers_internal.h"
#include "model/topic_options.h"

/* What is there becomes the first copy; or the leader's copy becomes the only one. */
static int convert(struct apply *a, const struct topic_state *t, bool replicated)
{
	a->places_follow = format_of(a) >= FSM_FORMAT_4;
	for (uint32_t p = 0; p < t->packed.count; p++) {
		struct place before;
		if (slot_is_unplaced(&t->packed.slots[p]))
			continue;
		int rc = place_load(a, t->rec.name, p, &before);
		if (rc == ERR_NOTFOUND || (rc == 0 && replicated && before.set.count))
			continue; /* A held partition already has a replica set. */
		if (rc)
			return rc;
		rc = place_apply(a, &before,
		                 &(struct partition_event){ .kind = replicated ? EVENT_REPLICATE : EVENT_UNREPLICATE });
		if (rc)
			return rc;
	}
	a->places_follow = false;
	return places_flush(a);
}

static int judge_conversion(const struct topic_state *t, bool replicated)
{
	for (uint32_t p = 0; p < t->packed.count; p++) {
		if (replicated && t->packed.slots[p].target.len)
			return FSM_MOVE_CHANGED;
		if (!replicated && t->packed.slots[p].leaderless)
			return FSM_NOT_IN_SYNC;
	}
	return 0;
}

/* Only the leaders' replicas remain, so none may be on a broker that is down, may stop or may have lost its data.
 * A leader that has sent no report may still need records from the other replicas. */
static int check_leaders_are_up(struct apply *a, const struct topic_state *t)
{
	for (uint32_t p = 0; p < t->packed.count && format_of(a) >= FSM_FORMAT_3; p++) {
		const struct str leader = t->packed.slots[p].owner;
		struct fsm_broker b;
		const int rc = fsm_get_broker(a->txn, leader, &b);
		if (rc)
			return rc;
		const bool is_starting = format_of(a) >= FSM_FORMAT_4 && leader.len &&
		                         fsm_get_condition(a->txn, REPLICA_UNCONFIRMED, leader, t->rec.name, p, NULL);
		if (b.status != FSM_BROKER_ACTIVE || is_starting || broker_awaited_features(a, leader) ||
		    (leader.len && (fsm_replica_is_in_doubt(a->txn, leader, t->rec.name, p) ||
		                    fsm_has_maintenance(a->txn, leader)))) {
			fsm_set_hint(a, leader);
			return FSM_OWNER_DOWN;
		}
	}
	return 0;
}

/* An unclean election that was planned while the topic allowed it names the version before this one. */
static int void_planned_elections(struct apply *a, const struct topic_state *t)
{
	int rc = 0;
	a->places_follow = true;
	for (uint32_t p = 0; rc == 0 && p < t->packed.count; p++) {
		struct place place;
		if (slot_is_unplaced(&t->packed.slots[p]))
			continue;
		rc = place_load(a, t->rec.name, p, &place);
		if (rc == 0)
			rc = place_store(a, &place, &place);
	}
	a->places_follow = false;
	return rc ? rc : places_flush(a);
}

/* Validate the topic's new options, bring its partitions in line with them, and store them. */
static int change_options(struct apply *a, struct topic_state *t, const struct topic_extra *old,
                          const struct topic_extra *now, bool is_recovery)
{
	const struct str name = t->rec.name;
	const bool was = old->replicas > 1, is = now->replicas > 1;
	int rc = 0;
	if (now->stateless && is)
		return FSM_STATELESS;
	if (was != is && !is_recovery)
		rc = recovery_check_topic(a, &t->rec);
	if (rc == 0 && was != is)
		rc = judge_conversion(t, is);
	if (rc == 0 && was && !is)
		rc = check_leaders_are_up(a, t);
	if (rc || is_judging(a))
		return rc;
	if (was != is || (is && old->unclean && !now->unclean && format_of(a) >= FSM_FORMAT_3)) {
		rc = was != is ? convert(a, t, is) : void_planned_elections(a, t);
		if (rc == 0)
			rc = topic_state_load(a, name, t);
	}
	if (rc == 0 && old->unclean && !now->unclean)
		rc = recovery_on_unclean_disabled(a, name);
	if (rc == 0 && old->replicas != now->replicas)
		rc = copies_want(a, t, old->replicas, now->replicas);
	if (rc == 0 && old->replicas < now->replicas)
		rc = history_note_raise(a, t, old->replicas > 1 ? old->replicas : 1);
	return rc ? rc : topic_extra_end(a, t, now);
}

bool topic_may_become_stateless(struct apply *a, const struct topic_state *t, const struct topic_extra *x)
{
	return x->replicas <= 1 && !topic_is_child(&t->rec) && !topic_is_parent(&t->rec) &&
	       packed_unplaced(&t->packed) >= t->packed.count && !fsm_partition_is_held(a->txn, t->rec.name, 0);
}

static int set_option(struct apply *a, const struct str_pair *item, struct topic_extra *x)
{
	const enum topic_option option = topic_option_find(item->key);
	int64_t value;
	if (option == TOPIC_OPTION_COUNT || !topic_option_parse(option, item->value, &value))
		return FSM_INVALID;
	/* Every release must get the same result from this entry, also one that does not know the option. So an option
	 * is accepted only in its own format, whose log no older release applies. Validation skips this rule, because
	 * the entry that starts the format may still be ahead. */
	if (!is_judging(a) && format_of(a) < topic_options[option].since)
		return FSM_INVALID;
	topic_option_set(x, option, value);
	return 0;
}

int fsm_topic_options(struct apply *a, const void *command)
{
	const struct cmd_topic_options *c = command;
	struct topic_extra old;
	struct topic_state t;
	int rc = topic_extra_begin(a, c->topic, c->expect_id, &t, &old);
	if (rc)
		return rc;
	if (topic_is_stub(&t.rec))
		return FSM_STUB_IMMUTABLE;
	struct topic_extra now = old;
	for (size_t i = 0; i < c->options.count; i++) {
		rc = set_option(a, &c->options.items[i], &now);
		if (rc)
			return rc;
	}
	if (now.stateless != old.stateless && (old.stateless || !topic_may_become_stateless(a, &t, &old)))
		return FSM_INVALID;
	if (now.stopped && !now.stateless)
		return FSM_INVALID;
	rc = change_options(a, &t, &old, &now, false);
	if (rc || is_judging(a) || now.stopped == old.stopped)
		return rc;
	return now.stopped ? stops_on_stop(a, c->topic) : stops_on_start(a, c->topic);
}

/* ---- the replication alone, for recovery and for old logs ---- */

static int change_replication(struct apply *a, const struct cmd_topic_replicas *c, bool is_recovery)
{
	struct topic_extra old, now;
	struct topic_state t;
	int rc = topic_extra_begin(a, c->topic, c->expect_id, &t, &old);
	if (rc)
		return rc;
	if (topic_is_stub(&t.rec))
		return FSM_STUB_IMMUTABLE;
	now = old;
	if (c->replicas.set && !(is_recovery && c->replicas.value < old.replicas))
		now.replicas = c->replicas.value;
	if (c->unclean.set)
		now.unclean = c->unclean.value;
	if (c->replica_lag.set)
		now.replica_lag = c->replica_lag.value;
	if (now.replicas < 1 || now.replicas > FSM_REPLICAS_MAX || now.replica_lag < 0)
		return FSM_INVALID;
	return change_options(a, &t, &old, &now, is_recovery);
}

int fsm_topic_replicas(struct apply *a, const void *command)
{
	return change_replication(a, command, false);
}

/* Never lowers the count, and also applies while the topic's partitions are held. */
int fsm_recovery_replicas(struct apply *a, const void *command)
{
	const struct cmd_topic_replicas *c = command;
	if (format_of(a) < FSM_FORMAT_4)
		return FSM_INVALID;
	const int rc = change_replication(a, c, true);
	if (rc || is_judging(a))
		return rc;
	return guesses_note(a, c->topic, c->expect_id, (uint32_t)c->replicas.value, false);
}
