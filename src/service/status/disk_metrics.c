/* Export the disks that brokers report. Only the Raft leader has current reports. */
#include "base/clock.h"
#include "base/prom.h"
#include "fsm/reports/reports.h"
#include "service/fleet.h"
#include "service/status/status.h"

static void put_labels(struct buf *out, const struct fsm_member *m, const struct fsm_fleet *fleet, struct arena *arena)
{
	const struct str pool_tag = str_of(fleet->values[FSM_FLEET_POOL_TAG]);
	const struct str pool = fsm_find_member_tag(m, pool_tag, false, arena);

	buf_puts(out, "{member=\"");
	prom_put_label(out, m->id);
	buf_puts(out, "\",site=\"");
	prom_put_label(out, svc_member_group(m, str_of(fleet->values[FSM_FLEET_SITE_TAG]), arena));
	buf_puts(out, "\",pool=\"");
	prom_put_label(out, pool_tag.len && pool.p ? pool : STR_LIT(""));
	buf_puts(out, "\"}");
}

/* A member has both samples or neither, so that the sums over a site can be divided. */
int svc_disk_metrics(struct svc *s, struct store_txn *txn, const struct fsm_members *members, struct buf *out)
{
	const size_t count = node_is_leader(s->shared->node) ? members->count : 0;
	const int64_t now_ms = (int64_t)clock_mono_ms();
	struct buf capacities = { 0 };
	struct buf labels = { 0 };
	struct fsm_fleet fleet;
	const int rc = svc_get_fleet(txn, &s->arena, &fleet);

	if (rc != 0)
		return rc;
	prom_put_gauge(out, "veena_max_disk_ratio", "The setting max_disk.", fsm_fleet_max_disk(&fleet));
	prom_put_head(out, "veena_member_disk_used_bytes", "gauge",
	              "Used disk space in a broker's current load report; reported by the leader.");
	for (const struct fsm_member *m = members->rows; m < members->rows + count; m++) {
		struct fsm_stats stats;

		if (!fsm_stats_get(s->shared->reports, fsm_member_key(FSM_REPORT_MEMBER_STATS, m->id), &stats, now_ms))
			continue;
		const struct fsm_stat *used = fsm_stats_find(&stats, STR_LIT("bytes"));
		const struct fsm_stat *capacity = fsm_stats_find(&stats, STR_LIT("capacity"));

		if (!used || !capacity || capacity->value <= 0)
			continue;
		buf_clear(&labels);
		put_labels(&labels, m, &fleet, &s->arena);
		buf_printf(out, "veena_member_disk_used_bytes%s %.0f\n", buf_cstr(&labels), used->value);
		buf_printf(&capacities, "veena_member_disk_capacity_bytes%s %.0f\n", buf_cstr(&labels),
		           capacity->value);
	}
	prom_put_head(out, "veena_member_disk_capacity_bytes", "gauge",
	              "Disk size in a broker's current load report; reported by the leader.");
	buf_puts(out, buf_cstr(&capacities));
	buf_fini(&capacities);
	buf_fini(&labels);
	return 0;
}
