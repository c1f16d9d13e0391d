/* The operator's commands on policies. The pushed ones decide at random, so only the core keeps them from harm. */
#include "model/policies.h"
#include "fleet.h"

#define PRELUDE                                                                                                        \
	"--!veena 2\\nlocal function any(c) local m = c:members(); return #m > 0 and m[c:random(#m)].id or nil end "

static const char *const reckless[POLICY_KIND_COUNT] = {
	[POLICY_PLACEMENT] =
	    PRELUDE "return { place = function(c, topic, partitions) local out = {} "
		    "for _, p in ipairs(partitions) do local a, b = any(c), any(c) "
		    "out[p] = topic.replicas > 1 and { a, a ~= b and b or nil } or a end return out end }",
	[POLICY_REBALANCE] = PRELUDE "return { plan = function(c) local name = 't' .. c:random(4) - 1 "
				     "local i = ({ { to = any(c) }, { from = any(c) }, { from = any(c), to = any(c) }, "
				     "{ leader = any(c) }, { abort = true } })[c:random(5)] "
				     "i.topic, i.partition = name, 0 return { c:topic(name) and i or nil } end }",
	[POLICY_LIVENESS] =
	    PRELUDE "local function measure(c) return c:random(3) == 1 and { for_s = c:random(4) - 1 } end "
		    "return { rules = { { name = 'all', "
		    "decide = function(c, m, e) return { dead = c:random(2) == 1 or nil, abort = e.stalled_moves, "
		    "delay = measure(c), avoid = measure(c), demote = measure(c), set_aside = measure(c) } end } } }",
	[POLICY_DRAIN] = PRELUDE "return { finished = function() return true end }",
	[POLICY_FAILOVER] = PRELUDE "return { elect = function(c) return any(c) end }",
	[POLICY_LAYOUT] =
	    PRELUDE "local function roll(plan) return plan.cluster:random(4) - 1 end "
		    "return require('shipped.layout').with{ name = 'any', cost = roll, leader_cost = roll, "
		    "forbids = function(plan) return roll(plan) == 0 end }",
};

/* A rule before the built-in ones, which can also lower the floor and remove members. */
static const char reckless_rules[] = PRELUDE
    "return require('shipped.liveness').with{ name = 'any', "
    "decide = function(c) return { dead = c:random(3) == 1 or nil, "
    "set_aside = c:random(2) == 1 and { for_s = c:random(4) - 1, floor = c:random(4) > 1 and 1 or 2 } or nil } end, "
    "decide_dead = function() return { remove = true } end }";

/* One of the kinds in the mask, or any that decides about partitions and members. */
static enum policy_kind draw_kind(unsigned among)
{
	for (;;) {
		const enum policy_kind kind = (enum policy_kind)world_draw(POLICY_KIND_COUNT);
		if (reckless[kind] && (!among || (among >> kind & 1)))
			return kind;
	}
}

static void send_about(enum policy_kind kind, enum svc_op op, const char *body)
{
	call_send(NULL, op, -1, NULL, "%s", body)->request.kind = str_of(policy_kind_name(kind));
}

void policies_push(struct broker *b, int p)
{
	const enum policy_kind kind = draw_kind(0);
	const char *source = kind == POLICY_LIVENESS && one_in(2) ? reckless_rules : reckless[kind];
	(void)b;
	(void)p;
	call_send(NULL, SVC_POLICY_PUT, -1, NULL, "{\"source\":\"%s\"}", source)->request.kind =
	    str_of(policy_kind_name(kind));
}

void policies_push_reckless_rules(void)
{
	call_send(NULL, SVC_POLICY_PUT, -1, NULL, "{\"source\":\"%s\"}", reckless_rules)->request.kind =
	    STR_LIT("liveness");
}

void policies_push_several(struct broker *b, int p)
{
	(void)b;
	(void)p;
	call_send(NULL, SVC_POLICIES_PUT, -1, NULL, "{\"kinds\":{\"rebalance\":\"%s\",\"failover\":\"%s\"}}",
	          reckless[POLICY_REBALANCE], reckless[POLICY_FAILOVER]);
}

void policies_set(struct broker *b, int p)
{
	static const char *const bodies[] = {
		"{\"params\":{\"replace_dead_after_s\":1}}",
		"{\"params\":{\"leaders\":\"preferred\"}}",
		"{\"params\":{\"leaders\":\"off\"}}",
	};
	(void)b;
	(void)p;
	send_about(POLICY_REBALANCE, SVC_POLICY_SET, bodies[world_draw(ARRAY_LEN(bodies))]);
}

void policies_delete(struct broker *b, int p)
{
	(void)b;
	(void)p;
	send_about(draw_kind(fleet.metadata->pushed_policies), SVC_POLICY_DELETE, "");
}

/* There is something to return to only after two changes. */
void policies_roll_back(struct broker *b, int p)
{
	const struct metadata *m = fleet.metadata;
	if (m->policy_version < 2) {
		policies_push_several(b, p);
		return;
	}
	call_send(NULL, SVC_POLICY_ROLLBACK, -1, NULL, "{\"version\":%" PRIu64 "}", 1 + world_draw(m->policy_version))
	    ->request.kind = str_of(policy_kind_name(draw_kind(m->pushed_policies)));
}

void policies_pause(struct broker *b, int p)
{
	const enum policy_kind kind = draw_kind(0);
	(void)b;
	(void)p;
	call_send(NULL, SVC_CONTROL_PAUSE, -1, NULL, "{\"reason\":\"test\"%s%s}", one_in(2) ? ",\"for_s\":1" : "",
	          kind == POLICY_REBALANCE ? ",\"abort_moves\":true" : "")
	    ->request.kind = str_of(policy_kind_name(kind));
}

void policies_resume(struct broker *b, int p)
{
	(void)b;
	(void)p;
	send_about(draw_kind(fleet.metadata->paused_policies), SVC_CONTROL_RESUME, "");
}

bool policies_repair(void)
{
	const struct metadata *m = fleet.metadata;
	for (enum policy_kind kind = 0; kind < POLICY_KIND_COUNT; kind++) {
		if (m->pushed_policies >> kind & 1)
			send_about(kind, SVC_POLICY_DELETE, "");
		if (m->paused_policies >> kind & 1)
			send_about(kind, SVC_CONTROL_RESUME, "");
	}
	return !m->pushed_policies && !m->paused_policies;
}
