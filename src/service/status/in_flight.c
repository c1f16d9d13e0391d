/* Alarms and metrics for work in flight: moves, drains and changes of min_in_sync. */
#include <inttypes.h>
#include <stdio.h>

#include "base/clock.h"
#include "base/prom.h"
#include "fsm/members/drains.h"
#include "fsm/partitions/move_list.h"
#include "fsm/topics/minimum.h"
#include "service/members/members.h"
#include "service/partitions/queue.h"
#include "service/status/status.h"

#define ALARM_VALID_MS 15000 /* The supervisor renews it every second. */
#define CHURN_VALID_MS 60000 /* Each turn of the rebalance renews it. */
#define HOLDS_SHOWN 2

static void raise_pending_minimum(struct svc *s, struct store_txn *txn, svc_alarm_fn *fn, void *arg)
{
	struct str first = { 0 };
	struct fsm_shortfall lacking;
	struct topic_extra extra;
	size_t topics = 0;
	char text[512];

	for (struct str name = STR_LIT(""); fsm_next_wanted_minimum(txn, name, &name) == 0; topics++)
		first = topics ? first : name;
	if (topics == 0 || fsm_get_topic_extra(txn, first, &s->arena, &extra) != 0 ||
	    fsm_count_shortfall(txn, first, extra.min_in_sync_wanted, UINT32_MAX, &lacking) != 0)
		return;
	snprintf(text, sizeof(text),
	         "%zu topic%s for a higher min_in_sync; " STR_FMT " keeps %" PRId64 " until %" PRIu32
	         " more partitions have %" PRId64 " replicas in sync",
	         topics, topics == 1 ? " waits" : "s wait", STR_ARG(first), topic_min_in_sync(&extra), lacking.in_sync,
	         extra.min_in_sync_wanted);
	fn(arg, SVC_ALARM_MIN_IN_SYNC_PENDING, text, 0);
}

/* A server reports only a few alarms to the others, so this one covers all rules. */
static void raise_held_moves(struct svc *s, struct store_txn *txn, svc_alarm_fn *fn, void *arg)
{
	struct svc_queue queue;
	struct buf text = { 0 };
	size_t count = 0;

	if (svc_read_queue(s, txn, STR_LIT(""), &queue))
		return;
	for (size_t i = 0; i < queue.moves.hold_count; i++) {
		const struct move_hold *hold = &queue.moves.holds[i];

		if (hold->cause != MOVE_CAUSE_REPAIR && hold->cause != MOVE_CAUSE_DRAIN)
			continue;
		if (count++ < HOLDS_SHOWN)
			buf_printf(&text, "%s; ", svc_describe_hold(hold, &s->arena));
	}
	if (count > 0) {
		buf_printf(&text, "see `veena moves`%s", count > HOLDS_SHOWN ? " for more" : "");
		fn(arg, SVC_ALARM_MOVES_HELD, buf_cstr(&text), 0);
	}
	buf_fini(&text);
}

static struct fsm_churn_alarm read_churn(struct svc *s)
{
	const struct fsm_report_key key = { .kind = FSM_REPORT_CHURN_ALARM };
	struct fsm_churn_alarm churn;
	const int64_t age_ms = fsm_reports_get(s->shared->reports, key, &churn, (int64_t)clock_mono_ms());

	if (age_ms < 0 || age_ms >= CHURN_VALID_MS || !node_is_leader(s->shared->node))
		return (struct fsm_churn_alarm){ 0 };
	return churn;
}

static void raise_supervised(struct svc *s, enum fsm_move_alarm alarm, enum svc_reason code, svc_alarm_fn *fn,
                             void *arg)
{
	const struct fsm_report_key key = { .kind = FSM_REPORT_MOVE_ALARM, .partition = alarm };
	char text[FSM_MOVE_ALARM_MAX];
	const int64_t age_ms = fsm_reports_get(s->shared->reports, key, text, (int64_t)clock_mono_ms());

	if (age_ms >= 0 && age_ms < ALARM_VALID_MS && node_is_leader(s->shared->node))
		fn(arg, code, text, 0);
}

