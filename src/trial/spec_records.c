/* What veena.cluster{...} is given, read into commands: each record as the API shows it, in the order that commands
 * need. view_describe.c writes the same form, so that what a decision saw can be made again. */
#include <lauxlib.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "control/view/view_replicas.h"
#include "control/view/view_show.h"
#include "fsm/partitions/assignments.h"
#include "fsm/partitions/facts.h"
#include "fsm/partitions/move_causes.h"
#include "fsm/partitions/placements.h"
#include "fsm/workers/workers.h"
#include "model/commands.h"
#include "model/records.h"
#include "model/rules.h"
#include "model/topic_options.h"
#include "sandbox/lua_value.h"
#include "trial/spec_internal.h"

#define ITEMS_PER_POLL 1024
#define USUAL_FIELDS 8 /* of a described record */

/* Moves the named fields of the table on top, one by one, into a fresh table that is left on top of it. */
static LUA_JUMPS void split_fields(lua_State *L, const char *const *names)
{
	const int from = lua_gettop(L);
	lua_newtable(L);
	for (; *names; names++) {
		lua_getfield(L, from, *names);
		lua_setfield(L, -2, *names);
		lua_pushnil(L);
		lua_setfield(L, from, *names);
	}
}

void spec_check_item(lua_State *L, const struct spec_cluster *c, const char *list, const char *expected)
{
	if (!lua_istable(L, -1))
		luaL_error(L, "each item of `%s` must be %s, not a %s", list, expected, luaL_typename(L, -1));
	if (lua_rawlen(L, -1) > 0 && !c->ignore_unknown)
		luaL_error(L, "each item of `%s` must have named fields, not be a list", list);
}

/* Pushes a copy of the table at `index` with only the fields of record type `t`. */
static LUA_JUMPS void push_known_fields(lua_State *L, int index, const struct record_type *t)
{
	lua_newtable(L);
	for (const struct field *f = t->fields; f < t->fields + t->count; f++) {
		if (lua_getfield(L, index, f->name) == LUA_TTABLE && f->kind == FIELD_RECORD_PTR) {
			push_known_fields(L, lua_gettop(L), f->sub);
			lua_remove(L, -2);
		}
		lua_setfield(L, -2, f->name);
	}
}

/* The table at `index` as a record of type t: the strict reader names an unknown or ill-typed field. */
void spec_read_record(lua_State *L, struct spec_cluster *c, int index, const struct record_type *t, void *out)
{
	buf_clear(&c->json);
	struct json_writer w = { .out = &c->json };
	if (c->ignore_unknown)
		push_known_fields(L, index, t);
	else
		lua_pushvalue(L, index);
	lua_write_json(L, lua_gettop(L), &w);
	lua_pop(L, 1);
	const struct str text = { arena_dup(&c->arena, c->json.data, c->json.len), c->json.len };
	struct err e;
	if (record_read_json(t, text, &c->arena, out, NULL, &e) != 0)
		luaL_error(L, "%s", e.msg);
}

struct str spec_field_text(lua_State *L, struct spec_cluster *c, int index, const char *name, const char *otherwise)
{
	lua_getfield(L, index, name);
	size_t len;
	const char *s = luaL_optlstring(L, -1, otherwise, &len);
	struct str out = { arena_strndup(&c->arena, s, len), len };
	lua_pop(L, 1);
	return out;
}

bool spec_field_flag(lua_State *L, int index, const char *name, bool otherwise)
{
	const bool flag = lua_getfield(L, index, name) == LUA_TNIL ? otherwise : (bool)lua_toboolean(L, -1);
	lua_pop(L, 1);
	return flag;
}

void spec_copy_table(lua_State *L)
{
	lua_createtable(L, 0, USUAL_FIELDS);
	for (lua_pushnil(L); lua_next(L, -3); lua_pop(L, 1)) {
		lua_pushvalue(L, -2);
		lua_pushvalue(L, -2);
		lua_rawset(L, -5);
	}
}

