/* Changes of leader, in-sync set and eligible replicas.
 *
 * Invariant: every in-sync or eligible replica holds all acknowledged records. The leader waits for in-sync replicas.
 * It does not wait for eligible ones, so it acknowledges nothing while there is one. Only the leader's own report ends
 * that state, and the response to the report is sent after the entry is applied. */
#include "base/fault.h"
#include "fsm/members/steps.h"
#include "fsm/partitions/elections.h"
#include "fsm/partitions/protocol_internal.h"
#include "fsm/recovery/recovery_internal.h"
#include "fsm/serving/serving.h"
#include "fsm/serving/serving_internal.h"

static struct fsm_replica *find_replica(struct place *p, struct str id)
{
	return (struct fsm_replica *)fsm_replicas_find(&p->set, id);
}

/* Is the partition unable to acknowledge writes because too few replicas are in sync? */
static int is_below_minimum(struct apply *a, const struct place *p, const struct fsm_broker *leader, bool *out)
{
	struct topic_extra extra;
	int rc = topic_extra_load(a, p->topic, &extra);
	*out = rc == 0 && fsm_replicas_below_minimum(&p->set, &extra, leader->features);
	return rc;
}

/* Take a replica that keeps its data out of the in-sync set. It stays eligible if nothing more can be acknowledged. */
static int leave_in_sync(struct apply *a, struct place *p, struct fsm_replica *r)
{
	struct fsm_broker leader;
	bool blocked = false;
	if (!r->in_sync)
		return 0;
	r->in_sync = false;
	int rc = fsm_get_broker(a->txn, p->owner, &leader);
	if (rc == 0)
		rc = is_below_minimum(a, p, &leader, &blocked);
	blocked = blocked || !p->owner.len || leader.status != FSM_BROKER_ACTIVE || fsm_replicas_any_eligible(&p->set);
	r->eligible = blocked && !SIM_FAULT("eligible-never");
	return rc;
}

/* When the last in-sync replica leaves, the eligible ones take its place. Without a leader the two states mean the
 * same, and a failover policy that knows only `in_sync` can then elect them. */
static int store_set(struct apply *a, const struct place *before, struct place *now)
{
	if (replicas_count_in_sync(&now->set) == 0)
		for (size_t i = 0; i < now->set.count; i++)
			replicas_set_in_sync(&now->set.items[i], now->set.items[i].eligible);
	return place_store(a, before, now);
}

/* ---- Events that concern all partitions of a broker ---- */

/* Can the partition get a safer leader than `r`: another complete replica, or the best log by comparison? */
static int has_alternative(struct apply *a, const struct place *p, const struct fsm_replica *r, bool *out)
{
	bool other_complete = false, all_report = p->set.count > 1;
	for (size_t i = 0; i < p->set.count; i++) {
		const struct fsm_replica *other = &p->set.items[i];
		struct fsm_broker b;
		int rc = fsm_get_broker(a->txn, other->id, &b);
		if (rc)
			return rc;
		other_complete |= other != r && fsm_replica_is_complete(other);
		all_report &= (b.features & BROKER_LOG_ENDS) != 0;
	}
	*out = other_complete || all_report;
	return 0;
}

/* Handle a replica that may have lost records. */
static int distrust(struct apply *a, struct place *p, struct fsm_replica *r)
{
	const bool leads = str_eq(p->owner, r->id);
	struct fsm_broker leader, follower;
	bool demote;
	int rc = has_alternative(a, p, r, &demote);
	if (rc == 0)
		rc = fsm_get_broker(a->txn, r->id, &follower);
	if (rc == 0)
		rc = fsm_get_broker(a->txn, p->owner, &leader);
	if (rc)
		return rc;
	if (demote)
		replicas_set_in_sync(r, false);
	if (leads && demote)
		p->owner = STR_LIT("");
	/* It will reuse the offsets that it lost. Followers detect that only by a new epoch. */
	if (leads && !demote)
		p->set.epoch += !SIM_FAULT("restart-keeps-epoch");
	/* The leader would report the follower's old position without a registration. A new epoch makes it forget that
	 * position. */
	if (!leads && p->owner.len && !(leader.features & follower.features & BROKER_FENCING))
		p->set.epoch += !SIM_FAULT("restart-unfenced");
	return 0;
}

