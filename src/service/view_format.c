#include "service/view_format.h"

#include <string.h>

#include "base/mem.h"
#include "codec/json.h"
#include "fsm/formats.h"
#include "model/topic_options.h"
#include "model/view_fields.h"

#define CLUSTER_FIELDS "index now leader term leader_for_s settings servers pending members topics assignments"

/* The fields that each released command accepts, by the key of their object or list. These lists never change. */
static const struct shape {
	const char *key;
	const char *format_1; /* NULL: any field */
	const char *format_2; /* in addition */
} shapes[] = {
	{ "saw", NULL, NULL },
	{ "view", CLUSTER_FIELDS, "" },
	{ "cluster", CLUSTER_FIELDS, "" },
	{ "calls", "topic partitions member assignment old new placement kind request", "" },
	{ "settings", "max_moves dead_after_s failover_after_s member_heartbeat_ms min_voters replica_lag",
	  "replica_stall_s default_partitions max_partitions" },
	{ "servers", "id voter leader alive", "" },
	{ "pending", "member partitions copies leads", "" },
	{ "members",
	  "id addr cluster_addr status last_heartbeat draining build entry_types kind placeable tags labels silent_s",
	  "stats status_since status_changes" },
	{ "topics",
	  "name id partitions retention_ms visibility_timeout_ms max_in_flight_per_partition "
	  "max_acked_ahead_per_partition created_at owner role children parent attach_epoch fanout_delay_ms "
	  "attach_offsets remote labels replicas unclean replica_lag",
	  "min_in_sync write_without_lease" },
	{ "assignments", "topic partition owner_id target_id pinned replicas", "stats progress preferred moved_at" },
	{ "replicas", "id in_sync coming replaces", "eligible lagging best leo last_epoch" },
	{ "progress", "", "phase copied_bytes total_bytes at" },
	/* Only the commands from 0.5.0 on get a member's evidence. */
	{ "evidence", NULL, NULL },
	{ "slow", NULL, NULL },
	{ "delay", NULL, NULL },
	{ "avoid", NULL, NULL },
	{ "demote", NULL, NULL },
	{ "set_aside", NULL, NULL },
};

/* The names that later formats have added to the settings and the evidence, by the key of their object. The records
 * have theirs in model/view_fields.h. The commands from 0.3.0 on accept all other names. */
static const struct {
	enum svc_view_level last_without;
	const char *key, *names;
} added[] = {
	{ SVC_VIEW_FORMAT_3, "settings", "site_tag subsite_tags pool_tag weight_tag max_disk" },
	{ SVC_VIEW_FORMAT_5, "evidence", "stopped needed last_rule" },
	{ SVC_VIEW_FORMAT_5, "slow", "spell_age_s shared came_from" },
	{ SVC_VIEW_FORMAT_5, "delay", "rule waived" },
	{ SVC_VIEW_FORMAT_5, "avoid", "rule" },
	{ SVC_VIEW_FORMAT_5, "demote", "rule" },
	{ SVC_VIEW_FORMAT_5, "set_aside", "rule floor moved_to" },
	{ SVC_VIEW_FORMAT_6, "evidence", "slow_link kept_out" },
	{ SVC_VIEW_FORMAT_6, "slow", "peer" },
	{ SVC_VIEW_FORMAT_6, "set_aside", "trials" },
	{ SVC_VIEW_FORMAT_7, "settings", "max_copy_rate" },
};

/* The values that the released commands know, and the safe replacement for any other. */
static const struct {
	const char *key, *values, *otherwise;
} enums[] = {
	{ "status", "alive dead", "dead" },
	{ "phase", "copying frozen", "copying" },
};

/* The fields of format 2 that no core rule reads, then the ways in which a policy reads them without naming them. */
#define DETAILS "status_since status_changes moved_at preferred leo last_epoch progress"
#define DETAIL_READERS DETAILS " history balance_ engine.plan"

/* The settings of format 2 with their defaults in 0.2.0, whose command assumes them. */
static const struct {
	const char *key, *value;
} defaults[] = { { "replica_stall_s", "15" }, { "default_partitions", "3" }, { "max_partitions", "108" } };

struct filter {
	struct json_reader r;
	struct json_writer w;
	enum svc_view_level level;
};

static const struct shape *find_shape(struct str key)
{
	for (size_t i = 0; i < ARRAY_LEN(shapes); i++) {
		if (str_is(key, shapes[i].key))
			return &shapes[i];
	}
	return NULL;
}

/* From SVC_VIEW_FORMAT_3 on, a level has the number of its format. `shapes` lists the options of the earlier ones. */
static bool is_later_topic_option(enum svc_view_level level, struct str name)
{
	const enum topic_option option = topic_option_find(name);

	return level >= SVC_VIEW_FORMAT_3 && option < TOPIC_OPTION_COUNT && topic_options[option].since > level;
}

static bool is_later_field(enum svc_view_level level, const char *key, struct str name)
{
	static const char *const keys[VIEW_RECORD_COUNT] = {
		[VIEW_CLUSTER] = "view cluster",   [VIEW_MEMBER] = "members",   [VIEW_TOPIC] = "topics",
		[VIEW_ASSIGNMENT] = "assignments", [VIEW_REPLICA] = "replicas",
	};

	for (enum view_record record = 0; level >= SVC_VIEW_FORMAT_3 && record < VIEW_RECORD_COUNT; record++) {
		const struct view_field *field =
		    str_in_words(str_of(key), keys[record]) ? view_field_find(record, name) : NULL;

		if (field)
			return field->since > level;
	}
	return false;
}

