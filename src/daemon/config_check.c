/* Rules over several settings. The first one that is broken is reported, worst first: what would let strangers in, then
 * what would make the cluster talk to the wrong addresses, then the rest. */
#include "daemon/config.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/mem.h"
#include "codec/json.h"
#include "daemon/config_internal.h"
#include "model/commands.h"
#include "model/rules.h"
#include "net/addr.h"

/* Addresses were checked one by one when they were set. */
static struct net_addr addr_of(const char *text)
{
	struct net_addr a;
	const int rc = net_addr_parse(text, &a, NULL);
	assert(rc == 0);
	return a;
}

static bool is_loopback(const char *text)
{
	const struct net_addr a = addr_of(text);
	return net_addr_is_loopback(&a);
}

static bool is_wildcard(const char *text)
{
	const struct net_addr a = addr_of(text);
	return net_addr_is_wildcard(&a);
}

static bool is_same(const char *a, const char *b)
{
	const struct net_addr x = addr_of(a), y = addr_of(b);
	return net_addr_equal(&x, &y);
}

/* ---- --dev ---- */

static int check_dev(struct config *c, struct err *e)
{
	static const char *const others[] = { "peers", "initial-members", "join", "learner" };
	if (!c->dev)
		return 0;
	for (size_t i = 0; i < sizeof(others) / sizeof(others[0]); i++) {
		if (config_is_set(c, others[i]))
			return err_set(e, ERR_INVALID, "--dev runs a single node and cannot be combined with --%s",
			               others[i]);
	}
	if (config_is_set(c, "auth") && c->auth)
		return err_set(e, ERR_INVALID, "--dev disables authentication and cannot be combined with --auth on");
	if (!is_loopback(c->http) || !is_loopback(c->cluster))
		return err_set(e, ERR_INVALID, "--dev requires a loopback address, not %s",
		               is_loopback(c->http) ? c->cluster : c->http);
	c->auth = false;
	c->bootstrap = true;
	if (!c->id)
		c->id = "n1";
	if (!c->data)
		c->data = "./veena-data";
	return 0;
}

/* ---- the list of peers ---- */

static int read_peers(struct config *c, struct err *e)
{
	const size_t n = c->peer_texts.count;
	if (n > RAFT_SERVERS_MAX)
		return err_set(e, ERR_INVALID, "--peers lists %zu nodes; a cluster has at most %d", n,
		               RAFT_SERVERS_MAX);
	c->peers = n ? arena_zalloc(&c->arena, n * sizeof(*c->peers)) : NULL;
	for (size_t i = 0; i < n; i++) {
		struct node_peer_addr *p = &c->peers[i];
		const char *text = c->peer_texts.items[i], *at = strchr(text, '@');
		const struct net_addr addr = addr_of(at + 1);
		(void)snprintf(p->name, sizeof(p->name), "%.*s", (int)(at - text), text); /* rule_member_id bounds it */
		net_addr_format(&addr, p->addr);
		if (net_addr_is_wildcard(&addr))
			return err_set(
			    e, ERR_INVALID,
			    "--peers: %s is a wildcard address; use the address at which other nodes reach %s", p->addr,
			    p->name);
		for (size_t j = 0; j < i; j++) {
			if (strcmp(c->peers[j].name, p->name) == 0)
				return err_set(e, ERR_INVALID, "--peers names the id %s twice; ids must be unique",
				               p->name);
			if (strcmp(c->peers[j].addr, p->addr) == 0)
				return err_set(e, ERR_INVALID, "--peers gives %s and %s the same address %s",
				               c->peers[j].name, p->name, p->addr);
		}
	}
	c->peer_count = n;
	return 0;
}

static const struct node_peer_addr *find_peer(const struct config *c, const char *name)
{
	for (size_t i = 0; i < c->peer_count; i++) {
		if (strcmp(c->peers[i].name, name) == 0)
			return &c->peers[i];
	}
	return NULL;
}

