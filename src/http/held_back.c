#include "http/held_back.h"

#include "model/commands.h"
#include "service/ops.h"
#include "service/response.h"

static void fail(const struct net_hello *leader, struct svc_answer *a)
{
	buf_fini(&a->body);
	*a = (struct svc_answer){ 0 };
	svc_fail_write(a, 412, "held_back", "none", 0,
	               "the release on the leader %s is too old for this request; upgrade that server first",
	               leader->name);
	svc_fail_add_blocker(a, leader->name);
}

/* 0.1.0 reads the API marker as a comment and runs the policy as API 1, where patterns silently match other strings. */
bool http_hold_back_request(const struct net_hello *leader, const struct svc_request *rq, struct svc_answer *a)
{
	const bool is_push = rq->op == SVC_POLICY_PUT || rq->op == SVC_POLICIES_PUT;

	if (leader->entry_types >= CMD_POLICY_PUSH_2 || !is_push || !str_contains(rq->body, "--!veena"))
		return false;
	fail(leader, a);
	return true;
}

static bool has_valid_body(const struct svc_request *rq)
{
	const struct record_type *type = svc_ops[rq->op].body;
	struct arena arena = { 0 };
	const bool valid =
	    type && record_read_json(type, rq->body, &arena, arena_zalloc(&arena, type->size), NULL, NULL) == 0;

	arena_fini(&arena);
	return valid;
}

/* Compatibility code: an early release has no code for a method that a route lacks, so this matches its released text.
 * Quotes in users' text are escaped, so it can match only the response's own field. */
static bool is_legacy_method_refusal(struct str body)
{
	return str_contains(body, "\"error\":\"this path does not take ");
}

void http_hold_back_response(const struct net_hello *leader, const struct svc_request *rq, struct svc_answer *a)
{
	const struct str body = { (const char *)a->body.data, a->body.len };

	if (leader->entry_types >= COMMAND_MAX || a->status < 400 || !(svc_ops[rq->op].flags & OP_WRITE))
		return;
	/* Quotes in users' text are escaped, so these can match only the response's own fields. */
	if (a->status == 405 || str_contains(body, "\"code\":\"no_such_path\"") || is_legacy_method_refusal(body) ||
	    (str_contains(body, "\"code\":\"unknown_field\"") && has_valid_body(rq)))
		fail(leader, a);
}
