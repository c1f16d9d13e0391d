/* store/row_cache.h - the rows that one transaction has already read and verified.
 *
 * Work on many partitions reads the same few member and topic rows for each of them. A lookup here replaces two tree
 * searches and a hash of the row. */
#ifndef STORE_ROW_CACHE_H
#define STORE_ROW_CACHE_H

#include "store/store.h"

struct row_cache;

/* A write transaction needs `copies`, because its writes move rows. The copies live until row_cache_free. */
struct row_cache *row_cache_new(bool copies);
void row_cache_free(struct row_cache *c);
void row_cache_clear(struct row_cache *c); /* accepts NULL, as does the next */
void row_cache_remove(struct row_cache *c, enum store_db db, struct str key);

/* A value whose `p` is NULL records that the row does not exist. */
bool row_cache_get(struct row_cache *c, enum store_db db, struct str key, struct str *value);
void row_cache_add(struct row_cache *c, enum store_db db, struct str key, struct str value);

#endif /* STORE_ROW_CACHE_H */
