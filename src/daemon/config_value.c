/* The table of settings, and what one value of one of them may be. */
#include "base/units.h"
#include "daemon/config_internal.h"

#include <assert.h>
#include <inttypes.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "base/mem.h"
#include "model/commands.h"
#include "model/rules.h"
#include "net/addr.h"
#include "net/subnet.h"

static const char *const sync_words[] = { "log", "fsm", NULL };
static const char *const level_words[] = { "error", "warn", "info", "debug", NULL };
static const char *const format_words[] = { "text", "json", NULL };

#define AT(field) .offset = offsetof(struct config, field)

static const struct setting settings[] = {
	{ "dev", KIND_SWITCH, AT(dev),
	  .help = "Run one node on loopback without authentication, with data in ./veena-data", .group = "Node" },
	{ "id", KIND_ID, AT(id), .value = "NAME", .help = "Node name, stable across restarts; required without --dev" },
	{ "data", KIND_PATH, AT(data), .value = "DIR",
	  .help = "Data directory, created if missing; required without --dev" },
	{ "http", KIND_ADDRESS, AT(http), .value = "HOST:PORT", .help = "Listen address for clients" },
	{ "cluster", KIND_ADDRESS, AT(cluster), .value = "HOST:PORT", .help = "Listen address for other nodes" },
	{ "advertise-http", KIND_ADDRESS, AT(advertise_http), .value = "HOST:PORT",
	  .help = "Address announced to clients", .default_text = "same as --http" },
	{ "advertise-cluster", KIND_ADDRESS, AT(advertise_cluster), .value = "HOST:PORT",
	  .help = "Address announced to other nodes", .default_text = "same as --cluster" },

	{ "peers", KIND_PEERS, AT(peer_texts), .value = "ID@HOST:PORT,...",
	  .help = "Id and cluster address of every initial node; a node that is not listed joins them",
	  .group = "Cluster membership" },
	{ "initial-members", KIND_IDS, AT(initial_members), .value = "ID,...",
	  .help = "Peers that may form the cluster; the others join it", .default_text = "all peers" },
	{ "join", KIND_ADDRESSES, AT(join), .value = "HOST:PORT,...",
	  .help = "Join a running cluster at these cluster addresses" },
	{ "learner", KIND_SWITCH, AT(learner), .help = "Join as a permanent non-voting member" },
	{ "bootstrap", KIND_SWITCH, AT(bootstrap), .help = "Form a new one-node cluster that others can join" },
	{ "allow-second-cluster", KIND_SWITCH, AT(allow_second_cluster),
	  .help = "Serve although this server is blocked or obsolete. A restored state becomes a separate copy" },
	{ "min-voters", KIND_NUMBER, AT(min_voters), 1, RAFT_SERVERS_MAX, .value = "N",
	  .help = "Refuse to remove a server if fewer voters would remain" },

	{ "auth", KIND_ON_OFF, AT(auth), .value = "on|off", .help = "Require clients to authenticate",
	  .group = "Security" },
	{ "admin-password-file", KIND_PATH, AT(admin_password_file), .value = "FILE",
	  .help = "Initial password of the user admin", .default_text = "generated into admin-password in --data" },
	{ "admin-recovery-file", KIND_PATH, AT(admin_recovery_file), .value = "FILE",
	  .help = "Temporary password of admin on this node, to reset a lost one" },
	{ "cluster-secret-file", KIND_PATH, AT(cluster_secret_file), .value = "FILE",
	  .help = "Shared secret that authenticates nodes to each other" },
	{ "cluster-secret-previous-file", KIND_PATH, AT(cluster_secret_previous_file), .value = "FILE",
	  .help = "Old cluster secret to accept during a rotation" },
	{ "allow-insecure", KIND_SWITCH, AT(allow_insecure),
	  .help = "Allow non-loopback addresses without authentication, TLS or mTLS; to allow only logins without TLS, "
	          "set " CONFIG_PLAIN_LOGINS "=1" },
	{ "tls-cert", KIND_PATH, AT(tls_cert), .value = "FILE",
	  .help = "HTTPS certificate chain (PEM); reloaded when it changes, and on SIGHUP" },
	{ "tls-key", KIND_PATH, AT(tls_key), .value = "FILE", .help = "Private key for --tls-cert" },
	{ "cluster-tls-cert", KIND_PATH, AT(cluster_tls_cert), .value = "FILE",
	  .help = "Certificate for mTLS between nodes; a SAN must match this node's id or address" },
	{ "cluster-tls-key", KIND_PATH, AT(cluster_tls_key), .value = "FILE",
	  .help = "Private key for --cluster-tls-cert" },
	{ "cluster-tls-ca", KIND_PATH, AT(cluster_tls_ca), .value = "FILE",
	  .help = "CA that signs this cluster's node certificates and no others" },

	{ "own-partitions", KIND_ON_OFF, AT(own_partitions), .value = "on|off",
	  .help = "Place partitions on this server",
	  .default_text = "only while the cluster has no broker, or one runs beside it",
	  .group = "Partitions and policies" },
	{ "tag", KIND_TAGS, AT(tags), .value = "KEY=VALUE", .help = "Tag for this server's member record; repeatable" },
	{ "policy-dir", KIND_PATH, AT(policy_dir), .value = "DIR",
	  .help = "Directory of policies that override the built-in ones" },
	{ "member-heartbeat-ms", KIND_NUMBER, AT(member_heartbeat_ms), 50, 60000, .value = "N",
	  .help = "Interval between member heartbeats" },
	{ "dead-after-s", KIND_NUMBER, AT(dead_after_s), 1, 86400, .value = "N",
	  .help = "Time without a heartbeat before a member is marked dead" },
	{ "max-moves", KIND_NUMBER, AT(max_moves), 0, 1000, .value = "N", .help = "Maximum partition moves in flight" },
	{ "create-gate-s", KIND_NUMBER, AT(create_gate_s), 1, 86400, .value = "N",
	  .help = "Maximum time after startup that topic creation waits for this node to catch up" },

	{ "remote-hosts", KIND_HOSTS, AT(remote_hosts), .value = "HOST,...",
	  .help = "Hosts allowed in the URLs of remotes; *.example.com matches subdomains", .default_text = "any",
	  .group = "Remotes" },
	{ "remote-ports", KIND_PORTS, AT(remote_ports), .value = "PORT,...",
	  .help = "Ports allowed in the URLs of remotes", .default_text = "443" },
	{ "remote-hop-encrypted", KIND_ON_OFF, AT(remote_hop_encrypted), .value = "on|off",
	  .help = "Accept passwords of remotes over plain HTTP, because the link from your proxy is encrypted" },

	{ "trusted-proxies", KIND_SUBNETS, AT(trusted_proxies), .value = "CIDR,...",
	  .help = "Proxies whose X-Forwarded-For header names the client, for login throttling and the audit log",
	  .group = "Reverse proxies" },
	{ "http-prefix", KIND_URL_PREFIX, AT(http_prefix), .value = "/PATH",
	  .help = "Also serve all routes under this path, for a proxy that does not strip it" },
	{ "allowed-hosts", KIND_HOSTS, AT(allowed_hosts), .value = "HOST,...",
	  .help = "Further host names that browsers may use while authentication is off" },

	{ "http-threads", KIND_NUMBER, AT(http_threads), 1, 64, .value = "N", .help = "Number of HTTP threads",
	  .default_text = "cores minus 1, within 1 to 4", .group = "HTTP limits" },
	{ "http-connections", KIND_NUMBER, AT(http_connections), 8, 1000000, .value = "N",
	  .help = "Maximum client connections", .default_text = "open file limit minus 128, at most 16384" },
	{ "http-request-mib", KIND_NUMBER, AT(http_request_mib), 2, 65536, .value = "N",
	  .help = "Memory for requests in flight; beyond it, respond with 503" },
	{ "http-request-ms", KIND_NUMBER, AT(http_request_ms), 100, 600000, .value = "N",
	  .help = "Timeout for receiving a request, including the TLS handshake" },
	{ "http-answer-ms", KIND_NUMBER, AT(http_answer_ms), 100, 600000, .value = "N",
	  .help = "Timeout for sending a response" },
	{ "http-idle-ms", KIND_NUMBER, AT(http_idle_ms), 100, 3600000, .value = "N",
	  .help = "Timeout for idle connections" },

	{ "heartbeat-ms", KIND_NUMBER, AT(heartbeat_ms), 10, 10000, .value = "N", .help = "Raft heartbeat interval",
	  .group = "Raft and storage" },
	{ "election-ms", KIND_NUMBER, AT(election_ms), 50, 60000, .value = "N",
	  .help = "Minimum Raft election timeout" },
	{ "snapshot-entries", KIND_NUMBER, AT(snapshot_entries), 10, 1000000000, .value = "N",
	  .help = "Log entries between snapshots, without heartbeats" },
	{ "snapshot-interval-s", KIND_NUMBER, AT(snapshot_interval_s), 1, 86400, .value = "N",
	  .help = "Interval between checks for a due snapshot" },
	{ "snapshots-kept", KIND_NUMBER, AT(snapshots_kept), 2, 64, .value = "N",
	  .help = "Number of snapshots to keep" },
	{ "map-gib", KIND_NUMBER, AT(map_gib), 1, 65536, .value = "N",
	  .help = "Address space for the database, in GiB; at most a quarter of ulimit -v" },
	{ "sync", KIND_WORD, AT(sync), .words = sync_words, .value = "log|fsm",
	  .help = "Sync only the log on each write (log), or the database too (fsm)" },
	{ "max-entry-type", KIND_NUMBER, AT(max_entry_type), 1, COMMAND_MAX, .value = "N",
	  .help = "Use entry types only up to N, so that an upgrade stays reversible; 169 is for 0.8.0, and 38 to 168 "
	          "are refused" },

	{ "log-level", KIND_WORD, AT(log_level), .words = level_words, .value = "error|warn|info|debug",
	  .help = "Minimum severity to log", .group = "General" },
	{ "log-format", KIND_WORD, AT(log_format), .words = format_words, .value = "text|json", .help = "Log format",
	  .default_text = "text on a terminal, otherwise json" },
	{ "shutdown-timeout-s", KIND_NUMBER, AT(shutdown_timeout_s), 1, 3600, .value = "N",
	  .help = "Exit with status 1 if a shutdown takes longer" },
	{ "config", KIND_PATH, AT(config_file), .value = "FILE",
	  .help = "Lua file that returns a table of these options, with _ for -" },
	{ "check-config", KIND_SWITCH, AT(check_only), .help = "Validate and print the configuration, then exit",
	  .flag_only = true },
	{ "version", KIND_SWITCH, AT(version), .help = "Print the version", .flag_only = true },
	{ "help", KIND_SWITCH, AT(help), .help = "Show this help; also -h", .flag_only = true },
};

