#include "control/view/view_faults.h"

#include "codec/utf8.h"
#include "fsm/partitions/facts.h"

struct fsm_report_key view_fault_key(struct str id, struct str topic, uint32_t partition)
{
	return (struct fsm_report_key){ FSM_REPORT_FAULT, partition, fsm_topic_key_of(topic, id) };
}

static void copy_fault(struct fsm_fault f, struct view_fault *out)
{
	out->cause = f.cause == FSM_FAULT_DOWN ? FSM_FAULT_NONE : f.cause;
	out->early = false;
	utf8_copy_clean(out->reason, sizeof(out->reason), f.reason);
}

/* Only a test cluster has no log ends. It has no brokers either, so its description states the faults. */
static void read_described(const struct cluster_view *v, struct str id, struct str topic, uint32_t partition,
                           struct view_fault *out)
{
	if (!v->log_ends && !out->cause)
		(void)fsm_reports_get(v->reports, view_fault_key(id, topic, partition), out, v->reports_ms);
}

void view_member_fault(const struct cluster_view *v, struct str id, struct view_fault *out)
{
	copy_fault(fsm_member_fault(fsm_members_find(v->members, id)), out);
	read_described(v, id, STR_LIT(""), 0, out);
}

void view_replica_fault(const struct cluster_view *v, struct str topic, uint32_t partition, struct str leader,
                        const struct fsm_replicas *set, struct str id, struct view_fault *out)
{
	const struct fsm_member *owner = fsm_members_find(v->members, leader);
	const bool leads = str_eq(id, leader);
	copy_fault(leads ? fsm_leader_fault(v->txn, v->members, id, topic, partition)
	                 : fsm_replica_fault(v->txn, fsm_members_find(v->members, id), topic, partition),
	           out);
	out->early = owner && (owner->observed.marks & MARK_UNRESPONSIVE) &&
	             fsm_check_early_handover(v->txn, topic, leader, set, id) == 0;
	read_described(v, id, STR_LIT(""), 0, out);
	read_described(v, id, topic, partition, out);
	if (!leads && out->cause >= FSM_FAULT_STARTING) /* It has been replaced since the description. */
		out->cause = FSM_FAULT_NONE;
}
