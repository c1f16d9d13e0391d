/* Call a script's function in a way that can have no effect, and summarize the state that such a call can read.
 *
 * Together these tell the caller for how long a result holds. Each function that the call enters is checked before its
 * first instruction, so a call that is refused has changed nothing either. */
#include <lauxlib.h>
#include <stdio.h>
#include <string.h>

#include "sandbox/sandbox_internal.h"

#define CALL_WORK 200    /* Changing the hook restarts its count of instructions. */
#define DUMP_MAX 2048    /* bytes; a function with more code is refused */
#define REACHED_MAX 3000 /* values */
#define BYTES_PER_VALUE 16

static const char pure_key;

/* ---- library functions ---- */

static LUA_JUMPS void add_pure(lua_State *L, int set, int library, const char *const *names)
{
	for (; *names; names++) {
		lua_getfield(L, library, *names);
		lua_pushboolean(L, true);
		lua_rawset(L, set);
	}
}

/* These have no state, and look into a table only by indexing it. `pairs`, `rawget`, `tostring` and `pcall` are left
 * out, because they would hide from the caller's metamethods what a function has read. */
void read_only_init(lua_State *L)
{
	static const char *const globals[] = { "ipairs", "select", "tonumber", "type", NULL };
	static const struct {
		const char *name, *functions[10];
	} libraries[] = {
		{ "math", { "abs", "ceil", "floor", "fmod", "log", "max", "min", "sqrt", "tointeger" } },
		{ "string", { "byte", "find", "len", "lower", "match", "sub", "upper" } },
		{ "veena", { "glob" } },
	};
	const int from = lua_gettop(L), set = from + 1;
	lua_newtable(L);
	add_pure(L, set, from, globals);
	for (size_t i = 0; i < sizeof(libraries) / sizeof(*libraries); i++) {
		lua_getfield(L, from, libraries[i].name);
		add_pure(L, set, set + 1, libraries[i].functions);
		lua_pop(L, 1);
	}
	lua_getfield(L, from, "ipairs");
	lua_pushvalue(L, set);
	lua_call(L, 1, 1); /* returns its iterator */
	lua_pushboolean(L, true);
	lua_rawset(L, set);
	lua_rawsetp(L, LUA_REGISTRYINDEX, &pure_key);
}

static LUA_JUMPS bool is_pure_builtin(lua_State *L)
{
	lua_rawgetp(L, LUA_REGISTRYINDEX, &pure_key);
	lua_pushvalue(L, -2);
	const bool is_pure = lua_rawget(L, -2) != LUA_TNIL;
	lua_pop(L, 2);
	return is_pure;
}

/* ---- Lua functions ---- */

/* The format of a stripped dump, and the instructions that store outside the stack; see ldump.c and lopcodes.h. */
static_assert(LUA_VERSION_NUM == 504, "the bytecode is that of Lua 5.4");
#define HEADER_BYTES (16 + sizeof(lua_Integer) + sizeof(lua_Number))
#define OPCODE_MASK 0x7f
enum { OP_SETUPVAL = 10, OP_SETTABUP = 15, OP_SETTABLE, OP_SETI, OP_SETFIELD };

struct dump {
	uint8_t bytes[DUMP_MAX];
	size_t len, at;
};

static int keep_beginning(lua_State *L, const void *p, size_t size, void *arg)
{
	struct dump *d = arg;
	const size_t kept = size < DUMP_MAX - d->len ? size : DUMP_MAX - d->len;
	(void)L;
	if (kept > 0)
		memcpy(d->bytes + d->len, p, kept);
	d->len += kept;
	return kept < size;
}

static size_t read_size(struct dump *d)
{
	size_t size = 0;
	while (d->at < d->len) {
		const uint8_t byte = d->bytes[d->at++];
		size = size << 7 | (byte & 0x7f);
		if (byte & 0x80)
			break;
	}
	return size;
}

/* The functions that it defines are checked when they are called. */
static LUA_JUMPS bool stores_nothing(lua_State *L)
{
	struct dump d;
	d.len = 0;
	d.at = HEADER_BYTES;
	(void)lua_dump(L, keep_beginning, &d, true);
	sandbox_charge_bytes(L, d.len);
	for (int i = 0; i < 3; i++)
		(void)read_size(&d); /* the empty source name, the first line and the last */
	d.at += 3;                   /* the parameters, whether there are more, and the size of the frame */
	const size_t count = read_size(&d);
	if (d.at > d.len || count > (d.len - d.at) / sizeof(uint32_t))
		return false;
	for (size_t i = 0; i < count; i++) {
		uint32_t instruction;
		memcpy(&instruction, d.bytes + d.at + i * sizeof(instruction), sizeof(instruction));
		const uint32_t op = instruction & OPCODE_MASK;
		if (op == OP_SETUPVAL || (op >= OP_SETTABUP && op <= OP_SETFIELD))
			return false;
	}
	return true;
}

/* ---- calls ---- */

/* A library function is blamed on the line that calls it. */
static void record_refusal(lua_State *L, lua_Debug *ar, bool is_builtin)
{
	struct sandbox_refusal *refusal = &sandbox_of(L)->run.refusal;
	lua_Debug code;
	if (!lua_getstack(L, is_builtin, &code) || budget_is_engine_code(L, &code) || code.what[0] == 'C')
		return;
	lua_getinfo(L, "n", ar);
	lua_getinfo(L, "l", &code);
	const char *name = ar->name ? ar->name : "a library function";
	snprintf(refusal->function, sizeof(refusal->function), "%s", is_builtin ? name : "");
	snprintf(refusal->place, sizeof(refusal->place), "%s:%d", code.short_src,
	         is_builtin ? code.currentline : code.linedefined);
}

