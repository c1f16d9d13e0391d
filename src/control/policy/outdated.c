/* Recognise a policy that meant something else in an earlier release, so that it is refused instead of misread.
 *
 * This reads the source, because a server must know before the policy is called, and a trial misses most branches. It
 * only ever refuses. In doubt it does, since the author can settle the doubt with a small edit. */
#include <string.h>

#include "base/mem.h"
#include "control/policy/policy_internal.h"
#include "sandbox/source.h"

#define LOOK_MAX 256    /* tokens of one call or list that are read */
#define MESSAGE_MAX 280 /* bytes, after which no further place is named */
#define LINES_SHOWN 5

/* The modules of 0.3.0. A pushed module of such a name replaced the built-in one. If it declares the same function, it
 * is an edited copy, and otherwise an unrelated module. */
static const struct {
	const char *name, *declaration;
} old_modules[] = {
	{ "balance", "function balance.plan(cluster, options)" },
	{ "balance_apart", "return function(groups)" },
	{ "balance_cordon", "function cordon.relieve(plan)" },
	{ "balance_disks", "function disks.read(plan)" },
	{ "balance_enforce", "function enforce.moves(plan)" },
	{ "balance_exchange", "function exchange.objection(" },
	{ "balance_fleet", "function fleet.options(cluster, caller" },
	{ "balance_flight", "function flight.displace(" },
	{ "balance_goals", "function constraints.forbids(" },
	{ "balance_leaders", "function leaders.balanced(plan)" },
	{ "balance_load", "function load.strictness(" },
	{ "balance_metrics", "function metrics.check_name(" },
	{ "balance_model", "function model.charge(plan, work)" },
	{ "balance_planner", "function planner.check_options(" },
	{ "balance_repair", "function repair.restore(plan)" },
	{ "balance_rules", "function rules.new_plan(" },
	{ "balance_search", "function search.topic_gap(" },
	{ "balance_successor", "function successor.compare(plan, hook" },
	{ "copies", "function copies.begin(cluster, plan, members)" },
	{ "spread", "function spread.place(cluster, topic, partitions, options)" },
	{ "spread_goals", "return function(plan, topic, partitions, eligible)" },
	{ "spread_quota", "return function(members, fit, partitions, copies)" },
	{ "spread_turns", "return function(plan, topic, partitions, eligible, weighted)" },
};

/* What a hook could read in `plan`, besides the documented fields. */
static const char *const hook_fields[] = { "goals", "intents", "moving", "new_topic",
	                                   "role",  "seed",    "slots",  "weighted" };
#define HOOKS "accepts aborts applies cost forbids leader_cost may_start only_transfers prepare suspects urgency"
/* What the result of begin_placement or begin_rebalance has. It used to be the engine's own plan, shared with the
 * hooks. */
#define STEP_FIELDS "assign cluster finish goals improve list_candidates move_forbidden now repair_and_drain"

struct file {
	const char *name;
	struct str source;
	struct source_token *tokens;
	long count;
	bool is_marked;
	bool is_reached;     /* The policy may require it. */
	bool renames_string; /* It uses the table `string` as a value. */
	bool sets_options;
	struct str liveness, steps; /* the variables that hold the built-in liveness policy, and a plan's steps */
	struct str plan;            /* what its last hook calls the first parameter */
};

struct scan {
	struct arena *arena;
	const struct str_map *lib;
	struct file *files; /* the policy, and then `lib` in its order */
	size_t count;
	bool has_hooks, reads_op, wraps_failover;
	bool wraps_engine; /* It extends a built-in policy that ran on the library of 0.3.0. */
	bool sets_hook_field[ARRAY_LEN(hook_fields)];
};

/* ---- tokens ---- */

static struct source_token token_at(const struct file *f, long i)
{
	return i >= 0 && i < f->count ? f->tokens[i] : (struct source_token){ .kind = SOURCE_END };
}

/* Is the token one of these names or symbols, which are separated by spaces? */
static bool is_code(const struct file *f, long i, const char *words)
{
	return token_at(f, i).kind == SOURCE_CODE && str_in_words(f->tokens[i].text, words);
}

static bool is_string(const struct file *f, long i, const char *words)
{
	return token_at(f, i).kind == SOURCE_STRING && str_in_words(f->tokens[i].text, words);
}

static bool is_variable(const struct file *f, long i, struct str name)
{
	return token_at(f, i).kind == SOURCE_CODE && str_eq(f->tokens[i].text, name) && !is_code(f, i - 1, ". :");
}

