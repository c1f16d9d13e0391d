/* tests/support/command_random.h - random commands of every type there is, for the tests of fsm/ and the simulator.
 *
 * A payload is filled by its table, so a new entry type is drawn as soon as it stands in COMMAND_MAP. What a field gets
 * goes by its name: `topic` a topic, `expect_id` the id that topic has, `move_id` the move under way, mostly as the
 * state at hand says and now and then something else. A name that is in none of the lists below gets a word or a small
 * number; when no command of the new type is ever applied with that, its fields want a line here. The users of this
 * header fail until one is.
 *
 * Ownership: what a command points to lives until the next draw.   Thread: one.
 */
#ifndef TESTS_SUPPORT_COMMAND_RANDOM_H
#define TESTS_SUPPORT_COMMAND_RANDOM_H

#include <stdint.h>
#include <string.h>

#include "base/arena.h"
#include "base/mem.h"
#include "base/rand.h"
#include "fsm/fsm.h"
#include "fsm/members/members.h"
#include "fsm/partitions/assignments.h"
#include "fsm/partitions/facts.h"
#include "fsm/policies/policies.h"
#include "fsm/recovery/recovery.h"
#include "fsm/topics/topics.h"
#include "model/commands.h"
#include "model/entry.h"

#define COMMAND_DICE_NAMES 8

struct command_dice {
	struct rand *rng;
	const char *topics[COMMAND_DICE_NAMES]; /* the names that are fought over; NULL ends a shorter list */
	const char *members[COMMAND_DICE_NAMES];
	struct store_txn *txn; /* what commands mostly fit to; valid while one is drawn */
	bool restores;         /* a recovery hold may cover every topic, also those outside `topics` */
	/* ---- of the command being drawn ---- */
	struct arena arena;
	struct str topic, other; /* names */
	struct str id, other_id; /* what the state calls them; "" = no such topic */
	struct str member;
	int64_t partition;
	uint32_t schema_version;
	struct fsm_owner owner; /* of the partition */
	struct fsm_replicas replicas;
	struct str session;      /* of the member */
	uint64_t policy_version; /* the newest */
};

static inline uint64_t dice_roll(struct command_dice *d, uint64_t n)
{
	return rand_below(d->rng, n);
}

/* The first ones more often: some names are full of life, others nearly unused. */
static inline struct str dice_name(struct command_dice *d, const char *const names[COMMAND_DICE_NAMES])
{
	uint64_t n = 0;
	while (n < COMMAND_DICE_NAMES && names[n])
		n++;
	const uint64_t a = dice_roll(d, n), b = dice_roll(d, n);
	return str_of(names[a < b ? a : b]);
}

#define DICE_WORD(d, ...)                                                                                              \
	str_of(((const char *const[]){                                                                                 \
	    __VA_ARGS__ })[dice_roll((d), sizeof((const char *const[]){ __VA_ARGS__ }) / sizeof(char *))])

/* ---- what a field gets ---- */

enum dice_what {
	DICE_ANY, /* a word or a small number */
	DICE_NOTHING,
	DICE_TOPIC,
	DICE_OTHER_TOPIC,
	DICE_ID,
	DICE_OTHER_ID,
	DICE_MEMBER,
	DICE_OWNER,
	DICE_TARGET,        /* of the move under way; "" = none */
	DICE_TARGET_MEMBER, /* the same or another member */
	DICE_REPLICA,
	DICE_USER,
	DICE_SESSION,
	DICE_EPOCH_TEXT,
	DICE_REMOTE,
	DICE_KEY,
	DICE_ANCHOR,
	DICE_SETTING,
	DICE_DOCUMENT,
	DICE_STATUS,
	DICE_KIND,
	DICE_POLICY,
	DICE_ACTION,
	DICE_CONDITION,
	DICE_SHARD_STATE,
	DICE_MOVE_CAUSE,
	DICE_ONE,
	DICE_PARTITION,
	DICE_PARTITIONS,
	DICE_VERSION,
	DICE_POLICY_VERSION,
	DICE_MOVE_ID,
	DICE_EPOCH,
	DICE_REPLICAS,
	DICE_SECONDS,
	DICE_RETENTION,
	DICE_ENTRY_TYPES,
};

