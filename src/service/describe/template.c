#include "service/describe/template.h"

#include <string.h>

#include "base/mem.h"
#include "codec/json.h"

/* Returns the text of the reader's next value, or an empty string at the end of its container. */
static struct str next_value(struct json_reader *r, struct str json)
{
	const enum json_event first = json_next(r);
	const size_t start = r->token_pos;

	if (first == JSON_ARRAY_END || first == JSON_ERROR || !json_skip(r, first))
		return STR_LIT("");
	return (struct str){ json.p + start, r->pos - start };
}

/* Removes the text up to the first separator from `rest`, and returns it. */
static struct str take_until(struct str *rest, char separator)
{
	const char *end = memchr(rest->p, separator, rest->len);
	const struct str head = { rest->p, end ? (size_t)(end - rest->p) : rest->len };

	*rest = end ? (struct str){ end + 1, rest->len - head.len - 1 } : STR_LIT("");
	return head;
}

static bool is_set(struct str value)
{
	const bool is_empty = value.len == 2 && strchr("\"[{", value.p[0]);

	return value.len > 0 && !is_empty && !str_is(value, "null") && !str_is(value, "false");
}

bool svc_template_field_is_set(const char *path, struct svc_template_input *in)
{
	return is_set(svc_payload_field(&in->payload, str_of(path), &in->scratch));
}

static void put_duration(struct str number, uint64_t unit_ms, struct buf *out)
{
	static const struct {
		const char *name;
		uint64_t ms;
	} units[] = { { "d", 86400000 }, { "h", 3600000 }, { "m", 60000 }, { "s", 1000 }, { "ms", 1 } };
	uint64_t count;
	size_t i = 0;

	if (!json_number_u64(number, &count) || count == 0) {
		buf_puts(out, "forever");
		return;
	}
	while (i + 1 < ARRAY_LEN(units) && count * unit_ms % units[i].ms != 0)
		i++;
	buf_put_u64(out, count * unit_ms / units[i].ms);
	buf_puts(out, units[i].name);
}

static void put_value(struct str json, bool only_keys, struct arena *arena, struct buf *out)
{
	struct json_reader r;
	const char *separator = "";

	json_reader_init(&r, json, 0);
	switch (json_next(&r)) {
	case JSON_STRING: {
		const struct str text = r.token.len ? json_token_str(&r, arena) : json;

		buf_put(out, text.p, text.len);
		return;
	}
	case JSON_ARRAY:
		for (struct str item; (item = next_value(&r, json)).len > 0; separator = ", ") {
			buf_puts(out, separator);
			put_value(item, false, arena, out);
		}
		return;
	case JSON_OBJECT:
		for (; json_next(&r) == JSON_KEY; separator = only_keys ? ", " : " ") {
			const struct str key = json_token_str(&r, arena), value = next_value(&r, json);

			buf_printf(out, "%s" STR_FMT "%s", separator, STR_ARG(key), only_keys ? "" : "=");
			if (!only_keys)
				put_value(value, false, arena, out);
		}
		return;
	case JSON_NULL: buf_puts(out, "(removed)"); return;
	default: buf_put(out, json.p, json.len);
	}
}

/* Fills a part that has no brackets. Returns whether all its fields are set. */
static bool fill_part(struct str part, struct svc_template_input *in, struct buf *out)
{
	bool all_set = true;

	while (part.len > 0) {
		const struct str literal = take_until(&part, '{');
		struct str format = take_until(&part, '}');
		const struct str path = take_until(&format, ':');

		buf_put(out, literal.p, literal.len);
		if (path.len == 0)
			break;
		const struct str value = svc_payload_field(&in->payload, path, &in->scratch);

		all_set = all_set && is_set(value) && !(str_is(format, "if") && str_is(value, "0"));
		if (str_is(format, "ms") || str_is(format, "s"))
			put_duration(value, str_is(format, "s") ? 1000 : 1, out);
		else if (!str_is(format, "if"))
			put_value(value, str_is(format, "keys"), in->arena, out);
	}
	return all_set;
}

void svc_template_fill(const char *template, struct svc_template_input *in, struct buf *out)
{
	for (struct str rest = str_of(template); rest.len > 0;) {
		fill_part(take_until(&rest, '['), in, out);
		const size_t before = out->len;

		if (!fill_part(take_until(&rest, ']'), in, out))
			out->len = before;
	}
}
