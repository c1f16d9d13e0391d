/* A shard leaves a worker only by its release or the end of its lease, and every owner gets a higher token. */
#include "fsm/workers/growth.h"
#include "fsm/workers/names.h"
#include "fsm/workers/runs.h"
#include "fsm/workers/workers.h"
#include "tests/support/recovery_rig.h"

#define SESSION "5e55105e55105e55"
#define LEASE_MS 9000
#define NOW_MS 1800000000000ull

static void create_stateless(struct rig *r)
{
	assert_int_equal(do_create(r, "jobs", ID, 2), 0);
	assert_int_equal(rig_do(r, CMD_TOPIC_STATELESS, &(struct cmd_topic_stateless){ S("jobs"), S(ID) }), 0);
}

static void send_report(struct rig *r, const char *id, struct cmd_worker_report c)
{
	c.id = str_of(id);
	c.session = c.session.len ? c.session : S(SESSION);
	assert_int_equal(rig_do(r, CMD_WORKER_REPORT, &c), 0);
}

static void add_worker(struct rig *r, const char *id, const char *topic)
{
	const struct str name = str_of(topic);
	const struct cmd_worker_register c = { str_of(id), .session = S(SESSION), .topics = { &name, 1 },
		                               .lease_ms = LEASE_MS };
	assert_int_equal(rig_do(r, CMD_WORKER_REGISTER, &c), 0);
	send_report(r, id, (struct cmd_worker_report){ 0 });
}

static uint64_t token_of(struct rig *r)
{
	const struct fsm_replicas set = set_of(r, "jobs", 0);
	return fsm_log_epoch(&set);
}

static void assert_owner(struct rig *r, const char *id)
{
	assert_true(str_is(owner_at(r, "jobs", 0).owner, id));
}

static int move(struct rig *r, const char *from, const char *to)
{
	return rig_do(r, CMD_MOVE_SET_IF,
	              &(struct cmd_move_set_if){ S("jobs"), 0, S(ID), str_of(from), S(""), str_of(to), 1 });
}

static void release(struct rig *r, const char *id, uint64_t token)
{
	const struct shard_release shard = { S("jobs"), 0, .token = token };
	send_report(r, id, (struct cmd_worker_report){ .released = { &shard, 1 } });
}

static raft_index lease_of(struct rig *r, const char *id)
{
	struct fsm_broker b;
	assert_int_equal(fsm_get_broker(rig_read(r), str_of(id), &b), 0);
	return b.lease.from;
}

static void end_fences(struct rig *r, raft_index index)
{
	assert_int_equal(rig_do(r, CMD_FENCES_END, &(struct cmd_fences_end){ index }), 0);
}

/* w1 owns jobs/0, and w2 could take it. Returns the token. */
static uint64_t begin(struct rig *r)
{
	r->time_ms = NOW_MS;
	rig_migrate(r);
	create_stateless(r);
	add_worker(r, "w1", "jobs");
	add_worker(r, "w2", "jobs");
	assert_int_equal(do_place(r, "jobs", ID, 0, "w1"), 0);
	return token_of(r);
}

static void test_only_the_owners_release_completes_a_move(void **state)
{
	struct rig *r = *state;
	const uint64_t token = begin(r);
	assert_int_equal(move(r, "w1", "w2"), 0);
	assert_int_equal(do_complete(r, "jobs", 0, "w1", "w2"), FSM_STATELESS);
	assert_int_equal(do_assign(r, "jobs", 0, "w2"), FSM_STATELESS);
	assert_int_equal(do_remove(r, "w1"), FSM_IS_WORKER);
	assert_int_equal(rig_do(r, CMD_BROKER_STOP, &(struct cmd_name){ S("w1") }), FSM_IS_WORKER);
	assert_int_equal(rig_do(r, CMD_MEMBER_DEAD, &(struct cmd_name){ S("w1") }), FSM_IS_WORKER);
	release(r, "w2", token);
	release(r, "w1", token - 1);
	send_report(r, "w1", (struct cmd_worker_report){ .session = S(ID), .gone = true });
	assert_owner(r, "w1");
	r->time_ms -= 3600000; /* The leader's clock is set back. */
	release(r, "w1", token);
	assert_owner(r, "w2");
	assert_true(token_of(r) > token);
}

