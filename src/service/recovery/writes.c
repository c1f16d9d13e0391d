/* The operator's writes to a recovery hold: adopt, release, finish and hold.
 *
 * All but hold return the report of a survey. They propose as much of its plan as fits into one entry, and set `more`
 * if the client must repeat the request. */
#include <inttypes.h>
#include <stdio.h>

#include "base/fault.h"
#include "service/recovery/survey.h"
#include "service/write.h"

#define OPTION(kind, name) FIELD(kind, recovery_body, name, #name, FIELD_OMITEMPTY)
static const struct field adopt_fields[] = {
	OPTION(STR, topic),         OPTION(STR, topic_id), OPTION(BOOL, replace),
	OPTION(OPT_U64, partition), OPTION(STR, leader),   OPTION(STR_LIST, keep_settings),
};
static const struct field release_fields[] = {
	OPTION(STR, topic),  OPTION(STR, topic_id),          OPTION(OPT_U64, partition),
	OPTION(STR, leader), OPTION(BOOL, accept_data_loss),
};
static const struct field finish_fields[] = { OPTION(BOOL, accept_data_loss) };
static const struct field hold_fields[] = { OPTION(STR, predecessor), OPTION(BOOL, all_deletions) };
const struct record_type recovery_adopt_type = RECORD_TYPE("recovery adopt", recovery_body, adopt_fields);
const struct record_type recovery_release_type = RECORD_TYPE("recovery release", recovery_body, release_fields);
const struct record_type recovery_finish_type = RECORD_TYPE("recovery finish", recovery_body, finish_fields);
const struct record_type recovery_hold_type = RECORD_TYPE("recovery hold", recovery_body, hold_fields);

struct recovery_write {
	struct recovery_body body;
	struct survey survey;
};

/* A restore ends all sessions, so a running broker looks like a dead one until it has reported. The command waits for
 * that, but the route must not. */
static void put_release_warning(struct json_writer *w, const struct survey *s)
{
	char text[320];

	if (s->rq->op != SVC_RECOVERY_RELEASE || s->resumed == 0 || s->waiting.count == 0)
		return;
	(void)snprintf(text, sizeof(text),
	               "%" PRIu64
	               " member(s) have not reported; if one of them has a newer log, that log diverges from "
	               "the resumed partition; before a release, poll GET /v1/recovery until waiting_for lists only "
	               "brokers that are down",
	               s->waiting.count);
	json_field_cstr(w, "warning", text);
}

static void put_report(struct json_writer *w, const struct survey *s)
{
	json_begin_object(w);
	svc_survey_put_fields(w, s);
	put_release_warning(w, s);
	json_end_object(w);
}

static bool are_floor_settings(const struct str_list *names)
{
	if (names->count > floor_settings.count)
		return false;
	for (size_t i = 0; i < names->count; i++)
		if (!recovery_list_has(&floor_settings, names->items[i]))
			return false;
	return true;
}

static bool parse(struct svc_task *t, struct svc_answer *a)
{
	struct recovery_write *w = t->data;
	const struct recovery_body *b = &w->body;

	if (!svc_write_read_body(t, svc_ops[t->rq.op].body, &w->body, a))
		return false;
	if (b->topic.p && !rule_stored_topic_name(b->topic))
		return svc_bad_field(a, "topic", "topic is not a valid topic name");
	if (!b->topic.p && (b->topic_id.p || b->partition.set || b->leader.p))
		return svc_bad_field(a, "topic", "topic is required with topic_id, partition or leader");
	if (t->rq.op == SVC_RECOVERY_ADOPT && b->leader.p && !b->partition.set)
		return svc_bad_field(a, "partition", "partition is required with leader");
	if (b->topic_id.len && !rule_incarnation(b->topic_id))
		return svc_bad_field(a, "topic_id", "topic_id must be 16 hex digits");
	if (b->leader.p && !rule_member_id(b->leader))
		return svc_bad_field(a, "leader", "leader is not a valid member id");
	if (b->predecessor.p && !rule_incarnation(b->predecessor))
		return svc_bad_field(a, "predecessor", "predecessor must be a cluster id of 16 hex digits");
	if (!are_floor_settings(&b->keep_settings))
		return svc_bad_field(a, "keep_settings",
		                     "keep_settings may name only replicas, min_in_sync and retention_ms");
	if (b->topic.p)
		t->target = b->topic;
	return true;
}