/* The owner may have lost records, and will reuse their offsets. A move gets a new id too, so the target copies again
 * and the owner freezes again. An older broker stamps nothing, so only a new disk ends its epoch. */
static int restart_single_owner(struct apply *a, const struct place *before, enum broker_event event)
{
	struct place now = *before;
	struct fsm_broker b;
	const int rc = fsm_get_broker(a->txn, before->owner, &b);
	if (rc == 0 && (event == BROKER_EMPTIED || (event == BROKER_RESTARTED && (b.features & BROKER_PROTOCOL_3))))
		place_end_epoch(a, &now);
	return rc || now.set.epoch == before->set.epoch ? rc : place_store(a, before, &now);
}

static int apply_event(struct apply *a, const struct place *before, struct str id, enum broker_event event)
{
	struct place now = *before;
	struct fsm_replica *r = find_replica(&now, id);
	if (now.set.count == 0)
		return str_eq(now.owner, id) ? restart_single_owner(a, before, event) : 0;
	if (event == BROKER_RETURNED) {
		/* It has forgotten its high watermark. A new epoch gives its followers time to reach the new one. */
		now.set.epoch++;
		return str_eq(now.owner, id) ? place_store(a, before, &now) : 0;
	}
	if (!r || (event == BROKER_STOPPED && (!r->in_sync || !now.owner.len || str_eq(now.owner, id))))
		return 0;
	int rc = event == BROKER_STOPPED ? leave_in_sync(a, &now, r) : distrust(a, &now, r);
	r->coming |= event == BROKER_EMPTIED && !fsm_replica_is_complete(r);
	/* Store even an unchanged set: the new version voids reports and elections planned before the restart. */
	return rc ? rc : store_set(a, before, &now);
}

int replicas_on_broker_event(struct apply *a, struct str id, const struct fsm_place *at, enum broker_event event)
{
	struct place p;
	const bool may_have_lost = event == BROKER_RESTARTED || event == BROKER_EMPTIED;
	if (!(at->roles & (FSM_ROLE_REPLICA | (may_have_lost ? FSM_ROLE_OWNER : 0))) ||
	    (event == BROKER_STOPPED && (at->roles & FSM_ROLE_OWNER)) ||
	    fsm_partition_is_held(a->txn, at->topic, at->partition))
		return 0;
	const int rc = place_load(a, at->topic, at->partition, &p);
	return rc ? rc : apply_event(a, &p, id, event);
}

static int cannot_follow(struct apply *a, const struct place *p, struct str id, bool *out)
{
	struct fsm_observed o;
	const int rc = fsm_get_observed(a->txn, id, &o);
	*out = rc == 0 && fsm_cannot_follow(a->txn, id, &o, p->topic, p->partition);
	return rc;
}

/* A fault does not take away a replica's complete status: the leader may be dead, and this the last one. Only the
 * leader's next report ends its eligibility. */
static int evict_faulty_follower(struct apply *a, struct place *p, struct fsm_replica *r)
{
	bool faulty = false;
	const int rc = r->in_sync ? cannot_follow(a, p, r->id, &faulty) : 0;
	if (faulty) {
		r->in_sync = false;
		r->eligible = true;
	}
	return rc;
}

static int evict_silent_followers(struct apply *a, const struct place *before)
{
	struct place now = *before;
	int rc = 0;
	for (size_t i = 1; rc == 0 && i < now.set.count; i++) {
		struct fsm_broker b;
		rc = fsm_get_broker(a->txn, now.set.items[i].id, &b);
		if (rc == 0 && b.status == FSM_BROKER_SILENT)
			rc = leave_in_sync(a, &now, &now.set.items[i]);
		else if (rc == 0)
			rc = evict_faulty_follower(a, &now, &now.set.items[i]);
	}
	return rc || replicas_equal(&before->set, &now.set) ? rc : store_set(a, before, &now);
}