static_assert(ARRAY_LEN(settings) <= CONFIG_SETTINGS_MAX, "struct config counts layers for every setting");

static void *field_of(struct config *c, const struct setting *s)
{
	return (char *)c + s->offset;
}

static size_t index_of(const struct setting *s)
{
	return (size_t)(s - settings);
}

const struct setting *config_find(struct str name)
{
	for (size_t i = 0; i < ARRAY_LEN(settings); i++) {
		if (str_is(name, settings[i].name))
			return &settings[i];
	}
	return NULL;
}

bool config_is_file_setting(const struct setting *s)
{
	return s->kind == KIND_PATH && s->offset == offsetof(struct config, config_file);
}

bool config_names_missing_file(const struct config *c)
{
	for (const struct setting *s = settings; s < settings + ARRAY_LEN(settings); s++) {
		if (s->kind != KIND_PATH || s->offset == offsetof(struct config, data))
			continue;
		const char *path = *(const char *const *)(const void *)((const char *)c + s->offset);
		if (path && access(path, F_OK) != 0)
			return true;
	}
	return false;
}

bool config_takes_many(const struct setting *s)
{
	return s->kind == KIND_IDS || s->kind == KIND_PEERS || s->kind == KIND_ADDRESSES || s->kind == KIND_TAGS ||
	       s->kind == KIND_HOSTS || s->kind == KIND_PORTS || s->kind == KIND_SUBNETS;
}

