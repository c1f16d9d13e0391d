/* Record the committed state after each entry, for the brokers' views and for the checks. */
#include "fleet.h"
#include "fsm/members/members.h"
#include "fsm/partitions/assignments.h"
#include "fsm/recovery/recovery.h"
#include "model/commands.h"
#include "model/entry.h"

static struct arena scratch;

static void require(int rc)
{
	if (rc)
		world_fail("cannot read the metadata: %s", err_name(rc));
}

static void read_members(struct store_txn *txn, struct metadata *out)
{
	const struct fsm_members *members;
	require(fsm_members_load(txn, &members));
	for (size_t i = 0; i < members->count; i++) {
		const struct fsm_member *m = &members->rows[i];
		const broker_set self = set_of(broker_find(m->id));
		struct fsm_broker broker;
		require(fsm_get_broker(txn, m->id, &broker));
		out->members |= self;
		out->serving |= fsm_member_is_serving(m) ? self : 0;
		out->draining |= m->draining ? self : 0;
		out->stopped |= broker.status == FSM_BROKER_STOPPED ? self : 0;
		out->leased |= broker.lease.ms || broker.longer.ms ? self : 0;
		out->longer_lease |= broker.longer.ms ? self : 0;
		out->modern |= broker.features ? self : 0;
	}
	fsm_members_unref(members);
}

static void read_assignment(struct store_txn *txn, struct str name, const struct assignment_state *before,
                            struct assignment_state *out)
{
	struct fsm_topic topic;
	struct fsm_owner owner;
	struct fsm_replicas set;
	struct topic_extra extra;
	*out = (struct assignment_state){ .leader = NOBODY, .target = NOBODY };
	if (fsm_get_topic(txn, name, &topic) != 0)
		return;
	fsm_topic_owner(&topic, 0, &owner);
	require(fsm_get_replicas(txn, name, 0, &set));
	require(fsm_get_topic_extra(txn, name, &scratch, &extra));
	*out = (struct assignment_state){
		.version = owner.version,
		.epoch = set.epoch,
		.move_id = owner.move_id,
		.leader = broker_find(owner.owner),
		.target = broker_find(owner.target),
		.min_in_sync = (int)topic_min_in_sync(&extra),
		.held = fsm_partition_is_held(txn, name, 0),
		.unclean = extra.unclean,
		.write_without_lease = extra.write_without_lease,
	};
	snprintf(out->topic_id, sizeof(out->topic_id), STR_FMT, STR_ARG(fsm_topic_id(topic.record)));
	out->in_sync = set_of(out->leader);
	for (size_t i = 0; i < set.count; i++) {
		const broker_set self = set_of(broker_find(set.items[i].id));
		out->replicas |= self;
		out->in_sync |= set.items[i].in_sync ? self : 0;
		out->eligible |= set.items[i].eligible ? self : 0;
	}
	if (out->version == before->version)
		return;
	struct buf text = { 0 };
	fsm_write_assignment(&(struct json_writer){ .out = &text }, name, STR_LIT(""), 0, &owner, "", &set);
	world_trace("assignment %s", buf_cstr(&text));
	buf_fini(&text);
}

static int find_partition(struct str topic)
{
	for (int p = 0; p < PARTITIONS; p++)
		if (str_is(topic, topic_names[p]))
			return p;
	world_fail("unknown topic " STR_FMT, STR_ARG(topic));
}

/* A broker registers with its run as the port, which tells its requests from those of an earlier process. */
static broker_set latest_process(const struct cmd_member_register *c)
{
	const int number = broker_find(c->id);
	char addr[32];
	snprintf(addr, sizeof(addr), "broker:%u", fleet.brokers[number].run);
	return str_is(c->addr, addr) && fleet.brokers[number].process.running ? set_of(number) : 0;
}

static void read_command(const struct entry_command *c, struct entry_effects *out)
{
	union {
		struct cmd_broker_register registration;
		struct cmd_leader_elect election;
		struct cmd_replica_resign resignation;
	} u;
	w.applied_types[c->type] = true;
	if (c->type != CMD_BROKER_REGISTER && c->type != CMD_LEADER_ELECT && c->type != CMD_REPLICA_RESIGN)
		return;
	require(entry_command_read(c, &scratch, &u, NULL));
	if (c->type == CMD_LEADER_ELECT)
		out->handover[find_partition(u.election.at.topic)] = u.election.handover;
	else if (c->type == CMD_BROKER_REGISTER && !u.registration.running_session.len)
		out->registered = latest_process(u.registration.member);
	else if (c->type == CMD_REPLICA_RESIGN && u.resignation.data_lost)
		out->reported_loss[find_partition(u.resignation.at.topic)] = set_of(broker_find(u.resignation.replica));
}

static void read_effects(const struct entry *entry, struct entry_effects *out)
{
	struct entry_view view;
	struct entry_command command;
	const uint8_t *at = NULL;
	require(entry_decode(entry->data, entry->len, &view, NULL));
	out->by_operator = str_is(view.header.actor, "anonymous");
	while (entry_next(&view, &at, &command))
		read_command(&command, out);
}

static void record_entry(struct fsm *f, const struct entry *entry, bool refused)
{
	struct metadata *now = arena_alloc(&fleet.arena, sizeof(*now));
	const struct metadata *before = fleet.metadata;
	struct entry_effects effects = { 0 };
	struct fsm_recovery hold;
	struct store_txn *txn;
	arena_reset(&scratch);
	require(store_begin_read(fsm_store(f), &txn, NULL));
	require(fsm_get_recovery(txn, &hold));
	*now = (struct metadata){ .previous = before, .index = entry->index, .recovery = hold.index != 0 };
	read_members(txn, now);
	for (int p = 0; p < PARTITIONS; p++)
		read_assignment(txn, str_of(topic_names[p]), &before->partitions[p], &now->partitions[p]);
	store_abort(txn);
	if (hold.rolled_back)
		world_fail("the cluster reports a rollback that did not happen");
	if (entry->kind == ENTRY_COMMAND && !refused)
		read_effects(entry, &effects);
	fleet.metadata = now;
	checks_on_entry(before, now, &effects);
}

/* The first server to apply an entry applies it alone, so that the checks see every state. */
int metadata_apply(struct fsm *f, const struct entry *entries, size_t n, struct fsm_result *results, struct err *e)
{
	if (n == 0 || entries[n - 1].index <= fleet.metadata->index)
		return __real_fsm_apply(f, entries, n, results, e);
	for (size_t i = 0; i < n; i++) {
		const bool is_new = entries[i].index > fleet.metadata->index && !disk_is_mute(w.current);
		const int rc = __real_fsm_apply(f, &entries[i], 1, &results[i], e);
		if (rc)
			return rc;
		if (is_new)
			record_entry(f, &entries[i], results[i].refusal != 0);
	}
	return 0;
}

const struct metadata *metadata_at(uint64_t index)
{
	const struct metadata *m = fleet.metadata;
	while (m->index > index)
		m = m->previous;
	return m;
}