static bool is_initial_member(const struct config *c, const char *name)
{
	for (size_t i = 0; i < c->initial_members.count; i++) {
		if (strcmp(c->initial_members.items[i], name) == 0)
			return true;
	}
	return c->initial_members.count == 0 && find_peer(c, name) != NULL;
}

static int check_members(const struct config *c, struct err *e)
{
	for (size_t i = 0; i < c->initial_members.count; i++) {
		const char *name = c->initial_members.items[i];
		if (!find_peer(c, name))
			return err_set(e, ERR_INVALID, "--initial-members: %s is not in --peers", name);
		for (size_t j = 0; j < i; j++) {
			if (strcmp(c->initial_members.items[j], name) == 0)
				return err_set(e, ERR_INVALID, "--initial-members names %s twice", name);
		}
	}
	if (c->peer_count == 0 && c->join.count == 0 && !c->bootstrap)
		return err_set(e, ERR_INVALID,
		               "no cluster specified; use --peers to list all nodes, --join to join a running cluster, "
		               "--bootstrap to form a new one, or --dev to try veena");
	if (c->bootstrap && c->join.count > 0)
		return err_set(e, ERR_INVALID,
		               "--bootstrap forms a new cluster and --join joins a running one; use only one of them");
	if (c->learner && (c->bootstrap || is_initial_member(c, c->id)))
		return err_set(e, ERR_INVALID,
		               "a --learner cannot form a cluster; use --join, or remove %s from --initial-members",
		               c->id);
	return 0;
}

/* ---- who may reach what ---- */

static bool has_company(const struct config *c)
{
	return c->peer_count > (find_peer(c, c->id) ? 1 : 0) || c->join.count > 0;
}

/* Some address of another node, which is not on this machine; NULL: there is none. */
static const char *remote_peer(const struct config *c)
{
	for (size_t i = 0; i < c->peer_count; i++) {
		if (strcmp(c->peers[i].name, c->id) != 0 && !is_loopback(c->peers[i].addr))
			return c->peers[i].addr;
	}
	for (size_t i = 0; i < c->join.count; i++) {
		if (!is_loopback(c->join.items[i]))
			return c->join.items[i];
	}
	return NULL;
}

static int check_exposure(const struct config *c, struct err *e)
{
	const char *open = !is_loopback(c->http) ? "http" : !is_loopback(c->cluster) ? "cluster" : NULL;
	if (open && !c->auth && !c->allow_insecure)
		return err_set(e, ERR_INVALID,
		               "--%s %s with --auth off gives full access to the network; bind 127.0.0.1, or add "
		               "--allow-insecure on a trusted network",
		               open, strcmp(open, "http") == 0 ? c->http : c->cluster);
	/* Without TLS company beyond loopback is open to listeners. */
	if (!c->cluster_tls_cert && has_company(c) && (remote_peer(c) || !is_loopback(c->cluster)) &&
	    !c->allow_insecure)
		return err_set(e, ERR_INVALID,
		               "--cluster %s: traffic between nodes would be sent without TLS; set --cluster-tls-cert, "
		               "--cluster-tls-key and --cluster-tls-ca, use loopback, or add --allow-insecure on a "
		               "trusted network",
		               c->cluster);
	return 0;
}

static int read_secrets(struct config *c, struct err *e)
{
	if (c->cluster_secret_previous_file && !c->cluster_secret_file)
		return err_set(e, ERR_INVALID,
		               "--cluster-secret-previous-file also requires the new secret in --cluster-secret-file");
	if (!c->cluster_secret_file) {
		/* Who may speak to the cluster port may do everything, so with auth on it is guarded as the other is;
		 * by certificates, if not by a secret. */
		const bool is_guarded = c->auth && !is_loopback(c->cluster);
		if (!c->cluster_tls_cert &&
		    (is_guarded || (has_company(c) && (c->auth || remote_peer(c) || !is_loopback(c->cluster)))))
			return err_set(e, ERR_INVALID,
			               "--cluster-secret-file is missing; give all nodes the same secret so that they "
			               "can authenticate each other");
		return 0;
	}
	int rc = config_read_secret("cluster-secret-file", c->cluster_secret_file, &c->secret, e);
	if (!rc && c->cluster_secret_previous_file)
		rc = config_read_secret("cluster-secret-previous-file", c->cluster_secret_previous_file,
		                        &c->secret_previous, e);
	return rc;
}

