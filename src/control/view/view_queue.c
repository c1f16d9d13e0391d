/* Convert the queue between Lua and C. It only informs people, so a malformed part is skipped and never fails a plan.
 */
#include "control/view/view_queue.h"

#include "control/view/view_outcome.h"
#include "sandbox/lua_value.h"

#define NUMBER_MAX 0x1p53 /* Larger integers do not survive JSON. */

static LUA_JUMPS uint64_t read_number(lua_State *L, const char *name)
{
	lua_getfield(L, -1, name);
	const double number = lua_tonumber(L, -1);
	lua_pop(L, 1);
	if (number >= NUMBER_MAX)
		return (uint64_t)NUMBER_MAX;
	return number > 0 ? (uint64_t)number : 0;
}

static LUA_JUMPS enum move_cause read_cause(lua_State *L)
{
	const bool is_text = lua_getfield(L, -1, "cause") == LUA_TSTRING;
	const enum move_cause cause = is_text ? move_cause_parse(str_of(lua_tostring(L, -1))) : MOVE_CAUSE_UNKNOWN;
	lua_pop(L, 1);
	return cause;
}

static LUA_JUMPS void read_source(lua_State *L, struct arena *a, void *out)
{
	struct move_source *source = out;
	source->id = view_read_text(L, "id", a);
	source->cause = read_cause(L);
}

static LUA_JUMPS void read_wait(lua_State *L, struct arena *a, void *out)
{
	struct move_wait *wait = out;
	wait->topic = view_read_text(L, "topic", a);
	wait->partition = (uint32_t)read_number(L, "partition");
	wait->cause = read_cause(L);
	wait->code = view_read_text(L, "code", a);
	wait->rule = view_read_text(L, "rule", a);
	wait->reason = view_read_text(L, "reason", a);
}

static LUA_JUMPS void read_hold(lua_State *L, struct arena *a, void *out)
{
	struct move_hold *hold = out;
	hold->rule = view_read_text(L, "name", a);
	hold->cause = read_cause(L);
	hold->count = read_number(L, "count");
	hold->topic = view_read_text(L, "topic", a);
	hold->partition = (uint32_t)read_number(L, "partition");
	hold->reason = view_read_text(L, "reason", a);
}

typedef void read_item_fn(lua_State *L, struct arena *a, void *out);

static LUA_JUMPS void *read_list(lua_State *L, const char *name, struct arena *a, read_item_fn *read_item,
                                 size_t item_size, size_t *count)
{
	size_t length = lua_getfield(L, -1, name) == LUA_TTABLE ? lua_rawlen(L, -1) : 0;
	if (length > MOVE_QUEUE_LIST_MAX)
		length = MOVE_QUEUE_LIST_MAX;
	char *items = arena_alloc(a, (length + 1) * item_size);
	*count = 0;
	for (size_t i = 1; i <= length; i++) {
		if (lua_rawgeti(L, -1, (lua_Integer)i) == LUA_TTABLE)
			read_item(L, a, items + (*count)++ * item_size);
		lua_pop(L, 1);
	}
	lua_pop(L, 1);
	return items;
}

const struct move_queue *view_read_queue(lua_State *L, struct arena *a)
{
	if (lua_getfield(L, -1, "queue") != LUA_TTABLE) {
		lua_pop(L, 1);
		return NULL;
	}
	struct move_queue *q = arena_zalloc(a, sizeof(*q));
	q->backlog.repairs = read_number(L, "repairs");
	q->backlog.repair_bytes = read_number(L, "repair_bytes");
	q->backlog.drains = read_number(L, "drains");
	q->backlog.drain_bytes = read_number(L, "drain_bytes");
	q->sources = read_list(L, "sources", a, read_source, sizeof(*q->sources), &q->source_count);
	q->waits = read_list(L, "waits", a, read_wait, sizeof(*q->waits), &q->wait_count);
	q->holds = read_list(L, "rules", a, read_hold, sizeof(*q->holds), &q->hold_count);
	lua_pop(L, 1);
	return q;
}

static LUA_JUMPS void set_text(lua_State *L, const char *name, struct str text)
{
	if (text.len > 0)
		lua_set_str(L, name, text);
}

static LUA_JUMPS void set_sources(lua_State *L, const struct move_queue *q)
{
	lua_createtable(L, (int)q->source_count, 0);
	sandbox_mark_array(L, -1);
	for (size_t i = 0; i < q->source_count; i++) {
		lua_newtable(L);
		set_text(L, "id", q->sources[i].id);
		set_text(L, "cause", move_cause_name(q->sources[i].cause));
		lua_rawseti(L, -2, (lua_Integer)i + 1);
	}
	lua_setfield(L, -2, "sources");
}

static LUA_JUMPS void set_waits(lua_State *L, const struct move_queue *q)
{
	lua_createtable(L, (int)q->wait_count, 0);
	sandbox_mark_array(L, -1);
	for (size_t i = 0; i < q->wait_count; i++) {
		const struct move_wait *wait = &q->waits[i];
		lua_newtable(L);
		set_text(L, "topic", wait->topic);
		lua_set_integer(L, "partition", wait->partition);
		set_text(L, "cause", move_cause_name(wait->cause));
		set_text(L, "code", wait->code);
		set_text(L, "rule", wait->rule);
		set_text(L, "reason", wait->reason);
		lua_rawseti(L, -2, (lua_Integer)i + 1);
	}
	lua_setfield(L, -2, "waits");
}

static LUA_JUMPS void set_holds(lua_State *L, const struct move_queue *q)
{
	lua_createtable(L, (int)q->hold_count, 0);
	sandbox_mark_array(L, -1);
	for (size_t i = 0; i < q->hold_count; i++) {
		const struct move_hold *hold = &q->holds[i];
		lua_newtable(L);
		set_text(L, "name", hold->rule);
		set_text(L, "cause", move_cause_name(hold->cause));
		lua_set_integer(L, "count", (int64_t)hold->count);
		set_text(L, "topic", hold->topic);
		lua_set_integer(L, "partition", hold->partition);
		set_text(L, "reason", hold->reason);
		lua_rawseti(L, -2, (lua_Integer)i + 1);
	}
	lua_setfield(L, -2, "rules");
}

void view_set_queue(lua_State *L, const struct move_queue *queue)
{
	lua_newtable(L);
	lua_set_integer(L, "repairs", (int64_t)queue->backlog.repairs);
	lua_set_integer(L, "repair_bytes", (int64_t)queue->backlog.repair_bytes);
	lua_set_integer(L, "drains", (int64_t)queue->backlog.drains);
	lua_set_integer(L, "drain_bytes", (int64_t)queue->backlog.drain_bytes);
	set_sources(L, queue);
	set_waits(L, queue);
	set_holds(L, queue);
	lua_setfield(L, -2, "queue");
}
