/* Holding partitions and putting them back into service.
 *
 * A held partition keeps its replica set, with no leader and no replica in sync. A single owner becomes a set of one,
 * so that the member still counts the partition and placement does not take it for new. Brokers that know nothing of
 * the hold therefore neither write to it nor truncate it. */
#include <string.h>

#include "base/fault.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/recovery/guesses.h"
#include "fsm/recovery/recovery_internal.h"
#include "fsm/recovery/retained.h"
#include "fsm/serving/serving_internal.h"
#include "fsm/topics/topics_internal.h"
#include "fsm/workers/workers_internal.h"

static const struct str empty = { "", 0 };

static int get_row(struct store_txn *txn, struct str topic, int64_t partition, struct str *row)
{
	uint8_t key[STORE_KEY_MAX];
	uint64_t held;
	if (topic.len > TOPIC_STORED_NAME_MAX || partition < 0 || partition > PARTITION_MAX ||
	    (store_count(txn, STORE_X_HELD, &held) == 0 && held == 0))
		return ERR_NOTFOUND;
	return store_get(txn, STORE_X_HELD, key_place(key, topic, (uint32_t)partition), row);
}

bool fsm_partition_is_held(struct store_txn *txn, struct str topic, uint32_t partition)
{
	struct str row;
	return get_row(txn, topic, partition, &row) != ERR_NOTFOUND;
}

int recovery_get_held(struct store_txn *txn, struct str topic, uint32_t partition, struct arena *arena,
                      struct held_partition *out)
{
	struct str row;
	const int rc = get_row(txn, topic, partition, &row);
	if (rc)
		return rc;
	return record_read_json(&held_partition_type, arena_str(arena, row), arena, out, NULL, NULL) ? ERR_CORRUPT : 0;
}

static int refuse_if_found(int rc)
{
	if (rc == ERR_NOTFOUND)
		return 0;
	return rc ? rc : FSM_RECOVERY_HOLD;
}

int recovery_check_partition(struct apply *a, struct str topic, int64_t partition)
{
	struct str row;
	const int rc = rollback_check(a);
	return rc ? rc : refuse_if_found(get_row(a->txn, topic, partition, &row));
}

int recovery_check_topic(struct apply *a, const struct topic *topic)
{
	uint8_t prefix[STORE_KEY_MAX];
	struct str key;
	if (rollback_check(a))
		return FSM_ROLLBACK_HOLD;
	const int rc = recovery_find_prefix(a->txn, STORE_X_HELD, key_pair(prefix, topic->name, empty), &key);
	return refuse_if_found(rc == ERR_NOTFOUND ? inventory_find_beyond(a->txn, topic) : rc);
}

/* The cluster that was restored may have had these partitions too, so their epochs must not start at 1 again. Only a
 * recovery takes the version this high. */
int recovery_on_topic_grown(struct apply *a, const struct topic *topic, int64_t count)
{
	int rc = 0;
	if (version_of(a) < RECOVERY_INDEX_MARGIN || format_of(a) < FSM_FORMAT_3)
		return 0;
	for (int64_t p = topic->partitions; rc == 0 && p < count; p++) {
		struct place before = { .topic = topic->name, .partition = (uint32_t)p };
		rc = replicas_load(a, topic->name, before.partition, &before.set);
		struct place now = before;
		now.set.epoch = version_of(a);
		if (rc == 0 && before.set.epoch < now.set.epoch)
			rc = replicas_save(a, &before, &now);
	}
	return rc;
}

int recovery_run_step(struct apply *a, fsm_command_fn *step, const void *arg)
{
	struct arena *outer = a->arena, scratch = { 0 };
	a->arena = &scratch;
	const int rc = step(a, arg);
	a->arena = outer;
	apply_clear_caches(a);
	arena_fini(&scratch);
	return rc;
}