struct dice_rule {
	const char *record; /* name of its table; NULL = any */
	const char *field;  /* NULL = all others */
	enum dice_what what;
};

/* The first that fits counts: the special ones stand first. */
static const struct dice_rule dice_texts[] = {
	{ "worker registration", "addr", DICE_NOTHING },
	{ "policy push", "repair_params", DICE_DOCUMENT },
	{ "token", "id", DICE_KEY },
	{ "token revoke", "id", DICE_KEY },
	{ "topic", "name", DICE_TOPIC },
	{ "topic", "id", DICE_ID },
	{ "topic", "owner", DICE_USER },
	{ "topic", NULL, DICE_NOTHING },
	{ "topic name", "name", DICE_TOPIC },
	{ "topic delete if", "n", DICE_TOPIC },
	{ "remote link", "name", DICE_REMOTE },
	{ "remote link", "topic", DICE_TOPIC },
	{ "remote link", NULL, DICE_NOTHING },
	{ "remote", "name", DICE_REMOTE },
	{ "remote", "id", DICE_KEY },
	{ "remote", NULL, DICE_NOTHING },
	{ "remote fields", NULL, DICE_NOTHING },
	{ "remote change", "name", DICE_REMOTE },
	{ "remote delete", "name", DICE_REMOTE },
	{ "sealed tuple", "name", DICE_REMOTE },
	{ "sealed tuple", "id", DICE_KEY },
	{ "sealed tuple", "trust_anchor", DICE_ANCHOR },
	{ "sealed tuple", NULL, DICE_NOTHING },
	{ "recovered topic", "id", DICE_ID },
	{ "shard status", "state", DICE_SHARD_STATE },
	{ "move cause", "cause", DICE_MOVE_CAUSE },
	{ "replica fault", "state", DICE_CONDITION },
	{ NULL, "predecessor", DICE_KEY },
	{ NULL, "topic_id", DICE_ID },
	{ "setting", "name", DICE_SETTING },
	{ "move complete", "e", DICE_OWNER },
	{ "member", "status", DICE_STATUS },
	{ "member extra", "kind", DICE_KIND },
	{ NULL, "kind", DICE_POLICY },
	{ "grant", "action", DICE_ACTION },
	{ "change of remote limits", NULL, DICE_NOTHING },
	{ NULL, "topic", DICE_TOPIC },
	{ NULL, "t", DICE_TOPIC },
	{ NULL, "parent", DICE_TOPIC },
	{ NULL, "p", DICE_TOPIC },
	{ NULL, "child", DICE_OTHER_TOPIC },
	{ NULL, "c", DICE_OTHER_TOPIC },
	{ NULL, "stub", DICE_OTHER_TOPIC },
	{ NULL, "expect_id", DICE_ID },
	{ NULL, "x", DICE_ID },
	{ NULL, "parent_id", DICE_ID },
	{ NULL, "pi", DICE_ID },
	{ NULL, "ci", DICE_OTHER_ID },
	{ NULL, "stub_id", DICE_OTHER_ID },
	{ NULL, "id", DICE_MEMBER },
	{ NULL, "member", DICE_MEMBER },
	{ NULL, "o", DICE_MEMBER },
	{ NULL, "owner_id", DICE_MEMBER },
	{ NULL, "expected_owner", DICE_OWNER },
	{ NULL, "expected_target", DICE_TARGET },
	{ NULL, "target_id", DICE_TARGET_MEMBER },
	{ NULL, "target", DICE_TARGET_MEMBER },
	{ NULL, "g", DICE_TARGET_MEMBER },
	{ NULL, "leader", DICE_REPLICA },
	{ NULL, "replica", DICE_REPLICA },
	{ NULL, "add", DICE_REPLICA },
	{ NULL, "remove", DICE_REPLICA },
	{ NULL, "session", DICE_SESSION },
	{ NULL, "username", DICE_USER },
	{ NULL, "u", DICE_USER },
	{ NULL, "epoch", DICE_EPOCH_TEXT },
	{ NULL, "e", DICE_EPOCH_TEXT },
	{ NULL, "kv", DICE_KEY },
	{ NULL, "schema", DICE_DOCUMENT },
	{ NULL, "s", DICE_DOCUMENT },
	{ NULL, "salt", DICE_ANCHOR },
};

