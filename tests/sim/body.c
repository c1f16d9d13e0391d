/* Read the JSON of a response. */
#include "codec/json.h"
#include "sim.h"

static struct str take_value(struct json_reader *r)
{
	const enum json_event first = json_next(r);
	const size_t start = r->token_pos;
	if (first == JSON_STRING)
		return r->token;
	if (first == JSON_ARRAY_END || first == JSON_END || first == JSON_ERROR || !json_skip(r, first))
		return STR_LIT("");
	return (struct str){ (const char *)r->bytes + start, r->pos - start };
}

struct str body_field(struct str object, const char *key)
{
	struct json_reader r;
	json_reader_init(&r, object, 0);
	json_next(&r);
	while (json_next(&r) == JSON_KEY) {
		const bool found = str_is(r.token, key);
		const struct str value = take_value(&r);
		if (found)
			return value;
	}
	return STR_LIT("");
}

struct str body_item(struct str array, size_t index)
{
	struct json_reader r;
	json_reader_init(&r, array, 0);
	json_next(&r);
	while (index-- > 0)
		take_value(&r);
	return take_value(&r);
}

bool body_flag(struct str object, const char *key)
{
	return str_is(body_field(object, key), "true");
}

uint64_t body_number(struct str object, const char *key)
{
	const struct str text = body_field(object, key);
	uint64_t value;
	return text.len && json_number_u64(text, &value) ? value : 0;
}
