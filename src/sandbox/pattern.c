/* A pattern has no alternation and no repeated groups, so it is a flat list of items, each of which matches one range
 * of the subject. The list is its own backtracking stack: on a mismatch, the latest item that can take another length
 * does so, and matching resumes after it. An item is parsed when it is first reached, which is when Lua reports its
 * errors. */
#include "sandbox/pattern.h"

#include <ctype.h>
#include <lauxlib.h>
#include <string.h>

enum { ITEM_BYTE, ITEM_ANY, ITEM_CLASS, ITEM_SET, ITEM_MARK, ITEM_END, ITEM_BALANCED, ITEM_FRONTIER, ITEM_BACKREF };

/* ---- parsing ---- */

static bool consume(struct pattern *p, char c)
{
	if (p->rest.len == 0 || p->rest.p[0] != c)
		return false;
	p->rest = (struct str){ p->rest.p + 1, p->rest.len - 1 };
	return true;
}

static LUA_JUMPS struct str take(struct pattern *p, size_t len, const char *problem)
{
	const struct str taken = { p->rest.p, len };
	if (p->rest.len < len)
		luaL_error(p->L, "malformed pattern (%s)", problem);
	p->rest = (struct str){ p->rest.p + len, p->rest.len - len };
	return taken;
}

/* Returns the text between the brackets. The first member may be ']'. */
static LUA_JUMPS struct str parse_set(struct pattern *p)
{
	const char *start = p->rest.p;
	consume(p, '^');
	do {
		consume(p, '%');
		take(p, 1, "missing ']'");
	} while (!consume(p, ']'));
	return (struct str){ start, (size_t)(p->rest.p - 1 - start) };
}

static LUA_JUMPS uint8_t parse_escape(struct pattern *p, struct pattern_item *item)
{
	if (consume(p, 'b')) {
		item->text = take(p, 2, "missing arguments to '%b'");
		return ITEM_BALANCED;
	}
	if (consume(p, 'f')) {
		if (!consume(p, '['))
			luaL_error(p->L, "missing '[' after '%%f' in pattern");
		item->text = parse_set(p);
		return ITEM_FRONTIER;
	}
	item->text = take(p, 1, "ends with '%'");
	const int number = item->text.p[0] - '0';
	if (number < 0 || number > 9)
		return ITEM_CLASS;
	if (number == 0 || number > p->capture_count || !p->captures[number - 1].close)
		luaL_error(p->L, "invalid capture index %%%d", number);
	return ITEM_BACKREF;
}

static LUA_JUMPS void open_capture(struct pattern *p, const struct pattern_item *item)
{
	if (p->capture_count == PATTERN_CAPTURES_MAX)
		luaL_error(p->L, "too many captures");
	else
		p->captures[p->capture_count++] = (struct pattern_capture){ item, consume(p, ')') ? item : NULL };
}

static LUA_JUMPS void close_capture(struct pattern *p, const struct pattern_item *item)
{
	for (int i = p->capture_count; i-- > 0;) {
		if (!p->captures[i].close) {
			p->captures[i].close = item;
			return;
		}
	}
	luaL_error(p->L, "invalid pattern capture");
}

static LUA_JUMPS void parse_item(struct pattern *p)
{
	struct pattern_item *item = &p->items[p->count++];
	*item = (struct pattern_item){ .kind = ITEM_MARK, .text = take(p, 1, "") };
	switch (item->text.p[0]) {
	case '(': open_capture(p, item); break;
	case ')': close_capture(p, item); break;
	case '%': item->kind = parse_escape(p, item); break;
	case '.': item->kind = ITEM_ANY; break;
	case '$': item->kind = p->rest.len == 0 ? ITEM_END : ITEM_BYTE; break;
	case '[':
		item->kind = ITEM_SET;
		item->text = parse_set(p);
		break;
	default: item->kind = ITEM_BYTE; break;
	}
	if (item->kind <= ITEM_SET && (consume(p, '?') || consume(p, '*') || consume(p, '+') || consume(p, '-')))
		item->repeat = p->rest.p[-1];
}

void pattern_init(struct pattern *p, lua_State *L, struct str subject, struct str text, bool may_anchor)
{
	p->L = L;
	p->subject = subject;
	p->rest = text;
	p->anchored = may_anchor && consume(p, '^');
	p->count = 0;
	p->capture_count = 0;
	p->items =
	    text.len <= PATTERN_INLINE_ITEMS ? p->inline_items : lua_newuserdatauv(L, text.len * sizeof(*p->items), 0);
}

/* ---- single bytes ---- */

static int is_nul(int c)
{
	return c == 0;
}

static bool in_class(uint8_t name, uint8_t c)
{
	static int (*const tests[UINT8_MAX + 1])(int) = {
		['a'] = isalpha, ['c'] = iscntrl, ['d'] = isdigit, ['g'] = isgraph,  ['l'] = islower, ['p'] = ispunct,
		['s'] = isspace, ['u'] = isupper, ['w'] = isalnum, ['x'] = isxdigit, ['z'] = is_nul,
	};
	const int lower = name | 0x20;
	return tests[lower] ? (tests[lower](c) != 0) == (name == lower) : name == c;
}

