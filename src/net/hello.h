/* net/hello.h - the first frames of every link: who are you, and can you prove it.
 *
 *   dialler                                   acceptor
 *   HELLO {version, purpose, who, nonce}  ->  checks it
 *                   checks it            <-   HELLO {version, who, nonce}
 *   PROOF {hmac}                          ->  checks it
 *                   checks it, up        <-   WELCOME {hmac}, up       or at any point REFUSED {why}, close
 *
 * hmac = HMAC-SHA256(cluster secret, label, side, both whole hellos), so it covers versions, purposes, identities and
 * both nonces and can be neither replayed nor reflected; the dialler proves first, so that whoever merely connects
 * learns nothing to test guesses on. Without a secret the proofs are empty. A side with a secret never talks to one
 * without. While a secret is being replaced, an acceptor that was given the previous one too takes a proof by it, and
 * answers by it; a dialler takes either, and proves itself by the one its owner chooses. Nothing is allocated here;
 * each check of version and size comes before what it guards.
 *
 * Two servers of different clusters get no link. If both hellos have a lineage, they still exchange their proofs first,
 * so that each can act on what the other is. Thread: any; a struct belongs to its link.
 */
#ifndef NET_HELLO_H
#define NET_HELLO_H

#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "model/commands.h"
#include "net/peers.h"
#include "net/stream.h"

enum net_purpose {
	NET_PURPOSE_PEER = 1,    /* frames between the nodes' consensus threads, from the dialler only */
	NET_PURPOSE_FORWARD = 2, /* forwarded requests and their answers, net/forward.h */
};

enum net_hello_frame {
	NET_FRAME_HELLO = 0xff01,       /* from the dialler */
	NET_FRAME_HELLO_REPLY = 0xff02, /* a type of its own, so that a socket connected to itself is noticed */
	NET_FRAME_HELLO_PROOF = 0xff03,
	NET_FRAME_HELLO_WELCOME = 0xff04,
	NET_FRAME_HELLO_REFUSED = 0xff05, /* u16 why, u16 the refuser's version, u64 its cluster id */
};

#define NET_HELLO_FRAME_MAX 512 /* bytes of a body; before the hello is done a link takes no more */
#define NET_HELLO_NONCE 32
#define NET_HELLO_PROOF 32

/* The `detail` of an ERR_IDENTITY from a link. */
enum net_mismatch {
	NET_MISMATCH_OTHER,
	NET_MISMATCH_SECRET,
	NET_MISMATCH_TLS,
	NET_MISMATCH_SAME_ID,
	NET_MISMATCH_RELEASE,
};

/* Fills `e`, which may be NULL, and returns ERR_IDENTITY. */
int net_fail_identity(struct err *e, enum net_mismatch mismatch, const char *text);

/* One list: enum and the sentence about the other side. */
#define NET_REFUSAL_MAP(X)                                                                                             \
	X(NONE, 0, "not refused")                                                                                      \
	X(FORMAT, 1, "it does not speak this protocol; is this the cluster port of a veenad?")                         \
	X(VERSION, 2, "the peer uses a different protocol version; upgrade the older node")                            \
	X(CLUSTER, 3, "it belongs to another cluster")                                                                 \
	X(SELF, 4,                                                                                                     \
	  "the peer has this node's own id; use unique ids, and check that no peer address points to this node")       \
	X(PURPOSE, 5, "the peer requested a feature that this release does not support")                               \
	X(NO_SECRET, 6,                                                                                                \
	  "it has no cluster secret and this node has one; give all nodes the same --cluster-secret-file")             \
	X(SECRET, 7, "it has a cluster secret and this node has none; give all nodes the same --cluster-secret-file")  \
	X(PROOF, 8, "the peer has a different cluster secret; give all nodes the same --cluster-secret-file")          \
	X(NAME, 9,                                                                                                     \
	  "its certificate names neither its id nor its address; give each node a --cluster-tls-cert of its own")

enum net_refusal {
#define NET_REFUSAL_ENUM(name, value, text) NET_REFUSED_##name = (value),
	NET_REFUSAL_MAP(NET_REFUSAL_ENUM)
#undef NET_REFUSAL_ENUM
};

/* Where this process dials the node of that name; NULL: it does not. */
typedef const char *(*net_addr_of)(void *arg, const char *name);

typedef bool (*net_is_predecessor)(void *arg, uint64_t cluster_id);

/* What this process says of itself and by what it proves it. */
struct net_identity {
	struct net_hello self;
	struct net_secrets secrets;        /* what they point at is borrowed */
	struct net_tls *tls;               /* links are under it; borrowed; NULL = plain */
	net_addr_of addr_of;               /* asked by an acceptor under TLS; NULL: it knows nobody */
	net_is_predecessor is_predecessor; /* asked by an acceptor; NULL: `self` names them all */
	void *addr_arg;                    /* of both */
};

struct net_exchange {
	bool dialler;
	enum net_purpose purpose; /* the acceptor learns it from the hello */
	struct net_secrets secrets;
	unsigned refused_proofs; /* the dialler's owner counts these, so that each attempt uses the next secret */
	struct str secret;       /* for this side's proof; an acceptor uses the one that the dialler used */
	bool checksums;          /* both sides support frame checksums, and the link has no TLS */
	bool met;          /* The peer has authenticated, and was refused only because it belongs to another cluster. */
	uint16_t expected; /* type of the frame to come; 0 = done or refused */
	enum net_refusal refusal; /* why the other side was refused, or refused us */
	struct net_hello self, peer;
	const struct net_tls_session *tls; /* NULL = plain */
	const char *host;                  /* dialled; NULL in an acceptor */
	net_addr_of addr_of;               /* the identity's */
	net_is_predecessor is_predecessor;
	void *addr_arg;
	/* The two hellos as they went over the wire; [0] is the dialler's. */
	size_t hello_len[2];
	uint8_t hello[2][NET_HELLO_FRAME_MAX];
};

/* A frame to send; type 0 = none. */
struct net_hello_out {
	uint16_t type;
	size_t len;
	uint8_t body[NET_HELLO_FRAME_MAX];
};

/* The identity is copied but for the secrets. The dialler's first frame is in `out`, none for an acceptor. */
void net_exchange_start(struct net_exchange *x, bool dialler, enum net_purpose purpose, const struct net_identity *id,
                        struct net_hello_out *out);
/* The link's TLS, borrowed: from here on the other side's certificate has to name the id of its hello, or `host` (the
 * one dialled). NULL, in an acceptor: the one where that id is dialled, or, of a stranger, the one it announces. Before
 * the first step. */
void net_exchange_set_tls(struct net_exchange *x, const struct net_tls_session *tls, const char *host);
/* Takes in one frame and says what to send. ERR_VERSION, ERR_IDENTITY, ERR_CORRUPT with a sentence about the other
 * side: close, after sending `out` if it holds a frame. */
MUST_CHECK int net_exchange_step(struct net_exchange *x, uint16_t type, const uint8_t *body, size_t len,
                                 struct net_hello_out *out, struct err *e);
bool net_exchange_saw_other_cluster(const struct net_exchange *x); /* whether or not the peer authenticated */
bool net_exchange_is_done(const struct net_exchange *x);           /* both sides agreed; peer and purpose are valid */

#endif /* NET_HELLO_H */