bool config_is_set(const struct config *c, const char *name)
{
	const struct setting *s = config_find(str_of(name));
	assert(s);
	return c->layer[index_of(s)] != CONFIG_DEFAULT;
}

/* ---- one value ---- */

void config_describe(const struct setting *s, char *out, size_t cap)
{
	int n = 0;
	switch (s->kind) {
	case KIND_SWITCH:
	case KIND_ON_OFF: (void)snprintf(out, cap, "on or off"); break;
	case KIND_NUMBER:
		n = snprintf(out, cap, "a number from %" PRIu64 " to %" PRIu64, s->min, s->max);
		if (units_describe(s->name) && (size_t)n < cap)
			(void)snprintf(out + n, cap - (size_t)n, ", or %s", units_describe(s->name));
		break;
	case KIND_WORD:
		for (size_t i = 0; s->words[i] && (size_t)n < cap; i++)
			n += snprintf(out + n, cap - (size_t)n, "%s%s", i ? ", " : "one of ", s->words[i]);
		break;
	case KIND_ID:
	case KIND_IDS: (void)snprintf(out, cap, "1 to %d letters, digits, '.', '_' or '-'", MEMBER_ID_MAX); break;
	case KIND_ADDRESS:
	case KIND_ADDRESSES: (void)snprintf(out, cap, "host:port"); break;
	case KIND_PATH: (void)snprintf(out, cap, "a path"); break;
	case KIND_PEERS: (void)snprintf(out, cap, "id@host:port"); break;
	case KIND_HOSTS: (void)snprintf(out, cap, "a host name, or *.DOMAIN"); break;
	case KIND_SUBNETS: (void)snprintf(out, cap, "an IP address, or a network such as 10.0.0.0/8"); break;
	case KIND_URL_PREFIX:
		(void)snprintf(out, cap, "a path such as /veena, without a final slash and outside /v1 and /ui");
		break;
	case KIND_PORTS: (void)snprintf(out, cap, "a number from 1 to 65535"); break;
	case KIND_TAGS:
		(void)snprintf(out, cap,
		               "key=value, key at most %d bytes of letters, digits, '.', '_', '/' and '-', value "
		               "at most %d bytes",
		               LABEL_KEY_MAX, LABEL_VALUE_MAX);
		break;
	}
}

