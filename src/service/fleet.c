#include "service/fleet.h"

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

struct str svc_member_group(const struct fsm_member *m, struct str key, struct arena *arena)
{
	const struct str value = fsm_find_member_tag(m, key, true, arena);

	return value.p ? value : STR_LIT("");
}