/* Call this after reading the first event of the field's value. */
static bool is_kept(const struct filter *f, const struct shape *s, struct str key)
{
	for (size_t i = 0; i < ARRAY_LEN(added); i++) {
		if (f->level <= added[i].last_without && strcmp(s->key, added[i].key) == 0 &&
		    str_in_words(key, added[i].names))
			return false;
	}
	if (is_later_field(f->level, s->key, key))
		return false;
	if (strcmp(s->key, "topics") == 0 && is_later_topic_option(f->level, key))
		return false;
	if (f->level >= SVC_VIEW_FORMAT_3 || !s->format_1 || str_in_words(key, s->format_1))
		return true;
	if (f->level == SVC_VIEW_FORMAT_1 || !str_in_words(key, s->format_2))
		return false;
	if (f->level == SVC_VIEW_FORMAT_2)
		return true;
	for (size_t i = 0; i < ARRAY_LEN(defaults); i++) {
		if (str_is(key, defaults[i].key))
			return !str_is(f->r.token, defaults[i].value);
	}
	return !str_in_words(key, DETAILS);
}

/* The commands of 0.1.0 and 0.2.0 look alike. That of 0.1.0 loads any setting. */
bool svc_command_knows_setting(uint32_t client_format, struct str name)
{
	const struct filter f = { .level = client_format >= FSM_FORMAT_3 ? (enum svc_view_level)client_format
		                                                         : SVC_VIEW_FORMAT_2 };

	return client_format >= FSM_FORMAT_NEWEST || is_kept(&f, find_shape(STR_LIT("settings")), name);
}

static bool copy_value(struct filter *f, enum json_event first, struct str key, const struct shape *s);

static bool copy_object(struct filter *f, const struct shape *s)
{
	enum json_event event;
	json_begin_object(&f->w);
	while ((event = json_next(&f->r)) == JSON_KEY) {
		const struct str key = f->r.token;
		event = json_next(&f->r);
		const bool kept = is_kept(f, s, key);
		if (kept)
			json_key_plain(&f->w, key);
		if (!(kept ? copy_value(f, event, key, find_shape(key)) : json_skip(&f->r, event)))
			return false;
	}
	json_end_object(&f->w);
	return event == JSON_OBJECT_END;
}

static bool copy_value(struct filter *f, enum json_event first, struct str key, const struct shape *s)
{
	if (s && first == JSON_OBJECT)
		return copy_object(f, s);
	if (s && first == JSON_ARRAY) {
		json_begin_array(&f->w);
		for (enum json_event event; (event = json_next(&f->r)) != JSON_ARRAY_END;) {
			if (!copy_value(f, event, key, s))
				return false;
		}
		json_end_array(&f->w);
		return true;
	}
	for (size_t i = 0; first == JSON_STRING && i < ARRAY_LEN(enums); i++) {
		if (str_is(key, enums[i].key) && !str_in_words(f->r.token, enums[i].values)) {
			json_put_cstr(&f->w, enums[i].otherwise);
			return true;
		}
	}
	const size_t start = f->r.token_pos;
	if (!json_skip(&f->r, first))
		return false;
	json_put_raw(&f->w, (struct str){ (const char *)f->r.bytes + start, f->r.pos - start });
	return true;
}

void svc_view_restrict(struct buf *body, enum svc_view_level level)
{
	static const struct shape response = { "", NULL, NULL };
	struct buf out = { 0 };
	struct filter f = { .w = { .out = &out }, .level = level };

	json_reader_init(&f.r, (struct str){ (const char *)body->data, body->len }, JSON_DEPTH_MAX);
	if (copy_value(&f, json_next(&f.r), STR_LIT(""), &response)) {
		buf_clear(body);
		buf_put(body, out.data, out.len);
	}
	buf_fini(&out);
}

void svc_view_restrict_to_format(struct buf *body, uint32_t client_format)
{
	if (client_format < FSM_FORMAT_NEWEST)
		svc_view_restrict(body, (enum svc_view_level)(SVC_VIEW_FORMAT_3 + client_format - FSM_FORMAT_3));
}

static bool names_details(struct str line)
{
	for (const char *p = DETAIL_READERS; *p; p += strspn(p, " ")) {
		const size_t n = strcspn(p, " ");
		if (memmem(line.p, line.len, p, n))
			return true;
		p += n;
	}
	return false;
}

/* Code may follow a comment on its line only after a closing long bracket. */
static bool is_comment(struct str line)
{
	size_t i = 0;

	while (i < line.len && (line.p[i] == ' ' || line.p[i] == '\t'))
		i++;
	return line.len - i >= 2 && memcmp(line.p + i, "--", 2) == 0 && !memchr(line.p, ']', line.len);
}

bool svc_view_policy_reads_details(struct str source)
{
	for (size_t start = 0, end; start < source.len; start = end + 1) {
		for (end = start; end < source.len && source.p[end] != '\n' && source.p[end] != '\r';)
			end++;
		const struct str line = { source.p + start, end - start };

		if (!is_comment(line) && names_details(line))
			return true;
	}
	return false;
}
