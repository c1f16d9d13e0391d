#include "fsm/partitions/place_merge.h"

#include <assert.h>

#include "base/mem.h"

struct place_head {
	struct fsm_place place;
	struct fsm_place_iter *source;
};

void fsm_place_merge_init(struct fsm_place_merge *merge, size_t max_sources)
{
	*merge = (struct fsm_place_merge){ .sources = mem_alloc(max_sources * sizeof(*merge->sources)),
		                           .capacity = max_sources };
}

struct fsm_place_iter *fsm_place_merge_add(struct fsm_place_merge *merge)
{
	assert(merge->source_count < merge->capacity && !merge->heap);
	merge->sources[merge->source_count].cursor = NULL;
	return &merge->sources[merge->source_count++];
}

static void sift_down(struct fsm_place_merge *merge, size_t at)
{
	struct place_head *heap = merge->heap;
	const struct place_head moved = heap[at];
	for (size_t child = 2 * at + 1; child < merge->heap_count; child = 2 * at + 1) {
		if (child + 1 < merge->heap_count && fsm_place_precedes(&heap[child + 1].place, &heap[child].place))
			child++;
		if (!fsm_place_precedes(&heap[child].place, &moved.place))
			break;
		heap[at] = heap[child];
		at = child;
	}
	heap[at] = moved;
}

static int build_heap(struct fsm_place_merge *merge)
{
	merge->heap = mem_alloc(merge->capacity * sizeof(*merge->heap));
	for (size_t i = 0; i < merge->source_count; i++) {
		struct place_head head = { .source = &merge->sources[i] };
		const int rc = fsm_place_next(head.source, &head.place);
		if (rc == 0)
			merge->heap[merge->heap_count++] = head;
		else if (rc != ERR_NOTFOUND)
			return rc;
	}
	for (size_t i = merge->heap_count / 2; i > 0; i--)
		sift_down(merge, i - 1);
	return 0;
}

int fsm_place_merge_next(struct fsm_place_merge *merge, struct fsm_place *out)
{
	int rc = merge->heap ? 0 : build_heap(merge);
	if (rc || merge->heap_count == 0)
		return rc ? rc : ERR_NOTFOUND;
	struct place_head *least = &merge->heap[0];
	*out = least->place;
	do {
		rc = fsm_place_next(least->source, &least->place);
		if (rc == ERR_NOTFOUND)
			*least = merge->heap[--merge->heap_count];
		else if (rc)
			return rc;
		sift_down(merge, 0);
	} while (merge->heap_count > 0 && !fsm_place_precedes(out, &least->place));
	return 0;
}

void fsm_place_merge_close(struct fsm_place_merge *merge)
{
	for (size_t i = 0; i < merge->source_count; i++)
		fsm_place_close(&merge->sources[i]);
	mem_free(merge->sources);
	mem_free(merge->heap);
	*merge = (struct fsm_place_merge){ 0 };
}
