/* Print the compiled operation, field, setting and error tables as JSON, for generate.lua. */
#include <stdio.h>

#include "fsm/settings.h"
#include "http/routes.h"
#include "model/policies.h"
#include "model/rules.h"
#include "model/topic_options.h"
#include "service/errors.h"
#include "service/status/reasons.h"

static struct buf out;
static struct json_writer w = { .out = &out };

static void text(const char *key, const char *value)
{
	if (value)
		json_field_cstr(&w, key, value);
}

static void object(const char *key)
{
	json_key(&w, key);
	json_begin_object(&w);
}

static void array(const char *key)
{
	json_key(&w, key);
	json_begin_array(&w);
}

/* In the notation of schemas.lua. "%s" stands for the sub-record. */
static const char *type_of(enum field_kind kind)
{
	switch (kind) {
	case FIELD_STR:
	case FIELD_BYTES: return "string";
	case FIELD_JSON: return "any";
	case FIELD_BOOL:
	case FIELD_OPT_BOOL: return "bool";
	case FIELD_I64:
	case FIELD_OPT_I64: return "int";
	case FIELD_U32:
	case FIELD_U64:
	case FIELD_OPT_U64: return "uint";
	case FIELD_STR_LIST: return "string[]";
	case FIELD_I64_LIST: return "int[]";
	case FIELD_STR_MAP: return "string{}";
	case FIELD_OFFSETS_MAP: return "int[]{}";
	case FIELD_RECORD:
	case FIELD_RECORD_PTR: return "%s";
	case FIELD_RECORD_LIST: return "%s[]";
	case FIELD_RECORD_MAP: return "%s{}";
	}
	return NULL;
}

static void put_record(const char *key, const struct record_type *type)
{
	if (!type)
		return;
	object(key);
	text("name", type->name);
	array("fields");
	for (const struct field *f = type->fields; f < type->fields + type->count; f++) {
		json_begin_object(&w);
		text("name", f->name);
		text("type", type_of(f->kind));
		json_field_bool(&w, "required", f->flags & FIELD_REQUIRED);
		json_field_bool(&w, "omitted", f->flags & (FIELD_OMITEMPTY | FIELD_OPTIONAL));
		json_field_bool(&w, "nullable", f->flags & FIELD_NULLABLE);
		json_field_bool(&w, "null_values", f->flags & FIELD_NULL_VALUES);
		json_field_bool(&w, "secret", f->flags & FIELD_SECRET);
		put_record("sub", f->sub);
		json_end_object(&w);
	}
	json_end_array(&w);
	json_end_object(&w);
}

static void put_param(const struct svc_param *p)
{
	json_begin_object(&w);
	text("name", p->name);
	text("description", p->description);
	text("type", p->type == SVC_PARAM_NUMBER ? "uint" : p->type == SVC_PARAM_FLAG ? "bool" : "string");
	text("values", p->values);
	if (p->min)
		json_field_u64(&w, "min", p->min);
	if (p->max && p->max < INT64_MAX)
		json_field_u64(&w, "max", p->max);
	json_end_object(&w);
}

/* The identifiers of each row, which the compiled table holds only as values. */
static const struct {
	const char *grant, *body;
} names[SVC_OP_END] = {
#define READ(id, method, path, grant, ...) [SVC_##id] = { #grant, NULL },
#define WRITE(id, method, path, grant, handler, params, flags, ok, summary, body, ...) [SVC_##id] = { #grant, #body },
#define TASK WRITE
#define PAGE(...)
#include "service/ops.def"
};

#define FLAG(name) json_field_bool(&w, #name, (op->flags & OP_##name) != 0)

static void put_operation(const struct svc_operation *op)
{
	json_begin_object(&w);
	text("name", op->name);
	text("method", http_verb_names[op->verb]);
	text("path", op->path);
	text("grant", names[op->op].grant);
	text("summary", op->summary);
	text("responses", op->responses);
	text("audit", op->audit);
	text("admission", op->admission);
	text("exemption", op->exemption);
	text("document", op->document);
	text("body_column", names[op->op].body);
	put_record("body", op->body);
	FLAG(LOCAL);
	FLAG(LEADER);
	FLAG(WRITE);
	FLAG(IF_MATCH);
	FLAG(IDEM_KEY);
	FLAG(SESSION);
	FLAG(LUA);
	array("params");
	for (size_t i = 0; op->params[i]; i++)
		put_param(op->params[i]);
	json_end_array(&w);
	json_end_object(&w);
}