static void test_shards_and_stored_partitions_stay_apart(void **state)
{
	struct rig *r = *state;
	uint64_t moves;
	begin(r);
	create(r, 1);
	add_worker(r, "w3", "t");
	assert_int_equal(do_place(r, "jobs", ID, 1, "b1"), FSM_NOT_SERVED);
	assert_int_equal(do_place(r, "jobs", ID, 1, "w3"), FSM_NOT_SERVED);
	assert_int_equal(move(r, "w1", "b1"), FSM_NOT_SERVED);
	assert_int_equal(do_target(r, "t", 0, "w3"), FSM_IS_WORKER);
	assert_int_equal(rig_do(r, CMD_TOPIC_STATELESS, &(struct cmd_topic_stateless){ S("t"), S(ID) }), FSM_INVALID);
	assert_int_equal(do_target(r, "t", 0, "b2"), 0);
	assert_int_equal(move(r, "w1", "w2"), 0); /* although max_moves is used up */
	assert_int_equal(fsm_count_stored_moves(rig_read(r), &moves), 0);
	assert_int_equal(moves, 1);
}

static void test_a_worker_is_forgotten_once_it_is_silent_and_has_no_lease(void **state)
{
	struct rig *r = *state;
	struct str record;
	begin(r);
	assert_int_equal(move(r, "w1", "w2"), 0);
	const raft_index first = lease_of(r, "w1");
	assert_int_equal(rig_do(r, CMD_BROKER_TIMEOUT, &(struct cmd_broker_timeout){ S("w1"), first, 0, 0 }), 0);
	assert_int_equal(rig_do(r, CMD_BROKER_RENEW, &(struct cmd_broker_renew){ S("w1"), S(SESSION), 1, LEASE_MS }),
	                 0);
	assert_int_equal(rig_do(r, CMD_BROKER_TIMEOUT, &(struct cmd_broker_timeout){ S("w1"), first, 0, first }), 0);
	const raft_index last = lease_of(r, "w1");
	assert_int_equal(rig_do(r, CMD_BROKER_TIMEOUT, &(struct cmd_broker_timeout){ S("w1"), 0, 0, last }), 0);
	assert_owner(r, "w1");
	assert_int_equal(rig_do(r, CMD_BROKER_TIMEOUT, &(struct cmd_broker_timeout){ S("w1"), last, 0, 0 }), 0);
	assert_owner(r, "w2");
	assert_int_equal(fsm_get_member_record(rig_read(r), S("w1"), &record), ERR_NOTFOUND);
	assert_int_equal(rows(r, STORE_REMOVED_MEMBERS), 0);
	assert_int_equal(rows(r, STORE_X_MEMBER), 1);
}

static void test_a_new_topic_waits_for_the_releases_of_the_deleted_one(void **state)
{
	struct rig *r = *state;
	const uint64_t token = begin(r);
	assert_int_equal(do_place(r, "jobs", ID, 1, "w2"), 0);
	assert_int_equal(do_delete(r, "jobs", ID), 0);
	create_stateless(r);
	send_report(r, "w2", (struct cmd_worker_report){ .gone = true });
	end_fences(r, r->index);
	release(r, "w1", token + 1);
	assert_int_equal(do_place(r, "jobs", ID, 0, "w1"), FSM_LEASE_ACTIVE);
	release(r, "w1", token);
	assert_int_equal(do_place(r, "jobs", ID, 0, "w1"), 0);
	assert_true(token_of(r) > token);
}

static void test_a_new_topic_waits_for_the_leases_of_the_deleted_one_in_format_8(void **state)
{
	struct rig *r = *state;
	restart_in_release(r, FSM_FORMAT_8);
	const uint64_t token = begin(r);
	struct fsm_lease fence;
	assert_int_equal(do_delete(r, "jobs", ID), 0);
	create_stateless(r);
	assert_int_equal(fsm_get_fences(rig_read(r), &fence), 0);
	assert_int_equal(fence.ms, LEASE_MS);
	end_fences(r, fence.from - 1);
	assert_int_equal(do_place(r, "jobs", ID, 0, "w2"), FSM_LEASE_ACTIVE);
	end_fences(r, fence.from);
	assert_int_equal(do_place(r, "jobs", ID, 0, "w2"), 0);
	assert_true(token_of(r) > token);
}

