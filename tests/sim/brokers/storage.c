/* A broker's disk: writes, moves of unreplicated partitions, deletion and inventories. */
#include "fleet.h"

#define EPOCHS_MAX 64 /* in the history of a reported log */

uint64_t log_last_epoch(const struct record_log *log)
{
	return log->end ? log->records[log->end - 1].epoch : 0;
}

struct fsm_log_end log_end_of(const struct record_log *log)
{
	return (struct fsm_log_end){ log_last_epoch(log), log->end };
}

uint32_t log_common_end(const struct record_log *log, const struct log_record *records, uint32_t count)
{
	const uint32_t most = log->end < count ? log->end : count;
	uint32_t n = 0;
	if (most == 0 || memcmp(log->records, records, most * sizeof(*records)) == 0)
		return most;
	while (log->records[n].id == records[n].id)
		n++;
	return n;
}

void storage_put_partition(int p, struct buf *out)
{
	const struct partition_id *id = &fleet.partitions[p];
	buf_printf(out, "%s{\"topic\":\"%s\",\"topic_id\":\"%s\",\"partition\":%u", out->len ? "," : "",
	           topic_names[id->topic], id->topic_id, id->number);
}

void storage_append(struct broker *b, int p, const struct log_record *records, uint32_t count)
{
	struct record_log *log = &b->disk.partitions[p].log;
	if (log->end + count > RECORDS_MAX)
		world_fail("%s has more records than the simulator holds", partition_name(p));
	for (uint32_t i = 0; i < count; i++)
		log->records[log->end++] = records[i];
	b->disk.partitions[p].uncounted = 0;
	if (fleet.quorum_acks)
		b->disk.partitions[p].synced = log->end;
}

static void cut_log(struct broker *b, int p, uint32_t end, const char *verb)
{
	struct stored_partition *s = &b->disk.partitions[p];
	if (end < s->log.end)
		world_trace("%s %s %s from %u to %u", b->name, verb, partition_name(p), s->log.end, end);
	s->log.end = s->synced = end;
	s->uncounted = 0;
}

void storage_truncate(struct broker *b, int p, uint32_t end)
{
	ledger_on_deletion(b, p, end);
	cut_log(b, p, end, "truncates");
	ledger_verify_replicas(p);
}

void storage_damage(struct broker *b, int p, uint32_t end)
{
	ledger_on_damage(b, p);
	cut_log(b, p, end, "loses the tail of");
}

void storage_sync(struct broker *b)
{
	for (int p = 0; p < fleet.partition_count; p++)
		b->disk.partitions[p].synced = b->disk.partitions[p].log.end;
}

/* Producers write to every broker that believes it leads, as if their routing were arbitrarily stale. */
bool storage_accept_write(struct broker *b, int p, const struct assignment_state *a)
{
	if (!broker_has_lease(b, p) || (w.now_us < fleet.idle_until_us[p] && !w.healing) ||
	    !one_in(w.healing ? 2 : fleet.write_one_in))
		return false;
	const struct log_record record = {
		.epoch = b->process.protocol_3 ? a->log_epoch : a->epoch,
		.id = ++fleet.last_record_id,
		.offset = (uint16_t)b->disk.partitions[p].log.end,
		.writer = (uint8_t)b->number,
		.unreplicated = !a->replicas,
	};
	checks_on_write(b, p, &record);
	storage_append(b, p, &record, 1);
	return true;
}

/* ---- Unreplicated partitions ---- */

static void on_move_completed(struct broker *b, const struct call *c)
{
	b->process.partitions[c->partition].busy = false;
}

