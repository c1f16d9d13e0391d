/* Reports and history of a test cluster: read them from its description, and update them after each step.
 *
 * Brokers are ideal until the first c:report: the reports' clock stands still, as if they kept reporting, and their
 * used space follows each move at once. */
#include <lauxlib.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "codec/utf8.h"
#include "control/view/view_faults.h"
#include "control/view/view_replicas.h"
#include "control/view/view_returns.h"
#include "control/view/view_round.h"
#include "control/view/view_show.h"
#include "fsm/reports/load.h"
#include "sandbox/lua_value.h"
#include "trial/spec_internal.h"

#define AMOUNT_MAX 1e19
#define IDEAL_REPORT_S 30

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

/* Returns false if the record has no such field. */
static LUA_JUMPS bool parse_numbers(lua_State *L, int record, const char *name, struct fsm_stats *out)
{
	if (lua_getfield(L, record, name) == LUA_TNIL)
		return false;
	if (!lua_istable(L, -1))
		luaL_error(L, "%s must be a table of named numbers", name);
	const int64_t age_s = read_count(L, -1, "age_s", 0);
	*out = (struct fsm_stats){ 0 };
	for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1)) {
		struct str key;
		if (lua_type(L, -2) != LUA_TSTRING)
			luaL_error(L, "%s must be an object of named numbers", name);
		key.p = lua_tolstring(L, -2, &key.len);
		if (str_is(key, "age_s"))
			continue;
		const double value = lua_type(L, -1) == LUA_TNUMBER ? lua_tonumber(L, -1) : -1;
		const char *fault = fsm_stats_add(out, key, value);
		if (fault)
			luaL_error(L, "%s %s", name, fault);
	}
	out->age_ms = age_s > FSM_STATS_TTL_MS / 1000 ? FSM_STATS_TTL_MS + 1 : age_s * 1000;
	lua_pop(L, 1);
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

/* A number that has only an average was also reported as that. `p` is NULL for a member's numbers. */
static LUA_JUMPS void read_stats(lua_State *L, struct spec_cluster *c, int record, struct fsm_report_key key,
                                 const struct view_partition *p)
{
	struct fsm_stats stats, means;
	const bool has_stats = parse_numbers(L, record, "stats", &stats);
	const bool has_means = parse_numbers(L, record, "smoothed", &means);
	if (!has_stats)
		stats = (struct fsm_stats){ 0 };
	if (p)
		fsm_load_set_reporter(&stats, p->owner.owner);
	for (size_t i = 0; has_means && i < means.count; i++)
		fsm_load_set_mean(find_or_add_stat(L, &stats, &means.items[i]), means.items[i].value);
	if (has_stats || has_means)
		fsm_stats_put(c->view.reports, key, &stats, c->view.reports_ms);
}

static LUA_JUMPS double read_amount(lua_State *L, int table, const char *name)
{
	const int type = lua_getfield(L, table, name);
	const double amount = lua_tonumber(L, -1);
	if ((type != LUA_TNIL && type != LUA_TNUMBER) || !(amount >= 0 && amount <= AMOUNT_MAX))
		luaL_error(L, "`%s` must be a number from 0 to 1e19", name);
	lua_pop(L, 1);
	return amount;
}

static LUA_JUMPS void read_noise(lua_State *L, struct spec_cluster *c, int ledger, struct str id)
{
	const struct fsm_report_key key = fsm_member_key(FSM_REPORT_MEMBER_STATS, id);
	struct fsm_stats stats, noise;
	if (!parse_numbers(L, ledger, "noise", &noise) ||
	    !fsm_stats_get(c->view.reports, key, &stats, c->view.reports_ms))
		return;
	for (const struct fsm_stat *s = noise.items; s < noise.items + noise.count; s++) {
		struct fsm_stat *reported = fsm_stats_find(&stats, (struct str){ s->name, s->name_len });
		if (reported)
			reported->noise = (float)s->value;
	}
	fsm_stats_put(c->view.reports, key, &stats, c->view.reports_ms);
}