/* The clock is behind the backup. */
static void test_a_restore_forgets_the_workers_and_waits_for_their_leases(void **state)
{
	struct rig *r = *state;
	const uint64_t token = begin(r);
	restore(r);
	assert_int_equal(rows(r, STORE_MEMBERS), 0);
	assert_false(fsm_partition_is_held(rig_read(r), S("jobs"), 0));
	add_worker(r, "w3", "jobs");
	assert_int_equal(do_place(r, "jobs", ID, 0, "w3"), FSM_LEASE_ACTIVE);
	end_fences(r, r->index);
	assert_int_equal(do_place(r, "jobs", ID, 0, "w3"), 0);
	assert_true(token_of(r) > token + RECOVERY_EPOCH_MARGIN);
}

static void test_a_restored_partition_gets_no_worker(void **state)
{
	struct rig *r = *state;
	struct str ids[] = { S("b1"), S("w3") };
	struct cmd_recovery_resume c = { .topic = S("t"), .expect_id = S(ID), .replicas = { ids, 2 } };
	begin(r);
	create(r, 3);
	restore(r);
	add_worker(r, "w3", "jobs");
	assert_int_equal(rig_do(r, CMD_RECOVERY_RESUME, &c), FSM_IS_WORKER);
	c.replicas.count = 1;
	assert_int_equal(rig_do(r, CMD_RECOVERY_RESUME, &c), 0);
}

static void test_a_hold_fences_only_a_cluster_without_shards_of_its_own(void **state)
{
	struct rig *r = *state;
	const struct cmd_recovery_begin hold = { .predecessor = S("") };
	struct fsm_recovery active;
	rig_migrate(r);
	assert_int_equal(rig_do(r, CMD_RECOVERY_BEGIN, &hold), 0);
	assert_true(fsm_is_fenced(rig_read(r), S("jobs")));
	end_fences(r, r->index);
	begin(r);
	assert_int_equal(fsm_get_recovery(rig_read(r), &active), 0);
	assert_int_equal(rig_do(r, CMD_RECOVERY_FINISH, &(struct cmd_recovery_finish){ .evidence = active.evidence }),
	                 0);
	assert_int_equal(rig_do(r, CMD_RECOVERY_BEGIN, &hold), 0);
	assert_false(fsm_is_fenced(rig_read(r), S("jobs")));
}

static void send_status(struct rig *r, const char *id, raft_index arrived_index)
{
	assert_int_equal(rig_do(r, CMD_WORKER_STATUS,
	                        &(struct cmd_worker_status){ str_of(id), S(SESSION), .arrived_index = arrived_index }),
	                 0);
}

static void test_only_a_later_heartbeat_of_the_target_confirms_a_move(void **state)
{
	struct rig *r = *state;
	begin(r);
	assert_int_equal(move(r, "w1", "w2"), 0);
	const raft_index move_id = r->index;
	send_status(r, "w2", move_id - 1);
	send_status(r, "w1", move_id);
	assert_false(fsm_handover_is_confirmed(rig_read(r), S("jobs"), 0, move_id));
	send_status(r, "w2", move_id);
	assert_true(fsm_handover_is_confirmed(rig_read(r), S("jobs"), 0, move_id));
	assert_int_equal(rig_do(r, CMD_MOVE_ABORT_IF, &(struct cmd_move_abort_if){ S("jobs"), 0, S(ID), move_id }), 0);
	assert_int_equal(move(r, "w1", "w2"), 0);
	assert_false(fsm_handover_is_confirmed(rig_read(r), S("jobs"), 0, r->index));
}

#define HOST(digit) "host-00000000000" #digit

static void add_users_worker(struct rig *r, const char *id, const char *user)
{
	add_worker(r, id, "jobs");
	assert_int_equal(rig_do(r, CMD_BROKER_LOGIN, &(struct broker_login){ str_of(id), .username = str_of(user) }),
	                 0);
	send_status(r, id, 0);
}

static void expire_worker(struct rig *r, const char *id)
{
	const raft_index lease = lease_of(r, id);
	assert_int_equal(rig_do(r, CMD_BROKER_TIMEOUT, &(struct cmd_broker_timeout){ str_of(id), lease, 0, lease }), 0);
}

