/* Reports and history of a test cluster: read them from its description, and update them after each step.
 *
 * Brokers are ideal until the first c:report: the reports' clock stands still, as if they kept reporting, and their
 * used space follows each move at once. */
#include <lauxlib.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "codec/utf8.h"
#include "control/sandbox/lua_value.h"
#include "control/testkit/spec_internal.h"
#include "control/view/view_faults.h"
#include "control/view/view_replicas.h"
#include "control/view/view_returns.h"
#include "fsm/reports/load.h"

static void put(struct spec_cluster *c, struct fsm_report_key key, const void *value, size_t len)
{
	fsm_reports_put(c->view.reports, key, value, len, c->view.reports_ms);
}

/* ---- the description ---- */

static LUA_JUMPS int64_t read_count(lua_State *L, int table, const char *name, int64_t otherwise)
{
	int is_integer = 1;
	const int64_t n = lua_getfield(L, table, name) == LUA_TNIL ? otherwise : lua_tointegerx(L, -1, &is_integer);
	if (!is_integer || n < 0)
		luaL_error(L, "%s must be a non-negative integer", name);
	lua_pop(L, 1);
	return n;
}

/* Returns false if the record has no `stats`. */
static LUA_JUMPS bool parse_stats(lua_State *L, struct spec_cluster *c, int record, struct fsm_stats *out)
{
	if (lua_getfield(L, record, "stats") == LUA_TNIL)
		return false;
	if (!lua_istable(L, -1))
		luaL_error(L, "stats must be a table of named numbers");
	const int64_t age_s = read_count(L, -1, "age_s", 0);
	spec_copy_table(L);
	lua_pushnil(L);
	lua_setfield(L, -2, "age_s");
	buf_clear(&c->json);
	lua_write_json(L, lua_gettop(L), &(struct json_writer){ .out = &c->json });
	const char *fault = fsm_stats_parse((struct str){ (const char *)c->json.data, c->json.len }, out);
	if (fault)
		luaL_error(L, "stats %s", fault);
	out->age_ms = age_s > FSM_STATS_TTL_MS / 1000 ? FSM_STATS_TTL_MS + 1 : age_s * 1000;
	return true;
}

static LUA_JUMPS struct fsm_stat *find_or_add_stat(lua_State *L, struct fsm_stats *stats, const struct fsm_stat *s)
{
	struct fsm_stat *found = fsm_stats_find(stats, (struct str){ s->name, s->name_len });
	if (found)
		return found;
	if (stats->count == FSM_STATS_MAX)
		luaL_error(L, "stats must have at most %d numbers", FSM_STATS_MAX);
	stats->items[stats->count] = *s;
	return &stats->items[stats->count++];
}

static LUA_JUMPS void read_stats(lua_State *L, struct spec_cluster *c, int record, struct fsm_report_key key)
{
	struct fsm_stats stats;
	if (parse_stats(L, c, record, &stats))
		fsm_stats_put(c->view.reports, key, &stats, c->view.reports_ms);
}

static LUA_JUMPS void read_fault(lua_State *L, struct spec_cluster *c, int record, struct fsm_report_key key)
{
	const int top = lua_gettop(L);
	struct view_fault f = { .early = lua_getfield(L, record, "early") != LUA_TNIL && lua_toboolean(L, -1) };
	const char *name = lua_getfield(L, record, "fault") == LUA_TNIL ? "" : luaL_checkstring(L, -1);
	const char *reason = lua_getfield(L, record, "fault_reason") == LUA_TNIL ? name : luaL_checkstring(L, -1);
	while (f.cause < FSM_FAULT_COUNT && !str_is(str_of(name), fsm_fault_names[f.cause]))
		f.cause++;
	if (f.cause == FSM_FAULT_COUNT || f.cause == FSM_FAULT_DOWN)
		luaL_error(L,
		           "unknown fault '%s'; expected failed, no_lease, starting, not_started, isolated, "
		           "unresponsive or server_down",
		           name);
	utf8_copy_clean(f.reason, sizeof(f.reason), str_of(reason));
	if (f.cause || f.early)
		put(c, key, &f, sizeof(f));
	lua_settop(L, top);
}

