/* The calling thread puts its message into a slot of a bounded ring; one thread makes lines of them and writes those,
 * so that neither a full pipe behind stderr nor the line's form delays anybody. Errors are the exception only in one
 * way: log_stop and abnormal exits write what is queued. */
#include "base/log.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/clock.h"
#include "base/log_record.h"
#include "base/queue.h"

#define RING_LINES 1024u
#define GATHER_BYTES (64u << 10) /* of one write */

static struct {
	_Atomic int level;
	_Atomic int format;
	char node[128];
	struct queue *ring; /* NULL while no writer runs */
	struct wake wake;
	pthread_t thread;
	_Atomic bool running;
	_Atomic uint64_t dropped;
	void (*sink)(void *arg, enum log_level level, const char *line);
	void *sink_arg;
} g = { .level = LOG_LEVEL_INFO };

void log_configure(enum log_level level, enum log_format format)
{
	atomic_store(&g.level, (int)level);
	atomic_store(&g.format, (int)format);
}

void log_set_node(const char *node)
{
	log_quote(g.node, sizeof(g.node), node, strlen(node));
}

void log_set_sink(void (*fn)(void *arg, enum log_level level, const char *line), void *arg)
{
	g.sink = fn;
	g.sink_arg = arg;
}

uint64_t log_dropped(void)
{
	return atomic_load(&g.dropped);
}

static thread_local bool is_thread_muted;

void log_mute_thread(bool is_muted)
{
	is_thread_muted = is_muted;
}

bool log_enabled(enum log_level level)
{
	return !is_thread_muted && (int)level <= atomic_load_explicit(&g.level, memory_order_relaxed);
}

static void write_all(const struct buf *lines)
{
	const uint8_t *text = lines->data;
	size_t left = lines->len;
	while (left) {
		const ssize_t n = write(STDERR_FILENO, text, left);
		if (n <= 0)
			return; /* nobody reads stderr: there is nowhere left to say so */
		text += n;
		left -= (size_t)n;
	}
}

static void put_line(struct buf *out, const struct log_record *r)
{
	log_record_render(r, (enum log_format)atomic_load_explicit(&g.format, memory_order_relaxed), g.node, out);
}

static void write_now(const struct log_record *r)
{
	struct buf line = { 0 };
	put_line(&line, r);
	if (g.sink)
		g.sink(g.sink_arg, r->level, buf_cstr(&line));
	else
		write_all(&line);
	buf_fini(&line);
}

/* This warning bypasses the ring, which may still be full. */
static void warn_dropped(const char *fmt, ...) PRINTF_LIKE(1, 2);
static void warn_dropped(const char *fmt, ...)
{
	struct log_record r;
	va_list ap;
	va_start(ap, fmt);
	log_record_fill(&r, LOG_LEVEL_WARN, "log.dropped", fmt, &ap);
	va_end(ap);
	write_now(&r);
}

/* ---- the writer ---- */

/* Everything that is queued, in as few writes as it takes. */
static void write_queued(void)
{
	const struct log_record *s;
	struct buf lines = { 0 };
	while ((s = queue_first(g.ring)) != NULL) {
		if (lines.len > GATHER_BYTES) {
			write_all(&lines);
			buf_clear(&lines);
		}
		put_line(&lines, s);
		queue_drop(g.ring);
	}
	write_all(&lines);
	buf_fini(&lines);
}

static void *writer_main(void *arg)
{
	(void)arg;
	uint64_t told = 0;
	for (;;) {
		const bool last_round = !atomic_load(&g.running);
		write_queued();
		const uint64_t dropped = atomic_load(&g.dropped);
		if (dropped != told) {
			warn_dropped("lines=%" PRIu64, dropped - told);
			told = dropped;
		}
		if (last_round)
			return NULL;
		wake_prepare(&g.wake);
		if (queue_is_empty(g.ring) && atomic_load(&g.running))
			wake_wait(&g.wake, -1);
		wake_clear(&g.wake);
	}
}

void log_start(void)
{
	if (g.ring)
		return;
	wake_init(&g.wake);
	g.ring = queue_new(RING_LINES, sizeof(struct log_record), &g.wake);
	atomic_store(&g.running, true);
	if (pthread_create(&g.thread, NULL, writer_main, NULL) != 0) {
		/* Lines are then written directly, as before log_start. */
		queue_free(g.ring);
		g.ring = NULL;
		wake_fini(&g.wake);
	}
}

void log_stop(void)
{
	if (!g.ring)
		return;
	atomic_store(&g.running, false);
	wake_signal(&g.wake);
	pthread_join(g.thread, NULL);
	queue_free(g.ring);
	g.ring = NULL;
	wake_fini(&g.wake);
}

void log_write(enum log_level level, const char *event, const char *fmt, ...)
{
	if (!log_enabled(level))
		return;
	struct log_record own;
	struct log_record *s = g.ring && !g.sink ? queue_claim(g.ring) : &own;
	if (!s) {
		atomic_fetch_add(&g.dropped, 1);
		return;
	}
	va_list ap;
	va_start(ap, fmt);
	log_record_fill(s, level, event, fmt, &ap);
	va_end(ap);
	if (s == &own)
		write_now(s);
	else
		queue_publish(g.ring, s);
}

bool log_allow(struct log_limit *l, uint64_t every_ms)
{
	const uint64_t now = clock_mono_ms();
	if (l->last_ms && now - l->last_ms < every_ms) {
		l->skipped++;
		return false;
	}
	l->last_ms = now;
	l->skipped = 0;
	return true;
}
