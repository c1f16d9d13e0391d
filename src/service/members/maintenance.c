/* Start, stop and list the maintenance of members, and report it in health and metrics. */
#include "service/members/maintenance.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/prom.h"
#include "fsm/workers/workers.h"
#include "service/describe/condition.h"
#include "service/members/members.h"

#define NAMES_SHOWN 5

struct maintenance_start {
	struct str_list members, ignore;
	struct str reason;
	struct opt_i64 for_s;
};
static const struct field start_fields[] = {
	FIELD(STR_LIST, maintenance_start, members, "members", FIELD_REQUIRED),
	FIELD(STR, maintenance_start, reason, "reason", FIELD_OPTIONAL),
	FIELD(OPT_I64, maintenance_start, for_s, "for_s", 0),
	FIELD(STR_LIST, maintenance_start, ignore, "ignore", FIELD_OPTIONAL),
};
const struct record_type maintenance_start_type = RECORD_TYPE("maintenance start", maintenance_start, start_fields);
const struct record_type maintenance_stop_type = { "maintenance stop", start_fields, 1,
	                                           sizeof(struct maintenance_start) };

struct maintenance_write {
	struct maintenance_start body;
	struct cmd_maintenance_start command;
	struct str voters[RAFT_SERVERS_MAX];
	const char *risks[STOP_RISK_COUNT]; /* A description of each risk that the request has, or NULL. */
};

static const struct {
	const char *code, *effect;
} risks[STOP_RISK_COUNT] = {
	[STOP_ONLY_REPLICA] = { "only_replica", "without replication would go offline" },
	[STOP_LAST_IN_SYNC] = { "last_in_sync", "would have no in-sync replica left" },
	[STOP_BELOW_MIN] = { "min_in_sync_at_risk", "would have fewer in-sync replicas than min_in_sync" },
	[STOP_NO_FAILOVER] = { "no_failover", "would get no new leader while failover is paused or held" },
};

const char *svc_stop_risk_code(enum stop_risk risk)
{
	return risks[risk].code;
}

const char *svc_describe_stop_risk(enum stop_risk risk, const struct fsm_stop_impact *impact, struct arena *arena)
{
	return arena_printf(arena, "%" PRIu64 " partition%s %s, starting with " STR_FMT "/%" PRIu32, impact->count,
	                    impact->count == 1 ? "" : "s", risks[risk].effect, STR_ARG(impact->topic),
	                    impact->partition);
}

static bool check_ids(struct str_list ids, struct svc_answer *a)
{
	if (ids.count == 0 || ids.count > MAINTENANCE_MEMBERS_MAX)
		return svc_bad_field(a, "members", "members: must list 1 to 1000 ids");
	for (size_t i = 0; i < ids.count; i++)
		if (!rule_member_id(ids.items[i]))
			return svc_bad_field(a, "members", "members: an id has 1 to 63 of the characters A-Za-z0-9._-");
	return true;
}

/* The other risks would leave a leadership that cannot be handed over. */
static bool parse_ignored(struct str_list codes, uint32_t *out, struct svc_answer *a)
{
	for (size_t i = 0; i < codes.count; i++) {
		if (i == STOP_RISK_COUNT)
			return svc_bad_field(a, "ignore", "ignore: must list at most 4 codes");
		if (str_is(codes.items[i], svc_stop_risk_code(STOP_ONLY_REPLICA)))
			*out |= 1u << STOP_ONLY_REPLICA;
		else if (str_is(codes.items[i], svc_stop_risk_code(STOP_BELOW_MIN)))
			*out |= 1u << STOP_BELOW_MIN;
		else
			return svc_bad_field(a, "ignore", "ignore: expected only_replica or min_in_sync_at_risk");
	}
	return true;
}

static bool start_parse(struct svc_task *t, struct svc_answer *a)
{
	struct maintenance_write *w = t->data;
	struct maintenance_start *b = &w->body;

	if (!svc_write_read_body(t, &maintenance_start_type, b, a) || !check_ids(b->members, a))
		return false;
	if (!rule_pause_reason(b->reason))
		return svc_bad_field(a, "reason", "reason: must be at most 256 bytes of text");
	if (b->for_s.set && (b->for_s.value < 1 || b->for_s.value > MAINTENANCE_MAX_S))
		return svc_bad_field(a, "for_s", "for_s: must be 1 to 2592000 (30 days)");
	w->command = (struct cmd_maintenance_start){
		.members = b->members,
		.reason = b->reason.p ? b->reason : STR_LIT(""),
		.for_s = b->for_s.set ? (uint32_t)b->for_s.value : MAINTENANCE_DEFAULT_S,
	};
	return parse_ignored(b->ignore, &w->command.ignore, a);
}

