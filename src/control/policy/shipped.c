/* Find the built-in policies and modules.
 *
 *   shipped.KIND       policies/KIND.lua
 *   engine, engine.X   policies/engine/init.lua, policies/engine/X.lua
 *   defaults.KIND      policies/KIND.lua again, as an instance that no policy has changed
 *   rules.X            policies/rules/X.lua
 *   lib.schema_X       policies/schema/X.lua
 *   lib.X, compat.X    policies/compat/X.lua
 *
 * A module that was pushed with the policy comes before a built-in `lib.X`. Up to 0.3.0, that let a policy replace or
 * call any module of the balancer. Such a policy gets all of that release's library, from policies/compat/v0_3. */
#include <stdio.h>
#include <string.h>

#include "base/embed.h"
#include "control/policy/policy_internal.h"
#include "fsm/formats.h"

#define NAME_MAX_BYTES 64

static struct str find_file(const char *folder, struct str name)
{
	char path[2 * NAME_MAX_BYTES];
	const bool is_valid = rule_policy_module(name);
	snprintf(path, sizeof(path), "policies/%s%.*s.lua", folder, is_valid ? (int)name.len : 0, name.p);
	const struct embedded_file *file = is_valid ? embedded_find(embedded_files, embedded_file_count, path) : NULL;
	return file ? (struct str){ file->data, file->len } : (struct str){ 0 };
}

static bool strip(struct str *name, const char *prefix)
{
	const size_t len = strlen(prefix);
	if (!str_starts(*name, str_of(prefix)))
		return false;
	*name = (struct str){ name->p + len, name->len - len };
	return true;
}

struct str policy_shipped(enum policy_kind k)
{
	return find_file("", str_of(policy_kind_name(k)));
}

struct str policy_shipped_for(enum policy_kind k, uint32_t format)
{
	const struct str name = str_of(policy_kind_name(k));
	struct str text = { 0 };
	if (format < FSM_FORMAT_5)
		text = find_file("compat/v0_4/", name);
	if (!text.p && format < FSM_FORMAT_6)
		text = find_file("compat/v0_5/", name);
	return text.p ? text : policy_shipped(k);
}

/* The policies of 0.3.0 share that folder with its modules. */
struct str policy_v0_3_module(struct str name)
{
	enum policy_kind unused;
	if (policy_kind_find(name, &unused))
		return (struct str){ 0 };
	return find_file("compat/v0_3/", name);
}

bool policy_is_v0_3_internal(struct str name)
{
	return policy_v0_3_module(name).p && !find_file("compat/", name).p;
}

struct str policy_shipped_module(struct str name)
{
	return strip(&name, "schema_") ? find_file("schema/", name) : policy_v0_3_module(name);
}

static struct str find_source(const struct str_map *lib, struct str name, bool is_v0_3)
{
	struct str source = { 0 };
	if (str_is(name, "engine"))
		return find_file("engine/", STR_LIT("init"));
	if (strip(&name, "engine."))
		return find_file("engine/", name);
	if (strip(&name, "rules."))
		return find_file("rules/", name);
	if (strip(&name, "defaults."))
		return find_file("", name);
	if (strip(&name, "compat."))
		return find_file("compat/", name);
	if (strip(&name, "shipped.")) {
		enum policy_kind unused;
		if (is_v0_3 && policy_kind_find(name, &unused))
			source = find_file("compat/v0_3/", name);
		return source.p ? source : find_file("", name);
	}
	if (!strip(&name, "lib."))
		return source;
	for (size_t i = 0; lib && i < lib->count; i++) {
		if (str_eq(lib->items[i].key, name))
			return lib->items[i].value;
	}
	if (!is_v0_3)
		source = find_file("compat/", name);
	return source.p ? source : policy_shipped_module(name);
}

static bool find_module(void *lib, struct str name, struct str *source)
{
	*source = find_source(lib, name, false);
	return source->p != NULL;
}

static bool find_v0_3(void *lib, struct str name, struct str *source)
{
	*source = find_source(lib, name, true);
	return source->p != NULL;
}

bool policy_mentions(const struct policy_text *text, const char *word)
{
	bool found = str_contains(text->text, word);
	for (size_t i = 0; text->lib && i < text->lib->count; i++)
		found = found || str_contains(text->lib->items[i].value, word);
	return found;
}

struct sandbox_modules policy_modules_of(const struct policy_text *text)
{
	return (struct sandbox_modules){ policy_engine_of(text) == POLICY_ENGINE_V0_3 ? find_v0_3 : find_module,
		                         (void *)(uintptr_t)text->lib };
}
