/* A worker's life cycle. Each registration makes a new member, so an id never returns and needs no tombstone.
 *
 *   x_state   "worker" \0 id -> its topics, separated by commas */
#include <string.h>

#include "base/fault.h"
#include "base/mem.h"
#include "fsm/members/members_internal.h"
#include "fsm/workers/workers_internal.h"

#define KIND STR_LIT("worker")

bool fsm_names_next(struct str *rest, struct str *name)
{
	if (rest->len == 0)
		return false;
	const char *comma = memchr(rest->p, ',', rest->len);
	*name = (struct str){ rest->p, comma ? (size_t)(comma - rest->p) : rest->len };
	const size_t taken = name->len + (comma != NULL);
	*rest = (struct str){ rest->p + taken, rest->len - taken };
	return true;
}

bool fsm_names_contain(struct str names, struct str wanted)
{
	for (struct str name; fsm_names_next(&names, &name);)
		if (str_eq(name, wanted))
			return true;
	return false;
}

bool fsm_worker_receives(const struct fsm_member *m, struct str topic)
{
	return (m->placeable || m->last_resort) && !m->draining && fsm_topics_match(m->topics, topic);
}

bool fsm_topic_has_receiver(const struct fsm_members *workers, struct str topic, struct str except)
{
	for (const struct fsm_member *m = workers->rows; m < workers->rows + workers->count; m++)
		if (fsm_worker_receives(m, topic) && !str_eq(m->id, except))
			return true;
	return false;
}

int worker_row_get(struct store_txn *txn, struct str key, const struct record_type *type, void *out)
{
	struct arena unused = { 0 };
	struct str row;
	struct err e;
	int rc = store_get(txn, STORE_X_STATE, key, &row);
	if (rc == 0)
		rc = record_read_mp_extensible(type, row.p, row.len, &unused, out, &e);
	arena_fini(&unused);
	return rc;
}

int worker_row_put(struct apply *a, struct str key, const struct record_type *type, const void *record)
{
	buf_clear(&a->value);
	const struct record_type layout = record_trim_added(type, record);
	record_write_mp(&layout, record, &(struct mp_writer){ &a->value });
	return fsm_put(a, STORE_X_STATE, key, (struct str){ (const char *)a->value.data, a->value.len }, 0);
}

int worker_get_topics(struct store_txn *txn, struct str id, struct str *out)
{
	uint8_t key[STORE_KEY_MAX];
	const int rc =
	    id.len > MEMBER_ID_MAX ? ERR_NOTFOUND : store_get(txn, STORE_X_STATE, key_pair(key, KIND, id), out);
	if (rc)
		*out = STR_LIT("");
	return rc == ERR_NOTFOUND ? 0 : rc;
}

bool fsm_is_worker(struct store_txn *txn, struct str id)
{
	struct str topics;
	return worker_get_topics(txn, id, &topics) != 0 || topics.len > 0;
}

int worker_refuse(struct apply *a, struct str id)
{
	struct str topics;
	const int rc = worker_get_topics(a->txn, id, &topics);
	if (rc || topics.len == 0 || a->describes_workers)
		return rc;
	fsm_set_hint(a, id);
	return FSM_IS_WORKER;
}

/* ---- Registration ---- */

/* Older releases refuse a pattern, so it is accepted only in a log that none of them applies. Validation skips this
 * rule, because the entry that starts the format may still be ahead. */
static bool is_valid(struct apply *a, const struct cmd_worker_register *c)
{
	const bool accepts_patterns = is_judging(a) || format_of(a) >= FSM_FORMAT_9;
	for (const struct str *topic = c->topics.items; topic < c->topics.items + c->topics.count; topic++)
		if (!worker_topic_is_valid(*topic) || (pattern_has_wildcard(*topic) && !accepts_patterns))
			return false;
	return c->topics.count > 0 && c->topics.count <= WORKER_TOPICS_MAX && rule_member_id(c->id) &&
	       (c->addr.len == 0 || rule_host_port(c->addr)) && rule_incarnation(c->session) && are_tags(&c->tags) &&
	       c->lease_ms <= WORKER_LEASE_MAX_MS;
}

/* Partitions can name an id that is no member, and a new worker must not inherit them. */
static int check_id_is_free(struct apply *a, struct str id)
{
	static const enum store_db dbs[] = { STORE_MEMBERS, STORE_REMOVED_MEMBERS, STORE_X_MEMBER };
	struct str row;
	uint64_t members;
	for (size_t i = 0; i < ARRAY_LEN(dbs); i++) {
		const int rc = store_get(a->txn, dbs[i], id, &row);
		if (rc != ERR_NOTFOUND)
			return rc ? rc : FSM_INVALID;
	}
	const int rc = store_count(a->txn, STORE_MEMBERS, &members);
	return rc || members < WORKER_MEMBERS_MAX ? rc : FSM_WORKER_LIMIT;
}