/* Tags or labels; none when the field is not there. */
struct str_map spec_field_map(lua_State *L, struct spec_cluster *c, int index, const char *name)
{
	struct topic_extra x = { 0 };
	if (lua_getfield(L, index, name) == LUA_TTABLE) {
		lua_createtable(L, 0, 1);
		lua_insert(L, -2);
		lua_setfield(L, -2, "labels");
		spec_read_record(L, c, lua_gettop(L), &topic_extra_type, &x);
	}
	lua_pop(L, 1);
	return x.labels;
}

struct str_map spec_read_label_change(lua_State *L, struct spec_cluster *c)
{
	struct cmd_member_labels change;
	lua_createtable(L, 0, 1);
	lua_getfield(L, -2, "labels");
	lua_setfield(L, -2, "labels");
	spec_read_record(L, c, lua_gettop(L), &cmd_member_labels_type, &change);
	lua_pop(L, 1);
	return change.labels;
}

static int compare_topics(const void *a, const void *b)
{
	return str_cmp(((const struct spec_topic *)a)->name, ((const struct spec_topic *)b)->name);
}

static const struct spec_topic *find_topic(const struct spec_cluster *c, struct str name)
{
	const struct spec_topic key = { .name = name };
	return c->topics.len ? bsearch(&key, c->topics.data, c->topics.len / sizeof(key), sizeof(key), compare_topics)
	                     : NULL;
}

/* The id that add_topic gave or was given. */
static LUA_JUMPS struct str find_id(lua_State *L, struct spec_cluster *c, struct str topic)
{
	const struct spec_topic *t = find_topic(c, topic);
	if (t)
		return t->id;
	luaL_error(L, "the cluster has no topic '%s'", arena_str(&c->arena, topic).p);
	return STR_LIT("");
}

static LUA_JUMPS void add_options(lua_State *L, struct spec_cluster *c, struct str topic, struct str id,
                                  const struct topic_extra *old, const struct topic_extra *now)
{
	const struct cmd_topic_options cmd = { topic, id, topic_options_diff(old, now, &c->arena) };
	if (cmd.options.count > 0)
		spec_add_command(L, c, CMD_TOPIC_OPTIONS, &cmd);
}

/* c:with replaces the labels, the replica count and `stopped` of an existing topic, and may add partitions. Returns
 * false if there is no such topic. */
static LUA_JUMPS bool replace_topic(lua_State *L, struct spec_cluster *c, const struct topic *t,
                                    struct topic_extra *extra)
{
	struct topic_extra old;
	struct fsm_topic stored;
	struct topic record;
	if (!c->origin || fsm_get_topic(c->origin->txn, t->name, &stored) != 0)
		return false;
	if (record_read_json(&topic_type, stored.record, &c->arena, &record, NULL, NULL) != 0 ||
	    fsm_get_topic_extra(c->origin->txn, t->name, &c->arena, &old) != 0)
		luaL_error(L, "the state could not be read");
	if (t->partitions && t->partitions < record.partitions)
		luaL_error(L, "the topic '%s' cannot lose partitions", arena_str(&c->arena, t->name).p);
	struct str_pair *removed = arena_zalloc(&c->arena, (old.labels.count + 1) * sizeof(*removed));
	for (size_t i = 0; i < old.labels.count; i++)
		removed[i].key = old.labels.items[i].key;
	const int64_t before = old.replicas > 1 ? old.replicas : 1,
		      replicas = extra->replicas ? extra->replicas : before;
	if (replicas > before)
		spec_note_raise(L, c, &stored, record.id, before);
	const struct cmd_shards_pause pause = { t->name, record.id, (uint32_t)record.partitions };
	record.partitions = t->partitions ? t->partitions : record.partitions;
	spec_add_command(L, c, CMD_TOPIC_UPDATE_IF,
	                 &(struct cmd_topic_update_if){ .topic = record, .expect_id = record.id });
	if (stored.stateless && record.partitions > pause.old_count)
		spec_add_command(L, c, CMD_SHARDS_PAUSE, &pause);
	spec_add_command(L, c, CMD_TOPIC_LABELS,
	                 &(struct cmd_topic_labels){ t->name, record.id, { removed, old.labels.count } });
	spec_add_command(L, c, CMD_TOPIC_LABELS, &(struct cmd_topic_labels){ t->name, record.id, extra->labels });
	struct topic_extra now = old;
	now.replicas = replicas;
	now.stopped = extra->stopped;
	if (c->is_of_workers)
		now.replicas = old.replicas;
	add_options(L, c, t->name, record.id, &old, &now);
	return true;
}

