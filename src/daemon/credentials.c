/* Load the certificates, secrets and passwords that the configuration names. */
#include <assert.h>
#include <string.h>

#include "base/clock.h"
#include "base/mem.h"
#include "base/secret_text.h"
#include "daemon/config_internal.h"
#include "net/addr.h"

static void warn(const char *event, const char *path, const char *note)
{
	log_warn(event, "file=%s note=\"%s\"", path, note);
}

static const char *host_of(struct config *c, const char *addr)
{
	struct net_addr a;
	const int rc = net_addr_parse(addr, &a, NULL);
	assert(rc == 0); /* validated when it was set */
	return arena_strdup(&c->arena, a.host);
}

/* An expired certificate fails --check-config but not a start: the node must be able to report it and to reload. */
static int load_certificate(const struct config *c, const char *flags, const struct net_tls_files *files,
                            struct net_tls **out, struct err *e)
{
	struct net_tls_status status;
	struct err why;
	if (!files->cert)
		return 0;
	if (net_tls_new(files, out, &why))
		return err_set(e, ERR_INVALID, "%s: %s", flags, why.msg);
	net_tls_get_status(*out, &status);
	const enum net_expiry expiry = net_tls_expiry(&status, (int64_t)(clock_wall_ms() / 1000), &why);
	if (expiry == NET_CERT_EXPIRED && c->check_only)
		return err_set(e, ERR_INVALID, "%s: %s", flags, why.msg);
	if (status.warning.code && files->ca && c->check_only)
		return err_set(e, ERR_INVALID, "%s: %s", flags, status.warning.msg);
	if (expiry != NET_CERT_VALID)
		warn("start.certificate", files->cert, why.msg);
	if (status.warning.code)
		warn("start.certificate", files->cert, status.warning.msg);
	return 0;
}

int config_load_certificates(struct config *c, struct err *e)
{
	const struct net_tls_files http = { c->tls_cert, c->tls_key, .host = host_of(c, c->advertise_http) };
	struct net_tls_files links = { c->cluster_tls_cert, c->cluster_tls_key, c->cluster_tls_ca, .id = c->id,
		                       .host = host_of(c, c->advertise_cluster) };
	for (size_t i = 0; i < c->peer_count; i++) {
		if (strcmp(c->peers[i].name, c->id) == 0)
			links.listed_host = host_of(c, c->peers[i].addr);
	}
	const int rc = load_certificate(c, "--tls-cert, --tls-key", &http, &c->tls, e);
	return rc ? rc : load_certificate(c, "--cluster-tls-cert, -key, -ca", &links, &c->cluster_tls, e);
}

static int read_file(const char *flag, const char *path, struct config_secret *out, struct err *e)
{
	struct err why;
	size_t len;
	if (config_read_file(path, out->raw, sizeof(out->raw), &len, &why))
		return err_set(e, ERR_INVALID, "--%s: %s", flag, why.msg);
	memcpy(out->text, out->raw, len);
	out->len = secret_text_clean(out->text, len);
	out->raw_len = len - (len > 0 && out->raw[len - 1] == '\n');
	return 0;
}

static bool ends_in_space(const char *text, size_t len)
{
	return len > 0 && (text[len - 1] == ' ' || text[len - 1] == '\t');
}

int config_read_secret(const char *flag, const char *path, struct config_secret *out, struct err *e)
{
	const int rc = read_file(flag, path, out, e);
	if (rc)
		return rc;
	while (ends_in_space(out->text, out->len) && utf8_valid(out->text, out->len))
		out->len--;
	/* 0.1.0 counted a BOM and a CR towards the minimum. */
	if (out->len == 0 || out->raw_len < CONFIG_SECRET_MIN)
		return err_set(e, ERR_INVALID, "--%s: %s contains %zu bytes; a secret must have %d to %d", flag, path,
		               out->len, CONFIG_SECRET_MIN, CONFIG_SECRET_MAX);
	if (str_eq((struct str){ out->raw, out->raw_len }, (struct str){ out->text, out->len }))
		out->raw_len = 0;
	return 0;
}

int config_read_password(const char *flag, const char *path, char out[PASSWORD_MAX + 1], struct err *e)
{
	struct config_secret file = { 0 };
	if (!path)
		return 0;
	int rc = read_file(flag, path, &file, e);
	const char *end = memchr(file.text, '\n', file.len);
	const struct str line = { file.text, end ? (size_t)(end - file.text) : file.len };
	if (!rc && memchr(line.p, '\0', line.len))
		rc = err_set(e, ERR_INVALID, "--%s: %s contains NUL bytes; save it as UTF-8 text", flag, path);
	if (!rc && !rule_password(line))
		rc = err_set(e, ERR_INVALID, "--%s: %s contains %zu bytes; a password must have 1 to %d", flag, path,
		             line.len, PASSWORD_MAX);
	if (!rc && ends_in_space(line.p, line.len))
		warn("start.secret", path, "the password ends in a space or tab, which is part of it");
	if (!rc && end)
		warn("start.secret", path, "only the first line is the password");
	if (!rc)
		(void)snprintf(out, PASSWORD_MAX + 1, STR_FMT, STR_ARG(line));
	explicit_bzero(&file, sizeof(file));
	return rc;
}

struct net_secrets config_secrets(const struct config *c)
{
	return (struct net_secrets){
		.current = { c->secret.text, c->secret.len },
		.previous = { c->secret_previous.text, c->secret_previous.len },
		.current_raw = { c->secret.raw, c->secret.raw_len },
		.previous_raw = { c->secret_previous.raw, c->secret_previous.raw_len },
	};
}
