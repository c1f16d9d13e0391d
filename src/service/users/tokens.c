/* Create, list and revoke bearer tokens. */
#include <string.h>

#include "base/clock.h"
#include "base/rand.h"
#include "fsm/users/users.h"
#include "service/write.h"

struct token_create {
	struct str username, note;
	struct opt_i64 ttl_s;
};

static const struct field create_fields[] = {
	FIELD(STR, token_create, username, "username", FIELD_REQUIRED),
	FIELD(STR, token_create, note, "note", FIELD_OMITEMPTY),
	FIELD(OPT_I64, token_create, ttl_s, "ttl_s", 0),
};
const struct record_type token_create_type = RECORD_TYPE("token create", token_create, create_fields);

struct token_write {
	struct bearer_token record;
	char id[HEX64_SIZE], text[TOKEN_TEXT_SIZE], hash[TOKEN_HASH_SIZE];
};

static void put_token(struct json_writer *w, const struct bearer_token *token, const char *text)
{
	json_begin_object(w);
	record_write_json_fields(&bearer_token_type, token, RECORD_PUBLIC, w);
	json_field_bool(w, "expired", token_is_expired(token->expires_at_ms, clock_wall_ms()));
	if (text)
		json_field_cstr(w, "token", text);
	json_end_object(w);
}

int svc_token_list(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	struct bearer_token token = { .id = rq->page_token.len ? rq->page_token : STR_LIT("") };
	struct json_writer w = { .out = &a->body };
	struct str last = STR_LIT("");
	uint64_t count = 0, id;
	int rc;

	if (token.id.len && !hex64_parse(token.id, &id)) {
		svc_fail(a, 400, "bad_parameter", "page_token", "page_token must be a next_page_token of this list");
		return 0;
	}
	json_begin_object(&w);
	json_key(&w, "tokens");
	json_begin_array(&w);
	while ((rc = fsm_next_token(txn, token.id, &s->arena, &token)) == 0) {
		if (rq->user.len && !str_eq(token.username, rq->user))
			continue;
		if (count++ == rq->limit)
			break;
		put_token(&w, &token, NULL);
		last = token.id;
	}
	if (rc != 0 && rc != ERR_NOTFOUND)
		return rc;
	json_end_array(&w);
	json_field_str(&w, "next_page_token", rc == 0 ? last : STR_LIT(""));
	json_end_object(&w);
	svc_answer_json(a, 200);
	return 0;
}

/* As with its password, only the root user manages the root user's tokens. */
static enum svc_verdict check_owner(struct svc_task *t, struct store_txn *txn, const struct bearer_token *token,
                                    struct svc_answer *a, int *rc)
{
	struct str record;
	struct user user;

	*rc = fsm_get_user(txn, token->username, &record);
	if (*rc == 0)
		*rc = record_read_json(&user_type, record, &t->arena, &user, NULL, NULL);
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	t->target = str_of(arena_printf(&t->arena, STR_FMT "/" STR_FMT, STR_ARG(token->username), STR_ARG(token->id)));
	if (!user.root || t->write->rights->user.root)
		return SVC_VERDICT_OK;
	svc_fail_write(a, 403, "forbidden", "none", fsm_reader_index(&t->svc->reader),
	               "only the root user may create or revoke its tokens");
	return SVC_VERDICT_REFUSED;
}

static bool create_parse(struct svc_task *t, struct svc_answer *a)
{
	struct token_write *w = t->data;
	struct token_create body;
	uint8_t secret[TOKEN_SECRET_SIZE];
	uint64_t id;

	if (!svc_write_read_body(t, &token_create_type, &body, a))
		return false;
	if (!rule_user_name(body.username))
		return svc_bad_field(a, "username", "username: not a valid user name");
	if (body.note.len > TOKEN_NOTE_MAX)
		return svc_bad_field(a, "note", "note: must be at most 256 bytes");
	if (body.ttl_s.set && (body.ttl_s.value < 1 || body.ttl_s.value > TOKEN_TTL_MAX_S))
		return svc_bad_field(a, "ttl_s", "ttl_s: must be 1 second to 100 years; omit it for no expiry");
	rand_secure(&id, sizeof(id));
	rand_secure(secret, sizeof(secret));
	hex64(w->id, id);
	token_format(id, secret, w->text);
	explicit_bzero(secret, sizeof(secret));
	token_hash(str_of(w->text), w->hash);
	w->record = (struct bearer_token){
		.id = str_of(w->id),
		.username = body.username,
		.hash = str_of(w->hash),
		.note = body.note,
		.created_by = svc_actor(&t->rq.principal),
		.created_at_ms = clock_wall_ms(),
	};
	if (body.ttl_s.set)
		w->record.expires_at_ms = w->record.created_at_ms + (uint64_t)body.ttl_s.value * 1000;
	t->target = body.username;
	return true;
}

static enum svc_verdict create_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	const struct token_write *w = t->data;

	RETURN_UNLESS_OK(svc_write_add(t, txn, CMD_TOKEN_CREATE, &w->record, a, rc));
	return check_owner(t, txn, &w->record, a, rc);
}

/* The route takes no Idempotency-Key, because that would store this response in the log and the database. */
static void create_answer(struct svc_task *t, raft_index index, struct svc_answer *a)
{
	const struct token_write *w = t->data;

	put_token(&(struct json_writer){ .out = &a->body }, &w->record, w->text);
	svc_answer_json(a, 201);
	a->index = index;
}

static void create_cleanup(struct svc_task *t)
{
	struct token_write *w = t->data;

	explicit_bzero(w->text, sizeof(w->text));
}

const struct svc_write_kind svc_token_create_kind = {
	.state_size = sizeof(struct token_write),
	.uses_reserve = true, /* A low disk must not lock out brokers whose tokens expire. */
	.parse = create_parse,
	.check = create_check,
	.answer = create_answer,
	.cleanup = create_cleanup,
};

static enum svc_verdict revoke_check(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc)
{
	struct bearer_token *token = t->data;
	const int found = fsm_get_token(txn, t->rq.id, &t->arena, token);

	if (found == ERR_NOTFOUND)
		return svc_write_refuse(t, FSM_TOKEN_NOT_FOUND, "", a);
	*rc = found;
	if (*rc != 0)
		return SVC_VERDICT_FAILED;
	RETURN_UNLESS_OK(check_owner(t, txn, token, a, rc));
	return svc_write_add(t, txn, CMD_TOKEN_REVOKE, &(struct cmd_token_revoke){ t->rq.id }, a, rc);
}

const struct svc_write_kind svc_token_revoke_kind = {
	.state_size = sizeof(struct bearer_token),
	.uses_reserve = true,
	.check = revoke_check,
	.answer = svc_write_no_content,
};
