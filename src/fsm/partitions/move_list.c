/* Read moves from their three indexes, and join them with what brokers report. */
#include "fsm/partitions/move_list.h"

#include "base/clock.h"
#include "base/mem.h"
#include "fsm/changes/changes.h"
#include "fsm/partitions/move_causes.h"
#include "fsm/partitions/partitions_internal.h"
#include "fsm/partitions/place_merge.h"

#define STALLS_VALID_MS 3600000

const char *const fsm_move_kind_names[FSM_MOVE_KIND_COUNT] = { "owner", "replace", "add" };

static int read_topic_id(const struct fsm_topic *t, struct arena *arena, struct str *out)
{
	struct topic record = { .id = fsm_topic_id(t->record) }; /* quick, but empty if the id has escapes */
	const int rc = record.id.len ? 0 : record_read_json(&topic_type, t->record, arena, &record, NULL, NULL);
	*out = rc == 0 && record.id.len ? arena_str(arena, record.id) : STR_LIT("");
	return rc;
}

static int append_move(struct store_txn *txn, struct fsm_move *m, struct buf *out)
{
	const int rc = fsm_get_move_cause(txn, m->topic, m->partition, m->target, &m->cause);
	buf_put(out, m, sizeof(*m));
	return rc;
}

/* Appends struct fsm_move. */
static int append_moves(struct store_txn *txn, const struct fsm_place *at, struct arena *arena, struct buf *out)
{
	struct fsm_replicas set = { 0 };
	struct fsm_topic t;
	struct fsm_owner o;
	int rc = fsm_get_topic(txn, at->topic, &t);
	if (rc || at->partition >= t.partition_count)
		return rc == ERR_NOTFOUND ? 0 : rc; /* an orphan's row */
	fsm_topic_owner(&t, at->partition, &o);
	struct fsm_move m = { .topic = arena_str(arena, t.name),
		              .partition = at->partition,
		              .source = arena_str(arena, o.owner),
		              .target = arena_str(arena, o.target),
		              .move_id = o.move_id,
		              .pinned = o.pinned };
	m.from = m.source;
	rc = read_topic_id(&t, arena, &m.topic_id);
	if (rc == 0 && t.replicated)
		rc = fsm_get_replicas(txn, t.name, at->partition, &set);
	if (rc == 0 && m.target.len)
		rc = append_move(txn, &m, out);
	for (const struct fsm_replica *r = set.items; rc == 0 && r < set.items + set.count; r++) {
		if (!fsm_replica_is_moving(r))
			continue;
		m.kind = r->replaces.len ? FSM_MOVE_REPLACE : FSM_MOVE_ADD;
		m.from = r->replaces.len ? arena_str(arena, r->replaces) : m.source;
		m.target = arena_str(arena, r->id);
		m.caught_up = r->in_sync;
		rc = append_move(txn, &m, out);
	}
	return rc;
}

static void take_moves(struct buf *list, struct arena *arena, struct fsm_moves *out)
{
	out->count = list->len / sizeof(*out->items);
	out->items = list->len ? arena_dup(arena, list->data, list->len) : arena_zalloc(arena, sizeof(*out->items));
	buf_fini(list);
}

int fsm_list_partition_moves(struct store_txn *txn, struct str topic, uint32_t partition, struct arena *arena,
                             struct fsm_moves *out)
{
	struct buf list = { 0 };
	const int rc = append_moves(txn, &(struct fsm_place){ topic, partition, 0 }, arena, &list);
	out->more = false;
	take_moves(&list, arena, out);
	return rc;
}

/* The partitions after `after` that are in any index of moves. */
static int open_moving(struct fsm_place_merge *merge, struct store_txn *txn, const struct fsm_place *after)
{
	fsm_place_merge_init(merge, 3);
	int rc = fsm_moves_open(fsm_place_merge_add(merge), txn, after);
	if (rc == 0)
		rc = fsm_copying_open(fsm_place_merge_add(merge), txn, after);
	return rc ? rc : fsm_handover_open(fsm_place_merge_add(merge), txn, after);
}

