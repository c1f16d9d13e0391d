/* Moves under way: the list, and how far their targets are.
 *
 * Progress is nobody's state: targets report it, the leader remembers the newest of each move, and a new leader begins
 * with none. A follower shows the moves without it. */
#include <string.h>

#include "base/clock.h"
#include "fsm/partitions/assignments.h"
#include "fsm/workers/growth.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/stops.h"
#include "fsm/workers/warmups.h"
#include "service/members/copy_rate.h"
#include "service/partitions/assignments.h"
#include "service/partitions/moves.h"
#include "service/partitions/queue.h"

#define IDLE_SHOWN_MS 10000 /* A shorter gap is normal between two reports. */

struct fsm_move_status svc_move_status(struct svc *s, struct store_txn *txn, const struct fsm_move *m)
{
	const struct node_status *st = svc_node_status(s, NULL);

	return fsm_get_move_status(txn, s->shared->reports, st->role == RAFT_LEADER ? s->shared->leos : NULL, st->term,
	                           m);
}

static uint64_t seconds_if_stuck(struct svc *s, uint64_t age_ms)
{
	const uint64_t age_s = age_ms / 1000;

	return age_s >= (uint64_t)svc_setting(s->shared, FSM_SETTING_MOVE_STALL_S) ? age_s : 0;
}

uint64_t svc_handover_stuck_s(struct svc *s, struct store_txn *txn, struct str topic, uint32_t partition,
                              raft_index move_id)
{
	const uint64_t age_ms = fsm_handover_age_ms(txn, topic, partition, move_id, fsm_steady_ms(s->shared->fsm));

	/* The move of a shard that waits for the others to stop is not its owner's fault. */
	return age_ms == 0 || fsm_topic_is_growing(txn, topic) ? 0 : seconds_if_stuck(s, age_ms);
}

uint64_t svc_recall_stuck_s(struct svc *s, struct store_txn *txn, struct str topic, uint32_t partition)
{
	const uint64_t now_ms = fsm_steady_ms(s->shared->fsm);
	uint64_t since_ms;

	if (!fsm_shard_is_recalled(txn, topic, partition, &since_ms) || now_ms <= since_ms)
		return 0;
	return seconds_if_stuck(s, now_ms - since_ms);
}

uint64_t svc_growth_stuck_s(struct svc *s, const struct fsm_outdated_shard *shard)
{
	const uint64_t now_ms = fsm_steady_ms(s->shared->fsm);

	return now_ms > shard->since_ms ? seconds_if_stuck(s, now_ms - shard->since_ms) : 0;
}

/* ---- one move ---- */

static const char *status_of(const struct fsm_members *members, struct str id)
{
	const struct fsm_member *m = fsm_members_find_any(members, id);

	if (!m)
		return "not_a_member";
	if (!m->alive)
		return "dead";
	return m->draining ? "draining" : "alive";
}

struct block {
	const char *code, *way_out;
};

static const struct block stuck_handover = {
	"stalled", "the worker does not release the shard; restart that worker unless it is finishing a job"
};

static const struct block *blocked_by(const struct fsm_move *m, const char *source, const char *to,
                                      const struct fsm_move_watch *watch)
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
	static const struct block no_leader = { "source_dead",
		                                "the copy continues once the partition has a live leader" };
	static const struct block stalled = { "stalled",
		                              "check that the target can reach the source, or abort the move; "
		                              "veena aborts it by itself unless the rebalance is paused" };
	static const struct block losing = { "losing", "the partition is written faster than it is copied; raise the "
		                                       "brokers' own throttle, slow the writes, or abort the move" };

	if (strcmp(to, "not_a_member") == 0)
		return &target_gone;
	if (strcmp(to, "dead") == 0)
		return &target_dead;
	if (strcmp(source, "dead") == 0 || strcmp(source, "not_a_member") == 0)
		return m->kind == FSM_MOVE_OWNER ? &source_dead : &no_leader;
	if (watch->is_stalled)
		return &stalled;
	return fsm_move_trend_is_losing(&watch->trend) ? &losing : NULL;
}

static const char *name_phase(const struct fsm_move *m, const struct fsm_move_status *s)
{
	if (m->caught_up)
		return "handover";
	return s->progress.frozen ? "frozen" : "copying";
}

