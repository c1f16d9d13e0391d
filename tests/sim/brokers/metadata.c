/* Record the committed state after each entry, for the brokers' views and for the checks. */
#include "fleet.h"
#include "fsm/changes/changes.h"
#include "fsm/members/members.h"
#include "fsm/members/steps.h"
#include "fsm/partitions/assignments.h"
#include "fsm/policies/policies.h"
#include "fsm/recovery/recovery.h"
#include "fsm/serving/former.h"
#include "fsm/serving/losses.h"
#include "fsm/serving/withheld.h"
#include "model/commands.h"
#include "model/entry.h"

static struct arena scratch;

/* For each broker, what is known about the request that later entries continue. */
static struct unfinished {
	bool accepts_loss;
	unsigned run; /* of the process that registered, or 0 */
} unfinished[BROKERS_MAX];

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
		struct fsm_member_extra extra;
		require(fsm_get_member_extra(txn, m->id, &extra));
		const struct fsm_broker broker = extra.broker;
		out->members |= self;
		if (self)
			out->prompts[broker_find(m->id)] = m->observed.prompt;
		if (self && extra.store_id.len)
			out->stores[broker_find(m->id)] = fsm_hash(extra.store_id);
		out->serving |= fsm_member_is_serving(m) ? self : 0;
		out->draining |= m->draining ? self : 0;
		out->cordoned |= extra.cordoned ? self : 0;
		out->set_aside |= fsm_withholds(&m->observed, WITHHOLD_IN_SYNC) ? self : 0;
		if ((broker.features & (BROKER_PROTOCOL_6 | BROKER_QUORUM_ACKS)) == BROKER_PROTOCOL_6)
			out->may_lead_alone |= self;
		out->has_session |= extra.session.len ? self : 0;
		out->registered_now |= broker.registration == out->index ? self : 0;
		out->stopped |= broker.status == FSM_BROKER_STOPPED ? self : 0;
		out->leased |= broker.lease.ms || broker.longer.ms ? self : 0;
		out->longer_lease |= broker.longer.ms ? self : 0;
		out->modern |= broker.features ? self : 0;
	}
	fsm_members_unref(members);
}

static void read_policies(struct store_txn *txn, uint64_t now_ms, struct metadata *out)
{
	require(fsm_get_policy_newest(txn, &out->policy_version));
	for (enum policy_kind kind = 0; kind < POLICY_KIND_COUNT; kind++) {
		struct policy_version version;
		struct control_pause pause;
		if (out->policy_version && fsm_get_policy(txn, kind, 0, &scratch, &version) == 0 && version.source.p)
			out->pushed_policies |= 1u << kind;
		if (fsm_get_pause(txn, kind, now_ms, &scratch, &pause) == 0)
			out->paused_policies |= 1u << kind;
	}
}

/* A partition gets its place in fleet.partitions when the first state shows it. */
static int find_partition(int topic, struct str topic_id, uint32_t number)
{
	for (int p = 0; p < fleet.partition_count; p++)
		if (fleet.partitions[p].number == number && str_is(topic_id, fleet.partitions[p].topic_id))
			return p;
	if (fleet.partition_count == PARTITIONS_MAX)
		world_fail("more partitions than the simulator holds");
	struct partition_id *id = &fleet.partitions[fleet.partition_count];
	*id = (struct partition_id){ .topic = topic, .number = number };
	snprintf(id->topic_id, sizeof(id->topic_id), STR_FMT, STR_ARG(topic_id));
	snprintf(id->name, sizeof(id->name), "%.2s.%.4s/%c", topic_names[topic], topic_id.p, '0' + (char)number);
	return fleet.partition_count++;
}

static void add_to_set(void *set, struct str member)
{
	*(broker_set *)set |= set_of(broker_find(member));
}

