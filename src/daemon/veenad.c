/* veenad - one server of a veena cluster.
 *
 * This file starts and stops the server. The comment on each step of the startup explains its place in the order.
 * A server that cannot start logs one error and exits with a documented status: 1 for a failure, 2 for invalid
 * settings, and 3 for a refusal that protects data. Status 4 means that it had stopped applying entries.
 */
#include <ev.h>
#include <inttypes.h>
#include <malloc.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/embed.h"
#include "base/log.h"
#include "base/pool.h"
#include "base/slab.h"
#include "control/control.h"
#include "daemon/config.h"
#include "daemon/notify.h"
#include "daemon/reload.h"
#include "daemon/shutdown.h"
#include "daemon/threads.h"
#include "fsm/settings.h"
#include "http/server.h"
#include "net/addr.h"
#include "net/peers.h"
#include "node/node.h"
#include "store/mark.h"
#include "store/store.h"
#include "trial/policy_try.h"

#define LOOK_MS 500           /* how often the main thread looks whether the node still applies */
#define DRAIN_LOOK_MS 10      /* likewise, whether leadership is handed over */
#define STOPPED_GRACE_MS 5000 /* a node that stopped applying says why in /v1/status for so long before it ends */
/* Peers redial within a second. A node without a secret or TLS is a trial on loopback, and does not wait. */
#define FOUNDER_WAIT_MS 1500
#define RIVAL_WAIT_MS 3000 /* Peers redial within a second, and a cluster elects a new leader within another. */
#define THREAD_FDS 10      /* An HTTP thread has a loop, a wake-up and forwarding links. */
#define RESERVED_THREADS 4 /* HTTP_RESERVED_FDS covers this many. */

enum exit_status { EXIT_OK = 0, EXIT_FAILED = 1, EXIT_SETTINGS = 2, EXIT_DATA = 3, EXIT_STOPPED = STORE_EXIT_DAMAGED };

struct daemon {
	struct config config;
	sigset_t signals; /* TERM, INT, HUP: taken by the main thread alone */
	int http_fd, cluster_fd;
	struct pool *pool;
	struct node *node;
	struct ev_loop *loop; /* of the consensus thread */
	struct net_peers *net;
	struct http_server *http;
	struct control *control;
	struct threads *threads;
	struct reload certificates[2]; /* for clients, and between nodes */
};

/* ---- ending badly ---- */

static enum exit_status refuse(enum exit_status status, const struct err *e)
{
	log_error("start.refused", "exit=%d reason=\"%s\"", (int)status, e->msg);
	notify_send("STATUS=%.*s", (int)strcspn(e->msg, "\n"), e->msg);
	return status;
}

/* The unit gives up on invalid settings, but a missing file may only be on a late mount. */
static enum exit_status status_of_config(const struct config *c)
{
	return !c->check_only && config_names_missing_file(c) ? EXIT_FAILED : EXIT_SETTINGS;
}

static enum exit_status status_of_open(int code)
{
	switch (code) {
	case ERR_INVALID: return EXIT_SETTINGS;
	case ERR_BUSY:
	case ERR_IDENTITY:
	case ERR_CORRUPT:
	case ERR_VERSION: return EXIT_DATA;
	default: return EXIT_FAILED;
	}
}

/* ---- the steps ---- */

/* Signals are blocked before the first thread is made, so that all inherit it and only the main thread takes them. */
static void take_signals(struct daemon *d)
{
	sigemptyset(&d->signals);
	sigaddset(&d->signals, SIGTERM);
	sigaddset(&d->signals, SIGINT);
	sigaddset(&d->signals, SIGHUP);
	(void)pthread_sigmask(SIG_BLOCK, &d->signals, NULL); /* fails only on a wrong first argument */
	(void)signal(SIGPIPE, SIG_IGN);                      /* a closed socket is an error of its write */
}

/* Clients get what is left after the links, the log and the database; so it should be much. */
static void raise_limits(void)
{
	struct rlimit lim;
	if (getrlimit(RLIMIT_NOFILE, &lim) < 0)
		return;
	const rlim_t had = lim.rlim_cur;
	lim.rlim_cur = lim.rlim_max;
	if (setrlimit(RLIMIT_NOFILE, &lim) < 0)
		lim.rlim_cur = had;
	log_debug("start.limits", "open_files=%" PRIu64 " http_connections=%zu", (uint64_t)lim.rlim_cur,
	          http_default_connections());
}

/* Leaving the cluster and finishing the requests in flight may each take this long. The rest is for closing the files.
 */
static uint32_t shutdown_step_ms(const struct config *c)
{
	return (uint32_t)c->shutdown_timeout_s * 400;
}

