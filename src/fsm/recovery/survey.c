/* Load one partition and its reports for the pure rules, and turn their result into commands. */
#include "fsm/recovery/survey.h"

#include "fsm/members/members_internal.h"

/* ---- Loading ---- */

static bool is_registered(struct store_txn *txn, struct str member)
{
	struct fsm_member_extra x;
	return fsm_get_member_extra(txn, member, &x) == 0 && x.session.len > 0;
}

static bool has_quorum_acks(struct store_txn *txn, struct str member)
{
	struct fsm_broker b;
	return fsm_get_broker(txn, member, &b) == 0 && (b.features & BROKER_QUORUM_ACKS) &&
	       fsm_get_format(txn) >= FSM_FORMAT_4;
}

static void add_member(struct partition_survey *s, struct str id)
{
	struct resume_member *m = &s->facts.members[s->facts.member_count++];
	*m = (struct resume_member){ .id = id };
	if (!s->is_held)
		return;
	m->is_outdated = risk_is_outdated(s->txn, &s->basis, id);
	m->has_reported = !m->is_outdated && fsm_member_has_reported(s->txn, id);
	m->is_up = m->is_outdated ? rehold_may_be_writing(s->txn, &s->basis, id) : is_registered(s->txn, id);
}

static int load_assignment(struct partition_survey *s, const struct fsm_topic *topic)
{
	struct place p = { .topic = topic->name, .partition = s->difference.partition };
	int rc = fsm_get_replicas(s->txn, p.topic, p.partition, &p.set);
	if (rc == 0)
		rc = risk_load_place(s->txn, s->hold, &p, &s->basis);
	if (rc)
		return rc;
	s->is_held = !s->basis.in_service;
	fsm_topic_owner(topic, p.partition, &s->owner);
	for (size_t i = 0; i < p.set.count; i++)
		add_member(s, p.set.items[i].id);
	if (p.set.count == 0 && s->owner.owner.len)
		add_member(s, s->owner.owner);
	if (p.set.count == 0 && s->owner.target.len)
		add_member(s, s->owner.target);
	rc = s->is_held ? recovery_get_held(s->txn, p.topic, p.partition, s->arena, &s->facts.held) : 0;
	/* If the backup was taken during a rehold, the partition may have resumed and changed since. */
	if (!s->basis.reheld) {
		s->facts.held.late_member = STR_LIT("");
		s->facts.held.is_chosen = false;
	}
	return rc;
}

/* A deleted topic has no assignment, and no member serves it. Its former replicas stand in for the assignment, except
 * those that have not reported: they may be gone. */
static void add_retained_members(struct partition_survey *s)
{
	const struct str_list *replicas = &s->facts.held.replicas;
	for (size_t i = 0; i < replicas->count && s->facts.member_count < FSM_REPLICAS_MAX; i++) {
		const struct str id = replicas->items[i];
		if (fsm_member_has_reported(s->txn, id) && !resume_find_member(&s->facts, id))
			s->facts.members[s->facts.member_count++] = (struct resume_member){ id, .has_reported = true };
	}
}

int survey_load(struct partition_survey *s, const struct fsm_topic *topic, const struct inventory_row *rows,
                size_t count)
{
	struct difference *d = &s->difference;
	size_t outdated_from = count;
	const int rc = topic ? load_assignment(s, topic) : 0;
	if (rc)
		return rc;
	add_retained_members(s);
	s->facts.forked = s->hold->forked;
	s->facts.leader = s->options->leader;
	s->facts.leader_has_reported = s->facts.leader.len && fsm_member_has_reported(s->txn, s->facts.leader) &&
	                               !risk_is_outdated(s->txn, &s->basis, s->facts.leader);
	d->logs = arena_alloc(s->arena, (count + 1) * sizeof(*d->logs));
	d->log_count = count;
	for (size_t i = 0; i < count; i++) {
		const struct restore_report report = risk_report_of(s->txn, &s->basis, &rows[i]);
		const bool assigned = resume_find_member(&s->facts, report.member) != NULL;
		d->logs[report.is_outdated ? --outdated_from : s->current_logs++] = (struct reported_log){
			.member = report.member,
			.log = report.log,
			.has_epoch = log_has_epoch(&report.log, s->facts.replicas > 1),
			.quorum_acks = has_quorum_acks(s->txn, report.member),
			.assigned = assigned,
			.kept = assigned,
			.at_risk = d->kind != DIFFERENCE_STALE && risk_applies(s->txn, &s->basis, &rows[i]),
			.shared_end = restore_shared_end(&s->basis.facts, &report),
		};
	}
	resume_sort_logs(d->logs, s->current_logs);
	return 0;
}