static int refuse_value(const struct config_value *v, const char *value, const char *why, struct err *e)
{
	char allowed[256], shown[128];
	config_describe(v->s, allowed, sizeof(allowed));
	return err_set(e, ERR_INVALID, "%s: \"%s\" %s; allowed: %s", v->name,
	               log_quote(shown, sizeof(shown), value, strlen(value)), why, allowed);
}

bool config_parse_bool(const char *text, bool *out)
{
	static const char *const yes[] = { "on", "true", "1" }, *const no[] = { "off", "false", "0" };
	for (size_t i = 0; i < ARRAY_LEN(yes); i++) {
		if (strcmp(text, yes[i]) == 0 || strcmp(text, no[i]) == 0) {
			*out = strcmp(text, yes[i]) == 0;
			return true;
		}
	}
	return false;
}

static int set_bool(const struct config_value *v, bool *out, struct err *e)
{
	return config_parse_bool(v->value, out) ? 0 : refuse_value(v, v->value, "is not allowed", e);
}

static int set_number(const struct config_value *v, uint64_t *out, struct err *e)
{
	uint64_t n;
	if (!units_parse(v->s->name, str_of(v->value), &n))
		return refuse_value(
		    v, v->value,
		    units_describe(v->s->name) ? "is not a whole number of the option's unit" : "is not a number", e);
	if (n < v->s->min || n > v->s->max)
		return refuse_value(v, v->value, "is out of range", e);
	*out = n;
	return 0;
}

static int set_word(const struct config_value *v, uint64_t *out, struct err *e)
{
	for (size_t i = 0; v->s->words[i]; i++) {
		if (strcasecmp(v->value, v->s->words[i]) == 0) {
			*out = i;
			return 0;
		}
	}
	return refuse_value(v, v->value, "is not allowed", e);
}

static int check_address(const struct config_value *v, const char *text, struct err *e)
{
	struct net_addr addr;
	struct err why;
	if (net_addr_parse(text, &addr, &why))
		return err_set(e, ERR_INVALID, "%s: %s", v->name, why.msg);
	return 0;
}

static bool is_tag(const char *text)
{
	const char *eq = strchr(text, '=');
	return eq && rule_label_key((struct str){ text, (size_t)(eq - text) }) && rule_label_value(str_of(eq + 1));
}

static bool is_host_pattern(const char *text)
{
	const char *name = strncmp(text, "*.", 2) == 0 ? text + 2 : text;
	const size_t len = strlen(name);
	return len > 0 && len <= 253 &&
	       strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-:") == len;
}

static bool is_port(const char *text)
{
	uint64_t n;
	return u64_parse(str_of(text), &n) && n >= 1 && n <= UINT16_MAX;
}

static bool is_url_prefix(const char *text)
{
	const char *at = text;
	while (*at == '/') {
		const struct str segment = { at + 1, strcspn(at + 1, "/") };
		if (!rule_topic_name(segment) || (at == text && (str_is(segment, "v1") || str_is(segment, "ui"))))
			return false;
		at += 1 + segment.len;
	}
	return at != text;
}