static LUA_JUMPS void read_replica_faults(lua_State *L, struct spec_cluster *c, int record,
                                          const struct view_partition *p)
{
	const int top = lua_gettop(L);
	const bool listed = lua_getfield(L, record, "replicas") == LUA_TTABLE;
	for (lua_Integer i = 1; listed && lua_rawgeti(L, top + 1, i) == LUA_TTABLE; i++) {
		lua_getfield(L, top + 2, "id");
		read_fault(L, c, top + 2, view_fault_key(str_of(luaL_optstring(L, -1, "")), p->topic, p->partition));
		lua_settop(L, top + 1);
	}
	read_fault(L, c, record, view_fault_key(p->owner.owner, p->topic, p->partition));
	lua_settop(L, top);
}

void spec_read_member_load(lua_State *L, struct spec_cluster *c, int record, const struct member *m)
{
	const struct fsm_report_key key = fsm_member_key(FSM_REPORT_MEMBER_HISTORY, m->id);
	const bool alive = str_is(m->status, MEMBER_ALIVE);
	struct view_member_history h = { .alive = alive };
	fsm_reports_get(c->view.reports, key, &h, c->view.reports_ms);
	const int64_t since = read_count(L, record, "status_since", h.history.at);
	if (since != h.history.at)
		h.alive = alive; /* An explicit time replaces that of a status change in this step. */
	h.history.at = since;
	h.shows_as_server = false;
	h.history.changes = (uint32_t)read_count(L, record, "status_changes", h.history.changes);
	put(c, key, &h, sizeof(h));
	const struct fsm_report_key fault = view_fault_key(m->id, STR_LIT(""), 0);
	put(c, fault, "", 0); /* A member that is described again has recovered, unless it says otherwise. */
	read_fault(L, c, record, fault);
	read_stats(L, c, record, fsm_member_key(FSM_REPORT_MEMBER_STATS, m->id));
}

static LUA_JUMPS void read_progress(lua_State *L, struct spec_cluster *c, int record, struct fsm_report_key key)
{
	static const char *const fields[] = { "phase", "copied_bytes", "total_bytes", "at", NULL };
	static const char *const phases[] = { "copying", "frozen", NULL };
	if (lua_getfield(L, record, "progress") == LUA_TNIL)
		return;
	const int table = lua_gettop(L);
	luaL_checktype(L, table, LUA_TTABLE);
	spec_check_record(L, c, table, "progress", fields);
	lua_getfield(L, table, "phase");
	const struct fsm_move_progress progress = {
		.frozen = c->ignore_unknown ? strcmp(luaL_optstring(L, table + 1, ""), "frozen") == 0
		                            : luaL_checkoption(L, table + 1, "copying", phases) == 1,
		.copied_bytes = (uint64_t)read_count(L, table, "copied_bytes", 0),
		.total_bytes = (uint64_t)read_count(L, table, "total_bytes", 0),
		.at_ms = (uint64_t)read_count(L, table, "at", (int64_t)c->view.now_s) * 1000,
	};
	put(c, key, &progress, sizeof(progress));
}

static LUA_JUMPS void read_former_owner(lua_State *L, struct spec_cluster *c, int record, struct fsm_report_key key)
{
	struct view_former_owner former = { 0 };
	if (lua_getfield(L, record, "former_owner_id") == LUA_TNIL)
		return;
	if (!c->is_of_workers)
		luaL_error(L, "former_owner_id needs a cluster of workers");
	snprintf(former.id, sizeof(former.id), "%s", luaL_checkstring(L, -1));
	put(c, key, &former, sizeof(former));
}

