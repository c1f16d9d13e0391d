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

struct region;

struct region *region_new(void);
void region_free(struct region *r); /* with all blocks; accepts NULL */

/* As realloc: `old` bytes at `p` (NULL: none) become `size`, which is above 0. NULL: no memory, and `p` is as it was.
 */
void *region_resize(struct region *r, void *p, size_t old, size_t size);
void region_give_back(struct region *r, void *p, size_t old);

/* Keeps a copy of every block; once, and before there are more than REGION_MARK_MAX bytes or one block of more than
 * REGION_SMALL. */
void region_mark(struct region *r);
void region_return(struct region *r); /* every block is again where and what it was when marked */

#define REGION_SMALL 32768
#define REGION_MARK_MAX (256u << 10)

#endif /* CONTROL_SANDBOX_HEAP_H */