/* This is right in any state, so it names no versions, and a concurrent report cannot get the entry refused. */
int fsm_replicas_evict(struct apply *a, const void *command)
{
	const struct cmd_replicas_evict *c = command;
	int rc = rule_stored_topic_name(c->topic) ? 0 : FSM_INVALID;
	if (rc == 0)
		rc = rollback_check(a);
	if (rc || is_judging(a))
		return rc;
	a->places_follow = true;
	for (size_t i = 0; rc == 0 && i < c->partitions.count; i++) {
		struct place p;
		rc = place_load(a, c->topic, c->partitions.items[i], &p);
		if (rc == 0 && p.owner.len)
			rc = evict_silent_followers(a, &p);
		else if (rc == ERR_NOTFOUND)
			rc = 0;
	}
	a->places_follow = false;
	return rc ? rc : places_flush(a);
}

/* ---- Commands on one partition ---- */

static int load_partition(struct apply *a, const struct partition_version *at, struct place *out)
{
	raft_index version;
	int rc = replicas_load_partition(a, at->topic, at->topic_id, at->partition, out);
	if (rc == 0)
		rc = place_version(a, at->topic, out->partition, &version);
	if (rc)
		return rc;
	/* An earlier command of the same entry has already compared the version, and then raised it. */
	return version == at->version || version == version_of(a) ? 0 : FSM_STALE_VERSION;
}

/* Check the leases again: a heartbeat may have been applied since the election was planned. */
static int check_leases(struct apply *a, const struct place *p, const struct cmd_leader_elect *c, bool clean)
{
	for (size_t i = 0; i < p->set.count; i++) {
		const struct fsm_replica *r = &p->set.items[i];
		struct fsm_broker b;
		int rc = fsm_get_broker(a->txn, r->id, &b);
		if (rc)
			return rc;
		const struct fsm_member m = { .broker_status = b.status,
			                      .features = b.features,
			                      .leased = fsm_broker_is_leased(&b, false) };
		const bool leads = str_eq(r->id, p->owner);
		const bool is_waived = c->handover && (leads || format_of(a) < FSM_FORMAT_3);
		if (str_eq(r->id, c->leader) && b.status != FSM_BROKER_ACTIVE)
			rc = FSM_TARGET_NOT_ALIVE;
		else if (!is_waived && (leads || c->leader.len) && fsm_lease_blocks_election(&m, r, leads, clean))
			rc = FSM_LEASE_ACTIVE;
		if (rc) {
			fsm_set_hint(a, r->id);
			return rc;
		}
	}
	return c->leader.len && !clean ? observed_check_deposed(a) : 0;
}

/* A new leader must not wait for brokers that are down. It has acknowledged nothing yet, so they stay eligible. */
static int evict_down_brokers(struct apply *a, struct place *p)
{
	for (size_t i = 0; i < p->set.count; i++) {
		struct fsm_replica *r = &p->set.items[i];
		struct fsm_broker b;
		int rc = fsm_get_broker(a->txn, r->id, &b);
		if (rc)
			return rc;
		if (r->in_sync && (b.status == FSM_BROKER_STOPPED || (b.status == FSM_BROKER_SILENT && p->owner.len))) {
			r->in_sync = false;
			r->eligible = true;
		}
	}
	return 0;
}

/* An election drops a leader that was being replaced. A successor with steps left may have come back without its
 * records, and the step that demotes it could not bring that replica back. */
static int check_replacements(struct apply *a, const struct place *p, struct str leader)
{
	for (size_t i = 0; i < p->set.count && leader.len; i++) {
		if (p->set.items[i].replaces.len && fsm_member_has_steps(a->txn, leader)) {
			fsm_set_hint(a, leader);
			return FSM_TARGET_NOT_ALIVE;
		}
	}
	return 0;
}

int fsm_leader_elect(struct apply *a, const void *command)
{
	const struct cmd_leader_elect *c = command;
	struct place before;
	int rc = load_partition(a, &c->at, &before);
	if (rc)
		return rc;
	const struct fsm_replica *r = find_replica(&before, c->leader);
	const bool clean = r && fsm_replica_is_complete(r);
	if (str_eq(c->leader, before.owner))
		return FSM_PARTITION_ASSIGNED;
	if (c->leader.len && !clean && !(r && c->unclean))
		return FSM_NOT_IN_SYNC;
	rc = check_leases(a, &before, c, clean);
	if (rc == 0)
		rc = check_replacements(a, &before, c->leader);
	if (rc || is_judging(a))
		return rc;

	struct place now = before;
	if (r)
		fsm_replicas_promote(&now.set, &now.owner, c->leader);
	else
		now.owner = STR_LIT("");
	rc = evict_down_brokers(a, &now);
	return rc ? rc : store_set(a, &before, &now);
}

