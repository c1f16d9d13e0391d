/* The text search by which 0.4.0 chose an engine. It also matches comments. It still applies to versions that were
 * pushed before format 5, because an upgrade must not change what a stored policy does. */
#include <string.h>

#include "control/policy/policy_internal.h"

/* Looks for "lib.NAME" in quotes, where NAME is a module of 0.3.0 without an adapter. */
static bool names_internal_module(struct str source)
{
	const char *end = source.p + source.len;
	for (const char *at = source.p; at < end && (at = memmem(at, (size_t)(end - at), "lib.", 4)) != NULL; at += 4) {
		struct str name = { at + 4, 0 };
		while (name.p + name.len < end && rule_policy_module((struct str){ name.p + name.len, 1 }))
			name.len++;
		if (at > source.p && strchr("\"'[", at[-1]) && policy_is_v0_3_internal(name))
			return true;
	}
	return false;
}

static bool requires_engine(struct str source)
{
	const char *end = source.p + source.len;
	for (const char *at = source.p; at < end && (at = memmem(at, (size_t)(end - at), "require", 7)) != NULL;) {
		for (at += 7; at < end && memchr(" \t\r\n,(", *at, 6);)
			at++;
		const struct str rest = { at, (size_t)(end - at) };
		if (str_starts(rest, STR_LIT("\"engine\"")) || str_starts(rest, STR_LIT("'engine'")))
			return true;
	}
	return false;
}

bool policy_legacy_shares_params(const struct policy_text *text)
{
	bool shares = text->text.len > 0 && requires_engine(text->text);
	for (size_t i = 0; !shares && text->lib && i < text->lib->count; i++)
		shares = text->lib->items[i].value.len > 0 && requires_engine(text->lib->items[i].value);
	return shares;
}

bool policy_legacy_needs_v0_3(const struct policy_text *text)
{
	bool needs = text->text.len > 0 && names_internal_module(text->text);
	for (size_t i = 0; !needs && text->lib && i < text->lib->count; i++) {
		const struct str_pair *module = &text->lib->items[i];
		needs = policy_v0_3_module(module->key).p ||
		        (module->value.len > 0 && names_internal_module(module->value));
	}
	return needs;
}
