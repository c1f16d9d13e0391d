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

static void add_hold(struct move_queue *sum, const struct move_hold *hold)
{
	for (struct move_hold *known = sum->holds; known < sum->holds + sum->hold_count; known++) {
		if (known->cause == hold->cause && str_eq(known->rule, hold->rule)) {
			known->count += hold->count;
			return;
		}
	}
	if (sum->hold_count < MOVE_QUEUE_LIST_MAX)
		sum->holds[sum->hold_count++] = *hold;
}

struct move_queue move_queue_merge(const struct move_queue *parts, size_t count, struct arena *a)
{
	size_t sources = 0;
	size_t waits = 0;
	size_t holds = 0;
	for (const struct move_queue *part = parts; part < parts + count; part++) {
		sources += part->source_count;
		waits += part->wait_count;
		holds += part->hold_count;
	}
	struct move_queue sum = {
		.sources = arena_alloc(a, (sources + 1) * sizeof(*sum.sources)),
		.waits = arena_alloc(a, (waits + 1) * sizeof(*sum.waits)),
		.holds = arena_alloc(a, (holds + 1) * sizeof(*sum.holds)),
	};
	for (const struct move_queue *part = parts; part < parts + count; part++) {
		sum.is_repairs_only |= part->is_repairs_only;
		sum.backlog.repairs += part->backlog.repairs;
		sum.backlog.repair_bytes += part->backlog.repair_bytes;
		sum.backlog.drains += part->backlog.drains;
		sum.backlog.drain_bytes += part->backlog.drain_bytes;
		for (size_t i = 0; i < part->source_count; i++)
			sum.sources[sum.source_count++] = part->sources[i];
		for (size_t i = 0; i < part->wait_count; i++)
			sum.waits[sum.wait_count++] = part->waits[i];
		for (size_t i = 0; i < part->hold_count; i++)
			add_hold(&sum, &part->holds[i]);
	}
	return sum;
}