void spec_read_partition_load(lua_State *L, struct spec_cluster *c, int record, const struct view_partition *p)
{
	struct fsm_history h = { .at = read_count(L, record, "moved_at", 0) };
	bool replacing = false; /* Building such a set looks like a move to the state machine. */
	if (lua_getfield(L, record, "preferred") != LUA_TNIL) {
		const char *id = luaL_checkstring(L, -1);
		if (!fsm_replicas_find(&p->set, str_of(id)))
			luaL_error(L, "the preferred leader '%s' is not a replica of its partition", id);
		if (!str_is(p->set.items[0].id, id))
			snprintf(h.preferred, sizeof(h.preferred), "%s", id);
	}
	for (const struct fsm_replica *r = p->set.items; r < p->set.items + p->set.count; r++) {
		replacing |= r->replaces.len > 0;
		if (r->eligible || r->lagging || r->best || r->leo.set)
			put(c, view_replica_key(p->topic, p->partition, r->id), r, sizeof(*r));
	}
	if (lua_getfield(L, record, "raised") != LUA_TNIL && lua_toboolean(L, -1))
		fsm_history_note_raise(&h, &p->set, 1);
	if (h.at || h.preferred[0] || h.had || replacing)
		put(c, view_partition_key(FSM_REPORT_PARTITION_HISTORY, p), &h, sizeof(h));
	read_replica_faults(L, c, record, p);
	read_former_owner(L, c, record, view_partition_key(FSM_REPORT_FORMER_OWNER, p));
	read_stats(L, c, record, view_partition_key(FSM_REPORT_PARTITION_STATS, p));
	read_progress(L, c, record, view_partition_key(FSM_REPORT_MOVE, p));
}

/* ---- c:report ---- */

/* Stores a report as the leader does when a broker sends one. */
static LUA_JUMPS enum fsm_load_outcome store_report(lua_State *L, struct spec_cluster *c, int record,
                                                    struct fsm_report_key key)
{
	struct fsm_stats stats;
	if (!parse_stats(L, c, record, &stats))
		return FSM_LOAD_DROPPED;
	return fsm_load_report(c->view.reports, key, &stats, c->view.reports_ms, (int64_t)c->view.now_s);
}

static LUA_JUMPS void store_partition_report(lua_State *L, struct spec_cluster *c, int record,
                                             const struct view_partition *p)
{
	const struct cluster_view *v = &c->view;
	const struct fsm_report_key key = view_partition_key(FSM_REPORT_PARTITION_STATS, p);
	struct fsm_history h;
	if (store_report(L, c, record, key) != FSM_LOAD_FIRST_SIZE)
		return;
	if (view_partition_history(v, p, &h) != 0 ||
	    fsm_load_note_missed_move(v->reports, key, v->txn, p->topic, p->owner.owner, h.at, (int64_t)v->now_s) != 0)
		luaL_error(L, "the state could not be read");
}

static LUA_JUMPS struct view_partition find_reported_partition(lua_State *L, struct spec_cluster *c, int item)
{
	struct fsm_topic t;
	struct view_partition p = { 0 };
	const int64_t number = read_count(L, item, "partition", INT64_MAX);
	const char *name = lua_getfield(L, item, "topic") == LUA_TSTRING ? lua_tostring(L, -1) : "";
	if (!name[0] || number == INT64_MAX)
		luaL_error(L, "report: an item needs a member, or a topic and a partition");
	else if (fsm_get_topic(c->view.txn, str_of(name), &t) != 0 || number >= t.partition_count ||
	         fsm_topic_key(&t, &c->step, &p.topic_key) != 0)
		luaL_error(L, "report: the cluster has no partition %s/%I", name, (LUAI_UACINT)number);
	p.partition = (uint32_t)number;
	p.topic = str_of(name);
	fsm_topic_owner(&t, p.partition, &p.owner);
	return p;
}

