/* node/peers_internal.h - the part of node_internal.h about the other servers: links, what comes in over them, how a
 * cluster begins. All of it is the consensus thread's.
 */
#ifndef NODE_PEERS_INTERNAL_H
#define NODE_PEERS_INTERNAL_H

#include "base/log.h"
#include "base/slab.h"
#include "net/peers.h"
#include "node/node.h"
#include "raft/raft.h"

struct node; /* node_internal.h */

/* ---- links and the inbox (links.c, inbox.c) ---- */

#define NODE_LINKS_MAX 64 /* peers this node dials */

struct node_link {
	char name[RAFT_NAME_MAX + 1];
	char addr[RAFT_ADDR_MAX + 1];        /* dialled */
	char conf_addr[RAFT_ADDR_MAX + 1];   /* as the configuration last said; "" = it did not */
	char option_addr[RAFT_ADDR_MAX + 1]; /* as --peers says; "" = not named there: dialled only while configured */
	uint64_t dialled_ms;                 /* at this address, or since when it is down */
	uint64_t keep_until_ms;              /* whatever else names it or does not; 0 = not kept for itself */
	node_id incarnation;                 /* as its last hello said; 0 = never heard */
	struct net_hello heard;              /* on this link when it came up last; name "" = never */
	int down_why;                        /* ERR_* of the last failure; 0 = it is up, or was not tried yet */
	int down_detail;                     /* of that error */
	char down_text[192];
	bool has_responded;              /* since the start: it has sent its hello, or refused the connection */
	uint64_t home_ms;                /* last frame from the address that the configuration names */
	uint64_t away_since_ms, away_ms; /* first and last of a run of frames from another address */
};

enum node_event_kind {
	NODE_EVENT_FRAME,
	NODE_EVENT_PARTIAL,
	NODE_EVENT_UP,
	NODE_EVENT_DOWN,
	NODE_EVENT_OTHER_CLUSTER,
	NODE_EVENT_FOREIGN_PEER,
};

/* What net told us since the last turn. Kept until raft was ticked: raft must know how late it is first. */
struct node_event {
	enum node_event_kind kind;
	struct net_hello hello;      /* FRAME, PARTIAL, UP, OTHER_CLUSTER: of the peer */
	char peer[NET_NAME_MAX + 1]; /* dialled under this name; "" if the peer dialled */
	bool refused;                /* DOWN */
	int why;                     /* DOWN: ERR_* */
	int why_detail;              /* DOWN */
	char why_text[192];          /* DOWN */
	uint16_t type;               /* FRAME */
	struct slab *slab;           /* FRAME; one count */
	const uint8_t *body;
	size_t len;
};

struct node_inbox {
	struct node_event *events;
	size_t count, cap;
	size_t observed; /* so many were shown to node_rival_observe */
	struct log_limit bad_frame, other_cluster;
};

void node_inbox_drain(struct node *n);
void node_inbox_discard(struct node *n);
void node_links_start(struct node *n);    /* dials --peers and --join */
void node_links_refresh(struct node *n);  /* the configuration changed */
uint64_t node_links_turn(struct node *n); /* tries other addresses; returns the next deadline */
/* Somebody said who and where it is; `leads`: as the leader of this node, which may not be in its configuration yet. */
void node_links_note(struct node *n, const struct net_hello *h, bool leads);
void node_links_on_up(struct node *n, const struct node_event *ev);
void node_links_on_down(struct node *n, const struct node_event *ev);
/* Dials `addr` under a name that need not be a server's, until then at least. NULL: too many links. */
struct node_link *node_links_hold(struct node *n, const char *name, const char *addr, uint64_t until_ms);
void node_links_redial(struct node *n, const struct node_link *l);      /* Replaces the connection with a new one. */
bool node_links_reach(const struct node *n, const struct node_link *l); /* Is it up, with the right server? */
bool node_links_is_too_old(const struct node_link *l);                  /* The peer was refused for its release. */
struct node_link *node_links_find(struct node *n, const char *name);    /* NULL: none */
const struct net_hello *node_links_heard(const struct node *n, const struct raft_server *s); /* NULL: not yet */
/* Dialled by its address to learn who is there: no server's name has a slash. */
bool node_links_is_probe(const char *name);
const char *node_links_name(const struct node *n, node_id id);                     /* NULL: never heard of */
node_id node_links_id(const struct node *n, const char *name);                     /* 0: not in the configuration */
bool node_send_msg(struct node *n, const struct raft_msg *m);                      /* false: it did not leave */
void node_bad_frame(struct node *n, const struct node_event *ev, const char *why); /* one log line a minute */
bool node_send_record(struct node *n, const char *to, uint16_t type, const struct record_type *t, const void *rec);

/* ---- bootstrap (bootstrap.c) ---- */

struct node_candidate { /* an initial member that the round asks */
	char name[RAFT_NAME_MAX + 1];
	char addr[RAFT_ADDR_MAX + 1];
	node_id incarnation;
	bool answered, empty;
	uint64_t cluster_id;
	bool alone; /* it is about to begin a cluster by itself */
};

struct node_bootstrap {
	enum {
		NODE_BOOT_NEVER,     /* somebody else does, or nobody need: waits for a configuration */
		NODE_BOOT_ASKING,    /* the smallest of --initial-members: asks the others */
		NODE_BOOT_ALONE,     /* --bootstrap, --dev; asks first those of --peers, if there are any */
		NODE_BOOT_WRITING,   /* all said empty; the cluster id is on its way to the disk */
		NODE_BOOT_LISTENING, /* the id is durable; former peers have until next_ms to dial in */
		NODE_BOOT_DONE,
	} state;
	struct node_candidate candidates[RAFT_SERVERS_MAX]; /* without this node */
	size_t count;
	uint64_t round;
	bool founded;     /* this process chose the cluster id, and has been alone since */
	uint64_t next_ms; /* of the next round */
	uint64_t next_nag_ms;
};

int node_bootstrap_init(struct node *n, struct err *e);
uint64_t node_bootstrap_turn(struct node *n); /* returns the next deadline */
void node_bootstrap_written(struct node *n);  /* the cluster id is durable */
void node_bootstrap_on_up(struct node *n);
void node_bootstrap_on_probe(struct node *n, const struct node_event *ev);
void node_bootstrap_on_reply(struct node *n, const struct node_event *ev);
bool node_may_bootstrap(const struct node_options *o);
bool node_founds_alone(const struct node_options *o); /* It needs no other server's consent to form a cluster. */
bool node_is_founder(const struct node_options *o);   /* the one server that forms a cluster with these options */

#endif /* NODE_PEERS_INTERNAL_H */
