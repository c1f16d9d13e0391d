/* tests/bench/load.c - a load client: N keep-alive connections, one request in flight on each.
 *
 *   load PORT CONNECTIONS seconds S NAMES METHOD TARGET [BODY]
 *   load PORT CONNECTIONS count  N NAMES METHOD TARGET [BODY]
 *
 * CONNECTIONS may be N@RATE: all of them together then begin at most so many requests a second.
 * In TARGET and BODY `%` becomes a name's number: a random one below NAMES for a run of so many seconds, 0, 1, 2...
 * for a run of so many requests; `@` the same in eight digits; `#` becomes the number of the request, so that no two
 * bodies are alike.
 * Prints "answers, seconds, answers per second, p50 and p99 in microseconds, percent of the time that the machine stood
 * still" as one line of numbers; the last is `-` without the right to real-time priority. Any answer but a 2xx, and ten
 * seconds without an answer, end it with status 1 and a sentence.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/clock.h"
#include "base/mem.h"
#include "base/rand.h"

#define CONNS_MAX 256
#define LIFETIME_S 600
#define SILENCE_MS 10000
#define LOOK_NS UINT64_C(1000000)  /* from one look at the clock to the next */
#define STALL_NS UINT64_C(2000000) /* so much later: the machine stood still */

[[noreturn]] static void die(const char *what)
{
	perror(what);
	exit(1);
}

static struct sockaddr_in loopback_at(const char *port)
{
	struct sockaddr_in a = { .sin_family = AF_INET };

	a.sin_port = htons((uint16_t)strtoul(port, NULL, 10));
	a.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
	return a;
}

static void set_no_delay(int fd)
{
	const int on = 1;

	if (setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)) != 0)
		die("TCP_NODELAY");
}

struct conn {
	int fd;
	uint64_t sent_ns;
	bool waits; /* for an answer; else for its turn to ask */
	struct buf in, out;
};

struct load {
	const char *method, *target, *body;
	unsigned names;
	bool counts;      /* a run of `goal` requests; else until `end_ns` */
	uint64_t goal;    /* requests to send */
	uint64_t end_ns;  /* no request is begun after it */
	uint64_t started; /* requests begun */
	uint64_t pace_ns; /* from one request to the next; 0: as fast as they are answered */
	uint64_t due_ns;  /* paced: the next one */
	uint64_t heard_ns;
	unsigned waiting; /* connections that wait for an answer */
	struct rand dice;
	uint32_t *micros; /* one for each answer */
	size_t answers, cap;
	_Atomic int64_t still_ns; /* -1: not known */
	struct conn conns[CONNS_MAX];
	unsigned conn_count;
	int epoll_fd;
};

static void put_eight_digits(struct buf *out, uint64_t name)
{
	char digits[24];

	buf_put(out, digits, (size_t)snprintf(digits, sizeof(digits), "%08llu", (unsigned long long)name));
}

static void put_expanded(struct buf *out, const char *text, uint64_t name, uint64_t number)
{
	for (; *text; text++) {
		if (*text == '%')
			buf_put_u64(out, name);
		else if (*text == '@')
			put_eight_digits(out, name);
		else if (*text == '#')
			buf_put_u64(out, number);
		else
			buf_putc(out, *text);
	}
}

static void format_request(struct load *l, struct buf *out)
{
	const uint64_t number = l->started++;
	const uint64_t name = l->counts ? number : rand_below(&l->dice, l->names);
	struct buf body = { 0 };

	buf_clear(out);
	buf_puts(out, l->method);
	buf_putc(out, ' ');
	put_expanded(out, l->target, name, number);
	buf_puts(out, " HTTP/1.1\r\nHost: bench\r\n");
	if (l->body) {
		put_expanded(&body, l->body, name, number);
		buf_puts(out, "Content-Type: application/json\r\nContent-Length: ");
		buf_put_u64(out, body.len);
		buf_puts(out, "\r\n");
	}
	buf_puts(out, "\r\n");
	buf_put(out, body.data, body.len);
	buf_fini(&body);
}

