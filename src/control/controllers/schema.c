/* Whether a schema document may become a topic's next version, asked while its client waits.
 *
 * The answer depends on nothing but the question, so it needs no view of the cluster and no leadership: what it means
 * for the write is the service's business, which checks again. */
#include <assert.h>
#include <stdio.h>

#include "codec/utf8.h"
#include "control/calls/schema.h"
#include "control/controllers/controllers.h"

static_assert(SVC_SCHEMA_REASON_MAX >= COMPAT_REASON_MAX, "a reason is passed on whole");

static void judge(struct lane *l, struct svc_schema_question *q)
{
	const struct compat_request ask = {
		.topic_json = q->topic_json,
		.old_json = q->current,
		.new_json = q->document,
	};
	struct compat_result a;
	struct sandbox_fault fault;
	if (compat_call(l->policies, &sandbox_budget_request, &ask, &q->arena, &a, &fault) != 0) {
		q->result = SVC_SCHEMA_FAILED;
		(void)utf8_copy_clean(q->reason, sizeof(q->reason), str_of(fault.message));
		return;
	}
	q->result = !a.compatible ? SVC_SCHEMA_REFUSED : a.unchanged ? SVC_SCHEMA_UNCHANGED : SVC_SCHEMA_COMPATIBLE;
	snprintf(q->reason, sizeof(q->reason), "%s", a.reason);
}

bool schema_turn(struct lane *l, struct queue *schemas)
{
	struct svc_schema_question *q;
	if (!queue_take(schemas, &q))
		return false;
	if (lane_load_pushed(l)) {
		judge(l, q);
	} else {
		q->result = SVC_SCHEMA_FAILED;
		snprintf(q->reason, sizeof(q->reason), "the active policy cannot be read");
	}
	lane_reply(q->reply);
	svc_schema_question_unref(q);
	return !queue_is_empty(schemas);
}
