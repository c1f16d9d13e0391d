#include "service/auth/logins.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/clock.h"
#include "base/prom.h"
#include "fsm/users/users.h"
#include "fsm/workers/names.h"
#include "fsm/workers/workers.h"
#include "service/auth/auth.h"
#include "service/auth/work_grants.h"
#include "service/status/status.h"

#define WARNING_MAX_MS (UINT64_C(30) * 86400 * 1000)
#define NAMES_SHOWN 5

/* ---- recording ---- */

bool svc_login_is_new(struct svc_task *t, struct str member)
{
	const struct svc_principal *p = &t->rq.principal;
	struct broker_login last;
	struct store_txn *txn;
	struct err e;

	if (!t->svc->shared->auth || fsm_read(&t->svc->reader, &txn, &e) != 0)
		return false;
	return fsm_get_login(txn, member, &last) != 0 || last.credential != p->credential ||
	       !str_is(last.username, p->name);
}

/* A forwarded principal does not say whether its credential is a token, so that is looked up. */
enum svc_verdict svc_login_add(struct svc_task *t, struct store_txn *txn, struct str member, struct svc_answer *a,
                               int *rc)
{
	const struct svc_principal *p = &t->rq.principal;
	struct broker_login login = { .member = member, .username = str_of(p->name), .credential = p->credential };
	struct bearer_token token;
	char id[HEX64_SIZE];

	if (!svc_login_is_new(t, member))
		return SVC_VERDICT_OK;
	hex64(id, p->credential);
	if (fsm_get_token(txn, str_of(id), &t->arena, &token) == 0) {
		login.is_token = true;
		login.created_at_ms = token.created_at_ms;
		login.expires_at_ms = token.expires_at_ms;
	}
	return svc_write_add(t, txn, CMD_BROKER_LOGIN, &login, a, rc);
}

/* ---- reporting ---- */

static bool get_login(struct svc *s, struct store_txn *txn, struct str member, struct broker_login *out)
{
	return s->shared->auth && fsm_get_login(txn, member, out) == 0;
}

static const char *find_missing_grant(const struct rights *rights, struct str member, struct str topics)
{
	if (topics.len == 0)
		return rights_may(rights, "member", member) ? NULL : "its user lacks the member grant";
	return work_grants_suffice(rights, topics) ? NULL : "its user lacks the work grant";
}

const char *svc_login_check(struct svc *s, struct store_txn *txn, const struct broker_login *login, struct str topics)
{
	struct svc_principal p = { .credential = login->credential };
	const struct rights *rights;
	struct str record;

	if (!s->shared->auth || login->username.len == 0)
		return NULL;
	snprintf(p.name, sizeof(p.name), STR_FMT, STR_ARG(login->username));
	const int rc = auth_rights_of(s, txn, &p, &rights);

	if (rc != ERR_NOTFOUND)
		return rc ? NULL : find_missing_grant(rights, login->member, topics);
	if (fsm_get_user(txn, login->username, &record) == ERR_NOTFOUND)
		return "its user was deleted, with any token";
	if (!login->is_token)
		return "its password was changed";
	return token_is_expired(login->expires_at_ms, clock_wall_ms()) ? "its token has expired"
	                                                               : "its token was revoked";
}

const char *svc_login_problem(struct svc *s, struct store_txn *txn, struct str member)
{
	struct str topics;
	struct broker_login login;

	if (!get_login(s, txn, member, &login) || fsm_get_wanted_topics(txn, member, &topics) != 0)
		return NULL;
	return svc_login_check(s, txn, &login, topics);
}

void svc_login_describe(struct store_txn *txn, struct str member, struct buf *out)
{
	struct broker_login login;

	if (fsm_get_login(txn, member, &login) != 0)
		return;
	if (login.is_token)
		buf_printf(out, "token %016" PRIx64, login.credential);
	else
		buf_puts(out, "the password");
	buf_printf(out, " of user " STR_FMT, STR_ARG(login.username));
}

/* The same rule as for certificates. */
static bool expires_soon(const struct broker_login *login, uint64_t now_ms)
{
	const uint64_t quarter_ms = (login->expires_at_ms - login->created_at_ms) / 4;

	return now_ms + (quarter_ms < WARNING_MAX_MS ? quarter_ms : WARNING_MAX_MS) >= login->expires_at_ms;
}

static bool uses_expiring_token(struct svc *s, struct store_txn *txn, const struct fsm_member *m,
                                struct broker_login *out)
{
	return fsm_member_is_serving(m) && get_login(s, txn, m->id, out) && out->expires_at_ms != 0;
}

