#include "fsm/members/tags.h"

#include "codec/json.h"

struct str fsm_find_tag(struct str tags, struct str key, struct arena *arena)
{
	struct json_reader r;

	json_reader_init(&r, tags, 0);
	if (json_next(&r) != JSON_OBJECT)
		return (struct str){ 0 };
	while (json_next(&r) == JSON_KEY) {
		bool same = str_eq(json_token_str(&r, arena), key);
		enum json_event ev = json_next(&r);

		if (same && ev == JSON_STRING)
			return json_token_str(&r, arena);
		if (!json_skip(&r, ev))
			break;
	}
	return (struct str){ 0 };
}

struct str fsm_find_member_tag(const struct fsm_member *m, struct str name, bool or_label, struct arena *arena)
{
	const struct str value = fsm_find_tag(m->tags, name, arena);

	return value.p || !or_label ? value : fsm_find_tag(m->labels, name, arena);
}