static struct fsm_member_extra worker_extra(struct rig *r, const char *id)
{
	struct fsm_member_extra x;
	assert_int_equal(fsm_get_member_extra(rig_read(r), str_of(id), &x), 0);
	return x;
}

static void pause_shards(struct rig *r, uint32_t old_count)
{
	assert_int_equal(rig_do(r, CMD_SHARDS_PAUSE, &(struct cmd_shards_pause){ S("jobs"), S(ID), old_count }), 0);
}

static bool is_growing(struct rig *r)
{
	return fsm_topic_is_growing(rig_read(r), S("jobs"));
}

static void test_a_growth_waits_for_each_release_or_lease(void **state)
{
	struct rig *r = *state;
	struct fsm_outdated_shard awaited;
	const uint64_t token = begin(r);
	assert_int_equal(do_place(r, "jobs", ID, 1, "w2"), 0);
	const struct fsm_replicas last = set_of(r, "jobs", 1);
	pause_shards(r, 2);
	release(r, "w1", token - 1);
	assert_int_equal(fsm_get_outdated_shard(rig_read(r), S("jobs"), 0, &awaited), 0);
	release(r, "w1", token);
	assert_owner(r, "w1");
	assert_true(token_of(r) > fsm_log_epoch(&last));

	pause_shards(r, 3); /* A second growth must not wait for a token that no worker has been given. */
	assert_int_equal(fsm_first_outdated_shard(rig_read(r), S("jobs"), &awaited), 0);
	assert_int_equal(awaited.partition, 1);
	assert_int_equal(awaited.count, 2);
	expire_worker(r, "w2");
	assert_false(is_growing(r));
	assert_int_equal(worker_extra(r, "w1").broker.revoked, r->index);
}

static void test_a_start_is_timed_from_the_end_of_the_pause(void **state)
{
	struct rig *r = *state;
	const uint64_t token = begin(r);
	const struct cmd_worker_status status = { S("w2"), S(SESSION), .reports_states = true };
	const struct cmd_workers_timeout timeout = { 60000 };
	assert_int_equal(rig_do(r, CMD_WORKER_STATUS, &status), 0);
	pause_shards(r, 1);
	assert_int_equal(do_place(r, "jobs", ID, 1, "w2"), 0);
	r->time_ms += timeout.stall_ms;
	assert_int_equal(rig_do(r, CMD_WORKERS_TIMEOUT, &timeout), 0);
	release(r, "w1", token);
	assert_int_equal(rig_do(r, CMD_WORKERS_TIMEOUT, &timeout), 0);
	assert_false(fsm_get_run(rig_read(r), S("jobs"), 1).is_stalled);
	r->time_ms += timeout.stall_ms;
	assert_int_equal(rig_do(r, CMD_WORKERS_TIMEOUT, &timeout), 0);
	assert_true(fsm_get_run(rig_read(r), S("jobs"), 1).is_stalled);
}

static void test_a_new_shard_that_is_placed_after_the_pause_starts_as_planned(void **state)
{
	struct rig *r = *state;
	const uint64_t token = begin(r);
	const struct cmd_worker_status status = { S("w2"), S(SESSION), .reports_states = true };
	assert_int_equal(rig_do(r, CMD_WORKER_STATUS, &status), 0);
	pause_shards(r, 1);
	release(r, "w1", token);
	assert_false(is_growing(r));
	assert_int_equal(do_place(r, "jobs", ID, 1, "w2"), 0);
	const struct fsm_run run = fsm_get_run(rig_read(r), S("jobs"), 1);
	assert_true(run.is_planned && fsm_run_is_starting(&run));
}

static void test_a_fence_replaces_the_pause_after_a_delete_or_a_restore(void **state)
{
	struct rig *r = *state;
	const uint64_t token = begin(r);
	pause_shards(r, 2);
	assert_int_equal(do_delete(r, "jobs", ID), 0);
	create_stateless(r);
	assert_false(is_growing(r));
	assert_int_equal(do_place(r, "jobs", ID, 0, "w2"), FSM_LEASE_ACTIVE);

	release(r, "w1", token);
	assert_int_equal(do_place(r, "jobs", ID, 0, "w2"), 0);
	pause_shards(r, 2);
	assert_true(is_growing(r));
	restore(r);
	assert_false(is_growing(r));
	assert_true(fsm_is_fenced(rig_read(r), S("jobs")));
}