/* Only the leader knows which voters respond, so the command carries that. */
static void plan_quorum(struct svc_task *t)
{
	const struct node_status *st = svc_node_status(t->svc, NULL);
	struct maintenance_write *w = t->data;
	uint32_t voters = 0, healthy = 0;
	bool includes_voter = false;

	for (uint32_t i = 0; i < st->conf.count; i++) {
		const struct str name = str_of(st->conf.servers[i].name);

		if (!st->conf.servers[i].voter)
			continue;
		voters++;
		if (svc_server_is_healthy(st, i))
			w->voters[healthy++] = arena_str(&t->arena, name);
		for (size_t k = 0; k < w->body.members.count; k++)
			includes_voter |= str_eq(name, w->body.members.items[k]);
	}
	w->command.voters = (struct str_list){ w->voters, includes_voter ? healthy : 0 };
	w->command.quorum = includes_voter ? voters / 2 + 1 : 0;
}

static bool is_listed(struct str_list ids, struct str id)
{
	for (size_t i = 0; i < ids.count; i++)
		if (str_eq(ids.items[i], id))
			return true;
	return false;
}

void svc_describe_maintenance(const struct fsm_members *members, struct str_list except, struct buf *out)
{
	size_t n = 0;

	FSM_EACH_MEMBER (m, members)
		if (fsm_in_maintenance(m) && !is_listed(except, m->id) && n++ < NAMES_SHOWN)
			buf_printf(out, "%s" STR_FMT, n > 1 ? ", " : "", STR_ARG(m->id));
	if (n > NAMES_SHOWN)
		buf_printf(out, " and %zu more", n - NAMES_SHOWN);
	if (n > 0)
		buf_printf(out, " %s in maintenance", n == 1 ? "is" : "are");
}

static void refuse(struct svc_task *t, const struct fsm_members *members, struct svc_answer *a)
{
	const struct maintenance_write *w = t->data;
	struct svc_fault faults[STOP_RISK_COUNT + 1];
	struct buf text = { 0 }, others = { 0 };
	struct json_writer out;
	size_t count = 0;

	if (fsm_maintenance_breaks_quorum(members, &w->command))
		faults[count++] =
		    (struct svc_fault){ "quorum_at_risk", .text = "the remaining voters would lack a quorum" };
	for (unsigned risk = 0; risk < STOP_RISK_COUNT; risk++) {
		if (!w->risks[risk] || (w->command.ignore & (1u << risk)))
			continue;
		faults[count] = (struct svc_fault){ .code = svc_stop_risk_code(risk) };
		snprintf(faults[count++].text, sizeof(faults->text), "%s", w->risks[risk]);
	}
	for (size_t i = 0; i < count; i++)
		buf_printf(&text, "%s%s (%s)", i ? "; " : "", faults[i].text, faults[i].code);
	svc_describe_maintenance(members, w->body.members, &others);
	svc_fail_write(a, 409, "cannot_spare", "none", fsm_reader_index(&t->svc->reader), "%s%s%s", buf_cstr(&text),
	               others.len ? "; " : "", buf_cstr(&others));
	svc_fail_open(a, &out);
	json_key(&out, "reasons");
	svc_put_faults(&out, faults, count);
	svc_fail_close(a, &out);
	buf_fini(&text);
	buf_fini(&others);
}

static int describe_risks(struct svc_task *t, struct store_txn *txn, const struct fsm_members *members)
{
	struct maintenance_write *w = t->data;
	struct fsm_stop_impact impact[STOP_RISK_COUNT];
	const int rc = fsm_stop_impact(txn, members, w->body.members, false, 0, impact);

	for (unsigned risk = 0; rc == 0 && risk < STOP_RISK_COUNT; risk++) {
		w->risks[risk] = impact[risk].count ? svc_describe_stop_risk(risk, &impact[risk], &t->arena) : NULL;
		if (w->risks[risk] && (w->command.ignore & (1u << risk)))
			svc_write_warn(t, svc_stop_risk_code(risk), impact[risk].count, "%s", w->risks[risk]);
	}
	return rc;
}

