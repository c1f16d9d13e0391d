/* One line for each change of metadata that somebody asked for: who, what, from where, what came of it. Written where
 * the write ran, which is the leader; by the node that forwarded it only when it cannot know what came of it. */
#include <string.h>

#include "service/task.h"

static const char *outcome_of(const struct svc_answer *a)
{
	if (a->status < 300)
		return "ok";
	if (a->status == 401 || a->status == 403)
		return "denied";
	if (a->status < 500)
		return "rejected";
	return a->code && strcmp(a->code, "outcome_unknown") == 0 ? "unknown" : "failed";
}

static void put_line(enum log_level level, const struct svc_request *rq, struct str target, const char *outcome,
                     struct str change, const struct svc_answer *a)
{
	log_write(level, "audit",
	          "op=%s actor=\"%s\" target=\"%.*s\" peer=%s origin=%s outcome=%s status=%d code=%s index=%llu "
	          "change=\"%.*s\"",
	          svc_ops[rq->op].audit, rq->principal.name, STR_ARG(target), rq->peer[0] ? rq->peer : "-", rq->origin,
	          outcome, a->status, a->code ? a->code : "-", (unsigned long long)a->index, STR_ARG(change));
}

void svc_audit(const struct svc_task *t, const struct svc_answer *a)
{
	/* What goes on elsewhere is said there. */
	if (!svc_ops[t->rq.op].audit || a->not_leader || t->rq.dry_run)
		return;
	const char *outcome = outcome_of(a);

	put_line(strcmp(outcome, "denied") == 0 ? LOG_LEVEL_WARN : LOG_LEVEL_INFO, &t->rq,
	         t->target.len ? t->target : svc_request_target(&t->rq), outcome,
	         t->change.len ? t->change : STR_LIT(""), a);
}

void svc_audit_lost(const struct svc_request *rq, const struct svc_answer *a)
{
	if (svc_ops[rq->op].audit && !rq->dry_run)
		put_line(LOG_LEVEL_WARN, rq, svc_request_target(rq), "unknown", STR_LIT(""), a);
}
