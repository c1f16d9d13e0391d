/* A broker's replicated partitions: fetching, acknowledging, reporting and resigning. */
#include <sys/param.h>

#include "base/fault.h"
#include "fleet.h"

#define ACTIVE_US (500 * MS) /* A follower that made progress this recently is active. */
#define NEAR 4               /* An older leader waits for an active follower that lacks at most this many records. */
#define PROBE_US (150 * MS)  /* After this long, a follower asks for a reply even if there is nothing to fetch. */
#define FETCH_MAX 16

/* The number of records of this epoch or older. */
static uint32_t end_of_epoch(const struct record_log *log, uint64_t epoch)
{
	uint32_t end = log->end;
	while (end > 0 && log->records[end - 1].epoch > epoch)
		end--;
	return end;
}

static uint32_t last_id(const struct record_log *log)
{
	return log->end ? log->records[log->end - 1].id : 0;
}

static bool lacks_epochs(const struct log_record *records, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++)
		if (records[i].epoch == 0)
			return true;
	return false;
}

static bool is_active(const struct follower *f)
{
	return f->progress_us && w.now_us - f->progress_us < ACTIVE_US;
}

static void adopt_state(struct leadership *lead, uint64_t version, broker_set in_sync, broker_set eligible)
{
	if (version <= lead->version)
		return;
	lead->version = version;
	lead->in_sync = in_sync;
	lead->eligible = eligible;
	lead->pending = 0;
}

void replication_follow_view(struct broker *b, int p)
{
	const struct assignment_state *a = broker_assignment(b, p);
	struct served_partition *s = &b->process.partitions[p];
	struct leadership *lead = &s->lead;
	if (!a || !a->replicas || a->leader != b->number || a->epoch == s->resigned_epoch ||
	    (fleet.quorum_acks && !takeover_advance(b, p, a->epoch))) {
		lead->since = 0;
		return;
	}
	if (!lead->since || s->epoch != a->epoch)
		*lead = (struct leadership){ .since = a->version, .high_watermark = b->disk.partitions[p].log.end };
	s->epoch = a->epoch;
	if (!is_legacy(b))
		adopt_state(lead, a->version, a->in_sync, a->eligible);
	for (int i = 0; i < fleet.count; i++)
		if (!set_has(a->replicas, i) || !lead->followers[i].caught_up_us)
			lead->followers[i] = (struct follower){ .caught_up_us = w.now_us };
}

/* ---- Fetching and acknowledging ---- */

static bool is_blocked(const struct broker *b, int p)
{
	const struct leadership *lead = &b->process.partitions[p].lead;
	const int min_in_sync = MAX(lead->min_in_sync, b->process.view->partitions[p].min_in_sync);
	return !lead->confirmed || (!is_legacy(b) && (lead->eligible || set_size(lead->in_sync) < min_in_sync));
}

static bool have_all_fetched(const struct broker *b, int p)
{
	const struct leadership *lead = &b->process.partitions[p].lead;
	for (int i = 0; i < fleet.count; i++)
		if (i != b->number && set_has(lead->in_sync, i) && !lead->followers[i].has_fetched)
			return false;
	return true;
}

static uint64_t lag_us(const struct follower *f, uint32_t end)
{
	return f->has_fetched && f->leo >= end ? 0 : w.now_us - f->caught_up_us;
}

static void append(struct broker *b, int p, const struct assignment_state *a)
{
	struct follower *followers = b->process.partitions[p].lead.followers;
	const uint32_t end = b->disk.partitions[p].log.end;
	const bool is_early = !have_all_fetched(b, p), is_older = b->generation < PROTOCOL_4;
	if ((is_early && !is_older && !SIM_FAULT("append-before-fetches")) || !storage_accept_write(b, p, a))
		return;
	if (is_early && is_older)
		ledger_on_early_write(p);
	for (struct follower *f = followers; f < followers + fleet.count; f++) {
		if (lag_us(f, end) == 0) {
			f->caught_up_us = f->marked_us = w.now_us;
			f->mark = end + 1;
		}
	}
}

