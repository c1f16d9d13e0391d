/* veena.spec: the daemon's own view, sandbox and core rules as a Lua module for busted.
 *
 *   local veena = require "veena.spec"
 *   local c = veena.cluster{ members = {...}, topics = {...}, assignments = {...} }
 *   local p = veena.policy("policies/placement.lua")
 *   p.place(c, "orders", {0, 1})        -- raises {kind=, message=, line=}
 *   veena.try(p, c, { topic = "orders" })
 *
 * A cluster is a real store in an unlinked temporary file, filled by real commands through fsm_apply, so that a spec
 * sees what a policy sees in the daemon. A policy runs in the daemon's sandbox under the daemon's budgets. */
#include <assert.h>
#include <inttypes.h>
#include <lauxlib.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/clock.h"
#include "base/mem.h"
#include "control/view/view.h"
#include "fsm/formats.h"
#include "fsm/fsm.h"
#include "fsm/reader.h"
#include "fsm/topics/topics.h"
#include "model/commands.h"
#include "model/entry.h"
#include "model/records.h"
#include "model/rules.h"
#include "sandbox/coverage.h"
#include "sandbox/lua_value.h"
#include "trial/spec.h"
#include "trial/spec_internal.h"

#define CLUSTER_TYPE "veena.spec.cluster"
#define INDEX_DEFAULT 1000
#define NOW_DEFAULT 1700000000.0 /* Unix seconds */
#define RECORDS_MAX 4000000
#define PLACEMENTS_PER_ENTRY 512

struct slab *spec_entry_at(const struct spec_cluster *c, size_t i)
{
	struct slab *s;
	memcpy(&s, c->entries.data + i * sizeof(s),
	       sizeof(s)); /* NOLINT(bugprone-sizeof-expression): pointers in a buf */
	return s;
}

void spec_drop_entries(struct spec_cluster *c)
{
	for (size_t i = 0; i < c->entry_count; i++)
		slab_unref(spec_entry_at(c, i));
	c->entry_count = c->record_count = 0;
	entry_builder_fini(&c->placements.builder);
	buf_fini(&c->placements.entries);
	buf_fini(&c->entries);
	buf_fini(&c->sources);
	buf_fini(&c->tracked);
	arena_fini(&c->step);
	entry_builder_fini(&c->builder);
}

static int cluster_gc(lua_State *L)
{
	struct spec_cluster **box = luaL_checkudata(L, 1, CLUSTER_TYPE);
	struct spec_cluster *c = *box;
	*box = NULL;
	if (!c)
		return 0;
	spec_drop_entries(c);
	spec_drop_leader(c);
	if (c->fsm && !c->is_borrowed) {
		fsm_reader_fini(&c->reader);
		(void)fsm_close(c->fsm, false, NULL); /* a scratch file: there is nothing to keep */
	}
	if (!c->is_borrowed)
		fsm_reports_free(c->view.reports);
	worklists_clear(&c->worklists);
	worklists_clear(&c->audited);
	survey_cache_clear(&c->surveys);
	arena_fini(&c->arena);
	arena_fini(&c->scratch);
	arena_fini(&c->scope_arena);
	buf_fini(&c->log);
	buf_fini(&c->json);
	buf_fini(&c->registrations);
	buf_fini(&c->topics);
	mem_free(c);
	return 0;
}

struct spec_cluster *spec_push_cluster(lua_State *L)
{
	struct spec_cluster **box = lua_newuserdatauv(L, sizeof(*box), 0);
	*box = NULL;
	if (luaL_newmetatable(L, CLUSTER_TYPE)) {
		lua_pushcfunction(L, cluster_gc);
		lua_setfield(L, -2, "__gc");
	}
	lua_setmetatable(L, -2);
	*box = mem_zalloc(sizeof(**box));
	(*box)->surveys.is_exact = true;
	(*box)->view.recent = &(*box)->recent;
	return *box;
}

/* ---- what the files share ---- */

static const char poll_key;

void spec_set_poll(lua_State *L, lua_CFunction poll)
{
	lua_pushcfunction(L, poll);
	lua_rawsetp(L, LUA_REGISTRYINDEX, &poll_key);
}

