/* The brokers of protocol_world.h, with fault reports and a look at health. */
#ifndef TESTS_SUPPORT_SERVING_WORLD_H
#define TESTS_SUPPORT_SERVING_WORLD_H

#include "tests/support/protocol_world.h"

#define OLD "'features':['lease','min_in_sync','fencing','log_ends']"
#define NEW "'features':['lease','min_in_sync','fencing','log_ends','protocol_3']"
#define EARLY "'features':['lease','min_in_sync','fencing','log_ends','protocol_3','early_handover']"
#define SIX "'features':['lease','min_in_sync','fencing','log_ends','protocol_3','protocol_6']"

static unsigned sequence;

static inline void create_fleet(const char *broker_fields, const char *topic_fields)
{
	world.stamps_follow_clock = true;
	begin(broker_fields, topic_fields);
}

static inline void start(const char *broker_fields, const char *topic_fields)
{
	create_fleet(broker_fields, topic_fields);
	report(1, 0, 0, 0);
	hear("123", 5); /* A new controller trusts no unanswered prompt. */
}

static inline void report_epoch(int broker, const char *state, unsigned long long epoch)
{
	assert_int_equal(call(broker, SVC_MEMBER_FAULTS,
	                      "{'sequence':%u,'replicas':[{'topic':'t','topic_id':'" ID1 "','partition':0,"
	                      "'leader_epoch':%llu,'state':'%s','reason':'disk on fire'}]}",
	                      ++sequence, epoch, state),
	                 200);
}

static inline void report_state(int broker, const char *state)
{
	describe();
	report_epoch(broker, state, seen.epoch);
	run(100);
}

static inline void withdraw(int broker)
{
	assert_int_equal(call(broker, SVC_MEMBER_FAULTS, "{'sequence':%u}", ++sequence), 200);
	run(100);
}

static inline bool shows(int broker, enum svc_op op, const char *text)
{
	assert_int_equal(call(broker, op, "%s", ""), 200);
	return strstr(last.body, text) != NULL;
}
#define MEMBER_HAS(broker, text) shows(broker, SVC_MEMBER_GET, text)
#define HEALTH_HAS(text) shows(0, SVC_HEALTH, text)
#define ROUTE_HAS(text) shows(0, SVC_TOPIC_ROUTES, text)

#endif /* TESTS_SUPPORT_SERVING_WORLD_H */
