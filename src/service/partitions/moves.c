/* Moves under way: the list, and how far their targets are.
 *
 * Progress is nobody's state: targets report it, the leader remembers the newest of each move, and a new leader begins
 * with none. A follower shows the moves without it. */
#include <string.h>

#include "base/clock.h"
#include "fsm/partitions/assignments.h"
#include "service/partitions/assignments.h"
#include "service/partitions/moves.h"

/* ---- progress ---- */

static struct fsm_report_key key_of(const struct svc_move *m)
{
	return (struct fsm_report_key){ FSM_REPORT_MOVE, m->partition, fsm_topic_key_of(m->topic, m->topic_id) };
}

void svc_progress_note(struct fsm_reports *p, const struct svc_move *m, const struct fsm_move_progress *said)
{
	fsm_reports_put(p, key_of(m), said, sizeof(*said), (int64_t)clock_mono_ms());
}

bool svc_progress_get(struct fsm_reports *p, const struct svc_move *m, struct fsm_move_progress *out)
{
	return fsm_reports_get(p, key_of(m), out, (int64_t)clock_mono_ms()) >= 0 && out->move_id == m->move_id;
}

/* ---- one move ---- */

static const char *status_of(const struct fsm_members *members, struct str id)
{
	const struct fsm_member *m = fsm_members_find(members, id);

	if (!m)
		return "not_a_member";
	if (!m->alive)
		return "dead";
	return m->draining ? "draining" : "alive";
}

struct block {
	const char *code, *way_out;
};

static const struct block *blocked_by(const char *from, const char *to)
{
	static const struct block target_gone = {
		"target_not_member",
		"the target is no longer a member; abort the move, or wait for the rebalance to abort it"
	};
	static const struct block target_dead = { "target_dead", "restart the target, or abort the move; the rebalance "
		                                                 "aborts it after the target has been dead for 120 s" };
	static const struct block source_dead = { "source_dead",
		                                  "restart the source, or abort the move; a target with all the data "
		                                  "can complete it with force after 120 s" };

	if (strcmp(to, "not_a_member") == 0)
		return &target_gone;
	if (strcmp(to, "dead") == 0)
		return &target_dead;
	return strcmp(from, "dead") == 0 || strcmp(from, "not_a_member") == 0 ? &source_dead : NULL;
}

static void put_progress(struct json_writer *w, struct svc *s, const struct svc_move *m)
{
	struct fsm_move_progress r;

	if (svc_progress_get(s->shared->reports, m, &r))
		fsm_write_move_progress(w, &r);
}

void svc_put_move(struct json_writer *w, struct svc *s, const struct svc_move *m, const struct fsm_members *members,
                  bool detail)
{
	const char *from = status_of(members, m->owner), *to = status_of(members, m->target);
	const struct block *b = blocked_by(from, to);

	json_begin_object(w);
	json_field_str(w, "topic", m->topic);
	json_field_u64(w, "partition", m->partition);
	json_field_str(w, "from", m->owner);
	json_field_str(w, "to", m->target);
	json_field_cstr(w, "from_status", from);
	json_field_cstr(w, "to_status", to);
	if (b)
		json_field_cstr(w, "blocked", b->code);
	if (b && detail)
		json_field_cstr(w, "way_out", b->way_out);
	json_field_str(w, "topic_id", m->topic_id);
	json_field_u64(w, "move_id", m->move_id);
	if (m->pinned)
		json_field_bool(w, "pinned", true);
	put_progress(w, s, m);
	json_end_object(w);
}

/* ---- the list ---- */

/* False: the row is an orphan's, or the move has ended. */
static int read_move(struct store_txn *txn, const struct fsm_place *at, struct arena *arena, struct svc_move *out,
                     bool *found)
{
	struct fsm_topic t;
	struct fsm_owner o;
	struct topic record;
	int rc = fsm_get_topic(txn, at->topic, &t);

	*found = false;
	if (rc == ERR_NOTFOUND || (rc == 0 && at->partition >= t.partition_count))
		return 0;
	if (rc == 0)
		rc = record_read_json(&topic_type, t.record, arena, &record, NULL, NULL);
	if (rc != 0)
		return rc;
	fsm_topic_owner(&t, at->partition, &o);
	*out = (struct svc_move){
		.topic = arena_str(arena, t.name),
		.topic_id = record.id.p ? arena_str(arena, record.id) : STR_LIT(""),
		.owner = arena_str(arena, o.owner),
		.target = arena_str(arena, o.target),
		.partition = at->partition,
		.move_id = o.move_id,
		.pinned = o.pinned,
	};
	*found = o.target.len > 0;
	return 0;
}

static int read_moves(struct store_txn *txn, const struct fsm_place *after, struct arena *arena, size_t max,
                      struct svc_move **out, size_t *count, bool *more)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	uint64_t n;
	int rc = fsm_count_moves(txn, &n);

	*count = 0;
	*more = false;
	if (rc != 0)
		return rc;
	*out = arena_zalloc(arena, ((n < max ? (size_t)n : max) + 1) * sizeof(**out));
	rc = fsm_moves_open(&it, txn, after);
	while (rc == 0 && (rc = fsm_place_next(&it, &at)) == 0) {
		bool found;

		if (*count == max) {
			*more = true;
			break;
		}
		rc = read_move(txn, &at, arena, &(*out)[*count], &found);
		if (rc == 0 && found)
			(*count)++;
	}
	fsm_place_close(&it);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

int svc_moves_read(struct store_txn *txn, struct arena *arena, size_t max, struct svc_move **out, size_t *count,
                   bool *more)
{
	return read_moves(txn, NULL, arena, max, out, count, more);
}

int svc_move_list(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	const struct fsm_members *members;
	struct json_writer w = { .out = &a->body };
	struct svc_move *moves;
	size_t count;
	bool more;
	struct err e;
	struct fsm_place after;
	const bool resumes = rq->page_token.len > 0;

	if (resumes && !svc_parse_partition_token(rq->page_token, &after)) {
		svc_fail(a, 400, "bad_parameter", "page_token", "invalid page_token for this list");
		return 0;
	}
	int rc = read_moves(txn, resumes ? &after : NULL, &s->arena, rq->has_limit ? rq->limit : SVC_MOVES_SHOWN,
	                    &moves, &count, &more);

	if (rc == 0)
		rc = fsm_reader_members(&s->reader, &members, &e);
	if (rc != 0)
		return rc;
	json_begin_object(&w);
	json_key(&w, "moves");
	json_begin_array(&w);
	for (size_t i = 0; i < count; i++)
		svc_put_move(&w, s, &moves[i], members, rq->detail);
	json_end_array(&w);
	if (more) {
		const struct svc_move *last = &moves[count - 1];
		char token[ROW_KEY_MAX];

		json_field_bool(&w, "more", true);
		json_field_str(&w, "next_page_token",
		               (struct str){ token, row_key(token, last->topic, last->partition) });
	}
	json_end_object(&w);
	svc_answer_json(a, 200);
	return 0;
}
