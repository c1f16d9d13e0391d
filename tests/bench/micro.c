/* tests/bench/micro.c - one thing done N times, for counting its instructions.
 *
 *   micro get N     GET of one topic of a hundred: the service's whole way, without HTTP
 *   micro alter N   PATCH of one: read, judged, written as an entry, applied, answered
 *   micro create N  POST of a topic of three partitions, committed among 16; the placer is played
 *   micro apply N   the entry of such a PATCH, applied among 16, as every node does it
 *   micro raft N    an entry through a leader of three: appended, durable, acknowledged, committed
 *
 * micro.lua runs it under cachegrind with two values of N; what they differ by is the thing itself. The node around the
 * service and the peers around the core are played, as in the unit tests.
 */
#include "tests/support/service_world.h"

#include "tests/support/raft_solo.h"

#define TOPICS 100
#define BATCH 16 /* entries of one commit under load */

static void on_answer(void *arg, struct svc_answer *a)
{
	*(int *)arg = a->status;
}

static void get_topics(unsigned n)
{
	char name[32];

	for (unsigned i = 0; i < n; i++) {
		int status = 0;

		snprintf(name, sizeof(name), "topic-%u", i % TOPICS);
		const struct svc_request rq = request_of(SVC_TOPIC_GET, name, NULL);

		svc_run(world.svc[0], &rq, on_answer, &status);
		assert_int_equal(status, 200);
	}
}

static void alter_topics(unsigned n)
{
	char name[32], body[64];

	for (unsigned i = 0; i < n; i++) {
		int status = 0;

		snprintf(name, sizeof(name), "topic-%u", i % TOPICS);
		snprintf(body, sizeof(body), "{\"retention_ms\":%u}", 3600000 + i);
		const struct svc_request rq = request_of(SVC_TOPIC_ALTER, name, body);

		svc_run(world.svc[0], &rq, on_answer, &status);
		commit_one();
		assert_int_equal(status, 200);
	}
}

static struct entry entry_of(struct slab *proposed, raft_index index)
{
	entry_stamp_time(proposed, 1700000000000);
	return (struct entry){ .index = index,
		               .term = world.status.term,
		               .kind = ENTRY_COMMAND,
		               .len = (uint32_t)proposed->len,
		               .data = proposed->data };
}

/* Commits the proposals in one transaction, as under load, and lets the service see it. */
static void commit_batch(void)
{
	struct fsm_result results[BATCH];
	struct entry batch[BATCH];

	for (unsigned i = 0; i < BATCH; i++) {
		batch[i] = entry_of(world.proposals[i].entry, world.index + i + 1);
	}
	assert_int_equal(fsm_apply(world.fsm, batch, BATCH, results, NULL), 0);
	for (unsigned i = 0; i < BATCH; i++) {
		complete(&world.proposals[i].reply, results[i].refusal, ++world.index, results[i].command);
		slab_unref(world.proposals[i].entry);
	}
	world.proposal_count = 0;
	turn();
}

static void create_topics(unsigned n)
{
	static const char *const owners[] = { "n1", "n2", "n3" };
	int statuses[BATCH];
	char body[64];

	svc_set_placer(take_placement, NULL);
	add_member("n2", true);
	add_member("n3", true);
	for (unsigned i = 0; i < n; i++) {
		snprintf(body, sizeof(body), "{\"name\":\"made-%u\",\"partitions\":3}", 100000 + i);
		const struct svc_request rq = request_of(SVC_TOPIC_CREATE, NULL, body);

		svc_run(world.svc[0], &rq, on_answer, &statuses[i % BATCH]);
		place_with(SVC_PLACE_DONE, owners, 3);
		if (i % BATCH != BATCH - 1)
			continue;
		commit_batch();
		assert_int_equal(statuses[0], 201);
		assert_int_equal(statuses[BATCH - 1], 201);
	}
}

/* The same entries again and again: what they write is the same, what it takes too. */
static void apply_alters(unsigned n)
{
	struct fsm_result results[BATCH];
	struct entry batch[BATCH];
	char name[32];
	int status;

	for (unsigned i = 0; i < BATCH; i++) {
		snprintf(name, sizeof(name), "topic-%u", i * TOPICS / BATCH);
		const struct svc_request rq = request_of(SVC_TOPIC_ALTER, name, "{\"retention_ms\":3600000}");

		svc_run(world.svc[0], &rq, on_answer, &status);
		batch[i] = entry_of(world.proposals[i].entry, 0);
	}
	for (unsigned done = 0; done < n; done += BATCH) {
		for (unsigned i = 0; i < BATCH; i++)
			batch[i].index = world.index + done + i + 1;
		assert_int_equal(fsm_apply(world.fsm, batch, BATCH, results, NULL), 0);
		assert_int_equal(results[BATCH - 1].refusal, 0);
	}
}

static void with_topics(void (*body)(unsigned n), unsigned n)
{
	char name[32];

	world_setup(NULL);
	for (unsigned i = 0; i < TOPICS; i++) {
		snprintf(name, sizeof(name), "topic-%u", i);
		make_topic(name);
	}
	body(n);
	world_teardown(NULL);
}

/* Everything the core asks for, done at once. */
static void carry_out(struct raft *r)
{
	struct raft_ready rd;

	for (raft_ready(r, &rd); rd.any; raft_ready(r, &rd)) {
		const uint64_t ticket = rd.persist.ticket;
		const raft_index applied = rd.committed_count ? rd.committed[rd.committed_count - 1].index : 0;

		if (ticket)
			raft_persisted(r, ticket, 0);
		if (applied)
			raft_applied(r, applied);
	}
}

static void replicate(unsigned n)
{
	struct solo *s = solo_member(3, 0, 5);

	solo_make_leader(s);
	const raft_term term = solo_view(s).term;

	for (unsigned i = 0; i < n; i++) {
		struct entry *e = solo_entries(0, 0, 1, 200);

		assert_int_equal(raft_propose(s->raft, e, 1), 0);
		const struct raft_msg reply = { .type = RAFT_MSG_APPEND_REPLY,
			                        .from = 2,
			                        .to = 1,
			                        .term = term,
			                        .index = e->index,
			                        .commit = e->index,
			                        .flag = true };
		solo_drop(e, 1);
		carry_out(s->raft);
		raft_step(s->raft, &reply);
		carry_out(s->raft);
	}
	assert_int_equal(solo_view(s).commit_index, 6 + n);
	solo_free(s);
}

int main(int argc, char **argv)
{
	const char *what = argc == 3 ? argv[1] : "";
	const unsigned n = argc == 3 ? (unsigned)strtoul(argv[2], NULL, 10) : 0;

	if (strcmp(what, "get") == 0)
		with_topics(get_topics, n);
	else if (strcmp(what, "alter") == 0)
		with_topics(alter_topics, n);
	else if (strcmp(what, "create") == 0)
		with_topics(create_topics, n);
	else if (strcmp(what, "apply") == 0)
		with_topics(apply_alters, n);
	else if (strcmp(what, "raft") == 0)
		replicate(n);
	else {
		fprintf(stderr, "usage: micro get|alter|create|apply|raft N\n");
		return 2;
	}
	return 0;
}