void spec_poll(lua_State *L)
{
	if (lua_rawgetp(L, LUA_REGISTRYINDEX, &poll_key) == LUA_TFUNCTION)
		lua_call(L, 0, 0);
	else
		lua_pop(L, 1);
}

void spec_check_fields(lua_State *L, int index, const char *what, const char *const *names)
{
	for (lua_pushnil(L); lua_next(L, index); lua_pop(L, 1)) {
		const char *key = lua_type(L, -2) == LUA_TSTRING ? lua_tostring(L, -2) : NULL;
		size_t i = 0;
		while (key && names[i] && strcmp(names[i], key) != 0)
			i++;
		if (!key || !names[i])
			luaL_error(L, "%s has no field '%s'", what, key ? key : luaL_typename(L, -2));
	}
}

void spec_check_record(lua_State *L, const struct spec_cluster *c, int index, const char *what,
                       const char *const *names)
{
	if (!c->ignore_unknown)
		spec_check_fields(L, index, what, names);
}

void spec_add_command(lua_State *L, struct spec_cluster *c, enum command_type type, const void *payload)
{
	entry_builder_add(&c->builder, type, payload);
	spec_end_entry(L, c);
}

static void append_entry(struct spec_cluster *c, struct slab *entry)
{
	buf_put(&c->entries, &entry, sizeof(entry)); /* NOLINT(bugprone-sizeof-expression) */
	c->entry_count++;
}

static LUA_JUMPS void finish_entry(lua_State *L, struct spec_cluster *c, struct entry_builder *builder)
{
	const struct entry_header h = { .actor = STR_LIT("spec"), .origin = STR_LIT("spec") };
	struct slab *entry;
	struct err e;
	if (entry_builder_finish(builder, &h, &entry, &e) != 0)
		luaL_error(L, "%s", e.msg);
	append_entry(c, entry);
	entry_builder_clear(builder);
}

static LUA_JUMPS void count_record(lua_State *L, struct spec_cluster *c)
{
	if (c->record_count == RECORDS_MAX)
		luaL_error(L, "a test cluster can have at most %d records", RECORDS_MAX);
	c->record_count++;
}

static LUA_JUMPS void end_placements(lua_State *L, struct spec_cluster *c)
{
	const size_t shared[] = { c->entry_count, c->placements.builder.count };
	if (c->placements.builder.count == 0)
		return;
	buf_put(&c->placements.entries, shared, sizeof(shared));
	finish_entry(L, c, &c->placements.builder);
}

/* The state machine writes a topic and its members once for each entry, which is most of the work for one placement.
 * The first records keep an entry each, because a spec can see the index of each as a partition's `version`. A
 * partition that is described twice must be refused, so it never shares an entry with itself. */
void spec_add_placement(lua_State *L, struct spec_cluster *c, const struct cmd_replicas_place *command)
{
	struct spec_placements *run = &c->placements;
	const bool continues = !str_eq(command->topic, run->topic) ? str_cmp(command->topic, run->topic) > 0
	                                                           : command->partition > run->partition;
	if (!continues || run->builder.count == PLACEMENTS_PER_ENTRY || c->record_count <= INDEX_DEFAULT)
		end_placements(L, c);
	count_record(L, c);
	entry_builder_add(&run->builder, CMD_REPLICAS_PLACE, command);
	run->topic = command->topic;
	run->partition = command->partition;
}

void spec_end_entry(lua_State *L, struct spec_cluster *c)
{
	if (c->builder.count == 0)
		return;
	end_placements(L, c);
	count_record(L, c);
	finish_entry(L, c, &c->builder);
}

void spec_add_entry(struct spec_cluster *c, struct slab *entry)
{
	append_entry(c, entry);
	c->record_count++;
}

/* ---- building the state ---- */

/* The file has a name only during this call. */
static int open_scratch_file(struct spec_cluster *c, const struct spec_cluster *from, raft_index applied, struct err *e)
{
	const char *dir = getenv("TMPDIR");
	char *path = mem_strdup(arena_printf(&c->arena, "%s/veena-spec-XXXXXX", dir && *dir ? dir : "/tmp"));
	const struct fsm_options o = {
		.store = { .scratch = path, .map_bytes = 1u << 30 },
		.start_index = applied,
		.changes_bytes = 1u << 20,
		.ignores_pauses = true,
		.describes_workers = c->is_of_workers,
	};
	const int fd = mkstemp(path);
	int rc = fd < 0 ? err_set(e, ERR_IO, "cannot create a temporary file at %s", path) : 0;
	if (fd >= 0) {
		rc = from ? store_copy(fsm_store(from->fsm), path, e) : 0;
		close(fd);
		if (rc == 0)
			rc = fsm_open(&o, &c->fsm, e);
		unlink(path);
	}
	mem_free(path);
	return rc;
}