/* An unplaced partition loads as an empty place. */
static int load_place(struct apply *a, struct str topic, uint32_t partition, struct place *out)
{
	*out = (struct place){ .topic = topic, .partition = partition };
	const int rc = place_load(a, topic, partition, out);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

static void add_replica(struct fsm_replicas *set, struct str id, bool in_sync)
{
	set->items[set->count++] = (struct fsm_replica){ .id = id, .in_sync = in_sync, .replaces = empty };
}

/* ---- holding ---- */

/* Adds the assignment to `held`, and stores it. A backup that was taken during a hold already has the row. */
static int remember(struct apply *a, const struct place *p, struct held_partition held)
{
	uint8_t key[STORE_KEY_MAX];
	struct str in_sync[FSM_REPLICAS_MAX];
	if (fsm_partition_is_held(a->txn, p->topic, p->partition))
		return 0;
	held.leader = p->owner.len ? p->owner : empty;
	held.epoch = p->set.epoch;
	held.in_sync = (struct str_list){ in_sync, 0 };
	if (p->owner.len && format_of(a) >= FSM_FORMAT_3)
		held.epoch = fsm_log_epoch(&p->set);
	for (size_t i = 0; i < p->set.count; i++)
		if (p->set.items[i].in_sync)
			in_sync[held.in_sync.count++] = p->set.items[i].id;
	if (held.leader.len == 0 && held.in_sync.count > 0)
		held.leader = in_sync[0];
	return fsm_put_record(a, STORE_X_HELD, key_place(key, p->topic, p->partition), &held_partition_type, &held, 0);
}

static int withdraw_leader(struct apply *a, const struct place *before, struct place *now)
{
	struct fsm_member_extra owner;
	*now = (struct place){ before->topic, before->partition, empty, empty, { 0 } };
	for (size_t i = 0; i < before->set.count; i++)
		add_replica(&now->set, before->set.items[i].id, false);
	if (before->set.count == 0 && before->owner.len) {
		const int rc = fsm_get_member_extra(a->txn, before->owner, &owner);
		if (rc)
			return rc;
		/* No broker has registered as this member, and a single owner truncates no other log. */
		if (owner.session.len == 0)
			now->owner = before->owner;
		else
			add_replica(&now->set, before->owner, false);
	}
	if (format_of(a) >= FSM_FORMAT_3)
		now->set.epoch = before->set.epoch < a->index ? a->index : before->set.epoch + RECOVERY_EPOCH_MARGIN;
	else if (now->set.count || before->set.epoch)
		now->set.epoch = before->set.epoch + RECOVERY_EPOCH_MARGIN;
	return 0;
}

static int hold_topic(struct apply *a, const void *topic_name)
{
	const struct str name = *(const struct str *)topic_name;
	struct packed packed;
	int rc = packed_load(a, name, &packed);
	for (uint32_t p = 0; rc == 0 && p < packed.count && !packed.stateless; p++) {
		struct place before, now;
		rc = load_place(a, name, p, &before);
		if (rc == 0)
			rc = remember(a, &before, (struct held_partition){ .pinned = packed.slots[p].pinned });
		if (rc == 0)
			rc = withdraw_leader(a, &before, &now);
		a->places_follow = p + 1 < packed.count; /* Write the topic's packed list once. */
		if (rc == 0)
			rc = place_store(a, &before, &now);
	}
	return rc;
}

int recovery_hold_all(struct apply *a)
{
	char copy[STORE_KEY_MAX];
	struct str name = empty, found;
	int rc;
	while ((rc = store_find(a->txn, STORE_X_TOPIC, name, name.len > 0, &found, NULL)) == 0) {
		name = (struct str){ memcpy(copy, found.p, found.len), found.len };
		rc = recovery_run_step(a, hold_topic, &name);
		if (rc)
			return rc;
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}

int recovery_hold_again(struct apply *a, const struct place *p, const struct cmd_recovery_rehold *c)
{
	struct held_partition held = { .late_member = c->member, .is_chosen = c->is_chosen };
	struct packed packed;
	struct place now;
	int rc = packed_load(a, p->topic, &packed);
	if (rc)
		return rc;
	held.pinned = packed.slots[p->partition].pinned;
	rc = remember(a, p, held);
	if (rc == 0)
		rc = withdraw_leader(a, p, &now);
	now.set.epoch = fsm_log_epoch(&p->set) + 1; /* This state is not stale, so the epoch needs no margin. */
	return rc ? rc : place_store(a, p, &now);
}

/* ---- adopting a topic ---- */

static int insert_topic(struct apply *a, const struct topic *topic, const struct topic_extra *options)
{
	struct topic_extra defaults;
	struct topic_state state;
	int rc = topic_state_clear_rows(a, topic->name);
	if (rc == 0)
		rc = topic_state_insert(a, topic);
	if (rc == 0)
		rc = topic_extra_begin(a, topic->name, topic->id, &state, &defaults);
	return rc ? rc : topic_extra_end(a, &state, options);
}

/* The real retention is unknown, so the topic keeps its records forever. Its minimum waits until enough replicas are
 * in sync, because some of the reported logs may have to be copied again. */
static int create_topic(struct apply *a, const struct cmd_recovery_topic *c)
{
	const struct topic topic = {
		.name = c->topic,
		.id = c->id,
		.partitions = c->partitions,
		.visibility_timeout_ms = TOPIC_DEFAULT_VISIBILITY_MS,
		.max_in_flight_per_partition = TOPIC_DEFAULT_MAX_IN_FLIGHT,
		.max_acked_ahead_per_partition = TOPIC_DEFAULT_MAX_ACKED_AHEAD,
		.created_at = (int64_t)(a->time_ms / 1000),
	};
	const struct cmd_min_in_sync_wanted wanted = {
		.topic = c->topic,
		.expect_id = c->id,
		.min_in_sync = guesses_min_in_sync(a->txn, c->replicas),
	};
	int rc = insert_topic(a, &topic, &(struct topic_extra){ .replicas = c->replicas });
	if (rc == 0 && wanted.min_in_sync > 1)
		rc = fsm_min_in_sync_wanted(a, &wanted);
	return rc ? rc : guesses_note(a, c->topic, c->id, c->replicas, true);
}

static int restore_topic(struct apply *a, const struct cmd_recovery_topic *c, const struct retained_topic *retained)
{
	const struct topic topic = {
		.name = c->topic,
		.id = c->id,
		.partitions = c->partitions,
		.retention_ms = retained->retention_ms,
		.visibility_timeout_ms = retained->visibility_timeout_ms,
		.max_in_flight_per_partition = retained->max_in_flight_per_partition,
		.max_acked_ahead_per_partition = retained->max_acked_ahead_per_partition,
		.created_at = retained->created_at,
	};
	const struct cmd_min_in_sync_wanted wanted = {
		.topic = c->topic,
		.expect_id = c->id,
		.min_in_sync = retained->options.min_in_sync_wanted,
	};
	struct topic_extra options = retained->options;
	options.min_in_sync_wanted = 0; /* Its own command also indexes it. */
	int rc = insert_topic(a, &topic, &options);
	if (rc == 0 && wanted.min_in_sync > 1 && wanted.min_in_sync <= options.replicas)
		rc = fsm_min_in_sync_wanted(a, &wanted);
	return rc ? rc : guesses_note(a, c->topic, c->id, 0, true);
}

/* Holds the partitions from `first` on. `retained` is NULL if the servers know nothing about them. */
static int hold_adopted(struct apply *a, const struct cmd_recovery_topic *c, uint32_t first,
                        const struct retained_topic *retained)
{
	uint8_t key[STORE_KEY_MAX];
	int rc = 0;
	for (uint32_t p = first; rc == 0 && p < c->partitions; p++) {
		if (retained && p < retained->partitions.count) {
			const struct held_partition *known = retained->partitions.items;
			rc = fsm_put_record(a, STORE_X_HELD, key_place(key, c->topic, p), &held_partition_type,
			                    &known[p], 0);
		} else {
			rc = remember(a, &(struct place){ .topic = c->topic, .partition = p },
			              (struct held_partition){ 0 });
		}
	}
	return rc;
}

/* A partition in service may have been written to since its members reported. */
static int ask_for_reports(struct apply *a, const struct topic *topic, uint32_t partition)
{
	char bytes[sizeof(a->index)];
	const struct str index = { bytes, sizeof(bytes) };
	struct place p;
	if (format_of(a) < FSM_FORMAT_3 || fsm_partition_is_held(a->txn, topic->name, partition))
		return 0;
	put_le64(bytes, a->index);
	int rc = load_place(a, topic->name, partition, &p);
	if (rc == 0 && p.owner.len)
		rc = recovery_put_mark(a, MARK_AGAIN, p.owner, index);
	for (size_t i = 0; rc == 0 && i < p.set.count; i++)
		rc = recovery_put_mark(a, MARK_AGAIN, p.set.items[i].id, index);
	return rc;
}

/* Ends the topic's current incarnation. Its settings, schemas and links stay. */
static int unassign_topic(struct apply *a, const struct topic *old, struct str next_id)
{
	int rc = 0;
	for (uint32_t p = 0; rc == 0 && p < old->partitions; p++)
		rc = ask_for_reports(a, old, p);
	if (rc == 0)
		rc = recovery_on_id_replaced(a, old, next_id);
	for (uint32_t p = 0; rc == 0 && p < old->partitions; p++) {
		struct place before;
		rc = load_place(a, old->name, p, &before);
		const struct place now = { old->name, p, empty, empty, { .epoch = before.set.epoch } };
		a->places_follow = p + 1 < old->partitions;
		if (rc == 0)
			rc = place_store(a, &before, &now);
	}
	return rc;
}

static int change_topic(struct apply *a, const struct cmd_recovery_topic *c, const struct topic *old)
{
	struct topic now = *old;
	now.id = c->id;
	now.partitions = c->partitions;
	const int rc = str_eq(old->id, c->id) ? 0 : unassign_topic(a, old, c->id);
	return rc ? rc : topic_rewrite(a, old, &now);
}

/* The reports of a replaced id are out of date until its members have reported again. */
static int check_reports_are_current(struct apply *a, const struct cmd_recovery_topic *c)
{
	struct str id = empty;
	int rc;
	if (!fsm_topic_was_replaced(a->txn, c->topic, c->id))
		return 0;
	while ((rc = store_find(a->txn, STORE_X_MEMBER, id, id.len > 0, &id, NULL)) == 0)
		if (fsm_member_must_report_again(a->txn, id))
			return FSM_RECOVERY_HOLD;
	return rc == ERR_NOTFOUND ? 0 : rc;
}

static int adopt_topic(struct apply *a, const void *command)
{
	const struct cmd_recovery_topic *c = command;
	const struct inventory_item last = { c->topic, c->id, .partition = c->partitions - 1 };
	struct retained_topic record;
	struct topic old = { 0 };
	struct fsm_recovery hold;
	if (fsm_inventory_item_fault(&last) || c->replicas < 1 || c->replicas > FSM_REPLICAS_MAX)
		return FSM_INVALID;
	int rc = fsm_get_recovery(a->txn, &hold);
	if (rc == 0)
		rc = rollback_check(a);
	if (rc == 0)
		rc = topic_load(a, c->topic, &old);
	if (rc && rc != ERR_NOTFOUND)
		return rc;
	if (!hold.index || c->exists != (rc == 0) || !str_eq(old.id, c->expect_id) || old.partitions > c->partitions)
		return FSM_RECOVERY_CHANGED;
	if (topic_is_stub(&old))
		return FSM_STUB_IMMUTABLE;
	rc = check_reports_are_current(a, c);
	if (rc || is_judging(a))
		return rc;
	rc = str_eq(old.id, c->id) ? ERR_NOTFOUND : retained_get(a->txn, c->topic, c->id, a->arena, &record);
	if (rc && rc != ERR_NOTFOUND)
		return rc;
	const struct retained_topic *retained = rc == 0 ? &record : NULL;
	rc = tokens_on_adoption(a, &hold);
	if (rc == 0)
		rc = tombstone_remove(a, c->topic, c->id);
	/* Logs of a replaced or deleted id may now be at risk, which a finish that is already planned has not seen. */
	if (rc == 0 && format_of(a) >= FSM_FORMAT_5)
		rc = recovery_note_evidence(a);
	if (rc == 0 && c->exists)
		rc = change_topic(a, c, &old);
	else if (rc == 0)
		rc = retained ? restore_topic(a, c, retained) : create_topic(a, c);
	return rc ? rc : hold_adopted(a, c, str_eq(old.id, c->id) ? (uint32_t)old.partitions : 0, retained);
}

int fsm_recovery_topic(struct apply *a, const void *command)
{
	const int rc = shard_refuse(a, ((const struct cmd_recovery_topic *)command)->topic);
	return rc ? rc : recovery_run_step(a, adopt_topic, command);
}

/* ---- resuming ---- */

/* A broker may have restarted with a shorter log since the command was planned. */
static int check_report(struct apply *a, const struct cmd_recovery_resume *c, struct str member)
{
	struct inventory_row row = { c->topic, c->expect_id, member, .partition = c->partition };
	const int rc = inventory_get(a->txn, &row);
	if (rc && rc != ERR_NOTFOUND)
		return rc;
	return rc == 0 && row.log.end.epoch == c->epoch && row.log.end.leo == c->leo ? 0 : FSM_RECOVERY_CHANGED;
}

static int build_set(struct apply *a, const struct cmd_recovery_resume *c, struct fsm_replicas *set)
{
	int rc = c->replicas.count > FSM_REPLICAS_MAX ? FSM_INVALID : 0;
	for (size_t i = 0; rc == 0 && i < c->replicas.count; i++) {
		const struct str id = c->replicas.items[i];
		const bool in_sync = i == 0 || recovery_list_has(&c->in_sync, id);
		if (!rule_member_id(id) || fsm_replicas_find(set, id))
			return FSM_INVALID;
		add_replica(set, id, in_sync);
		if (i == 0 && format_of(a) >= FSM_FORMAT_3 && fsm_get_tombstone(a->txn, id, NULL) == 0)
			return FSM_RECOVERY_CHANGED;
		rc = worker_refuse(a, id);
		if (rc == 0 && in_sync && c->reported)
			rc = check_report(a, c, id);
	}
	return rc;
}

/* The logs are ahead of the state if the topic was adopted, or if the same backup was restored twice. */
static uint64_t next_epoch(struct apply *a, const struct fsm_recovery *hold, uint64_t stored, uint64_t reported,
                           bool replicated)
{
	/* The topic may have been served and deleted during this hold, and the log with those epochs may be missing.
	 * Its new epoch is the current version. A higher one would look like the token of another cluster. */
	if (format_of(a) >= FSM_FORMAT_5 && stored < tokens_floor(a, hold))
		stored = version_of(a) - 1;
	if (format_of(a) >= FSM_FORMAT_3 && stored < tokens_floor(a, hold))
		stored = tokens_floor(a, hold);
	if (reported < stored)
		return stored + 1;
	return reported > 0 || replicated ? reported + RECOVERY_EPOCH_MARGIN : 0;
}

/* Any member that reports a log may have been a replica since the backup. A log that looks like a prefix counts too:
 * after a crash, its reported end may be a lower bound. */
static int add_former_replicas(struct apply *a, const struct place *p, struct str topic_id)
{
	struct inventory_row *rows;
	size_t count;
	int rc = inventory_load_partition(a, p->topic, topic_id, p->partition, &rows, &count);
	for (size_t i = 0; rc == 0 && i < count; i++) {
		const struct str member = rows[i].member;
		/* The leader must not wait for a member that was declared lost after it had reported. */
		const bool is_removed = format_of(a) >= FSM_FORMAT_5 && fsm_get_tombstone(a->txn, member, NULL) == 0;
		if (!place_roles(p, member) && !is_removed && !SIM_FAULT("resume-forgets-former"))
			rc = former_record(a, p, member, version_of(a));
		if (rc == 0 && !place_roles(p, member))
			rc = old_logs_add(a, p, member);
	}
	return rc;
}

static int store_resumed(struct apply *a, const struct cmd_recovery_resume *c, struct place *now,
                         const struct held_partition *held)
{
	uint8_t key[STORE_KEY_MAX];
	struct fsm_recovery hold;
	struct topic_extra extra;
	struct place before;
	uint64_t reported_epoch;
	int rc = load_place(a, c->topic, c->partition, &before);
	if (rc == 0)
		rc = topic_extra_load(a, c->topic, &extra);
	if (rc == 0)
		rc = inventory_account(a, c, &reported_epoch);
	if (rc == 0)
		rc = fsm_get_recovery(a->txn, &hold);
	if (rc)
		return rc;
	now->set.epoch = next_epoch(a, &hold, before.set.epoch, reported_epoch, extra.replicas > 1);
	/* The deleted topic's last epoch may be in no log, if it had no writes. */
	if (held->replicas.count > 0 && now->set.epoch <= held->epoch && held->epoch > 0)
		now->set.epoch = held->epoch + 1;
	if (extra.replicas == 1)
		now->set.count = 0;
	rc = recovery_review_resumed(a, now, held, c->reported);
	if (rc == 0)
		rc = fsm_del(a, STORE_X_HELD, key_place(key, c->topic, c->partition));
	if (rc == 0)
		rc = place_store(a, &before, now);
	if (rc == 0)
		rc = add_former_replicas(a, now, c->expect_id);
	fsm_touch(a, FSM_DOMAIN_ASSIGNMENTS);
	return rc == 0 && held->pinned && now->owner.len ? place_pin(a, c->topic, c->partition, true) : rc;
}

/* After a rehold, another leader must wait until the former one has stopped writing. */
static int check_rehold(struct apply *a, const struct cmd_recovery_resume *c, const struct place *now,
                        const struct held_partition *held)
{
	struct fsm_recovery hold;
	struct risk_basis basis;
	int rc = fsm_get_recovery(a->txn, &hold);
	if (rc == 0)
		rc = risk_load_place(a->txn, &hold, now, &basis);
	if (rc)
		return rc;
	for (size_t i = 0; i < now->set.count && c->reported; i++)
		if (now->set.items[i].in_sync && risk_is_outdated(a->txn, &basis, now->set.items[i].id))
			return FSM_RECOVERY_CHANGED;
	if (str_eq(now->owner, held->leader) || !rehold_may_be_writing(a->txn, &basis, held->leader))
		return 0;
	fsm_set_hint(a, held->leader);
	return FSM_LEASE_ACTIVE;
}

static int resume(struct apply *a, const void *command)
{
	const struct cmd_recovery_resume *c = command;
	struct place now = { c->topic, c->partition, c->replicas.count ? c->replicas.items[0] : empty, empty, { 0 } };
	struct held_partition held;
	struct topic topic;
	int rc = topic_record_load(a, c->topic, c->expect_id, &topic);
	if (rc == 0)
		rc = rollback_check(a);
	if (rc == 0)
		rc = recovery_get_held(a->txn, c->topic, c->partition, a->arena, &held);
	if (rc == 0)
		rc = build_set(a, c, &now.set);
	if (rc == 0 && held.late_member.len)
		rc = check_rehold(a, c, &now, &held);
	if (rc || is_judging(a))
		return rc == ERR_NOTFOUND ? FSM_RECOVERY_CHANGED : rc;
	return store_resumed(a, c, &now, &held);
}

int fsm_recovery_resume(struct apply *a, const void *command)
{
	return recovery_run_step(a, resume, command);
}
