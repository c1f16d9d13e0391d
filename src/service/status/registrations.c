/* Compare each broker's registration with those of the others.
 *
 * The findings are notices, because each can be intended: brokers behind one load balancer share an address. */
#include <stdlib.h>
#include <string.h>

#include "service/fleet.h"
#include "service/members/members.h"
#include "service/status/verdict.h"

#define NAMES_SHOWN 5

struct names {
	struct buf text;
	size_t count;
};

static void add_name(struct names *n, const struct fsm_member *m, bool with_addr)
{
	if (n->count++ >= NAMES_SHOWN)
		return;
	buf_printf(&n->text, "%s" STR_FMT, n->count > 1 ? ", " : "", STR_ARG(m->id));
	if (with_addr)
		buf_printf(&n->text, " (" STR_FMT ")", STR_ARG(m->addr));
}

static void report(struct names *n, enum svc_reason code, const char *problem, svc_notice_fn *fn, void *arg)
{
	if (n->count > NAMES_SHOWN)
		buf_printf(&n->text, " and %zu more", n->count - NAMES_SHOWN);
	buf_printf(&n->text, ": %s", problem);
	if (n->count > 0)
		fn(arg, code, buf_cstr(&n->text));
	buf_fini(&n->text);
}

/* Is the host missing, or all zeros as in 0.0.0.0 and [::]? */
static bool is_wildcard(struct str addr)
{
	const char *colon = memrchr(addr.p, ':', addr.len);

	for (const char *c = addr.p; colon && c < colon; c++)
		if (!strchr("0.:[]*", *c))
			return false;
	return colon != NULL;
}

/* Host names are not case-sensitive. */
static int compare_addrs(const struct fsm_member *a, const struct fsm_member *b)
{
	if (a->addr.len != b->addr.len)
		return a->addr.len < b->addr.len ? -1 : 1;
	return strncasecmp(a->addr.p, b->addr.p, a->addr.len);
}

static int compare_members(const void *x, const void *y)
{
	const struct fsm_member *a = *(const struct fsm_member *const *)x, *b = *(const struct fsm_member *const *)y;
	const int order = compare_addrs(a, b);

	return order ? order : str_cmp(a->id, b->id);
}

static void check_addresses(const struct fsm_members *members, struct arena *arena, svc_notice_fn *fn, void *arg)
{
	const struct fsm_member **sorted =
	    (const struct fsm_member **)arena_alloc(arena, (members->count + 1) * sizeof(void *));
	struct names duplicates = { 0 }, wildcards = { 0 };
	size_t n = 0;

	for (const struct fsm_member *m = members->rows; m < members->rows + members->count; m++) {
		if (!m->alive || m->addr.len == 0)
			continue;
		if (!is_wildcard(m->addr))
			sorted[n++] = m;
		else if (m->kind == FSM_KIND_BROKER)
			add_name(&wildcards, m, true);
	}
	qsort((void *)sorted, n, sizeof(void *), compare_members);
	for (size_t i = 0; i < n; i++)
		if ((i > 0 && compare_addrs(sorted[i - 1], sorted[i]) == 0) ||
		    (i + 1 < n && compare_addrs(sorted[i], sorted[i + 1]) == 0))
			add_name(&duplicates, sorted[i], true);
	report(&duplicates, SVC_REASON_DUPLICATE_ADDRESS, "registered with the same address; give each broker its own",
	       fn, arg);
	report(&wildcards, SVC_REASON_WILDCARD_ADDRESS,
	       "registered with a wildcard address, which clients cannot connect to", fn, arg);
}

static void check_sites(struct store_txn *txn, const struct fsm_members *members, struct arena *arena,
                        svc_notice_fn *fn, void *arg)
{
	struct fsm_fleet fleet;
	const struct str tag =
	    svc_get_fleet(txn, arena, &fleet) == 0 ? str_of(fleet.values[FSM_FLEET_SITE_TAG]) : STR_LIT("");
	struct names missing = { 0 };
	bool any = false;

	for (const struct fsm_member *m = members->rows; m < members->rows + members->count; m++) {
		if (!m->offers)
			continue;
		if (fsm_find_tag(m->tags, tag, arena).len || fsm_find_tag(m->labels, tag, arena).len)
			any = true;
		else if (m->alive && !m->draining)
			add_name(&missing, m, false);
	}
	missing.count = any ? missing.count : 0;
	report(&missing, SVC_REASON_SITE_MISSING,
	       arena_printf(arena,
	                    "no " STR_FMT
	                    " tag, unlike the other members; add it, or run `veena members label ID " STR_FMT "=NAME`",
	                    STR_ARG(tag), STR_ARG(tag)),
	       fn, arg);
}

static void check_servers(struct store_txn *txn, const struct fsm_members *members, svc_notice_fn *fn, void *arg)
{
	struct names bare = { 0 }, stranded = { 0 };

	for (const struct fsm_member *m = members->rows; m < members->rows + members->count; m++) {
		struct fsm_member_counts counts;

		if (!m->alive || m->draining || !fsm_server_lacks_broker(members, m))
			continue;
		if (m->placeable)
			add_name(&bare, m, false);
		else if (!m->offers && fsm_get_member_counts(txn, m->id, &counts) == 0 && counts.owned > 0)
			add_name(&stranded, m, false);
	}
	report(&bare, SVC_REASON_SERVER_WITHOUT_BROKER,
	       "gets partitions, but no broker beside it stores them; restart it without --own-partitions on", fn, arg);
	report(&stranded, SVC_REASON_SERVER_WITHOUT_BROKER,
	       "still owns partitions, but no broker beside it stores them; see `veena assignments`", fn, arg);
}

void svc_check_registrations(struct store_txn *txn, const struct fsm_members *members, struct arena *arena,
                             svc_notice_fn *fn, void *arg)
{
	check_addresses(members, arena, fn, arg);
	check_sites(txn, members, arena, fn, arg);
	check_servers(txn, members, fn, arg);
}