static int open_node(struct daemon *d, struct err *e)
{
	const struct config *c = &d->config;
	const struct node_options o = {
		.id = c->id,
		.data_dir = c->data,
		.http_addr = c->advertise_http,
		.cluster_addr = c->advertise_cluster,
		.peers = c->peers,
		.peer_count = c->peer_count,
		.initial_members = c->initial_members.items,
		.initial_member_count = c->initial_members.count,
		.join = c->join.items,
		.join_count = c->join.count,
		.learner = c->learner,
		.bootstrap = c->bootstrap,
		.auth = c->auth,
		.admits_no_server = c->auth && !c->secret.len && !c->cluster_tls,
		.own_partitions = c->own_partitions,
		.yields_to_brokers = !(c->own_partitions && config_is_set(c, "own-partitions")),
		.vacates = c->dev,
		.tags_json = c->tags_json,
		.build = embedded_version,
		.max_entry_type = (uint32_t)c->max_entry_type,
		.heartbeat_ms = (uint32_t)c->heartbeat_ms,
		.election_ms = (uint32_t)c->election_ms,
		.dead_after_s = (uint32_t)c->dead_after_s,
		.member_heartbeat_ms = (uint32_t)c->member_heartbeat_ms,
		.snapshot_entries = c->snapshot_entries,
		.snapshot_interval_s = (uint32_t)c->snapshot_interval_s,
		.snapshots_kept = (uint32_t)c->snapshots_kept,
		.create_gate_s = (uint32_t)c->create_gate_s,
		.map_gib = (uint32_t)c->map_gib,
		.sync_fsm = c->sync == 1,
		.founder_wait_ms = c->secret.len || c->cluster_tls ? FOUNDER_WAIT_MS : 0,
		.stop_wait_ms = shutdown_step_ms(c) * 3 / 4,
		.rival_wait_ms = RIVAL_WAIT_MS,
		.allow_second_cluster = c->allow_second_cluster,
		.room_reserve = NODE_ROOM_RESERVE,
		.scrub = true,
		.pool = d->pool,
	};
	store_distrust_on_crash(c->data);
	return node_open(&o, &d->node, e);
}

static void on_forward(void *arg, const struct net_hello *from, struct net_stream stream)
{
	http_server_give_link(arg, from, stream);
}

/* Clients must not use up the descriptors that the log, the peers and the threads need. */
static size_t client_connections(const struct config *c)
{
	const size_t wanted = c->http_connections ? c->http_connections : http_default_connections();
	const size_t extra_threads = c->http_threads > RESERVED_THREADS ? c->http_threads - RESERVED_THREADS : 0;
	const size_t reserved = HTTP_RESERVED_FDS + extra_threads * THREAD_FDS;
	struct rlimit lim;
	if (getrlimit(RLIMIT_NOFILE, &lim) < 0)
		return wanted;
	const rlim_t available = lim.rlim_cur / 2 > reserved ? lim.rlim_cur - reserved : lim.rlim_cur / 2;
	if (c->http_connections > available)
		log_warn("start.connections",
		         "limit=%zu remedy=\"raise the limit of open files to allow --http-connections\"",
		         (size_t)available);
	return wanted < available ? wanted : (size_t)available;
}

static int open_http(struct daemon *d, struct err *e)
{
	const struct config *c = &d->config;
	int64_t flags[FSM_SETTING_COUNT];
	config_settings(c, flags);
	const struct http_options o = {
		.listen_fd = d->http_fd,
		.node = d->node,
		.pool = d->pool,
		.node_id = c->id,
		.data_dir = c->data,
		.build = embedded_version,
		.max_entry_type = (uint32_t)c->max_entry_type,
		.flags = flags,
		.auth = c->auth,
		.announced = c->advertise_http,
		.admin_password = c->admin_password[0] ? c->admin_password : NULL,
		.admin_recovery = c->admin_recovery[0] ? c->admin_recovery : NULL,
		.secrets = config_secrets(c),
		.link_tls = c->cluster_tls,
		.tls = c->tls,
		.hop_encrypted = c->remote_hop_encrypted,
		.proxy = { c->trusted_proxies.items, c->trusted_proxies.count, c->allowed_hosts.items,
		           c->allowed_hosts.count, c->http_prefix },
		.remotes = { c->remote_hosts.items, c->remote_hosts.count, c->remote_ports.items,
		             c->remote_ports.count },
		.thread_count = c->http_threads,
		.connections_max = client_connections(c),
		.stop_ms = shutdown_step_ms(c),
		.limit_turns = true,
		.request_bytes_max = (size_t)c->http_request_mib << 20,
		.request_ms = (uint32_t)c->http_request_ms,
		.write_ms = (uint32_t)c->http_answer_ms,
		.idle_ms = (uint32_t)c->http_idle_ms,
	};
	return http_server_new(&o, &d->http, e);
}