/* The response to a report lets the leader acknowledge again, unless the set is still too small. */
static int end_eligibility(struct apply *a, struct place *p)
{
	struct fsm_broker leader;
	bool blocked = true;
	int rc = fsm_get_broker(a->txn, p->owner, &leader);
	if (rc == 0)
		rc = is_below_minimum(a, p, &leader, &blocked);
	for (size_t i = 0; i < p->set.count && !blocked && !SIM_FAULT("eligible-not-cleared"); i++)
		p->set.items[i].eligible = false;
	return rc;
}

static int add_replica(struct apply *a, struct place *p, struct str id)
{
	int rc = judge_placeable_owner(a, id);
	if (rc || p->set.count == FSM_REPLICAS_MAX)
		return rc ? rc : FSM_REPLICA_LIMIT;
	fsm_replicas_put(&p->set, id, STR_LIT(""));
	return 0;
}

static int update_follower(struct apply *a, struct place *p, struct fsm_replica *r, const struct cmd_replica_report *c)
{
	struct fsm_broker b;
	if (!c->in_sync && !c->incomplete)
		return leave_in_sync(a, p, r);
	int rc = fsm_get_broker(a->txn, r->id, &b);
	/* A follower that went down after the report was evaluated stays out. */
	if (!c->in_sync || b.status == FSM_BROKER_ACTIVE)
		replicas_set_in_sync(r, c->in_sync);
	return rc;
}

int fsm_replica_report(struct apply *a, const void *command)
{
	const struct cmd_replica_report *c = command;
	struct place before;
	int rc = load_partition(a, &c->at, &before);
	if (rc || before.owner.len == 0)
		return rc ? rc : FSM_STALE_EPOCH;
	struct place now = before;
	if (c->add && !find_replica(&now, c->replica))
		rc = add_replica(a, &now, c->replica);
	if (rc || is_judging(a))
		return rc;

	struct fsm_replica *r = find_replica(&now, c->replica);
	if (r && !str_eq(r->id, now.owner))
		rc = update_follower(a, &now, r, c);
	replicas_drop_replaced(&now);
	if (rc == 0)
		rc = end_eligibility(a, &now);
	if (rc == 0)
		rc = conditions_on_report(a, &now);
	return rc ? rc : place_store(a, &before, &now);
}

int fsm_replica_resign(struct apply *a, const void *command)
{
	const struct cmd_replica_resign *c = command;
	struct place before;
	int rc = load_partition(a, &c->at, &before);
	if (rc)
		return rc;
	struct place now = before;
	struct fsm_replica *r = find_replica(&now, c->replica);
	if (!r || is_judging(a))
		return r ? 0 : FSM_NOT_IN_SYNC;

	if (str_eq(now.owner, r->id)) {
		now.owner = STR_LIT("");
		fsm_touch(a, FSM_DOMAIN_MEMBERS); /* Triggers a failover pass. */
		rc = observed_on_leadership_lost(a, r->id, false);
	}
	if (rc == 0)
		rc = c->data_lost ? distrust(a, &now, r) : leave_in_sync(a, &now, r);
	/* Its registration is unchanged, so only a new epoch voids the positions reported for it so far. */
	if (c->data_lost)
		now.set.epoch = before.set.epoch + 1;
	return rc ? rc : store_set(a, &before, &now);
}

int fsm_topic_durability(struct apply *a, const void *command)
{
	const struct cmd_topic_durability *c = command;
	struct topic_extra extra;
	struct topic_state t;
	int rc = topic_extra_begin(a, c->topic, c->expect_id, &t, &extra);
	if (rc)
		return rc;
	if (topic_is_stub(&t.rec))
		return FSM_STUB_IMMUTABLE;
	if (c->min_in_sync < 1 || c->min_in_sync > FSM_REPLICAS_MAX)
		return FSM_INVALID;
	extra.min_in_sync = c->min_in_sync > 1 ? c->min_in_sync : 0;
	extra.write_without_lease = c->write_without_lease;
	return is_judging(a) ? 0 : topic_extra_end(a, &t, &extra);
}