/* Under protocol_4, a follower is active only while it keeps up. */
static void note_position(const struct broker *b, struct follower *f, uint32_t leo, uint32_t end)
{
	const bool has_moved = !f->has_fetched || leo != f->leo;
	const bool has_gained = leo == end || (f->has_fetched && has_moved && leo >= f->mark);
	if (has_gained)
		f->caught_up_us = leo == end ? w.now_us : f->marked_us;
	if (has_gained || !f->has_fetched) {
		f->mark = end;
		f->marked_us = w.now_us;
	}
	if (b->generation >= PROTOCOL_4 ? has_gained && w.now_us - f->caught_up_us < ACTIVE_US
	                                : is_legacy(b) || has_moved || leo == end)
		f->progress_us = w.now_us;
	f->leo = leo;
	f->has_fetched = true;
}

/* With `quorum_acks`, one in-sync follower is enough. */
static uint32_t furthest_follower(const struct broker *b, const struct leadership *lead)
{
	uint32_t end = 0;
	for (int i = 0; i < fleet.count; i++)
		if (i != b->number && set_has(lead->in_sync, i))
			end = MAX(end, lead->followers[i].leo);
	return end;
}

/* A record is committed once a consumer could read it, even if an earlier leader wrote it. */
static void acknowledge(struct broker *b, int p)
{
	struct leadership *lead = &b->process.partitions[p].lead;
	uint32_t end = b->disk.partitions[p].log.end;
	if (is_blocked(b, p) || !broker_has_lease(b, p))
		return;
	for (int i = 0; i < fleet.count; i++) {
		const struct follower *f = &lead->followers[i];
		const bool is_near =
		    is_active(f) && (b->generation >= PROTOCOL_4 || f->leo + NEAR >= lead->high_watermark);
		if (i != b->number && (is_near || set_has(lead->in_sync | lead->pending, i)))
			end = MIN(end, f->leo);
	}
	if (fleet.quorum_acks)
		end = MAX(end, furthest_follower(b, lead));
	if (end <= (ledger_protects_reads(p) ? lead->committed : lead->high_watermark))
		return;
	lead->committed = end;
	lead->high_watermark = MAX(lead->high_watermark, end);
	ledger_on_ack(b, p, end);
}

static void on_records(struct broker *b, const struct message *m)
{
	const struct assignment_state *a = broker_assignment(b, m->partition);
	const struct record_log *log = &b->disk.partitions[m->partition].log;
	if (a->epoch == m->epoch)
		b->process.partitions[m->partition].heard_us = w.now_us;
	if (a->epoch != m->epoch || a->leader != m->from || log->end != m->leo || last_id(log) != m->last_id ||
	    suffers(b, DISK_STALLED) || suffers(b, DISK_FAILED))
		return;
	if (m->diverged)
		storage_truncate(b, m->partition, MIN(m->common_end, end_of_epoch(log, m->common_epoch)));
	else
		storage_append(b, m->partition, m->records, m->count);
}

/* One leader writes in each epoch, so two logs that end in the same epoch agree up to the shorter one's end. Where
 * records have no epoch, the brokers compare the records themselves. */
static void find_divergence(const struct record_log *log, const struct message *fetch, struct message *reply)
{
	if (lacks_epochs(log->records, log->end) || lacks_epochs(fetch->records, fetch->count)) {
		reply->common_end = log_common_end(log, fetch->records, fetch->count);
		reply->common_epoch = UINT64_MAX;
		reply->diverged = fetch->leo > reply->common_end;
		return;
	}
	reply->common_end = end_of_epoch(log, fetch->last_epoch);
	reply->common_epoch = reply->common_end ? log->records[reply->common_end - 1].epoch : 0;
	reply->diverged = reply->common_epoch != fetch->last_epoch || fetch->leo > reply->common_end;
}

static void on_fetch(struct broker *b, const struct message *m)
{
	struct served_partition *s = &b->process.partitions[m->partition];
	struct follower *f = &s->lead.followers[m->from];
	const struct record_log *log = &b->disk.partitions[m->partition].log;
	struct message reply = *m;
	if (!s->lead.since || s->epoch != m->epoch || m->registration < f->registration ||
	    !set_has(broker_assignment(b, m->partition)->replicas, m->from))
		return;
	reply.receive = on_records;
	reply.count = 0;
	find_divergence(log, m, &reply);
	if (!reply.diverged) {
		note_position(b, f, m->leo, log->end);
		f->registration = is_legacy(b) ? 0 : m->registration;
		reply.records = &log->records[m->leo];
		reply.count = MIN(log->end - m->leo, FETCH_MAX);
		acknowledge(b, m->partition);
	}
	if (reply.diverged || reply.count || m->wants_reply)
		message_send(b, m->from, reply);
}