/* Workers run only stateless topics, which have no replicas, parents or children. */
static void make_stateless(struct topic *t, struct topic_extra *extra)
{
	extra->stateless = true;
	extra->replicas = extra->replica_lag = extra->min_in_sync = 0;
	extra->unclean = extra->write_without_lease = false;
	if (topic_is_child(t) || topic_is_parent(t))
		*t = (struct topic){ .name = t->name, .id = t->id, .partitions = t->partitions };
}

/* A topic may be given as its name alone. */
static LUA_JUMPS void add_topic(lua_State *L, struct spec_cluster *c)
{
	if (lua_type(L, -1) == LUA_TSTRING) {
		lua_newtable(L);
		lua_pushvalue(L, -2);
		lua_setfield(L, -2, "name");
	}
	spec_check_item(L, c, "topics", "a name or a table");
#define OPTION_NAME(name, ...) #name,
	static const char *const beyond[] = { "labels", TOPIC_OPTION_MAP(OPTION_NAME) NULL };
	spec_copy_table(L);
	spec_split_fields(L, VIEW_TOPIC);
	lua_insert(L, -2);
	const int shown_at = lua_gettop(L) - 1;
	split_fields(L, beyond);
	struct topic t;
	struct topic_extra extra;
	spec_read_record(L, c, lua_gettop(L) - 1, &topic_type, &t);
	spec_read_record(L, c, lua_gettop(L), &topic_extra_type, &extra);
	if (t.name.len == 0)
		luaL_error(L, "a topic has no name");
	spec_read_stated(L, c, shown_at, VIEW_TOPIC,
	                 view_subject_key(&(struct view_subject){ .topic = &(struct fsm_topic){ .name = t.name } }));
	if (c->is_of_workers)
		make_stateless(&t, &extra);
	if (replace_topic(L, c, &t, &extra))
		return;
	if (t.partitions == 0 && !t.remote) /* The stub of a remote child has none. */
		t.partitions = TOPIC_PARTITIONS_MIN;
	if (t.id.len == 0)
		t.id =
		    (struct str){ arena_printf(&c->arena, "%016zx", (size_t)c->view.index + c->entry_count + 1), 16 };
	if (t.created_at == 0)
		t.created_at = (int64_t)c->view.now_s;
	buf_put(&c->topics, &(struct spec_topic){ t.name, t.id }, sizeof(struct spec_topic));
	spec_add_command(L, c, CMD_TOPIC_CREATE, &t);
	add_options(L, c, t.name, t.id, &(struct topic_extra){ 0 }, &extra);
	if (extra.labels.count)
		spec_add_command(
		    L, c, CMD_TOPIC_LABELS,
		    &(struct cmd_topic_labels){ .topic = t.name, .expect_id = t.id, .labels = extra.labels });
}

LUA_JUMPS struct str_list spec_check_ids(lua_State *L, struct spec_cluster *c)
{
	const size_t n = lua_rawlen(L, -1);
	struct str *ids = arena_alloc(&c->arena, (n + 1) * sizeof(*ids));
	for (size_t i = 0; i < n; i++) {
		lua_rawgeti(L, -1, (lua_Integer)i + 1);
		ids[i].p = luaL_checklstring(L, -1, &ids[i].len);
		ids[i] = arena_str(&c->arena, ids[i]);
		lua_pop(L, 1);
	}
	return (struct str_list){ ids, n };
}