static void put_progress(struct json_writer *w, const struct fsm_move *m, struct fsm_move_status s)
{
	if (!s.is_reported && !m->caught_up)
		return;
	json_key(w, "progress");
	json_begin_object(w);
	json_field_cstr(w, "phase", name_phase(m, &s));
	json_field_u64(w, "copied_bytes", s.progress.copied_bytes);
	json_field_u64(w, "total_bytes", s.progress.total_bytes);
	json_field_u64(w, "at", s.progress.at_ms / 1000);
	if (m->kind != FSM_MOVE_OWNER) {
		json_field_u64(w, "copied_records", s.copied_records);
		json_field_u64(w, "total_records", s.total_records);
	}
	if (s.has_remaining)
		json_field_u64(w, "remaining_bytes", s.remaining_bytes);
	json_end_object(w);
}

static void put_warmup(struct json_writer *w, struct svc *s, struct store_txn *txn, const struct fsm_move *m)
{
	const struct opt_u64 age_ms = fsm_warmup_age_ms(txn, m->topic, m->partition, fsm_steady_ms(s->shared->fsm));

	if (age_ms.set)
		json_field_u64(w, "warming_s", age_ms.value / 1000);
}

void svc_put_move(struct json_writer *w, struct svc *s, struct store_txn *txn, const struct fsm_move *m,
                  const struct fsm_members *members, bool detail)
{
	struct fsm_move_watch watch;
	const bool is_watched = txn && fsm_get_move_watch(s->shared->reports, m, &watch);
	const struct fsm_member *target = fsm_members_find(members, m->target);
	const char *to = status_of(members, m->target);
	const struct fsm_move_watch unwatched = { 0 };
	const uint64_t stuck_s = txn ? svc_handover_stuck_s(s, txn, m->topic, m->partition, m->move_id) : 0;
	const struct block *b =
	    stuck_s ? &stuck_handover
		    : blocked_by(m, status_of(members, m->source), to, is_watched ? &watch : &unwatched);

	json_begin_object(w);
	json_field_str(w, "topic", m->topic);
	json_field_u64(w, "partition", m->partition);
	json_field_str(w, "from", m->from);
	json_field_str(w, "to", m->target);
	json_field_cstr(w, "from_status", status_of(members, m->from));
	json_field_cstr(w, "to_status", to);
	if (b)
		json_field_cstr(w, "blocked", b->code);
	if (b && detail)
		json_field_cstr(w, "way_out", b->way_out);
	json_field_str(w, "topic_id", m->topic_id);
	json_field_u64(w, "move_id", m->move_id);
	if (detail && m->cause != MOVE_CAUSE_UNKNOWN)
		json_field_str(w, "cause", move_cause_name(m->cause));
	if (m->pinned)
		json_field_bool(w, "pinned", true);
	if (txn)
		put_progress(w, m, svc_move_status(s, txn, m));
	if (txn)
		put_warmup(w, s, txn, m);
	if (txn && target && (target->features & BROKER_COPY_RATE))
		svc_put_copy_rate(s, txn, m->target, w);
	if (m->kind != FSM_MOVE_OWNER) {
		json_field_cstr(w, "kind", fsm_move_kind_names[m->kind]);
		json_field_str(w, "source", m->source);
	}
	if (stuck_s)
		json_field_u64(w, "idle_s", stuck_s);
	else if (is_watched && clock_mono_ms() - watch.since_ms >= IDLE_SHOWN_MS)
		json_field_u64(w, "idle_s", (clock_mono_ms() - watch.since_ms) / 1000);
	json_end_object(w);
}

/* ---- the list ---- */

int svc_move_list(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a)
{
	const struct fsm_members *members;
	struct json_writer w = { .out = &a->body };
	struct fsm_moves moves;
	struct err e;
	struct fsm_place after;
	const bool resumes = rq->page_token.len > 0;

	if (resumes && !svc_parse_partition_token(rq->page_token, &after)) {
		svc_fail(a, 400, "bad_parameter", "page_token", "invalid page_token for this list");
		return 0;
	}
	int rc =
	    fsm_list_moves(txn, resumes ? &after : NULL, rq->has_limit ? rq->limit : FSM_MOVES_MAX, &s->arena, &moves);

	if (rc == 0)
		rc = fsm_reader_members(&s->reader, &members, &e);
	if (rc != 0)
		return rc;
	json_begin_object(&w);
	json_key(&w, "moves");
	json_begin_array(&w);
	for (size_t i = 0; i < moves.count; i++)
		svc_put_move(&w, s, txn, &moves.items[i], members, rq->detail);
	json_end_array(&w);
	if (moves.more) {
		const struct fsm_move *last = &moves.items[moves.count - 1];
		char token[ROW_KEY_MAX];

		json_field_bool(&w, "more", true);
		json_field_str(&w, "next_page_token",
		               (struct str){ token, row_key(token, last->topic, last->partition) });
	}
	if (rq->detail)
		svc_put_queue(&w, s, txn);
	json_end_object(&w);
	svc_answer_json(a, 200);
	return 0;
}