void spec_open_store(lua_State *L, struct spec_cluster *c, struct spec_cluster *from, raft_index applied)
{
	struct store_space space = { 0 };
	sigset_t interrupt, before;
	struct err e;
	if (from && from->is_borrowed)
		store_get_space(fsm_store(from->fsm), &space);
	if (space.used_bytes > SPEC_COPY_MAX)
		luaL_error(L, "the state is too large to copy for a trial run (%I bytes)",
		           (LUAI_UACINT)space.used_bytes);
	/* Ctrl-C waits, because it would leave the file behind. */
	sigemptyset(&interrupt);
	sigaddset(&interrupt, SIGINT);
	(void)pthread_sigmask(SIG_BLOCK, &interrupt, &before);
	const int rc = open_scratch_file(c, from, applied, &e);
	(void)pthread_sigmask(SIG_SETMASK, &before, NULL);
	if (rc != 0)
		luaL_error(L, "%s", e.msg);
	fsm_reader_init(&c->reader, c->fsm);
}

static bool has_only_heartbeats(const struct slab *entry)
{
	struct entry_command command;
	struct entry_view decoded;
	struct err e;
	if (entry_decode(entry->data, entry->len, &decoded, &e) != 0)
		return false;
	for (const uint8_t *at = NULL; entry_next(&decoded, &at, &command);)
		if (command.type != CMD_BROKER_HEARTBEAT)
			return false;
	return true;
}

const struct fsm_result *spec_offer_entries(lua_State *L, struct spec_cluster *c)
{
	const raft_index before = fsm_applied_index(c->fsm);
	struct entry *entries = arena_alloc(&c->scratch, (c->entry_count + 1) * sizeof(*entries));
	struct fsm_result *results = arena_zalloc(&c->scratch, (c->entry_count + 1) * sizeof(*results));
	for (size_t i = 0; i < c->entry_count; i++) {
		struct slab *s = spec_entry_at(c, i);
		entry_stamp_time(s, (uint64_t)(c->view.now_s * 1000));
		c->changes += !has_only_heartbeats(s);
		entries[i] = (struct entry){
			.index = before + i + 1,
			.term = 1,
			.kind = ENTRY_COMMAND,
			.len = (uint32_t)s->len,
			.data = s->data,
			.slab = s,
		};
	}
	struct err e;
	fsm_expect(c->fsm, UINT64_MAX / 2); /* Nothing watches a test cluster, so skip the list of changes. */
	if (fsm_apply(c->fsm, entries, c->entry_count, results, &e) != 0)
		luaL_error(L, "%s", e.msg);
	return results;
}

/* Returns the words that name the item of a description from which the record comes, or an empty string. */
static const char *find_source(struct spec_cluster *c, size_t record)
{
	const struct spec_source *all = (const void *)c->sources.data;
	for (size_t i = c->sources.len / sizeof(*all); i-- > 0;) {
		if (all[i].first_record <= record)
			return arena_printf(&c->arena, ", in %s[%lld]", all[i].list, (long long)all[i].position);
	}
	return "";
}

static size_t find_record(const struct spec_cluster *c, size_t entry, size_t command)
{
	const size_t *shared = (const void *)c->placements.entries.data;
	size_t record = entry;
	for (size_t i = 0; i < c->placements.entries.len / sizeof(*shared) && shared[i] <= entry; i += 2)
		record += shared[i] < entry ? shared[i + 1] - 1 : command;
	return record;
}

void spec_apply_entries(lua_State *L, struct spec_cluster *c)
{
	const struct fsm_result *results = spec_offer_entries(L, c);
	for (size_t i = 0; i < c->entry_count; i++) {
		if (!results[i].refusal)
			continue;
		const size_t record = find_record(c, i, results[i].command);
		luaL_error(L, "record %d of the cluster was refused: %s%s", (int)record + 1,
		           fsm_refusal_word(results[i].refusal), find_source(c, record));
	}
}