static int check_plain_logins(const struct config *c, struct err *e)
{
	if (!c->auth || c->tls_cert || is_loopback(c->http) || c->allow_plain_logins || c->allow_insecure)
		return 0;
	return err_set(e, ERR_INVALID,
	               "--http %s: passwords and tokens would cross the network without TLS; set --tls-cert and "
	               "--tls-key, or set " CONFIG_PLAIN_LOGINS "=1 behind a TLS proxy or on a trusted network",
	               c->http);
}

/* ---- certificates ---- */

/* A half-given set would serve in plain what was meant to be guarded. */
static int check_together(const char *const flags[], const char *const files[], size_t count, struct err *e)
{
	const char *given = NULL, *missing = NULL;
	for (size_t i = 0; i < count; i++) {
		if (files[i])
			given = flags[i];
		else if (!missing)
			missing = flags[i];
	}
	if (!given || !missing)
		return 0;
	return err_set(e, ERR_INVALID, "--%s is missing; it is required with --%s", missing, given);
}

static int check_tls_flags(struct config *c, struct err *e)
{
	static const char *const own[] = { "tls-cert", "tls-key" };
	static const char *const cluster[] = { "cluster-tls-cert", "cluster-tls-key", "cluster-tls-ca" };
	const char *const own_files[] = { c->tls_cert, c->tls_key };
	const char *const cluster_files[] = { c->cluster_tls_cert, c->cluster_tls_key, c->cluster_tls_ca };
	const int rc = check_together(own, own_files, ARRAY_LEN(own), e);
	return rc ? rc : check_together(cluster, cluster_files, ARRAY_LEN(cluster), e);
}

/* ---- what others are told ---- */

/* `bound` is the address of --`flag`, `addr` what is announced for it: the same unless --advertise-`flag` says another,
 * and then that flag is the one to correct. */
static int check_announced(const struct config *c, const char *flag, const char *bound, const char *addr, struct err *e)
{
	const bool is_bound = strcmp(bound, addr) == 0;
	const char *prefix = is_bound ? "" : "advertise-";
	const char *verb = is_bound ? "add" : "correct";
	if (is_wildcard(addr))
		return err_set(e, ERR_INVALID,
		               "--%s%s %s is a wildcard address that other machines cannot connect to; %s "
		               "--advertise-%s HOST:PORT",
		               prefix, flag, addr, verb, flag);
	const char *remote = remote_peer(c);
	if (remote && is_loopback(addr))
		return err_set(e, ERR_INVALID,
		               "--%s%s %s is loopback, which the node at %s cannot reach; bind a reachable address, or "
		               "%s --advertise-%s HOST:PORT",
		               prefix, flag, addr, remote, verb, flag);
	return 0;
}

/* The own entry of --peers is where the others dial. Behind another port, or at another numeric host, they would find
 * somebody else or nobody; a name may well be the number that is bound. */
static int check_own_entry(const struct config *c, const struct node_peer_addr *self, struct err *e)
{
	const bool told = config_is_set(c, "advertise-cluster");
	const char *text = told ? c->advertise_cluster : c->cluster;
	const struct net_addr own = addr_of(text), listed = addr_of(self->addr);
	const bool comparable =
	    net_addr_is_numeric(&own) && net_addr_is_numeric(&listed) && !net_addr_is_wildcard(&own);
	if (own.port == listed.port && (!comparable || net_addr_equal(&own, &listed)))
		return 0;
	return err_set(e, ERR_INVALID, "--peers lists %s at %s, but --%scluster is %s; make them the same%s", c->id,
	               self->addr, told ? "advertise-" : "", text,
	               told ? "" : ", or add --advertise-cluster if the node is behind NAT");
}

