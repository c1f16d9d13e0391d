#include "base/wake.h"

#include <assert.h>
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

void wake_init(struct wake *w)
{
	w->fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
	if (w->fd < 0) {
		perror("veena: eventfd");
		abort();
	}
	atomic_init(&w->asleep, 0);
}

#define GATHERED_MAX 16 /* sleepers; one more is woken at once */

static thread_local struct {
	bool on;
	unsigned count;
	struct wake *wakes[GATHERED_MAX];
} gathered;

/* Who is gone is not woken by a release that comes later. */
void wake_fini(struct wake *w)
{
	for (unsigned i = 0; i < gathered.count; i++) {
		if (gathered.wakes[i] == w)
			gathered.wakes[i--] = gathered.wakes[--gathered.count];
	}
	if (w->fd > 0)
		close(w->fd);
	w->fd = -1;
}

static void ring(struct wake *w)
{
	/* Pairs with the fence in wake_prepare: either we see the sleeper, or it sees what we published. */
	atomic_thread_fence(memory_order_seq_cst);
	if (atomic_load_explicit(&w->asleep, memory_order_relaxed) == 0)
		return;
	if (atomic_exchange(&w->asleep, 0) == 0)
		return;
	const uint64_t one = 1;
	ssize_t n;
	do {
		n = write(w->fd, &one, sizeof(one));
	} while (n < 0 && errno == EINTR);
	/* EAGAIN: the counter is full, so the sleeper wakes anyway. */
	assert(n == sizeof(one) || errno == EAGAIN);
}

static bool keep_back(struct wake *w)
{
	for (unsigned i = 0; i < gathered.count; i++) {
		if (gathered.wakes[i] == w)
			return true;
	}
	if (gathered.count == GATHERED_MAX)
		return false;
	gathered.wakes[gathered.count++] = w;
	return true;
}

void wake_signal(struct wake *w)
{
	if (w && !(gathered.on && keep_back(w)))
		ring(w);
}

void wake_gather(void)
{
	gathered.on = true;
}

void wake_release(void)
{
	for (unsigned i = 0; i < gathered.count; i++)
		ring(gathered.wakes[i]);
	gathered.count = 0;
	gathered.on = false;
}

void wake_prepare(struct wake *w)
{
	atomic_store(&w->asleep, 1);
	atomic_thread_fence(memory_order_seq_cst);
}

/* Only a signal that found us asleep writes the fd, but its thread may be preempted until after this call. Unless a
 * later call reads that write, every sleep ends at once and the thread spins. */
void wake_clear(struct wake *w)
{
	static thread_local uint64_t unread; /* A thread sleeps on one wake. */
	unread += atomic_exchange(&w->asleep, 0) == 0;
	if (unread == 0)
		return;
	uint64_t count;
	ssize_t n;
	do {
		n = read(w->fd, &count, sizeof(count));
	} while (n < 0 && errno == EINTR);
	if (n == sizeof(count))
		unread -= count < unread ? count : unread;
}

void wake_wait(struct wake *w, int64_t timeout_ms)
{
	struct pollfd p = { .fd = w->fd, .events = POLLIN };
	const int wait = timeout_ms < 0 ? -1 : timeout_ms > 60000 ? 60000 : (int)timeout_ms;
	(void)poll(&p, 1, wait); /* an early return only costs the caller one look at its queues */
}