static const struct dice_rule dice_numbers[] = {
	{ "sealed password", "v", DICE_ONE },
	{ "maintenance start", "for_s", DICE_ONE },
	{ "change of remote limits", "max_in_flight", DICE_ONE },
	{ "change of remote limits", NULL, DICE_NOTHING },
	{ "policy push", "version", DICE_POLICY_VERSION },
	{ "policy return", "version", DICE_POLICY_VERSION },
	{ NULL, "partition", DICE_PARTITION },
	{ NULL, "p", DICE_PARTITION },
	{ NULL, "partitions", DICE_PARTITIONS },
	{ NULL, "v", DICE_VERSION },
	{ NULL, "move_id", DICE_MOVE_ID },
	{ NULL, "expect_epoch", DICE_EPOCH },
	{ NULL, "epoch", DICE_EPOCH },
	{ NULL, "replicas", DICE_REPLICAS },
	{ NULL, "at", DICE_SECONDS },
	{ NULL, "h", DICE_SECONDS },
	{ NULL, "last_heartbeat", DICE_SECONDS },
	{ NULL, "retention_ms", DICE_RETENTION },
	{ NULL, "max_moves", DICE_NOTHING },
	{ NULL, "expect_credential_version", DICE_NOTHING },
	{ NULL, "entry_types", DICE_ENTRY_TYPES },
};

static inline enum dice_what dice_what_of(const struct dice_rule *rules, size_t count, const struct record_type *t,
                                          const struct field *f)
{
	for (size_t i = 0; i < count; i++) {
		const struct dice_rule *r = &rules[i];
		if ((!r->record || strcmp(r->record, t->name) == 0) && (!r->field || strcmp(r->field, f->name) == 0))
			return r->what;
	}
	return DICE_ANY;
}

/* An incarnation that may be right: a topic that is not there yet gets any. */
static inline struct str dice_id(struct command_dice *d, struct str stored)
{
	return stored.len && dice_roll(d, 8) ? stored : DICE_WORD(d, "1111111111111111", "2222222222222222");
}

static inline struct str dice_replica(struct command_dice *d)
{
	const struct fsm_replicas *r = &d->replicas;
	if (dice_roll(d, 6) == 0)
		return STR_LIT("");
	return r->count && dice_roll(d, 2) ? r->items[dice_roll(d, r->count)].id : dice_name(d, d->members);
}

