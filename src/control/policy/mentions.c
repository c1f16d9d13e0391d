/* Find the modules that a policy's source names, for the questions that must be answered without running it. */
#include "control/policy/policy_internal.h"
#include "sandbox/source.h"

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
	for (struct literals it = { .rest = text->text, .lib = text->lib }; next_literal(&it);) {
		if (it.is_required && str_is(it.text, "engine"))
			return true;
	}
	return false;
}

bool policy_mentions(const struct policy_text *text, const char *word)
{
	bool found = str_contains(text->text, word);
	for (size_t i = 0; text->lib && i < text->lib->count; i++)
		found = found || str_contains(text->lib->items[i].value, word);
	return found;
}