static int announce(struct config *c, struct err *e)
{
	/* An own entry in --peers says where others dial; it stands in only where the bound address says nothing. */
	const struct node_peer_addr *self = find_peer(c, c->id);
	if (!c->advertise_http)
		c->advertise_http = c->http;
	if (!c->advertise_cluster)
		c->advertise_cluster = self && is_wildcard(c->cluster) ? self->addr : c->cluster;
	int rc = check_announced(c, "http", c->http, c->advertise_http, e);
	if (!rc)
		rc = check_announced(c, "cluster", c->cluster, c->advertise_cluster, e);
	if (rc)
		return rc;
	if (is_same(c->http, c->cluster))
		return err_set(e, ERR_INVALID, "--http and --cluster are both %s; use different ports", c->http);
	for (size_t i = 0; i < c->join.count; i++) {
		if (is_wildcard(c->join.items[i]) || is_same(c->join.items[i], c->advertise_cluster))
			return err_set(e, ERR_INVALID,
			               "--join %s is this node's own address; name a node of the running cluster",
			               c->join.items[i]);
	}
	for (size_t i = 0; i < c->peer_count; i++) {
		if (strcmp(c->peers[i].name, c->id) != 0 && is_same(c->peers[i].addr, c->advertise_cluster))
			return err_set(e, ERR_INVALID, "--peers gives %s the address %s, which is this node's own",
			               c->peers[i].name, c->peers[i].addr);
	}
	return self ? check_own_entry(c, self, e) : 0;
}

/* ---- the rest ---- */

void config_settings(const struct config *c, int64_t out[FSM_SETTING_COUNT])
{
	for (int s = 0; s < FSM_SETTING_COUNT; s++)
		out[s] = fsm_settings[s].value; /* not all have a flag */
	out[FSM_SETTING_MAX_MOVES] = (int64_t)c->max_moves;
	out[FSM_SETTING_DEAD_AFTER_S] = (int64_t)c->dead_after_s;
	out[FSM_SETTING_MEMBER_HEARTBEAT_MS] = (int64_t)c->member_heartbeat_ms;
	out[FSM_SETTING_MIN_VOTERS] = (int64_t)c->min_voters;
}

/* So that all servers see where one differs. */
static void tag_flags(const struct config *c, struct json_writer *w)
{
	int64_t flags[FSM_SETTING_COUNT];
	struct buf b = { 0 };
	config_settings(c, flags);
	for (int s = 0; s < FSM_SETTING_COUNT; s++) {
		if (flags[s] != fsm_settings[s].value)
			buf_printf(&b, "%s%s=%" PRId64, b.len ? " " : "", fsm_settings[s].name, flags[s]);
	}
	if (b.len)
		json_field_cstr(w, NODE_FLAGS_TAG, buf_cstr(&b));
	buf_fini(&b);
}

static int make_tags(struct config *c, struct err *e)
{
	struct buf b = { 0 };
	struct json_writer w = { .out = &b };
	int rc = 0;
	if (c->tags.count > LABELS_MAX)
		return err_set(e, ERR_INVALID, "--tag: %zu tags, at most %d are allowed", c->tags.count, LABELS_MAX);
	json_begin_object(&w);
	for (size_t i = 0; !rc && i < c->tags.count; i++) {
		const char *text = c->tags.items[i];
		const struct str key = { text, strcspn(text, "=") };
		for (size_t j = 0; !rc && j < i; j++) {
			if (str_eq(key, (struct str){ c->tags.items[j], strcspn(c->tags.items[j], "=") }))
				rc = err_set(e, ERR_INVALID, "--tag sets " STR_FMT " twice", STR_ARG(key));
		}
		if (str_starts(key, STR_LIT("veena.")))
			rc = err_set(e, ERR_INVALID,
			             "--tag " STR_FMT ": the prefix veena. is reserved; choose another key",
			             STR_ARG(key));
		json_key_str(&w, key);
		json_put_cstr(&w, text + key.len + 1);
	}
	if (c->tags.count < LABELS_MAX)
		tag_flags(c, &w);
	json_end_object(&w);
	c->tags_json = arena_strdup(&c->arena, buf_cstr(&b));
	buf_fini(&b);
	return rc;
}