static void read_assignment(struct store_txn *txn, const struct fsm_topic *topic, int p, struct metadata *now)
{
	const struct partition_id *id = &fleet.partitions[p];
	struct assignment_state *out = &now->partitions[p];
	struct fsm_owner owner;
	struct fsm_replicas set;
	fsm_topic_owner(topic, id->number, &owner);
	require(fsm_get_replicas(txn, topic->name, id->number, &set));
	out->version = owner.version;
	out->epoch = set.count ? set.epoch : 0;
	out->log_epoch = fsm_log_epoch(&set);
	out->move_id = owner.move_id;
	out->leader = broker_find(owner.owner);
	out->target = broker_find(owner.target);
	out->held = fsm_partition_is_held(txn, topic->name, id->number);
	out->in_sync = set_of(out->leader);
	for (size_t i = 0; i < set.count; i++) {
		const broker_set self = set_of(broker_find(set.items[i].id));
		out->replicas |= self;
		out->replacing |= set.items[i].replaces.len > 0;
		out->in_sync |= set.items[i].in_sync ? self : 0;
		out->eligible |= set.items[i].eligible ? self : 0;
	}
	require(fsm_each_former(txn, (struct fsm_former){ topic->name, .partition = id->number }, add_to_set,
	                        &out->former));
	if (out->version == now->previous->partitions[p].version)
		return;
	struct buf text = { 0 };
	fsm_write_assignment(&(struct json_writer){ .out = &text }, topic->name, STR_LIT(""), id->number, &owner, "",
	                     &set);
	world_trace("assignment %s %s", id->name, buf_cstr(&text));
	buf_fini(&text);
}

static void read_topic(struct store_txn *txn, int t, struct metadata *now)
{
	struct fsm_topic topic;
	struct topic_extra extra;
	now->first_partition[t] = -1;
	if (fsm_get_topic(txn, str_of(topic_names[t]), &topic) != 0)
		return;
	require(fsm_get_topic_extra(txn, topic.name, &scratch, &extra));
	for (uint32_t number = 0; number < topic.partition_count; number++) {
		const int p = find_partition(t, fsm_topic_id(topic.record), number);
		now->partitions[p] = (struct assignment_state){
			.exists = true,
			.min_in_sync = (int)topic_min_in_sync(&extra),
			.min_in_sync_wanted = (int)extra.min_in_sync_wanted,
			.unclean = extra.unclean,
			.write_without_lease = extra.write_without_lease,
			.has_loss = fsm_get_loss(txn, topic.name, number, &(struct str){ 0 }),
		};
		read_assignment(txn, &topic, p, now);
		if (number == 0)
			now->first_partition[t] = p;
	}
}

static void read_state(struct fsm *f, struct metadata *now)
{
	struct fsm_recovery hold;
	struct store_txn *txn;
	require(store_begin_read(fsm_store(f), &txn, NULL));
	require(fsm_get_recovery(txn, &hold));
	now->recovery = hold.index != 0;
	now->restored = hold.restored;
	now->rolled_back = hold.rolled_back;
	now->has_unproven_report = fsm_has_unproven_reports(txn);
	read_members(txn, now);
	for (int i = 0; i < fleet.count; i++)
		now->stepping |= fsm_member_has_steps(txn, str_of(fleet.brokers[i].name)) ? set_of(i) : 0;
	read_policies(txn, fsm_steady_ms(f), now);
	for (int p = 0; p < PARTITIONS_MAX; p++)
		now->partitions[p] = (struct assignment_state){ .leader = NOBODY, .target = NOBODY };
	for (int t = 0; t < TOPICS; t++)
		read_topic(txn, t, now);
	store_abort(txn);
}