/* Returns the position of `a` in `a.b:c`, given that of `c`. */
static long find_root(const struct file *f, long i)
{
	for (int steps = 0; steps < LOOK_MAX && is_code(f, i - 1, ". :"); steps++)
		i -= 2;
	return i;
}

static bool is_defined(const struct file *f, long i)
{
	return is_code(f, i + 1, "=") || is_code(f, find_root(f, i) - 1, "function");
}

/* Returns the variable that the short expression around this token is assigned to, or an empty name. */
static struct str find_assigned(const struct file *f, long i)
{
	for (long at = i - 1; at > 0 && at >= i - 8 && !is_code(f, at, "return {"); at--) {
		if (is_code(f, at, "="))
			return f->tokens[at - 1].text;
	}
	return STR_LIT("");
}

struct items {
	long starts[LOOK_MAX];
	size_t count;
	long end; /* the closing bracket */
};

/* Lists the arguments or entries in the brackets that open at `i`. In `f "x"` and `f{}`, see `i` itself instead. */
static void read_items(const struct file *f, long i, struct items *out)
{
	int depth = 0;
	out->count = 0;
	for (out->end = i; out->end < i + LOOK_MAX; out->end++) {
		depth += is_code(f, out->end, "( [ {") - is_code(f, out->end, ") ] }");
		if (depth <= 0)
			return;
		if ((out->end == i || (depth == 1 && is_code(f, out->end, ","))) && !is_code(f, out->end + 1, ") }"))
			out->starts[out->count++] = out->end + 1;
	}
}

/* ---- what has changed ---- */

/* May the token be that function of the string library, and not a field or function of the policy's own? */
static bool is_string_function(const struct file *f, long i, const char *name)
{
	if (is_string(f, i, name))
		return is_code(f, i - 1, "[") && (is_code(f, i - 2, "string") || is_code(f, i + 2, "("));
	if (!is_code(f, i, name) || !is_code(f, i - 1, ". :") || is_defined(f, i))
		return false;
	if (is_code(f, i - 1, ":") || is_code(f, i - 2, "string") || f->renames_string)
		return true;
	const bool is_of_empty_string = token_at(f, i - 3).kind == SOURCE_STRING && f->tokens[i - 3].text.len == 0;
	const bool gets_its_object =
	    is_code(f, i + 1, "( ,") && is_variable(f, i + 2, token_at(f, find_root(f, i)).text);
	return is_of_empty_string || gets_its_object;
}

static bool is_glob_match(const struct scan *s, const struct file *f, long i)
{
	(void)s;
	return !f->is_marked && is_string_function(f, i, "match");
}

static bool is_plain_text(const struct file *f, long i)
{
	const struct source_token t = token_at(f, i);
	for (size_t at = 0; at < t.text.len; at++) {
		if (strchr("$%(*+-.?[^\\", t.text.p[at]))
			return false;
	}
	return t.kind == SOURCE_STRING && !is_code(f, i + 1, "..");
}

/* The cluster view has a method `find` too, which takes a table. */
static bool is_text_find(const struct scan *s, const struct file *f, long i)
{
	struct items arguments;
	(void)s;
	if (f->is_marked || !is_string_function(f, i, "find"))
		return false;
	if (!is_code(f, i + 1, "("))
		return !is_code(f, i + 1, "{") && !is_plain_text(f, i + 1);
	read_items(f, i + 1, &arguments);
	const size_t first = is_code(f, i - 1, ":") ? 0 : 1;
	if (arguments.count <= first)
		return true;
	const long text = arguments.starts[first];
	const bool is_query =
	    is_code(f, text, "{") || (is_code(f, i - 2, "cluster") && f->tokens[text].kind == SOURCE_CODE);
	const bool says_plain = arguments.count > first + 2 && is_code(f, arguments.starts[first + 2], "true");
	return !is_query && !says_plain && !is_plain_text(f, text);
}

static bool is_tostring_of_table(const struct scan *s, const struct file *f, long i)
{
	struct items arguments;
	(void)s;
	if (f->is_marked || !is_code(f, i, "tostring"))
		return false;
	read_items(f, i + 1, &arguments);
	return is_code(f, arguments.end + 1, "== ~=") && is_string(f, arguments.end + 2, "table function");
}