static LUA_JUMPS struct opt_u64 field_offset(lua_State *L, int index, const char *name)
{
	struct opt_u64 out = { .set = lua_getfield(L, index, name) != LUA_TNIL };
	out.value = (uint64_t)luaL_optinteger(L, -1, 0);
	lua_pop(L, 1);
	return out;
}

/* Reads the item of `replicas` on top of the stack, which is a table or an id alone. */
static LUA_JUMPS struct fsm_replica read_replica(lua_State *L, struct spec_cluster *c, bool is_description)
{
	const int at = lua_gettop(L);
	if (lua_type(L, at) == LUA_TSTRING)
		return (struct fsm_replica){ .id = lua_copy_text(L, at, &c->arena, SIZE_MAX),
			                     .in_sync = is_description,
			                     .replaces = STR_LIT("") };
	if (is_description || !lua_istable(L, at))
		spec_check_item(L, c, "replicas", "an id or a table");
	spec_check_types(L, at, VIEW_REPLICA);
	if (is_description)
		spec_check_names(L, c, at, VIEW_REPLICA);
	const bool coming = spec_field_flag(L, at, "coming", false);
	const bool eligible = spec_field_flag(L, at, "eligible", false);
	return (struct fsm_replica){
		.id = spec_field_text(L, c, at, "id", ""),
		.in_sync = spec_field_flag(L, at, "in_sync", is_description && !coming && !eligible),
		.eligible = eligible,
		.lagging = spec_field_flag(L, at, "lagging", false),
		.best = spec_field_flag(L, at, "best", false),
		.leo = field_offset(L, at, "leo"),
		.last_epoch = field_offset(L, at, "last_epoch"),
		.coming = coming,
		.replaces = spec_field_text(L, c, at, "replaces", ""),
	};
}

void spec_read_replicas(lua_State *L, struct spec_cluster *c, int index, bool is_description, struct fsm_replicas *out)
{
	*out = (struct fsm_replicas){ 0 };
	if (lua_getfield(L, index, "replicas") == LUA_TTABLE) {
		const int list = lua_gettop(L);
		while (lua_rawgeti(L, list, (lua_Integer)out->count + 1) != LUA_TNIL) {
			const struct fsm_replica r = read_replica(L, c, is_description);
			if (out->count == FSM_REPLICAS_MAX)
				luaL_error(L, "a partition can have at most %d replicas", FSM_REPLICAS_MAX);
			out->items[out->count++] = r;
			lua_settop(L, list);
		}
		lua_pop(L, 1);
	}
	lua_pop(L, 1);
}

static void put_owner_first(struct fsm_replicas *set, struct str owner)
{
	for (size_t i = 1; i < set->count && owner.len > 0; i++) {
		const struct fsm_replica r = set->items[i];
		if (!str_eq(r.id, owner))
			continue;
		set->items[i] = set->items[0];
		set->items[0] = r;
	}
}

/* Placed with its owner as leader (without one: the first), then brought to what is described. Epochs begin at 1.
 * Reports and elections depend on the brokers' status, so the unconditional types are used instead. */
