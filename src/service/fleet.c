#include "service/fleet.h"

#include "codec/json.h"
#include "service/hooks.h"

int svc_get_fleets(struct store_txn *txn, struct arena *arena, struct fsm_fleet *out, struct fsm_fleet *placed)
{
	struct buf json = { 0 };
	const bool is_shared = svc_control_placement_defaults(&json);
	const struct str source = { (const char *)json.data, json.len };
	int rc = fsm_get_fleet(txn, is_shared ? source : STR_LIT(""), arena, out);

	if (rc == 0 && placed)
		rc = fsm_get_fleet(txn, source, arena, placed);
	buf_fini(&json);
	return rc;
}

int svc_get_fleet(struct store_txn *txn, struct arena *arena, struct fsm_fleet *out)
{
	return svc_get_fleets(txn, arena, out, NULL);
}

struct str svc_find_tag(struct str tags, struct str key, struct arena *arena)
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

struct str svc_find_member_tag(const struct fsm_member *m, struct str name, bool or_label, struct arena *arena)
{
	const struct str value = svc_find_tag(m->tags, name, arena);

	return value.p || !or_label ? value : svc_find_tag(m->labels, name, arena);
}

struct str svc_member_group(const struct fsm_member *m, struct str key, struct arena *arena)
{
	const struct str value = svc_find_member_tag(m, key, true, arena);

	return value.p ? value : STR_LIT("");
}
