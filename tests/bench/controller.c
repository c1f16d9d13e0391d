/* Controller work for instruction counts, on 30 brokers with 1,000 partitions of three replicas.
 *
 *   controller evict N      N brokers stop and leave the in-sync sets
 *   controller failover N   the same, and the shipped policy replaces them as leaders
 */
#include "tests/support/control_world.h"

enum { BROKERS = 30, TOPICS = 10, PARTITIONS = 100 };

static char ids[BROKERS][16];

static void create_replicated(const char *name)
{
	const struct cmd_topic_replicas three = { str_of(name), S(ID1), .replicas = { .value = 3, .set = true } };
	struct entry_builder b;
	struct slab *entry;
	uint64_t command;
	create(name, PARTITIONS);
	entry_builder_init(&b);
	entry_builder_add(&b, CMD_TOPIC_REPLICAS, &three);
	for (int p = 0; p < PARTITIONS; p++) {
		const struct str on[] = { str_of(ids[p % BROKERS]), str_of(ids[(p + 10) % BROKERS]),
			                  str_of(ids[(p + 20) % BROKERS]) };
		entry_builder_add(&b, CMD_REPLICAS_PLACE,
		                  &(struct cmd_replicas_place){ str_of(name), S(ID1), p, { on, 3 } });
	}
	assert_int_equal(entry_builder_finish(&b, &(struct entry_header){ .origin = S("n1") }, &entry, NULL), 0);
	assert_int_equal(apply_entry(entry, &command), 0);
	slab_unref(entry);
	entry_builder_fini(&b);
}

int main(int argc, char **argv)
{
	const unsigned long count = argc == 3 ? strtoul(argv[2], NULL, 10) : 0;
	if (count < 1 || count > 10 || (strcmp(argv[1], "evict") != 0 && strcmp(argv[1], "failover") != 0)) {
		fprintf(stderr, "usage: controller evict|failover 1..10\n");
		return 2;
	}
	setup(NULL);
	assert_int_equal(apply_command(CMD_MIGRATE_4, &(struct cmd_migrate){ 1024 }), 0);
	for (int i = 0; i < BROKERS; i++) {
		snprintf(ids[i], sizeof(ids[i]), "b%02d", i);
		add_broker(ids[i]);
	}
	for (char name[] = "a"; name[0] < 'a' + TOPICS; name[0]++)
		create_replicated(name);
	for (size_t i = 0; i < count; i++)
		assert_int_equal(apply_command(CMD_BROKER_STOP, &(struct cmd_name){ str_of(ids[i]) }), 0);
	if (strcmp(argv[1], "failover") == 0) {
		begin_term();
		run(200);
		assert_int_equal(owned(ids[count - 1]), 0);
	}
	return teardown(NULL);
}