#define LIMIT(name) json_field_i64(&w, #name, name)

static void put_topic_options(void)
{
	object("topic_options");
	for (const struct topic_option_info *o = topic_options; o < topic_options + TOPIC_OPTION_COUNT; o++) {
		object(o->name);
		json_field_cstr(&w, "description", o->help);
		if (!o->is_bool)
			json_field_i64(&w, "minimum", o->min);
		if (!o->is_bool && o->max != INT64_MAX)
			json_field_i64(&w, "maximum", o->max);
		json_end_object(&w);
	}
	json_end_object(&w);
}

static void put_limits(void)
{
	object("limits");
	LIMIT(TOPIC_NAME_MAX);
	LIMIT(TOPIC_STORED_NAME_MAX);
	LIMIT(TOPIC_PARTITIONS_MAX);
	LIMIT(TOPIC_REPLICAS_MAX);
	LIMIT(TOPIC_DELAY_MAX_MS);
	LIMIT(MEMBER_ID_MAX);
	LIMIT(MEMBER_REASON_MAX);
	LIMIT(USER_NAME_MAX);
	LIMIT(PASSWORD_MAX);
	LIMIT(LABELS_MAX);
	LIMIT(GRANTS_MAX);
	LIMIT(MEMBER_FEATURES_MAX);
	LIMIT(POLICY_KIND_COUNT);
	LIMIT(REMOTE_NAME_MAX);
	LIMIT(REMOTE_LANES_MAX);
	LIMIT(REMOTE_URL_MAX);
	LIMIT(REMOTE_CA_MAX);
	LIMIT(IDEM_KEY_MAX);
	LIMIT(POLICY_MODULES_MAX);
	LIMIT(POLICY_NOTE_MAX);
	LIMIT(POLICY_SOURCE_MAX);
	LIMIT(CONTROL_PAUSE_MAX_S);
	json_end_object(&w);
	object("settings");
	for (int i = 0; i < FSM_SETTING_COUNT; i++) {
		object(fsm_settings[i].name);
		json_field_i64(&w, "minimum", fsm_settings[i].least);
		json_field_i64(&w, "maximum", fsm_settings[i].most);
		json_end_object(&w);
	}
	json_end_object(&w);
}

static void put_reasons(void)
{
	array("reasons");
	for (const struct svc_reason_info *r = svc_reasons; r < svc_reasons + SVC_REASON_COUNT; r++) {
		json_begin_object(&w);
		text("code", r->code);
		text("severity", svc_severity_names[r->severity]);
		text("scope", r->scope);
		text("remedy", r->remedy);
		json_field_bool(&w, "alarm", r->is_alarm);
		json_end_object(&w);
	}
	json_end_array(&w);
}

int main(void)
{
	json_begin_object(&w);
	array("operations");
	for (const struct svc_operation *op = svc_ops; op < svc_ops + SVC_OP_END; op++) {
		if (op->path && !(op->flags & OP_PAGE))
			put_operation(op);
	}
	json_end_array(&w);
	object("records");
	put_record("topic", &topic_type);
	put_record("topic_extra", &topic_extra_type);
	put_record("user", &user_type);
	put_record("remote", &remote_type);
	put_record("remote_limits", &remote_limits_type);
	json_end_object(&w);
	array("codes");
	for (size_t i = 0; i < svc_code_count; i++)
		json_put_cstr(&w, svc_codes[i].word);
	json_end_array(&w);
	array("policy_kinds");
	for (int k = 0; k < POLICY_KIND_COUNT; k++)
		json_put_cstr(&w, policy_kind_name((enum policy_kind)k));
	json_end_array(&w);
	put_reasons();
	put_topic_options();
	put_limits();
	json_end_object(&w);
	return puts(buf_cstr(&out)) < 0;
}