void replication_serve(struct broker *b, int p, const struct assignment_state *a)
{
	const struct record_log *log = &b->disk.partitions[p].log;
	struct served_partition *s = &b->process.partitions[p];
	if (a->leader != b->number) {
		if (s->followed_epoch != a->epoch)
			s->heard_us = w.now_us;
		s->followed_epoch = a->epoch;
		const struct message fetch = {
			.receive = on_fetch,
			.partition = p,
			.epoch = a->epoch,
			.registration = b->process.registration,
			.wants_reply = w.now_us > s->heard_us + PROBE_US,
			.leo = log->end,
			.last_id = last_id(log),
			.last_epoch = log_last_epoch(log),
			.records = log->records,
			.count = log->end,
		};
		message_send(b, a->leader, fetch);
	} else if (s->lead.since && !is_blocked(b, p)) {
		append(b, p, a);
		acknowledge(b, p);
	}
}

/* ---- Reporting ---- */

enum report_kind { REPORT_NOTHING, REPORT_POSITION, REPORT_REMOVAL };

struct sent_reports {
	size_t count;
	struct sent_report {
		int partition;
		uint64_t since, released;
	} items[PARTITIONS_MAX * BROKERS_MAX];
};

/* Do the remaining replicas have everything that a former one has acknowledged? */
static bool may_release(const struct broker *b, const struct leadership *lead)
{
	for (int i = 0; i < fleet.count; i++)
		if (i != b->number && set_has(lead->in_sync, i) && lead->followers[i].leo < lead->high_watermark)
			return false;
	return fleet.quorum_acks;
}

static enum report_kind choose_report(const struct broker *b, int p, int replica)
{
	const struct leadership *lead = &b->process.partitions[p].lead;
	const struct follower *f = &lead->followers[replica];
	const bool due = w.now_us - f->reported_us >= b->process.heartbeat_us;
	const bool pending = set_has(lead->pending, replica);
	const bool holds_up_writes = f->leo < b->disk.partitions[p].log.end &&
	                             (f->leo + NEAR < b->disk.partitions[p].log.end || !is_active(f) || one_in(16));
	bool wanted;
	if (replica == b->number)
		wanted = !lead->confirmed ||
		         (due && (is_blocked(b, p) || (may_release(b, lead) && lead->released < lead->version) ||
		                  (is_legacy(b) && one_in(8))));
	else if (is_legacy(b))
		wanted = due && lead->confirmed && (set_has(lead->in_sync, replica) ? holds_up_writes : is_active(f));
	else if (set_has(lead->in_sync, replica))
		wanted = due && (holds_up_writes || (b->generation >= PROTOCOL_4 && !f->has_fetched &&
		                                     lag_us(f, 0) >= b->process.heartbeat_us));
	else if (b->process.view->partitions[p].version < lead->version)
		wanted = false; /* It may have left the assignment, and would then stay pending. */
	else if (pending && !is_active(f))
		return REPORT_REMOVAL;
	else if (f->leo < lead->high_watermark)
		wanted = due && b->generation >= PROTOCOL_4 && f->leo != f->reported_leo;
	else
		wanted = is_active(f) && (due || !pending);
	return wanted ? REPORT_POSITION : REPORT_NOTHING;
}

