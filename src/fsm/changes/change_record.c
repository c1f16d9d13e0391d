/* The record of a change as the list keeps it. Most records are JSON. Partitions change by the thousand, so they have a
 * compact form that is only rendered for a watcher:
 *
 *   u8 1   u8 flags   topic id, owner, target: u8 length, bytes
 *   with the flag INDEXES: u64 version, u64 move id; otherwise the change's own index, and no move
 *   its epoch and replicas, if any, as in a row of x_replicas
 *
 * Nothing else begins with a 1, since JSON begins with a brace. */
#include <assert.h>

#include "fsm/changes/changes_internal.h"
#include "fsm/partitions/partitions_internal.h"

#define SHORT 1
#define HEADER 2
#define ALIVE 1u
#define LEADERLESS 2u
#define PINNED 4u
#define INDEXES 8u
#define LOG_EPOCH 16u
#define INDEXES_SIZE 16

bool change_put_short(struct buf *out, raft_index index, struct str topic_id, const struct fsm_owner *o, bool alive,
                      bool shows_log_epoch)
{
	const struct str texts[] = { topic_id, o->owner, o->target };
	uint8_t b[HEADER] = { SHORT, (uint8_t)((alive ? ALIVE : 0) | (o->leaderless ? LEADERLESS : 0) |
		                               (o->pinned ? PINNED : 0) | (shows_log_epoch ? LOG_EPOCH : 0)) };
	for (size_t i = 0; i < 3; i++)
		if (texts[i].len > UINT8_MAX)
			return false;
	if (o->version != index || o->move_id)
		b[1] |= INDEXES;
	buf_put(out, b, sizeof(b));
	for (size_t i = 0; i < 3; i++) {
		buf_putc(out, (char)texts[i].len);
		buf_put(out, texts[i].p, texts[i].len);
	}
	if (b[1] & INDEXES) {
		uint8_t *indexes = buf_reserve(out, INDEXES_SIZE);
		put_le64(indexes, o->version);
		put_le64(indexes + 8, o->move_id);
		buf_advance(out, INDEXES_SIZE);
	}
	return true;
}

static struct str next_text(const uint8_t **at)
{
	const struct str s = { (const char *)*at + 1, **at };
	*at += 1 + s.len;
	return s;
}

struct short_record {
	struct str topic_id;
	struct fsm_owner owner;
	struct fsm_replicas set;
	bool alive;
};

static bool read_short(const struct fsm_change *c, struct short_record *out)
{
	const uint8_t *b = (const uint8_t *)c->record.p;
	if (c->record.len == 0 || b[0] != SHORT)
		return false;
	const uint8_t *at = b + HEADER;
	const struct str id = next_text(&at), owner = next_text(&at), target = next_text(&at);
	out->topic_id = id;
	out->owner = (struct fsm_owner){ owner, target, c->index, 0, (b[1] & LEADERLESS) != 0, (b[1] & PINNED) != 0 };
	out->alive = (b[1] & ALIVE) != 0;
	if (b[1] & INDEXES) {
		out->owner.version = get_le64(at);
		out->owner.move_id = get_le64(at + 8);
		at += INDEXES_SIZE;
	}
	if (!replicas_decode((struct str){ (const char *)at, c->record.len - (size_t)(at - b) }, &out->set))
		out->set.epoch = out->set.count = 0;
	out->set.shows_log_epoch = (b[1] & LOG_EPOCH) != 0;
	return true;
}

void fsm_change_put_record(const struct fsm_change *c, struct buf *out)
{
	struct short_record r;
	struct json_writer w = { .out = out };
	struct str topic;
	uint32_t p;
	if (!read_short(c, &r)) {
		buf_put(out, c->record.p, c->record.len);
		return;
	}
	const bool is_partition = notes_split_row(c->key, &topic, &p);
	assert(is_partition);
	fsm_write_assignment(&w, topic, r.topic_id, p, &r.owner, fsm_assignment_state(&r.owner, r.alive), &r.set);
}

bool fsm_change_names(const struct fsm_change *c, struct str member)
{
	struct short_record r;
	if (c->op != FSM_OP_PUT || !read_short(c, &r))
		return false;
	for (size_t i = 0; i < r.set.count; i++)
		if (str_eq(r.set.items[i].id, member))
			return true;
	return str_eq(r.owner.owner, member) || str_eq(r.owner.target, member);
}