static LUA_JUMPS bool in_set(const struct pattern *p, struct str set, uint8_t c)
{
	const uint8_t *s = (const uint8_t *)set.p;
	const bool negated = s[0] == '^';
	bool found = false;
	if (set.len >= 8)
		sandbox_charge(p->L, set.len / 8);
	for (size_t i = negated; i < set.len && !found;) {
		if (s[i] == '%') {
			found = in_class(s[i + 1], c); /* at worst the closing bracket */
			i += 2;
		} else if (i + 2 < set.len && s[i + 1] == '-') {
			found = c >= s[i] && c <= s[i + 2];
			i += 3;
		} else {
			found = c == s[i++];
		}
	}
	return found != negated;
}

/* Returns 0 outside the subject. */
static uint8_t byte_at(const struct pattern *p, size_t offset)
{
	return offset < p->subject.len ? (uint8_t)p->subject.p[offset] : 0;
}

/* Extends the item by the next byte of the subject, if that matches. */
static LUA_JUMPS bool extend(const struct pattern *p, struct pattern_item *item)
{
	const uint8_t c = byte_at(p, item->to), operand = (uint8_t)item->text.p[0];
	if (item->to == p->subject.len || (item->kind == ITEM_BYTE && c != operand) ||
	    (item->kind == ITEM_CLASS && !in_class(operand, c)) ||
	    (item->kind == ITEM_SET && !in_set(p, item->text, c)))
		return false;
	item->to++;
	return true;
}

/* ---- matching ---- */

static LUA_JUMPS bool match_balanced(const struct pattern *p, struct pattern_item *item)
{
	size_t depth = 0;
	do {
		if (item->to == p->subject.len)
			return false;
		sandbox_charge(p->L, 1);
		const char c = p->subject.p[item->to++];
		if (depth > 0 && c == item->text.p[1])
			depth--;
		else if (c == item->text.p[0])
			depth++;
		else if (depth == 0)
			return false;
	} while (depth > 0);
	return true;
}

static LUA_JUMPS bool match_backref(const struct pattern *p, struct pattern_item *item)
{
	const struct pattern_capture *c = &p->captures[item->text.p[0] - '1'];
	const size_t len = c->close->from - c->open->from;
	if (c->open == c->close || len > p->subject.len - item->from)
		return false;
	sandbox_charge_bytes(p->L, len);
	item->to += len;
	return memcmp(p->subject.p + c->open->from, p->subject.p + item->from, len) == 0;
}

/* Matches the item at `offset` with its preferred length. */
static LUA_JUMPS bool match_item(const struct pattern *p, struct pattern_item *item, size_t offset)
{
	item->from = item->to = offset;
	switch (item->kind) {
	case ITEM_MARK: return true;
	case ITEM_END: return offset == p->subject.len;
	case ITEM_BALANCED: return match_balanced(p, item);
	case ITEM_BACKREF: return match_backref(p, item);
	case ITEM_FRONTIER:
		return in_set(p, item->text, byte_at(p, offset)) && !in_set(p, item->text, byte_at(p, offset - 1));
	default: break;
	}
	if (item->repeat == '-')
		return true;
	if (item->repeat == 0 || item->repeat == '?')
		return extend(p, item) || item->repeat == '?';
	while (extend(p, item))
		sandbox_charge(p->L, 1);
	return item->to > offset || item->repeat == '*';
}

/* Gives the item its next possible length, if it has one. */
static LUA_JUMPS bool retry_item(const struct pattern *p, struct pattern_item *item)
{
	if (item->repeat == '-')
		return extend(p, item);
	if (item->repeat == 0 || item->to == item->from + (item->repeat == '+'))
		return false;
	item->to--;
	return true;
}

static LUA_JUMPS bool match_at(struct pattern *p, size_t offset)
{
	p->from = p->to = offset;
	for (size_t i = 0; i < p->count || p->rest.len > 0; p->to = p->items[i++].to) {
		sandbox_charge(p->L, 1);
		if (i == p->count)
			parse_item(p);
		if (match_item(p, &p->items[i], p->to))
			continue;
		do {
			if (i == 0)
				return false;
		} while (!retry_item(p, &p->items[--i]));
	}
	return true;
}

bool pattern_search(struct pattern *p, size_t from, size_t previous_end)
{
	sandbox_charge(p->L, 1);
	for (; from <= p->subject.len; from++) {
		if (match_at(p, from) && p->to != previous_end)
			return true;
		if (p->anchored)
			break;
	}
	return false;
}

/* ---- captures ---- */

void pattern_push_capture(const struct pattern *p, int index)
{
	const struct pattern_capture *c = &p->captures[index];
	if (index == 0 && p->capture_count == 0)
		lua_pushlstring(p->L, p->subject.p + p->from, p->to - p->from);
	else if (index >= p->capture_count)
		luaL_error(p->L, "invalid capture index %%%d", index + 1);
	else if (!c->close)
		luaL_error(p->L, "unfinished capture");
	else if (c->open == c->close)
		lua_pushinteger(p->L, (lua_Integer)c->open->from + 1);
	else
		lua_pushlstring(p->L, p->subject.p + c->open->from, c->close->from - c->open->from);
}

int pattern_push_captures(const struct pattern *p)
{
	const int count = p->capture_count > 0 ? p->capture_count : 1;
	luaL_checkstack(p->L, count, NULL);
	for (int i = 0; i < count; i++)
		pattern_push_capture(p, i);
	return count;
}
