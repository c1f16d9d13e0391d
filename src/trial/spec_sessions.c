/* The sessions of a test cluster's brokers: registration, a clean stop, a crash, and the reports that follow a change
 * of leader. Each is the command that a real broker's request becomes. */
#include <lauxlib.h>

#include "control/calls/liveness.h"
#include "control/view/view_replicas.h"
#include "control/view/view_show.h"
#include "fsm/partitions/facts.h"
#include "fsm/serving/serving.h"
#include "model/commands.h"
#include "model/records.h"
#include "trial/spec_internal.h"

#define FIRST_SESSION STR_LIT("0000000000000001")
/* A member that is described without features stands for a broker with these. */
#define PLAIN_FEATURES                                                                                                 \
	(BROKER_LEASE | BROKER_MIN_IN_SYNC | BROKER_FENCING | BROKER_LOG_ENDS | BROKER_PROTOCOL_6 | BROKER_COPY_RATE)

struct spec_registration {
	struct str id;
	struct spec_session session;
};

enum start { SAME_PROCESS, AFTER_STOP, AFTER_CRASH };

/* What a registration overwrites, and a new process would declare again. The strings are in the step's arena. */
struct declaration {
	struct member record;
	struct member_extra extra;
	struct fsm_broker broker;
	struct str session;
	bool lacks_lease;
};

uint64_t spec_lease_ms(const struct cluster_view *v, uint32_t features)
{
	const struct member_timing timing = view_timing(v);
	if (v->scope)
		return worker_timing_of(timing).lease_ms;
	return features & BROKER_LEASE ? timing.lease_ms : timing.legacy_lease_ms;
}

bool spec_has_session(const struct cluster_view *v, struct str id)
{
	struct fsm_broker broker;
	return fsm_get_broker(v->txn, id, &broker) == 0 && fsm_broker_is_known(&broker);
}

static LUA_JUMPS struct declaration read_declaration(lua_State *L, struct spec_cluster *c, struct str id)
{
	struct declaration d = { 0 };
	struct topic_extra tags = { 0 }; /* Its labels are a map of the same form. */
	struct fsm_member_extra x;
	struct str record;
	if (fsm_get_member_record(c->view.txn, id, &record) != 0 || fsm_get_member_extra(c->view.txn, id, &x) != 0 ||
	    record_read_json(&member_type, arena_str(&c->step, record), &c->step, &d.record, NULL, NULL) != 0 ||
	    record_read_json(&topic_extra_type,
	                     str_of(arena_printf(&c->step, "{\"labels\":" STR_FMT "}", STR_ARG(x.tags))), &c->step,
	                     &tags, NULL, NULL) != 0) {
		luaL_error(L, "cannot decode member '%s'", id.p);
		return d;
	}
	d.extra = (struct member_extra){
		.id = d.record.id, .kind = STR_LIT(MEMBER_KIND_BROKER), .placeable = x.offers, .tags = tags.labels
	};
	d.broker = x.broker;
	d.session = arena_str(&c->step, x.session);
	return d;
}

struct member_extra spec_read_extra(lua_State *L, struct spec_cluster *c, struct str id)
{
	return read_declaration(L, c, id).extra;
}

static LUA_JUMPS void add_registration(lua_State *L, struct spec_cluster *c, const struct declaration *d,
                                       enum start start)
{
	const struct str next = str_of(arena_printf(&c->step, "%016zx", (size_t)fsm_applied_index(c->fsm)));
	const struct cmd_member_register member = { .id = d->record.id,
		                                    .addr = d->record.addr,
		                                    .tags = d->extra.tags,
		                                    .session = start == SAME_PROCESS ? d->session : next,
		                                    .at = (int64_t)c->view.now_s };
	const struct cmd_broker_register command = {
		.member = &member,
		.features = d->broker.features,
		.lease_ms = d->lacks_lease ? 0 : spec_lease_ms(&c->view, d->broker.features),
		.beside = d->broker.beside,
		.running_session = start == SAME_PROCESS ? d->session : STR_LIT(""),
		.stopped_session = start == AFTER_STOP ? d->session : STR_LIT(""),
	};
	entry_builder_add(&c->builder, CMD_BROKER_REGISTER_3, &command);
	if (start == SAME_PROCESS) /* It keeps the status and the last heartbeat that were described. */
		entry_builder_add(&c->builder, CMD_MEMBER_JOIN, &d->record);
	if (!d->broker.beside)
		entry_builder_add(&c->builder, CMD_MEMBER_EXTRA, &d->extra);
	spec_end_entry(L, c);
}

/* ---- Described brokers ---- */

uint32_t spec_plain_features(void)
{
	return PLAIN_FEATURES;
}

/* A broker of protocol 3 must confirm each leadership that it gets, but the described ones are established. So it
 * declares that feature only after the assignments. One that has stopped does so before it has any, so that they stay
 * as described. */
