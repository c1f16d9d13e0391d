/* Validate, store and render the named numbers of a load report. */
#include <stdlib.h>

#include "base/clock.h"
#include "fsm/reports/reports.h"

#define VALUE_MAX 1e19
#define EXACT_MAX 9007199254740992.0 /* 2^53 */
#define NUMBER_TEXT_MAX 63

static bool is_valid_name(struct str name)
{
	for (size_t i = 0; i < name.len; i++) {
		const char c = name.p[i];
		if (!(c >= 'a' && c <= 'z') && !(i > 0 && (c == '_' || (c >= '0' && c <= '9'))))
			return false;
	}
	return name.len > 0 && name.len <= FSM_STAT_NAME_MAX;
}

/* Returns -1, which no report may have, for anything but a number. */
static double read_value(struct json_reader *r)
{
	char text[NUMBER_TEXT_MAX + 1] = "";
	if (json_next(r) != JSON_NUMBER || r->token.len > NUMBER_TEXT_MAX)
		return -1;
	memcpy(text, r->token.p, r->token.len);
	return strtod(text, NULL);
}

const char *fsm_stats_add(struct fsm_stats *stats, struct str name, double value)
{
	if (stats->count == FSM_STATS_MAX)
		return "must have at most 16 numbers";
	if (!is_valid_name(name))
		return "must have names of 1 to 32 characters of a-z 0-9 _ that start with a letter";
	if (str_is(name, "age_s"))
		return "must not have the reserved name age_s";
	if (fsm_stats_find(stats, name))
		return "must not repeat a name";
	if (!(value >= 0 && value <= VALUE_MAX))
		return "must have numbers from 0 to 1e19";
	struct fsm_stat *s = &stats->items[stats->count++];
	s->name_len = (uint8_t)name.len;
	memcpy(s->name, name.p, name.len);
	s->value = s->mean = value;
	return NULL;
}

const char *fsm_stats_parse(struct str json, struct fsm_stats *out)
{
	static const char not_object[] = "must be an object of named numbers";
	struct json_reader r;
	*out = (struct fsm_stats){ 0 };
	json_reader_init(&r, json, 0);
	if (json_next(&r) != JSON_OBJECT)
		return not_object;
	while (json_next(&r) == JSON_KEY) {
		const struct str name = r.token;
		const char *fault = fsm_stats_add(out, name, read_value(&r));
		if (fault)
			return fault;
	}
	return json_next(&r) == JSON_END ? NULL : not_object;
}

struct fsm_stat *fsm_stats_find(struct fsm_stats *s, struct str name)
{
	for (size_t i = 0; i < s->count; i++) {
		if (str_eq((struct str){ s->items[i].name, s->items[i].name_len }, name))
			return &s->items[i];
	}
	return NULL;
}

bool fsm_stats_put(struct fsm_reports *r, struct fsm_report_key key, const struct fsm_stats *s, int64_t now_ms)
{
	const size_t len = s->count ? offsetof(struct fsm_stats, items) + s->count * sizeof(s->items[0]) : 0;
	return fsm_reports_put(r, key, s, len, now_ms - s->age_ms);
}

bool fsm_stats_get(struct fsm_reports *r, struct fsm_report_key key, struct fsm_stats *out, int64_t now_ms)
{
	out->age_ms = fsm_reports_get(r, key, out, now_ms);
	return out->age_ms >= 0;
}

bool fsm_stat_is_integer(double value)
{
	return value <= EXACT_MAX && (double)(int64_t)value >= value;
}

void fsm_write_stats(struct json_writer *w, struct fsm_reports *r, struct fsm_report_key key, int64_t now_ms)
{
	struct fsm_stats stats;
	if (!fsm_stats_get(r, key, &stats, now_ms))
		return;
	json_key(w, "stats");
	json_begin_object(w);
	for (const struct fsm_stat *s = stats.items; s < stats.items + stats.count; s++) {
		json_key_plain(w, (struct str){ s->name, s->name_len });
		if (fsm_stat_is_integer(s->value))
			json_put_i64(w, (int64_t)s->value);
		else
			json_put_double(w, s->value);
	}
	json_field_i64(w, "age_s", stats.age_ms / 1000);
	json_end_object(w);
}

bool fsm_stats_get_bytes(struct fsm_reports *r, struct fsm_report_key key, uint64_t *out)
{
	const double most = 1e15; /* Keeps the conversion defined, and sums of many partitions in range. */
	struct fsm_stats stats;
	const struct fsm_stat *bytes =
	    fsm_stats_get(r, key, &stats, (int64_t)clock_mono_ms()) ? fsm_stats_find(&stats, STR_LIT("bytes")) : NULL;
	if (bytes)
		*out = bytes->value > 0 ? (uint64_t)(bytes->value < most ? bytes->value : most) : 0;
	return bytes != NULL;
}