/* ---- A held partition ---- */

/* A log of a later epoch shows that the topic has been served since, which the record knows nothing about. */
static bool has_only_outdated_logs(const struct partition_survey *s)
{
	const struct held_partition *held = &s->facts.held;
	const struct reported_log *logs = s->difference.logs;
	for (size_t i = 0; i < s->current_logs; i++)
		if (recovery_list_has(&held->in_sync, logs[i].member) || logs[i].log.end.epoch > held->epoch)
			return false;
	return held->replicas.count > 0 && s->current_logs > 0;
}

/* An adoption does not wait for a replica that was out of sync. But if the others have already deleted the partition,
 * that replica has its only records, and would lose them to a partition that starts empty. */
static struct str find_awaited_replica(const struct partition_survey *s)
{
	const struct str_list *replicas = &s->facts.held.replicas;
	for (size_t i = 0; i < replicas->count && s->current_logs == 0; i++) {
		const struct fsm_member member = { .id = replicas->items[i] };
		struct str record;
		if (fsm_get_member_record(s->txn, member.id, &record) == ERR_NOTFOUND)
			continue;
		if (fsm_recovery_waits_for(s->txn, &member) || fsm_member_must_report_again(s->txn, member.id))
			return member.id;
	}
	return STR_LIT("");
}

void survey_plan_resume(struct partition_survey *s)
{
	struct difference *d = &s->difference;
	const struct resume_plan *plan = &s->plan;
	resume_plan(&s->facts, d->logs, s->current_logs, &s->plan);
	const struct fsm_log_end end = plan->source ? plan->source->log.end : (struct fsm_log_end){ 0 };
	s->resume = (struct cmd_recovery_resume){
		.topic = d->topic,
		.expect_id = d->topic_id,
		.partition = d->partition,
		.replicas = { plan->replicas, plan->replica_count },
		.in_sync = { plan->in_sync, plan->in_sync_count },
		.reported = plan->source != NULL,
		.epoch = end.epoch,
		.leo = end.leo,
	};
	for (size_t i = s->current_logs; i < d->log_count; i++)
		d->logs[i].kept = recovery_list_has(&s->resume.replicas, d->logs[i].member);
	s->raise =
	    (struct cmd_topic_replicas){ d->topic, d->topic_id, .replicas = { plan->gained_replicas, .set = true } };
	d->raise = plan->gained_replicas ? &s->raise : NULL;
	d->resume = &s->resume;
	d->starts_empty = plan->starts_empty;
	d->is_outdated = has_only_outdated_logs(s);
	d->awaited_replica = find_awaited_replica(s);
	d->is_held_again = s->basis.reheld > 0;
	d->restored_leader = s->facts.held.leader;
}

/* A rehold stops the partition until its brokers have reported, so it must not wait for one that is down. */
static bool can_report_again(struct store_txn *txn, struct str member)
{
	struct fsm_broker b;
	return rehold_is_supported(txn, member) && fsm_get_broker(txn, member, &b) == 0 &&
	       b.status == FSM_BROKER_ACTIVE;
}

static bool awaits_reports(const struct partition_survey *s)
{
	const struct difference *d = &s->difference;
	const struct str late = s->facts.held.late_member;
	/* A second late broker may have a complete replica. It gets no place while its report is outdated. */
	for (size_t i = s->current_logs; i < d->log_count; i++)
		if (can_report_again(s->txn, d->logs[i].member))
			return true;
	for (size_t i = 0; i < s->facts.member_count; i++)
		if (!s->facts.members[i].has_reported)
			return true;
	return is_registered(s->txn, late) &&
	       (risk_is_outdated(s->txn, &s->basis, late) || !fsm_member_has_reported(s->txn, late));
}

