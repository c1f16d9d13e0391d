/* Parsing and validation steps that all writes share. */
#include <assert.h>
#include <inttypes.h>
#include <string.h>

#include "base/clock.h"
#include "service/auth/auth.h"
#include "service/legacy_entries.h"
#include "service/write.h"
#include "store/store.h"

void svc_write_fail_held_back(struct svc_task *t, unsigned type, struct svc_answer *a)
{
	const struct node_blocker *by = node_held_back_by(svc_node_status(t->svc, NULL), type);
	const struct command_info *info = command_info(type);

	if (by)
		node_note_held_back(t->svc->shared->node, type, by, false);
	if (by && by->awaits_policies)
		svc_fail_write(a, 412, "held_back", "none", 0,
		               "this write needs the new format, but the data migrates only once every active policy "
		               "has loaded; see `veena health`");
	else
		svc_fail_write(a, 412, "held_back", "none", 0,
		               "this write needs entry type %u (%s), but %s (build %s) supports types up to %" PRIu32
		               "; upgrade that member first, or remove its --max-entry-type",
		               type, info ? info->name : "unknown", by ? by->id : "a member",
		               by && by->build[0] ? by->build : "unknown", by ? by->entry_types : 0);
	svc_fail_add_blocker(a, by ? by->id : NULL);
}

bool svc_write_entry_enabled(struct svc_task *t, unsigned type)
{
	const struct node_blocker *by = node_held_back_by(svc_node_status(t->svc, NULL), type);

	if (by)
		node_note_held_back(t->svc->shared->node, type, by, true);
	return !by;
}

enum svc_verdict svc_write_require_entry(struct svc_task *t, unsigned type, struct svc_answer *a)
{
	if (!node_held_back_by(svc_node_status(t->svc, NULL), type))
		return SVC_VERDICT_OK;
	svc_write_fail_held_back(t, type, a);
	return SVC_VERDICT_FAILED;
}

enum svc_verdict svc_write_defer(struct svc_task *t, svc_task_fn *start)
{
	t->write->deferred = start;
	return SVC_VERDICT_DEFERRED;
}

enum svc_verdict svc_write_validate(struct svc_task *t, struct store_txn *txn, unsigned type, const void *command,
                                    struct svc_answer *a, int *rc)
{
	const struct fsm_question q = { type, command, clock_wall_ms(), t->write->topic };
	struct fsm_hint hint = { "" };
	struct err e = { 0 };
	const int result = fsm_judge(txn, &q, &t->arena, &hint, &e);

	if (result < 0) {
		*rc = result;
		return SVC_VERDICT_FAILED;
	}
	return result == 0 ? SVC_VERDICT_OK : svc_write_refuse(t, result, hint.name, a);
}

enum svc_verdict svc_write_add_dependent(struct svc_task *t, unsigned type, const void *command, struct svc_answer *a)
{
	const struct node_blocker *by = node_held_back_by(svc_node_status(t->svc, NULL), type);
	struct entry_builder *entry = &t->write->entry;

	if (by && svc_add_legacy_command(entry, type, command))
		node_note_held_back(t->svc->shared->node, type, by, true);
	else
		entry_builder_add(entry, type, command);
	return svc_write_require_entry(t, entry->max_type, a);
}

enum svc_verdict svc_write_add(struct svc_task *t, struct store_txn *txn, unsigned type, const void *command,
                               struct svc_answer *a, int *rc)
{
	RETURN_UNLESS_OK(svc_write_add_dependent(t, type, command, a));
	return svc_write_validate(t, txn, type, command, a, rc);
}

static enum svc_verdict add_built(struct svc_task *t, struct store_txn *txn, const struct entry_builder *commands,
                                  struct svc_answer *a, int *rc)
{
	const struct entry_view view = entry_builder_view(commands);
	const uint8_t *at = NULL;
	struct entry_command first;
	struct err e;

