/* Entity tags. A record's is "R-T": R hashes what is stored of the topic itself, T what a GET joins from others
 * (schema, owners, their liveness). A read compares all of it, since either changes the answer; a write only R,
 * since a moved partition is no reason to refuse a change of the record. A list's tag is the index at which one of its
 * domains changed last. All nodes give the same tag at the same index, unless a partition's condition rests on a clock
 * or on what only the Raft leader knows. */
#include <stdio.h>
#include <string.h>

#include "service/task.h"

#define HALF 16 /* hex digits of R and of T */

static uint64_t hash(const uint8_t *p, size_t len)
{
	return fsm_hash((struct str){ (const char *)p, len });
}

static void put_tag(char out[SVC_ETAG_SIZE], uint64_t r, uint64_t t)
{
	static_assert(SVC_ETAG_SIZE >= 4 + 2 * HALF, "quotes, digits, a dash, NUL");
	out[0] = '"';
	hex64(out + 1, r);
	out[1 + HALF] = '-';
	hex64(out + 2 + HALF, t);
	memcpy(out + 2 + 2 * HALF, "\"", 2);
}

void svc_etag_record(struct svc_answer *a, size_t own)
{
	put_tag(a->etag, hash(a->body.data, own), hash(a->body.data + own, a->body.len - own));
}

uint64_t svc_etag_fold(uint64_t so_far, const struct svc_answer *a, size_t from)
{
	return so_far * 31 + hash(a->body.data + from, a->body.len - from);
}

void svc_etag_number(struct svc_answer *a, uint64_t own, uint64_t joined)
{
	put_tag(a->etag, own, joined);
}

/* ---- lists of tags in header fields ---- */

/* Cuts the next tag off `*rest`, without W/ and quotes; false at the end. A field that is no list of tags sets *bad. */
static bool next_tag(struct str *rest, struct str *tag, bool *is_weak, bool *bad)
{
	const char *p = rest->p, *end = rest->p + rest->len;

	while (p < end && (*p == ' ' || *p == '\t' || *p == ','))
		p++;
	if (p == end)
		return false;
	*is_weak = end - p > 2 && p[0] == 'W' && p[1] == '/';
	if (*is_weak)
		p += 2;
	const char *close = *p == '"' ? memchr(p + 1, '"', (size_t)(end - p - 1)) : NULL;

	if (!close || (close + 1 < end && close[1] != ',' && close[1] != ' ' && close[1] != '\t')) {
		*bad = true;
		return false;
	}
	*tag = (struct str){ p + 1, (size_t)(close - p - 1) };
	*rest = (struct str){ close + 1, (size_t)(end - close - 1) };
	return true;
}

enum comparison { WEAK, STRONG };

/* Does `field` list `tag`, or a tag whose first half it is? An empty `tag` matches only "*". */
static bool has_tag(struct str field, struct str tag, enum comparison comparison)
{
	bool is_weak, bad;
	struct str one;

	if (str_is(field, "*"))
		return true;
	while (tag.len > 0 && next_tag(&field, &one, &is_weak, &bad)) {
		if (str_starts(one, tag) && (one.len == tag.len || one.p[tag.len] == '-') &&
		    (!is_weak || comparison == WEAK))
			return true;
	}
	return false;
}

static bool check_field(struct str field, const char *name, struct svc_answer *a)
{
	bool is_weak, bad = false, any = false;
	struct str one;

	if (!field.p || str_is(field, "*"))
		return true;
	while (next_tag(&field, &one, &is_weak, &bad))
		any = true;
	if (any && !bad)
		return true;
	a->etag[0] = '\0';
	svc_fail(a, 400, "bad_parameter", name, "%s must be * or a list of quoted ETags", name);
	return false;
}

static bool check_syntax(const struct svc_request *rq, struct svc_answer *a)
{
	return check_field(rq->if_match, "If-Match", a) && check_field(rq->if_none_match, "If-None-Match", a);
}

static void become_not_modified(struct svc_answer *a)
{
	buf_clear(&a->body);
	a->status = 304;
	a->code = NULL;
	a->content_type = NULL;
}

/* ---- the face ---- */

/* RFC 9110, 13.2.2: If-Match comes first, and neither field applies to a response that fails anyway. */
void svc_etag_check_read(const struct svc_request *rq, struct svc_answer *a)
{
	if (!svc_is_conditional(rq) || (a->status != 200 && a->status != 304) || !check_syntax(rq, a))
		return;
	const struct str tag = a->etag[0] ? (struct str){ a->etag + 1, strlen(a->etag) - 2 } : STR_LIT("");

	if (rq->if_match.p && !has_tag(rq->if_match, tag, STRONG)) {
		a->etag[0] = '\0';
		svc_fail(a, 412, "changed", NULL, "the resource no longer matches If-Match");
	} else if (rq->if_none_match.p && has_tag(rq->if_none_match, tag, WEAK)) {
		become_not_modified(a);
	}
}

bool svc_etag_list(struct store_txn *txn, const struct svc_request *rq, const enum fsm_domain *domains, size_t count,
                   struct svc_answer *a, int *rc)
{
	raft_index newest = 0, one;

	for (size_t i = 0; i < count; i++) {
		*rc = fsm_get_domain_version(txn, domains[i], &one);
		if (*rc != 0)
			return false;
		newest = one > newest ? one : newest;
	}
	return svc_etag_index(rq, newest, a);
}

bool svc_etag_index(const struct svc_request *rq, raft_index changed, struct svc_answer *a)
{
	snprintf(a->etag, sizeof(a->etag), "\"%llu\"", (unsigned long long)changed);
	if (!rq->if_none_match.p || !has_tag(rq->if_none_match, (struct str){ a->etag + 1, strlen(a->etag) - 2 }, WEAK))
		return false;
	become_not_modified(a);
	return true;
}

enum svc_precondition svc_etag_check_write(const struct svc_request *rq, uint64_t own, struct svc_answer *a)
{
	char digits[HEX64_SIZE];
	const struct str tag = { digits, HALF };

	hex64(digits, own);
	if (!check_syntax(rq, a))
		return SVC_PRECONDITION_UNREADABLE;
	if ((rq->if_match.p && !has_tag(rq->if_match, tag, STRONG)) ||
	    (rq->if_none_match.p && has_tag(rq->if_none_match, tag, WEAK)))
		return SVC_PRECONDITION_FAILED;
	return SVC_PRECONDITION_MET;
}
