/* Run the service and the control plane on a simulated server. */
#include <stdio.h>

#include "base/clock.h"
#include "control/control.h"
#include "fsm/settings.h"
#include "model/commands.h"
#include "service/hooks.h"
#include "sim.h"
#include "trial/policy_try.h"

#define SLOTS 64
#define MOVES_MAX 4
#define VOTERS_MIN 2

enum { TURN_SERVICE = 3, TURN_LANES };

static struct service {
	struct svc_shared *shared;
	struct svc *svc;
	struct wake wake;
	struct control *control;
	svc_placer place;
	svc_schema_judge check_schema;
	svc_policy_asker ask;
	void *place_arg, *check_schema_arg, *ask_arg;
	struct svc_control_hooks hooks;
} services[SIM_NODES_MAX];

/* The service's hooks are global, and all servers share this process. The linker redirects the setters here, and
 * install_hooks() installs one server's hooks before its service runs. */
#define WRAP_SETTER(setter, type, field)                                                                               \
	void __real_##setter(type hook, void *arg);                                                                    \
	void __wrap_##setter(type hook, void *arg);                                                                    \
	void __wrap_##setter(type hook, void *arg)                                                                     \
	{                                                                                                              \
		services[w.current].field = hook;                                                                      \
		services[w.current].field##_arg = arg;                                                                 \
	}
WRAP_SETTER(svc_set_placer, svc_placer, place)
WRAP_SETTER(svc_set_schema_judge, svc_schema_judge, check_schema)
WRAP_SETTER(svc_set_policy_asker, svc_policy_asker, ask)

void __real_svc_set_control(const struct svc_control_hooks *hooks);
void __wrap_svc_set_control(const struct svc_control_hooks *hooks);

void __wrap_svc_set_control(const struct svc_control_hooks *hooks)
{
	services[w.current].hooks = hooks ? *hooks : (struct svc_control_hooks){ 0 };
}

static struct service *install_hooks(int node)
{
	struct service *s = &services[node];
	__real_svc_set_placer(s->place, s->place_arg);
	__real_svc_set_schema_judge(s->check_schema, s->check_schema_arg);
	__real_svc_set_policy_asker(s->ask, s->ask_arg);
	__real_svc_set_control(&s->hooks);
	return s;
}

void service_start(int node)
{
	struct service *s = &services[node];
	const struct sim_node *n = &w.nodes[node];
	int64_t flags[FSM_SETTING_COUNT];
	fsm_settings_default(flags);
	flags[FSM_SETTING_MAX_MOVES] = MOVES_MAX;
	flags[FSM_SETTING_DEAD_AFTER_S] = SIM_DEAD_AFTER_S;
	flags[FSM_SETTING_MEMBER_HEARTBEAT_MS] = SIM_MEMBER_HEARTBEAT_MS;
	flags[FSM_SETTING_MIN_VOTERS] = VOTERS_MIN;
	wake_init(&s->wake);
	s->shared = svc_shared_new(&(struct svc_shared_options){
	    .node = n->node,
	    .data_dir = n->dir,
	    .build = "sim",
	    .max_entry_type = COMMAND_MAX,
	    .flags = flags,
	    .pool = n->pool,
	});
	s->svc = svc_new(s->shared, SLOTS, &s->wake);
	s->control = control_new(&(struct control_options){
	    .node = n->node,
	    .flags = flags,
	    .log_ends = svc_shared_log_ends(s->shared),
	    .reports = svc_shared_reports(s->shared),
	    .serve_trial = policy_try_turn,
	});
}

void service_stop(int node)
{
	struct service *s = install_hooks(node);
	svc_free(s->svc);
	svc_shared_free(s->shared);
	control_free(s->control);
	*s = (struct service){ 0 };
}

struct wake *service_wake(int node, int which)
{
	struct service *s = &services[node];
	if (which == TURN_SERVICE)
		return &s->wake;
	return control_wake(s->control, (enum control_lane)(which - TURN_LANES));
}

uint64_t service_turn(int node, int which)
{
	struct service *s = install_hooks(node);
	uint64_t next_ms = UINT64_MAX;
	if (which != TURN_SERVICE)
		return control_turn(s->control, (enum control_lane)(which - TURN_LANES), clock_mono_ms());
	svc_turn(s->svc, clock_mono_ms());
	wake_prepare(&s->wake);
	return svc_prepare_sleep(s->svc, &next_ms) ? next_ms : 0;
}

struct svc_request service_request(enum svc_op op, const char *body)
{
	return (struct svc_request){
		.op = op,
		.grant = SVC_GRANT_ANY,
		.principal = { .name = "anonymous", .anonymous = true, .root = true },
		.peer = "client:1",
		.partition = -1,
		.version = -1,
		.limit = SVC_LIMIT_DEFAULT,
		.body = str_of(body),
	};
}

void service_run(int node, struct svc_request *rq, svc_done done, void *arg)
{
	struct service *s = install_hooks(node);
	if (!rq->origin[0])
		snprintf(rq->origin, sizeof(rq->origin), "%s", w.nodes[node].name);
	w.current = node;
	svc_run(s->svc, rq, done, arg);
	wake_signal(&s->wake);
}

int service_choose_node(void)
{
	const int any = (int)world_draw((uint64_t)w.plan.nodes);
	for (int k = 0; k < w.plan.nodes; k++) {
		const int i = (any + k) % w.plan.nodes;
		if (world_is_up(i) && node_is_leader(w.nodes[i].node))
			return i;
	}
	return any;
}
