/* sandbox/heap.h - the memory of one Lua state, which can be saved, and restored before each run.
 *
 * Restoring copies the saved bytes to the same addresses and frees everything else without running finalizers, so no
 * object in the state may own anything outside this heap. Small blocks come from chunks and are reused within their
 * size class; large blocks come from malloc. Thread: its owner's.
 */
#ifndef SANDBOX_HEAP_H
#define SANDBOX_HEAP_H

#include <stddef.h>

/* Under AddressSanitizer every block comes from malloc, so that overflows and uses after free are detected. Such a heap
 * cannot be saved. */
#if defined(__SANITIZE_ADDRESS__)
#define HEAP_POOLED 0
#elif defined(__has_feature)
#define HEAP_POOLED (!__has_feature(address_sanitizer))
#else
#define HEAP_POOLED 1
#endif

#define HEAP_SMALL 32768

struct heap;

struct heap *heap_new(void);
void heap_free(struct heap *r); /* with all blocks; accepts NULL */

/* Limits what the heap takes from the system, including its free blocks. A new heap has no limit. */
void heap_set_limit(struct heap *r, size_t bytes);
size_t heap_footprint(const struct heap *r);

/* Like realloc; `size` is above 0. Returns NULL at the limit, and `p` stays valid. */
void *heap_resize(struct heap *r, void *p, size_t old, size_t size);
void heap_free_block(struct heap *r, void *p, size_t old);

enum heap_checkpoint { HEAP_INITIAL, HEAP_AFTER_SET_UP, HEAP_CHECKPOINT_COUNT };

/* Fails if the heap has a block above HEAP_SMALL, or is not HEAP_POOLED. */
bool heap_save(struct heap *r, enum heap_checkpoint which);
/* Restoring the initial checkpoint discards the other one. */
void heap_restore(struct heap *r, enum heap_checkpoint which);

#endif /* SANDBOX_HEAP_H */