enum difference_kind survey_classify_held(const struct partition_survey *s)
{
	const struct resume_plan *plan = &s->plan;
	/* An operator has already asked for this partition to resume, so it needs no second command. */
	if (s->basis.reheld && !plan->gained_replicas)
		return awaits_reports(s) ? DIFFERENCE_ADOPTING : DIFFERENCE_AGREES;
	if (s->difference.is_outdated || s->difference.awaited_replica.len)
		return DIFFERENCE_UNREPORTED;
	if (!plan->source)
		return plan->replica_count ? DIFFERENCE_UNREPORTED : DIFFERENCE_AGREES;
	for (size_t i = 0; i < plan->replica_count; i++)
		if (plan->gained_replicas || !resume_find_member(&s->facts, plan->replicas[i]))
			return DIFFERENCE_MOVED;
	return str_eq(plan->replicas[0], s->facts.held.leader) ? DIFFERENCE_AGREES : DIFFERENCE_LEADER_CHANGED;
}

/* ---- A partition in service ---- */

/* Returns a member that a rehold for this log needs and that cannot report, or an empty string. */
static struct str find_blocker(const struct partition_survey *s, const struct reported_log *log)
{
	for (size_t i = 0; i < s->facts.member_count; i++)
		if (!can_report_again(s->txn, s->facts.members[i].id))
			return s->facts.members[i].id;
	return can_report_again(s->txn, log->member) ? STR_LIT("") : log->member;
}

/* Could this member take part in a rehold if it were started? */
static bool may_return(struct store_txn *txn, struct str member)
{
	return rehold_accepts_features(broker_last_features(txn, member)) &&
	       fsm_get_tombstone(txn, member, NULL) == ERR_NOTFOUND;
}

/* Might the log have every record that the partition serves? Only new reports can confirm that. */
static bool may_have_all_records(const struct partition_survey *s, const struct reported_log *late)
{
	const struct reported_log *logs = s->difference.logs;
	for (size_t i = 0; i < s->current_logs; i++)
		if (logs[i].assigned && restore_has_new_records(&s->basis.facts, &logs[i].log))
			return false;
	return restore_is_extension(&s->basis.facts, &late->log);
}

static void plan_rehold(struct partition_survey *s)
{
	struct difference *d = &s->difference;
	const struct str chosen = s->options->chosen;
	for (size_t i = 0; i < s->current_logs && !d->rehold; i++) {
		const struct reported_log *log = &d->logs[i];
		if (!log->at_risk || !rehold_is_supported(s->txn, log->member))
			continue;
		const struct str blocker = find_blocker(s, log);
		if (blocker.len && may_return(s->txn, blocker))
			d->absent_member = blocker;
		if (blocker.len || s->owner.owner.len == 0)
			continue;
		d->can_choose = true;
		if (chosen.len ? !str_eq(chosen, log->member) : !may_have_all_records(s, log))
			continue;
		s->rehold = (struct cmd_recovery_rehold){
			.topic = d->topic,
			.expect_id = d->topic_id,
			.partition = d->partition,
			.version = s->owner.version,
			.member = log->member,
			.is_chosen = chosen.len > 0,
		};
		d->rehold = &s->rehold;
	}
}

bool survey_classify_served(struct partition_survey *s)
{
	struct difference *d = &s->difference;
	bool differs = false;
	d->kind = DIFFERENCE_STALE;
	for (size_t i = 0; i < d->log_count; i++) {
		differs = differs || !d->logs[i].kept || d->logs[i].at_risk;
		if (d->logs[i].at_risk)
			d->kind = DIFFERENCE_DIVERGED;
	}
	if (d->kind == DIFFERENCE_DIVERGED && s->basis.in_service && !s->hold->is_legacy)
		plan_rehold(s);
	return differs;
}
