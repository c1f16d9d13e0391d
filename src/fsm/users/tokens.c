/* Bearer tokens, in x_tokens by id. A revocation advances the version of the users, which invalidates cached logins. */
#include "fsm/users/users_internal.h"

int fsm_get_token(struct store_txn *txn, struct str id, struct arena *arena, struct bearer_token *out)
{
	struct str record;
	uint64_t number;
	const int rc = hex64_parse(id, &number) ? store_get(txn, STORE_X_TOKENS, id, &record) : ERR_NOTFOUND;
	if (rc)
		return rc;
	return record_read_json(&bearer_token_type, arena_str(arena, record), arena, out, NULL, NULL) ? ERR_CORRUPT : 0;
}

int fsm_next_token(struct store_txn *txn, struct str after, struct arena *arena, struct bearer_token *out)
{
	struct str id;
	const int rc = store_find(txn, STORE_X_TOKENS, after, true, &id, NULL);
	return rc ? rc : fsm_get_token(txn, id, arena, out);
}

/* Otherwise they would work for the next user of that name. TOKENS_MAX bounds the scan. */
int tokens_delete_of_user(struct apply *a, struct str username)
{
	struct bearer_token t = { .id = STR_LIT("") };
	int rc = 0;
	while (rc == 0 && (rc = fsm_next_token(a->txn, t.id, a->arena, &t)) == 0) {
		if (str_eq(t.username, username))
			rc = fsm_del(a, STORE_X_TOKENS, t.id);
	}
	return rc == ERR_NOTFOUND ? 0 : rc;
}

/* Expired tokens stay listed, to explain a failed login, until their space is needed. */
static int free_space(struct apply *a)
{
	struct bearer_token t = { .id = STR_LIT("") };
	bool freed = false;
	uint64_t count;
	int rc = store_count(a->txn, STORE_X_TOKENS, &count);
	if (rc || count < TOKENS_MAX)
		return rc;
	while (rc == 0 && (rc = fsm_next_token(a->txn, t.id, a->arena, &t)) == 0) {
		if (!token_is_expired(t.expires_at_ms, a->time_ms))
			continue;
		if (is_judging(a))
			return 0;
		freed = true;
		fsm_touch(a, FSM_DOMAIN_USERS);
		rc = fsm_del(a, STORE_X_TOKENS, t.id);
	}
	return rc != ERR_NOTFOUND ? rc : freed ? 0 : FSM_TOKEN_LIMIT;
}

int fsm_token_create(struct apply *a, const void *command)
{
	const struct bearer_token *t = command;
	struct str record;
	uint64_t id;
	if (!hex64_parse(t->id, &id) || t->note.len > TOKEN_NOTE_MAX)
		return FSM_INVALID;
	int rc = fsm_get_user(a->txn, t->username, &record);
	if (rc)
		return rc == ERR_NOTFOUND ? FSM_USER_NOT_FOUND : rc;
	rc = store_get(a->txn, STORE_X_TOKENS, t->id, &record);
	if (rc != ERR_NOTFOUND)
		return rc ? rc : FSM_INVALID;
	rc = free_space(a);
	return rc || is_judging(a) ? rc : fsm_put_record(a, STORE_X_TOKENS, t->id, &bearer_token_type, t, 0);
}

int fsm_token_revoke(struct apply *a, const void *command)
{
	const struct cmd_token_revoke *c = command;
	struct bearer_token t;
	const int rc = fsm_get_token(a->txn, c->id, a->arena, &t);
	if (rc || is_judging(a))
		return rc == ERR_NOTFOUND ? FSM_TOKEN_NOT_FOUND : rc;
	fsm_touch(a, FSM_DOMAIN_USERS);
	return fsm_del(a, STORE_X_TOKENS, c->id);
}