void spec_read_report(lua_State *L, struct spec_cluster *c)
{
	static const char *const member_fields[] = { "member", "stats", NULL };
	static const char *const partition_fields[] = { "topic", "partition", "stats", "progress", NULL };
	const int item = lua_gettop(L);
	luaL_checktype(L, item, LUA_TTABLE);
	if (lua_getfield(L, item, "member") == LUA_TSTRING) {
		const struct str id = str_of(lua_tostring(L, -1));
		spec_check_fields(L, item, "a member's report", member_fields);
		if (!fsm_members_find(c->view.members, id))
			luaL_error(L, "report: no member '%s'", id.p);
		store_report(L, c, item, fsm_member_key(FSM_REPORT_MEMBER_STATS, id));
		return;
	}
	spec_check_fields(L, item, "a partition's report", partition_fields);
	const struct view_partition p = find_reported_partition(L, c, item);
	store_partition_report(L, c, item, &p);
	read_progress(L, c, item, view_partition_key(FSM_REPORT_MOVE, &p));
}

int spec_set_load(lua_State *L)
{
	struct spec_cluster *c = spec_check_cluster(L, 1);
	const int item = 2;
	struct fsm_stats changes, stats;
	const struct view_partition p = find_reported_partition(L, c, item);
	const struct fsm_report_key key = view_partition_key(FSM_REPORT_PARTITION_STATS, &p);
	if (!parse_stats(L, c, item, &changes))
		return 0;
	if (!fsm_stats_get(c->view.reports, key, &stats, c->view.reports_ms))
		stats.count = 0;
	for (const struct fsm_stat *s = changes.items; s < changes.items + changes.count; s++)
		*find_or_add_stat(L, &stats, s) = *s;
	stats.age_ms = 0;
	fsm_stats_put(c->view.reports, key, &stats, c->view.reports_ms);
	return 0;
}

/* ---- steps ---- */

struct tracked {
	struct view_partition before;
	struct fsm_history history;
};

void spec_track_partition(lua_State *L, struct spec_cluster *c, const struct cluster_view *from,
                          const struct view_partition *p)
{
	struct tracked t = { .before = *p };
	if (view_partition_history(from, p, &t.history) != 0)
		luaL_error(L, "the state could not be read");
	/* Copy first: the step invalidates LMDB pointers. */
	t.before.topic = arena_str(&c->step, p->topic);
	t.before.owner.owner = arena_str(&c->step, p->owner.owner);
	for (struct fsm_replica *r = t.before.set.items; r < t.before.set.items + p->set.count; r++) {
		r->id = arena_str(&c->step, r->id);
		r->replaces = arena_str(&c->step, r->replaces);
	}
	buf_put(&c->tracked, &t, sizeof(t));
}

void spec_note_raise(lua_State *L, struct spec_cluster *c, const struct fsm_topic *t, struct str id, int64_t old_count)
{
	for (uint32_t i = 0; i < t->partition_count; i++) {
		struct view_partition p;
		struct fsm_history h;
		if (view_read_partition(c->origin, t, id, i, &p) != 0 || view_partition_history(c->origin, &p, &h) != 0)
			luaL_error(L, "the state could not be read");
		fsm_history_note_raise(&h, &p.set, old_count);
		put(c, view_partition_key(FSM_REPORT_PARTITION_HISTORY, &p), &h, sizeof(h));
	}
}

/* Add `bytes` to the members that store the partition in `x` but not in `y`. */
static void add_bytes(struct cluster_view *v, struct fsm_holders x, struct fsm_holders y, double bytes)
{
	struct str ids[FSM_REPLICAS_MAX];
	const size_t count = fsm_holders_subtract(x, y, ids);
	for (size_t i = 0; i < count; i++) {
		const struct fsm_report_key key = fsm_member_key(FSM_REPORT_MEMBER_STATS, ids[i]);
		struct fsm_stats stats;
		if (!fsm_stats_get(v->reports, key, &stats, v->reports_ms))
			continue;
		struct fsm_stat *used = fsm_stats_find(&stats, STR_LIT("bytes"));
		if (used)
			used->mean = used->value = used->value + bytes > 0 ? used->value + bytes : 0;
		fsm_stats_put(v->reports, key, &stats, v->reports_ms);
	}
}