static LUA_JUMPS void add_copies(lua_State *L, struct spec_cluster *c, const struct assignment *a,
                                 struct fsm_replicas *set)
{
	const struct str topic_id = find_id(L, c, a->topic);
	struct str ids[FSM_REPLICAS_MAX];
	size_t n = 0;
	put_owner_first(set, a->owner_id);
	if (a->owner_id.len && !str_eq(set->items[0].id, a->owner_id))
		luaL_error(L, "the owner of %s/%d is not one of its replicas", arena_str(&c->arena, a->topic).p,
		           (int)a->partition);
	for (size_t i = 0; i < set->count; i++) {
		if (!set->items[i].coming && set->items[i].replaces.len == 0)
			ids[n++] = set->items[i].id;
	}
	spec_add_placement(L, c, &(struct cmd_replicas_place){ a->topic, topic_id, a->partition, { ids, n } });
	for (size_t i = 1; i < set->count; i++) {
		const struct fsm_replica *r = &set->items[i];
		const bool added = r->coming || r->replaces.len > 0;
		if (added)
			spec_add_command(L, c, CMD_REPLICAS_CHANGE,
			                 &(struct cmd_replicas_change){ .topic = a->topic,
			                                                .expect_id = topic_id,
			                                                .partition = a->partition,
			                                                .expect_epoch = 1,
			                                                .add = r->id,
			                                                .remove = r->replaces,
			                                                .reason = STR_LIT("") });
		if (added == r->in_sync)
			spec_add_command(
			    L, c, CMD_IN_SYNC_CHANGE,
			    &(struct cmd_in_sync_change){ a->topic, topic_id, a->partition, 1, r->id, r->in_sync });
	}
	if (a->owner_id.len == 0)
		spec_add_command(
		    L, c, CMD_LEADER_CHANGE,
		    &(struct cmd_leader_change){
			.topic = a->topic, .expect_id = topic_id, .partition = a->partition, .expect_epoch = 1 });
}

void spec_match_leader(lua_State *L, int assignment, bool is_description)
{
	const int top = lua_gettop(L);
	if (lua_getfield(L, assignment, "owner_id") == LUA_TNIL) {
		if (lua_getfield(L, assignment, "leader") != LUA_TSTRING && is_description && !lua_isnil(L, -1))
			luaL_error(L, "`leader` of an assignment must be a member's id");
		lua_setfield(L, assignment, "owner_id");
	} else {
		if (lua_rawlen(L, -1) == 0)
			lua_pushnil(L);
		lua_setfield(L, assignment, "leader");
	}
	lua_settop(L, top);
}

/* A shard whose owner is not a member has lost its worker. Returns false if the shard stays without one. */
static LUA_JUMPS bool place_shard(lua_State *L, struct spec_cluster *c, const struct assignment *a)
{
	const struct spec_topic *t = find_topic(c, a->topic);
	const struct fsm_members *workers = c->view.members;
	struct fsm_topic stored;
	if (!t || fsm_get_topic(c->view.txn, t->name, &stored) != 0 || a->partition >= stored.partition_count)
		return false;
	if (a->owner_id.len > 0 && !fsm_members_find(workers, a->owner_id)) {
		spec_note_last_owner(c, &(struct view_partition){ t->name, fsm_topic_key_of(t->name, t->id),
		                                                  (uint32_t)a->partition, .owner.owner = a->owner_id });
		return false;
	}
	if (a->owner_id.len > 0)
		fsm_add_placement(&c->builder, &(struct topic){ .name = t->name, .id = t->id }, (uint32_t)a->partition,
		                  &(struct str_list){ &a->owner_id, 1 }, false, false);
	spec_end_entry(L, c);
	return a->owner_id.len > 0;
}

/* Reads the field `name` of the table at `index` as the cause of the move to `target`. */
static LUA_JUMPS void add_cause(lua_State *L, struct spec_cluster *c, const struct assignment *a, struct str target,
                                int index, const char *name)
{
	fsm_add_move_cause(&c->builder, a->topic, a->partition, target, spec_read_cause(L, c, index, name));
}

/* `record` is the spec's own table, because a copy lacks the causes that a view has left unlisted. */
static LUA_JUMPS void add_causes(lua_State *L, struct spec_cluster *c, const struct assignment *a, struct str target,
                                 int record)
{
	const int top = lua_gettop(L);
	add_cause(L, c, a, target, record, "move_cause");
	const bool has_replicas = lua_getfield(L, record, "replicas") == LUA_TTABLE;
	for (lua_Integer i = 1; has_replicas && lua_rawgeti(L, top + 1, i) != LUA_TNIL; i++) {
		if (lua_istable(L, top + 2))
			add_cause(L, c, a, spec_field_text(L, c, top + 2, "id", ""), top + 2, "cause");
		lua_settop(L, top + 1);
	}
	lua_settop(L, top);
	spec_end_entry(L, c);
}

