/* Errors as bodies: one writer, one table from the state machine's refusals to what a client sees. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "service/errors.h"
#include "service/members/refusal_advice.h"
#include "service/task.h"

static void put_error(struct svc_answer *a, const char *text, const char *field, const char *outcome, raft_index index)
{
	struct json_writer w = { .out = &a->body };

	if (!svc_code_find(a->status, a->code))
		log_error("svc.code", "status=%d code=%s error=\"the response uses an unregistered error code\"",
		          a->status, a->code);
	buf_clear(&a->body);
	json_begin_object(&w);
	json_field_cstr(&w, "error", text);
	json_field_cstr(&w, "code", a->code);
	if (field)
		json_field_cstr(&w, "field", field);
	if (outcome)
		json_field_cstr(&w, "outcome", outcome);
	if (index)
		json_field_u64(&w, "index", index);
	json_end_object(&w);
	buf_putc(&a->body, '\n');
	a->content_type = "application/json";
}

bool svc_has_code(const struct svc_answer *a, const char *code)
{
	return a->code && strcmp(a->code, code) == 0;
}

void svc_fail(struct svc_answer *a, int status, const char *code, const char *field, const char *fmt, ...)
{
	char text[512];
	va_list args;

	va_start(args, fmt);
	vsnprintf(text, sizeof(text), fmt, args);
	va_end(args);
	a->status = status;
	a->code = code;
	if (status == 503)
		a->retry_after_s = 1; /* of what changes nothing: it may be asked again */
	put_error(a, text, field, NULL, 0);
}

bool svc_bad_field(struct svc_answer *a, const char *field, const char *text)
{
	svc_fail(a, 400, "bad_field", field, "%s", text);
	return false;
}

void svc_fail_write(struct svc_answer *a, int status, const char *code, const char *outcome, raft_index index,
                    const char *fmt, ...)
{
	char text[512];
	va_list args;

	va_start(args, fmt);
	vsnprintf(text, sizeof(text), fmt, args);
	va_end(args);
	a->status = status;
	a->code = code;
	a->index = index;
	if (status == 503 && strcmp(outcome, "none") == 0)
		a->retry_after_s = 1; /* nothing happened, and it is a matter of time */
	put_error(a, text, NULL, status >= 500 ? outcome : NULL, index);
}

void svc_fail_open(struct svc_answer *a, struct json_writer *w)
{
	a->body.len -= strlen("}\n");
	*w = (struct json_writer){ .out = &a->body, .comma = a->body.len > strlen("{") };
}

void svc_fail_close(struct svc_answer *a, struct json_writer *w)
{
	json_end_object(w);
	buf_putc(&a->body, '\n');
}

void svc_fail_add_blocker(struct svc_answer *a, const char *id)
{
	struct json_writer w;

	svc_fail_open(a, &w);
	json_key(&w, "members");
	json_begin_array(&w);
	if (id)
		json_put_cstr(&w, id);
	json_end_array(&w);
	svc_fail_close(a, &w);
}

void svc_fail_not_leader(struct svc_answer *a)
{
	svc_fail_write(a, 503, "no_leader", "none", 0, "no leader is known; nothing was done, try again");
	a->not_leader = true;
}

void svc_dry_run_begin(struct json_writer *w, bool would)
{
	json_begin_object(w);
	json_field_bool(w, "dry_run", true);
	json_field_bool(w, "would", would);
	json_key(w, "intents");
	json_begin_array(w);
}

void svc_dry_run_end(struct json_writer *w, const char *code, const char *text)
{
	json_end_array(w);
	json_key(w, "reasons");
	json_begin_array(w);
	if (code) {
		json_begin_object(w);
		json_field_cstr(w, "code", code);
		json_field_cstr(w, "message", text);
		json_end_object(w);
	}
	json_end_array(w);
	json_end_object(w);
}

struct str svc_error_text(const struct svc_answer *a, struct arena *arena)
{
	struct json_reader r;

	json_reader_init(&r, (struct str){ (const char *)a->body.data, a->body.len }, 0);

	const enum json_event object = json_next(&r);
	const enum json_event key = json_next(&r);
	const enum json_event text = json_next(&r);

	if (object == JSON_OBJECT && key == JSON_KEY && text == JSON_STRING)
		return json_token_str(&r, arena);
	return (struct str){ "", 0 };
}