static inline struct str dice_text(struct command_dice *d, const struct record_type *t, const struct field *f)
{
	switch (dice_what_of(dice_texts, ARRAY_LEN(dice_texts), t, f)) {
	case DICE_NOTHING: return (struct str){ NULL, 0 };
	case DICE_TOPIC: return d->topic;
	case DICE_OTHER_TOPIC: return d->other;
	case DICE_ID: return dice_id(d, d->id);
	case DICE_OTHER_ID: return dice_id(d, d->other_id);
	case DICE_MEMBER: return d->member;
	case DICE_OWNER: return dice_roll(d, 8) ? d->owner.owner : d->member;
	case DICE_TARGET: return dice_roll(d, 8) ? d->owner.target : d->member;
	case DICE_TARGET_MEMBER: return d->owner.target.len && dice_roll(d, 2) ? d->owner.target : d->member;
	case DICE_REPLICA: return dice_replica(d);
	case DICE_USER: return DICE_WORD(d, "ann", "bob", "eve", "");
	case DICE_SESSION: return d->session.len && dice_roll(d, 4) ? d->session : STR_LIT("5e55105e55105e55");
	case DICE_EPOCH_TEXT: return STR_LIT("eeeeeeeeeeeeeeee");
	case DICE_REMOTE: return DICE_WORD(d, "eu", "us");
	case DICE_KEY: return DICE_WORD(d, "00000000000000aa", "00000000000000bb");
	case DICE_ANCHOR: return STR_LIT("system-roots");
	case DICE_SETTING: return DICE_WORD(d, "replica_lag", "no_such_setting");
	case DICE_DOCUMENT: return DICE_WORD(d, "{\"v\":1}", "{ \"v\": 1.0 }", "{\"v\":2}");
	case DICE_STATUS: return dice_roll(d, 5) ? STR_LIT("alive") : STR_LIT("dead");
	case DICE_KIND: return DICE_WORD(d, "server", "broker");
	case DICE_POLICY: return DICE_WORD(d, "drain", "placement", "weather");
	case DICE_ACTION: return DICE_WORD(d, "create", "admin", "member");
	case DICE_MOVE_CAUSE: return DICE_WORD(d, "repair", "drain", "operator", "nothing");
	case DICE_SHARD_STATE: return DICE_WORD(d, "starting", "running", "failed");
	case DICE_CONDITION: return DICE_WORD(d, "failed", "starting", "leader_unreachable");
	default: return DICE_WORD(d, "one", "two", "h:1");
	}
}

#define DICE_NUMBER_MAX 4 /* the largest value of a numeric field that has no rule of its own */

static inline int64_t dice_number(struct command_dice *d, enum dice_what what)
{
	switch (what) {
	case DICE_NOTHING: return 0;
	case DICE_ONE: return 1;
	case DICE_PARTITION: return d->partition;
	case DICE_PARTITIONS: return dice_roll(d, 200) ? (int64_t)dice_roll(d, 12) : -1;
	case DICE_VERSION: return (int64_t)(dice_roll(d, 4) ? d->schema_version + 1 : dice_roll(d, 4));
	case DICE_POLICY_VERSION: return (int64_t)(d->policy_version + (dice_roll(d, 8) ? 1 : dice_roll(d, 3)));
	case DICE_MOVE_ID: return (int64_t)(dice_roll(d, 8) ? d->owner.move_id : dice_roll(d, 50));
	case DICE_REPLICAS: return 2 + (int64_t)dice_roll(d, 2) - (dice_roll(d, 8) == 0);
	case DICE_EPOCH: return (int64_t)(dice_roll(d, 8) ? d->replicas.epoch : dice_roll(d, 4));
	case DICE_SECONDS: return 100 + (int64_t)dice_roll(d, 4);
	case DICE_RETENTION: return (int64_t)dice_roll(d, 3) * 50000000;
	case DICE_ENTRY_TYPES: return COMMAND_MAX;
	default: return 1 + (int64_t)dice_roll(d, DICE_NUMBER_MAX);
	}
}

/* ---- filling a record by its table ---- */

static inline void dice_fill(struct command_dice *d, const struct record_type *t, void *out);

/* Members behind each other, so that none comes twice; of other lists, the topic. */
static inline struct str_list dice_list(struct command_dice *d, const struct record_type *t, const struct field *f)
{
	if (strcmp(t->name, "topic") == 0)
		return (struct str_list){ 0 };
	struct str *items = arena_zalloc(&d->arena, 3 * sizeof(*items));
	if (strcmp(f->name, "unchanged_kinds") == 0) { /* of policies */
		items[0] = STR_LIT("layout");
		return (struct str_list){ items, 1 };
	}
	const bool members = strcmp(f->name, "replicas") == 0 || strcmp(f->name, "members") == 0;
	const size_t from = dice_roll(d, 2);
	size_t n = 0;
	while (n < (members ? 1 + dice_roll(d, 3) : 1) && d->members[from + n]) {
		items[n] = members ? str_of(d->members[from + n]) : d->topic;
		n++;
	}
	return (struct str_list){ items, n };
}

