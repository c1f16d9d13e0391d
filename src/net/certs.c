#include "net/certs.h"

#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <time.h>

#define WARN_S ((int64_t)30 * 24 * 3600)
/* Automatic renewal usually happens with a third of the lifetime left, so warn only after that. */
#define WARN_LIFETIME_DIVISOR 4

/* Without DNS names OpenSSL falls back to the common name. A wildcard never covers an id. */
bool net_cert_names(X509 *cert, const char *id, const char *host)
{
	const unsigned whole = X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS;
	if (id && X509_check_host(cert, id, 0, whole | X509_CHECK_FLAG_NO_WILDCARDS, NULL) == 1)
		return true;
	return host && (X509_check_ip_asc(cert, host, 0) == 1 || X509_check_host(cert, host, 0, whole, NULL) == 1);
}

bool net_cert_allows(X509 *cert, bool as_client)
{
	return X509_check_purpose(cert, as_client ? X509_PURPOSE_SSL_CLIENT : X509_PURPOSE_SSL_SERVER, 0) == 1;
}

static int64_t unix_seconds(const ASN1_TIME *time)
{
	struct tm tm;
	return ASN1_TIME_to_tm(time, &tm) == 1 ? timegm(&tm) : 1; /* an unreadable date has passed */
}

/* Reduces `v` to the period in which this certificate is valid too. */
static void narrow(struct net_validity *v, const X509 *cert)
{
	const int64_t from = unix_seconds(X509_get0_notBefore(cert)), to = unix_seconds(X509_get0_notAfter(cert));
	if (from > v->not_before)
		v->not_before = from;
	if (v->not_after == 0 || to < v->not_after)
		v->not_after = to;
}

/* X509_V_FLAG_NO_CHECK_TIME would also stop OpenSSL from preferring a renewed CA to its expired predecessor. */
static int ignore_dates(int ok, X509_STORE_CTX *ctx)
{
	const int error = X509_STORE_CTX_get_error(ctx);
	return ok || error == X509_V_ERR_CERT_HAS_EXPIRED || error == X509_V_ERR_CERT_NOT_YET_VALID;
}

/* Returns the problem, or NULL. Without a CA file, the other certificates in the certificate's file are trusted. */
static const char *verify_chain(SSL_CTX *ctx, bool has_ca, int purpose, struct net_validity *issuers)
{
	STACK_OF(X509) *sent = NULL;
	(void)SSL_CTX_get0_chain_certs(ctx, &sent);
	if (!has_ca && sk_X509_num(sent) <= 0)
		return NULL;
	X509_STORE_CTX *v = X509_STORE_CTX_new();
	if (!v || !X509_STORE_CTX_init(v, SSL_CTX_get_cert_store(ctx), SSL_CTX_get0_certificate(ctx), sent)) {
		X509_STORE_CTX_free(v);
		return "out of memory";
	}
	if (!has_ca)
		X509_STORE_CTX_set0_trusted_stack(v, sent);
	X509_STORE_CTX_set_flags(v, X509_V_FLAG_PARTIAL_CHAIN);
	X509_STORE_CTX_set_verify_cb(v, ignore_dates);
	X509_VERIFY_PARAM_set_auth_level(X509_STORE_CTX_get0_param(v), SSL_CTX_get_security_level(ctx));
	const bool ok = X509_STORE_CTX_set_purpose(v, purpose) == 1 && X509_verify_cert(v) == 1;
	const char *problem = ok ? NULL : X509_verify_cert_error_string(X509_STORE_CTX_get_error(v));
	const STACK_OF(X509) *chain = X509_STORE_CTX_get0_chain(v);
	for (int i = 1; ok && i < sk_X509_num(chain); i++)
		narrow(issuers, sk_X509_value(chain, i));
	X509_STORE_CTX_free(v);
	return problem;
}

static int check_trust(SSL_CTX *ctx, const struct net_tls_files *f, struct net_tls_status *s, struct err *e)
{
	X509 *cert = SSL_CTX_get0_certificate(ctx);
	const char *problem = verify_chain(ctx, f->ca != NULL, X509_PURPOSE_SSL_SERVER, &s->ca);
	if (!problem && f->ca)
		problem = verify_chain(ctx, true, X509_PURPOSE_SSL_CLIENT, &s->ca);
	/* Nodes may pin each other's self-signed certificates. Only the peers' CA files then need this one. */
	if (problem && f->ca && X509_self_signed(cert, 1) == 1)
		err_set(&s->warning, ERR_INVALID,
		        "the certificate in %s is self-signed and does not verify against %s; add it to the CA file of "
		        "every node",
		        f->cert, f->ca);
	else if (problem)
		return err_set(e, ERR_INVALID,
		               "the certificate in %s does not verify against %s: %s; use the CA that signed it, and "
		               "append any intermediate CAs to the certificate",
		               f->cert, f->ca ? f->ca : "the rest of that file", problem);
	if (net_cert_names(cert, f->id, f->host) || net_cert_names(cert, NULL, f->listed_host))
		return 0;
	return err_set(e, ERR_INVALID, "the certificate in %s does not name %s%s%s; issue one with that SAN", f->cert,
	               f->id ? f->id : "", f->id ? " or " : "", f->host);
}

int net_cert_check(SSL_CTX *ctx, const struct net_tls_files *f, struct net_tls_status *out, struct err *e)
{
	X509 *cert = SSL_CTX_get0_certificate(ctx);
	*out = (struct net_tls_status){ .files = f };
	narrow(&out->leaf, cert);
	if (!f->host)
		return 0;
	if (!net_cert_allows(cert, false) || (f->ca && !net_cert_allows(cert, true)))
		return err_set(e, ERR_INVALID, "the certificate in %s has the wrong key usage; issue one for %s",
		               f->cert, f->ca ? "both serverAuth and clientAuth" : "serverAuth");
	if (f->ca)
		return check_trust(ctx, f, out, e);
	(void)check_trust(ctx, f, out, &out->warning);
	return 0;
}

static enum net_expiry check_period(struct net_validity v, const char *what, const char *file, int64_t now_s,
                                    struct err *e)
{
	const int64_t left = v.not_after - now_s;
	const bool is_early = now_s < v.not_before;
	const bool is_late = left <= WARN_S && left <= (v.not_after - v.not_before) / WARN_LIFETIME_DIVISOR;
	if (v.not_after == 0 || (!is_early && !is_late && left > 0))
		return NET_CERT_VALID;
	const time_t when = is_early ? v.not_before : v.not_after;
	char date[32];
	struct tm tm;
	(void)strftime(date, sizeof(date), "%Y-%m-%d %H:%M:%S UTC", gmtime_r(&when, &tm));
	if (is_early)
		err_set(e, ERR_INVALID, "%s in %s is not valid before %s; check the clock", what, file, date);
	else
		err_set(e, ERR_INVALID, "%s in %s %s at %s; renew it and reload", what, file,
		        left > 0 ? "expires" : "expired", date);
	return is_early || left <= 0 ? NET_CERT_EXPIRED : NET_CERT_EXPIRING;
}

enum net_expiry net_tls_expiry(const struct net_tls_status *s, int64_t now_s, struct err *e)
{
	struct err of_ca = { 0 };
	const enum net_expiry leaf = check_period(s->leaf, "the certificate", s->files->cert, now_s, e);
	const enum net_expiry ca = check_period(s->ca, "a CA of the certificate", s->files->cert, now_s, &of_ca);
	if (ca <= leaf)
		return leaf;
	err_set(e, ERR_INVALID, "%s", of_ca.msg);
	return ca;
}
