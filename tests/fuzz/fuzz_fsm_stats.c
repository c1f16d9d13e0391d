/* Any text as the numbers of a load report. What is accepted must be rendered as valid JSON. */
#include <assert.h>

#include "fsm/reports/reports.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const struct fsm_report_key key = { .kind = FSM_REPORT_MEMBER_STATS };
	struct fsm_stats stats;
	if (fsm_stats_parse((struct str){ (const char *)data, size }, &stats))
		return 0;
	struct fsm_reports *reports = fsm_reports_new(FSM_REPORTS_BYTES);
	struct arena arena = { 0 };
	struct buf out = { 0 };
	struct json_writer w = { .out = &out };
	struct err e;
	fsm_stats_put(reports, key, &stats, 0);
	json_begin_object(&w);
	fsm_write_stats(&w, reports, key, 0);
	json_end_object(&w);
	const int rc = json_check(str_of(buf_cstr(&out)), 0, &arena, NULL, &e);
	assert(rc == 0);
	buf_fini(&out);
	arena_fini(&arena);
	fsm_reports_free(reports);
	return 0;
}
