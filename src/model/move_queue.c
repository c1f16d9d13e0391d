#include "model/move_queue.h"

struct move_queue *move_queue_copy(const struct move_queue *queue, struct arena *a)
{
	if (!queue)
		return NULL;
	struct move_queue *copy = arena_dup(a, queue, sizeof(*queue));
	copy->sources = arena_alloc(a, (queue->source_count + 1) * sizeof(*copy->sources));
	for (size_t i = 0; i < queue->source_count; i++) {
		copy->sources[i] = queue->sources[i];
		copy->sources[i].id = arena_str(a, queue->sources[i].id);
	}
	copy->waits = arena_alloc(a, (queue->wait_count + 1) * sizeof(*copy->waits));
	for (size_t i = 0; i < queue->wait_count; i++) {
		struct move_wait *wait = &copy->waits[i];
		*wait = queue->waits[i];
		wait->topic = arena_str(a, wait->topic);
		wait->code = arena_str(a, wait->code);
		wait->rule = arena_str(a, wait->rule);
		wait->reason = arena_str(a, wait->reason);
	}
	copy->holds = arena_alloc(a, (queue->hold_count + 1) * sizeof(*copy->holds));
	for (size_t i = 0; i < queue->hold_count; i++) {
		struct move_hold *hold = &copy->holds[i];
		*hold = queue->holds[i];
		hold->rule = arena_str(a, hold->rule);
		hold->topic = arena_str(a, hold->topic);
		hold->reason = arena_str(a, hold->reason);
	}
	return copy;
}