static inline struct str_map dice_map(struct command_dice *d, const struct field *f)
{
	const bool kinds = strcmp(f->name, "kinds") == 0; /* of policies */
	struct str_pair *items = arena_zalloc(&d->arena, 2 * sizeof(*items));
	const bool nulls = f->flags & FIELD_NULL_VALUES;
	if (strstr(f->name, "settings") || strcmp(f->name, "values") == 0) { /* of the fleet */
		items[0] =
		    (struct str_pair){ DICE_WORD(d, "site_tag", "pool_tag", "max_disk"), DICE_WORD(d, "1", "b") };
		return (struct str_map){ items, 1 };
	}
	if (strcmp(f->name, "options") == 0) { /* of a topic */
		items[0] =
		    (struct str_pair){ DICE_WORD(d, "min_in_sync", "replica_lag", "replicas", "replicas", "nothing"),
			               DICE_WORD(d, "1", "2", "3", "0") };
		items[1] = (struct str_pair){ DICE_WORD(d, "stateless", "stopped", "unclean", "write_without_lease"),
			                      DICE_WORD(d, "true", "false", "false") };
		return (struct str_map){ items, 1 + dice_roll(d, 2) };
	}
	items[0] = (struct str_pair){ kinds ? STR_LIT("drain") : STR_LIT("a"),
		                      nulls && dice_roll(d, 2) ? (struct str){ NULL, 0 } : STR_LIT("1") };
	items[1] = (struct str_pair){ kinds ? STR_LIT("placement") : STR_LIT("b"), DICE_WORD(d, "1", "2") };
	return (struct str_map){ items, 1 + dice_roll(d, 2) };
}

static inline void dice_fill_records(struct command_dice *d, const struct field *f, struct record_list *out)
{
	const size_t n = f->kind == FIELD_RECORD_LIST ? dice_roll(d, 3) : 0;
	char *items = arena_zalloc(&d->arena, (n + 1) * f->sub->size);
	for (size_t i = 0; i < n; i++)
		dice_fill(d, f->sub, items + i * f->sub->size);
	*out = (struct record_list){ items, n };
}

/* A topic's own link to a remote is the work of the command that attaches one. */
static inline const void *dice_sub(struct command_dice *d, const struct record_type *t, const struct field *f)
{
	if (strcmp(t->name, "topic") == 0 || dice_roll(d, 2))
		return NULL;
	void *sub = arena_zalloc(&d->arena, f->sub->size);
	dice_fill(d, f->sub, sub);
	return sub;
}

static inline void dice_fill_field(struct command_dice *d, const struct record_type *t, const struct field *f, void *m)
{
	const enum dice_what what = dice_what_of(dice_numbers, ARRAY_LEN(dice_numbers), t, f);
	const bool set = what != DICE_NOTHING && dice_roll(d, 2);
	const void *sub;
	switch ((enum field_kind)f->kind) {
	case FIELD_STR:
	case FIELD_BYTES: *(struct str *)m = dice_text(d, t, f); return;
	case FIELD_JSON: *(struct str *)m = STR_LIT("{}"); return;
	case FIELD_BOOL: *(bool *)m = dice_roll(d, 2); return;
	case FIELD_I64: *(int64_t *)m = dice_number(d, what); return;
	case FIELD_U64: *(uint64_t *)m = (uint64_t)dice_number(d, what); return;
	case FIELD_U32: *(uint32_t *)m = (uint32_t)dice_number(d, what); return;
	case FIELD_OPT_BOOL: *(struct opt_bool *)m = (struct opt_bool){ set && dice_roll(d, 2), set, false }; return;
	case FIELD_OPT_I64:
		*(struct opt_i64 *)m = (struct opt_i64){ set ? dice_number(d, what) : 0, set, false };
		return;
	case FIELD_OPT_U64:
		*(struct opt_u64 *)m = (struct opt_u64){ set ? (uint64_t)dice_number(d, what) : 0, set, false };
		return;
	case FIELD_STR_LIST: *(struct str_list *)m = dice_list(d, t, f); return;
	case FIELD_STR_MAP: *(struct str_map *)m = dice_map(d, f); return;
	case FIELD_RECORD: dice_fill(d, f->sub, m); return;
	case FIELD_RECORD_PTR:
		sub = dice_sub(d, t, f);
		memcpy(m, &sub, sizeof(sub));
		return;
	case FIELD_RECORD_LIST:
	case FIELD_RECORD_MAP: dice_fill_records(d, f, m); return;
	case FIELD_I64_LIST:
	case FIELD_OFFSETS_MAP: return; /* none */
	}
}

