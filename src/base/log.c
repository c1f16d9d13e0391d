/* The calling thread puts its message into a slot of a bounded ring; one thread makes lines of them and writes those,
 * so that neither a full pipe behind stderr nor the line's form delays anybody. Errors are the exception only in one
 * way: log_stop and abnormal exits write what is queued. */
#include "base/log.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/clock.h"
#include "base/mem.h"
#include "base/queue.h"

#define LINE_MAX_BYTES 1024u /* longer lines are cut */
#define RING_LINES 1024u
#define GATHER_BYTES (64u << 10) /* of one write */

struct said {
	uint64_t at_ms; /* Unix */
	enum log_level level;
	uint32_t msg;                   /* where the message begins in `text` */
	char text[LINE_MAX_BYTES - 16]; /* event and message, each NUL-terminated */
};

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

bool log_enabled(enum log_level level)
{
	return (int)level <= atomic_load_explicit(&g.level, memory_order_relaxed);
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

/* ---- a line ---- */

static const char *level_name(enum log_level level)
{
	static const char *const names[] = { "error", "warn", "info", "debug" };
	return names[level];
}

/* The time to the second is made once a second. */
static void put_time(struct buf *out, uint64_t ms)
{
	static _Thread_local struct {
		time_t s;
		char text[24];
	} last;
	const time_t s = (time_t)(ms / 1000);
	if (last.s != s) {
		struct tm tm;
		gmtime_r(&s, &tm);
		(void)strftime(last.text, sizeof(last.text), "%Y-%m-%dT%H:%M:%S", &tm);
		last.s = s;
	}
	const unsigned left = (unsigned)(ms % 1000);
	const char end[] = { '.', (char)('0' + left / 100), (char)('0' + left / 10 % 10), (char)('0' + left % 10),
		             'Z' };
	buf_puts(out, last.text);
	buf_put(out, end, sizeof(end));
}

/* How many bytes of a character here would end the line or steer a terminal: C0, DEL, C1, U+2028 and U+2029. */
static size_t control_bytes(const char *at)
{
	const uint8_t *p = (const uint8_t *)at;
	if (p[0] < 0x20 || p[0] == 0x7f)
		return 1;
	if (p[0] == 0xc2 && p[1] >= 0x80 && p[1] < 0xa0)
		return 2;
	return p[0] == 0xe2 && p[1] == 0x80 && (p[2] & 0xfe) == 0xa8 ? 3 : 0;
}

/* A line is one line, whatever a message quotes: in JSON the quoting sees to that, here these become blanks. */
static void put_text(struct buf *out, const struct said *s)
{
	const char *level = level_name(s->level);
	put_time(out, s->at_ms);
	buf_putc(out, ' ');
	buf_puts(out, level);
	buf_put(out, "  ", 6 - strlen(level));
	buf_puts(out, s->text);
	if (g.node[0]) {
		buf_puts(out, " node=");
		buf_puts(out, g.node);
	}
	if (!s->text[s->msg])
		return;
	buf_putc(out, ' ');
	const size_t from = out->len;
	buf_puts(out, s->text + s->msg);
	(void)buf_cstr(out);
	char *msg = (char *)out->data + from;
	for (size_t i = 0, n; msg[i]; i += n ? n : 1) {
		n = control_bytes(msg + i);
		memset(msg + i, ' ', n);
	}
}

/* The message stays one string: its pairs are for people and for grep, the envelope is for machines. */
static void put_json(struct buf *out, const struct said *s)
{
	char quoted[LINE_MAX_BYTES - 256];
	buf_puts(out, "{\"time\":\"");
	put_time(out, s->at_ms);
	buf_puts(out, "\",\"level\":\"");
	buf_puts(out, level_name(s->level));
	buf_puts(out, "\",\"event\":\"");
	buf_puts(out, s->text);
	buf_puts(out, "\",\"node\":\"");
	buf_puts(out, g.node);
	buf_puts(out, "\",\"msg\":\"");
	buf_puts(out, log_quote(quoted, sizeof(quoted), s->text + s->msg, strlen(s->text + s->msg)));
	buf_puts(out, "\"}");
}

/* With its newline; cut if it is too long. */
static void put_line(struct buf *out, const struct said *s)
{
	const size_t from = out->len;
	if (atomic_load_explicit(&g.format, memory_order_relaxed) == LOG_FORMAT_JSON)
		put_json(out, s);
	else
		put_text(out, s);
	if (out->len - from >= LINE_MAX_BYTES - 1) {
		out->len = from + LINE_MAX_BYTES - 5;
		buf_puts(out, "...");
	}
	buf_putc(out, '\n');
}

/* ---- the writer ---- */

/* Everything that is queued, in as few writes as it takes. */
static void write_queued(void)
{
	const struct said *s;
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
			struct buf line = { 0 };
			buf_printf(&line, "warn log.dropped lines=%" PRIu64 "\n", dropped - told);
			write_all(&line);
			buf_fini(&line);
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
	g.ring = queue_new(RING_LINES, sizeof(struct said), &g.wake);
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
	struct said own;
	struct said *s = g.ring && !g.sink ? queue_claim(g.ring) : &own;
	if (!s) {
		atomic_fetch_add(&g.dropped, 1);
		return;
	}
	s->at_ms = clock_wall_ms();
	s->level = level;
	const size_t n = strnlen(event, sizeof(s->text) / 2 - 1);
	memcpy(s->text, event, n);
	s->text[n] = '\0';
	s->msg = (uint32_t)n + 1;
	va_list ap;
	va_start(ap, fmt);
	(void)vsnprintf(s->text + s->msg, sizeof(s->text) - s->msg, fmt, ap); /* too long: the line is cut anyway */
	va_end(ap);
	if (s != &own) {
		queue_publish(g.ring, s);
		return;
	}
	struct buf line = { 0 };
	put_line(&line, s);
	if (g.sink)
		g.sink(g.sink_arg, level, buf_cstr(&line));
	else
		write_all(&line);
	buf_fini(&line);
}

const char *log_quote(char *out, size_t cap, const void *bytes, size_t len)
{
	const uint8_t *p = bytes;
	size_t n = 0;
	for (size_t i = 0; i < len; i++) {
		const uint8_t c = p[i];
		const bool plain = c >= 0x20 && c != 0x7f && c != '"' && c != '\\';
		if (n + (plain ? 1 : 6) + 4 > cap) {
			memcpy(out + n, "...", 3);
			n += 3;
			break;
		}
		if (plain) {
			out[n++] = (char)c;
		} else if (c == '"' || c == '\\') {
			out[n++] = '\\';
			out[n++] = (char)c;
		} else {
			memcpy(out + n, "\\u00", 4);
			out[n + 4] = HEX_DIGITS[c >> 4];
			out[n + 5] = HEX_DIGITS[c & 15];
			n += 6;
		}
	}
	out[n] = '\0';
	return out;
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