void svc_dry_run_refused(struct svc_answer *a, struct arena *arena)
{
	const char *code = a->code;
	struct str text = svc_error_text(a, arena);
	char copy[512];
	struct json_writer w = { .out = &a->body };

	snprintf(copy, sizeof(copy), STR_FMT, STR_ARG(text));
	buf_clear(&a->body);
	svc_dry_run_begin(&w, false);
	svc_dry_run_end(&w, code, copy);
	svc_answer_json(a, 200);
}

void svc_answer_json(struct svc_answer *a, int status)
{
	buf_putc(&a->body, '\n');
	a->status = status;
	a->code = NULL;
	a->content_type = "application/json";
}

/* `text` may hold one %s for the hint. */
static const struct refusal_row {
	int refusal;
	int status;
	const char *code;
	const char *text;
} refusal_rows[] = {
	{ FSM_UNSUPPORTED, 400, "bad_field", "this release does not support the operation" },
	{ FSM_INVALID, 400, "bad_field", "invalid argument" },
	{ FSM_TOPIC_NOT_FOUND, 404, "topic_not_found", "topic not found" },
	{ FSM_TOPIC_EXISTS, 409, "topic_exists", "topic already exists" },
	{ FSM_TOPIC_TWIN, 409, "topic_exists",
	  "topic already exists: %s differs only in letter case; choose another name" },
	{ FSM_TOPIC_CHANGED, 409, "topic_changed", "topic changed since it was read; read it and try again" },
	{ FSM_PARENT_NOT_FOUND, 404, "topic_not_found", "the parent topic was not found" },
	{ FSM_PARENT_CHANGED, 409, "topic_changed", "the parent topic changed since it was read" },
	{ FSM_CHILD_NOT_FOUND, 404, "child_not_found", "the child topic was not found" },
	{ FSM_CHILD_CHANGED, 409, "topic_changed", "the child topic changed since it was read" },
	{ FSM_NOT_LINKED, 404, "child_not_found", "the topic is not a child of this parent" },
	{ FSM_ROLE_CONFLICT, 409, "role_conflict", "the topics' roles do not allow this link" },
	{ FSM_ALREADY_ATTACHED, 409, "already_attached", "the child is already attached" },
	{ FSM_CHILD_LIMIT, 409, "child_limit", "the parent has the maximum number of children" },
	{ FSM_DELAY_TOO_LONG, 409, "delay_too_long",
	  "the parent's retention_ms must exceed the delay of child %s by at least one hour" },
	{ FSM_RETENTION_FLOOR, 409, "delay_too_long",
	  "a topic with remote children needs a retention_ms of 0 or at least 86400000" },
	{ FSM_STUB_IMMUTABLE, 409, "role_conflict", "this topic represents a remote child and cannot be altered" },
	{ FSM_SCHEMA_MISMATCH, 409, "schema_mismatch", "the topics' schemas differ" },
	{ FSM_SCHEMA_MANAGED, 409, "schema_managed",
	  "a child inherits its parent's schema; change the parent's instead" },
	{ FSM_SCHEMA_EXISTS, 409, "schema_conflict", "this schema version already exists" },
	{ FSM_SCHEMA_GAP, 409, "schema_conflict", "schema versions must be consecutive" },
	{ FSM_SCHEMA_FULL, 409, "schema_full", "the limit on schema versions or total schema size is reached" },
	{ FSM_RECOVERY_HOLD, 409, "recovery_hold",
	  "the recovery hold does not allow this yet; see `veena recovery status`" },
	{ FSM_RECOVERY_CHANGED, 409, "recovery_changed", "the recovery state changed during the request; retry" },
	{ FSM_ROLLBACK_HOLD, 409, "recovery_hold",
	  "the cluster was rolled back, so no assignment changes; see `veena recovery status`" },
	{ FSM_LOG_AT_RISK, 409, "recovery_hold",
	  "%s may store records of this partition that were not adopted; see `veena recovery status`" },
	{ FSM_NAME_REPORTED, 409, "recovery_hold",
	  "brokers store a topic of this name; run `veena recovery adopt`, or finish the recovery first" },
	{ FSM_DATA_LOSS, 409, "data_loss",
	  "the member may have records that no other has; start the brokers that are down, or set accept_data_loss to "
	  "proceed" },
	{ FSM_STORE_IN_USE, 409, "store_in_use",
	  "this store_id belongs to %s; start the broker under that id, or empty whichever disk is a copy" },
	{ FSM_OWNER_DOWN, 409, "owner_dead",
	  "cannot lower replicas: the leader %s is not serving; retry after the failover" },
	{ FSM_REPLICA_LIMIT, 409, "enough_replicas", "the partition already has the maximum of 16 replicas" },
	{ FSM_ASSIGNMENT_NOT_FOUND, 404, "partition_not_found", "the partition has no owner" },
	{ FSM_PARTITION_RANGE, 404, "partition_not_found", "the topic has no such partition" },
	{ FSM_PARTITION_ASSIGNED, 409, "already_owner", "the partition already has an owner" },
	{ FSM_MOVE_CHANGED, 409, "move_changed", "the move changed since it was read" },
	{ FSM_MOVE_IN_FLIGHT, 409, "move_in_flight",
	  "the partition is already moving; set expected_target to redirect the move, or abort it" },
	{ FSM_ALREADY_OWNER, 409, "already_owner", "the target already owns the partition" },
	{ FSM_REPLICATED, 409, "replicated", "the topic is replicated; add or remove replicas instead" },
	{ FSM_NO_MOVE, 404, "no_move", "the partition is not moving" },
	{ FSM_MOVE_LIMIT, 409, "move_in_flight", "max_moves moves are already in flight; wait, or raise the setting" },
	{ FSM_TARGET_NOT_ALIVE, 409, "target_not_alive", "%s is not alive; start it, or choose another target" },
	{ FSM_TARGET_DRAINING, 409, "target_draining", "%s is draining; choose another target" },
	{ FSM_TARGET_NOT_PLACEABLE, 409, "target_not_placeable",
	  "%s does not accept partitions; choose another target" },
	{ FSM_STALE_REGISTRATION, 409, "stale_registration",
	  "`replaces` is not the member's current registration; register again with the one in this response" },
	{ FSM_STALE_VERSION, 409, "stale_version", "the assignment changed; read it and try again" },
	{ FSM_LEASE_ACTIVE, 409, "lease_active",
	  "the previous leader may still be writing; stop it, or retry once its lease has run out" },
	{ FSM_STALE_EPOCH, 409, "stale_epoch", "the leader epoch does not match; read the assignment again" },
	{ FSM_NOT_REPLICATED, 409, "not_replicated", "the partition is not replicated" },
	{ FSM_NOT_IN_SYNC, 409, "not_in_sync", "the member has no in-sync replica of the partition" },
	{ FSM_LAST_IN_SYNC, 409, "not_in_sync", "cannot remove the leader's replica or the last in-sync replica" },
	{ FSM_MEMBER_NOT_FOUND, 404, "member_not_found", "member not found" },
	{ FSM_MEMBER_REMOVED, 409, "member_removed",
	  "the member was removed; if its store is empty, run " SVC_ADMIT_COMMAND ", or register with fresh: true" },
	{ FSM_MEMBER_IS_SERVER, 409, "member_is_server",
	  "this id belongs to a server; register the broker with another id" },
	{ FSM_MEMBER_ALIVE, 409, "member_alive",
	  "the member is alive and cannot be declared lost; decommission it, or wait until it is dead" },
	{ FSM_CANNOT_SPARE, 409, "cannot_spare",
	  "the cluster cannot spare that while %s is in maintenance; try again later" },
	{ FSM_IN_MAINTENANCE, 409, "in_maintenance",
	  "%s is in maintenance for another user or reason; see `veena members maintenance`" },
	{ FSM_STORE_CHANGED, 409, "store_changed",
	  "store_id changed while the member has partitions assigned; restore the old disk, or register with "
	  "accept_data_loss to recreate its unreplicated partitions empty" },
	{ FSM_STORE_REFUSED, 409, "store_changed",
	  "this is not the disk that the member had, and %s; mount that disk, or an empty one and "
	  "run " SVC_ADMIT_COMMAND },
	{ FSM_STORE_DUPLICATE, 409, "store_changed",
	  "the member's disk has been in use since this one first asked, so two brokers may have this id; give the one "
	  "at %s its own id, or if it replaces the other, stop that and run " SVC_ADMIT_COMMAND },
	{ FSM_SESSION_REPLACED, 409, "session_replaced",
	  "a newer process registered with this id and ended this session; stop serving" },
	{ FSM_STATELESS, 409, "stateless",
	  "the topic is stateless: its shards have no data, replicas or children, and only their workers hand them "
	  "over" },
	{ FSM_IS_WORKER, 409, "member_is_worker",
	  "this is for brokers, not for a worker, which stores nothing and is forgotten when it stops" },
	{ FSM_NOT_SERVED, 409, "target_not_placeable", "%s is not a worker of this topic; choose another target" },
	{ FSM_STOPPED, 409, "topic_stopped", "the topic is stopped; start it with `veena topics start`" },
	{ FSM_WORKER_LIMIT, 409, "worker_limit", "the cluster already has the maximum of 8192 members" },
	{ FSM_USER_NOT_FOUND, 404, "user_not_found", "user not found" },
	{ FSM_TOKEN_NOT_FOUND, 404, "token_not_found", "token not found" },
	{ FSM_TOKEN_LIMIT, 409, "token_limit", "the cluster has 10000 active tokens; revoke some first" },
	{ FSM_USER_EXISTS, 409, "user_exists", "user already exists" },
	{ FSM_REMOTE_NOT_FOUND, 404, "remote_not_found", "remote not found" },
	{ FSM_REMOTE_EXISTS, 409, "remote_exists", "a remote with this name already exists" },
	{ FSM_REMOTE_LIMIT, 409, "remote_limit", "the cluster already has the maximum of 64 remotes" },
	{ FSM_REMOTE_SALT_RACE, 409, "remote_changed", "another remote was created at the same time; try again" },
	{ FSM_REMOTE_KEY_EXHAUSTED, 412, "key_exhausted",
	  "the cluster secret has reached its encryption limit; rotate it" },
	{ FSM_REMOTE_CHANGED, 409, "remote_changed", "the remote changed since it was read (revision %s); try again" },
	{ FSM_REMOTE_IN_USE, 409, "remote_in_use",
	  "the remote is in use, for example by child %s; detach its children, or use force" },
	{ FSM_REMOTE_GONE, 409, "remote_not_found", "the remote does not exist" },
	{ FSM_REMOTE_CHILD_STALE, 409, "topic_changed", "the child was reattached since it was read; try again" },
	{ FSM_REMOTE_CHILD_LIMIT, 409, "child_limit", "the parent already has the maximum of 16 remote children" },
	{ FSM_REMOTE_TARGET_LINKED, 409, "target_linked", "child %s already sends to that remote topic" },
	{ FSM_POLICY_CHANGED, 412, "changed",
	  "the policy was changed concurrently (version %s); review it, then push again" },
	{ FSM_POLICY_NOT_FOUND, 404, "policy_not_found", "policy version not found" },
	{ FSM_ROOT_PROTECTED, 403, "root_protected", "the root user cannot be changed this way" },
};