void spec_register_described(lua_State *L, struct spec_cluster *c, const struct member *m, struct spec_session session)
{
	const struct cmd_member_register member = { .id = m->id, .addr = m->addr, .session = FIRST_SESSION };
	const bool is_completed_later = !session.is_stopped && (session.features & BROKER_PROTOCOL_3);
	const struct cmd_broker_register command = {
		.member = &member,
		.features = is_completed_later ? session.features & ~(uint32_t)BROKER_PROTOCOL_3 : session.features,
		.lease_ms = session.has_lease ? spec_lease_ms(&c->view, session.features) : 0,
		.beside = session.is_beside,
		.running_session = member.session,
	};
	if (session.is_beside)
		spec_add_command(L, c, CMD_MEMBER_JOIN, m);
	spec_add_command(L, c, CMD_BROKER_REGISTER_3, &command);
	if (session.is_stopped)
		spec_add_command(L, c, CMD_BROKER_STOP, &(struct cmd_name){ m->id });
	if (is_completed_later || session.is_silent)
		buf_put(&c->registrations, &(struct spec_registration){ m->id, session },
		        sizeof(struct spec_registration));
}

#define STATED_SILENCE "silent_beside"

static LUA_JUMPS void add_silence(lua_State *L, struct spec_cluster *c, struct str id)
{
	const struct cmd_broker_timeout timeout = { .id = id,
		                                    .silent_from = read_declaration(L, c, id).broker.lease.from };
	spec_add_command(L, c, CMD_BROKER_TIMEOUT, &timeout);
	spec_state_integer(L, c, fsm_member_key(FSM_REPORT_STATED, id), STATED_SILENCE, 1);
}

bool spec_stays_silent(lua_State *L, struct spec_cluster *c, struct str id, bool recovers)
{
	const struct fsm_report_key key = fsm_member_key(FSM_REPORT_STATED, id);
	if (recovers)
		spec_state_value(L, c, key, STATED_SILENCE, NULL);
	return view_get_stated_integer(&c->view, key, STATED_SILENCE, 0) != 0;
}

void spec_complete_registrations(lua_State *L, struct spec_cluster *c)
{
	const struct spec_registration *all = (const void *)c->registrations.data;
	const size_t count = c->registrations.len / sizeof(*all);
	for (size_t i = 0; i < count; i++) {
		struct declaration d = read_declaration(L, c, all[i].id);
		d.broker.features = all[i].session.features;
		d.lacks_lease = !all[i].session.has_lease;
		if (fsm_broker_is_known(&d.broker)) /* A member that is described as a server has lost its session. */
			add_registration(L, c, &d, SAME_PROCESS);
	}
	spec_apply_added(L, c);
	for (size_t i = 0; i < count; i++) {
		if (all[i].session.is_silent)
			add_silence(L, c, all[i].id);
	}
	buf_fini(&c->registrations);
	spec_apply_added(L, c);
}

/* ---- Plain members ---- */

static bool is_plain(const struct cluster_view *v, const struct fsm_member *m)
{
	return !v->scope && !spec_has_session(v, m->id) && !verdict_find_server(v, m->id);
}

/* Policies still see the kind that was described. */
static void keep_described_kind(struct spec_cluster *c, const struct fsm_member *m)
{
	const struct fsm_report_key key = fsm_member_key(FSM_REPORT_MEMBER_HISTORY, m->id);
	struct view_member_history given;
	if (m->kind != FSM_KIND_SERVER || fsm_reports_get(c->view.reports, key, &given, c->view.reports_ms) < 0)
		return;
	given.shows_as_server = true;
	(void)fsm_reports_put(c->view.reports, key, &given, sizeof(given), c->view.reports_ms);
}

/* The session comes first. Without one, the registration would be that of a new process, which leaves the in-sync sets.
 */
static LUA_JUMPS void register_plain(lua_State *L, struct spec_cluster *c, const struct fsm_member *m)
{
	struct declaration d = read_declaration(L, c, m->id);
	const struct cmd_member_register session = { .id = d.record.id,
		                                     .addr = d.record.addr,
		                                     .session = FIRST_SESSION };
	keep_described_kind(c, m);
	entry_builder_add(&c->builder, CMD_MEMBER_EXTRA, &d.extra);
	entry_builder_add(&c->builder, CMD_MEMBER_REGISTER, &session);
	d.session = session.session;
	d.broker = (struct fsm_broker){ .features = PLAIN_FEATURES };
	add_registration(L, c, &d, SAME_PROCESS);
}

int spec_register_members(lua_State *L)
{
	struct spec_cluster *c = spec_check_cluster(L, 1);
	const struct fsm_members *members = c->view.members;
	if (c->is_borrowed)
		return luaL_error(L, "cannot modify a node's live state");
	for (const struct fsm_member *m = members->rows; m < members->rows + members->count; m++)
		if (is_plain(&c->view, m))
			register_plain(L, c, m);
	spec_apply_added(L, c);
	return 0;
}

void spec_set_features(lua_State *L, struct spec_cluster *c, struct str id, uint32_t features)
{
	if (!spec_has_session(&c->view, id) || !fsm_member_is_serving(fsm_members_find(c->view.members, id)))
		return;
	struct declaration d = read_declaration(L, c, id);
	if (d.broker.features == features)
		return;
	d.broker.features = features;
	add_registration(L, c, &d, SAME_PROCESS);
	spec_apply_added(L, c);
}

