/* Return policies to earlier versions, or to their files or the built-in ones.
 *
 * Each policy gets its own command, and so its own version number. The commands share one entry, which makes a rollback
 * of several policies atomic. */
#include <string.h>

#include "fsm/policies/policies.h"
#include "service/policies/policies.h"

struct rollback_target {
	struct str kind;
	uint64_t version; /* 0: the file or built-in policy */
};

struct policies_rollback {
	struct record_list policies;
	struct str note;
	struct opt_u64 expected_version;
};

static const struct field target_fields[] = {
	FIELD(STR, rollback_target, kind, "kind", FIELD_REQUIRED),
	FIELD(U64, rollback_target, version, "version", FIELD_REQUIRED),
};
static const struct record_type rollback_target_type = RECORD_TYPE("rollback target", rollback_target, target_fields);

static const struct field rollback_fields[] = {
	FIELD_SUB(RECORD_LIST, policies_rollback, policies, "policies", FIELD_REQUIRED, rollback_target),
	FIELD(STR, policies_rollback, note, "note", FIELD_OPTIONAL),
	FIELD(OPT_U64, policies_rollback, expected_version, "expected_version", 0),
};
const struct record_type policies_rollback_type =
    RECORD_TYPE("rollback of policies", policies_rollback, rollback_fields);

struct rollback {
	struct rollback_target targets[POLICY_KIND_COUNT];
	size_t count;
	struct str note;
	struct opt_u64 expected_version;
	uint64_t first_version;         /* of those that this write creates */
	struct svc_fleet_changes fleet; /* of the placement policy */
	struct svc_policy_call call;
};

static void cleanup(struct svc_task *t)
{
	struct rollback *r = t->data;

	svc_policy_call_clear(&r->call);
}

static bool check_note(struct str note, struct svc_answer *a)
{
	return note.len <= POLICY_NOTE_MAX || svc_bad_field(a, "note", "note: at most 1024 bytes");
}

static bool delete_parse(struct svc_task *t, struct svc_answer *a)
{
	struct rollback *r = t->data;
	enum policy_kind unused;

	r->targets[r->count++] = (struct rollback_target){ t->rq.kind, 0 };
	r->note = t->rq.note;
	return svc_policy_kind(&t->rq, &unused, a);
}

static bool one_parse(struct svc_task *t, struct svc_answer *a)
{
	struct rollback *r = t->data;
	struct policy_rollback body;
	enum policy_kind unused;

	if (!svc_policy_kind(&t->rq, &unused, a) || !svc_write_read_body(t, &policy_rollback_type, &body, a))
		return false;
	if (body.version.value == 0)
		return svc_bad_field(
		    a, "version", "version: must be at least 1; use DELETE to return to the file or built-in policy");
	r->targets[r->count++] = (struct rollback_target){ t->rq.kind, body.version.value };
	r->note = body.note;
	return check_note(r->note, a);
}

static bool several_parse(struct svc_task *t, struct svc_answer *a)
{
	struct rollback *r = t->data;
	struct policies_rollback body;
	bool is_named[POLICY_KIND_COUNT] = { false };

	if (!svc_write_read_body(t, &policies_rollback_type, &body, a))
		return false;
	if (body.policies.count == 0)
		return svc_bad_field(a, "policies", "policies: must contain at least one policy");
	const struct rollback_target *targets = body.policies.items;

	for (size_t i = 0; i < body.policies.count; i++) {
		enum policy_kind kind;

		if (!policy_kind_find(targets[i].kind, &kind))
			return svc_bad_field(a, "policies",
			                     "policies: unknown policy kind; GET /v1/policies lists them");
		if (is_named[kind])
			return svc_bad_field(a, "policies", "policies: a kind may appear only once");
		is_named[kind] = true;
		r->targets[r->count++] = targets[i];
	}
	r->note = body.note;
	r->expected_version = body.expected_version;
	return check_note(r->note, a);
}

static bool has_kind(const struct rollback_target *target, enum policy_kind kind)
{
	return str_is(target->kind, policy_kind_name(kind));
}

static struct cmd_policy_return command_of(const struct svc_task *t, size_t i)
{
	const struct rollback *r = t->data;
	struct cmd_policy_return cmd = {
		.version = r->first_version + i,
		.kind = r->targets[i].kind,
		.to = r->targets[i].version,
		.author = svc_actor(&t->rq.principal),
		.note = r->note.p ? r->note : STR_LIT(""),
	};

	if (has_kind(&r->targets[i], POLICY_PLACEMENT)) {
		cmd.settings = r->fleet.stored;
		cmd.replaced_settings = r->fleet.replaced;
	}
	return cmd;
}

static enum svc_verdict add_target(struct svc_task *t, struct store_txn *txn, size_t i, struct svc_answer *a, int *rc)
{
	struct rollback *r = t->data;