/* Is this `op` in a call that makes another string of it? A comparison with a literal is judged by that literal. */
static bool is_cut_op(const struct file *f, long i)
{
	static const char cuts[] = "sub gsub gmatch upper";
	struct items arguments;
	if (!is_code(f, i, "op"))
		return false;
	const long name = is_code(f, i + 1, ":") ? i + 2 : find_root(f, i) - 2;
	if (!is_code(f, name, cuts))
		return false;
	read_items(f, name + 1, &arguments);
	return is_code(f, name, "upper") || !is_code(f, arguments.end + 1, "== ~=") ||
	       token_at(f, arguments.end + 2).kind != SOURCE_STRING;
}

/* An unmarked admission policy saw "replicas.set" as "topic.alter", and was not asked about "member.maintenance". A
 * part of the name may be compared too, as in the pattern "^topic%.", or cut out and looked up. */
static bool is_changed_op(const struct scan *s, const struct file *f, long i)
{
	char letters[sizeof("member.maintenance")] = "";
	size_t len = 0;
	if (s->files[0].is_marked || !s->reads_op)
		return false;
	if (f->tokens[i].kind != SOURCE_STRING)
		return is_cut_op(f, i);
	if (str_contains(f->tokens[i].text, "topic.alter"))
		return true;
	for (size_t at = 0; at < f->tokens[i].text.len; at++) {
		const char c = f->tokens[i].text.p[at];
		if (strchr("^$%*", c))
			continue;
		if (len == sizeof(letters) - 1)
			return false;
		letters[len++] = c;
	}
	return (len >= strlen("topic") && strstr("topic.alter", letters)) ||
	       str_in_words(str_of(letters), "replicas.set member.maintenance");
}

static int find_old_module(struct str name)
{
	for (size_t i = 0; i < ARRAY_LEN(old_modules); i++) {
		if (str_is(name, old_modules[i].name))
			return (int)i;
	}
	return -1;
}

/* Returns NAME of a string "lib.NAME". Its `p` is NULL for any other token. */
static struct str read_module_name(struct source_token t)
{
	const struct str prefix = STR_LIT("lib.");
	if (t.kind != SOURCE_STRING || !str_starts(t.text, prefix))
		return (struct str){ 0 };
	return (struct str){ t.text.p + prefix.len, t.text.len - prefix.len };
}

static bool is_old_module(const struct scan *s, const struct file *f, long i)
{
	const struct str name = read_module_name(f->tokens[i]);
	return name.p && find_old_module(name) >= 0 && !policy_find_module(s->lib, name).p;
}

/* The engine's modules are private, and move between releases. A trial misses a `require` that it does not reach. */
static bool is_moved_engine_module(const struct scan *s, const struct file *f, long i)
{
	const struct source_token t = f->tokens[i];
	const struct sandbox_modules modules = policy_modules_of(&(struct policy_text){ .lib = s->lib });
	struct str source;
	return t.kind == SOURCE_STRING && str_starts(t.text, STR_LIT("engine.")) &&
	       (is_code(f, i - 1, "require") || is_code(f, i - 2, "require")) &&
	       !modules.find(modules.arg, t.text, &source);
}

static bool is_review_or_judge(const struct scan *s, const struct file *f, long i)
{
	(void)s;
	return is_code(f, i, "review judge") && is_code(f, i - 1, ".") &&
	       (is_variable(f, i - 2, f->liveness) || is_string(f, i - 3, "shipped.liveness") ||
	        is_string(f, i - 2, "shipped.liveness"));
}

/* A wrapper may pass on a parameter `options`, which is always nil. */
static bool is_elect_with_options(const struct scan *s, const struct file *f, long i)
{
	struct items arguments;
	if (!s->wraps_failover || !is_code(f, i, "elect") || !is_code(f, i + 1, "(") || is_defined(f, i))
		return false;
	read_items(f, i + 1, &arguments);
	if (arguments.count < 3 || is_code(f, arguments.starts[2], "nil ..."))
		return false;
	return f->sets_options || !is_code(f, arguments.starts[2], "options") ||
	       arguments.end != arguments.starts[2] + 1;
}

/* The parameter `goals` is a list of names that begins with "constraints". It could hold goals too. */
static bool is_goal_in_params(const struct scan *s, const struct file *f, long i)
{
	struct items entries;
	if (!s->has_hooks)
		return false;
	if (is_code(f, i, "goals") && is_code(f, i - 2, "params"))
		return is_code(f, i - 1, ".") && is_code(f, i + 1, ", [");
	if (!is_string(f, i, "constraints") || !is_code(f, i - 1, "{"))
		return false;
	read_items(f, i - 1, &entries);
	for (size_t at = 0; at < entries.count; at++) {
		if (token_at(f, entries.starts[at]).kind != SOURCE_STRING)
			return true;
	}
	return false;
}