static int check_numbers(const struct config *c, struct err *e)
{
	if (c->election_ms < 2 * c->heartbeat_ms)
		return err_set(e, ERR_INVALID,
		               "--election-ms %" PRIu64 " must be at least twice --heartbeat-ms %" PRIu64
		               ", or one lost heartbeat would start an election",
		               c->election_ms, c->heartbeat_ms);
	if (c->dead_after_s * 1000 < 2 * c->member_heartbeat_ms)
		return err_set(e, ERR_INVALID,
		               "--dead-after-s %" PRIu64 " must be at least twice --member-heartbeat-ms %" PRIu64
		               ", or one lost heartbeat would mark a member dead",
		               c->dead_after_s, c->member_heartbeat_ms);
	return 0;
}

static int check_policy_dir(const struct config *c, struct err *e)
{
	struct stat st;
	if (c->policy_dir && (stat(c->policy_dir, &st) < 0 || !S_ISDIR(st.st_mode)))
		return err_set(e, ERR_INVALID, "--policy-dir: %s is not a readable directory", c->policy_dir);
	return 0;
}

static int check_required(const struct config *c, struct err *e)
{
	if (!c->id)
		return err_set(e, ERR_INVALID,
		               "--id is missing; give this node a name that stays the same across restarts");
	if (!c->data)
		return err_set(e, ERR_INVALID, "--data is missing; specify the directory for this node's data");
	return 0;
}

/* The oldest entry types are not gated, so a node without them would stop when it meets one. */
static void raise_max_entry_type(struct config *c)
{
	if (c->max_entry_type >= COMMAND_LEGACY_MAX)
		return;
	c->max_entry_type = COMMAND_LEGACY_MAX;
	log_warn("config.ignored", "option=--max-entry-type reason=\"using %d, which every release supports\"",
	         COMMAND_LEGACY_MAX);
}

int config_check(struct config *c, struct err *e)
{
	if (command_limit_is_retired(c->max_entry_type))
		return err_set(e, ERR_INVALID,
		               "--max-entry-type %" PRIu64 " " COMMAND_RETIRED_TEXT "; then use %d, or omit the option",
		               c->max_entry_type, COMMAND_PREVIOUS_MAX);
	raise_max_entry_type(c);
	int rc = check_dev(c, e);
	if (!rc)
		rc = check_required(c, e);
	if (!rc)
		rc = read_peers(c, e);
	if (!rc)
		rc = check_members(c, e);
	if (!rc)
		rc = check_tls_flags(c, e);
	if (!rc)
		rc = check_exposure(c, e);
	if (!rc)
		rc = read_secrets(c, e);
	if (!rc)
		rc = check_plain_logins(c, e);
	if (!rc)
		rc = config_read_password("admin-password-file", c->admin_password_file, c->admin_password, e);
	if (!rc)
		rc = config_read_password("admin-recovery-file", c->admin_recovery_file, c->admin_recovery, e);
	if (!rc)
		rc = announce(c, e);
	if (!rc)
		rc = config_load_certificates(c, e);
	if (!rc)
		rc = make_tags(c, e);
	if (!rc)
		rc = check_numbers(c, e);
	if (!rc)
		rc = check_policy_dir(c, e);
	return rc;
}