void spec_open_view(lua_State *L, struct spec_cluster *c)
{
	struct store_txn *txn;
	struct err e;
	if (fsm_read(&c->reader, &txn, &e) != 0 || fsm_reader_members(&c->reader, &c->view.members, &e) != 0)
		luaL_error(L, "%s", e.msg);
	c->view.txn = txn;
	c->view.index = fsm_reader_index(&c->reader) - (raft_index)c->ahead;
	c->view.servers = c->servers;
	c->view.scratch = &c->scratch;
	c->view.log = &c->log;
	c->view.worklists = &c->worklists;
	c->view.surveys = c->takes_no_shortcuts ? NULL : &c->surveys;
	c->view.ages_from_records = true;
	if (c->is_of_workers)
		spec_show_workers(c);
}

void spec_push_view(lua_State *L, struct spec_cluster *c, int box)
{
	box = lua_absindex(L, box);
	cluster_view_push(L, &c->view);
	lua_pushvalue(L, box);
	lua_setiuservalue(L, -2, 1);
}

void spec_push_borrowed(lua_State *L, struct fsm *fsm, const struct cluster_view *view)
{
	struct spec_cluster *c = spec_push_cluster(L);
	c->fsm = fsm;
	c->is_borrowed = true;
	c->view = *view;
	worklists_copy(&c->worklists, view->worklists);
	c->view.worklists = &c->worklists;
	if (view->recent)
		c->recent = *view->recent;
	c->view.recent = &c->recent;
	memcpy(c->servers, view->servers, view->server_count * sizeof(c->servers[0]));
	c->view.servers = c->servers;
	c->view.scratch = &c->scratch;
	c->view.log = &c->log;
	spec_push_view(L, c, -1);
	lua_remove(L, -2);
}

struct spec_cluster *spec_check_cluster(lua_State *L, int arg)
{
	if (!cluster_view_at(L, arg) || lua_getiuservalue(L, arg, 1) != LUA_TUSERDATA)
		luaL_error(L, "argument %d must be a cluster from veena.cluster{...}", arg);
	struct spec_cluster **box = luaL_checkudata(L, -1, CLUSTER_TYPE);
	lua_pop(L, 1); /* the view at `arg` keeps it alive */
	return *box;
}

/* An empty store migrates in one command. It shares the first entry, so that the records keep their positions. */
static LUA_JUMPS void add_migration(lua_State *L, struct spec_cluster *c)
{
	lua_getfield(L, 1, "format");
	lua_Integer format = luaL_optinteger(L, -1, FSM_FORMAT_NEWEST);
	if (c->ignore_unknown && format > FSM_FORMAT_NEWEST)
		format = FSM_FORMAT_NEWEST;
	if (format < FSM_FORMAT_1 || format > FSM_FORMAT_NEWEST)
		luaL_error(L, "format must be %d to %d", FSM_FORMAT_1, FSM_FORMAT_NEWEST);
	if (format < FSM_FORMAT_8) /* A server would migrate such data before its controllers act. */
		format = FSM_FORMAT_8;
	entry_builder_add(&c->builder, (enum command_type)fsm_formats[format].migrate_type, &(struct cmd_migrate){ 1 });
	lua_pop(L, 1);
}

