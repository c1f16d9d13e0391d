/* Report this node's certificates in alarms, metrics and the readiness probe. */
#include <inttypes.h>

#include "base/clock.h"
#include "service/status/status.h"

static int64_t now_s(void)
{
	return (int64_t)(clock_wall_ms() / 1000);
}

static void report(struct svc *s, struct net_tls *tls, const char *use, svc_alarm_fn *fn, void *arg)
{
	const char *id = svc_node_status(s, NULL)->id;
	struct net_tls_status status;
	struct buf text = { 0 };
	struct err why;

	if (!tls)
		return;
	net_tls_get_status(tls, &status);
	const enum net_expiry expiry = net_tls_expiry(&status, now_s(), &why);

	if (expiry != NET_CERT_VALID) {
		buf_printf(&text, "%s on %s: %s", use, id, why.msg);
		fn(arg, expiry == NET_CERT_EXPIRED ? SVC_ALARM_CERTIFICATE_EXPIRED : SVC_ALARM_CERTIFICATE_EXPIRING,
		   buf_cstr(&text), 0);
	}
	if (status.reload.code) {
		buf_clear(&text);
		buf_printf(&text, "%s on %s still uses its previous certificate: %s", use, id, status.reload.msg);
		fn(arg, SVC_ALARM_CERTIFICATE_RELOAD_FAILED, buf_cstr(&text), 0);
	}
	buf_fini(&text);
}

void svc_certificate_alarms(struct svc *s, svc_alarm_fn *fn, void *arg)
{
	report(s, s->shared->http_tls, "HTTPS", fn, arg);
	report(s, s->shared->cluster_tls, "cluster TLS", fn, arg);
}

static void put_not_after(struct buf *out, struct net_tls *tls, const char *name, const char *help)
{
	struct net_tls_status status;

	prom_put_head(out, name, "gauge", help);
	if (!tls)
		return;
	net_tls_get_status(tls, &status);
	buf_printf(out, "%s{kind=\"leaf\"} %" PRId64 "\n", name, status.leaf.not_after);
	if (status.ca.not_after)
		buf_printf(out, "%s{kind=\"ca\"} %" PRId64 "\n", name, status.ca.not_after);
}

void svc_certificate_metrics(const struct svc *s, struct buf *out)
{
	put_not_after(out, s->shared->http_tls, "veena_http_tls_cert_not_after_seconds",
	              "Unix time at which the HTTPS certificate (kind leaf) or its issuer (kind ca) expires.");
	put_not_after(out, s->shared->cluster_tls, "veena_raft_tls_cert_not_after_seconds",
	              "Unix time at which the cluster certificate (kind leaf) or one of its CAs (kind ca) expires.");
}

void svc_certificate_degraded(const struct svc *s, struct json_writer *w)
{
	struct net_tls_status status;

	if (!s->shared->cluster_tls)
		return;
	net_tls_get_status(s->shared->cluster_tls, &status);
	const bool leaf = status.leaf.not_after <= now_s(), ca = status.ca.not_after && status.ca.not_after <= now_s();

	if (!leaf && !ca)
		return;
	json_key(w, "degraded");
	json_begin_array(w);
	if (leaf)
		json_put_cstr(w, "raft_tls_certificate_expired");
	if (ca)
		json_put_cstr(w, "raft_tls_ca_expired");
	json_end_array(w);
}
