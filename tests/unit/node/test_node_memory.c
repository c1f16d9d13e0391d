/* What a snapshot costs in memory, at any size of the state: taking one, and getting one from the leader, with its
 * chunks on their way and putting it in place. Counted is what malloc hands out beyond what was there before. */
#include "tests/support/node_snap.h"

#include <malloc.h>

/* ---- counting ---- */

static size_t live, peak;

/* But for the page lists of LMDB's write transactions, of 1 and 2 MiB: every entry that is applied takes them. */
static size_t size_of(const volatile void *p)
{
	const size_t size = malloc_usable_size((void *)(uintptr_t)p);
	const size_t mib = size >> 20;
	return (mib == 1 || mib == 2) && size % (1u << 20) < 8192 ? 0 : size;
}

static void on_malloc(const volatile void *p)
{
	live += size_of(p);
	if (live > peak)
		peak = live;
}

static void on_free(const volatile void *p)
{
	live -= size_of(p);
}

#if defined(__SANITIZE_ADDRESS__)
void __sanitizer_malloc_hook(const volatile void *p, size_t size);
void __sanitizer_free_hook(const volatile void *p);

void __sanitizer_malloc_hook(const volatile void *p, size_t size)
{
	(void)size;
	on_malloc(p);
}

void __sanitizer_free_hook(const volatile void *p)
{
	on_free(p);
}
#else
void *__libc_malloc(size_t size);
void *__libc_calloc(size_t n, size_t size);
void *__libc_realloc(void *p, size_t size);
void __libc_free(void *p);

void *malloc(size_t size)
{
	void *p = __libc_malloc(size);
	on_malloc(p);
	return p;
}

void *calloc(size_t n, size_t size)
{
	void *p = __libc_calloc(n, size);
	on_malloc(p);
	return p;
}

void *realloc(void *old, size_t size)
{
	on_free(old);
	void *p = __libc_realloc(old, size);
	on_malloc(p);
	return p;
}

void free(void *p)
{
	on_free(p);
	__libc_free(p);
}
#endif

static size_t begin_count(void)
{
	peak = live;
	return live;
}

/* ---- a state of some size ---- */

#define DOCUMENT (250u << 10)

static void put_document(struct world *w, size_t leader, int64_t version)
{
	char *text = mem_alloc(DOCUMENT);
	memset(text, 'v', DOCUMENT);
	memcpy(text, "{\"a\":\"", 6);
	memcpy(text + DOCUMENT - 2, "\"}", 2);
	const struct cmd_schema_put c = { .topic = STR_LIT("large"), .version = version, .schema = { text, DOCUMENT } };
	const struct entry_header h = { .actor = STR_LIT("tester"), .origin = STR_LIT("n1") };
	struct entry_builder b;
	struct slab *entry;
	entry_builder_init(&b);
	entry_builder_add(&b, CMD_SCHEMA_PUT, &c);
	assert_int_equal(entry_builder_finish(&b, &h, &entry, NULL), 0);
	entry_builder_fini(&b);
	mem_free(text);
	world_propose_entry(w, leader, entry, 1, 0, CMD_SCHEMA_PUT);
	assert_int_equal(world_wait(w, leader).code, 0);
}

static int setup(void **state)
{
	const int rc = world_setup(state, 3);
	struct world *w = *state;
	for (size_t i = 0; i < 3; i++) {
		w->nodes[i].options.segment_bytes = 512u << 10;
		w->nodes[i].options.snapshot_entries = 1u << 30;
		w->nodes[i].options.chunk_bytes = 4096; /* so that what is on its way counts for little */
	}
	return rc;
}

/* Two servers with a snapshot of so many documents, and a third that is down and needs it. Returns the leader. */
static size_t prepare(struct world *w, int documents)
{
	size_t leader = start_three(w);
	world_create(w, leader, "large");
	world_run(w, 200);
	world_stop(w, 2);
	leader = await_leader_but(w, 2);
	for (int i = 1; i <= documents; i++)
		put_document(w, leader, i);
	world_run(w, 200);
	snap_take(w, leader);
	world_create(w, leader, "small");
	return leader;
}

static void measure(struct world *w, int documents)
{
	const size_t leader = prepare(w, documents);
	size_t before = begin_count();
	snap_take(w, leader);
	const size_t taking = peak - before;

	world_start(w, 2);
	world_until(w, world_status(w, 2).snapshots.received != 0); /* what a start takes is there */
	before = begin_count();
	world_until(w, world_status(w, 2).snapshots.installed == 1);
	const size_t installing = peak - before;
	expect_equal_states(w);
	print_message("%u KiB of documents: taking %zu bytes, transfer and installing %zu\n",
	              (unsigned)documents * (DOCUMENT >> 10), taking, installing);
	assert_true(taking < 640u << 10); /* the dirty pages of one commit to the copy */
	assert_true(installing < 100u << 10);
}

static void test_small_state_is_cheap(void **state)
{
	measure(*state, 4);
}

static void test_larger_state_costs_no_more(void **state)
{
	measure(*state, 40);
}

/* The whole of it: chunks as large as they are, in the queues of both ends, from the start of who gets it. What stays
 * is the server's own. */
static void test_transfer_with_its_queues_is_bounded(void **state)
{
	struct world *w = *state;
	for (size_t i = 0; i < 3; i++)
		w->nodes[i].options.chunk_bytes = 0;
	snap_take(w, prepare(w, 40));
	begin_count();
	world_start(w, 2);
	world_until(w, world_status(w, 2).snapshots.installed == 1);
	expect_equal_states(w);
	print_message("a transfer takes %zu bytes at most\n", peak - live);
	assert_true(peak - live < 1u << 20);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_small_state_is_cheap, setup, world_teardown),
		cmocka_unit_test_setup_teardown(test_larger_state_costs_no_more, setup, world_teardown),
		cmocka_unit_test_setup_teardown(test_transfer_with_its_queues_is_bounded, setup, world_teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