static void read_command(const struct entry_command *c, struct entry_effects *out)
{
	struct cmd_leader_elect election;
	struct cmd_member_step step;
	struct cmd_member_remove_dead removal;
	w.applied_types[c->type] = true;
	out->sets_aside |= c->type == CMD_REPLICAS_SET_ASIDE;
	out->evicts |= c->type != CMD_REPLICAS_SET_ASIDE && c->type != CMD_LEADER_ELECT;
	if (c->type == CMD_MEMBER_REMOVE_DEAD) {
		require(entry_command_read(c, &scratch, &removal, NULL));
		out->removed_dead |= set_of(broker_find(removal.id));
	}
	if (c->type == CMD_MEMBER_STEP) {
		require(entry_command_read(c, &scratch, &step, NULL));
		out->accepts_loss |= broker_find(step.id) != NOBODY && unfinished[broker_find(step.id)].accepts_loss;
	}
	if (c->type != CMD_LEADER_ELECT && c->type != CMD_EARLY_HANDOVER)
		return;
	require(entry_command_read(c, &scratch, &election, NULL));
	for (int p = 0; p < fleet.partition_count; p++) {
		if (!str_is(election.at.topic_id, fleet.partitions[p].topic_id) ||
		    election.at.partition != fleet.partitions[p].number)
			continue;
		out->early_handover[p] = c->type == CMD_EARLY_HANDOVER;
		out->handover[p] = election.handover && !out->early_handover[p];
	}
}

static void read_effects(const struct entry *entry, const struct metadata *now, struct entry_effects *out)
{
	struct entry_view view;
	struct entry_command command;
	const uint8_t *at = NULL;
	require(entry_decode(entry->data, entry->len, &view, NULL));
	while (entry_next(&view, &at, &command))
		read_command(&command, out);
	const struct call *c = out->call = call_find(view.header.origin);
	if (c && c->request.op == SVC_MEMBER_REGISTER && c->run == c->from->run && c->from->process.running)
		out->registered = now->registered_now & set_of(c->from->number);
	if (c && c->request.op == SVC_MEMBER_REGISTER && c->store_id == c->from->disk.store_id)
		out->mounted = now->registered_now & set_of(c->from->number);
	if (out->mounted && now->stores[c->from->number] != now->previous->stores[c->from->number])
		out->new_store = out->mounted;
	if (!c || !body_flag(c->request.body, "accept_data_loss"))
		return;
	out->accepts_loss = true;
	if (broker_find(c->request.member_id) != NOBODY)
		unfinished[broker_find(c->request.member_id)].accepts_loss = true;
}

/* The consent of `members admit` takes effect in the broker's next registration. */
static void follow_consent(const struct metadata *before, struct metadata *now, struct entry_effects *e)
{
	e->is_admission = e->mounted && ((before->admitted & e->mounted) || body_flag(e->call->request.body, "empty"));
	now->admitted = before->admitted & ~now->registered_now;
	now->admitted_with_loss = before->admitted_with_loss & ~now->registered_now;
	for (int i = 0; i < fleet.count; i++)
		if (set_has(before->admitted_with_loss & now->registered_now, i))
			e->accepts_loss = unfinished[i].accepts_loss = true;
	if (!e->call || e->call->request.op != SVC_MEMBER_ADMIT)
		return;
	const broker_set self = set_of(broker_find(e->call->request.member_id));
	now->admitted |= self;
	now->admitted_with_loss |= e->accepts_loss ? self : 0;
	e->accepts_loss = false;
}

static void follow_steps(const struct metadata *now, struct entry_effects *e)
{
	for (int i = 0; i < fleet.count; i++) {
		const struct broker *b = &fleet.brokers[i];
		if (set_has(e->registered, i))
			unfinished[i].run = b->run;
		if (set_has(now->stepping, i))
			continue;
		if (unfinished[i].run == b->run && b->process.running)
			e->restarted |= set_of(i);
		unfinished[i] = (struct unfinished){ 0 };
	}
}

static void record_entry(struct fsm *f, const struct entry *entry, bool refused)
{
	static uint64_t last_step;
	struct metadata *now = arena_alloc(&fleet.arena, sizeof(*now));
	const struct metadata *before = fleet.metadata;
	struct entry_effects effects = { 0 };
	arena_reset(&scratch);
	*now = (struct metadata){
		.previous = before,
		.index = entry->index,
		.step = ++last_step,
		.timeline = fleet.timeline,
	};
	read_state(f, now);
	if (entry->kind == ENTRY_COMMAND && !refused)
		read_effects(entry, now, &effects);
	follow_consent(before, now, &effects);
	follow_steps(now, &effects);
	fleet.metadata = now;
	ledger_on_entry(before, now, &effects);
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