static void open_control(struct daemon *d)
{
	const struct config *c = &d->config;
	int64_t flags[FSM_SETTING_COUNT];
	config_settings(c, flags);
	const struct control_options o = { .node = d->node,
		                           .reports = svc_shared_reports(http_server_service(d->http)),
		                           .log_ends = svc_shared_log_ends(http_server_service(d->http)),
		                           .pool = d->pool,
		                           .policy_dir = c->policy_dir,
		                           .serve_trial = policy_try_turn,
		                           .flags = flags };
	d->control = control_new(&o);
}

static void open_net(struct daemon *d)
{
	struct net_options o = {
		.loop = d->loop,
		.listen_fd = d->cluster_fd,
		.secrets = config_secrets(&d->config),
		.tls = d->config.cluster_tls,
		.hooks = node_net_hooks(d->node),
	};
	o.hooks.on_forward = on_forward;
	o.hooks.forward_arg = d->http;
	node_self_hello(d->node, &o.self);
	d->net = net_peers_new(&o);
	d->cluster_fd = -1; /* taken */
	node_attach_net(d->node, d->net);
}

/* What works and will surprise later. */
static void tell_trust(const struct config *c)
{
	if (c->admin_recovery_file)
		log_warn("start.admin_recovery", "note=\"admin can log in with the recovery password; run veena users "
		                                 "passwd admin, then restart without --admin-recovery-file\"");
}

static enum exit_status start(struct daemon *d)
{
	const struct config *c = &d->config;
	struct err e;
	int rc;

	/* Signals first: no thread may exist that would take one. Then the log's thread, so that nothing below ever
	 * waits for stderr. */
	take_signals(d);
	log_set_node(c->id);
	log_start();
	if (shutdown_watch((unsigned)c->shutdown_timeout_s, &e))
		return refuse(EXIT_FAILED, &e);
	if (c->dev)
		log_info("start.dev", "id=%s data=%s http=%s note=\"one node, no auth, loopback only\"", c->id, c->data,
		         c->http);
	reload_init(&d->certificates[0], "http", c->tls);
	reload_init(&d->certificates[1], "cluster", c->cluster_tls);
	/* Before anything counts descriptors. */
	raise_limits();
	/* Whatever this process makes is its owner's alone. */
	(void)umask(077);

	/* Both ports before the data directory is touched: a start that fails on one leaves every file as it was. From
	 * here on clients and peers wait in the backlog instead of being refused. */
	rc = net_listen(c->http, &d->http_fd, &e);
	if (!rc)
		rc = net_listen(c->cluster, &d->cluster_fd, &e);
	if (rc)
		return refuse(EXIT_FAILED, &e);

	/* The lock, whose directory this is, the log and the database. The node decides here whether and how it may
	 * start; afterwards files have changed. Its gate for creates is shut before anybody is listened to. */
	d->pool = pool_new();
	rc = open_node(d, &e);
	if (rc)
		return refuse(status_of_open(rc), &e);

	/* Everything that wants to be told by the node before its first turn: forwarded links need the server, so it
	 * comes before the net. */
	rc = open_http(d, &e);
	if (rc)
		return refuse(EXIT_FAILED, &e);
	open_control(d);
	d->loop = ev_loop_new(EVBACKEND_POLL | EVFLAG_NOENV); /* as net/accept.h asks */
	if (!d->loop) {
		err_set(&e, ERR_SYSTEM, "cannot create an event loop");
		return refuse(EXIT_FAILED, &e);
	}
	open_net(d);

	/* Last, the threads: all they touch is there. */
	const struct threads_options o = {
		.consensus_loop = d->loop,
		.node = d->node,
		.pool = d->pool,
		.http = d->http,
		.http_count = c->http_threads,
		.control = d->control,
	};
	d->threads = threads_new(&o);
	rc = threads_start(d->threads, &e);
	if (rc)
		return refuse(EXIT_FAILED, &e);
	log_info("start.running", "build=%s http=%s cluster=%s data=%s", embedded_version, c->http, c->cluster,
	         c->data);
	tell_trust(c);
	/* Waiting for a quorum here would block `systemctl start` on the first server of a cluster. */
	notify_send("READY=1");
	return EXIT_OK;
}

/* ---- running ---- */

