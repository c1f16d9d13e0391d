/* A whole session of a peer that belongs to the cluster and lies: frames of every kind, raft messages out of place, and
 * an image of the state in chunks, true, damaged or in disorder.
 *
 * The node under attack is real, with its log and its database; its directory is copied for each input from one that a
 * cluster of three wrote. The input is a list of steps, each begun by one byte:
 *
 *   & 7 = 0     u8 frame type, u16 length, bytes: a frame as it came
 *         1, 2  a raft message: u8 type, then what distinguishes term, index, log term, commit, hint and round from
 *               what would be right (s8 each), u8 flags, u8 entries, each u8 kind, u8 length, bytes
 *         3 - 6 the next chunk of a true image: u8 how: 0 = right, else a wrong offset, size, index, or a flipped byte
 *         7     u8: so many steps of 5 ms pass
 *   & 8         the third server speaks, not the second
 *
 * What must hold beside memory safety: the node goes on or says why it stopped; its state fits together whatever it was
 * sent; what it keeps can be opened again, or is refused in words. */
#include "tests/support/node_world.h"

#include <fcntl.h>

#include "node/snapshot/files.h"
#include "node/wire.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define CHUNK 16384
#define STEPS_MAX 64

struct input {
	const uint8_t *p;
	size_t len;
};

static struct {
	struct world w;
	bool ready;
	size_t victim;
	struct net_hello liars[2];
	char kept[160]; /* the victim's directory as it was */
	raft_term term; /* of the cluster */
	raft_index last, commit;
	struct snapfile_info info;
	uint8_t *image;
	uint64_t sent; /* bytes of it */
	struct wire_out out;
} g;

static uint8_t take(struct input *in)
{
	if (in->len == 0)
		return 0;
	in->len--;
	return *in->p++;
}

static struct str take_bytes(struct input *in, size_t len)
{
	const size_t n = len < in->len ? len : in->len;
	const struct str s = { (const char *)in->p, n };
	in->p += n;
	in->len -= n;
	return s;
}

/* ---- the cluster that was ---- */

static void read_image(const char *dir, const struct node_status *s)
{
	char path[SNAPFILE_PATH_MAX];
	struct err e;
	snapfile_path(dir, s->snapshots.index, s->snapshots.term, path);
	if (snapfile_read_info(path, &g.info, &e) != 0)
		fail_msg("%s", e.msg);
	g.image = malloc(g.info.file_len);
	const int fd = open(path, O_RDONLY);
	assert_int_equal(pread(fd, g.image, g.info.file_len, 0), g.info.file_len);
	close(fd);
}

static void clean_up(void)
{
	world_remove_tree(g.w.root);
}

/* The victim misses what the others write; they have an image that holds it. */
static void build_cluster(void)
{
	struct world *w = &g.w;
	world_init(w, 3);
	(void)atexit(clean_up);
	for (size_t i = 0; i < w->count; i++) {
		w->nodes[i].options.segment_bytes = 64u << 10;
		w->nodes[i].options.snapshot_entries = 8;
		w->nodes[i].options.snapshot_interval_s = 1;
		world_start(w, i);
	}
	world_until(w, world_leader(w) < WORLD_NODES);
	const size_t leader = world_leader(w);
	const raft_index seen = world_create(w, leader, "seen");
	g.victim = (leader + 1) % 3;
	world_until(w, world_applied(w, g.victim) >= seen);
	g.commit = g.last = world_status(w, g.victim).last_index;
	world_stop(w, g.victim);
	for (unsigned i = 0; world_status(w, leader).snapshots.index <= g.last; i++) {
		char name[16];
		snprintf(name, sizeof(name), "t%u", i);
		world_create(w, leader, name);
	}
	const struct node_status s = world_status(w, leader);
	read_image(w->nodes[leader].dir, &s);
	g.term = node_term(w->nodes[leader].node);
	for (size_t i = 0, liar = 0; i < w->count; i++) {
		if (i == g.victim)
			continue;
		node_self_hello(w->nodes[i].node, &g.liars[liar++]);
		world_stop(w, i);
	}
	snprintf(g.kept, sizeof(g.kept), "%s/kept", w->root);
	assert_int_equal(rename(w->nodes[g.victim].dir, g.kept), 0);
	g.ready = true;
}