static void test_a_heartbeat_that_comes_too_early_wakes_the_target_again(void **state)
{
	struct rig *r = *state;
	const struct cmd_broker_renew renewal = { S("w2"), S(SESSION), 1, LEASE_MS };
	begin(r);
	send_status(r, "w2", 0);
	assert_int_equal(move(r, "w1", "w2"), 0);
	assert_int_equal(rig_do(r, CMD_BROKER_RENEW, &renewal), 0);
	const raft_index version = r->index;
	assert_int_equal(worker_extra(r, "w2").broker.revoked, version);
	send_status(r, "w2", version);
	assert_int_equal(rig_do(r, CMD_BROKER_RENEW, &renewal), 0);
	assert_int_equal(worker_extra(r, "w2").broker.revoked, version);
}

static void test_an_expiry_delays_the_new_registrations_of_its_name_and_user(void **state)
{
	struct rig *r = *state;
	begin(r);
	add_users_worker(r, HOST(0), "ann");
	add_users_worker(r, HOST(1), "ann");
	add_users_worker(r, HOST(2), "ann");
	add_users_worker(r, HOST(3), "bob");
	expire_worker(r, HOST(1));
	assert_false(worker_extra(r, HOST(0)).last_resort);
	assert_true(worker_extra(r, HOST(2)).last_resort);
	assert_false(worker_extra(r, HOST(3)).last_resort);

	add_users_worker(r, HOST(4), "ann");
	expire_worker(r, HOST(4)); /* It had no shard, so the delay was long enough. */
	add_users_worker(r, HOST(5), "ann");
	assert_int_equal(worker_extra(r, HOST(5)).observed.failures, 1);
	assert_int_equal(do_place(r, "jobs", ID, 1, HOST(5)), 0);
	expire_worker(r, HOST(5));
	add_users_worker(r, HOST(6), "ann");
	assert_int_equal(worker_extra(r, HOST(6)).observed.failures, 2);

	r->time_ms += FSM_WORKER_NAME_MS;
	assert_int_equal(rig_do(r, CMD_WORKERS_TIMEOUT, &(struct cmd_workers_timeout){ 1 }), 0);
	send_report(r, HOST(6), (struct cmd_worker_report){ .gone = true });
	add_users_worker(r, HOST(7), "ann");
	assert_false(worker_extra(r, HOST(7)).last_resort);
}

static void test_a_name_lists_its_lost_workers_but_a_restart_only_once(void **state)
{
	struct rig *r = *state;
	struct arena arena = { 0 };
	begin(r);
	add_users_worker(r, HOST(0), "ann");
	const raft_index first = worker_extra(r, HOST(0)).broker.registration;
	expire_worker(r, HOST(0));
	add_users_worker(r, HOST(1), "ann");
	const raft_index restart = worker_extra(r, HOST(1)).broker.registration;
	expire_worker(r, HOST(1));

	const struct fsm_worker_names names = fsm_list_worker_names(rig_read(r), &arena);
	assert_int_equal(names.count, 1);
	assert_int_equal(names.items[0].lost.count, 1);
	const struct fsm_lost_worker *lost = names.items[0].lost.items;
	assert_true(lost->registration == restart && restart > first);
	assert_int_equal(lost->expired_ms, names.items[0].expired_ms);
	assert_true(str_eq(lost->topics, names.items[0].topics) && str_is(lost->tags, "{}"));
	arena_fini(&arena);
}

static void test_workers_stay_out_of_what_the_apply_thread_reloads(void **state)
{
	struct rig *r = *state;
	const struct fsm_members *members;
	struct err e;
	begin(r);
	const uint64_t version = fsm_non_worker_version(r->f);
	add_worker(r, "w7", "jobs");
	add_worker(r, "w8", "jobs");
	add_worker(r, "w9", "jobs");
	send_report(r, "w7", (struct cmd_worker_report){ .leaving = true });
	send_report(r, "w7", (struct cmd_worker_report){ .gone = true });
	expire_worker(r, "w8");
	assert_int_equal(fsm_non_worker_version(r->f), version);

	assert_int_equal(do_join(r, "n9", 1), 0);
	assert_int_not_equal(fsm_non_worker_version(r->f), version);
	rig_read(r);
	assert_int_equal(fsm_reader_non_workers(&r->reader, &members, &e), 0);
	assert_non_null(fsm_members_find(members, S("n9")));
	assert_int_equal(members->workers->count, 0);
	fsm_members_unref(members);
	assert_int_equal(fsm_reader_members(&r->reader, &members, &e), 0);
	assert_non_null(fsm_members_find_any(members, S("w9")));
}