int fsm_list_moves(struct store_txn *txn, const struct fsm_place *after, size_t max, struct arena *arena,
                   struct fsm_moves *out)
{
	struct buf list = { 0 };
	struct fsm_place at;
	struct fsm_place_merge moving;
	int rc = open_moving(&moving, txn, after);
	out->more = false;
	while (rc == 0 && !out->more && (rc = fsm_place_merge_next(&moving, &at)) == 0) {
		const size_t len = list.len;
		rc = append_moves(txn, &at, arena, &list);
		if (rc)
			break;
		out->more = len > 0 && list.len / sizeof(*out->items) > max;
		list.len = out->more ? len : list.len;
	}
	fsm_place_merge_close(&moving);
	take_moves(&list, arena, out);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

struct cmd_move_cancel fsm_move_cancel_command(const struct fsm_move *m)
{
	return (struct cmd_move_cancel){ .topic = m->topic,
		                         .expect_id = m->topic_id,
		                         .partition = m->partition,
		                         .target = m->target,
		                         .move_id = m->move_id,
		                         .if_in_flight = true };
}

struct fsm_report_key fsm_move_key(enum fsm_report_kind kind, const struct fsm_move *m)
{
	return (struct fsm_report_key){ kind, m->partition, fsm_topic_key_of(m->topic, m->topic_id) };
}

static void read_offsets(struct store_txn *txn, struct fsm_progress *log_ends, raft_term term, const struct fsm_move *m,
                         struct fsm_move_status *s)
{
	struct fsm_replicas set;
	if (!log_ends || fsm_get_replicas(txn, m->topic, m->partition, &set) != 0)
		return;
	fsm_progress_fill(log_ends, term, m->topic_id, m->partition, &set);
	const struct fsm_replica *leader = fsm_replicas_find(&set, m->source), *r = fsm_replicas_find(&set, m->target);
	s->is_reported = leader && leader->leo.set && r && r->leo.set;
	if (!s->is_reported)
		return;
	s->total_records = leader->leo.value;
	s->copied_records = r->leo.value < s->total_records ? r->leo.value : s->total_records;
	if (s->total_records > 0)
		s->progress.copied_bytes =
		    (uint64_t)((double)s->progress.total_bytes * (double)s->copied_records / (double)s->total_records);
}

/* A target that knows no total reports what it has copied as the total. Once that is more than the partition's last
 * reported size, the size is out of date, and the remainder is unknown. */
static void find_total(struct fsm_reports *reports, const struct fsm_move *m, struct fsm_move_status *s)
{
	const struct fsm_report_key key = fsm_move_key(FSM_REPORT_PARTITION_STATS, m);
	struct fsm_move_progress *p = &s->progress;
	struct fsm_stats stats;
	uint64_t size;
	if (p->total_bytes > p->copied_bytes || (p->frozen && p->total_bytes > 0)) {
		s->has_remaining = true;
	} else if (fsm_stats_get_bytes(reports, key, &size) && size >= p->copied_bytes &&
	           fsm_stats_get(reports, key, &stats, (int64_t)clock_mono_ms())) {
		s->has_remaining = true;
		s->size_age_ms = (uint64_t)stats.age_ms;
		p->total_bytes = size;
	}
}

struct fsm_move_status fsm_get_move_status(struct store_txn *txn, struct fsm_reports *reports,
                                           struct fsm_progress *log_ends, raft_term term, const struct fsm_move *m)
{
	struct fsm_move_status s = { 0 };
	struct fsm_move_progress reported;
	s.is_reported =
	    m->kind == FSM_MOVE_OWNER &&
	    fsm_reports_get(reports, fsm_move_key(FSM_REPORT_MOVE, m), &reported, (int64_t)clock_mono_ms()) >= 0 &&
	    reported.move_id == m->move_id;
	if (s.is_reported) {
		s.progress = reported;
		find_total(reports, m, &s);
	} else {
		s.progress.at_ms = clock_wall_ms();
		s.has_remaining =
		    fsm_stats_get_bytes(reports, fsm_move_key(FSM_REPORT_PARTITION_STATS, m), &s.progress.total_bytes);
	}
	if (m->kind != FSM_MOVE_OWNER)
		read_offsets(txn, log_ends, term, m, &s);
	if (m->caught_up)
		s.progress.copied_bytes = s.progress.total_bytes;
	if (s.has_remaining && s.progress.total_bytes > s.progress.copied_bytes)
		s.remaining_bytes = s.progress.total_bytes - s.progress.copied_bytes;
	return s;
}

uint64_t fsm_move_identity(const struct fsm_move *m)
{
	return fsm_hash(m->target) + 2 * m->move_id + m->caught_up;
}

bool fsm_get_move_watch(struct fsm_reports *reports, const struct fsm_move *m, struct fsm_move_watch *out)
{
	const int64_t age_ms =
	    fsm_reports_get(reports, fsm_move_key(FSM_REPORT_MOVE_WATCH, m), out, (int64_t)clock_mono_ms());
	return age_ms >= 0 && age_ms < FSM_MOVE_WATCH_VALID_MS && out->move == fsm_move_identity(m);
}

bool fsm_move_is_losing(struct fsm_reports *reports, const struct fsm_move *m)
{
	struct fsm_move_watch watch;
	return fsm_get_move_watch(reports, m, &watch) && fsm_move_trend_is_losing(&watch.trend);
}

struct fsm_move_stalls fsm_get_move_stalls(struct fsm_reports *reports, struct fsm_report_key key, int64_t now_ms)
{
	struct fsm_move_stalls stalls;
	const int64_t age_ms = fsm_reports_get(reports, key, &stalls, now_ms);
	return age_ms >= 0 && age_ms <= STALLS_VALID_MS ? stalls : (struct fsm_move_stalls){ .has_others = false };
}