/* `out` is zeroed. */
static inline void dice_fill(struct command_dice *d, const struct record_type *t, void *out)
{
	for (size_t i = 0; i < t->count; i++)
		dice_fill_field(d, t, &t->fields[i], (char *)out + t->fields[i].offset);
	if (strcmp(t->name, "partition version") == 0 && dice_roll(d, 8))
		*(struct partition_version *)out =
		    (struct partition_version){ d->topic, d->id, d->partition, d->owner.version };
}

/* ---- one command ---- */

/* How the topic stands; its child, if it has one, is mostly the other topic. */
static inline void dice_look_at_topic(struct command_dice *d)
{
	struct fsm_topic t;
	struct topic record;
	if (fsm_get_topic(d->txn, d->topic, &t) != 0 ||
	    record_read_json(&topic_type, t.record, &d->arena, &record, NULL, NULL) != 0)
		return;
	d->id = record.id;
	d->schema_version = t.schema_version;
	if (record.children.count && dice_roll(d, 4))
		d->other = record.children.items[dice_roll(d, record.children.count)];
	if (t.partition_count && dice_roll(d, 8))
		d->partition = (int64_t)dice_roll(d, t.partition_count);
	if (d->partition < 0 || d->partition >= t.partition_count)
		return;
	fsm_topic_owner(&t, (uint32_t)d->partition, &d->owner);
	if (fsm_get_replicas(d->txn, d->topic, (uint32_t)d->partition, &d->replicas) != 0)
		d->replicas = (struct fsm_replicas){ 0 };
}

/* Chooses what the command is about and reads how that stands. */
static inline void dice_look(struct command_dice *d)
{
	struct fsm_topic other;
	struct fsm_member_extra extra;
	d->topic = dice_name(d, d->topics);
	d->other = dice_name(d, d->topics);
	d->partition = (int64_t)dice_roll(d, 7) - (dice_roll(d, 20) == 0);
	d->id = d->other_id = STR_LIT("");
	d->schema_version = 0;
	d->owner = (struct fsm_owner){ .owner = STR_LIT(""), .target = STR_LIT("") };
	d->replicas = (struct fsm_replicas){ 0 };
	dice_look_at_topic(d);
	if (fsm_get_topic(d->txn, d->other, &other) == 0)
		d->other_id = fsm_topic_id(other.record);
	if (fsm_get_policy_newest(d->txn, &d->policy_version) != 0)
		d->policy_version = 0;
	d->member = dice_name(d, d->members);
	d->session = fsm_get_member_extra(d->txn, d->member, &extra) == 0 ? extra.session : STR_LIT("");
}

/* The first row of no partition, if there is one. */
static inline void dice_look_at_orphan(struct command_dice *d)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	if (fsm_orphans_open(&it, d->txn, NULL) == 0 && fsm_place_next(&it, &at) == 0) {
		d->topic = arena_str(&d->arena, at.topic);
		d->partition = at.partition;
	}
	fsm_place_close(&it);
}

