/* The one way to write. Every put and delete keeps the digest of its database and notes the change under the name that
 * watchers know; what is derived (the x_ databases) has no name of its own there. */
#include <assert.h>
#include <string.h>

#include "fsm/changes/changes_internal.h"
#include "fsm/members/members_internal.h"

static const uint8_t domain_of[STORE_DB_COUNT] = {
	[STORE_TOPICS] = FSM_DOMAIN_TOPICS,
	[STORE_SCHEMAS] = FSM_DOMAIN_SCHEMAS,
	[STORE_ASSIGNMENTS] = FSM_DOMAIN_ASSIGNMENTS,
	[STORE_MEMBERS] = FSM_DOMAIN_MEMBERS,
	[STORE_USERS] = FSM_DOMAIN_USERS,
	[STORE_REMOVED_MEMBERS] = FSM_DOMAIN_TOMBSTONES,
	[STORE_REMOTES] = FSM_DOMAIN_REMOTES,
};

void fsm_work_fini(struct fsm_work *w)
{
	buf_fini(&w->notes);
	buf_fini(&w->sealed);
	buf_fini(&w->record);
	buf_fini(&w->members);
	buf_fini(&w->value);
	buf_fini(&w->topic);
	arena_fini(&w->decoded);
}

void fsm_apply_fini(struct apply *a)
{
	buf_fini(&a->value);
}

void fsm_touch(struct apply *a, enum fsm_domain domain)
{
	a->work->state.domain[domain] = a->index;
	if (domain == FSM_DOMAIN_MEMBERS)
		a->work->non_worker_changes++;
}

static bool has_worker_row(struct apply *a, struct str id)
{
	struct member_row row;
	struct str value;
	return store_get(a->txn, STORE_X_MEMBER, id, &value) == 0 && member_row_decode(value, &row) &&
	       row.kind == FSM_KIND_WORKER;
}

void fsm_touch_key(struct apply *a, enum fsm_domain domain, struct str key)
{
	if (domain == FSM_DOMAIN_MEMBERS && has_worker_row(a, key))
		a->work->state.domain[domain] = a->index;
	else
		fsm_touch(a, domain);
}

void fsm_note(struct apply *a, enum fsm_domain domain, struct str key, enum fsm_op op)
{
	const struct str nothing = { "", 0 };
	notes_add(a, domain, op, key, nothing, nothing);
	fsm_touch_key(a, domain, key);
}

static bool is_told(enum store_db db, struct str key)
{
	return db <= STORE_REMOTES && !(db == STORE_REMOTES && str_is(key, REMOTE_KEYS_KEY));
}

/* Rows of a topic are "orders:3" in the store and "orders/3" to watchers. */
static struct str shown_key(enum store_db db, struct str key, char shown[STORE_KEY_MAX])
{
	if (db != STORE_ASSIGNMENTS && db != STORE_SCHEMAS)
		return key;
	assert(key.len <= STORE_KEY_MAX);
	memcpy(shown, key.p, key.len);
	char *colon = memrchr(shown, ':', key.len);
	assert(colon);
	*colon = '/';
	return (struct str){ shown, key.len };
}

static void note_put(struct apply *a, enum store_db db, struct str key)
{
	char shown[STORE_KEY_MAX];
	if (is_told(db, key))
		fsm_note(a, (enum fsm_domain)domain_of[db], shown_key(db, key, shown), FSM_OP_PUT);
}

/* Before it goes, with what it last was. A topic's other half has gone by now, and partitions are noted where their
 * lists change: those records come with notes of their own. */
static int note_delete(struct apply *a, enum store_db db, struct str key)
{
	char shown[STORE_KEY_MAX];
	struct buf record = { 0 };
	int rc = 0;
	if (!is_told(db, key))
		return 0;
	const enum fsm_domain domain = (enum fsm_domain)domain_of[db];
	const struct str name = shown_key(db, key, shown);
	if (db != STORE_TOPICS && db != STORE_ASSIGNMENTS)
		rc = notes_render(a->txn, a->arena, domain, name, &record);
	if (rc == 0 || rc == ERR_NOTFOUND) {
		notes_gone(a, domain, name, (struct str){ (const char *)record.data, record.len },
		           (struct str){ "", 0 });
		fsm_touch_key(a, domain, name);
		rc = 0;
	}
	buf_fini(&record);
	return rc;
}

/* What was read of these records, and is kept for the commands that follow, is no longer so. */
static void forget_read(struct apply *a, enum store_db db)
{
	if (db == STORE_TOPICS)
		a->judged = NULL;
	if (db == STORE_MEMBERS)
		memset(a->work->seen.known, 0, sizeof(a->work->seen.known));
	if (db == STORE_X_LABELS)
		a->extra_topic.len = 0;
}

/* The record has just been stored. */
static int add_digest(struct apply *a, enum store_db db, struct str key, uint64_t hash)
{
	a->work->state.digest[db] += hash;
	a->work->writes++;
	return checksum_put(a, db, key, hash);
}

static void subtract_digest(struct apply *a, enum store_db db, struct str key, struct str value)
{
	a->work->state.digest[db] -= digest_of(key, value);
}