	if (has_kind(&r->targets[i], POLICY_PLACEMENT)) {
		*rc = svc_fleet_changes_of_rollback(txn, r->targets[i].version, &t->arena, &r->fleet);
		if (*rc)
			return SVC_VERDICT_FAILED;
	}
	struct cmd_policy_return cmd = command_of(t, i);

	if (i == 0)
		return svc_write_add(t, txn, CMD_POLICY_RETURN_4, &cmd, a, rc);
	RETURN_UNLESS_OK(svc_write_add_dependent(t, CMD_POLICY_RETURN_4, &cmd, a));
	/* The earlier commands concern other kinds, and affect only this one's number. So the rest of it can be
	 * validated as if it came first, which lets a dry run report an unknown version. */
	cmd.version = r->first_version;
	return svc_write_validate(t, txn, CMD_POLICY_RETURN_4, &cmd, a, rc);
}

/* An earlier release may have stored the version. It only has to load: unlike a push it gets no trial run, because a
 * rollback is the way out of an incident. */
static enum svc_verdict check_loads(struct svc_task *t, struct svc_answer *a)
{
	struct rollback *r = t->data;
	struct opt_u64 versions[POLICY_KIND_COUNT] = { 0 };
	bool has_source = false;

	if (r->call.answered)
		return r->call.question->result == SVC_POLICY_YES ? SVC_VERDICT_OK
		                                                  : svc_policy_fail(r->call.question, a);
	for (size_t i = 0; i < r->count; i++) {
		enum policy_kind kind;

		(void)policy_kind_find(r->targets[i].kind, &kind); /* validated by parse */
		versions[kind] = (struct opt_u64){ .set = true, .value = r->targets[i].version };
		has_source |= r->targets[i].version > 0 || svc_control_has_file(kind);
	}
	if (!has_source)
		return SVC_VERDICT_OK;
	memcpy(svc_policy_call_init(&r->call, SVC_ASK_ROLLBACK)->versions, versions, sizeof(versions));
	return svc_policy_call_defer(t, &r->call);
}

static enum svc_verdict check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct rollback *r = t->data;
	struct str_pair kinds[POLICY_KIND_COUNT];

	for (size_t i = 0; i < r->count; i++)
		kinds[i] = (struct str_pair){ .key = r->targets[i].kind };
	RETURN_UNLESS_OK(
	    svc_policy_check_expected(t, txn, &(struct str_map){ kinds, r->count }, &r->expected_version, a, rc));
	*rc = fsm_get_policy_newest(txn, &r->first_version);
	if (*rc)
		return SVC_VERDICT_FAILED;
	r->first_version++;
	RETURN_UNLESS_OK(check_loads(t, a));
	for (size_t i = 0; i < r->count; i++)
		RETURN_UNLESS_OK(add_target(t, txn, i, a, rc));
	return SVC_VERDICT_OK;
}

static void intents(struct svc_task *t, struct json_writer *w)
{
	const struct rollback *r = t->data;

	for (size_t i = 0; i < r->count; i++) {
		json_begin_object(w);
		json_field_cstr(w, "op", r->targets[i].version ? "rollback" : "delete");
		json_field_str(w, "kind", r->targets[i].kind);
		json_field_u64(w, "version", r->first_version + i);
		if (has_kind(&r->targets[i], POLICY_PLACEMENT))
			svc_fleet_changes_write(w, &r->fleet);
		json_end_object(w);
	}
}

static void answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	const struct rollback *r = t->data;
	struct json_writer w = { .out = &a->body };

	json_begin_object(&w);
	json_field_u64(&w, "version", r->first_version + r->count - 1);
	json_key(&w, "policies");
	json_begin_array(&w);
	for (size_t i = 0; i < r->count; i++) {
		json_begin_object(&w);
		json_field_str(&w, "kind", r->targets[i].kind);
		json_field_u64(&w, "version", r->first_version + i);
		json_field_cstr(&w, "source", r->targets[i].version ? "pushed" : "file");
		json_end_object(&w);
	}
	json_end_array(&w);
	svc_fleet_changes_write(&w, &r->fleet);
	json_end_object(&w);
	svc_answer_json(a, 200);
	a->index = index;
}

#define ROLLBACK_KIND(parse_)                                                                                          \
	{                                                                                                              \
		.state_size = sizeof(struct rollback), .uses_reserve = true, .parse = (parse_), .check = check,        \
		.cleanup = cleanup, .intents = intents, .answer = answer,                                              \
	}

const struct svc_write_kind svc_policy_delete_kind = ROLLBACK_KIND(delete_parse);
const struct svc_write_kind svc_policy_rollback_kind = ROLLBACK_KIND(one_parse);
const struct svc_write_kind svc_policies_rollback_kind = ROLLBACK_KIND(several_parse);
