#include "store/row_cache.h"

#include "base/arena.h"
#include "base/crc32c.h"
#include "base/mem.h"

#define BUCKETS 2048
#define ROWS_MAX 8192
#define BYTES_MAX (4u << 20)

struct row {
	struct row *next;
	enum store_db db;
	struct str key, value;
};

struct row_cache {
	bool copies;
	size_t count;
	struct arena arena;
	struct row *buckets[BUCKETS];
};

/* Apply keeps its current topic itself, so topic rows are not worth a copy. */
static bool is_cached(const struct row_cache *c, enum store_db db)
{
	switch (db) {
	case STORE_X_MEMBER:
	case STORE_X_BROKER:
	case STORE_REMOVED_MEMBERS: return true;
	case STORE_TOPICS:
	case STORE_X_TOPIC:
	case STORE_X_LABELS: return !c->copies;
	default: return false;
	}
}

/* Returns the link that points to the row, or the empty link at the end of its bucket. */
static struct row **find_link(struct row_cache *c, enum store_db db, struct str key)
{
	struct row **link = &c->buckets[crc32c(db, key.p, key.len) % BUCKETS];
	while (*link && ((*link)->db != db || !str_eq((*link)->key, key)))
		link = &(*link)->next;
	return link;
}

struct row_cache *row_cache_new(bool copies)
{
	struct row_cache *c = mem_zalloc(sizeof(*c));
	c->copies = copies;
	return c;
}

void row_cache_free(struct row_cache *c)
{
	arena_fini(&c->arena);
	mem_free(c);
}

void row_cache_clear(struct row_cache *c)
{
	if (!c)
		return;
	memset(c->buckets, 0, sizeof(c->buckets));
	c->count = 0;
	if (!c->copies)
		arena_reset(&c->arena);
}

void row_cache_remove(struct row_cache *c, enum store_db db, struct str key)
{
	struct row **link = c && is_cached(c, db) ? find_link(c, db, key) : NULL;
	if (link && *link)
		*link = (*link)->next;
}

bool row_cache_get(struct row_cache *c, enum store_db db, struct str key, struct str *value)
{
	const struct row *row = is_cached(c, db) ? *find_link(c, db, key) : NULL;
	if (row)
		*value = row->value;
	return row != NULL;
}

void row_cache_add(struct row_cache *c, enum store_db db, struct str key, struct str value)
{
	if (!is_cached(c, db) || c->arena.used > BYTES_MAX)
		return;
	if (c->count++ == ROWS_MAX)
		row_cache_clear(c);
	struct row *row = arena_alloc(&c->arena, sizeof(*row));
	*row = (struct row){ .db = db,
		             .key = arena_str(&c->arena, key),
		             .value = c->copies && value.p ? arena_str(&c->arena, value) : value };
	*find_link(c, db, key) = row;
}
