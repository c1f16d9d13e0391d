/* What veena.cluster{...} is given, read into commands: each record as the API shows it, in the order that commands
 * need. view_describe.c writes the same form, so that what a decision saw can be made again. */
#include <lauxlib.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "control/sandbox/lua_value.h"
#include "control/testkit/spec_internal.h"
#include "control/view/view_replicas.h"
#include "control/view/view_show.h"
#include "fsm/partitions/assignments.h"
#include "fsm/partitions/facts.h"
#include "fsm/partitions/placements.h"
#include "fsm/workers/workers.h"
#include "model/commands.h"
#include "model/records.h"
#include "model/rules.h"
#include "model/topic_options.h"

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

static LUA_JUMPS void check_item(lua_State *L, const struct spec_cluster *c, const char *list, const char *expected)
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
static LUA_JUMPS void read_record(lua_State *L, struct spec_cluster *c, int index, const struct record_type *t,
                                  void *out)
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

static LUA_JUMPS struct str field_text(lua_State *L, struct spec_cluster *c, int index, const char *name,
                                       const char *otherwise)
{
	lua_getfield(L, index, name);
	size_t len;
	const char *s = luaL_optlstring(L, -1, otherwise, &len);
	struct str out = { arena_strndup(&c->arena, s, len), len };
	lua_pop(L, 1);
	return out;
}

static LUA_JUMPS bool field_flag(lua_State *L, int index, const char *name, bool otherwise)
{
	const bool flag = lua_getfield(L, index, name) == LUA_TNIL ? otherwise : (bool)lua_toboolean(L, -1);
	lua_pop(L, 1);
	return flag;
}

void spec_copy_table(lua_State *L)
{
	lua_newtable(L);
	for (lua_pushnil(L); lua_next(L, -3); lua_pop(L, 1)) {
		lua_pushvalue(L, -2);
		lua_pushvalue(L, -2);
		lua_rawset(L, -5);
	}
}