static void put_report(struct broker *b, int p, int replica, enum report_kind kind, struct buf *out)
{
	const struct stored_partition *stored = &b->disk.partitions[p];
	struct leadership *lead = &b->process.partitions[p].lead;
	struct follower *f = &lead->followers[replica];
	storage_put_partition(p, out);
	buf_printf(out, ",\"leader_epoch\":%" PRIu64, b->process.partitions[p].epoch);
	buf_printf(out, ",\"replica\":\"%s\",\"leo\":%u,\"leader_leo\":%u,\"high_watermark\":%u",
	           fleet.brokers[replica].name, replica == b->number ? stored->log.end : f->leo, stored->log.end,
	           lead->high_watermark);
	if (!is_legacy(b))
		buf_printf(out, ",\"version\":%" PRIu64, lead->version);
	if (b->generation >= PROTOCOL_4 && replica != b->number)
		buf_printf(out, ",\"lag_ms\":%" PRIu64, lag_us(f, stored->log.end) / MS);
	if (replica == b->number && may_release(b, lead))
		buf_puts(out, ",\"release\":true");
	if (f->registration)
		buf_printf(out, ",\"replica_registration\":%" PRIu64, f->registration);
	buf_puts(out, kind == REPORT_REMOVAL ? ",\"in_sync\":false}" : "}");
	f->reported_us = w.now_us;
	f->reported_leo = f->leo;
	if (replica != b->number && !set_has(lead->in_sync | lead->pending, replica) &&
	    f->leo >= lead->high_watermark) {
		lead->pending |= set_of(replica);
		faults_on_admission(replica);
	}
}

static void take_result(struct broker *b, const struct sent_report *sent, struct str result)
{
	struct served_partition *s = &b->process.partitions[sent->partition];
	struct leadership *lead = &s->lead;
	const bool accepted = body_field(result, "code").len == 0;
	if (lead->since != sent->since || body_number(result, "leader_epoch") != s->epoch)
		return;
	lead->confirmed |= accepted;
	if (accepted && sent->released)
		lead->released = sent->released;
	if (!is_legacy(b)) {
		adopt_state(lead, body_number(result, "version"), broker_read_set(result, "in_sync"),
		            broker_read_set(result, "eligible"));
		lead->min_in_sync = (int)body_number(result, "min_in_sync");
	} else if (accepted) {
		lead->in_sync = broker_read_set(result, "in_sync");
		lead->pending = 0;
	}
}

static void on_reported(struct broker *b, const struct call *c)
{
	const struct sent_reports *sent = c->context;
	b->process.report_busy = false;
	if (c->status != 200) {
		/* A 0.1.0 broker fences a report that may still be in flight by registering again. */
		b->process.registered &= !is_legacy(b);
		return;
	}
	const struct str results = body_field(c->body, "reports");
	for (size_t i = 0; i < sent->count; i++)
		take_result(b, &sent->items[i], body_item(results, i));
}

void replication_report(struct broker *b)
{
	struct sent_reports sent = { 0 };
	struct buf body = { 0 };
	for (int p = 0; p < fleet.partition_count && !b->process.report_busy; p++) {
		const uint64_t since = b->process.partitions[p].lead.since;
		for (int i = 0; since && i < fleet.count; i++) {
			const enum report_kind kind = choose_report(b, p, i);
			if (kind == REPORT_NOTHING || !set_has(b->process.view->partitions[p].replicas, i))
				continue;
			put_report(b, p, i, kind, &body);
			const struct leadership *lead = &b->process.partitions[p].lead;
			const bool releases = i == b->number && may_release(b, lead);
			sent.items[sent.count++] = (struct sent_report){ p, since, releases ? lead->version : 0 };
		}
	}
	if (sent.count == 0)
		return;
	struct call *c = call_send(b, SVC_REPLICAS_FETCH, -1, on_reported, "{\"reports\":[%s]}", buf_cstr(&body));
	c->context = memcpy(arena_alloc(&fleet.arena, sizeof(sent)), &sent, sizeof(sent));
	b->process.report_busy = true;
	buf_fini(&body);
}

/* ---- Resigning ---- */

static void on_resigned(struct broker *b, const struct call *c)
{
	struct served_partition *s = &b->process.partitions[c->partition];
	s->busy = false;
	if (c->status == 200 || str_is(c->code, "stale_epoch")) {
		s->resigning = RESIGN_NONE;
		s->resume_index = c->index;
	} else if (c->status >= 400 && c->status < 500) {
		broker_exit(b); /* An unclean restart gives up the partition too. */
	}
}

void replication_resign(struct broker *b, int p)
{
	struct served_partition *s = &b->process.partitions[p];
	if (!s->resigning || s->busy)
		return;
	s->busy = true;
	call_send(b, SVC_REPLICA_RESIGN, p, on_resigned,
	          "{\"topic_id\":\"%s\",\"leader_epoch\":%" PRIu64 ",\"data_lost\":%s}", fleet.partitions[p].topic_id,
	          s->resigned_epoch, json_bool(s->resigning == RESIGN_DATA_LOST));
}
