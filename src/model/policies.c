#include "model/policies.h"

#include <string.h>

#include "model/records.h"

#define OMIT FIELD_OMITEMPTY
#define OPTIONAL FIELD_OPTIONAL

const struct policy_kind_info policy_kinds[POLICY_KIND_COUNT] = {
#define POLICY_KIND_ROW(id, ...) { __VA_ARGS__ },
	POLICY_KIND_MAP(POLICY_KIND_ROW)
#undef POLICY_KIND_ROW
};

const char *policy_kind_name(enum policy_kind k)
{
	return policy_kinds[k].name;
}

const char *policy_field_type(const char *function)
{
	return str_is(str_of(function), policy_kinds[POLICY_LIVENESS].function) ? "list" : "function";
}

bool policy_kind_find(struct str name, enum policy_kind *out)
{
	for (int k = 0; k < POLICY_KIND_COUNT; k++) {
		if (str_is(name, policy_kinds[k].name)) {
			*out = (enum policy_kind)k;
			return true;
		}
	}
	return false;
}

bool policy_kind_of_actor(struct str actor, enum policy_kind *out)
{
	const struct str prefix = STR_LIT(POLICY_ACTOR_PREFIX);
	return str_starts(actor, prefix) &&
	       policy_kind_find((struct str){ actor.p + prefix.len, actor.len - prefix.len }, out);
}

bool rule_policy_module(struct str name)
{
	for (size_t i = 0; i < name.len; i++) {
		if (!strchr("abcdefghijklmnopqrstuvwxyz0123456789_", name.p[i]) || name.p[i] == '\0')
			return false;
	}
	return name.len > 0 && name.len <= 48;
}

static const struct field policy_version_fields[] = {
	FIELD(U64, policy_version, version, "version", 0),
	FIELD(STR, policy_version, source, "source", OPTIONAL),
	FIELD(STR_MAP, policy_version, lib, "lib", OMIT),
	FIELD(STR, policy_version, author, "author", 0),
	FIELD(STR, policy_version, note, "note", OMIT),
	FIELD(I64, policy_version, at_ms, "at_ms", 0),
	FIELD(U64, policy_version, copy_of, "copy_of", OMIT),
	FIELD(STR, policy_version, params, "params", OMIT),
	FIELD(STR_MAP, policy_version, settings, "settings", OMIT),
	FIELD(STR_MAP, policy_version, replaced_settings, "replaced_settings", OMIT),
	FIELD(STR, policy_version, engine, "engine", OMIT),
	FIELD(STR, policy_version, repair_params, "repair_params", OMIT),
	FIELD(STR_LIST, policy_version, unchanged_kinds, "unchanged_kinds", OMIT),
};
const struct record_type policy_version_type = RECORD_TYPE("policy version", policy_version, policy_version_fields);

static const struct field control_pause_fields[] = {
	FIELD(STR, control_pause, kind, "kind", 0),
	FIELD(STR, control_pause, reason, "reason", OMIT),
	FIELD(STR, control_pause, author, "author", 0),
	FIELD(I64, control_pause, at_ms, "at_ms", 0),
	FIELD(I64, control_pause, until_ms, "until_ms", OMIT),
};
const struct record_type control_pause_type = RECORD_TYPE("pause", control_pause, control_pause_fields);

static const struct field policy_put_fields[] = {
	FIELD(STR, policy_put, source, "source", FIELD_REQUIRED),
	FIELD(STR_MAP, policy_put, lib, "lib", OPTIONAL),
	FIELD(JSON, policy_put, params, "params", OPTIONAL),
	FIELD(STR, policy_put, note, "note", OPTIONAL),
	FIELD(OPT_U64, policy_put, expected_version, "expected_version", 0),
};
const struct record_type policy_put_type = RECORD_TYPE("policy", policy_put, policy_put_fields);

static const struct field policies_put_fields[] = {
	FIELD(STR_MAP, policies_put, kinds, "kinds", FIELD_REQUIRED),
	FIELD(STR_MAP, policies_put, lib, "lib", OPTIONAL),
	FIELD(STR_LIST, policies_put, unchanged_kinds, "unchanged_kinds", OPTIONAL),
	FIELD(STR, policies_put, note, "note", OPTIONAL),
	FIELD(OPT_U64, policies_put, expected_version, "expected_version", 0),
};
const struct record_type policies_put_type = RECORD_TYPE("policies", policies_put, policies_put_fields);

static const struct field policy_rollback_fields[] = {
	FIELD(OPT_U64, policy_rollback, version, "version", FIELD_REQUIRED),
	FIELD(STR, policy_rollback, note, "note", OPTIONAL),
};
const struct record_type policy_rollback_type = RECORD_TYPE("rollback", policy_rollback, policy_rollback_fields);

static const struct field control_pause_body_fields[] = {
	FIELD(STR, control_pause_body, reason, "reason", FIELD_REQUIRED),
	FIELD(OPT_I64, control_pause_body, for_s, "for_s", 0),
	FIELD(OPT_BOOL, control_pause_body, abort_moves, "abort_moves", 0),
};
const struct record_type control_pause_body_type = RECORD_TYPE("pause", control_pause_body, control_pause_body_fields);