static bool has_more(const struct load *l)
{
	return l->counts ? l->started < l->goal : clock_mono_ns() < l->end_ns;
}

/* Requests are small and one is in flight: they fit the socket's buffer. */
static void begin_request(struct load *l, struct conn *c)
{
	c->waits = has_more(l) && (l->pace_ns == 0 || clock_mono_ns() >= l->due_ns);
	if (!c->waits)
		return;
	l->due_ns += l->pace_ns;
	format_request(l, &c->out);
	c->sent_ns = clock_mono_ns();
	l->waiting++;
	if (write(c->fd, c->out.data, c->out.len) != (ssize_t)c->out.len)
		die("write");
}

/* The length of the answer at the front, 0 while it is not complete. */
static size_t answer_len(const struct buf *in)
{
	static const char name[] = "content-length:";
	const char *text = (const char *)in->data;
	const char *end = in->len > 0 ? memmem(text, in->len, "\r\n\r\n", 4) : NULL;
	size_t total;

	if (!end)
		return 0;
	total = (size_t)(end - text) + 4;
	for (const char *line = text; line < end; line++) {
		if (strncasecmp(line, name, sizeof(name) - 1) == 0) {
			total += strtoul(line + sizeof(name) - 1, NULL, 10);
			break;
		}
		line = memchr(line, '\n', (size_t)(end + 4 - line));
	}
	return total <= in->len ? total : 0;
}

static void note_answer(struct load *l, const struct conn *c)
{
	if (c->in.len < 12 || c->in.data[9] != '2') {
		fprintf(stderr, "not a 2xx: %.*s\n", (int)c->in.len, (const char *)c->in.data);
		exit(1);
	}
	if (l->answers == l->cap) {
		l->cap = l->cap ? 2 * l->cap : 65536;
		l->micros = mem_realloc(l->micros, l->cap * sizeof(*l->micros));
	}
	l->micros[l->answers++] = (uint32_t)((clock_mono_ns() - c->sent_ns) / 1000);
}

static void on_readable(struct load *l, struct conn *c)
{
	const ssize_t n = read(c->fd, buf_reserve(&c->in, 65536), 65536);
	size_t len;

	if (n <= 0) {
		fprintf(stderr, "the server closed a connection\n");
		exit(1);
	}
	buf_advance(&c->in, (size_t)n);
	len = answer_len(&c->in);
	if (len == 0)
		return;
	note_answer(l, c);
	buf_consume(&c->in, len);
	l->waiting--;
	begin_request(l, c);
}

static void open_conns(struct load *l, const char *port)
{
	const struct sockaddr_in a = loopback_at(port);

	l->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
	for (unsigned i = 0; i < l->conn_count; i++) {
		struct conn *c = &l->conns[i];
		struct epoll_event ev = { .events = EPOLLIN, .data.ptr = c };

		c->fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
		if (c->fd < 0 || connect(c->fd, (const struct sockaddr *)&a, sizeof(a)) != 0)
			die("connect");
		set_no_delay(c->fd);
		if (epoll_ctl(l->epoll_fd, EPOLL_CTL_ADD, c->fd, &ev) != 0)
			die("epoll_ctl");
	}
}

static int compare_u32(const void *a, const void *b)
{
	const uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;

	return x < y ? -1 : x > y;
}

static void begin_idle(struct load *l)
{
	for (unsigned i = 0; i < l->conn_count; i++) {
		if (!l->conns[i].waits)
			begin_request(l, &l->conns[i]);
	}
}