/* Is the token between the first and the last step of a plan? Elsewhere the variable's name may be that of a hook's. */
static bool is_among_steps(const struct file *f, long i)
{
	for (long at = i; at > 0 && at > i - LOOK_MAX * 4 && !is_code(f, at, "assign finish"); at--) {
		if (is_code(f, at, "begin_placement begin_rebalance"))
			return true;
	}
	return false;
}

static bool is_private_step_field(const struct scan *s, const struct file *f, long i)
{
	(void)s;
	return is_code(f, i - 1, ". :") && is_variable(f, i - 2, f->steps) && !is_code(f, i, STEP_FIELDS) &&
	       is_among_steps(f, i);
}

static bool is_field_in_hook(const struct scan *s, const struct file *f, long i)
{
	return s->has_hooks && is_code(f, i - 1, ".") &&
	       (is_variable(f, i - 2, STR_LIT("plan")) || is_variable(f, i - 2, f->plan)) && !is_among_steps(f, i);
}

/* Hooks may keep their own values in `plan`, under any name that is not documented. */
static bool is_private_hook_field(const struct scan *s, const struct file *f, long i)
{
	for (size_t at = 0; at < ARRAY_LEN(hook_fields); at++) {
		if (is_code(f, i, hook_fields[at]))
			return !s->sets_hook_field[at] && is_field_in_hook(s, f, i);
	}
	return false;
}

static bool is_note_under_taken_name(const struct scan *s, const struct file *f, long i)
{
	return is_code(f, i, "params recent") && is_code(f, i + 1, "=") && is_field_in_hook(s, f, i);
}

static const struct change {
	bool (*is_at)(const struct scan *s, const struct file *f, long i);
	bool needs_marker; /* The first line says that the file is meant as standard Lua. */
	const char *conversion;
} changes[] = {
	{ is_glob_match, true, "match takes a Lua pattern, no longer a glob; for a glob, write veena.glob(s, glob)" },
	{ is_text_find, true, "find takes a Lua pattern, no longer plain text; for text, write s:find(text, 1, true)" },
	{ is_tostring_of_table, true, "tostring no longer returns the name of a type; use type" },
	{ is_changed_op, true,
	  "the op topic.alter no longer stands for replicas.set, and member.maintenance is new; handle both" },
	{ is_old_module, false,
	  "the library of 0.3.0 is gone; call require \"engine\", and move your goals to the layout" },
	{ is_moved_engine_module, false,
	  "the engine has no such module; call only the functions of require \"engine\"" },
	{ is_review_or_judge, false, VIEW_LIVENESS_CONVERSION },
	{ is_elect_with_options, false, "the built-in elect takes no options; move your goals to the layout" },
	{ is_goal_in_params, false, "the parameter goals takes only names; move your own goals to the layout" },
	{ is_private_step_field, false,
	  "the plan has only its steps, goals, cluster and now; read the cluster view, and pace the moves with a "
	  "rule" },
	{ is_private_hook_field, false, "this field of the plan is gone; use the documented ones" },
	{ is_note_under_taken_name, false,
	  "this field of the plan belongs to veena; keep your value under another name" },
};

/* ---- the files ---- */

static void note_token(struct scan *s, struct file *f, long i)
{
	const bool is_set = is_code(f, i + 1, "=") && !is_code(f, i - 1, "local");
	if (is_code(f, i, HOOKS) && !is_code(f, i - 1, "local function") && is_defined(f, i)) {
		const long parameters = is_code(f, i + 2, "function") ? i + 3 : i + 1;
		s->has_hooks = true;
		if (is_code(f, parameters, "(") && !is_code(f, parameters + 1, "_ )"))
			f->plan = token_at(f, parameters + 1).text;
	}
	s->reads_op |= is_code(f, i, "op") || is_string(f, i, "op");
	s->wraps_failover |= is_string(f, i, "shipped.failover");
	s->wraps_engine |= is_string(f, i, "shipped.placement shipped.rebalance shipped.failover");
	for (size_t at = 0; is_set && at < ARRAY_LEN(hook_fields); at++)
		s->sets_hook_field[at] |= is_code(f, i, hook_fields[at]);
	f->renames_string |= is_variable(f, i, STR_LIT("string")) && !is_code(f, i + 1, ". =");
	f->sets_options |= is_code(f, i, "options") && is_code(f, i + 1, "=");
	if (is_string(f, i, "shipped.liveness"))
		f->liveness = find_assigned(f, i);
	if (is_code(f, i, "begin_placement begin_rebalance"))
		f->steps = find_assigned(f, i);
}