/* The lists describe the plan. `active` and `held` describe the state after it. */
static void answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	struct recovery_write *w = t->data;
	struct fsm_recovery hold;
	struct store_txn *txn;
	struct err e;

	if (fsm_read(&t->svc->reader, &txn, &e) == 0 && fsm_get_recovery(txn, &hold) == 0)
		w->survey.hold = hold;
	put_report(&(struct json_writer){ .out = &a->body }, &w->survey);
	svc_answer_json(a, 200);
	a->index = index;
}

/* A diverged log can be a former leader's, and to serve it would drop writes that later leaders have acknowledged. */
static const char *advise_on_risk(const struct survey *s)
{
	if (s->counts[DIFFERENCE_DIVERGED] == 0)
		return "adopt their data, or set accept_data_loss";
	return "adopt a late broker's data, or save the logs and set accept_data_loss. Do not adopt the log of a "
	       "former leader, which lacks what later leaders acknowledged. To tell it from a late broker's log, see "
	       "docs/operations/recovery.md#the-diverged-log-of-a-former-leader";
}

/* Returns true if `a` holds a refusal. A server that has not reported counts too: a 0.1.0 broker beside it has no
 * session, so nothing shows whether one exists. */
static bool refuse_unsafe(const struct recovery_write *w, raft_index index, struct svc_answer *a)
{
	const struct survey *s = &w->survey;
	/* Any earlier report of a deleted topic may lack its last records. */
	const bool undoes_delete = w->body.topic_id.p && fsm_topic_was_deleted(s->txn, w->body.topic, w->body.topic_id);
	const uint64_t awaited = undoes_delete ? s->awaited : s->unreported;
	const bool only_holds_again = !s->resumed && (s->held_again || w->body.leader.p); /* That endangers no log. */
	const bool guarded = s->rq->op == SVC_RECOVERY_FINISH && !w->body.accept_data_loss;

	if (s->rq->op != SVC_RECOVERY_FINISH && s->hold.rolled_back)
		svc_fail_write(a, 409, "recovery_hold", "none", index,
		               "the cluster was rolled back; stop it and run `veena recover`");
	else if (s->rq->op == SVC_RECOVERY_ADOPT && awaited && !only_holds_again)
		svc_fail_write(a, 409, "recovery_hold", "none", index,
		               "%" PRIu64 " member(s) have not reported their inventory; wait for them, or use release",
		               awaited);
	else if (s->rq->op == SVC_RECOVERY_ADOPT && w->body.leader.p && (!s->adoptable || s->resumed))
		svc_fail_write(a, 409, "recovery_hold", "none", index,
		               "cannot adopt a log of " STR_FMT
		               ": it must be listed as diverged, the partition must not be held, and its brokers must "
		               "be running and support it; see docs/reference/recovery.md#holding-a-partition-again",
		               STR_ARG(w->body.leader));
	else if (guarded && s->hold.rolled_back)
		svc_fail_write(a, 409, "data_loss", "none", index,
		               "the cluster was rolled back; stop it and run `veena recover`, or set accept_data_loss");
	else if (guarded && fsm_has_unproven_reports(s->txn))
		svc_fail_write(a, 409, "data_loss", "none", index,
		               "a broker reports that the cluster was rolled back; if it was, stop it and run `veena "
		               "recover`, and otherwise set accept_data_loss");
	else if (guarded && ((s->at_risk && !SIM_FAULT("finish-ignores-risk")) || s->needed.count))
		svc_fail_write(a, 409, "data_loss", "none", index,
		               "%" PRIu64 " log(s) hold records that were not adopted, and %" PRIu64
		               " member(s) have not reported; %s",
		               s->at_risk, s->needed.count, advise_on_risk(s));
	else if (guarded && s->outdated)
		svc_fail_write(a, 409, "data_loss", "none", index,
		               "%" PRIu64
		               " partition(s) of a deleted topic have only outdated logs; release them, or set "
		               "accept_data_loss",
		               s->outdated);
	else
		return false;
	return true;
}