static LUA_JUMPS int spec_cluster_new(lua_State *L)
{
	if (lua_isnoneornil(L, 1)) {
		lua_settop(L, 0);
		lua_newtable(L);
	}
	luaL_checktype(L, 1, LUA_TTABLE);
	lua_settop(L, 1);
	struct spec_cluster *c = spec_push_cluster(L); /* 2: freed by the collector, whatever is raised from here on */
	lua_getfield(L, 1, "ignore_unknown");
	c->ignore_unknown = lua_toboolean(L, -1);
	spec_check_names(L, c, 1, VIEW_CLUSTER);
	spec_check_types(L, 1, VIEW_CLUSTER);
	lua_getfield(L, 1, "now");
	c->view.now_s = luaL_optnumber(L, -1, NOW_DEFAULT);
	c->view.steady_ms = (uint64_t)(c->view.now_s * 1000);
	lua_getfield(L, 1, "index");
	const lua_Integer index = luaL_optinteger(L, -1, INDEX_DEFAULT);
	lua_getfield(L, 1, "leader_for_s");
	c->view.leader_for_s = luaL_optnumber(L, -1, 3600);
	lua_getfield(L, 1, "term");
	c->view.term = (raft_term)luaL_optinteger(L, -1, 1);
	lua_settop(L, 2);
	c->view.reports = fsm_reports_new(SIZE_MAX);
	add_migration(L, c);
	spec_read_description(L, c);
	spec_end_entry(L, c);
	end_placements(L, c);
	/* A cluster's entries may hold many records each, so its index says nothing of how many there are. */
	const lua_Integer least = (lua_Integer)c->record_count + 1;
	const lua_Integer last = index < least ? least : index;
	c->ahead = last - index;
	spec_open_store(L, c, NULL, (raft_index)last - c->entry_count);
	spec_apply_entries(L, c);
	spec_drop_entries(c);
	spec_open_view(L, c);
	const raft_index described_index = c->view.index;
	spec_complete_registrations(L, c);
	if (c->is_of_workers)
		spec_read_shards(L, c);
	else
		spec_complete_assignments(L, c);
	buf_fini(&c->topics);
	spec_read_evidence(L, c);
	spec_read_round(L, c);
	spec_run_timeouts(L, c, false);
	/* The index seeds a policy's random numbers, so it must be as described. */
	c->ahead += (int64_t)(c->view.index - described_index);
	c->view.index = described_index;
	c->view.described_index = fsm_applied_index(c->fsm);
	spec_push_view(L, c, 2);
	return 1;
}

/* The cluster as one JSON text: what veena.cluster{} makes the same cluster of, once veena.json has read it.
 * Given a page token, it returns that page and the next token. */
static LUA_JUMPS int spec_describe(lua_State *L)
{
	struct spec_cluster *c = spec_check_cluster(L, 1);
	buf_clear(&c->json);
	const bool paged = !lua_isnoneornil(L, 2);
	struct str after = str_of(luaL_optstring(L, 2, ""));
	const int rc =
	    paged ? view_describe_page(&c->view, &after, &c->json) : view_describe(&c->view, SIZE_MAX, &c->json);
	if (rc != 0)
		luaL_error(L, "the cluster cannot be described: %s", err_text(rc));
	lua_pushlstring(L, (const char *)c->json.data, c->json.len);
	if (!paged)
		return 1;
	lua_push_str(L, after);
	return 2;
}

/* A JSON text as policies get it: null is veena.null, and a list stays one when it is empty. */
static LUA_JUMPS int spec_json(lua_State *L)
{
	struct str text;
	text.p = luaL_checklstring(L, 1, &text.len);
	lua_push_json(L, text);
	return 1;
}

static LUA_JUMPS int spec_now_ms(lua_State *L)
{
	lua_pushinteger(L, (lua_Integer)clock_mono_ms());
	return 1;
}

/* A list that stays one when it is empty. */
static LUA_JUMPS int spec_list(lua_State *L)
{
	lua_newtable(L);
	sandbox_mark_array(L, -1);
	return 1;
}

int luaopen_veena_spec(lua_State *L)
{
	static const luaL_Reg functions[] = {
		{ "cluster", spec_cluster_new },
		{ "policy", spec_policy_new },
		{ "try", spec_try },
		{ "json", spec_json },
		{ "functions", spec_functions },
		{ "now_ms", spec_now_ms },
		{ "list", spec_list },
		{ "describe", spec_describe },
		{ "params", spec_params },
		{ "inspect", spec_inspect },
		{ "required_modules", spec_required_modules },
		{ "fields", spec_fields },
		{ "audit", spec_audit },
		{ "worker_groups", spec_worker_groups },
		{ "shared_params", spec_shared_params },
		{ "record_coverage", coverage_start },
		{ NULL, NULL },
	};
	spec_add_methods(L);
	luaL_newlib(L, functions);
	spec_add_lua(L);
	spec_offer_controller(L);
	sandbox_push_null(L);
	lua_setfield(L, -2, "null");
	return 1;
}