	if (!entry_next(&view, &at, &first))
		return SVC_VERDICT_OK;
	RETURN_UNLESS_OK(svc_write_require_entry(t, commands->max_type, a));
	entry_builder_insert(&t->write->entry, t->write->entry.count, commands);
	void *command = arena_alloc(&t->arena, COMMAND_PAYLOAD_SIZE);

	if (entry_command_read(&first, &t->arena, command, &e) != 0)
		return svc_write_refuse(t, FSM_UNDECODABLE, "", a);
	return svc_write_validate(t, txn, first.type, command, a, rc);
}

enum svc_verdict svc_write_add_built(struct svc_task *t, struct store_txn *txn, struct entry_builder *commands,
                                     struct svc_answer *a, int *rc)
{
	const enum svc_verdict v = add_built(t, txn, commands, a, rc);

	entry_builder_fini(commands);
	return v;
}

bool svc_write_is_empty(const struct svc_task *t)
{
	return t->write->entry.count == 0;
}

enum svc_verdict svc_write_refuse(struct svc_task *t, int refusal, const char *hint, struct svc_answer *a)
{
	svc_fail_refusal(a, refusal, hint, fsm_reader_index(&t->svc->reader));
	return SVC_VERDICT_REFUSED;
}

enum svc_verdict svc_write_check_match(struct svc_task *t, const char *what, uint64_t own, struct svc_answer *a)
{
	switch (svc_etag_check_write(&t->rq, own, a)) {
	case SVC_PRECONDITION_MET: return SVC_VERDICT_OK;
	case SVC_PRECONDITION_FAILED:
		svc_fail_write(a, 412, "changed", "none", fsm_reader_index(&t->svc->reader),
		               "the %s %s; read it and try again", what,
		               t->rq.if_none_match.p ? "does not meet the request's preconditions"
		                                     : "no longer matches If-Match");
		return SVC_VERDICT_REFUSED;
	case SVC_PRECONDITION_UNREADABLE: break;
	}
	return SVC_VERDICT_FAILED;
}

bool svc_write_check_rules(int rc, const struct record_fault *fault, const struct err *e, struct svc_answer *a)
{
	if (rc == 0)
		return true;
	svc_fail(a, 400, fault->code, fault->field[0] ? fault->field : NULL, "%s", e->msg);
	return false;
}

bool svc_write_read_body(struct svc_task *t, const struct record_type *type, void *out, struct svc_answer *a)
{
	struct record_fault fault = { 0 };
	struct err e = { 0 };

	assert(type->count == 0 || type == svc_ops[t->rq.op].body);
	if (t->rq.body.len == 0 && svc_ops[t->rq.op].body_optional)
		return true;
	if (t->rq.body.len == 0) {
		svc_fail(a, 400, "bad_json", NULL, "the body is empty; send a JSON object");
		return false;
	}
	const int rc = record_read_json(type, t->rq.body, &t->arena, out, &fault, &e);

	return svc_write_check_rules(rc, &fault, &e, a);
}

/* What encoders make of nothing, and of an empty Lua table. */
bool svc_write_body_is_empty(const struct svc_task *t)
{
	return t->rq.body.len == 0 || str_is(t->rq.body, "null") || str_is(t->rq.body, "[]");
}

bool svc_write_no_body(struct svc_task *t, struct svc_answer *a)
{
	static const struct record_type nothing = { .name = "nothing" };
	char none;

	return svc_write_body_is_empty(t) || svc_write_read_body(t, &nothing, &none, a);
}

void svc_write_no_content(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	(void)t;
	a->status = 204;
	a->index = index;
}

enum svc_verdict svc_write_dry_run(struct svc_task *t, void (*intents)(struct svc_task *t, struct json_writer *w),
                                   struct svc_answer *a)
{
	struct json_writer w = { .out = &a->body };

	svc_dry_run_begin(&w, true);
	if (intents)
		intents(t, &w);
	svc_dry_run_end(&w, NULL, NULL);
	svc_answer_json(a, 200);
	a->index = fsm_reader_index(&t->svc->reader);
	return SVC_VERDICT_UNCHANGED;
}