const char *svc_refusal_code(int refusal)
{
	for (size_t i = 0; i < sizeof(refusal_rows) / sizeof(refusal_rows[0]); i++) {
		if (refusal_rows[i].refusal == refusal)
			return refusal_rows[i].code;
	}
	return "refused";
}

void svc_fail_refusal(struct svc_answer *a, int refusal, const char *hint, raft_index index)
{
	for (size_t i = 0; i < sizeof(refusal_rows) / sizeof(refusal_rows[0]); i++) {
		const struct refusal_row *r = &refusal_rows[i];
		const char *mark = strstr(r->text, "%s");

		if (r->refusal != refusal)
			continue;
		if (mark)
			svc_fail_write(a, r->status, r->code, "none", index, "%.*s%s%s", (int)(mark - r->text), r->text,
			               hint && hint[0] ? hint : "another", mark + 2);
		else
			svc_fail_write(a, r->status, r->code, "none", index, "%s", r->text);
		return;
	}
	svc_fail_write(a, 500, "refused", "none", index, "the state machine refused the entry: %s",
	               fsm_refusal_word(refusal));
}

void svc_fail_not_confirmed(struct svc_answer *a, enum svc_op op, const char *why)
{
	const char *what_now = svc_ops[op].flags & OP_CONFIRM ? "nothing is confirmed, so keep the data and try again"
	                                                      : "this request needs a leader, try again";

	buf_clear(&a->body);
	a->index = 0;
	a->etag[0] = '\0';
	svc_fail(a, 503, "not_confirmed", NULL, "%s: %s", why, what_now);
}

bool svc_refusal_is_conflict(int refusal)
{
	return refusal == FSM_TOPIC_CHANGED || refusal == FSM_PARENT_CHANGED || refusal == FSM_CHILD_CHANGED ||
	       refusal == FSM_SCHEMA_EXISTS || refusal == FSM_SCHEMA_GAP || refusal == FSM_MOVE_CHANGED ||
	       refusal == FSM_MOVE_IN_FLIGHT || refusal == FSM_NO_MOVE || refusal == FSM_REMOTE_SALT_RACE ||
	       refusal == FSM_POLICY_CHANGED || refusal == FSM_REMOTE_CHANGED || refusal == FSM_REMOTE_CHILD_STALE;
}
