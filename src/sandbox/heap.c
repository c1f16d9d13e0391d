#include "sandbox/heap.h"

#include <assert.h>
#include <stdint.h>
#include <string.h>

#include "base/buf.h"
#include "base/mem.h"

/* Small blocks: up to 512 bytes in steps of 16, above in four steps from one power of two to the next. */
#define STEP 16
#define FINE 512
#define CLASSES (FINE / STEP + 4 * 6)
#define CHUNK_BYTES (256u << 10)

struct chunk {
	struct chunk *next; /* an older one */
	size_t used;
	alignas(STEP) uint8_t data[CHUNK_BYTES];
};

/* Before each large block. */
struct large {
	struct large *next, *before;
};

struct checkpoint {
	struct chunk *newest;
	void *free[CLASSES];
	size_t footprint;
	struct buf chunks; /* For each chunk, from the newest: `used`, and then that many bytes. */
};

struct heap {
	struct chunk *newest;
	struct large larges; /* a ring */
	void *free[CLASSES]; /* blocks that were given back; the next one lies in each */
	size_t footprint, limit;
	struct checkpoint checkpoints[HEAP_CHECKPOINT_COUNT];
};

/* The class of blocks of `*size` bytes; `*size` becomes what they have. */
static unsigned class_of(size_t *size)
{
	assert(*size > 0 && *size <= HEAP_SMALL);
	if (*size <= FINE) {
		const size_t steps = (*size + STEP - 1) / STEP;
		*size = steps * STEP;
		return (unsigned)steps - 1;
	}
	const unsigned log = 63 - (unsigned)__builtin_clzll(*size - 1);
	const size_t step = (size_t)1 << (log - 2), steps = (*size + step - 1) / step;
	*size = steps * step;
	return FINE / STEP + (log - 9) * 4 + (unsigned)steps - 5;
}

static bool is_small(size_t size)
{
	return HEAP_POOLED && size <= HEAP_SMALL;
}

static void *system_alloc(struct heap *r, size_t size)
{
	void *p = size <= r->limit && r->footprint <= r->limit - size ? mem_try_alloc(size) : NULL;
	if (p)
		r->footprint += size;
	return p;
}

void heap_set_limit(struct heap *r, size_t bytes)
{
	r->limit = bytes;
}

size_t heap_footprint(const struct heap *r)
{
	return r->footprint;
}

static struct chunk *chunk_new(struct heap *r)
{
	struct chunk *c = system_alloc(r, sizeof(*c));
	if (c) {
		c->next = r->newest;
		c->used = 0;
	}
	return c;
}

struct heap *heap_new(void)
{
	struct heap *r = mem_zalloc(sizeof(*r));
	r->limit = SIZE_MAX;
	r->larges.next = r->larges.before = &r->larges;
	if (!HEAP_POOLED)
		return r;
	r->newest = chunk_new(r);
	if (!r->newest)
		mem_exhausted(sizeof(*r->newest));
	return r;
}

static void drop_newest(struct heap *r)
{
	struct chunk *next = r->newest->next;
	mem_free(r->newest);
	r->newest = next;
}

static void drop_larges(struct heap *r)
{
	while (r->larges.next != &r->larges) {
		struct large *next = r->larges.next->next;
		mem_free(r->larges.next);
		r->larges.next = next;
	}
	r->larges.before = &r->larges;
}

void heap_free(struct heap *r)
{
	if (!r)
		return;
	while (r->newest)
		drop_newest(r);
	drop_larges(r);
	for (size_t i = 0; i < HEAP_CHECKPOINT_COUNT; i++)
		buf_fini(&r->checkpoints[i].chunks);
	mem_free(r);
}

/* ---- blocks ---- */

static void link_large(struct heap *r, struct large *l)
{
	l->next = r->larges.next;
	l->before = &r->larges;
	l->next->before = r->larges.next = l;
}

static void unlink_large(struct large *l)
{
	l->next->before = l->before;
	l->before->next = l->next;
}

static void *take_small(struct heap *r, size_t size)
{
	void **head = &r->free[class_of(&size)];
	void *p = *head;
	if (p) {
		memcpy(head, p, sizeof(*head));
		return p;
	}
	if (size > sizeof(r->newest->data) - r->newest->used) {
		struct chunk *c = chunk_new(r);
		if (!c)
			return NULL;
		r->newest = c;
	}
	p = r->newest->data + r->newest->used;
	r->newest->used += size;
	return p;
}

static void *take(struct heap *r, size_t size)
{
	if (is_small(size))
		return take_small(r, size);
	struct large *l = system_alloc(r, sizeof(*l) + size);
	if (!l)
		return NULL;
	link_large(r, l);
	return l + 1;
}

void heap_free_block(struct heap *r, void *p, size_t old)
{
	if (!is_small(old)) {
		struct large *l = (struct large *)p - 1;
		unlink_large(l);
		r->footprint -= sizeof(*l) + old;
		mem_free(l);
		return;
	}
	void **head = &r->free[class_of(&old)];
	memcpy(p, head, sizeof(*head));
	*head = p;
}

void *heap_resize(struct heap *r, void *p, size_t old, size_t size)
{
	if (!p)
		return take(r, size);
	size_t has = old, wants = size;
	if (is_small(old) && is_small(size) && class_of(&has) == class_of(&wants))
		return p;
	void *q = take(r, size);
	if (q) {
		memcpy(q, p, old < size ? old : size);
		heap_free_block(r, p, old);
	}
	return q;
}

/* ---- how it was ---- */

bool heap_save(struct heap *r, enum heap_checkpoint which)
{
	struct checkpoint *saved = &r->checkpoints[which];
	if (!HEAP_POOLED || r->larges.next != &r->larges)
		return false;
	saved->newest = r->newest;
	saved->footprint = r->footprint;
	memcpy(saved->free, r->free, sizeof(r->free));
	buf_clear(&saved->chunks);
	for (const struct chunk *c = r->newest; c; c = c->next) {
		buf_put(&saved->chunks, &c->used, sizeof(c->used));
		buf_put(&saved->chunks, c->data, c->used);
	}
	return true;
}

void heap_restore(struct heap *r, enum heap_checkpoint which)
{
	const struct checkpoint *saved = &r->checkpoints[which];
	const uint8_t *from = saved->chunks.data;
	assert(saved->newest);
	while (r->newest != saved->newest)
		drop_newest(r);
	drop_larges(r);
	r->footprint = saved->footprint;
	memcpy(r->free, saved->free, sizeof(r->free));
	for (struct chunk *c = r->newest; c; c = c->next) {
		memcpy(&c->used, from, sizeof(c->used));
		memcpy(c->data, from + sizeof(c->used), c->used);
		from += sizeof(c->used) + c->used;
	}
	if (which == HEAP_INITIAL)
		r->checkpoints[HEAP_AFTER_SET_UP].newest = NULL;
}
