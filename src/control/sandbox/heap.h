/* control/sandbox/heap.h - memory of one Lua state, which can be put back to how it was.
 *
 * A state that is made once, marked and put back before each run is as fresh for it as a new one, down to the last bit,
 * at the price of copying what it holds; and all that a run took is gone at once, without a walk over its objects.
 * Small blocks come out of chunks and serve others of about their size when they are given back; large ones are the
 * system's. Thread: its owner's.
 */
#ifndef CONTROL_SANDBOX_HEAP_H
#define CONTROL_SANDBOX_HEAP_H

#include <stddef.h>

struct heap;

struct heap *heap_new(void);
void heap_free(struct heap *r); /* with all blocks; accepts NULL */

/* As realloc: `old` bytes at `p` (NULL: none) become `size`, which is above 0. NULL: no memory, and `p` is as it was.
 */
void *heap_resize(struct heap *r, void *p, size_t old, size_t size);
void heap_free_block(struct heap *r, void *p, size_t old);

/* Keeps a copy of every block; once, and before there are more than HEAP_SAVE_MAX bytes or one block of more than
 * HEAP_SMALL. */
void heap_save(struct heap *r);
void heap_restore(struct heap *r); /* every block is again where and what it was when marked */

#define HEAP_SMALL 32768
#define HEAP_SAVE_MAX (256u << 10)

#endif /* CONTROL_SANDBOX_HEAP_H */