static LUA_JUMPS void read_ledger(lua_State *L, struct spec_cluster *c, int record, struct str id)
{
	const char *names[VIEW_LEDGER_NUMBERS + 2] = { [VIEW_LEDGER_NUMBERS] = "noise" };
	struct fsm_disk disk;
	if (lua_getfield(L, record, "ledger") == LUA_TNIL)
		return;
	const int ledger = lua_gettop(L);
	for (size_t i = 0; i < VIEW_LEDGER_NUMBERS; i++) {
		names[i] = view_ledger_numbers[i].name;
		const double amount = read_amount(L, ledger, names[i]);
		memcpy((char *)&disk + view_ledger_numbers[i].offset, &amount, sizeof(amount));
	}
	spec_check_record(L, c, ledger, "a ledger", names);
	if (disk.reports > floor(disk.reports))
		luaL_error(L, "`reports` of a ledger must be an integer");
	fsm_load_set_disk(c->view.reports, id, &disk, (int64_t)c->view.now_s);
	read_noise(L, c, ledger, id);
}

static LUA_JUMPS void read_stalled_from(lua_State *L, struct spec_cluster *c, int record, struct str id)
{
	struct fsm_move_stalls stalls = { .has_others = false };
	if (lua_getfield(L, record, "stalled_from") == LUA_TNIL)
		return;
	snprintf(stalls.peer, sizeof(stalls.peer), "%s", lua_tostring(L, -1));
	put(c, fsm_member_key(FSM_REPORT_STALLED_TO, id), &stalls, sizeof(stalls));
}

/* The leader has this size from a report that has expired, or else from the partition's last move. */
static LUA_JUMPS void read_last_bytes(lua_State *L, struct spec_cluster *c, int record, const struct view_partition *p)
{
	const struct fsm_report_key key = view_partition_key(FSM_REPORT_PARTITION_STATS, p);
	const struct fsm_report_key move_key = view_partition_key(FSM_REPORT_MOVE, p);
	struct fsm_move_progress move = { .move_id = UINT64_MAX };
	struct fsm_stats stats;
	if (lua_getfield(L, record, "last_bytes") == LUA_TNIL)
		return;
	const double bytes = read_amount(L, record, "last_bytes");
	if (!c->lacks_load && !fsm_stats_get(c->view.reports, key, &stats, c->view.reports_ms)) {
		stats = (struct fsm_stats){ .age_ms = FSM_STATS_TTL_MS + 1, .count = 1 };
		stats.items[0] = (struct fsm_stat){ bytes, bytes, .name_len = strlen("bytes"), .name = "bytes" };
		fsm_stats_put(c->view.reports, key, &stats, c->view.reports_ms);
		return;
	}
	(void)fsm_reports_get(c->view.reports, move_key, &move, c->view.reports_ms);
	if (move.total_bytes == 0)
		move.total_bytes = (uint64_t)bytes;
	put(c, move_key, &move, sizeof(move));
}

static LUA_JUMPS void read_old_logs(lua_State *L, struct spec_cluster *c, int record, const struct view_partition *p)
{
	if (lua_getfield(L, record, "old_logs") == LUA_TNIL)
		return;
	const struct str_list ids = spec_check_ids(L, c);
	c->view.has_stated_losses = true;
	spec_state_integer(L, c, view_replica_key(p->topic, p->partition, STR_LIT("")), "old_logs", 1);
	for (size_t i = 0; i < ids.count; i++)
		spec_state_integer(L, c, view_replica_key(p->topic, p->partition, ids.items[i]), "old_logs", 1);
}

