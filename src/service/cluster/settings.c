/* Read and change the cluster's settings. One that was never changed has the value of the leader's flag, so only the
 * leader responds. */

#include "service/fleet.h"
#include "service/members/copy_rate.h"
#include "service/status/layout.h"
#include "service/write.h"

/* Lists the settings that were never stored, and have their value from the placement policy's parameters. */
static void put_inherited(struct json_writer *w, const struct fsm_fleet *fleet)
{
	bool is_open = false;

	for (enum fsm_fleet_setting s = 0; s < FSM_FLEET_COUNT; s++) {
		if (fleet->is_stored[s] || fsm_fleet_is_default(fleet, s))
			continue;
		if (!is_open) {
			json_key(w, "from_placement");
			json_begin_array(w);
		}
		is_open = true;
		json_put_cstr(w, fsm_fleet_settings[s].name);
	}
	if (is_open)
		json_end_array(w);
}

static void put_fleet(struct json_writer *w, const struct fsm_fleet *fleet)
{
	for (enum fsm_fleet_setting s = 0; s < FSM_FLEET_COUNT; s++) {
		json_key(w, fsm_fleet_settings[s].name);
		fsm_fleet_write_value(w, s, str_of(fleet->values[s]));
	}
	put_inherited(w, fleet);
}

static void put_settings(const struct svc *s, const struct fsm_fleet *fleet, struct svc_answer *a)
{
	struct json_writer w = { .out = &a->body };

	json_begin_object(&w);
	for (int i = 0; i < FSM_SETTING_COUNT; i++)
		json_field_i64(&w, fsm_settings[i].name, svc_setting(s->shared, (enum fsm_setting)i));
	put_fleet(&w, fleet);
	json_end_object(&w);
	svc_answer_json(a, 200);
}

int svc_settings_get(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	struct fsm_fleet fleet;
	const int rc = svc_get_fleet(txn, &s->arena, &fleet);

	(void)rq;
	if (rc == 0)
		put_settings(s, &fleet, a);
	return rc;
}

/* ---- PATCH ---- */

struct settings_patch {
	struct opt_i64 values[FSM_SETTING_COUNT]; /* null resets a setting */
	struct str fleet_json[FSM_FLEET_COUNT];
	struct str fleet_values[FSM_FLEET_COUNT]; /* p NULL: unchanged */
	struct fsm_fleet fleet;                   /* after the change */
	struct str from_placement;                /* Ignored, so that a client can write back what it has read. */
};