/* The next signal, or 0 after `ms`. */
static int wait_signal(const struct daemon *d, uint64_t ms)
{
	const struct timespec limit = { .tv_sec = (time_t)(ms / 1000), .tv_nsec = (long)(ms % 1000) * 1000000 };
	const int sig = sigtimedwait(&d->signals, NULL, &limit);
	return sig < 0 ? 0 : sig;
}

static bool has_stopped(const struct daemon *d, uint64_t *seen)
{
	const uint64_t version = node_status_version(d->node);
	if (version == *seen)
		return false;
	*seen = version;
	struct node_status s;
	node_get_status(d->node, &s);
	return s.stopped[0] != '\0';
}

static enum exit_status stopped_status(const struct daemon *d)
{
	struct node_status s;
	node_get_status(d->node, &s);
	return s.wrong_identity ? EXIT_DATA : EXIT_STOPPED;
}

/* Until somebody asks for an end, or the node cannot go on. */
static enum exit_status run(struct daemon *d)
{
	uint64_t seen = UINT64_MAX, stopped_ms = 0;
	for (;;) {
		const int sig = wait_signal(d, LOOK_MS);
		/* Before the signal: whoever ends a node that stopped a moment ago is told so. */
		if (stopped_ms == 0 && has_stopped(d, &seen))
			stopped_ms = clock_mono_ms();
		if (sig == SIGHUP) {
			log_info("reload", "signal=HUP");
			notify_send("RELOADING=1\nMONOTONIC_USEC=%" PRIu64, clock_mono_ns() / 1000);
			control_reload(d->control);
			reload_now(&d->certificates[0]);
			reload_now(&d->certificates[1]);
			notify_send("READY=1");
		} else if (sig) {
			log_info("stop.begin", "signal=%s", sig == SIGTERM ? "TERM" : "INT");
			return stopped_ms ? stopped_status(d) : EXIT_OK;
		}
		reload_if_changed(&d->certificates[0]);
		reload_if_changed(&d->certificates[1]);
		if (stopped_ms && clock_mono_ms() - stopped_ms >= STOPPED_GRACE_MS)
			return stopped_status(d);
	}
}

/* Leadership first, while everything still runs; the node gives up by itself after a while, and a second signal does
 * not wait for that. */
static void drain(const struct daemon *d)
{
	const uint64_t deadline_ms = clock_mono_ms() + shutdown_step_ms(&d->config);
	notify_send("STOPPING=1");
	node_begin_stop(d->node);
	while (!node_is_drained(d->node) && clock_mono_ms() < deadline_ms) {
		if (wait_signal(d, DRAIN_LOOK_MS))
			return;
	}
}

/* What start made, last first. Also after a start that broke off. */
static void stop(struct daemon *d)
{
	if (d->threads)
		threads_stop(d->threads);
	threads_free(d->threads);
	http_server_free(d->http);
	control_free(d->control);
	node_close(d->node); /* readers of its database are gone */
	net_peers_free(d->net);
	if (d->loop)
		ev_loop_destroy(d->loop);
	pool_free(d->pool);
	if (d->http_fd >= 0)
		close(d->http_fd);
	if (d->cluster_fd >= 0)
		close(d->cluster_fd);
}

/* Else glibc takes larger and larger blocks from the heap, which keeps them when they are free. */
static void return_large_blocks(void)
{
	(void)mallopt(M_MMAP_THRESHOLD, 1 << 20);
}

/* glibc reserves 64 MiB of address space for each thread's heap, and would use up `ulimit -v` with that. */
static void limit_heaps(void)
{
	struct rlimit limit;
	if (getrlimit(RLIMIT_AS, &limit) == 0 && limit.rlim_cur >> 30 < 64)
		(void)mallopt(M_ARENA_MAX, 1 + (int)(limit.rlim_cur >> 30));
}

int main(int argc, char **argv)
{
	struct daemon d = { .http_fd = -1, .cluster_fd = -1 };
	enum exit_status status = EXIT_OK;
	struct err e;
	return_large_blocks();
	limit_heaps();
	if (config_load(&d.config, argc, argv, environ, &e)) {
		status = refuse(status_of_config(&d.config), &e);
	} else if (d.config.help) {
		config_print_help(stdout);
	} else if (d.config.version) {
		(void)printf("veenad %s\n", embedded_version);
	} else if (d.config.check_only) {
		config_print(&d.config, stdout);
	} else {
		status = start(&d);
		const bool is_running = status == EXIT_OK;
		if (is_running)
			status = run(&d);
		shutdown_begin();
		if (is_running)
			drain(&d);
		stop(&d);
		if (is_running)
			log_info("stop.done", "exit=%d", (int)status);
	}
	shutdown_finish((int)status);
	slab_drain_pool();
	config_fini(&d.config);
	return (int)status;
}