void svc_move_alarms(struct svc *s, struct store_txn *txn, svc_alarm_fn *fn, void *arg)
{
	raise_supervised(s, FSM_MOVE_ALARM_STALLED, SVC_ALARM_MOVE_STALLED, fn, arg);
	raise_supervised(s, FSM_MOVE_ALARM_LOSING, SVC_ALARM_MOVE_LOSING, fn, arg);
	raise_pending_minimum(s, txn, fn, arg);
	raise_held_moves(s, txn, fn, arg);
	const struct fsm_churn_alarm churn = read_churn(s);

	if (churn.count > 0)
		fn(arg, SVC_ALARM_ENDLESS_MOVES, churn.message, 0);
}

/* Only the leader knows whether the other voters respond. */
static int put_blocked_drains(struct svc *s, struct store_txn *txn, const struct fsm_members *members, struct buf *out)
{
	prom_put_head(out, "veena_decommission_blocked", "gauge",
	              "1 for each reason that blocks a member's decommission.");
	for (size_t i = 0; i < members->count && node_is_leader(s->shared->node); i++) {
		struct svc_fault faults[SVC_FAULTS_MAX];
		const struct fsm_member *m = &members->rows[i];
		const int n = m->draining ? svc_decommission_faults(s, txn, m, NULL, faults) : 0;

		if (n < 0)
			return n;
		for (int f = 0; f < n; f++) {
			buf_puts(out, "veena_decommission_blocked{node=\"");
			prom_put_label(out, m->id);
			buf_printf(out, "\",reason=\"%s\"} 1\n", faults[f].code);
		}
	}
	return 0;
}

/* An unknown queue has no samples, because 0 would claim that nothing waits. */
static void put_waiting_moves(struct svc *s, struct store_txn *txn, struct buf *out)
{
	struct svc_queue queue;

	prom_put_head(out, "veena_moves_waiting", "gauge",
	              "Repairs and moves of drains that have yet to start, by cause; reported by the leader, while it "
	              "knows them.");
	if (svc_read_queue(s, txn, STR_LIT(""), &queue))
		return;
	buf_printf(out, "veena_moves_waiting{cause=\"repair\"} %" PRIu64 "\n", queue.moves.backlog.repairs);
	buf_printf(out, "veena_moves_waiting{cause=\"drain\"} %" PRIu64 "\n", queue.moves.backlog.drains);
}

int svc_move_metrics(struct svc *s, struct store_txn *txn, const struct fsm_members *members, struct buf *out)
{
	uint64_t by_kind[FSM_MOVE_KIND_COUNT] = { 0 };
	struct fsm_moves moves;
	int rc = fsm_list_moves(txn, NULL, FSM_MOVES_MAX, &s->arena, &moves);

	for (size_t i = 0; i < moves.count; i++)
		by_kind[moves.items[i].kind]++;
	prom_put_head(out, "veena_moves", "gauge", "Moves in flight, by kind.");
	for (size_t kind = 0; kind < FSM_MOVE_KIND_COUNT; kind++)
		buf_printf(out, "veena_moves{kind=\"%s\"} %" PRIu64 "\n", fsm_move_kind_names[kind], by_kind[kind]);
	put_waiting_moves(s, txn, out);
	prom_put_head(out, "veena_partitions_moving_endlessly", "gauge",
	              "Partitions and shards that the rebalance keeps changing, up to 1000; 0 except on the leader.");
	buf_printf(out, "veena_partitions_moving_endlessly %" PRIu64 "\n", read_churn(s).count);
	prom_put_head(out, "veena_member_replicas", "gauge", "Replicas that a member holds, as leader or follower.");
	for (size_t i = 0; i < members->count && rc == 0; i++) {
		struct fsm_member_counts counts = { 0 };

		rc = fsm_get_member_counts(txn, members->rows[i].id, &counts);
		buf_puts(out, "veena_member_replicas{member=\"");
		prom_put_label(out, members->rows[i].id);
		buf_printf(out, "\"} %" PRIu64 "\n", fsm_member_replicas(&counts));
	}
	return rc ? rc : put_blocked_drains(s, txn, members, out);
}