/* One element of a list. */
static int check_item(const struct config_value *v, const char *text, struct err *e)
{
	const char *at;
	switch (v->s->kind) {
	case KIND_IDS: return rule_member_id(str_of(text)) ? 0 : refuse_value(v, text, "is not a valid id", e);
	case KIND_ADDRESSES: return check_address(v, text, e);
	case KIND_PEERS:
		at = strchr(text, '@');
		if (!at || !rule_member_id((struct str){ text, (size_t)(at - text) }))
			return refuse_value(v, text, "is not a valid peer", e);
		return check_address(v, at + 1, e);
	case KIND_HOSTS: return is_host_pattern(text) ? 0 : refuse_value(v, text, "is not a valid host", e);
	case KIND_SUBNETS:
		return net_subnet_parse(text, &(struct net_subnet){ 0 })
		           ? 0
		           : refuse_value(v, text, "is not a valid network", e);
	case KIND_PORTS: return is_port(text) ? 0 : refuse_value(v, text, "is not a valid port", e);
	case KIND_TAGS: return is_tag(text) ? 0 : refuse_value(v, text, "is not a valid tag", e);
	default: assert(false); return 0;
	}
}

static void list_add(struct arena *a, struct config_list *l, const char *text)
{
	const char **items = arena_alloc(a, (l->count + 1) * sizeof(*items));
	if (l->count)
		memcpy(items, l->items, l->count * sizeof(*items)); /* NOLINT(bugprone-sizeof-expression) */
	items[l->count] = text;
	l->items = items;
	l->count++;
}

/* A list is written with commas; but a flag --tag holds one tag, whose value may have some. */
static int set_list(struct config *c, const struct config_value *v, struct err *e)
{
	struct config_list *list = field_of(c, v->s);
	if (c->layer[index_of(v->s)] != v->layer)
		*list = (struct config_list){ 0 };
	const bool whole = v->s->kind == KIND_TAGS && v->layer != CONFIG_ENVIRONMENT;
	const char *p = v->value;
	for (;;) {
		const size_t n = whole ? strlen(p) : strcspn(p, ",");
		const char *item = arena_strndup(&c->arena, p, n);
		const int rc = check_item(v, item, e);
		if (rc)
			return rc;
		list_add(&c->arena, list, item);
		p += n;
		if (!*p)
			return 0;
		p++;
	}
}

static int set_text(struct config *c, const struct config_value *v, struct err *e)
{
	if (!v->value[0])
		return refuse_value(v, v->value, "is empty", e);
	if (v->s->kind == KIND_ID && !rule_member_id(str_of(v->value)))
		return refuse_value(v, v->value, "is not a valid id", e);
	if (v->s->kind == KIND_ADDRESS) {
		const int rc = check_address(v, v->value, e);
		if (rc)
			return rc;
	}
	if (v->s->kind == KIND_URL_PREFIX && !is_url_prefix(v->value))
		return refuse_value(v, v->value, "is not a valid prefix", e);
	*(const char **)field_of(c, v->s) = arena_strdup(&c->arena, v->value);
	return 0;
}

int config_assign(struct config *c, const struct config_value *v, struct err *e)
{
	int rc = 0;
	switch (v->s->kind) {
	case KIND_SWITCH:
	case KIND_ON_OFF: rc = set_bool(v, field_of(c, v->s), e); break;
	case KIND_NUMBER: rc = set_number(v, field_of(c, v->s), e); break;
	case KIND_WORD: rc = set_word(v, field_of(c, v->s), e); break;
	case KIND_ID:
	case KIND_ADDRESS:
	case KIND_URL_PREFIX:
	case KIND_PATH: rc = set_text(c, v, e); break;
	case KIND_IDS:
	case KIND_PEERS:
	case KIND_ADDRESSES:
	case KIND_HOSTS:
	case KIND_PORTS:
	case KIND_SUBNETS:
	case KIND_TAGS: rc = set_list(c, v, e); break;
	}
	if (!rc)
		c->layer[index_of(v->s)] = (uint8_t)v->layer;
	return rc;
}

/* ---- for people ---- */

