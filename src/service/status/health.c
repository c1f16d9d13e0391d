/* The liveness and readiness probes. */
#include <stdio.h>

#include "service/status/status.h"

#define CURRENT_LAG_MS 1000
#define REMOVED_TEXT "this server was removed from the cluster; stop it, or empty its data directory to rejoin"

int svc_healthz(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	bool stopping = svc_node_status(s, NULL)->stopping;

	(void)txn;
	(void)rq;
	buf_puts(&a->body, stopping ? "{\"status\":\"shutting down\"}" : "{\"status\":\"ok\"}");
	svc_answer_json(a, stopping ? 503 : 200);
	return 0;
}

/* In Narad's order: halted, no leader, no contact yet, contact too old, not caught up. Judged anew for each request;
 * only "was caught up once since start" stays. */
bool svc_is_ready(struct svc *s, char *why, size_t cap)
{
	const struct node_status *st = svc_node_status(s, NULL);
	int64_t contact_ms = node_contact_age_ms(s->shared->node);
	const char *text = "";
	char contact[64];

	snprintf(contact, sizeof(contact), "last contact %lld.%03llds ago", (long long)contact_ms / 1000,
	         (long long)contact_ms % 1000);
	if (st->stopped[0] != '\0')
		text = st->stopped;
	else if (st->stopping)
		text = "shutting down";
	else if (st->rival != NODE_RIVAL_NONE)
		text = st->rival_reason;
	else if (st->removed)
		text = REMOVED_TEXT;
	else if (st->leader[0] == '\0')
		text = "no leader known";
	else if (contact_ms < 0)
		text = "no contact yet";
	else if (contact_ms > 5000)
		text = contact;
	else if (!node_is_reconciled(s->shared->node))
		text = "not caught up since start";
	else if (st->room.out && st->role != RAFT_LEADER)
		text = "cannot append to the log: the disk is full";
	else if (node_staleness_ms(s->shared->node) > 5000)
		text = "cannot append to the log: more than 5s behind the leader";
	else if (st->apply_overdue)
		text = "cannot apply committed entries; check its disk";
	else if (s->shared->auth && fsm_domain_version(s->shared->fsm, FSM_DOMAIN_USERS) == 0)
		text = "no users yet";
	if (text[0] != '\0' && !st->configured)
		snprintf(why, cap, "%s: %s", text, st->waiting);
	else
		snprintf(why, cap, "%s", text);
	return text[0] == '\0';
}

/* Readiness is slow to change, so that a load balancer does not drop a server for one slow write. A reader that can
 * try another server should not wait that long. */
bool svc_is_current(struct svc *s)
{
	const int64_t lag_ms = node_staleness_ms(s->shared->node) - node_contact_age_ms(s->shared->node);
	char why[300];

	return lag_ms <= CURRENT_LAG_MS && svc_is_ready(s, why, sizeof(why));
}

static void note_block(struct svc *s, struct svc_answer *a)
{
	struct json_writer w;

	if (!node_rival_is_final(svc_node_status(s, NULL)->rival))
		return;
	svc_fail_open(a, &w);
	json_field_bool(&w, "blocked", true);
	json_field_cstr(&w, "reason", svc_node_status(s, NULL)->rival_reason);
	svc_fail_close(a, &w);
}

bool svc_refuse_second_cluster(struct svc *s, struct svc_answer *a)
{
	const struct node_status *st = svc_node_status(s, NULL);

	if (st->rival == NODE_RIVAL_NONE)
		return false;
	svc_fail_write(a, 503, "not_ready", "none", 0, "%s", st->rival_reason);
	note_block(s, a);
	return true;
}

bool svc_refuse_removed(struct svc *s, struct svc_answer *a)
{
	if (!svc_node_status(s, NULL)->removed)
		return false;
	svc_fail_write(a, 503, "not_ready", "none", 0, REMOVED_TEXT);
	return true;
}

/* The probe needs no login. The reason for a stop can quote paths and records. */
static const char *public_reason(struct svc *s, const char *why)
{
	const struct node_status *st = svc_node_status(s, NULL);

	if (s->shared->auth && st->stopped[0] != '\0')
		return "this server has stopped; `veena status` and its log have the reason";
	return why;
}

int svc_readyz(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	char why[NODE_REASON_SIZE];

	(void)txn;
	(void)rq;
	if (svc_is_ready(s, why, sizeof(why))) {
		struct json_writer w = { .out = &a->body };

		json_begin_object(&w);
		json_field_cstr(&w, "status", "ready");
		svc_certificate_degraded(s, &w);
		json_end_object(&w);
		svc_answer_json(a, 200);
		return 0;
	}
	svc_fail(a, 503, "not_ready", NULL, "metastore: node is not ready: %s", public_reason(s, why));
	note_block(s, a);
	return 0;
}