/* What is there already is not written again: that costs a page. */
static int replace(struct apply *a, enum store_db db, struct str key, struct str value)
{
	struct str old;
	int rc = store_get(a->txn, db, key, &old);
	if (rc && rc != ERR_NOTFOUND)
		return rc;
	if (rc == 0 && str_eq(old, value))
		return 0;
	if (rc == 0)
		subtract_digest(a, db, key, old);
	const uint64_t hash = digest_of(key, value);
	rc = store_put(a->txn, db, key, value);
	return rc ? rc : add_digest(a, db, key, hash);
}

int fsm_put(struct apply *a, enum store_db db, struct str key, struct str value, unsigned flags)
{
	assert(!is_judging(a) && db != STORE_FSM_META && db != STORE_X_META);
	assert(db < STORE_X_STATE || (int)db < fsm_formats[format_of(a)].db_count);
	forget_read(a, db);
	if (!(flags & PUT_QUIET))
		note_put(a, db, key);
	int rc = flags & PUT_NEW ? store_put_new(a->txn, db, key, value) : ERR_EXISTS;
	if (rc == ERR_EXISTS)
		return replace(a, db, key, value);
	return rc ? rc : add_digest(a, db, key, digest_of(key, value));
}

int fsm_put_record(struct apply *a, enum store_db db, struct str key, const struct record_type *t, const void *rec,
                   unsigned flags)
{
	buf_clear(&a->value);
	record_put_json(t, rec, &a->value);
	return fsm_put(a, db, key, (struct str){ (const char *)a->value.data, a->value.len }, flags);
}

int fsm_del(struct apply *a, enum store_db db, struct str key)
{
	struct str old;
	assert(!is_judging(a));
	forget_read(a, db);
	int rc = store_get(a->txn, db, key, &old);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	subtract_digest(a, db, key, old);
	a->work->writes++;
	rc = note_delete(a, db, key);
	rc = rc ? rc : checksum_del(a, db, key);
	return rc ? rc : store_del(a->txn, db, key);
}

int fsm_get_copy(struct apply *a, enum store_db db, struct str key, struct str *value)
{
	struct str v;
	int rc = store_get(a->txn, db, key, &v);
	if (rc == 0)
		*value = arena_str(a->arena, v);
	return rc;
}

void fsm_set_hint(struct apply *a, struct str name)
{
	const size_t n = name.len < sizeof(a->hint->name) ? name.len : sizeof(a->hint->name) - 1;
	memcpy(a->hint->name, name.p, n);
	a->hint->name[n] = '\0';
}

int fsm_corrupt(struct apply *a, enum store_db db, struct str key, const char *what)
{
	return err_set(&a->err, ERR_CORRUPT, "%s \"" STR_FMT "\": %s", store_db_name(db), STR_ARG(key), what);
}

int fsm_get_record(struct apply *a, enum store_db db, struct str key, const struct record_type *t, void *out)
{
	struct err why;
	struct str v;
	int rc = fsm_get_copy(a, db, key, &v);
	if (rc)
		return rc;
	rc = record_read_json(t, v, a->arena, out, NULL, &why);
	return rc ? fsm_corrupt(a, db, key, why.msg) : 0;
}

/* ---- keys ---- */

static uint8_t *append(uint8_t *at, struct str s)
{
	if (s.len)
		memcpy(at, s.p, s.len);
	return at + s.len;
}

static struct str finish(const uint8_t *out, const uint8_t *end)
{
	return (struct str){ (const char *)out, (size_t)(end - out) };
}

struct str key_pair(uint8_t *out, struct str first, struct str second)
{
	assert(first.len + 1 + second.len <= STORE_KEY_MAX);
	uint8_t *at = append(out, first);
	*at++ = '\0';
	return finish(out, append(at, second));
}

struct str key_place(uint8_t *out, struct str topic, uint32_t partition)
{
	assert(topic.len + 3 <= STORE_KEY_MAX && partition <= PARTITION_MAX);
	uint8_t *at = append(out, topic);
	*at++ = '\0';
	put_be16(at, (uint16_t)partition);
	return finish(out, at + 2);
}

struct str key_held(uint8_t *out, struct str member, struct str topic, uint32_t partition)
{
	assert(member.len + 1 + topic.len + 3 <= STORE_KEY_MAX);
	uint8_t *at = append(out, member);
	*at++ = '\0';
	const struct str rest = key_place(at, topic, partition);
	return finish(out, at + rest.len);
}

struct str key_fold(uint8_t *out, struct str name)
{
	assert(2 * name.len + 1 <= STORE_KEY_MAX);
	uint8_t *at = out;
	for (size_t i = 0; i < name.len; i++) {
		const char c = name.p[i];
		*at++ = (uint8_t)(c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : c);
	}
	*at++ = '\0';
	return finish(out, append(at, name));
}

bool key_place_parse(struct str key, struct str *topic, uint32_t *partition)
{
	if (key.len < 3 || key.p[key.len - 3] != '\0')
		return false;
	*topic = (struct str){ key.p, key.len - 3 };
	*partition = get_be16(key.p + key.len - 2);
	return true;
}
