/* sandbox/pattern.h - Lua patterns (section 6.4.1 of the Lua manual), charged for each step.
 *
 * Lua's own matcher can take exponential time and cannot be interrupted. Thread: that of the lua_State.
 */
#ifndef SANDBOX_PATTERN_H
#define SANDBOX_PATTERN_H

#include "sandbox/sandbox.h"

#define PATTERN_CAPTURES_MAX 32
#define PATTERN_INLINE_ITEMS 48

/* One element of a parsed pattern, and the part of the subject that it matches at present. */
struct pattern_item {
	uint8_t kind;
	char repeat;     /* '?', '*', '+', '-' or 0 */
	struct str text; /* its operand in the pattern */
	size_t from, to;
};

struct pattern {
	lua_State *L;
	struct str subject;
	struct str rest; /* not parsed yet */
	bool anchored;
	size_t from, to; /* the last match */
	size_t count;
	struct pattern_item *items;
	int capture_count;
	struct pattern_capture {
		const struct pattern_item *open, *close; /* the same item for a position; `close` is NULL while open */
	} captures[PATTERN_CAPTURES_MAX];
	struct pattern_item inline_items[PATTERN_INLINE_ITEMS];
};

/* Borrows both strings. May push a value, which must stay on the stack while `p` is in use. Without `may_anchor`, a
 * leading '^' is an ordinary character, as in gmatch. */
LUA_JUMPS void pattern_init(struct pattern *p, lua_State *L, struct str subject, struct str text, bool may_anchor);
/* Finds the first match at or after offset `from` that does not end at `previous_end` (SIZE_MAX for none). */
LUA_JUMPS bool pattern_search(struct pattern *p, size_t from, size_t previous_end);
/* Captures count from 0. In a pattern without captures, capture 0 is the whole match. */
LUA_JUMPS void pattern_push_capture(const struct pattern *p, int index);
LUA_JUMPS int pattern_push_captures(const struct pattern *p);

#endif /* SANDBOX_PATTERN_H */
