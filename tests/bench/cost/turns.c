/* Serve the GET requests on standard input, one target per line, from a small, degraded state. Under callgrind, each
 * turn of the service is counted by itself. No thread, socket or policy runs, so a busy machine changes nothing.
 * It prints each response's status. turns.lua runs it, and samples.lua names its objects. */
#include "tests/support/control_world.h"

#include <valgrind/callgrind.h>

#include "control/control_internal.h"
#include "control/lane/decisions.h"
#include "http/call.h"

enum { BROKERS = 99, RACKS = 3, TOPICS = 100, PER_TOPIC = 100, WIDTH = 200, LOG_PIECE = 10 };
#define SESSION "0123456789abcdef"

static char brokers[BROKERS][16];

static void apply(enum command_type type, const void *command)
{
	assert_int_equal(apply_command(type, command), 0);
}

static void apply_all(struct entry_builder *b)
{
	struct slab *entry;
	assert_int_equal(entry_builder_finish(b, &(struct entry_header){ .origin = S("n1") }, &entry, NULL), 0);
	assert_int_equal(apply_entry(entry, NULL), 0);
	slab_unref(entry);
	entry_builder_fini(b);
}

static void keep_decision(enum policy_kind kind, const struct decision_intent *intents, size_t count)
{
	const struct cluster_view view = { .index = world.index - 1, .term = 1 };
	const struct decision_draft draft = { .kind = kind,
		                              .trigger = "change",
		                              .topic = intents->topic,
		                              .items = intents,
		                              .count = count,
		                              .view = &view };
	decisions_add(control->decisions, &draft);
}

static void create_replicated(const char *name, int count)
{
	struct decision_intent intents[WIDTH];
	struct str replicas[WIDTH][RACKS];
	struct entry_builder b;
	create(name, count);
	apply(CMD_TOPIC_REPLICAS,
	      &(struct cmd_topic_replicas){ str_of(name), S(ID1), .replicas = { .value = RACKS, .set = true } });
	entry_builder_init(&b);
	for (int p = 0; p < count; p++) {
		for (int i = 0; i < RACKS; i++)
			replicas[p][i] = str_of(brokers[(p + i) % BROKERS]);
		intents[p] = (struct decision_intent){ .topic = str_of(name),
			                               .partition = p,
			                               .replicas = { replicas[p], RACKS } };
		entry_builder_add(&b, CMD_REPLICAS_PLACE,
		                  &(struct cmd_replicas_place){ str_of(name), S(ID1), p, intents[p].replicas });
	}
	apply_all(&b);
	keep_decision(POLICY_PLACEMENT, intents, (size_t)count);
	keep_decision(POLICY_FAILOVER, intents, (size_t)count);
}

static void place_all(struct str topic, struct str member)
{
	struct entry_builder b;
	entry_builder_init(&b);
	for (int p = 0; p < WIDTH; p++)
		entry_builder_add(&b, CMD_PARTITION_PLACE, &(struct cmd_partition_place){ topic, p, member, S(ID1) });
	apply_all(&b);
}

/* The worker never reports that a shard runs. */
static void add_worker(void)
{
	const struct str id = S("w1"), session = S(SESSION), topic = S("jobs");
	apply(CMD_WORKER_REGISTER,
	      &(struct cmd_worker_register){ .id = id, .session = session, .topics = { &topic, 1 }, .lease_ms = 9000 });
	apply(CMD_WORKER_REPORT, &(struct cmd_worker_report){ .id = id, .session = session });
	apply(CMD_WORKER_STATUS, &(struct cmd_worker_status){ .id = id, .session = session, .reports_states = true });
	create("jobs", WIDTH);
	apply(CMD_TOPIC_STATELESS, &(struct cmd_topic_stateless){ topic, S(ID1) });
	place_all(topic, id);
}

/* A rack has just stopped, and its partitions have no new leaders yet. */
static void build_state(void)
{
	char name[32];
	apply(CMD_MIGRATE_9, &(struct cmd_migrate){ 1024 });
	add_user(CMD_USER_SEED_ROOT, ROOT_USER, NULL, NULL);
	for (int i = 0; i < BROKERS; i++) {
		snprintf(brokers[i], sizeof(brokers[i]), "b%04d", i + 1);
		add_broker(brokers[i]);
	}
	create("single", WIDTH);
	place_all(S("single"), S("b0002"));
	apply(CMD_SCHEMA_PUT, &(struct cmd_schema_put){ .topic = S("single"), .version = 1, .schema = S("{}") });
	add_worker();
	for (int i = 1; i <= TOPICS; i++) {
		snprintf(name, sizeof(name), "topic-%06d", i);
		create_replicated(name, i == 1 ? WIDTH : PER_TOPIC);
	}
	for (int i = 1; i < BROKERS; i += RACKS)
		apply(CMD_BROKER_STOP, &(struct cmd_name){ str_of(brokers[i]) });
}

static void keep_status(void *status, struct svc_answer *a)
{
	*(int *)status = a->status;
}

static void start_request(struct http_call *call, const char *target, int *status)
{
	const size_t path_len = strcspn(target, "?");
	struct svc_answer refusal = { 0 };
	http_route_find(HTTP_VERB_GET, (struct str){ target, path_len }, &call->match);
	assert_non_null(call->match.route);
	call->rq = request_of(call->match.route->op, NULL, NULL);
	call->rq.grant = call->match.route->grant;
	call->rq.session = S("w1:" SESSION);
	if (http_read_params(call, str_of(target[path_len] ? target + path_len + 1 : ""), &refusal))
		svc_run(world.svc[0], &call->rq, keep_status, status);
	else
		*status = refusal.status;
	buf_fini(&refusal.body);
}

static int serve(const char *target)
{
	struct http_call call = { 0 };
	int status = 0;
	CALLGRIND_ZERO_STATS;
	start_request(&call, target, &status);
	CALLGRIND_DUMP_STATS_AT(target);
	while (status == 0) {
		if (world.read_count > 0)
			answer_read(0, world.index);
		else if (world.history)
			answer_history(0, LOG_PIECE);
		else
			turn();
		CALLGRIND_DUMP_STATS_AT(target);
	}
	arena_fini(&call.arena);
	return status;
}

int main(void)
{
	char target[1024];
	setup(NULL);
	build_state();
	CALLGRIND_START_INSTRUMENTATION;
	while (fgets(target, sizeof(target), stdin)) {
		target[strcspn(target, "\n")] = '\0';
		printf("%d %s\n", serve(target), target);
	}
	CALLGRIND_STOP_INSTRUMENTATION;
	return teardown(NULL);
}