static LUA_JUMPS void add_assignment(lua_State *L, struct spec_cluster *c)
{
	spec_check_item(L, c, "assignments", "a table");
	const int record = lua_gettop(L);
	struct fsm_replicas set;
	struct assignment a;
	spec_copy_table(L);
	spec_match_leader(L, lua_gettop(L), true);
	spec_split_fields(L, VIEW_ASSIGNMENT);
	const int extra_at = lua_gettop(L);
	bool pinned = spec_field_flag(L, extra_at, "pinned", false);
	spec_read_replicas(L, c, extra_at, true, &set);
	spec_read_record(L, c, extra_at - 1, &assignment_type, &a);
	struct str target = a.target_id;
	a.target_id = STR_LIT("");
	if (c->is_of_workers) {
		const bool is_placed = place_shard(L, c, &a);
		if (!is_placed || !fsm_members_find(c->view.members, target))
			target = STR_LIT("");
		pinned &= is_placed;
		if (set.count > 0) { /* A shard has no replicas to prefer. */
			lua_pushnil(L);
			lua_setfield(L, extra_at, "preferred");
		}
		set.count = 0;
	} else if (set.count > 0) {
		add_copies(L, c, &a, &set);
	} else {
		if (a.owner_id.len == 0)
			luaL_error(
			    L,
			    "an assignment needs a `leader` or `replicas`; leave out a partition that is not placed");
		spec_add_command(L, c, CMD_PARTITION_ASSIGN, &a);
	}
	if (target.len)
		spec_add_command(
		    L, c, CMD_MOVE_TARGET,
		    &(struct cmd_move_target){ .topic = a.topic, .partition = a.partition, .target = target });
	add_causes(L, c, &a, target, record);
	if (pinned)
		spec_add_command(L, c, CMD_PARTITION_PIN,
		                 &(struct cmd_partition_pin){ a.topic, a.partition, find_id(L, c, a.topic), true });
	const struct spec_topic *t = find_topic(c, a.topic);
	if (t) /* else the row is an orphan */
		spec_read_partition_load(L, c, extra_at,
		                         &(struct view_partition){ a.topic, fsm_topic_key_of(t->name, t->id),
		                                                   (uint32_t)a.partition, .owner.owner = a.owner_id,
		                                                   .set = set });
}

/* What was planned for a member and is not applied yet. */
static LUA_JUMPS void add_pending(lua_State *L, struct spec_cluster *c)
{
	static const char *const names[] = { "member", "partitions", "copies", "leads", NULL };
	spec_check_item(L, c, "pending", "a table");
	for (const char *const *name = names; *name; name++)
		spec_check_type(L, -1, "a plan", *name, name == names ? VIEW_TYPE_TEXT : VIEW_TYPE_INTEGER);
	const int at = lua_gettop(L);
	const size_t n = c->view.pending_count;
	struct view_pending *all = arena_alloc(&c->arena, (n + 1) * sizeof(*all));
	spec_check_record(L, c, at, "a plan", names);
	if (n > 0)
		memcpy(all, c->view.pending, n * sizeof(*all));
	lua_getfield(L, at, "partitions");
	lua_getfield(L, at, "copies");
	lua_getfield(L, at, "leads");
	all[n] = (struct view_pending){
		.member = spec_field_text(L, c, at, "member", ""),
		.partitions = (uint32_t)luaL_optinteger(L, at + 1, 0),
		.copies = (uint32_t)luaL_optinteger(L, at + 2, 0),
		.leads = (uint32_t)luaL_optinteger(L, at + 3, 0),
	};
	c->view.pending = all;
	c->view.pending_count = n + 1;
}