static bool has_other_worker(const struct fsm_members *workers, struct str topic, struct str_list except)
{
	FSM_EACH_MEMBER (m, workers)
		if (fsm_worker_receives(m, topic) && !is_listed(except, m->id))
			return true;
	return false;
}

/* This is not a refusal, because the shards keep running, and move as soon as another worker starts. */
static void warn_of_last_worker(struct svc_task *t, struct store_txn *txn, const struct fsm_members *workers)
{
	const struct str_list ids = ((const struct maintenance_write *)t->data)->body.members;
	struct fsm_topic topic;

	FSM_EACH_MEMBER (m, workers) {
		if (!is_listed(ids, m->id))
			continue;
		struct fsm_served_iter it = { .txn = txn, .topics = m->topics };
		bool is_last = false;

		while (!is_last && fsm_served_next(&it, &topic))
			is_last = !has_other_worker(workers, topic.name, ids);
		fsm_served_close(&it);
		if (!is_last)
			continue;
		svc_write_warn(t, "last_worker", topic.partition_count,
		               "no other worker can take the shards of " STR_FMT "; start one before you stop " STR_FMT,
		               STR_ARG(topic.name), STR_ARG(m->id));
		return;
	}
}

static int predict_handover(struct svc_task *t, struct store_txn *txn, const struct fsm_members *members)
{
	const struct str_list ids = ((const struct maintenance_write *)t->data)->body.members;
	uint64_t workers = 0, shards = 0, leaderships = 0;

	for (size_t i = 0; i < ids.count; i++) {
		struct fsm_member_counts counts;
		const int rc = fsm_get_member_counts(txn, ids.items[i], &counts);

		if (rc != 0)
			return rc;
		if (fsm_members_find_any(members, ids.items[i])->kind == FSM_KIND_WORKER) {
			workers++;
			shards += counts.owned;
		} else {
			leaderships += counts.leads;
		}
	}
	if (workers < ids.count && leaderships == 0)
		svc_write_predict(t, "leader_changes", "no leader changes, and no replica moves");
	else if (workers < ids.count)
		svc_write_predict(t, "leader_changes", "other replicas take over %s, and no replica moves",
		                  svc_count(&t->arena, leaderships, "leadership"));
	if (workers > 0 && shards == 0)
		svc_write_predict(t, "moves", "no shard moves");
	else if (workers > 0)
		svc_write_predict(t, "moves", "this change moves %s to other workers",
		                  svc_count(&t->arena, shards, "shard"));
	return 0;
}

static void predict_return(struct svc_task *t, const struct fsm_members *members)
{
	const struct str_list ids = ((const struct maintenance_write *)t->data)->body.members;
	uint64_t down = 0;

	for (size_t i = 0; i < ids.count; i++)
		down += svc_member_is_down(t->svc, fsm_members_find_any(members, ids.items[i]));
	if (ids.count == 1)
		svc_write_predict(t, "return", STR_FMT " returns to service, and must not be stopped any more",
		                  STR_ARG(ids.items[0]));
	else
		svc_write_predict(t, "return", "%zu members return to service, and must not be stopped any more",
		                  ids.count);
	if (down > 0)
		svc_write_predict(t, "still_down", "%s %s still down", svc_count(&t->arena, down, "member"),
		                  down == 1 ? "is" : "are");
}

/* Loads the member table, and names an id that is not in it. */
static enum svc_verdict check_members(struct svc_task *t, const struct fsm_members **members, struct svc_answer *a,
                                      int *rc)
{
	const struct str_list ids = ((const struct maintenance_write *)t->data)->body.members;
	struct err e;

	*rc = fsm_reader_members(&t->svc->reader, members, &e);
	if (*rc)
		return SVC_VERDICT_FAILED;
	for (size_t i = 0; i < ids.count; i++) {
		if (fsm_members_find_any(*members, ids.items[i]))
			continue;
		svc_fail_write(a, 404, "member_not_found", "none", fsm_reader_index(&t->svc->reader),
		               "member " STR_FMT " not found", STR_ARG(ids.items[i]));
		return SVC_VERDICT_REFUSED;
	}
	return SVC_VERDICT_OK;
}

