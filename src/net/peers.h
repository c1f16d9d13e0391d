/* net/peers.h - connections between nodes: dialling, the hello, framed messages.
 *
 * Each node dials every other; a dialled link carries this node's frames to that peer, an accepted one brings theirs.
 * Frames may be lost whole (a link breaks, a queue is full), never torn, never reordered within one link. Every link
 * starts with a hello in both directions: protocol version, cluster id, name, incarnation, purpose, and with a cluster
 * secret a challenge and response (HMAC-SHA256), never the secret. Versions and sizes are checked before anything is
 * allocated.
 * Thread: consensus (its libev loop); hooks are called there. The simulator links its own peers.c.
 */
#ifndef NET_PEERS_H
#define NET_PEERS_H

#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/entry.h"
#include "base/err.h"
#include "base/pool.h"
#include "net/stream.h"

#define NET_NAME_MAX 63
#define NET_ADDR_MAX 261
#define NET_FRAME_MAX (8u << 20) /* bytes of one frame's body */
#define NET_PROTOCOL 1

struct ev_loop;
struct net_peers;

/* By what nodes prove to each other that they belong together. `previous` is for a rotation: taken from others, and
 * used towards those that do not take the current one. */
struct net_secrets {
	struct str current, previous; /* empty = none */
	/* The same files with their BOM, CR and blank lines, from which 0.1.0 derived the keys of stored passwords.
	 * Empty if that makes no difference. Links do not use them. */
	struct str current_raw, previous_raw;
};

#define NET_PREDECESSORS_MAX 12 /* as many as fit a hello that has the longest name and address */

/* What a server's cluster means to the servers of other clusters; see node/boot/rival.c. These numbers are sent. */
enum net_standing {
	NET_STANDING_UNKNOWN,   /* The hello has no lineage, as before release 0.9.0. */
	NET_STANDING_MEMBER,    /* It votes and serves whenever its cluster can. */
	NET_STANDING_RESTORED,  /* Its cluster has never served, and is about to. */
	NET_STANDING_BLOCKED,   /* It is blocked or obsolete, so it neither votes nor serves. */
	NET_STANDING_COPY,      /* Its cluster is a deliberate copy. */
	NET_STANDING_REHEARSAL, /* It is alone, and only tests a backup. */
	NET_STANDING_KEPT, /* Like a member. An operator chose it over its successor, which it names as a predecessor.
	                    */
};

struct net_lineage {
	enum net_standing standing;
	/* The last entry of the state that was restored, until the cluster has served. After that, the last entry of
	 * the log at the server's start. */
	uint64_t origin_term, origin_index;
	/* The clusters that this one descends from. If there are more, a reply still names the dialler's. */
	uint64_t predecessors[NET_PREDECESSORS_MAX];
	size_t predecessor_count;
};

static inline bool net_lineage_names(const struct net_lineage *l, uint64_t cluster_id)
{
	for (size_t i = 0; i < l->predecessor_count; i++) {
		if (l->predecessors[i] == cluster_id)
			return true;
	}
	return false;
}

/* What one side says of itself in the hello. */
struct net_hello {
	uint64_t cluster_id; /* 0 = none yet */
	node_id incarnation;
	char name[NET_NAME_MAX + 1];
	char addr[NET_ADDR_MAX + 1]; /* advertised cluster address */
	bool empty;                  /* holds no Raft configuration */
	bool learner;                /* --learner: never to be promoted */
	bool auth;                   /* its clients must say who they are */
	bool guest;                  /* the dialler does not count the acceptor among the servers of its cluster */
	bool has_leader;             /* it knows a leader of its cluster; always false before release 0.8.0 */
	/* The next two are not sent. They let a server without lineage authenticate, although its cluster is another.
	 */
	bool hears_claims;  /* Report such a dialler to net_hooks.on_other_cluster, unless it is a guest. */
	bool hides_cluster; /* Name no cluster to such a server, so that the link comes up. */
	struct net_lineage lineage;
	uint32_t entry_types; /* newest entry type it applies */
};

/* One piece of a frame's body; `slab` (may be NULL: the bytes are copied) keeps `p` alive until it was sent. */
struct net_piece {
	const void *p;
	size_t len;
	struct slab *slab; /* borrowed: the link takes its own count */
};

struct net_hooks {
	void *arg;
	/* A dialled link finished its hello. `peer` is the name it was dialled under. */
	void (*on_up)(void *arg, const char *peer, const struct net_hello *hello);
	/* The dialled link to `peer` is gone or a dial failed; refused: its address actively refuses connections.
	 * Called once per change, not per attempt. ERR_IDENTITY and ERR_VERSION: it answers, and is not one of us. */
	void (*on_down)(void *arg, const char *peer, bool refused, const struct err *why);
	/* A frame from the peer that said `from` in its hello; body lies in `slab` (borrowed for the call; take a count
	 * to keep it). */
	void (*on_frame)(void *arg, const struct net_hello *from, uint16_t type, struct slab *slab, const uint8_t *body,
	                 size_t len);
	/* Optional: part of a frame arrived from this peer. */
	void (*on_partial)(void *arg, const struct net_hello *from);
	/* An accepted link of purpose "forward" finished its hello: the stream is given away. It goes past the node, so
	 * it has an argument of its own. */
	void (*on_forward)(void *forward_arg, const struct net_hello *from, struct net_stream stream);
	void *forward_arg;
	/* Optional: is `peer`, which is about to be dialled, in this node's Raft configuration? */
	bool (*is_server)(void *arg, const char *peer);
	/* Optional: is this cluster among all the predecessors of this node's? */
	bool (*is_predecessor)(void *arg, uint64_t cluster_id);
	/* Optional: a server of another cluster has authenticated, and the link was closed. `peer` is the name that it
	 * was dialled under, or "" if it dialled this node. Called after each attempt. */
	void (*on_other_cluster)(void *arg, const char *peer, const struct net_hello *from);
	/* Optional: a dialled peer belongs to another cluster. It has not authenticated. Called after each attempt. */
	void (*on_foreign_peer)(void *arg, const char *peer);
};

struct net_options {
	struct ev_loop *loop; /* of EVBACKEND_POLL, see net/accept.h */
	int listen_fd;        /* from net_listen (net/addr.h): bound before the data directory is touched; taken */
	struct net_secrets secrets;
	struct net_tls *tls; /* of the links between nodes; NULL = plain */
	struct net_hello self;
	struct net_hooks hooks;
};

/* Accepts connections once the loop runs, but dials no peer yet. Everything in `o` but secrets, TLS and loop is copied;
 * those are borrowed until net_peers_free. */
struct net_peers *net_peers_new(const struct net_options *o);
void net_peers_free(struct net_peers *n); /* accepts NULL */

/* For hellos from here on. It closes the links of other clusters that were accepted while this node named none, or
 * hid its own. */
void net_peers_set_self(struct net_peers *n, const struct net_hello *self);
/* Dials `name` at `addr` and keeps redialling (random 50-150 ms at first, then up to 1 s; the name is looked up anew
 * each time); a changed address replaces the link. */
void net_peers_set(struct net_peers *n, const char *name, const char *addr);
void net_peers_drop(struct net_peers *n, const char *name);
/* False: no link, or over 16 MiB unsent there (Raft sends again). */
bool net_peers_send(struct net_peers *n, const char *name, uint16_t type, const struct net_piece *pieces, size_t count);
bool net_peers_is_up(const struct net_peers *n, const char *name);

#endif /* NET_PEERS_H */