int worker_store_topics(struct apply *a, struct str id, struct str_list topics)
{
	uint8_t key[STORE_KEY_MAX];
	buf_clear(&a->value);
	for (size_t i = 0; i < topics.count; i++)
		if (!str_is_among(topics.items[i], topics.items, i))
			buf_printf(&a->value, "%s" STR_FMT, i ? "," : "", STR_ARG(topics.items[i]));
	return fsm_put(a, STORE_X_STATE, key_pair(key, KIND, id),
	               (struct str){ (const char *)a->value.data, a->value.len }, 0);
}

/* The response may be lost, so the worker receives nothing until its first heartbeat. Its lease starts now only so that
 * it is forgotten if none comes. */
int fsm_worker_register(struct apply *a, const void *command)
{
	const struct cmd_worker_register *c = command;
	if (a->describes_workers)
		return described_worker_register(a, c);
	int rc = is_valid(a, c) ? check_id_is_free(a, c->id) : FSM_INVALID;
	if (rc || is_judging(a))
		return rc;
	const struct member m = { .id = c->id,
		                  .addr = c->addr.len ? c->addr : STR_LIT(""),
		                  .status = STR_LIT(MEMBER_ALIVE),
		                  .last_heartbeat = c->at };
	struct member_row row = member_row_default;
	row.kind = FSM_KIND_WORKER;
	row.offers = false;
	row.session = c->session;
	row.tags = tags_json(a, &c->tags);
	rc = member_row_store(a, c->id, &row); /* first, so that the record's change counts as that of a worker */
	if (rc == 0)
		rc = member_store(a, NULL, &m);
	if (rc == 0)
		rc = worker_store_topics(a, c->id, c->topics);
	return rc ? rc : broker_start_lease(a, c->id, c->lease_ms);
}

/* ---- Reports, and the end ---- */

static int forget(struct apply *a, struct str id, bool has_expired)
{
	uint8_t key[STORE_KEY_MAX];
	int rc = shards_release_all(a, id, has_expired);
	if (rc == 0)
		rc = endings_forget_worker(a, id);
	if (rc == 0)
		rc = failures_forget_worker(a, id);
	if (rc == 0)
		rc = fsm_del(a, STORE_X_STATE, key_pair(key, KIND, id));
	if (rc == 0)
		rc = served_forget_worker(a, id);
	if (rc == 0)
		rc = worker_erase_status(a, id);
	if (rc == 0)
		rc = returns_end_probe(a, id);
	if (rc)
		return rc;
	return a->describes_workers ? described_worker_end(a, id) : member_forget(a, id);
}

int fsm_worker_report(struct apply *a, const void *command)
{
	const struct cmd_worker_report *c = command;
	struct member_row row;
	if (!rule_member_id(c->id) || c->released.count > WORKER_RELEASES_MAX)
		return FSM_INVALID;
	int rc = member_row_load(a, c->id, &row);
	if (rc || is_judging(a) || row.kind != FSM_KIND_WORKER || !str_eq(row.session, c->session))
		return rc;
	if (c->gone)
		return forget(a, c->id, false);
	if (!row.offers) {
		row.offers = true;
		fsm_note(a, FSM_DOMAIN_MEMBERS, c->id, FSM_OP_PUT);
		rc = member_row_store(a, c->id, &row);
	}
	if (rc == 0 && c->leaving)
		rc = fsm_member_draining(a, &(struct cmd_member_draining){ c->id, true });
	return rc ? rc : shards_release(a, c->id, &c->released);
}

/* The lease is on real time, but silence counts only while veena could have heard the worker. Waiting for both lets the
 * workers keep their shards after a controller outage. */
int worker_on_timeout(struct apply *a, struct str id, const struct fsm_broker *b)
{
	struct str topics;
	int rc = worker_get_topics(a->txn, id, &topics);
	if (rc || topics.len == 0 || b->status != FSM_BROKER_SILENT)
		return rc;
	if (fsm_broker_is_leased(b, false) && !SIM_FAULT("worker-lease-ignored"))
		return 0;
	rc = names_on_expiry(a, id);
	return rc ? rc : forget(a, id, true);
}

int fsm_workers_timeout(struct apply *a, const void *command)
{
	const struct cmd_workers_timeout *c = command;
	if (is_judging(a))
		return 0;
	int rc = runs_mark_stalled(a, c->stall_ms);
	if (rc == 0)
		rc = growth_mark_overdue(a, c->stall_ms);
	return rc ? rc : names_forget_outdated(a);
}

int workers_on_restore(struct apply *a)
{
	uint8_t bytes[STORE_KEY_MAX];
	const struct str prefix = key_pair(bytes, KIND, STR_LIT(""));
	struct str key;
	int rc = 0;
	while (rc == 0 && (rc = store_find(a->txn, STORE_X_STATE, prefix, false, &key, NULL)) == 0 &&
	       str_starts(key, prefix))
		rc = forget(a, arena_str(a->arena, (struct str){ key.p + prefix.len, key.len - prefix.len }), false);
	return rc == ERR_NOTFOUND ? 0 : rc;
}
