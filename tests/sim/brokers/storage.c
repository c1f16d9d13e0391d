/* A broker's disk: writes, moves of unreplicated partitions, deletion and inventories. */
#include "fleet.h"

uint32_t log_last_epoch(const struct record_log *log)
{
	return log->end ? log->records[log->end - 1].epoch : 0;
}

void storage_append(struct broker *b, int p, const struct log_record *records, uint32_t count)
{
	struct record_log *log = &b->disk.partitions[p].log;
	if (log->end + count > RECORDS_MAX)
		world_fail("%s has more records than the simulator holds", topic_names[p]);
	for (uint32_t i = 0; i < count; i++)
		log->records[log->end++] = records[i];
}

void storage_truncate(struct broker *b, int p, uint32_t end)
{
	struct stored_partition *s = &b->disk.partitions[p];
	world_trace("%s truncates %s from %u to %u", b->name, topic_names[p], s->log.end, end);
	s->log.end = s->synced = end;
	checks_verify_replicas(p);
}

void storage_sync(struct broker *b)
{
	for (int p = 0; p < PARTITIONS; p++)
		b->disk.partitions[p].synced = b->disk.partitions[p].log.end;
}

static void delete_partition(struct broker *b, int p)
{
	b->disk.partitions[p].topic_id[0] = '\0';
	b->disk.partitions[p].frozen_move = 0;
	storage_truncate(b, p, 0);
}

void storage_replace_disk(struct broker *b)
{
	world_trace("%s gets a new disk", b->name);
	broker_exit(b);
	for (int p = 0; p < PARTITIONS; p++) {
		checks_on_data_loss(b, p);
		delete_partition(b, p);
	}
	b->disk.store_id++;
	b->disk.clean_stop[0] = b->disk.cluster[0] = '\0';
	b->disk.seen_index = 0;
}

/* Producers write to every broker that believes it leads, as if their routing were arbitrarily stale. */
bool storage_accept_write(struct broker *b, int p, uint64_t epoch)
{
	if (!broker_has_lease(b, p) || !one_in(w.healing ? 2 : fleet.write_one_in))
		return false;
	checks_on_write(b, p);
	storage_append(b, p, &(struct log_record){ ++fleet.last_record_id, (uint32_t)epoch }, 1);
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
	if (a->move_id != m->move_id || b->process.partitions[p].busy)
		return;
	stored->log.end = 0;
	storage_append(b, p, m->records, m->count);
	stored->synced = stored->log.end;
	b->process.partitions[p].busy = true;
	call_send(b, SVC_MOVE_COMPLETE, p, on_move_completed,
	          "{\"topic_id\":\"%s\",\"move_id\":%" PRIu64 ",\"expected_owner\":\"%s\",\"target\":\"%s\"}",
	          a->topic_id, a->move_id, fleet.brokers[m->from].name, b->name);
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
	} else if ((!a->move_id || a->move_id != stored->frozen_move) && storage_accept_write(b, p, 0)) {
		stored->synced = stored->log.end;
		checks_on_ack(b, p, stored->log.end);
	}
}

/* ---- Deletion ---- */

/* The grace period is checked on the response, because the partition may have been assigned again meanwhile. */
static void on_confirmed(struct broker *b, const struct call *c)
{
	if (c->status == 200 && str_is(body_field(c->body, "holds"), "false") &&
	    c->sent_us >= b->process.partitions[c->partition].assigned_us + KEEP_US)
		delete_partition(b, c->partition);
}

/* Now and then it also asks about a partition that it needs, so that the checks see those responses too. */
void storage_sweep(struct broker *b, int p)
{
	const bool assigned = set_has(assigned_brokers(&b->process.view->partitions[p]), b->number);
	const char *topic_id = b->disk.partitions[p].topic_id;
	if (assigned)
		b->process.partitions[p].assigned_us = w.now_us;
	if (!topic_id[0] || !one_in(assigned ? 200 : 10))
		return;
	struct call *c = call_send(b, SVC_CONFIRM_PARTITION, p, on_confirmed, "%s", "");
	c->request.id = arena_str(&fleet.arena, str_of(topic_id));
	if (one_in(2)) /* The parameters are optional. */
		c->request.cluster = (struct str){ 0 };
}

/* ---- Inventories ---- */

static void on_inventory_sent(struct broker *b, const struct call *c)
{
	b->process.inventory_busy = false;
	for (int p = 0; p < PARTITIONS && c->status != 200; p++)
		b->process.partitions[p].inventory_epoch = 0;
	if (c->status == 200 && str_is(body_field(c->request.body, "complete"), "true")) {
		b->process.inventory_wanted = false;
		b->disk.inventory_accepted = true;
	}
}

static void put_item(const struct broker *b, int p, const char *topic_id, uint64_t leader_epoch, struct buf *out)
{
	const struct record_log *log = &b->disk.partitions[p].log;
	buf_printf(out, "%s{\"topic\":\"%s\",\"topic_id\":\"%s\",\"partition\":0,\"epoch\":%u,\"leo\":%u",
	           out->len ? "," : "", topic_names[p], topic_id, log_last_epoch(log), log->end);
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
	for (int p = 0; p < PARTITIONS; p++) {
		const struct assignment_state *a = broker_assignment(b, p);
		if (s->inventory_wanted && b->disk.partitions[p].topic_id[0]) {
			put_item(b, p, b->disk.partitions[p].topic_id, 0, &items);
		} else if (a && a->leader == NOBODY && s->partitions[p].inventory_epoch != a->epoch) {
			put_item(b, p, a->topic_id, a->epoch, &items);
			s->partitions[p].inventory_epoch = a->epoch;
		}
	}
	s->inventory_busy = items.len > 0 || s->inventory_wanted;
	if (s->inventory_busy)
		call_send(b, SVC_MEMBER_INVENTORY, -1, on_inventory_sent, "{\"partitions\":[%s],\"complete\":%s}",
		          buf_cstr(&items), json_bool(s->inventory_wanted));
	buf_fini(&items);
}