/* Does the token name that module? The name may be computed, as in `"lib." .. name`. The built-in schema checker loads
 * the modules that replace its own. */
static bool may_require(const struct file *f, long i, struct str module)
{
	const struct str name = read_module_name(f->tokens[i]);
	if (str_starts(module, STR_LIT("schema_")) && policy_shipped_module(module).p)
		return is_string(f, i, "shipped.schema") || str_starts(name, STR_LIT("schema_"));
	return name.p && (str_eq(name, module) || (is_code(f, i + 1, "..") && str_starts(module, name)));
}

/* A version holds all modules of its folder, and those that only other policies use must not count against it. */
static void read_file(struct scan *s, struct file *f)
{
	f->is_reached = true;
	f->is_marked = source_read_marker(f->source) == SOURCE_MARKED;
	f->tokens = source_list_tokens(f->source, s->arena, &f->count);
	for (long i = 0; i < f->count; i++) {
		note_token(s, f, i);
		for (size_t m = 1; f->tokens[i].kind == SOURCE_STRING && m < s->count; m++) {
			if (!s->files[m].is_reached && may_require(f, i, s->lib->items[m - 1].key))
				read_file(s, &s->files[m]);
		}
	}
}

/* Appends "file:line: conversion" for the first place, and the lines of the others. Returns false if there is none. */
static bool report_change(const struct scan *s, const struct file *f, const struct change *c, struct buf *out)
{
	int found = 0, line = 0;
	for (long i = 0; i < f->count && found <= LINES_SHOWN; i++) {
		if (f->tokens[i].line == line || !c->is_at(s, f, i))
			continue;
		line = f->tokens[i].line;
		if (found == 0)
			buf_printf(out, "%s%s:%d: %s", out->len ? ". " : "", f->name, line, c->conversion);
		else if (found < LINES_SHOWN)
			buf_printf(out, "%s%d", found == 1 ? " (also on line " : ", ", line);
		else
			buf_puts(out, ", ...");
		found++;
	}
	if (found > 1)
		buf_putc(out, ')');
	return found > 0;
}

/* Up to 0.8.0, such a module made the built-in policies run on the library of 0.3.0. A push recorded that choice, from
 * 0.5.0 on. */
static void report_old_library(const struct scan *s, const struct policy_version *stored, struct buf *out)
{
	const bool is_unrecorded = stored && stored->engine.len == 0;
	for (size_t m = 1; m < s->count; m++) {
		const int old = find_old_module(s->lib->items[m - 1].key);
		if (old < 0 || !(is_unrecorded || str_contains(s->files[m].source, old_modules[old].declaration)))
			continue;
		buf_printf(out,
		           "%s:1: this module replaces a part of the library of 0.3.0, which is gone; remove it, and "
		           "move your goals to the layout",
		           s->files[m].name);
		return;
	}
	if (stored && str_is(stored->engine, "0.3.0"))
		buf_printf(out,
		           "%s:1: this version ran on the library of 0.3.0, which is gone; preview it with `veena "
		           "simulate`, and push it again with --force",
		           s->files[0].name);
}

const char *policy_explain_outdated(const struct policy_text *text, const struct policy_version *stored,
                                    struct arena *a)
{
	struct arena scratch = { 0 };
	struct scan s = { &scratch, text->lib, .count = 1 + (text->lib ? text->lib->count : 0) };
	struct buf out = { 0 };
	bool needs_marker = false;
	s.files = arena_zalloc(&scratch, s.count * sizeof(*s.files));
	s.files[0] = (struct file){ text->chunk, .source = text->text };
	for (size_t m = 1; m < s.count; m++) {
		const struct str_pair *module = &text->lib->items[m - 1];
		s.files[m] = (struct file){ arena_printf(&scratch, "lib." STR_FMT, STR_ARG(module->key)),
			                    .source = module->value };
	}
	read_file(&s, &s.files[0]);
	for (const struct file *f = s.files; f < s.files + s.count; f++) {
		for (const struct change *c = changes; c < changes + ARRAY_LEN(changes) && out.len < MESSAGE_MAX; c++)
			needs_marker |= report_change(&s, f, c, &out) && c->needs_marker;
	}
	if (out.len == 0 && s.wraps_engine)
		report_old_library(&s, stored, &out);
	if (needs_marker)
		buf_puts(&out, ". Then begin the policy and each module with the line '--!veena 2'");
	const char *message = out.len > 0 ? arena_strdup(a, buf_cstr(&out)) : NULL;
	buf_fini(&out);
	arena_fini(&scratch);
	return message;
}
