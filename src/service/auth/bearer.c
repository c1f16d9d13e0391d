/* Verify bearer tokens. They cannot be guessed and are cheap to check, so they bypass the throttle and bcrypt. */
#include <openssl/crypto.h>
#include <stdio.h>

#include "base/clock.h"
#include "fsm/users/users.h"
#include "service/auth/auth_internal.h"

static int get_token(struct store_txn *txn, uint64_t id, struct arena *arena, struct bearer_token *out)
{
	char text[HEX64_SIZE];

	hex64(text, id);
	return fsm_get_token(txn, str_of(text), arena, out);
}

static bool matches(const struct bearer_token *token, struct str text)
{
	char hash[TOKEN_HASH_SIZE];

	token_hash(text, hash);
	return token->hash.len == sizeof(hash) - 1 && CRYPTO_memcmp(token->hash.p, hash, token->hash.len) == 0;
}

int auth_verify_token(struct svc *s, struct store_txn *txn, struct str text, struct svc_principal *p)
{
	struct arena arena = { 0 };
	struct bearer_token token;
	struct auth_user *u;

	*p = (struct svc_principal){ .by_token = true };
	int rc = token_parse_id(text, &p->credential) ? get_token(txn, p->credential, &arena, &token) : ERR_NOTFOUND;

	if (rc == 0)
		rc = matches(&token, text) ? auth_get_user(s, txn, token.username, &u) : ERR_NOTFOUND;
	if (rc == 0) {
		snprintf(p->name, sizeof(p->name), "%s", u->name);
		p->root = u->rights.user.root;
		p->version = u->version;
		p->expires_at_ms = token.expires_at_ms;
	}
	arena_fini(&arena);
	return rc;
}

bool auth_is_expired(const struct svc_principal *p)
{
	return p->expires_at_ms && token_is_expired(p->expires_at_ms, clock_wall_ms());
}

/* A forwarded principal carries only its name and credential, so the leader looks the token up again. */
int auth_recheck_token(struct store_txn *txn, const struct svc_principal *p, raft_index users_version)
{
	struct arena arena = { 0 };
	struct bearer_token token;

	if (p->by_token && p->version == users_version)
		return auth_is_expired(p) ? ERR_NOTFOUND : 0;
	int rc = get_token(txn, p->credential, &arena, &token);

	if (rc == 0 && (!str_is(token.username, p->name) || token_is_expired(token.expires_at_ms, clock_wall_ms())))
		rc = ERR_NOTFOUND;
	arena_fini(&arena);
	return rc;
}