/* Tags or labels; none when the field is not there. */
static LUA_JUMPS struct str_map field_map(lua_State *L, struct spec_cluster *c, int index, const char *name)
{
	struct topic_extra x = { 0 };
	if (lua_getfield(L, index, name) == LUA_TTABLE) {
		lua_createtable(L, 0, 1);
		lua_insert(L, -2);
		lua_setfield(L, -2, "labels");
		read_record(L, c, lua_gettop(L), &topic_extra_type, &x);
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
	read_record(L, c, lua_gettop(L), &cmd_member_labels_type, &change);
	lua_pop(L, 1);
	return change.labels;
}

/* For how long the leader itself has heard nothing of it. */
static LUA_JUMPS void add_silence(lua_State *L, struct spec_cluster *c, int index, struct str id)
{
	if (lua_getfield(L, index, "silent_s") != LUA_TNIL) {
		const size_t n = c->view.silence_count;
		struct view_silence *all = arena_alloc(&c->arena, (n + 1) * sizeof(*all));
		if (n > 0)
			memcpy(all, c->view.silences, n * sizeof(*all));
		all[n] = (struct view_silence){ id, luaL_checknumber(L, -1) };
		c->view.silences = all;
		c->view.silence_count = n + 1;
	}
	lua_pop(L, 1);
}

static LUA_JUMPS bool is_described_as_stopped(lua_State *L, int at)
{
	const bool has_evidence = lua_getfield(L, at, "evidence") == LUA_TTABLE;
	const bool is_stopped = has_evidence && field_flag(L, lua_gettop(L), "stopped", false);
	lua_pop(L, 1);
	return is_stopped || field_flag(L, at, "awaits_verdict", false);
}

/* Returns false if the list is not given. */
static LUA_JUMPS bool read_features(lua_State *L, struct spec_cluster *c, int at, const char *name, uint32_t *out)
{
	const bool is_given = lua_getfield(L, at, name) != LUA_TNIL;
	if (is_given) {
		const struct str_list names = spec_check_ids(L, c);
		*out = broker_features_parse(&names);
	}
	lua_pop(L, 1);
	return is_given;
}

/* `beside` is a flag, or the state of a broker that is down. */
static LUA_JUMPS void read_beside(lua_State *L, const struct spec_cluster *c, int at, struct spec_session *s)
{
	if (lua_getfield(L, at, "beside") == LUA_TSTRING) {
		const struct str state = str_of(lua_tostring(L, -1));
		if (!c->ignore_unknown && !str_in_words(state, "silent stopped"))
			luaL_error(L, "`beside` of a member must be true, false, \"silent\" or \"stopped\"");
		s->is_stopped |= str_is(state, "stopped");
		s->is_silent = !s->is_stopped;
	}
	s->is_beside = lua_toboolean(L, -1);
	lua_pop(L, 1);
}

/* A broker that declares `features` registers, and so holds a lease, unless it has stopped since. One with
 * `last_features` has lost its lease. Returns false for a plain member. */
static LUA_JUMPS bool register_broker(lua_State *L, struct spec_cluster *c, int at, struct member *m)
{
	struct spec_session s = { .is_stopped = is_described_as_stopped(L, at) };
	read_beside(L, c, at, &s);
	const bool reports_load = field_flag(L, at, "reports_load", false);
	const bool has_features = read_features(L, c, at, "features", &s.features);
	const bool had_features = !has_features && read_features(L, c, at, "last_features", &s.features);
	const bool is_declared = has_features || had_features;
	if (!is_declared && !s.is_stopped && !s.is_beside && !reports_load)
		return false;
	if (!is_declared || (s.is_stopped && !s.features))
		s.features = spec_plain_features();
	if (reports_load)
		s.features |= BROKER_LOAD;
	s.has_lease = !had_features && !s.is_stopped;
	spec_register_described(L, c, m, s);
	if (s.is_stopped && !s.is_beside)
		m->status = STR_LIT(MEMBER_DEAD);
	return true;
}

/* Returns true if the worker offers to take shards, whatever `placeable` says. */
static LUA_JUMPS bool read_avoidance(lua_State *L, struct spec_cluster *c, int at, struct str id)
{
	const struct str avoided = field_text(L, c, at, "avoided", "");
	if (avoided.len == 0)
		return false;
	if (!c->ignore_unknown && (!c->is_of_workers || !str_in_words(avoided, "failing suspect late delayed")))
		luaL_error(L, "`avoided` is a field of workers, and must be failing, suspect, late or delayed");
	spec_state_integer(L, c, fsm_member_key(FSM_REPORT_STATED, id), avoided.p,
	                   (int64_t)c->view.steady_ms + FSM_SHARD_FAULT_MS);
	return true;
}

/* The state machine times a grant from now, so the described times are only shown. */
static LUA_JUMPS void state_time(lua_State *L, struct spec_cluster *c, struct str id, const char *name, int64_t time_s)
{
	if (time_s)
		spec_state_integer(L, c, fsm_member_key(FSM_REPORT_STATED, id), name, time_s);
	else
		spec_state_value(L, c, fsm_member_key(FSM_REPORT_STATED, id), name, NULL);
}

/* The field `maintenance` is true, false, or the record that policies see. */
static LUA_JUMPS void add_maintenance(lua_State *L, struct spec_cluster *c, int at, struct str id)
{
	struct cmd_maintenance_start start = {
		{ &id, 1 }, STR_LIT(""), STR_LIT(""), MAINTENANCE_DEFAULT_S, .ignore = UINT32_MAX
	};
	const int type = lua_getfield(L, at, "maintenance");
	struct maintenance given = { 0 };
	if (type == LUA_TTABLE) {
		read_record(L, c, lua_gettop(L), &maintenance_type, &given);
		const int64_t left_s = given.until - (int64_t)c->view.now_s;
		start.reason = given.reason;
		start.author = given.author;
		start.for_s = left_s > 0 && left_s <= MAINTENANCE_MAX_S ? (uint32_t)left_s : start.for_s;
	}
	if (type != LUA_TNIL) {
		state_time(L, c, id, "since", given.since);
		state_time(L, c, id, "until", given.until);
	}
	if (type != LUA_TNIL)
		spec_add_command(L, c, CMD_MAINTENANCE_END, &(struct cmd_maintenance_end){ .members = start.members });
	if (type == LUA_TTABLE || field_flag(L, at, "maintenance", false))
		spec_add_command(L, c, CMD_MAINTENANCE_START, &start);
}

/* A member may be given as its id alone. */
static LUA_JUMPS void add_member(lua_State *L, struct spec_cluster *c)
{
	if (lua_type(L, -1) == LUA_TSTRING) {
		lua_newtable(L);
		lua_pushvalue(L, -2);
		lua_setfield(L, -2, "id");
	} else {
		check_item(L, c, "members", "an id or a table");
		spec_copy_table(L);
	}
	spec_split_fields(L, VIEW_MEMBER);
	const int extra_at = lua_gettop(L);
	struct member m;
	read_record(L, c, extra_at - 1, &member_type, &m);
	if (m.id.len == 0)
		luaL_error(L, "a member has no id");
	if (m.status.len == 0)
		m.status = STR_LIT(MEMBER_ALIVE);
	if (c->ignore_unknown && !str_is(m.status, MEMBER_ALIVE))
		m.status = STR_LIT(MEMBER_DEAD); /* An unknown status is not healthy. */
	const bool is_worker = spec_is_worker(L, c, field_text(L, c, extra_at, "kind", ""));
	if (m.addr.len == 0 && !(is_worker && m.last_heartbeat)) /* A real worker may have none. */
		m.addr = STR_LIT("127.0.0.1:7942");
	if (m.last_heartbeat == 0 && str_is(m.status, MEMBER_ALIVE))
		m.last_heartbeat = (int64_t)c->view.now_s;
	const bool draining = m.draining;
	m.draining = false;
	const bool is_avoided = read_avoidance(L, c, extra_at, m.id);
	const bool registers = !is_worker && !c->follows && register_broker(L, c, extra_at, &m);
	if (is_worker)
		spec_register_worker(L, c, &m);
	spec_add_command(L, c, CMD_MEMBER_JOIN, &m);
	if (draining || c->follows)
		spec_add_command(L, c, CMD_MEMBER_DRAINING,
		                 &(struct cmd_member_draining){ .id = m.id, .draining = draining });
	const bool is_broker = registers && !field_flag(L, extra_at, "beside", false);
	const struct str kind = field_text(L, c, extra_at, "kind", is_broker ? MEMBER_KIND_BROKER : MEMBER_KIND_SERVER);
	const struct member_extra x = {
		.id = m.id,
		.kind = kind,
		.placeable = is_avoided || field_flag(L, extra_at, "placeable", true) ||
		             field_flag(L, extra_at, "last_resort", false),
		.tags = field_map(L, c, extra_at, "tags"),
	};
	if (!is_worker && !str_in_words(kind, MEMBER_KIND_SERVER " " MEMBER_KIND_BROKER))
		luaL_error(L, "`kind` of a member must be broker, server or worker");
	if (c->follows || registers || !x.placeable || !str_is(x.kind, MEMBER_KIND_SERVER) || x.tags.count)
		spec_add_command(L, c, CMD_MEMBER_EXTRA, &x);
	const struct cmd_member_labels labels = { m.id, field_map(L, c, extra_at, "labels") };
	if (labels.labels.count)
		spec_add_command(L, c, CMD_MEMBER_LABELS, &labels);
	const struct cmd_member_cordon cordon = { m.id, field_flag(L, extra_at, "cordoned", false) };
	if (cordon.cordoned || c->follows)
		spec_add_command(L, c, CMD_MEMBER_CORDON, &cordon);
	add_maintenance(L, c, extra_at, m.id);
	add_silence(L, c, extra_at, m.id);
	if (lua_getfield(L, extra_at, "evidence") == LUA_TTABLE) { /* spec_read_evidence reads the rest of it. */
		if (c->follows)
			luaL_error(L, "with: a member's evidence changes only through `after` and `apply`");
		spec_check_type(L, -1, "the evidence", "silent_s", VIEW_TYPE_NUMBER);
		add_silence(L, c, lua_gettop(L), m.id);
	}
	spec_read_stated(L, c, extra_at, VIEW_MEMBER, fsm_member_key(FSM_REPORT_STATED, m.id));
	spec_read_member_load(L, c, extra_at, &m);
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

/* c:with replaces the labels and the replica count of an existing topic, and may add partitions. Returns false if there
 * is no such topic. */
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
	record.partitions = t->partitions ? t->partitions : record.partitions;
	spec_add_command(L, c, CMD_TOPIC_UPDATE_IF,
	                 &(struct cmd_topic_update_if){ .topic = record, .expect_id = record.id });
	spec_add_command(L, c, CMD_TOPIC_LABELS,
	                 &(struct cmd_topic_labels){ t->name, record.id, { removed, old.labels.count } });
	spec_add_command(L, c, CMD_TOPIC_LABELS, &(struct cmd_topic_labels){ t->name, record.id, extra->labels });
	if (!c->is_of_workers)
		spec_add_command(
		    L, c, CMD_TOPIC_REPLICAS,
		    &(struct cmd_topic_replicas){ t->name, record.id, .replicas = { .value = replicas, .set = true } });
	return true;
}

/* The options of older formats keep their own entry types, because a test cluster may be in such a format. */
static LUA_JUMPS void add_newer_options(lua_State *L, struct spec_cluster *c, const struct topic *t,
                                        const struct topic_extra *extra)
{
	struct topic_extra older = *extra;
	for (enum topic_option option = 0; option < TOPIC_OPTION_COUNT; option++) {
		if (topic_options[option].since >= TOPIC_OPTIONS_FORMAT)
			topic_option_set(&older, option, topic_options[option].initial);
	}
	const struct cmd_topic_options cmd = { t->name, t->id, topic_options_diff(&older, extra, &c->arena) };
	if (cmd.options.count > 0)
		spec_add_command(L, c, CMD_TOPIC_OPTIONS, &cmd);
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
	check_item(L, c, "topics", "a name or a table");
#define OPTION_NAME(name, ...) #name,
	static const char *const beyond[] = { "labels", TOPIC_OPTION_MAP(OPTION_NAME) NULL };
	spec_copy_table(L);
	spec_split_fields(L, VIEW_TOPIC);
	lua_insert(L, -2);
	const int shown_at = lua_gettop(L) - 1;
	split_fields(L, beyond);
	struct topic t;
	struct topic_extra extra;
	read_record(L, c, lua_gettop(L) - 1, &topic_type, &t);
	read_record(L, c, lua_gettop(L), &topic_extra_type, &extra);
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
	if (extra.stateless)
		spec_add_command(L, c, CMD_TOPIC_STATELESS, &(struct cmd_topic_stateless){ t.name, t.id });
	if (extra.replicas > 1 || extra.unclean || extra.replica_lag)
		spec_add_command(L, c, CMD_TOPIC_REPLICAS,
		                 &(struct cmd_topic_replicas){
				     .topic = t.name,
				     .expect_id = t.id,
				     .replicas = { .value = extra.replicas ? extra.replicas : 1, .set = true },
				     .unclean = { .value = extra.unclean, .set = true },
				     .replica_lag = { .value = extra.replica_lag, .set = extra.replica_lag != 0 },
				 });
	if (extra.min_in_sync || extra.write_without_lease)
		spec_add_command(L, c, CMD_TOPIC_DURABILITY,
		                 &(struct cmd_topic_durability){ t.name, t.id, topic_min_in_sync(&extra),
		                                                 extra.write_without_lease });
	add_newer_options(L, c, &t, &extra);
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

/* The copies of a partition: [{ id=, in_sync=, coming=, replaces= }], in sync when that is not said.
 * A replica may be given as its id alone. */
void spec_read_replicas(lua_State *L, struct spec_cluster *c, int index, bool is_description, struct fsm_replicas *out)
{
	*out = (struct fsm_replicas){ 0 };
	if (lua_getfield(L, index, "replicas") == LUA_TTABLE) {
		const int list = lua_gettop(L);
		for (; lua_rawgeti(L, list, (lua_Integer)out->count + 1) != LUA_TNIL; out->count++) {
			if (lua_type(L, -1) == LUA_TSTRING) {
				lua_newtable(L);
				lua_insert(L, -2);
				lua_setfield(L, -2, "id");
			}
			if (is_description || !lua_istable(L, -1))
				check_item(L, c, "replicas", "an id or a table");
			spec_check_types(L, -1, VIEW_REPLICA);
			if (is_description)
				spec_check_names(L, c, -1, VIEW_REPLICA);
			if (out->count == FSM_REPLICAS_MAX)
				luaL_error(L, "a partition can have at most %d replicas", FSM_REPLICAS_MAX);
			const bool coming = field_flag(L, list + 1, "coming", false);
			const bool eligible = field_flag(L, list + 1, "eligible", false);
			out->items[out->count] = (struct fsm_replica){
				.id = field_text(L, c, list + 1, "id", ""),
				.in_sync = field_flag(L, list + 1, "in_sync", is_description && !coming && !eligible),
				.eligible = eligible,
				.lagging = field_flag(L, list + 1, "lagging", false),
				.best = field_flag(L, list + 1, "best", false),
				.leo = field_offset(L, list + 1, "leo"),
				.last_epoch = field_offset(L, list + 1, "last_epoch"),
				.coming = coming,
				.replaces = field_text(L, c, list + 1, "replaces", ""),
			};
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

/* Placed with its owner as leader (without one: the first), then brought to what is described. Epochs begin at 1. */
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
	spec_add_command(L, c, CMD_REPLICAS_PLACE,
	                 &(struct cmd_replicas_place){ a->topic, topic_id, a->partition, { ids, n } });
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

static LUA_JUMPS void add_assignment(lua_State *L, struct spec_cluster *c)
{
	check_item(L, c, "assignments", "a table");
	struct fsm_replicas set;
	struct assignment a;
	spec_copy_table(L);
	spec_match_leader(L, lua_gettop(L), true);
	spec_split_fields(L, VIEW_ASSIGNMENT);
	const int extra_at = lua_gettop(L);
	bool pinned = field_flag(L, extra_at, "pinned", false);
	spec_read_replicas(L, c, extra_at, true, &set);
	read_record(L, c, extra_at - 1, &assignment_type, &a);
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
	check_item(L, c, "pending", "a table");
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
		.member = field_text(L, c, at, "member", ""),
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
	check_item(L, c, "servers", "a table");
	const int at = lua_gettop(L);
	spec_check_type(L, at, "a server", "id", VIEW_TYPE_TEXT);
	spec_check_record(L, c, at, "a server", names);
	if (c->view.server_count == SPEC_SERVERS_MAX)
		luaL_error(L, "a cluster has at most %d servers", SPEC_SERVERS_MAX);
	c->servers[c->view.server_count++] = (struct view_server){
		.id = field_text(L, c, at, "id", ""),
		.voter = field_flag(L, at, "voter", true),
		.leader = field_flag(L, at, "leader", false),
		.alive = field_flag(L, at, "alive", true),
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
			buf_put(&c->sources, &(struct spec_source){ name, i, c->entry_count },
			        sizeof(struct spec_source));
			add(L, c);
			lua_settop(L, list);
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
	c->lacks_load = !field_flag(L, 1, "has_load", true);
	if (field_flag(L, 1, "has_load", false)) { /* The table remembers that it has had a report. */
		(void)fsm_reports_put(c->view.reports, no_partition, "", 1, 0);
		(void)fsm_reports_put(c->view.reports, no_partition, "", 0, 0);
	}
	lua_getfield(L, 1, "other_topics");
	c->view.other_topics = lua_tointeger(L, -1) > 0 ? (uint64_t)lua_tointeger(L, -1) : 0;
	lua_pop(L, 1);
}

void spec_read_description(lua_State *L, struct spec_cluster *c)
{
	c->view.leader = field_text(L, c, 1, "leader", "n1");
	fsm_settings_default(c->view.settings);
	fsm_fleet_inherit(&c->view.fleet, STR_LIT(""), STR_LIT(""));
	read_settings(L, c, 1);
	read_overview(L, c);
	spec_each(L, c, 1, "servers", add_server);
	spec_each(L, c, 1, "members", add_member);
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
	if (field_text(L, c, at, "owner_id", "").len > 0 || lua_getfield(L, at, "leader_epoch") == LUA_TNIL)
		return;
	spec_read_replicas(L, c, at, true, &set);
	lua_getfield(L, at, "partition");
	if (set.count == 0 || set.items[0].in_sync || set.items[0].eligible ||
	    fsm_get_partition(c->view.txn, field_text(L, c, at, "topic", ""), (uint32_t)lua_tointeger(L, -1), &p) !=
	        0 ||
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
	if (lua_istable(L, -1) && field_flag(L, lua_gettop(L), "stopping", false))
		spec_stop_worker(L, c, field_text(L, c, lua_gettop(L), "id", ""));
}

void spec_stop_described(lua_State *L, struct spec_cluster *c, int table)
{
	spec_each(L, c, table, "members", stop_if_described);
}

/* The described shards are running, so the workers report states only once they have them. */
void spec_read_shards(lua_State *L, struct spec_cluster *c)
{
	spec_declare_topics(L, c, false);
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
	spec_each(L, c, index, "members", add_member);
	spec_each(L, c, index, "topics", add_topic);
}
