#include "control/lane/pass.h"

#include "base/log.h"
#include "fsm/partitions/move_list.h"
#include "fsm/protocol/partition.h"

#define ELECTION_COST 4 /* in the unit of node_proposal.partitions */

struct node_reply_to pass_reply(struct passes *p, unsigned kind, size_t intents)
{
	const uint32_t slot = p->sent_next++ % p->sent_count;
	p->sent[slot] = (struct pass_sent){ kind, intents, kind == PASS_PRUNE ? 0 : p->decision, p->said };
	p->said += intents;
	return (struct node_reply_to){ .queue = p->completions, .slot = slot, .generation = p->generation };
}

bool pass_propose_as(struct passes *p, const char *actor, unsigned kind, struct entry_builder *b, size_t intents)
{
	const struct entry_header h = { .actor = str_of(actor), .origin = p->lane.lv.view.leader };
	struct node_proposal proposal = { .term = p->term, .max_type = b->max_type };
	/* Elections overtake queued writes, unless writes may be held because the state is in doubt. */
	proposal.urgent = p->is_failover && !node_state_doubt(&p->lane.lv.status);
	/* Bulk writes make way for elections, so that heartbeats do not wait for both. */
	proposal.partitions = kind == POLICY_FAILOVER ? ELECTION_COST * (uint32_t)intents : 0;
	struct err e;
	const int rc = entry_builder_finish(b, &h, &proposal.entry, &e);
	entry_builder_fini(b);
	if (rc != 0) {
		log_error("pass.entry", "actor=%s error=\"%s\"", actor, e.msg);
		return false;
	}
	proposal.reply = pass_reply(p, kind, intents);
	if (!p->lane.shared->host->propose(&p->lane, &proposal)) {
		p->said -= intents;
		return false;
	}
	p->outstanding++;
	return true;
}

bool pass_propose(struct passes *p, enum policy_kind kind, struct entry_builder *b, size_t intents)
{
	return pass_propose_for(p, kind, STR_LIT(""), b, intents);
}

/* Without a CAUSE, the state machine credits the active versions. */
bool pass_propose_for(struct passes *p, enum policy_kind kind, struct str goal, struct entry_builder *b, size_t intents)
{
	const struct policy_set *ps = p->lane.policies;
	const struct cmd_cause cause = { policy_set_last_origin(ps, kind).version,
		                         policy_active_version(ps, POLICY_LAYOUT), goal };
	const bool changes_partitions = kind == POLICY_PLACEMENT || kind == POLICY_REBALANCE || kind == POLICY_FAILOVER;
	if (changes_partitions && (goal.len > 0 || cause.version != policy_active_version(ps, kind)) &&
	    !node_held_back_by(&p->lane.lv.status, CMD_CAUSE))
		entry_builder_add(b, CMD_CAUSE, &cause);
	const char *actor = arena_printf(&p->lane.lv.arena, POLICY_ACTOR_PREFIX "%s", policy_kind_name(kind));
	return pass_propose_as(p, actor, kind, b, intents);
}

bool pass_held_back(struct passes *p, unsigned type, bool falls_back)
{
	const struct node_blocker *by = node_held_back_by(&p->lane.lv.status, type);
	const struct lane_host *host = p->lane.shared->host;
	if (by && host->note_held_back)
		host->note_held_back(&p->lane, type, by, falls_back);
	return by != NULL;
}

static bool rejects_writes(const struct cluster_view *v, const struct fsm_move *m, struct arena *arena)
{
	struct fsm_replicas set;
	struct topic_extra topic;
	if (m->kind == FSM_MOVE_OWNER || fsm_get_replicas(v->txn, m->topic, m->partition, &set) != 0 ||
	    fsm_get_topic_extra(v->txn, m->topic, arena, &topic) != 0)
		return false;
	return fsm_replicas_below_minimum(&set, topic_min_in_sync(&topic), BROKER_MIN_IN_SYNC);
}

int64_t pass_get_copy_rate(struct passes *p, const struct fsm_move *move)
{
	const struct cluster_view *v = &p->lane.lv.view;
	const struct fsm_member *m = fsm_members_find(v->members, move->target);
	if (!m || !(m->features & BROKER_COPY_RATE))
		return 0;
	const int64_t rate =
	    copy_rates_get(&p->lane.shared->copy_rates, v->txn, m->id, v->settings[FSM_SETTING_MAX_COPY_RATE]);
	return rate > 0 && rejects_writes(v, move, &p->lane.lv.arena) ? 0 : rate;
}
