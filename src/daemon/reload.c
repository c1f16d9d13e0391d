/* The files are polled, because Kubernetes renews a Secret by replacing a symbolic link above them, and sends no
 * signal. */
#include "daemon/reload.h"

#include <sys/stat.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"

#define CHECK_MS 1000
#define RETRY_MS 60000 /* A rejected certificate may become valid without a change of its file. */

/* Changes whenever one of the files is written, replaced or removed. */
static uint64_t read_signature(struct net_tls *tls)
{
	struct net_tls_status status;
	net_tls_get_status(tls, &status);
	const char *const paths[] = { status.files->cert, status.files->key, status.files->ca };
	uint64_t signature = 0;
	for (size_t i = 0; i < ARRAY_LEN(paths); i++) {
		struct stat st;
		if (!paths[i] || stat(paths[i], &st) != 0)
			st = (struct stat){ 0 };
		const uint64_t facts[] = { st.st_ino, (uint64_t)st.st_size, (uint64_t)st.st_ctim.tv_sec,
			                   (uint64_t)st.st_ctim.tv_nsec };
		for (size_t j = 0; j < ARRAY_LEN(facts); j++)
			signature = (signature ^ facts[j]) * 0x100000001b3u; /* FNV-1a over words */
	}
	return signature;
}

void reload_init(struct reload *r, const char *name, struct net_tls *tls)
{
	*r = (struct reload){ .name = name, .tls = tls };
	if (tls)
		r->loaded = r->seen = read_signature(tls);
}

void reload_now(struct reload *r)
{
	struct err e;
	if (!r->tls)
		return;
	r->loaded = read_signature(r->tls); /* first, so that a change during the load is noticed */
	r->retry_ms = net_tls_reload(r->tls, &e) ? clock_mono_ms() + RETRY_MS : 0;
	if (r->retry_ms)
		log_error("reload.certificate", "of=%s error=\"%s\" note=\"keeping the previous certificate\"", r->name,
		          e.msg);
	else
		log_info("reload.certificate", "of=%s", r->name);
}

void reload_if_changed(struct reload *r)
{
	const uint64_t now_ms = clock_mono_ms();
	if (!r->tls || now_ms < r->check_ms)
		return;
	r->check_ms = now_ms + CHECK_MS;
	const uint64_t previous = r->seen;
	r->seen = read_signature(r->tls);
	/* A certificate and its key are written one after the other, so wait until two checks agree. */
	if (r->seen == previous && (r->seen != r->loaded || (r->retry_ms && now_ms >= r->retry_ms)))
		reload_now(r);
}