/* ---- Stops and starts ---- */

/* A server without a broker has nothing to hand over, and only falls silent. */
void spec_stop_member(lua_State *L, struct spec_cluster *c, struct str id)
{
	const struct fsm_member *m = fsm_members_find(c->view.members, id);
	if (is_plain(&c->view, m))
		register_plain(L, c, m);
	spec_apply_added(L, c);
	if (spec_has_session(&c->view, id))
		spec_add_command(L, c, CMD_BROKER_STOP, &(struct cmd_name){ id });
	spec_apply_added(L, c);
	spec_update_load(L, c);
}

void spec_add_dead(struct spec_cluster *c, const struct cluster_view *from, struct str id)
{
	const struct fsm_member *m = fsm_members_find(from->members, id);
	liveness_add_dead(&c->builder, id, INT64_MAX, false); /* No heartbeat can have overtaken it. */
	if (m && m->awaits_verdict) {
		struct fsm_observed next = m->observed;
		next.liveness.is_given_up = true;
		fsm_add_withhold(&c->builder, id, &next);
	}
}

static LUA_JUMPS void restart(lua_State *L, struct spec_cluster *c, struct str id, enum start start)
{
	const struct declaration d = read_declaration(L, c, id);
	add_registration(L, c, &d, start);
	spec_apply_added(L, c);
	spec_update_load(L, c);
}

void spec_start_member(lua_State *L, struct spec_cluster *c, struct str id)
{
	if (fsm_members_find(c->view.members, id)->broker_status == FSM_BROKER_STOPPED)
		restart(L, c, id, AFTER_STOP);
}

void spec_crash_member(lua_State *L, struct spec_cluster *c, struct str id)
{
	if (spec_has_session(&c->view, id)) {
		restart(L, c, id, AFTER_CRASH);
		return;
	}
	spec_step_crash(L, c, fsm_members_find(c->view.members, id));
	spec_apply_added(L, c);
}

/* ---- Reports ---- */

static void add_confirmations(struct spec_cluster *c, const struct fsm_member *m)
{
	struct fsm_place_iter it = { 0 };
	struct fsm_condition since;
	struct fsm_place at;
	const int rc = fsm_conditions_open(&it, c->view.txn, REPLICA_UNCONFIRMED, m->id);
	while (rc == 0 && fsm_conditions_next(&it, &at, &since))
		entry_builder_add(&c->builder, CMD_LEADER_CONFIRM,
		                  &(struct cmd_leader_confirm){ at.topic, at.partition, m->id, since.index, 0 });
	fsm_place_close(&it);
}

/* No log loses records here, so the replica that crashed last has the longest. */
static void add_log_end(struct spec_cluster *c, const struct fsm_partition *p, const struct fsm_replica *r,
                        const struct fsm_member *m)
{
	struct inventory_item item = { .topic = p->at.topic,
		                       .topic_id = p->at.topic_id,
		                       .partition = (uint32_t)p->at.partition,
		                       .leader_epoch = p->set.epoch };
	if (!r->coming) {
		item.epoch = 1;
		item.leo = 1 + m->observed.liveness.crashed_ms / 1000;
	}
	entry_builder_add(&c->builder, CMD_INVENTORY_3,
	                  &(struct cmd_inventory){ .member = m->id, .partitions = { &item, 1 } });
}

/* Only a partition without a complete replica needs its logs compared. */
static void add_log_ends(struct spec_cluster *c, const struct fsm_place *at, const bool *is_running)
{
	const struct fsm_members *members = c->view.members;
	struct fsm_partition p;
	arena_reset(&c->scratch);
	if (fsm_get_replicas(c->view.txn, at->topic, at->partition, &p.set) != 0 ||
	    fsm_replicas_complete_without(&p.set, STR_LIT("")) ||
	    view_get_partition(&c->view, arena_str(&c->scratch, at->topic), at->partition, &p) != 0)
		return;
	for (const struct fsm_replica *r = p.set.items; r < p.set.items + p.set.count; r++) {
		const struct fsm_member *m = fsm_members_find(members, r->id);
		if (m && is_running[m - members->rows] && (m->features & BROKER_LOG_ENDS) && !r->last_epoch.set)
			add_log_end(c, &p, r, m);
	}
}

void spec_send_reports(lua_State *L, struct spec_cluster *c, const bool *is_running)
{
	const struct fsm_members *members = c->view.members;
	struct fsm_place_iter it = { 0 };
	struct fsm_place at;
	for (size_t i = 0; i < members->count; i++) {
		if (is_running[i] && (members->rows[i].features & BROKER_PROTOCOL_3))
			add_confirmations(c, &members->rows[i]);
		spec_end_entry(L, c);
	}
	const int rc = fsm_leaderless_open(&it, c->view.txn);
	while (rc == 0 && fsm_place_next(&it, &at) == 0)
		add_log_ends(c, &at, is_running);
	fsm_place_close(&it);
	spec_apply_added(L, c);
}