static void print_value(const struct config *c, const struct setting *s, const char *unset, FILE *out)
{
	const void *at = (const char *)c + s->offset;
	const struct config_list *list = at;
	switch (s->kind) {
	case KIND_SWITCH:
	case KIND_ON_OFF: (void)fputs(*(const bool *)at ? "on" : "off", out); break;
	case KIND_NUMBER: (void)fprintf(out, "%" PRIu64, *(const uint64_t *)at); break;
	case KIND_WORD: (void)fputs(s->words[*(const uint64_t *)at], out); break;
	case KIND_ID:
	case KIND_ADDRESS:
	case KIND_URL_PREFIX:
	case KIND_PATH: (void)fputs(*(const char *const *)at ? *(const char *const *)at : unset, out); break;
	case KIND_IDS:
	case KIND_PEERS:
	case KIND_ADDRESSES:
	case KIND_HOSTS:
	case KIND_PORTS:
	case KIND_SUBNETS:
	case KIND_TAGS:
		(void)fputs(list->count ? "" : unset, out);
		for (size_t i = 0; i < list->count; i++)
			(void)fprintf(out, "%s%s", i ? "," : "", list->items[i]);
		break;
	}
}

void config_print(const struct config *c, FILE *out)
{
	static const char *const layers[] = {
		[CONFIG_DEFAULT] = "default",
		[CONFIG_FILE] = "config file",
		[CONFIG_ENVIRONMENT] = "environment",
		[CONFIG_FLAG] = "flag",
	};
	for (size_t i = 0; i < ARRAY_LEN(settings); i++) {
		const struct setting *s = &settings[i];
		if (s->flag_only)
			continue;
		(void)fprintf(out, "%-20s ", s->name);
		if (s->offset == offsetof(struct config, own_partitions) && c->layer[i] == CONFIG_DEFAULT)
			(void)fputc('-', out); /* It acts neither as "on" nor as "off". */
		else
			print_value(c, s, "-", out);
		(void)fprintf(out, "  (%s)\n", layers[c->layer[i]]);
	}
	(void)fputs("the configuration is valid\n", out);
}

#define HELP_WIDTH 80
#define HELP_AT 28 /* where the words about a flag begin */

/* Words from column `at` on, line under line; the first line stands at `column` already. */
static void print_wrapped(FILE *out, int column, int at, const char *text)
{
	(void)fprintf(out, "%*s", at > column ? at - column : 0, "");
	column = at;
	for (const char *p = text; *p;) {
		const int n = (int)strcspn(p, " ");
		if (column > at && column + 1 + n > HELP_WIDTH) {
			(void)fprintf(out, "\n%*s", at, "");
			column = at;
		}
		(void)fprintf(out, "%s%.*s", column > at ? " " : "", n, p);
		column += n + (column > at);
		p += n;
		p += strspn(p, " ");
	}
	(void)fputc('\n', out);
}

static void print_setting(FILE *out, const struct config *defaults, const struct setting *s)
{
	char range[64] = "", text[512];
	if (s->group)
		(void)fprintf(out, "\n%s:\n", s->group);
	int column = fprintf(out, "  --%s%s%s", s->name, s->value ? " " : "", s->value ? s->value : "");
	if (s->kind == KIND_NUMBER)
		(void)snprintf(range, sizeof(range), "; %" PRIu64 " to %" PRIu64, s->min, s->max);
	(void)snprintf(text, sizeof(text), "%s%s", s->help, range);
	if (column > HELP_AT - 2) {
		(void)fputc('\n', out);
		column = 0;
	}
	print_wrapped(out, column, HELP_AT, text);
	if (s->flag_only)
		return;
	(void)fprintf(out, "%*s(default: ", HELP_AT, "");
	if (s->default_text)
		(void)fputs(s->default_text, out);
	else
		print_value(defaults, s, "none", out);
	(void)fputs(")\n", out);
}

/* cli/man.lua and tests/docs/reference.lua parse this output. */
void config_print_help(FILE *out)
{
	struct config defaults = { 0 };
	config_set_defaults(&defaults);
	(void)fputs("veenad: run one node of a veena cluster\n\n"
	            "  veenad --dev\n"
	            "  veenad --id n1 --data DIR --peers n1@H:P,n2@H:P,n3@H:P [options]\n",
	            out);
	for (size_t i = 0; i < ARRAY_LEN(settings); i++)
		print_setting(out, &defaults, &settings[i]);
	(void)fputc('\n', out);
	print_wrapped(out, 0, 0,
	              "Options can also be set in the environment (VEENA_HEARTBEAT_MS=200) or in the --config file "
	              "(heartbeat_ms = 200). Flags override the environment, which overrides the file. "
	              "Durations and sizes may have a unit, such as 90s or 4GiB.");
	(void)fputc('\n', out);
	print_wrapped(out, 0, 0,
	              "Exit status: 0 clean shutdown, 1 failure, 2 invalid configuration, 3 refused to start to "
	              "protect data, 4 stopped applying the log.");
}