#define PATCH_FIELD(id, word, ...) FIELD(OPT_I64, settings_patch, values[FSM_SETTING_##id], word, FIELD_NULLABLE),
#define FLEET_FIELD(id, word, ...)                                                                                     \
	FIELD(JSON, settings_patch, fleet_json[FSM_FLEET_##id], word, FIELD_OPTIONAL | FIELD_NULLABLE),
static const struct field patch_fields[] = { FIELD(JSON, settings_patch, from_placement, "from_placement",
	                                           FIELD_OPTIONAL),
	                                     FSM_SETTING_MAP(PATCH_FIELD) FSM_FLEET_MAP(FLEET_FIELD) };
const struct record_type settings_patch_type = RECORD_TYPE("settings", settings_patch, patch_fields);

static const struct opt_i64 *value_of(const struct settings_patch *p, int i)
{
	return &p->values[i];
}

static bool parse_fleet(struct svc_task *t, struct svc_answer *a)
{
	struct settings_patch *p = t->data;

	for (enum fsm_fleet_setting s = 0; s < FSM_FLEET_COUNT; s++) {
		const struct fsm_fleet_info *info = &fsm_fleet_settings[s];
		const char *problem = NULL;

		if (str_is(p->fleet_json[s], "null"))
			p->fleet_values[s] = str_of(info->value);
		else if (p->fleet_json[s].len)
			problem = fsm_fleet_parse(s, p->fleet_json[s], &t->arena, &p->fleet_values[s]);
		if (problem) {
			svc_fail(a, 400, "bad_field", info->name, "%s: %s, or null", info->name, problem);
			return false;
		}
	}
	return true;
}

/* Add the fleet settings that the request names, and apply them to p->fleet for the response. */
static enum svc_verdict add_fleet(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct settings_patch *p = t->data;
	const struct fsm_members *members;
	struct err e;

	*rc = svc_get_fleet(txn, &t->arena, &p->fleet);
	if (*rc == 0)
		*rc = fsm_reader_members(&t->svc->reader, &members, &e);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	for (enum fsm_fleet_setting s = 0; s < FSM_FLEET_COUNT; s++) {
		const struct str_pair item = { str_of(fsm_fleet_settings[s].name), p->fleet_values[s] };

		if (!item.value.p)
			continue;
		RETURN_UNLESS_OK(
		    svc_write_add(t, txn, CMD_FLEET_SETTINGS, &(struct cmd_fleet_settings){ { &item, 1 } }, a, rc));
		fsm_fleet_set(&p->fleet, s, item.value);
		const char *warning = svc_find_unused_tag(&p->fleet, s, members, &t->arena);

		if (warning)
			svc_write_warn(t, fsm_fleet_settings[s].name, 0, "%s", warning);
	}
	return SVC_VERDICT_OK;
}

static bool parse(struct svc_task *t, struct svc_answer *a)
{
	if (!svc_write_read_body(t, &settings_patch_type, t->data, a))
		return false;
	for (int i = 0; i < FSM_SETTING_COUNT; i++) {
		const struct opt_i64 *v = value_of(t->data, i);
		const struct fsm_setting_info *s = &fsm_settings[i];

		if (v->set && (v->value < s->least || v->value > s->most)) {
			svc_fail(a, 400, "bad_field", s->name, "%s: must be %lld to %lld, or null", s->name,
			         (long long)s->least, (long long)s->most);
			return false;
		}
	}
	const struct opt_i64 *rate = value_of(t->data, FSM_SETTING_MAX_COPY_RATE);

	if (rate->set && rate->value > 0 && rate->value < COPY_RATE_MIN) {
		svc_fail(a, 400, "bad_field", "max_copy_rate",
		         "max_copy_rate: counts bytes per second, and must be at least %d, or 0 for no limit",
		         COPY_RATE_MIN);
		return false;
	}
	struct opt_i64 *lag = &((struct settings_patch *)t->data)->values[FSM_SETTING_REPLICA_LAG];

	/* It is not stored, because a server of 0.8.0 would take a stored 0 for a limit that allows no lag at all. */
	if (lag->set && lag->value == 0)
		*lag = (struct opt_i64){ .null = true };
	return parse_fleet(t, a);
}

/* The value after this write: the request's, an earlier one's, or the flag's. */
static int64_t planned(const struct svc_task *t, enum fsm_setting s)
{
	const struct opt_i64 *v = value_of(t->data, (int)s);

	if (v->set)
		return v->value;
	return v->null ? t->svc->shared->flags[s] : svc_setting(t->svc->shared, s);
}

static int warn_of_copy_rate(struct svc_task *t)
{
	const struct opt_i64 *rate = value_of(t->data, FSM_SETTING_MAX_COPY_RATE);
	const struct fsm_members *members;
	struct err e;

	if (!rate->set || rate->value == 0)
		return 0;
	const int rc = fsm_reader_members(&t->svc->reader, &members, &e);

	if (rc == 0)
		svc_warn_of_ignored_copy_rate(t, members);
	return rc;
}

static enum svc_verdict check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	for (int i = 0; i < FSM_SETTING_COUNT; i++) {
		const struct opt_i64 *v = value_of(t->data, i);
		const struct cmd_setting cmd = { str_of(fsm_settings[i].name), { .value = v->value, .set = v->set } };

		if (v->set || v->null)
			RETURN_UNLESS_OK(svc_write_add(t, txn, fsm_setting_command((enum fsm_setting)i), &cmd, a, rc));
	}
	RETURN_UNLESS_OK(add_fleet(t, txn, a, rc));
	*rc = warn_of_copy_rate(t);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	if (!svc_write_is_empty(t) &&
	    planned(t, FSM_SETTING_DEAD_AFTER_S) * 1000 < 2 * planned(t, FSM_SETTING_MEMBER_HEARTBEAT_MS)) {
		svc_fail(a, 400, "bad_field", "dead_after_s",
		         "dead_after_s: must be at least twice member_heartbeat_ms, or one lost heartbeat would mark a "
		         "member dead");
		a->index = fsm_reader_index(&t->svc->reader);
		return SVC_VERDICT_REFUSED;
	}
	return SVC_VERDICT_OK;
}

static void answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	struct json_writer w = { .out = &a->body };

	json_begin_object(&w);
	for (int i = 0; i < FSM_SETTING_COUNT; i++)
		json_field_i64(&w, fsm_settings[i].name, planned(t, (enum fsm_setting)i));
	put_fleet(&w, &((struct settings_patch *)t->data)->fleet);
	json_end_object(&w);
	svc_answer_json(a, 200);
	a->index = index;
}

const struct svc_write_kind svc_settings_kind = {
	.state_size = sizeof(struct settings_patch),
	.parse = parse,
	.check = check,
	.answer = answer,
};
