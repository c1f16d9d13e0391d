/* How a broker with `quorum_acks` starts to lead.
 *
 * Its predecessor acknowledged a write as soon as one follower had it, so being in sync does not make it complete. It
 * first reads every replica and every former replica that veena lists, and keeps the newest log. Unlike the Redis
 * agent, it remembers no peers and skips none, so its safety rests on veena's list alone. */
#include "fleet.h"

static bool is_taking_over(const struct broker *b, int p, uint64_t epoch)
{
	const struct assignment_state *a = broker_assignment(b, p);
	const struct takeover *t = &b->process.partitions[p].takeover;
	return a && a->leader == b->number && a->epoch == epoch && t->epoch == epoch && !t->is_done;
}

static void on_log(struct broker *b, const struct message *m)
{
	const int p = m->partition;
	const struct record_log *log = &b->disk.partitions[p].log;
	if (!is_taking_over(b, p, m->epoch))
		return;
	b->process.partitions[p].takeover.read |= set_of(m->from);
	if (fsm_log_end_cmp((struct fsm_log_end){ m->last_epoch, m->count }, log_end_of(log)) <= 0)
		return;
	const uint32_t common = log_common_end(log, m->records, m->count);
	storage_truncate(b, p, common);
	storage_append(b, p, m->records + common, m->count - common);
}

/* A broker that has seen the new epoch takes part in no earlier one, so its log is final. */
static void on_read(struct broker *b, const struct message *m)
{
	const struct record_log *log = &b->disk.partitions[m->partition].log;
	const struct process *s = &b->process;
	if (!s->view || s->view->partitions[m->partition].epoch != m->epoch)
		return;
	const struct message reply = {
		.receive = on_log,
		.partition = m->partition,
		.epoch = m->epoch,
		.last_epoch = log_last_epoch(log),
		.records = log->records,
		.count = log->end,
	};
	message_send(b, m->from, reply);
}

static void on_listed(struct broker *b, const struct call *c)
{
	const int p = c->partition;
	struct takeover *t = &b->process.partitions[p].takeover;
	t->is_asking = false;
	if (c->status != 200 || !body_flag(c->body, "exists"))
		return;
	const struct str assignment = body_field(c->body, "assignment"), replicas = body_field(assignment, "replicas");
	if (!is_taking_over(b, p, body_number(assignment, "leader_epoch")))
		return;
	broker_set unread = broker_read_set(c->body, "former_replicas");
	for (size_t i = 0; body_item(replicas, i).len; i++)
		unread |= set_of(broker_find(body_field(body_item(replicas, i), "id")));
	unread &= ~t->read;
	for (int i = 0; i < fleet.count; i++)
		if (set_has(unread, i))
			message_send(
			    b, i,
			    (struct message){
				.receive = on_read, .partition = p, .epoch = t->epoch, .reaches_unassigned = true });
	t->is_done = !unread;
	if (t->is_done) {
		world_trace("%s has taken over %s", b->name, partition_name(p));
		b->disk.partitions[p].uncounted = 0;
		ledger_on_takeover(b, p);
	}
}

bool takeover_advance(struct broker *b, int p, uint64_t epoch)
{
	struct takeover *t = &b->process.partitions[p].takeover;
	if (t->epoch != epoch)
		*t = (struct takeover){ .epoch = epoch, .read = set_of(b->number) };
	if (!t->is_done && !t->is_asking) {
		t->is_asking = true;
		struct call *c = call_send(b, SVC_CONFIRM_PARTITION, p, on_listed, "%s", "");
		c->request.id = str_of(fleet.partitions[p].topic_id);
		/* This deletes nothing, so it names the cluster that the broker serves, as the Lua library does. */
		c->request.cluster = arena_str(&fleet.arena, str_of(b->process.cluster));
		c->request.seen_index = 0;
	}
	return t->is_done;
}

/* The checkpoint always includes the first record of the last epoch, and every unreplicated record. */
void takeover_on_crash(struct stored_partition *s)
{
	const struct record_log *log = &s->log;
	uint32_t checkpoint = log->end;
	while (checkpoint > 1 && !log->records[checkpoint - 1].unreplicated &&
	       !log->records[checkpoint - 2].unreplicated &&
	       log->records[checkpoint - 2].epoch == log_last_epoch(log) && !one_in(16))
		checkpoint--;
	if (!s->uncounted)
		s->uncounted = log->end - checkpoint;
}
