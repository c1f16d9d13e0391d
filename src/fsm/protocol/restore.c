/* Which logs are at risk after a restore, and which members a partition may therefore have. */
#include "fsm/protocol/restore.h"

#include "base/fault.h"

static struct log_context context_of(const struct restore_facts *facts, bool was_in_sync)
{
	return (struct log_context){ .replicated = facts->resumed.replicated,
		                     .forked = facts->forked,
		                     .in_sync = was_in_sync && facts->resumed.was_in_sync };
}

/* Without epochs, not even two equal reports prove a prefix. The resumed log is therefore also known by its member. */
static bool is_resumed_log(const struct resumed_log *resumed, const struct restore_report *report)
{
	return str_eq(report->member, resumed->member) && fsm_log_end_cmp(report->log.end, resumed->log.end) == 0 &&
	       str_eq(report->log.epochs, resumed->log.epochs);
}

bool restore_has_new_records(const struct restore_facts *facts, const struct fsm_log *log)
{
	const uint64_t first = facts->resumed.first_epoch, epoch = log->end.epoch;
	return first > 0 && epoch >= first && epoch > facts->foreign_epoch && epoch <= facts->epoch;
}

bool restore_is_extension(const struct restore_facts *facts, const struct fsm_log *log)
{
	const struct fsm_log *resumed = &facts->resumed.log;
	return log->end.leo > resumed->end.leo && log_is_prefix(resumed, log, context_of(facts, false));
}

bool restore_skips_log(const struct fsm_log *resumed, const struct fsm_log *log)
{
	return log->end.leo > 0 && !log->unreplicated && log->end.epoch < resumed->end.epoch;
}

uint64_t restore_shared_end(const struct restore_facts *facts, const struct restore_report *report)
{
	return log_shared_end(&report->log, &facts->resumed.log, context_of(facts, report->origin.was_in_sync));
}

bool restore_is_at_risk(const struct restore_facts *facts, const struct restore_report *report)
{
	if (report->is_outdated)
		return true;
	if (report->log.end.leo == 0 || is_resumed_log(&facts->resumed, report))
		return false;
	/* A broker appends a leader's record only after the records that precede it on that leader. The older part of
	 * such a log is therefore a prefix, even if retention has removed the epochs that would show it. */
	if (facts->resumed.first_epoch ? restore_has_new_records(facts, &report->log) : report->origin.is_native)
		return false;
	if (report->origin.is_unread && !SIM_FAULT("checkpoint-is-log-end"))
		return true;
	return restore_shared_end(facts, report) < report->log.end.leo;
}

/* ---- The assignment ---- */

struct reports {
	const struct restore_report *items;
	size_t count;
};

static bool has_same_end(struct reports all, struct str member, const struct restore_report *leader)
{
	for (size_t i = 0; i < all.count; i++)
		if (str_eq(all.items[i].member, member))
			return fsm_log_end_cmp(all.items[i].log.end, leader->log.end) == 0;
	return false;
}

static bool is_any_at_risk(const struct restore_facts *facts, struct reports all)
{
	for (size_t i = 0; i < all.count; i++)
		if (restore_is_at_risk(facts, &all.items[i]))
			return true;
	return false;
}

/* If another log has records of the current epoch and the leader's has none, they do not continue the leader's log. */
static uint64_t find_first_epoch(uint64_t current, struct reports all, const struct restore_report *leader)
{
	uint64_t first = current;
	for (size_t i = 0; i < all.count; i++) {
		const uint64_t epoch = all.items[i].log.end.epoch;
		if (epoch >= first && !(epoch == current && epoch == leader->log.end.epoch))
			first = epoch + 1;
	}
	return first;
}

static void take_leaders_log(const struct restore_report *leader, struct restore_review *out)
{
	out->facts.resumed.member = leader->member;
	out->facts.resumed.log = leader->log;
	out->facts.resumed.was_in_sync = false;
	out->has_new_log = true;
}

/* The leader serves records that the resumed log lacks: it was named before it had reported, or it has returned with
 * another disk. That counts as a new restore from its log. A follower must copy those records before it may lead. */
static void resume_from_leader(struct reports all, const struct restore_report *leader, struct restore_review *out)
{
	struct fsm_replicas *set = &out->now.set;
	take_leaders_log(leader, out);
	out->facts.resumed.first_epoch = find_first_epoch(out->facts.epoch, all, leader);
	for (size_t i = 0; i < set->count; i++)
		if (!has_same_end(all, set->items[i].id, leader))
			replicas_set_in_sync(&set->items[i], false);
}

static void exclude(struct place *p, struct str member)
{
	if (str_eq(p->owner, member) || SIM_FAULT("hold-assigns-over-log"))
		return;
	if (str_eq(p->target, member))
		p->target = STR_LIT("");
	if (fsm_replicas_find(&p->set, member))
		replicas_drop(&p->set, member);
}

void restore_review(const struct place *p, const struct restore_facts *facts, const struct restore_report *reports,
                    size_t count, const struct restore_report *leader, struct restore_review *out)
{
	const struct reports all = { reports, count };
	*out = (struct restore_review){ .now = *p, .facts = *facts };
	if (!is_any_at_risk(facts, all))
		return;
	/* If the leader's report only shows more of the same history, that may prove another log to be a prefix. */
	if (leader && !is_resumed_log(&facts->resumed, leader)) {
		if (restore_is_at_risk(facts, leader))
			resume_from_leader(all, leader, out);
		else if (restore_is_extension(facts, &leader->log))
			take_leaders_log(leader, out);
	}
	for (size_t i = 0; i < count; i++)
		if (restore_is_at_risk(&out->facts, &reports[i]))
			exclude(&out->now, reports[i].member);
}