static enum svc_verdict start_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct maintenance_write *w = t->data;
	const struct fsm_members *members;

	RETURN_UNLESS_OK(check_members(t, &members, a, rc));
	w->command.author = svc_actor(&t->rq.principal);
	plan_quorum(t);
	const enum svc_verdict v = svc_write_add(t, txn, CMD_MAINTENANCE_START, &w->command, a, rc);

	/* Counting reads every partition of the members, so it is left to the check whose result is sent. */
	if (v == SVC_VERDICT_REFUSED && svc_has_code(a, "cannot_spare") && svc_write_is_confirmed(t)) {
		*rc = describe_risks(t, txn, members);
		if (*rc != 0)
			return SVC_VERDICT_FAILED;
		refuse(t, members, a);
	}
	if (v != SVC_VERDICT_OK)
		return v;
	if (w->command.ignore)
		*rc = describe_risks(t, txn, members);
	warn_of_last_worker(t, txn, members->workers);
	if (*rc == 0 && t->rq.dry_run)
		*rc = predict_handover(t, txn, members);
	return *rc == 0 ? SVC_VERDICT_OK : SVC_VERDICT_FAILED;
}

static void put_members(const struct maintenance_write *w, struct json_writer *out)
{
	json_key(out, "members");
	json_begin_array(out);
	for (size_t i = 0; i < w->body.members.count; i++)
		json_put_str(out, w->body.members.items[i]);
	json_end_array(out);
}

static void start_intents(struct svc_task *t, struct json_writer *out)
{
	json_begin_object(out);
	json_field_cstr(out, "op", "maintenance");
	put_members(t->data, out);
	json_end_object(out);
}

static void answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	struct json_writer out = { .out = &a->body };

	json_begin_object(&out);
	put_members(t->data, &out);
	json_end_object(&out);
	svc_answer_json(a, 200);
	a->index = index;
}

const struct svc_write_kind svc_maintenance_start_kind = {
	.state_size = sizeof(struct maintenance_write),
	.uses_reserve = true,
	.replans = true,
	.parse = start_parse,
	.check = start_check,
	.answer = answer,
	.intents = start_intents,
};

static bool stop_parse(struct svc_task *t, struct svc_answer *a)
{
	struct maintenance_write *w = t->data;

	return svc_write_read_body(t, &maintenance_stop_type, &w->body, a) && check_ids(w->body.members, a);
}

static enum svc_verdict stop_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	const struct maintenance_write *w = t->data;
	const struct cmd_maintenance_end cmd = { .members = w->body.members };
	const struct fsm_members *members;

	RETURN_UNLESS_OK(check_members(t, &members, a, rc));
	predict_return(t, members);
	return svc_write_add(t, txn, CMD_MAINTENANCE_END, &cmd, a, rc);
}

const struct svc_write_kind svc_maintenance_stop_kind = {
	.state_size = sizeof(struct maintenance_write),
	.uses_reserve = true,
	.parse = stop_parse,
	.check = stop_check,
	.answer = answer,
};

int svc_maintenance_list(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	struct json_writer w = { .out = &a->body };
	const struct fsm_members *members;
	struct fsm_member_counts counts;
	struct err e;
	int rc = fsm_reader_members(&s->reader, &members, &e);

	(void)rq;
	if (rc != 0)
		return rc;
	json_begin_object(&w);
	json_key(&w, "members");
	json_begin_array(&w);
	FSM_EACH_MEMBER (m, members) {
		if (rc != 0 || !fsm_in_maintenance(m))
			continue;
		rc = fsm_get_member_counts(txn, m->id, &counts);
		json_begin_object(&w);
		json_field_str(&w, "id", m->id);
		record_write_json_fields(&maintenance_type, &m->maintenance, RECORD_PUBLIC, &w);
		json_field_u64(&w, "leads", m->kind == FSM_KIND_WORKER ? counts.owned : counts.leads);
		json_field_bool(&w, "up", fsm_member_is_serving(m));
		json_end_object(&w);
	}
	json_end_array(&w);
	json_end_object(&w);
	svc_answer_json(a, 200);
	return rc;
}

void svc_maintenance_metrics(const struct fsm_members *members, struct buf *out)
{
	prom_put_head(out, "veena_member_maintenance", "gauge", "1 for each member that is in maintenance.");
	FSM_EACH_MEMBER (m, members) {
		if (!fsm_in_maintenance(m))
			continue;
		buf_puts(out, "veena_member_maintenance{member=\"");
		prom_put_label(out, m->id);
		buf_puts(out, "\"} 1\n");
	}
}