/* ---- one node, attacked ---- */

static void copy_file(const char *from, const char *to)
{
	static uint8_t bytes[1 << 20];
	const int in = open(from, O_RDONLY), out = open(to, O_WRONLY | O_CREAT | O_TRUNC, 0600);
	assert_true(in >= 0 && out >= 0);
	for (ssize_t n = read(in, bytes, sizeof(bytes)); n > 0; n = read(in, bytes, sizeof(bytes)))
		assert_int_equal(write(out, bytes, (size_t)n), n);
	close(in);
	close(out);
}

static void copy_tree(const char *from, const char *to)
{
	DIR *d = opendir(from);
	assert_non_null(d);
	assert_int_equal(mkdir(to, 0700), 0);
	for (const struct dirent *e = readdir(d); e; e = readdir(d)) {
		char a[512], b[512];
		struct stat st;
		if (strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0)
			continue;
		snprintf(a, sizeof(a), "%s/%s", from, e->d_name);
		snprintf(b, sizeof(b), "%s/%s", to, e->d_name);
		assert_int_equal(stat(a, &st), 0);
		if (S_ISDIR(st.st_mode))
			copy_tree(a, b);
		else
			copy_file(a, b);
	}
	closedir(d);
}

static void on_answer(void *arg, const struct net_hello *from, uint16_t type, struct slab *slab, const uint8_t *body,
                      size_t len)
{
	(void)arg;
	(void)from;
	(void)type;
	(void)slab;
	(void)body;
	(void)len;
}

/* The liars are there to be dialled and to hear answers, no more. */
static void place_liars(bool there)
{
	static max_align_t nobody;
	for (size_t i = 0; i < g.w.count; i++) {
		struct world_node *x = &g.w.nodes[i];
		if (i == g.victim)
			continue;
		x->node = there ? (struct node *)(void *)&nobody : NULL;
		x->net.link_count = 0;
		x->net.hooks.on_frame = on_answer;
	}
}

static void pass(size_t steps)
{
	struct world *w = &g.w;
	for (size_t i = 0; i < steps; i++) {
		world_mono_ms += WORLD_STEP_MS;
		world_wall_ms += WORLD_STEP_MS;
		world_pump_links(w, g.victim);
		world_deliver(w);
		(void)node_turn(w->nodes[g.victim].node, world_mono_ms);
		world_turn_threads(w, g.victim);
	}
}

static void send_msg(const struct net_hello *from, struct raft_msg *m)
{
	size_t count;
	m->from = from->incarnation;
	m->to = g.w.nodes[g.victim].net.self.incarnation;
	wire_put_msg(&g.out, from->cluster_id, m);
	const struct net_piece *pieces = wire_pieces(&g.out, &count);
	size_t len = 0;
	for (size_t i = 0; i < count; i++)
		len += pieces[i].len;
	struct slab *s = slab_new(len);
	for (size_t i = 0; i < count; i++) {
		memcpy(s->data + s->len, pieces[i].p, pieces[i].len);
		s->len += pieces[i].len;
	}
	world_post(&g.w, g.victim, from, WIRE_RAFT, s);
}

static void send_raw(const struct net_hello *from, struct input *in)
{
	const uint8_t type = take(in);
	const size_t len = take(in);
	const struct str bytes = take_bytes(in, len | (size_t)take(in) << 8);
	struct slab *s = slab_new(bytes.len);
	if (bytes.len)
		memcpy(s->data, bytes.p, bytes.len);
	s->len = bytes.len;
	world_post(&g.w, g.victim, from, type, s);
}

/* Off by as much as the input says; never below 0. */
static uint64_t near(uint64_t truth, struct input *in)
{
	const int8_t off = (int8_t)take(in);
	return off < 0 && (uint64_t)-off > truth ? 0 : truth + (uint64_t)off;
}

