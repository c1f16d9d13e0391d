/* config.h - the daemon's settings: defaults, --config file, environment, flags; the later layer wins.
 *
 * One table (config.c) holds name, kind, bounds and help of each setting, and everything else is made from it: parsing
 * of all three layers, --help, --check-config. An unknown flag or a wrong value is refused with the name as it was
 * written, the value, and what is allowed. What depends on several settings at once is in config_check.c. Ownership:
 * all strings live in the config's arena until config_fini.   Thread: main, before the others start.
 */
#ifndef DAEMON_CONFIG_H
#define DAEMON_CONFIG_H

#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "base/arena.h"
#include "base/bytes.h"
#include "base/err.h"
#include "base/log.h"
#include "fsm/settings.h"
#include "model/rules.h"
#include "net/peers.h"
#include "net/tls.h"
#include "node/node.h"

#define CONFIG_SECRET_MIN 16   /* bytes of a cluster secret */
#define CONFIG_SECRET_MAX 1024 /* likewise */
#define CONFIG_SETTINGS_MAX 64
/* Only a variable, and not a row of the table: 0.8.0 ignores an unknown variable but refuses an unknown flag or key, so
 * no other form would survive a rollback. */
#define CONFIG_PLAIN_LOGINS "VEENA_ALLOW_PLAIN_LOGINS"

enum config_layer { CONFIG_DEFAULT, CONFIG_FILE, CONFIG_ENVIRONMENT, CONFIG_FLAG };

struct config_list {
	const char **items;
	size_t count;
};

struct config_secret {
	char text[CONFIG_SECRET_MAX], raw[CONFIG_SECRET_MAX]; /* see struct net_secrets */
	size_t len, raw_len;                                  /* 0 = none */
};

struct config {
	struct arena arena;
	uint8_t layer[CONFIG_SETTINGS_MAX]; /* enum config_layer each setting comes from, in the table's order */

	/* questions instead of a start */
	bool help, version, check_only;
	const char *config_file; /* NULL = none */

	/* as set */
	bool dev, bootstrap, allow_second_cluster, learner, own_partitions, auth, allow_insecure;
	bool allow_plain_logins; /* from CONFIG_PLAIN_LOGINS */
	bool remote_hop_encrypted;
	struct config_list remote_hosts, remote_ports;
	struct config_list trusted_proxies, allowed_hosts;
	const char *http_prefix;
	const char *id, *data, *http, *cluster;         /* never NULL after config_load */
	const char *advertise_http, *advertise_cluster; /* never NULL after config_load: what others are told */
	struct config_list peer_texts, initial_members, join, tags;
	const char *cluster_secret_file;          /* NULL = none */
	const char *cluster_secret_previous_file; /* likewise, as are the files below */
	const char *tls_cert, *tls_key;
	const char *cluster_tls_cert, *cluster_tls_key, *cluster_tls_ca;
	const char *admin_password_file; /* NULL = none */
	const char *admin_recovery_file; /* NULL = none */
	const char *policy_dir;          /* NULL = none */
	uint64_t sync;                   /* index into "log", "fsm" */
	uint64_t log_level;              /* enum log_level */
	uint64_t log_format;             /* enum log_format */
	uint64_t max_entry_type, http_threads, map_gib;
	uint64_t http_connections; /* 0 = what the limit of open files leaves */
	uint64_t http_request_mib, http_request_ms, http_answer_ms, http_idle_ms;
	uint64_t heartbeat_ms, election_ms, shutdown_timeout_s;
	uint64_t snapshot_entries, snapshot_interval_s, snapshots_kept, create_gate_s;
	uint64_t member_heartbeat_ms, dead_after_s, max_moves, min_voters;

	/* made by config_check */
	struct node_peer_addr *peers;
	size_t peer_count;
	const char *tags_json; /* an object */
	struct config_secret secret, secret_previous;
	struct net_tls *tls, *cluster_tls;                                       /* NULL = plain */
	char admin_password[PASSWORD_MAX + 1], admin_recovery[PASSWORD_MAX + 1]; /* "" = none */
};

/* Fills `c` (zeroed by the caller; config_fini also after a failure) from all layers and checks it. With help or
 * version asked for, nothing is checked. ERR_INVALID: one sentence about the first thing that is wrong. Log level and
 * format are set as far as they were read, so that the refusal itself is logged as asked. */
MUST_CHECK int config_load(struct config *c, int argc, char *const *argv, char *const *env, struct err *e);
/* Does an option name a file to read that does not exist? Also after config_load has failed. */
bool config_names_missing_file(const struct config *c);
void config_fini(struct config *c);

void config_print(const struct config *c, FILE *out); /* each setting, its value and where it comes from */
void config_print_help(FILE *out);

/* config_check.c: rules over several settings; fills what is "made by config_check". Called by config_load. */
MUST_CHECK int config_check(struct config *c, struct err *e);
/* Was this field set by file, environment or flag? `name` is the flag's, without dashes. */
bool config_is_set(const struct config *c, const char *name);

struct net_secrets config_secrets(const struct config *c); /* borrowed from `c` */
/* What the cluster's settings are, as long as this server leads and nobody patched them. */
void config_settings(const struct config *c, int64_t out[FSM_SETTING_COUNT]);

/* Reads a small file whole. ERR_IO, ERR_TOO_LARGE (more than `max` bytes) with the path. */
MUST_CHECK int config_read_file(const char *path, void *out, size_t max, size_t *len, struct err *e);

#endif /* DAEMON_CONFIG_H */
