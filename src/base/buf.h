/* base/buf.h - a growable byte buffer. Zero-initialised is empty and valid; buf_fini may run twice.
 *
 * Ownership: the buffer owns its bytes; pointers into it are borrowed until the next call that may grow it.
 * Thread: its owner's.
 */
#ifndef BASE_BUF_H
#define BASE_BUF_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/err.h"

struct buf {
	uint8_t *data; /* NULL while cap is 0 */
	size_t len;    /* bytes in use */
	size_t cap;    /* bytes allocated */
};

void buf_fini(struct buf *b);
void buf_clear(struct buf *b);              /* len = 0, memory kept */
uint8_t *buf_grow(struct buf *b, size_t n); /* buf_reserve where there may be no room yet */
void buf_advance(struct buf *b, size_t n);  /* n reserved bytes were written */
void buf_printf(struct buf *b, const char *fmt, ...) PRINTF_LIKE(2, 3);
void buf_put_u64(struct buf *b, uint64_t v); /* decimal text, without printf's cost */
void buf_put_i64(struct buf *b, int64_t v);  /* decimal text */
const char *buf_cstr(struct buf *b);         /* NUL behind the last byte (not counted in len); borrowed */
void buf_consume(struct buf *b, size_t n);   /* drops n bytes from the front */

/* An answer is put together from dozens of short texts: these are copied in place, their lengths known beforehand. */

/* Room for n more bytes behind len; returns where they go. */
static inline uint8_t *buf_reserve(struct buf *b, size_t n)
{
	return n < b->cap - b->len ? b->data + b->len : buf_grow(b, n);
}

static inline void buf_put(struct buf *b, const void *p, size_t n)
{
	if (n == 0)
		return;
	memcpy(buf_reserve(b, n), p, n);
	b->len += n;
}

static inline void buf_puts(struct buf *b, const char *s)
{
	buf_put(b, s, strlen(s));
}

static inline void buf_putc(struct buf *b, char c)
{
	*buf_reserve(b, 1) = (uint8_t)c;
	b->len++;
}

#endif /* BASE_BUF_H */
