/* Validate a node's own certificate as its clients and peers will. Private to net/. Thread: any. */
#ifndef NET_CERTS_H
#define NET_CERTS_H

#include <openssl/types.h>

#include "net/tls.h"

/* Does the certificate name this node id or this host? Either may be NULL. */
bool net_cert_names(X509 *cert, const char *id, const char *host);
bool net_cert_allows(X509 *cert, bool as_client);

/* Checks the usage, names and chain of the certificate in `ctx`, and reads its dates. ERR_INVALID: it can never work.
 * Wrong dates are left to the caller. */
MUST_CHECK int net_cert_check(SSL_CTX *ctx, const struct net_tls_files *f, struct net_tls_status *out, struct err *e);

#endif /* NET_CERTS_H */