static void test_each_crash_counts_although_the_restart_precedes_the_expiry(void **state)
{
	struct rig *r = *state;
	const char *const ids[] = { HOST(0), HOST(1), HOST(2), HOST(3), HOST(4) };
	begin(r);
	add_users_worker(r, ids[0], "ann");
	for (unsigned crashes = 1; crashes <= 4; crashes++) {
		const char *crashed = ids[crashes - 1], *restarted = ids[crashes];
		const struct cmd_broker_renew renewal = { str_of(crashed), S(SESSION), 1, LEASE_MS };
		assert_int_equal(do_place(r, "jobs", ID, 1, crashed), 0);
		assert_int_equal(rig_do(r, CMD_BROKER_RENEW, &renewal), 0);
		add_users_worker(r, restarted, "ann");
		expire_worker(r, crashed);
		assert_int_equal(worker_extra(r, restarted).observed.failures, crashes);
	}
}

static void test_a_cordon_labels_and_maintenance_survive_a_crash(void **state)
{
	struct rig *r = *state;
	const struct str id = S(HOST(1));
	const struct str_pair label = { S("spot"), S("yes") };
	const struct cmd_maintenance_start grant = {
		.members = { &id, 1 }, .reason = S("kernel"), .author = S("ann"), .for_s = 60
	};
	begin(r);
	add_users_worker(r, HOST(1), "ann");
	assert_int_equal(rig_do(r, CMD_MEMBER_CORDON, &(struct cmd_member_cordon){ id, true }), 0);
	assert_int_equal(rig_do(r, CMD_MEMBER_LABELS, &(struct cmd_member_labels){ id, { &label, 1 } }), 0);
	assert_int_equal(rig_do(r, CMD_MAINTENANCE_START, &grant), 0);
	expire_worker(r, HOST(1));
	add_users_worker(r, HOST(2), "ann");
	add_users_worker(r, HOST(3), "ann");
	assert_false(worker_extra(r, HOST(3)).cordoned);
	const struct fsm_member_extra x = worker_extra(r, HOST(2));
	assert_true(x.cordoned);
	assert_true(str_is(x.labels, "{\"spot\":\"yes\"}"));
	assert_true(str_is(x.maintenance.reason, "kernel"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		CASE(test_only_the_owners_release_completes_a_move),
		CASE(test_shards_and_stored_partitions_stay_apart),
		CASE(test_a_worker_is_forgotten_once_it_is_silent_and_has_no_lease),
		CASE(test_a_new_topic_waits_for_the_releases_of_the_deleted_one),
		CASE(test_a_new_topic_waits_for_the_leases_of_the_deleted_one_in_format_8),
		CASE(test_a_restore_forgets_the_workers_and_waits_for_their_leases),
		CASE(test_a_restored_partition_gets_no_worker),
		CASE(test_a_hold_fences_only_a_cluster_without_shards_of_its_own),
		CASE(test_only_a_later_heartbeat_of_the_target_confirms_a_move),
		CASE(test_a_growth_waits_for_each_release_or_lease),
		CASE(test_a_start_is_timed_from_the_end_of_the_pause),
		CASE(test_a_new_shard_that_is_placed_after_the_pause_starts_as_planned),
		CASE(test_a_fence_replaces_the_pause_after_a_delete_or_a_restore),
		CASE(test_a_heartbeat_that_comes_too_early_wakes_the_target_again),
		CASE(test_an_expiry_delays_the_new_registrations_of_its_name_and_user),
		CASE(test_a_name_lists_its_lost_workers_but_a_restart_only_once),
		CASE(test_workers_stay_out_of_what_the_apply_thread_reloads),
		CASE(test_each_crash_counts_although_the_restart_precedes_the_expiry),
		CASE(test_a_cordon_labels_and_maintenance_survive_a_crash),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