const struct sandbox_refusal *sandbox_last_refusal(const struct sandbox *sb)
{
	return sb->run.refusal.place[0] ? &sb->run.refusal : NULL;
}

void read_only_check_call(lua_State *L, lua_Debug *ar)
{
	lua_getinfo(L, "f", ar);
	const bool is_builtin = lua_iscfunction(L, -1);
	if (!(is_builtin ? is_pure_builtin(L) : stores_nothing(L))) {
		record_refusal(L, ar, is_builtin);
		lua_error(L);
	}
	lua_pop(L, 1);
}

bool sandbox_call_read_only(lua_State *L, int nargs)
{
	struct sandbox *sb = sandbox_of(L);
	sandbox_charge(L, CALL_WORK);
	sb->run.refusal.place[0] = '\0';
	budget_set_read_only(sb, true);
	const bool ok = sandbox_try(L, nargs, 1, 0);
	budget_set_read_only(sb, false);
	if (!ok)
		lua_pop(L, 1);
	return ok;
}

/* ---- the state ---- */

/* The table at `set` has each table and function as a key, and as a list in the order in which they were reached. */
struct walk {
	int set;
	lua_Integer listed;
	size_t values;
	uint64_t hash;
};

static uint64_t mix(uint64_t a, uint64_t b)
{
	const uint64_t x = (a ^ (b + 0x9e3779b97f4a7c15u)) * 0xbf58476d1ce4e5b9u;
	return (x ^ x >> 31) * 0x94d049bb133111ebu + b;
}

static uint64_t hash_string(lua_State *L, struct walk *w, int index)
{
	size_t len;
	const char *text = lua_tolstring(L, index, &len);
	uint64_t hash = len;
	w->values += len / BYTES_PER_VALUE;
	for (size_t i = 0; w->values <= REACHED_MAX && i < len; i++)
		hash = hash * 0x100000001b3u ^ (uint8_t)text[i];
	return hash;
}

/* Returns the hash of a value. For a table or a function that is its identity, and the walk will get to its content. */
static LUA_JUMPS uint64_t reach(lua_State *L, struct walk *w, int index)
{
	const int type = lua_type(L, index);
	uint64_t bits = (uint64_t)(uintptr_t)lua_topointer(L, index);
	index = lua_absindex(L, index);
	w->values++;
	if (type == LUA_TSTRING) {
		bits = hash_string(L, w, index);
	} else if (type == LUA_TBOOLEAN) {
		bits = (uint64_t)lua_toboolean(L, index);
	} else if (lua_isinteger(L, index)) {
		return mix(LUA_NUMTYPES, (uint64_t)lua_tointeger(L, index));
	} else if (type == LUA_TNUMBER) {
		const double number = lua_tonumber(L, index);
		memcpy(&bits, &number, sizeof(bits));
	} else if (type == LUA_TTABLE || (type == LUA_TFUNCTION && !lua_iscfunction(L, index))) {
		lua_pushvalue(L, index);
		if (lua_rawget(L, w->set) == LUA_TNIL) {
			lua_pushvalue(L, index);
			lua_pushboolean(L, true);
			lua_rawset(L, w->set);
			lua_pushvalue(L, index);
			lua_rawseti(L, w->set, ++w->listed);
		}
		lua_pop(L, 1);
	}
	return mix((uint64_t)type, bits);
}

/* Adds the content of the table or function on top. The hash is a sum, so the order of the walk does not matter. */
static LUA_JUMPS void add_content(lua_State *L, struct walk *w)
{
	const int object = lua_gettop(L);
	const uint64_t identity = (uint64_t)(uintptr_t)lua_topointer(L, object);
	if (lua_isfunction(L, object)) {
		for (int i = 1; lua_getupvalue(L, object, i); i++) {
			w->hash += mix(mix(identity, (uint64_t)i), reach(L, w, -1));
			lua_pop(L, 1);
		}
		return;
	}
	if (lua_getmetatable(L, object))
		w->hash += mix(identity, reach(L, w, -1));
	for (lua_pushnil(L); w->values <= REACHED_MAX && lua_next(L, object); lua_pop(L, 1)) {
		const uint64_t key = reach(L, w, -2);
		w->hash += mix(mix(identity, key), reach(L, w, -1));
	}
}

bool sandbox_push_reachable(lua_State *L, int count, uint64_t *hash)
{
	const int first = lua_gettop(L) - count + 1;
	lua_pushliteral(L, "");
	lua_getmetatable(L, -1); /* A script can add methods to strings, and call them without an upvalue. */
	lua_remove(L, -2);
	lua_newtable(L);
	struct walk w = { .set = lua_gettop(L) };
	for (int i = first; i < w.set; i++)
		w.hash = mix(w.hash, reach(L, &w, i));
	for (lua_Integer i = 1; i <= w.listed && w.values <= REACHED_MAX; i++) {
		lua_rawgeti(L, w.set, i);
		add_content(L, &w);
		lua_settop(L, w.set);
	}
	lua_replace(L, first);
	lua_settop(L, first);
	sandbox_charge(L, w.values < REACHED_MAX ? w.values : REACHED_MAX);
	*hash = w.hash;
	return w.values <= REACHED_MAX;
}