/* The replica is on top of the stack. */
static LUA_JUMPS void read_stall(lua_State *L, struct spec_cluster *c, struct fsm_report_key key)
{
	const int64_t stalled_s = read_count(L, -1, "stalled_s", 0);
	if (lua_getfield(L, -1, "stalled_s") != LUA_TNIL) {
		const int64_t stalled_ms = stalled_s > INT32_MAX ? (int64_t)INT32_MAX * 1000 : stalled_s * 1000;
		c->view.has_stated_stalls = true;
		spec_state_integer(L, c, key, "stalled_s", (int64_t)c->view.steady_ms - stalled_ms - 1);
	}
	lua_pop(L, 1);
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

static LUA_JUMPS void read_copied(lua_State *L, struct spec_cluster *c, int replica, struct fsm_report_key key)
{
	if (lua_getfield(L, replica, "copied") == LUA_TNIL)
		return;
	const double copied = lua_tonumber(L, -1);
	if (!(copied >= 0 && copied <= 1))
		luaL_error(L, "`copied` of a replica must be a number from 0 to 1");
	spec_state_integer(L, c, key, "copied", llround(copied * VIEW_COPIED_SCALE));
}

static LUA_JUMPS void read_replica_facts(lua_State *L, struct spec_cluster *c, int record,
                                         const struct view_partition *p)
{
	const int top = lua_gettop(L);
	const bool listed = lua_getfield(L, record, "replicas") == LUA_TTABLE;
	for (lua_Integer i = 1; listed && lua_rawgeti(L, top + 1, i) != LUA_TNIL; i++) {
		if (lua_istable(L, top + 2)) {
			lua_getfield(L, top + 2, "id");
			const struct str id = str_of(luaL_optstring(L, -1, ""));
			const struct fsm_report_key key = view_replica_key(p->topic, p->partition, id);
			read_fault(L, c, top + 2, view_fault_key(id, p->topic, p->partition));
			spec_read_stated(L, c, top + 2, VIEW_REPLICA, key);
			read_copied(L, c, top + 2, key);
			lua_pushvalue(L, top + 2);
			read_stall(L, c, key);
		}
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
	luaL_checkstack(L, LUA_MINSTACK, NULL);
	read_stats(L, c, record, fsm_member_key(FSM_REPORT_MEMBER_STATS, m->id), NULL);
	read_ledger(L, c, record, m->id);
	read_stalled_from(L, c, record, m->id);
}

static LUA_JUMPS void read_progress(lua_State *L, struct spec_cluster *c, int record, struct fsm_report_key key)
{
	static const char *const fields[] = { "phase", "copied_bytes", "total_bytes", "at", NULL };
	if (lua_getfield(L, record, "progress") == LUA_TNIL)
		return;
	const int table = lua_gettop(L);
	spec_check_type(L, record, "a partition", "progress", VIEW_TYPE_TABLE);
	spec_check_record(L, c, table, "progress", fields);
	spec_check_type(L, table, "progress", "phase", VIEW_TYPE_TEXT);
	lua_getfield(L, table, "phase");
	const struct str phase = str_of(luaL_optstring(L, -1, "copying"));
	if (!c->ignore_unknown && !str_in_words(phase, "copying frozen"))
		luaL_error(L, "invalid option '%s' for `phase`; expected copying or frozen", phase.p);
	const struct fsm_move_progress progress = {
		.frozen = str_is(phase, "frozen"),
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
	luaL_checkstack(L, LUA_MINSTACK, NULL);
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
	read_replica_facts(L, c, record, p);
	read_former_owner(L, c, record, view_partition_key(FSM_REPORT_FORMER_OWNER, p));
	read_stats(L, c, record, view_partition_key(FSM_REPORT_PARTITION_STATS, p), p);
	read_progress(L, c, record, view_partition_key(FSM_REPORT_MOVE, p));
	read_last_bytes(L, c, record, p);
	read_old_logs(L, c, record, p);
	spec_read_stated(L, c, record, VIEW_ASSIGNMENT, view_partition_key(FSM_REPORT_STATED, p));
	const int64_t epoch = read_count(L, record, "leader_epoch", 1);
	if (epoch > INT64_MAX / 2)
		luaL_error(L, "`leader_epoch` is too large");
	if (epoch != 1)
		spec_state_integer(L, c, view_partition_key(FSM_REPORT_STATED, p), "leader_epoch", epoch);
}

void spec_read_round(lua_State *L, struct spec_cluster *c)
{
	const int top = lua_gettop(L);
	struct view_round round = { 0 };
	if (lua_getfield(L, 1, "round") != LUA_TNIL) {
		if (!view_read_round(L, &round.numbers))
			luaL_error(L, "round must be a table of named numbers, as veena.describe returns it");
		view_put_round(&c->view, &round);
	}
	lua_settop(L, top);
}

/* ---- c:report ---- */

/* Stores a report as the leader does when a broker sends one. `p` is NULL for a member's numbers. */
static LUA_JUMPS enum fsm_load_outcome store_report(lua_State *L, struct spec_cluster *c, int record,
                                                    struct fsm_report_key key, const struct view_partition *p)
{
	struct fsm_stats stats;
	if (!parse_numbers(L, record, "stats", &stats))
		return FSM_LOAD_DROPPED;
	struct fsm_topic t;
	const bool is_shard = p && fsm_get_topic(c->view.txn, p->topic, &t) == 0 && t.stateless;
	if (p)
		fsm_load_set_reporter(&stats, p->owner.owner);
	return fsm_load_report(c->view.reports, key, is_shard ? p->topic : FSM_BROKERS, &stats, c->view.reports_ms,
	                       (int64_t)c->view.now_s);
}

static LUA_JUMPS void store_partition_report(lua_State *L, struct spec_cluster *c, int record,
                                             const struct view_partition *p)
{
	const struct cluster_view *v = &c->view;
	const struct fsm_report_key key = view_partition_key(FSM_REPORT_PARTITION_STATS, p);
	struct fsm_history h;
	if (store_report(L, c, record, key, p) != FSM_LOAD_FIRST_SIZE)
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
		store_report(L, c, item, fsm_member_key(FSM_REPORT_MEMBER_STATS, id), NULL);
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
	read_progress(L, c, item, view_partition_key(FSM_REPORT_MOVE, &p));
	if (!parse_numbers(L, item, "stats", &changes))
		return 0;
	if (!fsm_stats_get(c->view.reports, key, &stats, c->view.reports_ms))
		stats = (struct fsm_stats){ 0 };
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

/* A new replica starts from nothing, whatever an earlier one had copied. */
static LUA_JUMPS void forget_progress(lua_State *L, struct spec_cluster *c, const struct view_partition *before,
                                      const struct fsm_replicas *now)
{
	for (const struct fsm_replica *r = now->items; r < now->items + now->count; r++) {
		if (!r->coming || fsm_replicas_find(&before->set, r->id))
			continue;
		put(c, view_partition_key(FSM_REPORT_MOVE, before), NULL, 0);
		spec_state_value(L, c, view_replica_key(before->topic, before->partition, r->id), "copied", NULL);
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
	forget_progress(L, c, p, &set);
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

/* A cluster that was described without a ledger needs none, because its reports are always true. */
void spec_settle_ledger(struct spec_cluster *c, struct str member, double seconds)
{
	const struct cluster_view *v = &c->view;
	const struct fsm_report_key key = fsm_member_key(FSM_REPORT_MEMBER_STATS, member);
	const double reports = floor(v->now_s / IDEAL_REPORT_S) - floor((v->now_s - seconds) / IDEAL_REPORT_S);
	const struct fsm_disk old = fsm_load_disk(v->reports, member, (int64_t)(v->now_s - seconds));
	struct fsm_stats stats;
	if (c->has_reporters || reports <= 0 || old.reports + old.arrived + old.freeing <= 0 ||
	    !fsm_stats_get(v->reports, key, &stats, v->reports_ms))
		return;
	struct fsm_disk disk = { .capacity = old.capacity, .reports = old.reports + reports };
	struct fsm_stat *used = fsm_stats_find(&stats, STR_LIT("bytes"));
	if (used) {
		disk.bytes = fmax(0, used->value + old.arrived - old.freeing);
		used->value = disk.bytes;
		used->mean = disk.bytes;
	}
	fsm_stats_put(v->reports, key, &stats, v->reports_ms);
	fsm_load_set_disk(v->reports, member, &disk, (int64_t)v->now_s);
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