static void send_raft(const struct net_hello *from, struct input *in)
{
	struct entry entries[4];
	struct slab *slabs[4] = { 0 };
	struct raft_msg m = { .type = (enum raft_msg_type)(1 + take(in) % RAFT_MSG_SNAPSHOT_REPLY) };
	m.term = near(g.term, in);
	m.index = near(g.last, in);
	m.log_term = near(g.term, in);
	m.commit = near(g.commit, in);
	m.hint = near(g.last, in);
	m.round = near(1, in);
	const uint8_t flags = take(in);
	m.flag = flags & 1;
	m.hint_term = flags & 2 ? g.term : 0;
	m.entry_count = m.type == RAFT_MSG_APPEND ? take(in) % 5 : 0;
	for (size_t i = 0; i < m.entry_count; i++) {
		const uint8_t kind = take(in);
		const struct str bytes = take_bytes(in, take(in));
		slabs[i] = slab_new(bytes.len + 1);
		memcpy(slabs[i]->data, bytes.len ? bytes.p : "", bytes.len);
		slabs[i]->len = bytes.len;
		entries[i] = (struct entry){ .index = m.index + 1 + i,
			                     .term = flags & 4 ? m.log_term : m.term,
			                     .kind = kind % 4,
			                     .len = (uint32_t)bytes.len,
			                     .data = slabs[i]->data,
			                     .slab = slabs[i] };
	}
	m.entries = entries;
	send_msg(from, &m);
	for (size_t i = 0; i < m.entry_count; i++)
		slab_unref(slabs[i]);
}

static void send_chunk(const struct net_hello *from, struct input *in)
{
	const uint8_t how = take(in);
	const uint64_t left = g.info.file_len - g.sent;
	struct slab *s = slab_new(CHUNK);
	s->len = left < CHUNK ? left : CHUNK;
	memcpy(s->data, g.image + g.sent, s->len);
	if (how & 1)
		s->data[(how * 997u) % s->len] ^= 1;
	struct raft_msg m = { .type = RAFT_MSG_SNAPSHOT,
		              .term = g.term + (how >> 6),
		              .index = g.info.index + (how >> 1 & 1),
		              .log_term = g.info.term,
		              .offset = how & 4 ? take(in) * 512u : g.sent,
		              .size = how & 8 ? near(g.info.file_len, in) : g.info.file_len,
		              .data = s->data,
		              .data_len = how & 16 ? take(in) : s->len,
		              .slab = s,
		              .conf = g.sent == 0 || how & 32 ? &g.info.conf : NULL };
	send_msg(from, &m);
	slab_unref(s);
	g.sent = g.sent + CHUNK < g.info.file_len ? g.sent + CHUNK : 0;
}

static void step(struct input *in)
{
	const uint8_t what = take(in);
	const struct net_hello *from = &g.liars[what >> 3 & 1];
	switch (what & 7) {
	case 0: send_raw(from, in); break;
	case 1:
	case 2: send_raft(from, in); break;
	case 7: pass(take(in)); break;
	default: send_chunk(from, in); break;
	}
	pass(2);
}

static void check_state(void)
{
	struct store_txn *t = NULL;
	struct err e = { 0 };
	if (store_begin_read(fsm_store(node_fsm(g.w.nodes[g.victim].node)), &t, &e) != 0 || fsm_check(t, &e) != 0)
		fail_msg("%s", e.msg);
	store_abort(t);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct input in = { data, size };
	struct err e = { 0 };
	if (!g.ready)
		build_cluster();
	struct world_node *victim = &g.w.nodes[g.victim];
	copy_tree(g.kept, victim->dir);
	world_start(&g.w, g.victim);
	place_liars(true);
	pass(2);
	g.sent = 0;
	for (size_t i = 0; i < STEPS_MAX && in.len > 0; i++)
		step(&in);
	check_state();
	place_liars(false);
	world_stop(&g.w, g.victim);
	if (world_try_start(&g.w, g.victim, &e) == 0) {
		check_state();
		world_stop(&g.w, g.victim);
	} else {
		assert_true(e.code != 0 && e.msg[0] != '\0');
	}
	world_deliver(&g.w); /* to nobody */
	world_remove_tree(victim->dir);
	return 0;
}
