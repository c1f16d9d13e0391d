/* The appliers of entry types that only old logs have. Those that share the code of a current type stay beside it. */
#include "fsm/partitions/assignments.h"
#include "fsm/policies/policies_internal.h"
#include "fsm/topics/topics_internal.h"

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

int fsm_topic_stateless(struct apply *a, const void *command)
{
	const struct cmd_topic_stateless *c = command;
	struct topic_extra extra;
	struct topic_state t;
	const int rc = topic_extra_begin(a, c->topic, c->expect_id, &t, &extra);
	if (rc)
		return rc;
	if (!topic_may_become_stateless(a, &t, &extra))
		return FSM_INVALID;
	extra.stateless = true;
	return is_judging(a) ? 0 : topic_extra_end(a, &t, &extra);
}

/* These types are older than the layout policy. */
int fsm_policy_push(struct apply *a, const void *command)
{
	const struct cmd_policy_push *c = command;
	for (size_t i = 0; i < c->kinds.count; i++) {
		if (str_is(c->kinds.items[i].key, policy_kind_name(POLICY_LAYOUT)))
			return FSM_INVALID;
	}
	return fsm_policy_push_4(a, command);
}

int fsm_policy_return(struct apply *a, const void *command)
{
	const struct cmd_policy_return *c = command;
	return str_is(c->kind, policy_kind_name(POLICY_LAYOUT)) ? FSM_INVALID : fsm_policy_return_4(a, command);
}
