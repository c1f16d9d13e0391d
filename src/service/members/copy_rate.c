#include "service/members/copy_rate.h"

#include "model/protocol.h"
#include "service/hooks.h"

#define NAMED_BYTES_MAX 300 /* A warning has room for about this many bytes of ids. */

void svc_put_copy_rate(const struct svc *s, struct store_txn *txn, struct str member, struct json_writer *w)
{
	const int64_t rate = svc_control_copy_rate(txn, member, svc_setting(s->shared, FSM_SETTING_MAX_COPY_RATE));

	if (rate > 0)
		json_field_i64(w, "max_copy_rate", rate);
}

void svc_warn_of_ignored_copy_rate(struct svc_task *t, const struct fsm_members *members)
{
	struct buf ids = { 0 };
	size_t unnamed = 0;

	for (const struct fsm_member *m = members->rows; m < members->rows + members->count; m++) {
		if (!m->offers || (m->features & BROKER_COPY_RATE))
			continue;
		if (ids.len < NAMED_BYTES_MAX)
			buf_printf(&ids, "%s" STR_FMT, ids.len ? ", " : "", STR_ARG(m->id));
		else
			unnamed++;
	}
	if (unnamed > 0)
		buf_printf(&ids, " and %zu more", unnamed);
	if (ids.len > 0)
		svc_write_warn(
		    t, "max_copy_rate", 0,
		    "copies to %s will ignore max_copy_rate, because their broker has not declared the feature "
		    "copy_rate",
		    buf_cstr(&ids));
	buf_fini(&ids);
}