static void on_copy(struct broker *b, const struct message *m)
{
	const int p = m->partition;
	const struct assignment_state *a = broker_assignment(b, p);
	struct stored_partition *stored = &b->disk.partitions[p];
	const char *topic_id = fleet.partitions[p].topic_id;
	if (a->move_id != m->move_id || b->process.partitions[p].busy)
		return;
	const uint32_t common = log_common_end(&stored->log, m->records, m->count);
	storage_truncate(b, p, common);
	storage_append(b, p, m->records + common, m->count - common);
	stored->synced = stored->log.end;
	b->process.partitions[p].busy = true;
	call_send(b, SVC_MOVE_PROGRESS, p, NULL, "{\"topic_id\":\"%s\",\"move_id\":%" PRIu64 ",\"phase\":\"frozen\"}",
	          topic_id, a->move_id);
	/* The source was heard a moment ago, so `force` must make no difference. */
	call_send(b, SVC_MOVE_COMPLETE, p, on_move_completed,
	          "{\"topic_id\":\"%s\",\"move_id\":%" PRIu64
	          ",\"expected_owner\":\"%s\",\"target\":\"%s\",\"force\":%s}",
	          topic_id, a->move_id, fleet.brokers[m->from].name, b->name, json_bool(one_in(4)));
	faults_on_move_completion(m->from);
}

/* The freeze is durable, and lasts until the source sees that the move is gone. */
static void on_freeze(struct broker *b, const struct message *m)
{
	struct stored_partition *stored = &b->disk.partitions[m->partition];
	struct message reply = *m;
	if (broker_assignment(b, m->partition)->move_id != m->move_id)
		return;
	stored->frozen_move = m->move_id;
	reply.receive = on_copy;
	reply.records = stored->log.records;
	reply.count = stored->log.end;
	message_send(b, m->from, reply);
}

/* A single owner has no replica to fall back on, so it syncs before it acknowledges. */
void storage_serve_unreplicated(struct broker *b, int p, const struct assignment_state *a)
{
	struct stored_partition *stored = &b->disk.partitions[p];
	if (a->leader != b->number) {
		if (one_in(4))
			message_send(b, a->leader,
			             (struct message){ .receive = on_freeze, .partition = p, .move_id = a->move_id });
	} else if ((!a->move_id || a->move_id != stored->frozen_move) && storage_accept_write(b, p, a)) {
		stored->synced = stored->log.end;
		ledger_on_ack(b, p, stored->log.end);
	}
}

/* ---- Deletion ---- */

/* The grace period is checked on the response, because the partition may have been assigned again meanwhile. */
static void on_confirmed(struct broker *b, const struct call *c)
{
	const int p = c->partition;
	if (c->status != 200 || !str_is(body_field(c->body, "holds"), "false") ||
	    c->sent_us < b->process.partitions[p].assigned_us + KEEP_US ||
	    (!is_legacy(b) && strcmp(b->disk.cluster, b->process.cluster) != 0))
		return;
	b->disk.partitions[p].present = false;
	b->disk.partitions[p].frozen_move = 0;
	storage_truncate(b, p, 0);
}

/* Now and then it also asks about a partition that it needs, so that the checks see those responses too. */
void storage_sweep(struct broker *b, int p)
{
	const bool assigned = set_has(assigned_brokers(&b->process.view->partitions[p]), b->number);
	if (assigned)
		b->process.partitions[p].assigned_us = w.now_us;
	if (!b->disk.partitions[p].present || !one_in(assigned ? 200 : 10))
		return;
	struct call *c = call_send(b, SVC_CONFIRM_PARTITION, p, on_confirmed, "%s", "");
	c->request.id = str_of(fleet.partitions[p].topic_id);
	if (one_in(2)) /* The parameters are optional. */
		c->request.cluster = (struct str){ 0 };
}

/* ---- Inventories and load ---- */

static void on_inventory_sent(struct broker *b, const struct call *c)
{
	struct process *s = &b->process;
	s->inventory_busy = false;
	for (int p = 0; p < fleet.partition_count && c->status != 200; p++)
		s->partitions[p].inventory_epoch = 0;
	if (c->status == 200 && body_flag(c->request.body, "complete") && strstr(c->request.session.p, s->session)) {
		s->inventory_wanted = false;
		s->inventory_accepted_us = c->timeline == fleet.timeline ? w.now_us : 0;
		memcpy(b->disk.reported_to, s->cluster, HEX64_SIZE);
	}
}