/* Half of them make something that the others can work on; the rest are drawn alike from all there are, but for those
 * that would leave nothing to work on. */
static inline enum command_type dice_type(struct command_dice *d)
{
	static const uint8_t makers[] = { CMD_TOPIC_CREATE_WITH, CMD_TOPIC_REPLICAS,  CMD_REPLICAS_PLACE,
		                          CMD_REPLICAS_PLACE,    CMD_PARTITION_PLACE, CMD_PARTITION_PLACE,
		                          CMD_MEMBER_JOIN,       CMD_MEMBER_REGISTER, CMD_CHILD_ATTACH,
		                          CMD_MOVE_SET_IF,       CMD_REMOTE_CREATE,   CMD_REMOTE_CHILD_ATTACH };
	static const uint8_t all[] = {
#define DICE_TYPE(name, number, text, tag, type) (number),
		COMMAND_MAP(DICE_TYPE)
#undef DICE_TYPE
	};
	if (dice_roll(d, 2))
		return (enum command_type)makers[dice_roll(d, ARRAY_LEN(makers))];
	uint8_t type;
	do
		type = all[dice_roll(d, ARRAY_LEN(all))];
	while ((type == CMD_TOPIC_DELETE || type == CMD_TOPIC_DELETE_IF || type == CMD_MEMBER_REMOVE) &&
	       dice_roll(d, 8));
	return (enum command_type)type;
}

/* Set the fields that a name alone does not determine. */
static inline void dice_adjust(struct command_dice *d, enum command_type type, void *payload)
{
	struct fsm_recovery hold;
	struct fsm_observed observed;
	if (type == CMD_RECOVERY_BEGIN)
		((struct cmd_recovery_begin *)payload)->restored = d->restores && dice_roll(d, 8) == 0;
	else if (type == CMD_RECOVERY_FINISH && fsm_get_recovery(d->txn, &hold) == 0)
		((struct cmd_recovery_finish *)payload)->evidence = hold.evidence;
	else if (type == CMD_IDEM_RESPONSE || type == CMD_IDEM_AMEND)
		((struct cmd_idem_response *)payload)->status *= 100;
	else if ((type == CMD_MEMBER_WITHHOLD || type == CMD_MEMBER_WITHHOLD_6) &&
	         fsm_get_observed(d->txn, d->member, &observed) == 0) {
		((struct cmd_member_withhold *)payload)->id = d->member;
		((struct cmd_member_withhold *)payload)->version = observed.version;
	} else if (type == CMD_RECOVERY_TOPIC && dice_roll(d, 8))
		((struct cmd_recovery_topic *)payload)->expect_id = d->id;
}

/* An early handover needs a chain of events that chance never produces. Each call adds the next link, on a topic and
 * brokers of its own. */
static inline void dice_add_early_handover(struct command_dice *d, struct entry_builder *b)
{
	const struct str name = STR_LIT("early"), id = STR_LIT("eeeeeeeeeeeeeeee"),
			 ids[] = { STR_LIT("e1"), STR_LIT("e2") };
	const struct replica_fault accusation = { name, id, 0, 1, STR_LIT("leader_unreachable"), STR_LIT("") };
	struct fsm_partition p;
	struct fsm_observed o;
	if (fsm_get_partition(d->txn, name, 0, &p) != 0) {
		for (size_t i = 0; i < 2; i++) {
			const struct cmd_member_register m = { .id = ids[i], .addr = STR_LIT("h:1"), .session = id };
			entry_builder_add(b, CMD_BROKER_REGISTER,
			                  &(struct cmd_broker_register){ .member = &m,
			                                                 .features = BROKER_LEASE | BROKER_PROTOCOL_3 |
			                                                             BROKER_EARLY_HANDOVER,
			                                                 .lease_ms = 1 });
		}
		entry_builder_add(b, CMD_TOPIC_CREATE, &(struct topic){ .name = name, .id = id, .partitions = 1 });
		entry_builder_add(b, CMD_TOPIC_REPLICAS,
		                  &(struct cmd_topic_replicas){ name, id, .replicas = { .value = 2, .set = true } });
		entry_builder_add(b, CMD_REPLICAS_PLACE, &(struct cmd_replicas_place){ name, id, 0, { ids, 2 } });
	} else if (fsm_get_observed(d->txn, ids[0], &o) != 0 || !o.prompt) {
		entry_builder_add(b, CMD_BROKER_FAULTS,
		                  &(struct cmd_broker_faults){ ids[1], 1, .replicas = { &accusation, 1 } });
	} else {
		entry_builder_add(b, CMD_BROKER_MARKS,
		                  &(struct cmd_broker_marks){ ids[0], o.version, .marks = MARK_UNRESPONSIVE });
		entry_builder_add(b, CMD_EARLY_HANDOVER, &(struct cmd_leader_elect){ .at = p.at, .leader = ids[1] });
	}
}