static LUA_JUMPS void add_server(lua_State *L, struct spec_cluster *c)
{
	static const char *const names[] = { "id", "voter", "leader", "alive", NULL };
	spec_check_item(L, c, "servers", "a table");
	const int at = lua_gettop(L);
	spec_check_type(L, at, "a server", "id", VIEW_TYPE_TEXT);
	spec_check_record(L, c, at, "a server", names);
	if (c->view.server_count == SPEC_SERVERS_MAX)
		luaL_error(L, "a cluster has at most %d servers", SPEC_SERVERS_MAX);
	c->servers[c->view.server_count++] = (struct view_server){
		.id = spec_field_text(L, c, at, "id", ""),
		.voter = spec_field_flag(L, at, "voter", true),
		.leader = spec_field_flag(L, at, "leader", false),
		.alive = spec_field_flag(L, at, "alive", true),
	};
}

LUA_JUMPS void spec_each(lua_State *L, struct spec_cluster *c, int table, const char *name,
                         void (*add)(lua_State *L, struct spec_cluster *c))
{
	if (lua_getfield(L, table, name) != LUA_TNIL) {
		if (!lua_istable(L, -1))
			luaL_error(L, "'%s' must be a list", name);
		const int list = lua_gettop(L);
		for (lua_Integer i = 1; lua_rawgeti(L, list, i) != LUA_TNIL; i++) {
			buf_put(&c->sources, &(struct spec_source){ name, i, c->record_count },
			        sizeof(struct spec_source));
			add(L, c);
			lua_settop(L, list);
			if (i % ITEMS_PER_POLL == 0)
				spec_poll(L);
		}
		if (lua_next(L, list)) { /* the nil that ended the loop is the first key */
			if (!lua_isinteger(L, -2))
				luaL_error(L, "'%s' must be a list", name);
		}
		lua_settop(L, list);
	}
	lua_pop(L, 1);
}

static LUA_JUMPS void read_fleet_setting(lua_State *L, struct spec_cluster *c, enum fsm_fleet_setting s)
{
	struct str value = { 0 };
	const char *problem = "has the wrong type";
	buf_clear(&c->json);
	lua_write_json(L, lua_gettop(L), &(struct json_writer){ .out = &c->json });
	if (fsm_fleet_read_value(s, (struct str){ (const char *)c->json.data, c->json.len }, &c->scratch, &value))
		problem = fsm_fleet_check(s, value);
	if (problem)
		luaL_error(L, "the setting %s %s", fsm_fleet_settings[s].name, problem);
	fsm_fleet_set(&c->view.fleet, s, value);
}

static LUA_JUMPS void read_settings(lua_State *L, struct spec_cluster *c, int index)
{
	if (lua_getfield(L, index, "settings") != LUA_TNIL) {
		spec_check_type(L, index, "a cluster", "settings", VIEW_TYPE_TABLE);
		for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1)) {
			if (lua_type(L, -2) != LUA_TSTRING)
				luaL_error(L, "`settings` must have names as its keys");
			const char *key = lua_tostring(L, -2);
			enum fsm_setting s;
			enum fsm_fleet_setting fleet;
			if (fsm_setting_find(str_of(key), &s)) {
				spec_check_type(L, lua_gettop(L) - 2, "the settings", key, VIEW_TYPE_INTEGER);
				c->view.settings[s] = lua_tointeger(L, -1);
			} else if (fsm_fleet_find(str_of(key), &fleet)) {
				read_fleet_setting(L, c, fleet);
			} else if (!c->ignore_unknown) {
				luaL_error(L, "unknown setting '%s'", key);
			}
		}
	}
	lua_pop(L, 1);
}

static LUA_JUMPS void read_overview(lua_State *L, struct spec_cluster *c)
{
	const struct fsm_report_key no_partition = { .kind = FSM_REPORT_PARTITION_STATS };
	c->lacks_load = !spec_field_flag(L, 1, "has_load", true);
	if (spec_field_flag(L, 1, "has_load", false)) { /* The table remembers that it has had a report. */
		(void)fsm_reports_put(c->view.reports, no_partition, "", 1, 0);
		(void)fsm_reports_put(c->view.reports, no_partition, "", 0, 0);
	}
	lua_getfield(L, 1, "other_topics");
	c->view.other_topics = lua_tointeger(L, -1) > 0 ? (uint64_t)lua_tointeger(L, -1) : 0;
	lua_pop(L, 1);
}

