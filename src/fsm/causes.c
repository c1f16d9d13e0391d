/* Derive the cause of a change from the entry that makes it, so that no command has to carry one.
 *
 *   u8 change   u8 agent   varints: time, index, version, layout version   name */
#include "fsm/causes.h"

#include "base/mem.h"
#include "codec/utf8.h"
#include "fsm/fsm_internal.h"
#include "fsm/policies/policies.h"

size_t fsm_cause_encode(const struct fsm_cause *c, char out[FSM_CAUSE_BYTES_MAX])
{
	const uint64_t numbers[] = { c->at, c->index, c->version, c->layout_version };
	size_t len = 0;
	out[len++] = (char)c->change;
	out[len++] = (char)c->agent;
	for (size_t i = 0; i < ARRAY_LEN(numbers); i++) {
		uint64_t n = numbers[i];
		for (; n >= 0x80; n >>= 7)
			out[len++] = (char)(n | 0x80);
		out[len++] = (char)n;
	}
	const size_t name_len = strlen(c->name);
	memcpy(out + len, c->name, name_len);
	return len + name_len;
}

bool fsm_cause_decode(struct str bytes, struct fsm_cause *out)
{
	uint64_t *const numbers[] = { &out->at, &out->index, &out->version, &out->layout_version };
	size_t at = 2;
	*out = (struct fsm_cause){ 0 };
	for (size_t i = 0; i < ARRAY_LEN(numbers); i++) {
		uint8_t byte = 0x80;
		for (unsigned shift = 0; byte & 0x80; shift += 7) {
			if (at >= bytes.len || shift >= 64)
				return false;
			byte = (uint8_t)bytes.p[at++];
			*numbers[i] |= (uint64_t)(byte & 0x7f) << shift;
		}
	}
	if (bytes.len - at > FSM_CAUSE_NAME_MAX)
		return false;
	out->change = (uint8_t)bytes.p[0];
	out->agent = (uint8_t)bytes.p[1];
	memcpy(out->name, bytes.p + at, bytes.len - at);
	return true;
}

/* ---- what has changed ---- */

/* Is a replica in sync that is to take the place of this one? */
static bool is_replaced(const struct fsm_replicas *set, struct str id)
{
	for (size_t i = 0; i < set->count; i++) {
		if (str_eq(set->items[i].replaces, id) && !set->items[i].coming)
			return true;
	}
	return false;
}

static bool is_replacing(const struct fsm_replicas *before, const struct fsm_replicas *now, struct str id)
{
	for (size_t i = 0; i < before->count; i++) {
		if (str_eq(before->items[i].replaces, id) && fsm_replicas_find(now, before->items[i].id))
			return true;
	}
	return false;
}

static enum fsm_effect compare_replicas(const struct place *before, const struct place *now)
{
	for (const struct fsm_replica *r = now->set.items; r < now->set.items + now->set.count; r++) {
		if (!fsm_replicas_find(&before->set, r->id))
			return r->replaces.len ? FSM_EFFECT_MOVED : FSM_EFFECT_REPLICA_ADDED;
	}
	if (!str_eq(before->owner, now->owner) && !(now->owner.len && is_replaced(&before->set, before->owner)))
		return now->owner.len ? FSM_EFFECT_LEADER_CHANGED : FSM_EFFECT_LEADER_LOST;
	for (const struct fsm_replica *r = before->set.items; r < before->set.items + before->set.count; r++) {
		if (!fsm_replicas_find(&now->set, r->id) && !is_replacing(&before->set, &now->set, r->id))
			return r->coming ? FSM_EFFECT_MOVE_ABORTED : FSM_EFFECT_REPLICA_REMOVED;
	}
	return FSM_EFFECT_UNKNOWN;
}

enum fsm_effect cause_classify(const struct place *before, const struct place *now)
{
	if (before->owner.len == 0 && before->set.count == 0)
		return FSM_EFFECT_PLACED;
	if (before->set.count > 0 && now->set.count > 0)
		return compare_replicas(before, now);
	if (before->set.count > 1)
		return FSM_EFFECT_REPLICA_REMOVED;
	if (!str_eq(before->owner, now->owner))
		return str_eq(before->target, now->owner) ? FSM_EFFECT_UNKNOWN : FSM_EFFECT_MOVED;
	if (str_eq(before->target, now->target))
		return FSM_EFFECT_UNKNOWN;
	return now->target.len ? FSM_EFFECT_MOVED : FSM_EFFECT_MOVE_ABORTED;
}

/* ---- who has changed it ---- */

int fsm_cause(struct apply *a, const void *command)
{
	(void)a;
	(void)command;
	return 0;
}

/* The command CAUSE may come after those that it explains. */
static bool read_commands(struct apply *a, struct cmd_cause *out, bool *creates_topic)
{
	const uint8_t *at = NULL;
	struct entry_command c;
	struct err e;
	bool has_cause = false;
	while (entry_next(a->entry, &at, &c)) {
		*creates_topic |= c.type == CMD_TOPIC_CREATE || c.type == CMD_TOPIC_CREATE_WITH;
		if (c.type == CMD_CAUSE)
			has_cause = entry_command_read(&c, a->arena, out, &e) == 0;
	}
	return has_cause;
}

static int read_agent(struct apply *a, bool is_placement, struct entry_cause *out)
{
	const struct str actor = a->entry->header.actor;
	struct fsm_cause *c = &out->cause;
	struct cmd_cause given = { 0 };
	enum policy_kind kind = POLICY_PLACEMENT;
	const bool has_cause = read_commands(a, &given, &out->creates_topic);
	const bool is_policy = policy_kind_of_actor(actor, &kind);
	const bool is_core = str_starts(actor, STR_LIT("core:")) || str_starts(actor, STR_LIT("control:"));
	c->at = a->time_ms / 1000;
	c->index = a->index;
	/* A request places partitions only when it creates them, and the placement policy then chooses the members. */
	if (!is_policy && (is_core || !is_placement)) {
		c->agent = is_core ? FSM_BY_CORE : FSM_BY_USER;
		(void)utf8_copy_clean(c->name, sizeof(c->name), actor);
		return 0;
	}
	c->agent = (uint8_t)((int)FSM_BY_POLICY + kind);
	c->version = given.version;
	c->layout_version = given.layout_version;
	(void)utf8_copy_clean(c->name, sizeof(c->name), given.goal.p ? given.goal : STR_LIT(""));
	const int rc = has_cause ? 0 : fsm_get_policy_number(a->txn, kind, &c->version);
	return rc || has_cause ? rc : fsm_get_policy_number(a->txn, POLICY_LAYOUT, &c->layout_version);
}

int cause_of_entry(struct apply *a, enum fsm_effect change, struct entry_cause **out)
{
	int rc = 0;
	if (!a->cause) {
		a->cause = arena_zalloc(a->arena, sizeof(*a->cause));
		rc = read_agent(a, change == FSM_EFFECT_PLACED, a->cause);
	}
	a->cause->cause.change = (uint8_t)change;
	*out = a->cause;
	return rc;
}