/* A mistyped name must not look like a partition that needs nothing. */
static int check_names(struct store_txn *txn, const struct recovery_write *w)
{
	const struct recovery_body *b = &w->body;
	struct fsm_topic topic;
	struct str record;
	int rc = b->leader.p ? fsm_get_member_record(txn, b->leader, &record) : 0;

	if (rc != 0 || !b->topic.p)
		return rc == ERR_NOTFOUND ? FSM_MEMBER_NOT_FOUND : rc;
	const uint64_t *counts = w->survey.counts;
	const bool adopts = counts[DIFFERENCE_NEW_TOPIC] || counts[DIFFERENCE_RECREATED];

	rc = fsm_get_topic(txn, b->topic, &topic);
	if (adopts || (rc == ERR_NOTFOUND && !b->topic_id.p && counts[DIFFERENCE_CONFLICT]))
		return 0;
	if (rc != 0)
		return rc == ERR_NOTFOUND ? FSM_TOPIC_NOT_FOUND : rc;
	if (b->topic_id.p && !str_eq(b->topic_id, fsm_topic_id(topic.record)))
		return FSM_TOPIC_CHANGED;
	return b->partition.set && b->partition.value >= topic.partition_count && !w->survey.resumed
	           ? FSM_PARTITION_RANGE
	           : 0;
}

static void intents(struct svc_task *t, struct json_writer *out)
{
	const struct recovery_write *w = t->data;

	put_report(out, &w->survey);
}

static enum svc_verdict check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct recovery_write *w = t->data;
	struct survey *s = &w->survey;
	const raft_index index = fsm_reader_index(&t->svc->reader);

	svc_survey_fini(s);
	int result = svc_survey_run(t->svc, txn, &t->rq, &w->body, false, s);

	/* Finding late logs takes a look at every report, so an adoption leaves that to its last request. */
	if (result == 0 && t->rq.op == SVC_RECOVERY_ADOPT && s->partial && !s->more) {
		svc_survey_fini(s);
		result = svc_survey_run(t->svc, txn, &t->rq, &w->body, true, s);
	}
	if (result == 0)
		result = check_names(txn, w);
	if (result > 0)
		return svc_write_refuse(t, result, "", a);
	*rc = result;
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	if (refuse_unsafe(w, index, a))
		return SVC_VERDICT_REFUSED;
	if (t->rq.op == SVC_RECOVERY_FINISH && !s->more &&
	    (s->hold.index || s->hold.rolled_back || fsm_has_unproven_reports(txn)))
		entry_builder_add(&s->commands, CMD_RECOVERY_FINISH, &(struct cmd_recovery_finish){ s->hold.evidence });
	s->more |= s->hold.rolled_back && s->hold.held > 0; /* The first request only dismisses the rollback. */
	if (t->rq.dry_run)                                  /* Its survey builds no commands. */
		return svc_write_dry_run(t, intents, a);
	return svc_write_add_built(t, txn, &s->commands, a, rc);
}

static void cleanup(struct svc_task *t)
{
	struct recovery_write *w = t->data;

	svc_survey_fini(&w->survey);
}

const struct svc_write_kind svc_recovery_kind = {
	.state_size = sizeof(struct recovery_write),
	.uses_reserve = true,
	.replans = true,
	.parse = parse,
	.check = check,
	.answer = answer,
	.cleanup = cleanup,
};

static enum svc_verdict hold_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	const struct recovery_write *w = t->data;
	const struct cmd_recovery_begin begin = { .predecessor = w->body.predecessor };
	const struct cmd_recovery_hold hold = { fsm_domain_version(t->svc->shared->fsm, FSM_DOMAIN_TOPICS) };

	RETURN_UNLESS_OK(svc_write_add(t, txn, CMD_RECOVERY_BEGIN, &begin, a, rc));
	if (w->body.all_deletions)
		return svc_write_add_dependent(t, CMD_RECOVERY_HOLD, &hold, a);
	return SVC_VERDICT_OK;
}

const struct svc_write_kind svc_recovery_hold_kind = {
	.state_size = sizeof(struct recovery_write),
	.uses_reserve = true,
	.parse = parse,
	.check = hold_check,
	.answer = svc_write_no_content,
};
