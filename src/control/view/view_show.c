/* Write the fields of a record into a Lua table or a JSON object. */
#include "control/view/view_show.h"

#include <stdlib.h>

#include "control/view/view_internal.h"
#include "control/view/view_replicas.h"
#include "fsm/changes/changes.h"
#include "sandbox/lua_value.h"

/* ---- Values ---- */

void view_put_bool(struct view_out *out, const char *name, bool value)
{
	if (out->L)
		lua_set_bool(out->L, name, value);
	else
		json_field_bool(out->w, name, value);
}

void view_put_flag(struct view_out *out, const char *name, bool value)
{
	if (value)
		view_put_bool(out, name, true);
}

void view_put_integer(struct view_out *out, const char *name, int64_t value)
{
	if (out->L)
		lua_set_integer(out->L, name, value);
	else
		json_field_i64(out->w, name, value);
}

void view_put_number(struct view_out *out, const char *name, double value)
{
	if (out->L) {
		lua_pushnumber(out->L, value);
		lua_setfield(out->L, -2, name);
	} else {
		json_key(out->w, name);
		json_put_double(out->w, value);
	}
}

void view_put_text(struct view_out *out, const char *name, struct str value)
{
	if (out->L)
		lua_set_str(out->L, name, value);
	else
		json_field_str(out->w, name, value);
}

void view_put_optional_text(struct view_out *out, const char *name, struct str value)
{
	if (value.len > 0)
		view_put_text(out, name, value);
}

void view_put_json(struct view_out *out, const char *name, struct str json)
{
	if (out->L) {
		lua_push_json(out->L, json);
		lua_setfield(out->L, -2, name);
	} else {
		json_key(out->w, name);
		json_put_raw(out->w, json);
	}
}

static bool is_for_spec(const struct view_out *out, const struct view_subject *s)
{
	return out->L && !s->v->sb;
}

void view_put_unlisted_text(struct view_out *out, const struct view_subject *s, const char *name, struct str value)
{
	if (is_for_spec(out, s))
		lua_set_unlisted_str(out->L, name, value);
	else
		view_put_optional_text(out, name, value);
}

void view_put_unlisted_number(struct view_out *out, const struct view_subject *s, const char *name, double value)
{
	if (!is_for_spec(out, s)) {
		view_put_number(out, name, value);
		return;
	}
	lua_pushnumber(out->L, value);
	lua_set_unlisted(out->L, name);
}

void view_begin_record(struct view_out *out, const char *name, int size)
{
	if (out->L) {
		lua_createtable(out->L, 0, size);
	} else {
		json_key(out->w, name);
		json_begin_object(out->w);
	}
}

void view_end_record(struct view_out *out, const char *name)
{
	if (out->L)
		lua_setfield(out->L, -2, name);
	else
		json_end_object(out->w);
}

void view_note_read(struct view_out *out, int rc)
{
	if (out->L)
		view_check_read(out->L, rc);
	else if (out->rc == 0 && rc != ERR_NOTFOUND)
		out->rc = rc;
}

/* ---- Stated values ---- */

struct fsm_report_key view_stated_key(struct fsm_report_key subject, const char *name)
{
	return (struct fsm_report_key){ FSM_REPORT_STATED, subject.partition,
		                        subject.subject * 31 + fsm_hash(str_of(name)) };
}

struct fsm_report_key view_subject_key(const struct view_subject *s)
{
	if (s->replica)
		return view_replica_key(s->partition->topic, s->partition->partition, s->replica->id);
	if (s->partition)
		return view_partition_key(FSM_REPORT_STATED, s->partition);
	if (s->topic)
		return (struct fsm_report_key){ FSM_REPORT_STATED, UINT32_MAX, fsm_hash(s->topic->name) };
	return fsm_member_key(FSM_REPORT_STATED, s->member ? s->member->id : STR_LIT(""));
}

bool view_get_stated(const struct cluster_view *v, struct fsm_report_key subject, const char *name,
                     char out[VIEW_STATED_MAX])
{
	return v->has_stated_values &&
	       fsm_reports_get(v->reports, view_stated_key(subject, name), out, v->reports_ms) >= 0;
}

int64_t view_get_stated_integer(const struct cluster_view *v, struct fsm_report_key subject, const char *name,
                                int64_t otherwise)
{
	char text[VIEW_STATED_MAX];
	return view_get_stated(v, subject, name, text) ? strtoll(text, NULL, 10) : otherwise;
}

static LUA_JUMPS bool put_stated(struct view_out *out, const char *name, const struct view_subject *s)
{
	char json[VIEW_STATED_MAX];
	const bool has_changed = s->partition && s->partition->owner.version > s->v->described_index;
	if (has_changed || !view_get_stated(s->v, view_subject_key(s), name, json))
		return false;
	view_put_json(out, name, str_of(json));
	return true;
}

/* ---- Records ---- */

#define FUNCTION(name, type, record, fleet, copy, kit, show) view_field_##show,

static view_show_fn *const *const functions[VIEW_RECORD_COUNT] = {
	[VIEW_CLUSTER] = (view_show_fn *const[]){ VIEW_CLUSTER_FIELDS(FUNCTION) },
	[VIEW_MEMBER] = (view_show_fn *const[]){ VIEW_MEMBER_FIELDS(FUNCTION) },
	[VIEW_TOPIC] = (view_show_fn *const[]){ VIEW_TOPIC_FIELDS(FUNCTION) },
	[VIEW_ASSIGNMENT] = (view_show_fn *const[]){ VIEW_ASSIGNMENT_FIELDS(FUNCTION) },
	[VIEW_REPLICA] = (view_show_fn *const[]){ VIEW_REPLICA_FIELDS(FUNCTION) },
};

void view_show_fields(struct view_out *out, enum view_record record, const struct view_subject *s)
{
	for (size_t i = 0; i < view_fields[record].count; i++) {
		const struct view_field *f = &view_fields[record].items[i];
		if (!(f->places & out->place))
			continue;
		if (f->kit != VIEW_KIT_STATED || !s->v->has_stated_values || !put_stated(out, f->name, s))
			functions[record][i](out, f->name, s);
	}
}

VIEW_SHOW(elsewhere)
{
	(void)out;
	(void)name;
	(void)s;
}

VIEW_SHOW(fault)
{
	if (s->fault.cause)
		view_put_text(out, name, str_of(fsm_fault_names[s->fault.cause]));
}

VIEW_SHOW(fault_reason)
{
	if (s->fault.cause)
		view_put_text(out, name, str_of(s->fault.reason));
}
