/* net/tls.h - certificates, and the TLS of one connection.
 *
 * A struct net_tls holds a certificate with its key and, between nodes, the authority that signed everybody's: then
 * each side asks for the other's certificate. It may be loaded anew at any time; connections keep what they began with.
 * TLS 1.2 and 1.3, ciphers with forward secrecy and authentication of the data, no renegotiation, no compression.
 *
 * A session never waits: the handshake goes on within recv and send, and either may have to wait for the other
 * direction of the socket, which `read_wants` and `write_wants` of the session say. It has no time limit of its own:
 * its owner has one from the connection's first moment. It writes by write(2): the process ignores SIGPIPE.
 * Ownership: a session belongs to its stream (net/stream.h).   Thread: struct net_tls any; a session, one at a time.
 */
#ifndef NET_TLS_H
#define NET_TLS_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/err.h"

struct net_tls;
struct net_tls_session;

enum net_direction { NET_READ = 1, NET_WRITE = 2 }; /* bits; libev's own */

/* Paths of PEM files; ca NULL: the other side is not asked who it is. */
struct net_tls_files {
	const char *cert, *key, *ca;
	/* The certificate must name one of these; `listed_host` is from --peers. Without `host`, only the key and
	 * the dates are checked. */
	const char *id, *host, *listed_host;
};

struct net_validity {
	int64_t not_before, not_after; /* Unix seconds; both 0: there is no such certificate */
};

/* Of the active certificate. An error with code 0 is absent. */
struct net_tls_status {
	const struct net_tls_files *files;
	struct net_validity leaf, ca;
	struct err warning; /* a wrong name or chain that may still work, as the other side has its own CAs */
	struct err reload;  /* why the last reload failed */
};

enum net_expiry { NET_CERT_VALID, NET_CERT_EXPIRING, NET_CERT_EXPIRED /* or not yet valid */ };

/* Copies `files`. ERR_INVALID names the file that is unreadable or has a wrong key, usage, name or chain. */
MUST_CHECK int net_tls_new(const struct net_tls_files *files, struct net_tls **out, struct err *e);
void net_tls_free(struct net_tls *t); /* sessions may still live; accepts NULL */
/* Reads the files again, for new sessions. Also fails on wrong dates, and on a warning that the active certificate does
 * not have. After an error the active certificate stays. */
MUST_CHECK int net_tls_reload(struct net_tls *t, struct err *e);
void net_tls_get_status(struct net_tls *t, struct net_tls_status *out);
enum net_expiry net_tls_expiry(const struct net_tls_status *s, int64_t now_s, struct err *e); /* `e` unless valid */

/* Over a connected, non-blocking descriptor, which stays the caller's. NULL: no memory for it. */
struct net_tls_session *net_tls_session_new(struct net_tls *t, int fd, bool is_client);
void net_tls_session_free(struct net_tls_session *s); /* says goodbye if that does not wait; accepts NULL */

/* > 0 bytes moved, 0 would wait, -ENODATA the end of the stream, -EPROTO the other side breaks TLS or is not believed
 * (net_tls_session_why), else -errno. After an error each further call repeats it. */
ssize_t net_tls_session_recv(struct net_tls_session *s, void *p, size_t n);
/* What waited has to be offered again: the same bytes first, at least as many. */
ssize_t net_tls_session_send(struct net_tls_session *s, const void *p, size_t n);
void net_tls_session_end(struct net_tls_session *s); /* nothing more will be sent */

enum net_direction net_tls_session_read_wants(const struct net_tls_session *s);
enum net_direction net_tls_session_write_wants(const struct net_tls_session *s);
/* Bytes may wait that the socket no longer holds: recv again before waiting for it. */
bool net_tls_session_has_more(const struct net_tls_session *s);
/* True if a server's next read may be the costly step of the handshake, with the key exchange and the signature. */
bool net_tls_session_awaits_hello(const struct net_tls_session *s);
const char *net_tls_session_why(const struct net_tls_session *s); /* a sentence about -EPROTO */
bool net_tls_session_is_http(const struct net_tls_session *s);    /* -EPROTO, and what came was plain HTTP */

/* True: the other side showed a certificate, signed by our authority, that names `id` or `host` (either NULL: not
 * looked for) and may be used as server and as client. The handshake is over. */
bool net_tls_session_names(const struct net_tls_session *s, const char *id, const char *host);
bool net_tls_session_is_mutual(const struct net_tls_session *s);

#endif /* NET_TLS_H */