/* So does a rehold. The partition resumes in the same entry, because the hold could not end otherwise. */
static inline void dice_add_rehold(struct command_dice *d, struct entry_builder *b)
{
	const struct str name = STR_LIT("late"), id = STR_LIT("dddddddddddddddd"), owner = STR_LIT("l1");
	const struct cmd_member_register m = { .id = owner, .addr = STR_LIT("h:1"), .session = id };
	struct fsm_topic topic;
	struct fsm_owner now;
	if (fsm_get_topic(d->txn, name, &topic) != 0) {
		entry_builder_add(
		    b, CMD_BROKER_REGISTER,
		    &(struct cmd_broker_register){ .member = &m, .features = BROKER_PROTOCOL_3, .lease_ms = 1 });
		entry_builder_add(b, CMD_TOPIC_CREATE, &(struct topic){ .name = name, .id = id, .partitions = 1 });
		entry_builder_add(b, CMD_PARTITION_PLACE,
		                  &(struct cmd_partition_place){ .topic = name, .expect_id = id, .owner_id = owner });
		return;
	}
	fsm_topic_owner(&topic, 0, &now);
	entry_builder_add(b, CMD_RECOVERY_BEGIN, &(struct cmd_recovery_begin){ .predecessor = STR_LIT("") });
	entry_builder_add(b, CMD_RECOVERY_REHOLD,
	                  &(struct cmd_recovery_rehold){ name, id, 0, now.version, .member = owner });
	entry_builder_add(b, CMD_RECOVERY_RESUME,
	                  &(struct cmd_recovery_resume){ name, id, 0, .replicas = { &owner, 1 } });
}

/* Adds one command of the type to an entry: mostly one that the state does not refuse, if a few draws find any, since
 * most names are free at a time and few partitions have copies. */
static inline void dice_add(struct command_dice *d, enum command_type type, struct entry_builder *b)
{
	alignas(16) uint8_t payload[COMMAND_PAYLOAD_SIZE];
	size_t tries = dice_roll(d, 4) ? 16 : 1;
	if (type == CMD_EARLY_HANDOVER) {
		dice_add_early_handover(d, b);
		return;
	}
	if (type == CMD_RECOVERY_REHOLD && tries > 1) {
		dice_add_rehold(d, b);
		return;
	}
	do {
		arena_reset(&d->arena);
		memset(payload, 0, sizeof(payload));
		dice_look(d);
		if (type == CMD_PARTITION_PRUNE)
			dice_look_at_orphan(d);
		dice_fill(d, command_info(type)->payload, payload);
		dice_adjust(d, type, payload);
	} while (--tries &&
	         fsm_judge(d->txn, &(struct fsm_question){ type, payload, 0, NULL }, &d->arena, NULL, NULL) != 0);
	entry_builder_add(b, type, payload);
	arena_reset(&d->arena);
}

#endif /* TESTS_SUPPORT_COMMAND_RANDOM_H */