static LUA_JUMPS void update_partition(lua_State *L, struct spec_cluster *c, struct tracked *t)
{
	const struct view_partition *p = &t->before;
	struct fsm_replicas set;
	struct fsm_topic topic;
	struct fsm_owner owner;
	double bytes;
	if (fsm_get_topic(c->view.txn, p->topic, &topic) != 0 ||
	    fsm_get_replicas(c->view.txn, p->topic, p->partition, &set) != 0)
		luaL_error(L, "the state could not be read");
	fsm_topic_owner(&topic, p->partition, &owner);
	if (c->is_of_workers && p->owner.owner.len > 0 && owner.owner.len == 0)
		spec_note_last_owner(c, p);
	const struct fsm_holders before = { p->owner.owner, &p->set, p->owner.target };
	const struct fsm_holders now = { owner.owner, &set, owner.target };
	fsm_history_note_holders(&t->history, before, now, (int64_t)c->view.now_s);
	put(c, view_partition_key(FSM_REPORT_PARTITION_HISTORY, p), &t->history, sizeof(t->history));
	/* The kit's progress has no move id. After a move, it stays as the partition's last size. */
	if (owner.move_id != p->owner.move_id && owner.target.len)
		put(c, view_partition_key(FSM_REPORT_MOVE, p), NULL, 0);
	if (c->has_reporters) {
		fsm_load_note_holders(c->view.reports, view_partition_key(FSM_REPORT_PARTITION_STATS, p), before, now,
		                      (int64_t)c->view.now_s);
	} else if (view_partition_stat(&c->view, p->topic_key, p->partition, STR_LIT("bytes"), &bytes)) {
		add_bytes(&c->view, now, before, bytes);
		add_bytes(&c->view, before, now, -bytes);
	}
}

static void update_member(struct spec_cluster *c, const struct fsm_member *m)
{
	const struct fsm_report_key key = fsm_member_key(FSM_REPORT_MEMBER_HISTORY, m->id);
	struct view_member_history h;
	if (fsm_reports_get(c->view.reports, key, &h, c->view.reports_ms) < 0 || h.alive == m->alive)
		return;
	h.alive = m->alive;
	fsm_history_note_status(&h.history, (int64_t)c->view.now_s);
	put(c, key, &h, sizeof(h));
}

void spec_renew_report(struct spec_cluster *c, struct str member)
{
	const struct fsm_report_key key = fsm_member_key(FSM_REPORT_MEMBER_STATS, member);
	struct fsm_stats stats;
	if (c->has_reporters || !fsm_stats_get(c->view.reports, key, &stats, c->view.reports_ms))
		return;
	stats.age_ms = 0;
	fsm_stats_put(c->view.reports, key, &stats, c->view.reports_ms);
}

static int compare_tracked(const void *a, const void *b)
{
	const struct view_partition *x = a, *y = b;
	const int order = str_cmp(x->topic, y->topic);
	return order ? order : (int)x->partition - (int)y->partition;
}

void spec_update_load(lua_State *L, struct spec_cluster *c)
{
	struct tracked *all = (void *)c->tracked.data;
	const size_t count = c->tracked.len / sizeof(*all);
	if (count > 1)
		qsort(all, count, sizeof(*all), compare_tracked);
	for (size_t i = 0; i < count; i++) {
		if (i == 0 || compare_tracked(&all[i - 1], &all[i]) != 0)
			update_partition(L, c, &all[i]);
	}
	for (size_t i = 0; i < c->view.members->count; i++)
		update_member(c, &c->view.members->rows[i]);
}
