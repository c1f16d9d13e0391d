/* Choose a policy's engine from the module names in its source.
 *
 * A policy needs the library of 0.3.0 if it names an internal module of that library, or if it brings an edited copy
 * of one. Comments do not count, and neither does a module of the policy's own that merely has such a name. */
#include <string.h>

#include "control/policy/policy_internal.h"
#include "control/sandbox/source.h"

static const char *const names[] = {
	[POLICY_ENGINE_UNDECIDED] = "undecided",
	[POLICY_ENGINE_CURRENT] = "current",
	[POLICY_ENGINE_V0_3] = "0.3.0",
	[POLICY_ENGINE_UNRECORDED] = "unrecorded",
};

const char *policy_engine_name(enum policy_engine engine)
{
	return names[engine];
}

enum policy_engine policy_engine_find(struct str name)
{
	for (enum policy_engine engine = 0; engine < POLICY_ENGINE_UNRECORDED; engine++) {
		if (str_is(name, names[engine]))
			return engine;
	}
	return POLICY_ENGINE_UNRECORDED;
}

/* Walks over the string literals of a policy, and then over those of its modules. */
struct literals {
	struct str rest;
	const struct str_map *lib;
	size_t next_module;
	struct str text;
	bool is_required;
};

static bool next_literal(struct literals *it)
{
	while (!source_next_string(&it->rest, &it->text, &it->is_required)) {
		if (!it->lib || it->next_module == it->lib->count)
			return false;
		it->rest = it->lib->items[it->next_module++].value;
	}
	return true;
}

bool policy_names_module(const struct policy_text *text, const char *prefix)
{
	for (struct literals it = { .rest = text->text, .lib = text->lib }; next_literal(&it);) {
		if (str_starts(it.text, str_of(prefix)))
			return true;
	}
	return false;
}

bool policy_may_load_lib(const struct policy_text *text)
{
	if (!text->lib || text->lib->count == 0)
		return false;
	for (size_t i = 0; i < text->lib->count; i++) {
		if (policy_shipped_module(text->lib->items[i].key).p)
			return true;
	}
	return policy_names_module(&(struct policy_text){ .text = text->text }, "lib.");
}

bool policy_shares_params(const struct policy_text *text)
{
	if (text->engine == POLICY_ENGINE_UNRECORDED)
		return policy_legacy_shares_params(text);
	for (struct literals it = { .rest = text->text, .lib = text->lib }; next_literal(&it);) {
		if (it.is_required && str_is(it.text, "engine"))
			return true;
	}
	return false;
}

static bool has_module(const struct str_map *lib, struct str name)
{
	for (size_t i = 0; lib && i < lib->count; i++) {
		if (str_eq(lib->items[i].key, name))
			return true;
	}
	return false;
}

static bool names_internal_module(const struct policy_text *text)
{
	const struct str prefix = STR_LIT("lib.");
	for (struct literals it = { .rest = text->text, .lib = text->lib }; next_literal(&it);) {
		if (!str_starts(it.text, prefix))
			continue;
		const struct str name = { it.text.p + prefix.len, it.text.len - prefix.len };
		if (policy_is_v0_3_internal(name) && !has_module(text->lib, name))
			return true;
	}
	return false;
}

/* A copy of a module of 0.3.0 has that module's name, and declares one of its public functions in the same words. */
static bool is_v0_3_copy(const struct str_pair *module)
{
	const struct str original = policy_v0_3_module(module->key);
	for (size_t start = 0; start < original.len && module->value.len > 0;) {
		const char *end = memchr(original.p + start, '\n', original.len - start);
		const struct str line = { original.p + start,
			                  (end ? (size_t)(end - original.p) : original.len) - start };
		const bool is_public =
		    str_starts(line, STR_LIT("function ")) || str_starts(line, STR_LIT("return function"));
		if (is_public && memmem(module->value.p, module->value.len, line.p, line.len))
			return true;
		start += line.len + 1;
	}
	return false;
}

enum policy_engine policy_engine_of(const struct policy_text *text)
{
	if (text->engine == POLICY_ENGINE_UNRECORDED)
		return policy_legacy_needs_v0_3(text) ? POLICY_ENGINE_V0_3 : POLICY_ENGINE_CURRENT;
	if (text->engine != POLICY_ENGINE_UNDECIDED)
		return text->engine;
	for (size_t i = 0; text->lib && i < text->lib->count; i++) {
		if (is_v0_3_copy(&text->lib->items[i]))
			return POLICY_ENGINE_V0_3;
	}
	return names_internal_module(text) ? POLICY_ENGINE_V0_3 : POLICY_ENGINE_CURRENT;
}