static void put_time_left(struct buf *out, uint64_t until_ms, uint64_t now_ms)
{
	const uint64_t left_s = until_ms > now_ms ? (until_ms - now_ms + 999) / 1000 : 0;

	if (left_s == 0)
		buf_puts(out, " has expired");
	else if (left_s < 120)
		buf_printf(out, " expires in %" PRIu64 " s", left_s);
	else if (left_s < 7200)
		buf_printf(out, " expires in %" PRIu64 " minutes", left_s / 60);
	else if (left_s < 172800)
		buf_printf(out, " expires in %" PRIu64 " hours", left_s / 3600);
	else
		buf_printf(out, " expires in %" PRIu64 " days", left_s / 86400);
}

void svc_login_alarms(struct svc *s, struct store_txn *txn, const struct fsm_members *members, svc_alarm_fn *fn,
                      void *arg)
{
	const uint64_t now_ms = clock_wall_ms();
	struct broker_login login, first = { 0 };
	struct buf text = { 0 }, names = { 0 };
	size_t count = 0;

	FSM_EACH_MEMBER (m, members) {
		if (!uses_expiring_token(s, txn, m, &login) || !expires_soon(&login, now_ms))
			continue;
		if (count == 0 || login.expires_at_ms < first.expires_at_ms)
			first = login;
		if (count++ < NAMES_SHOWN)
			buf_printf(&names, "%s" STR_FMT, names.len ? ", " : "", STR_ARG(m->id));
	}
	if (count == 0)
		return;
	svc_login_describe(txn, first.member, &text);
	put_time_left(&text, first.expires_at_ms, now_ms);
	buf_printf(&text, "; %zu member%s a new token: %s%s; see `veena logins`", count,
	           count == 1 ? " needs" : "s need", buf_cstr(&names), count > NAMES_SHOWN ? ", ..." : "");
	fn(arg, SVC_ALARM_TOKEN_EXPIRING, buf_cstr(&text), 0);
	buf_fini(&text);
	buf_fini(&names);
}

void svc_login_metrics(struct svc *s, struct store_txn *txn, const struct fsm_members *members, struct buf *out)
{
	struct broker_login login;
	uint64_t first_ms = UINT64_MAX;

	FSM_EACH_MEMBER (m, members)
		if (uses_expiring_token(s, txn, m, &login) && login.expires_at_ms < first_ms)
			first_ms = login.expires_at_ms;
	prom_put_head(
	    out, "veena_broker_token_not_after_seconds", "gauge",
	    "Unix time at which the first token that a live broker or worker uses expires; absent if none does.");
	if (first_ms != UINT64_MAX)
		buf_printf(out, "veena_broker_token_not_after_seconds %" PRIu64 "\n", first_ms / 1000);
}

/* A worker's record has only the part of its patterns that the current grants allow. */
static void put_patterns(struct json_writer *w, struct store_txn *txn, struct str member)
{
	struct str topics;

	if (fsm_get_wanted_topics(txn, member, &topics) != 0 || !memchr(topics.p, '*', topics.len))
		return;
	json_key(w, "topics");
	json_begin_array(w);
	for (struct str topic; fsm_names_next(&topics, &topic);)
		json_put_str(w, topic);
	json_end_array(w);
}

static void put_login(struct json_writer *w, struct store_txn *txn, const struct broker_login *login, bool is_live,
                      const char *problem)
{
	char id[HEX64_SIZE];

	hex64(id, login->credential);
	json_begin_object(w);
	json_field_str(w, "member", login->member);
	json_field_bool(w, "live", is_live);
	json_field_str(w, "username", login->username);
	if (login->is_token)
		json_field_cstr(w, "token_id", id);
	if (login->expires_at_ms)
		json_field_u64(w, "expires_at_ms", login->expires_at_ms);
	if (problem)
		json_field_cstr(w, "problem", problem);
	put_patterns(w, txn, login->member);
	json_end_object(w);
}

/* Users may change their own password, so they must be able to see which members that would lock out. */
static bool may_see(const struct svc *s, const struct svc_request *rq, const struct broker_login *login)
{
	return s->rights->is_admin || str_is(login->username, rq->principal.name);
}

int svc_login_list(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	struct json_writer w = { .out = &a->body };
	const struct fsm_members *members;
	struct fsm_worker_name name;
	struct broker_login login;
	struct err e;
	const int rc = fsm_reader_members(&s->reader, &members, &e);

	if (rc != 0)
		return rc;
	json_begin_object(&w);
	json_key(&w, "logins");
	json_begin_array(&w);
	FSM_EACH_MEMBER (m, members)
		if (get_login(s, txn, m->id, &login) && may_see(s, rq, &login))
			put_login(&w, txn, &login, fsm_member_is_serving(m), svc_login_problem(s, txn, m->id));
	for (struct str key = { 0 }; s->shared->auth && fsm_next_worker_name(txn, &key, &name) == 0;)
		if (!name.has_returned && name.login.username.len > 0 && may_see(s, rq, &name.login))
			put_login(&w, txn, &name.login, false, svc_login_check(s, txn, &name.login, name.topics));
	json_end_array(&w);
	json_end_object(&w);
	svc_answer_json(a, 200);
	return 0;
}