/* The newest epochs of the log, back to the last record that has none. */
static void put_history(const struct record_log *log, struct buf *out)
{
	uint32_t starts[EPOCHS_MAX], count = 0;
	for (uint32_t i = log->end; i > 0 && log->records[i - 1].epoch && count < EPOCHS_MAX; i--)
		if (i == 1 || log->records[i - 2].epoch != log->records[i - 1].epoch)
			starts[count++] = i - 1;
	if (log->end && log->records[log->end - 1].unreplicated)
		buf_puts(out, ",\"unreplicated\":true");
	for (uint32_t i = count; i > 0; i--) {
		const struct log_record *r = &log->records[starts[i - 1]];
		buf_printf(out, "%s{\"epoch\":%" PRIu64 ",\"start\":%u,\"writer\":\"%s\"}%s",
		           i == count ? ",\"epochs\":[" : ",", r->epoch, r->offset, fleet.brokers[r->writer].name,
		           i == 1 ? "]" : "");
	}
}

static void put_item(const struct broker *b, int p, uint64_t leader_epoch, struct buf *out)
{
	const struct record_log *log = &b->disk.partitions[p].log;
	uint64_t epoch = log_last_epoch(log);
	for (uint32_t i = 0; i < log->end && (fleet.reports_highest_epoch || b->generation >= PROTOCOL_3); i++)
		epoch = log->records[i].epoch > epoch ? log->records[i].epoch : epoch;
	storage_put_partition(p, out);
	buf_printf(out, ",\"epoch\":%" PRIu64 ",\"leo\":%u", epoch, log->end - b->disk.partitions[p].uncounted);
	if (b->process.protocol_3)
		put_history(log, out);
	if (leader_epoch)
		buf_printf(out, ",\"leader_epoch\":%" PRIu64, leader_epoch);
	buf_putc(out, '}');
}

void storage_report_inventory(struct broker *b)
{
	struct process *s = &b->process;
	struct buf items = { 0 };
	if (s->inventory_busy)
		return;
	for (int p = 0; p < fleet.partition_count; p++) {
		const struct assignment_state *a = broker_assignment(b, p);
		if (s->inventory_wanted && b->disk.partitions[p].present) {
			put_item(b, p, 0, &items);
		} else if (a && a->leader == NOBODY && s->partitions[p].inventory_epoch != a->epoch) {
			put_item(b, p, a->epoch, &items);
			s->partitions[p].inventory_epoch = a->epoch;
		}
	}
	s->inventory_busy = items.len > 0 || s->inventory_wanted;
	buf_putc(&items, ']');
	if (s->inventory_wanted && s->protocol_3)
		buf_printf(&items, ",\"index\":%" PRIu64, s->view->index);
	if (s->inventory_busy)
		call_send(b, SVC_MEMBER_INVENTORY, -1, on_inventory_sent, "{\"partitions\":[%s,\"complete\":%s}",
		          buf_cstr(&items), json_bool(s->inventory_wanted));
	buf_fini(&items);
}

/* The numbers are arbitrary. They make the rebalance move partitions, but never fill a disk. */
void storage_report_load(struct broker *b)
{
	struct buf items = { 0 };
	for (int p = 0; p < fleet.partition_count; p++) {
		if (b->process.view->partitions[p].leader != b->number)
			continue;
		storage_put_partition(p, &items);
		buf_printf(&items, ",\"stats\":{\"bytes\":%d}}", 10 * (p + 1));
	}
	call_send(b, SVC_STATS_REPORT, -1, NULL, "{\"stats\":{\"bytes\":%d,\"capacity\":10000},\"partitions\":[%s]}",
	          100 * (b->number + 1), buf_cstr(&items));
	buf_fini(&items);
}
