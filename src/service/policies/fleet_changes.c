/* What a new version of the placement policy does to the fleet settings, which its parameters can also set.
 *
 * The version stores every setting that is not at its default, so that withdrawing the policy cannot drop one. It also
 * records the values that it replaced, and a rollback restores those. A value that only the source of a withdrawn
 * policy had goes away with it: as a setting it would bind the rebalance for the first time, and start moves. */
#include "base/mem.h"
#include "fsm/policies/policies.h"
#include "service/fleet.h"
#include "service/policies/policies.h"

static struct str find_value(const struct str_map *map, enum fsm_fleet_setting s)
{
	for (size_t i = 0; i < map->count; i++) {
		if (str_is(map->items[i].key, fsm_fleet_settings[s].name))
			return map->items[i].value;
	}
	return (struct str){ 0 };
}

/* `placed` has the values that placement followed, which a rollback must bring back. */
static void list_changes(const struct fsm_fleet *before, const struct fsm_fleet *placed, const struct fsm_fleet *after,
                         struct arena *arena, struct svc_fleet_changes *out)
{
	struct str_pair *stored = arena_alloc(arena, FSM_FLEET_COUNT * sizeof(*stored));
	struct str_pair *replaced = arena_alloc(arena, FSM_FLEET_COUNT * sizeof(*replaced));
	/* A map is sorted by key. */
	static const enum fsm_fleet_setting order[] = { FSM_FLEET_MAX_DISK, FSM_FLEET_POOL_TAG, FSM_FLEET_SITE_TAG,
		                                        FSM_FLEET_SUBSITE_TAGS, FSM_FLEET_WEIGHT_TAG };
	static_assert(ARRAY_LEN(order) == FSM_FLEET_COUNT, "every setting is listed");

	*out = (struct svc_fleet_changes){ { stored, 0 }, { replaced, 0 }, *after };
	for (size_t i = 0; i < FSM_FLEET_COUNT; i++) {
		const enum fsm_fleet_setting s = order[i];
		const struct str name = str_of(fsm_fleet_settings[s].name);
		const bool changes = !str_is(str_of(before->values[s]), after->values[s]);

		if (changes)
			replaced[out->replaced.count++] =
			    (struct str_pair){ name, arena_str(arena, str_of(placed->values[s])) };
		if (changes || (!before->is_stored[s] && !fsm_fleet_is_default(before, s)))
			stored[out->stored.count++] =
			    (struct str_pair){ name, arena_str(arena, str_of(after->values[s])) };
	}
}

int svc_fleet_changes_of_push(struct store_txn *txn, struct str values, struct arena *arena,
                              struct svc_fleet_changes *out)
{
	struct fsm_fleet before, placed, after;
	const int rc = svc_get_fleets(txn, arena, &before, &placed);

	if (rc)
		return rc;
	after = before;
	fsm_fleet_override(&after, values);
	list_changes(&before, &placed, &after, arena, out);
	return 0;
}

/* Leaves a setting alone if it has been changed again since. */
static void undo(const struct policy_version *v, struct fsm_fleet *fleet)
{
	for (enum fsm_fleet_setting s = 0; s < FSM_FLEET_COUNT; s++) {
		const struct str old = find_value(&v->replaced_settings, s);

		if (old.p && str_is(find_value(&v->settings, s), fleet->values[s]))
			fsm_fleet_set(fleet, s, old);
	}
}

/* A version from before format 4 has its values only as overrides. */
static void take_overrides(const struct policy_version *withdrawn, const struct policy_version *restored,
                           struct fsm_fleet *fleet)
{
	struct fsm_fleet from = { 0 }, to = { 0 };

	fsm_fleet_inherit(&from, STR_LIT(""), withdrawn->params);
	fsm_fleet_inherit(&to, STR_LIT(""), restored->params);
	for (enum fsm_fleet_setting s = 0; s < FSM_FLEET_COUNT; s++) {
		if (!fsm_fleet_is_default(&to, s) && !fsm_fleet_is_default(&from, s) &&
		    str_is(str_of(from.values[s]), fleet->values[s]))
			fsm_fleet_set(fleet, s, str_of(to.values[s]));
	}
}

/* Returns the version that pushed the active policy. A later one may have restored it. */
static uint64_t find_push(const struct policy_version *all, size_t count)
{
	uint64_t version = count > 0 ? all[count - 1].version : 0;

	for (size_t i = count; i > 0; i--) {
		if (all[i - 1].version == version && all[i - 1].copy_of)
			version = all[i - 1].copy_of;
	}
	return version;
}

int svc_fleet_changes_of_rollback(struct store_txn *txn, uint64_t to, struct arena *arena,
                                  struct svc_fleet_changes *out)
{
	struct fsm_fleet before, placed, after;
	struct policy_version *all;
	size_t count = 0;
	int rc = svc_get_fleets(txn, arena, &before, &placed);

	if (rc == 0)
		rc = fsm_get_policies(txn, POLICY_PLACEMENT, arena, &all, &count);
	if (rc)
		return rc;
	const uint64_t first_undone = to == 0 ? find_push(all, count) : to + 1;

	after = before;
	for (size_t i = count; i > 0; i--) {
		if (all[i - 1].version >= first_undone)
			undo(&all[i - 1], &after);
		else if (all[i - 1].version == to)
			take_overrides(&all[count - 1], &all[i - 1], &after);
	}
	list_changes(&before, &placed, &after, arena, out);
	return 0;
}

void svc_fleet_changes_write(struct json_writer *w, const struct svc_fleet_changes *c)
{
	enum fsm_fleet_setting s;

	if (c->replaced.count == 0)
		return;
	json_key(w, "settings");
	json_begin_object(w);
	for (size_t i = 0; i < c->replaced.count && fsm_fleet_find(c->replaced.items[i].key, &s); i++) {
		json_key(w, fsm_fleet_settings[s].name);
		fsm_fleet_write_value(w, s, str_of(c->after.values[s]));
	}
	json_end_object(w);
}