static void run(struct load *l)
{
	struct epoll_event events[CONNS_MAX];

	l->heard_ns = l->due_ns = clock_mono_ns();
	begin_idle(l);
	while (l->waiting > 0 || (l->pace_ns > 0 && has_more(l))) {
		const int n = epoll_wait(l->epoll_fd, events, CONNS_MAX, l->pace_ns > 0 ? 1 : SILENCE_MS);
		const uint64_t now_ns = clock_mono_ns();

		if (n > 0 || l->waiting == 0)
			l->heard_ns = now_ns;
		if (now_ns - l->heard_ns >= SILENCE_MS * UINT64_C(1000000)) {
			fprintf(stderr, "no answer in %d ms\n", SILENCE_MS);
			exit(1);
		}
		for (int i = 0; i < n; i++)
			on_readable(l, events[i].data.ptr);
		if (l->pace_ns > 0)
			begin_idle(l);
	}
}

/* A virtual machine stands still when its host gives it less processor than it shows, and a p99 may be nothing else. No
 * program can keep this thread from running, so whatever does is the host, or the kernel. */
static void *watch_stalls(void *arg)
{
	struct load *l = arg;
	const struct sched_param first = { .sched_priority = 1 };
	const bool may = pthread_setschedparam(pthread_self(), SCHED_FIFO, &first) == 0;

	atomic_store(&l->still_ns, may ? 0 : -1);
	if (!may)
		return NULL;
	for (uint64_t last = clock_mono_ns(), now;; last = now) {
		nanosleep(&(struct timespec){ .tv_nsec = LOOK_NS }, NULL);
		now = clock_mono_ns();
		if (now - last > LOOK_NS + STALL_NS)
			atomic_fetch_add(&l->still_ns, (int64_t)(now - last - LOOK_NS));
	}
}

static void report(struct load *l, double seconds)
{
	const int64_t still_ns = atomic_load(&l->still_ns);

	if (l->answers == 0) {
		fprintf(stderr, "no answers\n");
		exit(1);
	}
	qsort(l->micros, l->answers, sizeof(*l->micros), compare_u32);
	printf("%zu %.3f %.1f %u %u ", l->answers, seconds, (double)l->answers / seconds, l->micros[l->answers / 2],
	       l->micros[l->answers - 1 - l->answers / 100]);
	if (still_ns < 0)
		puts("-");
	else
		printf("%.1f\n", (double)still_ns / 1e7 / seconds);
}

int main(int argc, char **argv)
{
	struct load *l = mem_zalloc(sizeof(*l));
	uint64_t begun_ns, rate;
	pthread_t watch;
	char *end;

	if (argc < 8 || argc > 9) {
		fprintf(stderr, "usage: load PORT CONNECTIONS seconds|count N NAMES METHOD TARGET [BODY]\n");
		return 2;
	}
	alarm(LIFETIME_S);
	l->conn_count = (unsigned)strtoul(argv[2], &end, 10);
	rate = *end == '@' ? strtoull(end + 1, NULL, 10) : 0;
	l->pace_ns = rate > 0 ? 1000000000 / rate : 0;
	l->counts = strcmp(argv[3], "count") == 0;
	l->names = (unsigned)strtoul(argv[5], NULL, 10);
	l->method = argv[6];
	l->target = argv[7];
	l->body = argc > 8 ? argv[8] : NULL;
	if (l->conn_count < 1 || l->conn_count > CONNS_MAX || l->names < 1) {
		fprintf(stderr, "1 to %d connections, at least one name\n", CONNS_MAX);
		return 2;
	}
	rand_seed(&l->dice, clock_mono_ns());
	open_conns(l, argv[1]);
	if (pthread_create(&watch, NULL, watch_stalls, l) != 0) /* ends with the process */
		die("pthread_create");

	begun_ns = clock_mono_ns();
	l->goal = strtoull(argv[4], NULL, 10);
	l->end_ns = begun_ns + (uint64_t)(strtod(argv[4], NULL) * 1e9);
	run(l);
	report(l, (double)(clock_mono_ns() - begun_ns) / 1e9);
	return 0;
}
