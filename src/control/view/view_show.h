/* control/view/view_show.h - show the fields of model/view_fields.h, to a policy or in a copy.
 *
 * A field's `show` function writes its value with view_put_*, or writes nothing if the field is nil. The same function
 * fills a Lua table and a JSON object, so a policy reads in the copy what it reads on the leader.
 */
#ifndef CONTROL_VIEW_VIEW_SHOW_H
#define CONTROL_VIEW_VIEW_SHOW_H

#include "codec/json.h"
#include "control/view/view_faults.h"
#include "control/view/view_load.h"
#include "model/view_fields.h"

/* The table on top of the stack of `L`, or else the open object of `w`. Only the first can raise a Lua error. */
struct view_out {
	enum view_place place;
	lua_State *L;
	struct json_writer *w;
	int rc; /* the first failure to read the store */
};

/* What a record is about, and what several of its fields need. */
struct view_subject {
	const struct cluster_view *v;
	const struct fsm_member *member;
	const struct evidence *evidence; /* of the member in a copy, if it is notable */
	const struct fsm_topic *topic;
	const struct view_partition *partition; /* also of a replica */
	struct str topic_id;
	const struct fsm_replica *replica;
	struct fsm_history history;
	const struct fsm_stats *stats; /* NULL without a current report */
	struct view_fault fault;
};

LUA_JUMPS void view_put_bool(struct view_out *out, const char *name, bool value);
LUA_JUMPS void view_put_flag(struct view_out *out, const char *name, bool value); /* false is nil */
LUA_JUMPS void view_put_integer(struct view_out *out, const char *name, int64_t value);
LUA_JUMPS void view_put_number(struct view_out *out, const char *name, double value);
LUA_JUMPS void view_put_text(struct view_out *out, const char *name, struct str value);
LUA_JUMPS void view_put_optional_text(struct view_out *out, const char *name, struct str value); /* empty is nil */
LUA_JUMPS void view_put_json(struct view_out *out, const char *name, struct str json);
/* Released specs compare whole assignments, so `pairs` does not list these fields to a spec. A policy and a copy get
 * them like any other. An empty text is nil. */
LUA_JUMPS void view_put_unlisted_text(struct view_out *out, const struct view_subject *s, const char *name,
                                      struct str value);
LUA_JUMPS void view_put_unlisted_number(struct view_out *out, const struct view_subject *s, const char *name,
                                        double value);
/* The fields between these two calls go into a nested record of about `size` fields. */
LUA_JUMPS void view_begin_record(struct view_out *out, const char *name, int size);
LUA_JUMPS void view_end_record(struct view_out *out, const char *name);
void view_note_read(struct view_out *out, int rc);

/* Each writes the fields that belong in `out->place`. `evidence` may be NULL. */
LUA_JUMPS void view_show_fields(struct view_out *out, enum view_record record, const struct view_subject *s);
LUA_JUMPS void view_show_member(struct view_out *out, const struct cluster_view *v, const struct fsm_member *m,
                                const struct evidence *evidence);
LUA_JUMPS void view_show_assignment(struct view_out *out, const struct cluster_view *v, struct str topic_id,
                                    const struct view_partition *p);

#define VIEW_SHOW(show)                                                                                                \
	LUA_JUMPS void view_field_##show(struct view_out *out, const char *name, const struct view_subject *s)
typedef void view_show_fn(struct view_out *out, const char *name, const struct view_subject *s);

#define VIEW_DECLARE_SHOW(name, type, record, fleet, copy, kit, show) VIEW_SHOW(show);
/* Several rows share a function. */
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wredundant-decls"
VIEW_CLUSTER_FIELDS(VIEW_DECLARE_SHOW)
VIEW_MEMBER_FIELDS(VIEW_DECLARE_SHOW)
VIEW_TOPIC_FIELDS(VIEW_DECLARE_SHOW)
VIEW_ASSIGNMENT_FIELDS(VIEW_DECLARE_SHOW)
VIEW_REPLICA_FIELDS(VIEW_DECLARE_SHOW)
#pragma GCC diagnostic pop

/* ---- What a test cluster's description has stated ---- */

#define VIEW_STATED_MAX 4096  /* bytes of a value, with its terminator */
#define VIEW_COPIED_SCALE 1e9 /* A replica's `copied` is stated as an integer in this unit. */

/* `subject` is the key of a member's, a topic's or a partition's reports, of any kind. */
struct fsm_report_key view_stated_key(struct fsm_report_key subject, const char *name);
struct fsm_report_key view_subject_key(const struct view_subject *s);
/* Gets the text that the kit has stored under that key. Always false on a server. */
bool view_get_stated(const struct cluster_view *v, struct fsm_report_key subject, const char *name,
                     char out[VIEW_STATED_MAX]);
int64_t view_get_stated_integer(const struct cluster_view *v, struct fsm_report_key subject, const char *name,
                                int64_t otherwise);

#endif /* CONTROL_VIEW_VIEW_SHOW_H */
