/* service/auth/auth_internal.h - what auth.c and known.c share. */
#ifndef SERVICE_AUTH_AUTH_INTERNAL_H
#define SERVICE_AUTH_AUTH_INTERNAL_H

#include <openssl/evp.h>

#include "service/auth/auth.h"

struct auth_known {
	struct auth *auth;
	EVP_MAC_CTX *mac; /* HMAC-SHA256 with the process's key */
	uint64_t clock;   /* counts uses */
	struct auth_user *sets[AUTH_KNOWN_SETS][AUTH_WAYS];
};

EVP_MAC_CTX *auth_mac_new(struct auth *au);
void auth_mac_free(EVP_MAC_CTX *mac); /* accepts NULL */

/* bearer.c. ERR_NOTFOUND: the token is not valid. auth_verify_token leaves the expiry to its caller. */
MUST_CHECK int auth_verify_token(struct svc *s, struct store_txn *txn, struct str text, struct svc_principal *p);
MUST_CHECK int auth_recheck_token(struct store_txn *txn, const struct svc_principal *p, raft_index users_version);
bool auth_is_expired(const struct svc_principal *p);

#endif /* SERVICE_AUTH_AUTH_INTERNAL_H */