void spec_read_description(lua_State *L, struct spec_cluster *c)
{
	c->view.leader = spec_field_text(L, c, 1, "leader", "n1");
	fsm_settings_default(c->view.settings);
	fsm_fleet_inherit(&c->view.fleet, STR_LIT(""), STR_LIT(""));
	read_settings(L, c, 1);
	read_overview(L, c);
	spec_read_recent(L, c);
	spec_each(L, c, 1, "servers", add_server);
	spec_each(L, c, 1, "members", spec_add_member);
	spec_each(L, c, 1, "topics", add_topic);
	if (c->topics.len)
		qsort(c->topics.data, c->topics.len / sizeof(struct spec_topic), sizeof(struct spec_topic),
		      compare_topics);
	if (!c->is_of_workers)
		spec_each(L, c, 1, "assignments", add_assignment);
	spec_each(L, c, 1, "pending", add_pending);
}

/* A partition is placed with its first replica as the leader, which leaves that replica in sync. Only its loss of data
 * changes that, and begins another epoch. Released specs may rely on the replica's being in sync, so this needs a
 * described `leader_epoch`, which they cannot have. */
static LUA_JUMPS void distrust_first_replica(lua_State *L, struct spec_cluster *c)
{
	const int at = lua_gettop(L);
	struct fsm_replicas set;
	struct fsm_partition p;
	if (spec_field_text(L, c, at, "owner_id", "").len > 0 || lua_getfield(L, at, "leader_epoch") == LUA_TNIL)
		return;
	spec_read_replicas(L, c, at, true, &set);
	lua_getfield(L, at, "partition");
	if (set.count == 0 || set.items[0].in_sync || set.items[0].eligible ||
	    fsm_get_partition(c->view.txn, spec_field_text(L, c, at, "topic", ""), (uint32_t)lua_tointeger(L, -1),
	                      &p) != 0 ||
	    p.leader.len > 0)
		return;
	spec_state_integer(L, c, view_replica_key(p.at.topic, (uint32_t)p.at.partition, STR_LIT("")), "first_epoch", 2);
	spec_add_command(L, c, CMD_REPLICA_RESIGN, &(struct cmd_replica_resign){ p.at, set.items[0].id, true });
}

void spec_complete_assignments(lua_State *L, struct spec_cluster *c)
{
	spec_each(L, c, 1, "assignments", distrust_first_replica);
	spec_apply_added(L, c);
}

static LUA_JUMPS void stop_if_described(lua_State *L, struct spec_cluster *c)
{
	if (lua_istable(L, -1) && spec_field_flag(L, lua_gettop(L), "stopping", false))
		spec_stop_worker(L, c, spec_field_text(L, c, lua_gettop(L), "id", ""));
}

void spec_stop_described(lua_State *L, struct spec_cluster *c, int table)
{
	spec_each(L, c, table, "members", stop_if_described);
}

/* The described shards are running, so the workers report states only once they have them. */
void spec_read_shards(lua_State *L, struct spec_cluster *c)
{
	spec_declare_workers(L, c, false);
	spec_push_last_assignments(L);
	spec_each(L, c, lua_gettop(L), "assignments", add_assignment);
	lua_pop(L, 1);
	spec_each(L, c, 1, "unplaced", add_assignment);
	spec_apply_added(L, c);
	spec_report_shards(L, c, NULL);
	spec_stop_described(L, c, 1);
}

void spec_read_changes(lua_State *L, struct spec_cluster *c, int index)
{
	static const char *const fields[] = { "members", "topics", "settings", NULL };
	spec_check_fields(L, index, "with", fields);
	read_settings(L, c, index);
	spec_each(L, c, index, "members", spec_add_member);
	spec_each(L, c, index, "topics", add_topic);
}
