/* Preloaded into a veenad by the cluster tests: a network that is cut, a disk that hangs or
 * fails, a wall clock that jumps, a process that ends at one of the calls by which it changes a file.
 *
 * What is wrong stands in the file that TEST_FAULTS names, mapped by the process and written by the test while it runs
 * (harness.lua, Node:faults):
 *
 *   byte 0   '-' or 0: the disk works   'h': no sync returns until it changes   's': each takes longer, see byte
 *            56   'e': the next one of a segment of the log that is in use fails with EIO   'a': no write to fsm.mdb
 *            returns   'f': they fail with EIO   'r': the disk works, but no registration leaves this
 *            server; what it would have left with is lost too   'C': the control plane's threads stand still   'R': the
 *            consensus thread does, while the others go on
 *   byte 1   how many of the ports below count
 *   byte 2.. u16 little-endian each: nothing is sent to these ports of other processes, no connection to them is made
 *   byte 56  u32 little-endian: by how many milliseconds; 0 means 200
 *   byte 60  i32 little-endian: by how many seconds the wall clock is wrong
 *   byte 64  a point, ending in a zero byte; then, at 190 and 191, how many times it is passed and what happens there:
 *            'k' the process is killed before the call   'K' right after it   'i' it fails with EIO   'n' there is no
 *            room   's' half is written   'h' it does not return until this changes; then 'x', but for 'h'
 *            'r' all points that are passed are written down, each behind its thread's number, in a file of this one's
 *            name with .points behind it
 *
 * A cut shows as an error of the network, not as silence: what was sent before it may have arrived. A point is a call
 * and what it changes below the data directory, numbers as #: "rename snapshots/#-#.mdb". The data directory is this
 * file's name without its .faults.
 */
#include <arpa/inet.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <netinet/in.h>
#include <signal.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#include "base/bytes.h"
#include "net/link.h"
#include "node/wire.h"

#define PAGE 192
#define AT_DELAY 56
#define AT_CLOCK 60
#define AT_POINT 64
#define AT_PASSED 190
#define AT_STRIKE 191

/* NULL: nothing is ever wrong. */
static volatile uint8_t *faults;
static char data_dir[PATH_MAX];
static int points_fd = -1;

__attribute__((constructor)) static void map_faults(void)
{
	const char *path = getenv("TEST_FAULTS");
	const int fd = path ? open(path, O_RDWR | O_CLOEXEC) : -1;
	char points[PATH_MAX];
	void *p;

	if (fd < 0)
		return;
	p = mmap(NULL, PAGE, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	close(fd);
	if (p == MAP_FAILED)
		abort(); /* a test that would run without its faults proves nothing */
	snprintf(data_dir, sizeof(data_dir), "%.*s", (int)(strlen(path) - strlen(".faults")), path);
	snprintf(points, sizeof(points), "%s.points", path);
	faults = p;
	if (faults[AT_STRIKE] == 'r')
		points_fd = open(points, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
}

static void *next(const char *name)
{
	void *f = dlsym(RTLD_NEXT, name);

	if (!f)
		abort();
	return f;
}

/* The function of that name that this one stands before. */
#define REAL(name)                                                                                                     \
	static typeof(&(name)) real;                                                                                   \
	if (!real)                                                                                                     \
	*(void **)&real = next(#name)

static void wait_while(size_t at, char what)
{
	const struct timespec pause = { .tv_nsec = 5000000 };

	while (faults[at] == (uint8_t)what)
		nanosleep(&pause, NULL);
}

/* ---- network ---- */

static bool is_cut(const struct sockaddr *addr)
{
	uint16_t port;

	if (!faults || faults[1] == 0)
		return false;
	if (addr->sa_family == AF_INET)
		port = ntohs(((const struct sockaddr_in *)(const void *)addr)->sin_port);
	else if (addr->sa_family == AF_INET6)
		port = ntohs(((const struct sockaddr_in6 *)(const void *)addr)->sin6_port);
	else
		return false;
	for (int i = 0; i < faults[1] && 2 + 2 * i + 1 < AT_DELAY; i++) {
		if (port == (uint16_t)(faults[2 + 2 * i] | faults[3 + 2 * i] << 8))
			return true;
	}
	return false;
}

int connect(int fd, const struct sockaddr *addr, socklen_t len)
{
	REAL(connect);
	if (is_cut(addr)) {
		errno = EHOSTUNREACH;
		return -1;
	}
	return real(fd, addr, len);
}

/* Whether one of the frames that begin here is a registration (net/link.h, node/wire.h). */
static bool holds_registration(const void *bytes, size_t len)
{
	const uint8_t *p = bytes;

	if (!faults || faults[0] != 'r')
		return false;
	while (len >= NET_LINK_CHECKED_HEADER) {
		const size_t frame = NET_LINK_CHECKED_HEADER + (size_t)get_le32(p);

		if (get_le16(p + 4) == WIRE_REGISTER)
			return true;
		if (frame > len)
			return false;
		p += frame;
		len -= frame;
	}
	return false;
}

static bool is_cut_off(int fd)
{
	struct sockaddr_storage peer;
	socklen_t len = sizeof(peer);

	return faults && faults[1] > 0 && getpeername(fd, (struct sockaddr *)&peer, &len) == 0 &&
	       is_cut((struct sockaddr *)&peer);
}

ssize_t send(int fd, const void *bytes, size_t len, int flags)
{
	REAL(send);
	if (is_cut_off(fd)) {
		errno = EHOSTUNREACH;
		return -1;
	}
	return holds_registration(bytes, len) ? (ssize_t)len : real(fd, bytes, len, flags);
}

ssize_t sendmsg(int fd, const struct msghdr *m, int flags)
{
	bool is_lost = false;
	size_t len = 0;

	REAL(sendmsg);
	if (is_cut_off(fd)) {
		errno = EHOSTUNREACH;
		return -1;
	}
	for (size_t i = 0; i < m->msg_iovlen; i++) {
		is_lost |= holds_registration(m->msg_iov[i].iov_base, m->msg_iov[i].iov_len);
		len += m->msg_iov[i].iov_len;
	}
	return is_lost ? (ssize_t)len : real(fd, m, flags);
}

/* ---- clock ---- */

/* Each thread looks at the clock when it begins a turn. */
static void hold_thread(void)
{
	const char which = faults ? (char)faults[0] : 0;
	char name[16] = "";

	if (which != 'C' && which != 'R')
		return;
	prctl(PR_GET_NAME, name);
	if (strcmp(name, which == 'C' ? "veena-control" : "veena-raft") == 0)
		wait_while(0, which);
}

int clock_gettime(clockid_t id, struct timespec *t)
{
	REAL(clock_gettime);
	hold_thread();
	const int rc = real(id, t);

	if (rc == 0 && id == CLOCK_REALTIME && faults)
		t->tv_sec += (int32_t)((uint32_t)faults[AT_CLOCK] | (uint32_t)faults[AT_CLOCK + 1] << 8 |
		                       (uint32_t)faults[AT_CLOCK + 2] << 16 | (uint32_t)faults[AT_CLOCK + 3] << 24);
	return rc;
}

/* ---- points ---- */

static bool path_of(int fd, char path[PATH_MAX])
{
	char link[64];

	snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
	const ssize_t n = readlink(link, path, PATH_MAX - 1);
	path[n > 0 ? n : 0] = '\0';
	return n > 0;
}

/* A run of hexadecimal digits with a decimal one among them is a number. */
static size_t number_at(const char *p)
{
	const size_t len = strspn(p, "0123456789abcdef");

	return strcspn(p, "0123456789") < len ? len : 0;
}

/* False: the call changes nothing below the data directory. */
static bool name_point(char out[AT_PASSED - AT_POINT], const char *call, const char *path)
{
	const size_t dir = strlen(data_dir);
	size_t n;

	if (strncmp(path, data_dir, dir) != 0 || (path[dir] != '/' && path[dir] != '\0') || strstr(path + dir, ".."))
		return false;
	n = (size_t)snprintf(out, AT_PASSED - AT_POINT, "%s ", call);
	for (const char *p = path[dir] ? path + dir + 1 : "."; *p && n + 2 < AT_PASSED - AT_POINT;) {
		const size_t number = number_at(p);

		out[n++] = number ? '#' : *p;
		p += number ? number : 1;
	}
	out[n] = '\0';
	return true;
}

static void end_process(void)
{
	kill(getpid(), SIGKILL);
	for (;;)
		pause();
}

/* What befalls this call: 0, 'K', 's', or 'f' with errno set. */
static char strike(const char *call, const char *path)
{
	char point[AT_PASSED - AT_POINT];
	const char how = faults ? (char)faults[AT_STRIKE] : 0;

	if (how == 0 || how == 'x' || !name_point(point, call, path))
		return 0;
	if (how == 'r') {
		(void)!dprintf(points_fd, "%d %s\n", gettid(), point);
		return 0;
	}
	if (strcmp(point, (const char *)(uintptr_t)&faults[AT_POINT]) != 0)
		return 0;
	if (faults[AT_PASSED] > 0) {
		__atomic_fetch_sub(&faults[AT_PASSED], 1, __ATOMIC_SEQ_CST);
		return 0;
	}
	if (how == 'h') {
		wait_while(AT_STRIKE, 'h');
		return 0;
	}
	if (__atomic_exchange_n(&faults[AT_STRIKE], 'x', __ATOMIC_SEQ_CST) == 'x')
		return 0; /* another thread was here first */
	if (how == 'k')
		end_process();
	errno = how == 'n' ? ENOSPC : EIO;
	return how == 'i' || how == 'n' ? 'f' : how;
}

static char strike_fd(const char *call, int fd)
{
	char path[PATH_MAX];

	if (!faults || faults[AT_STRIKE] == 0 || faults[AT_STRIKE] == 'x' || !path_of(fd, path))
		return 0;
	return strike(call, path);
}

/* The call, as `how` lets it be made. */
#define STRUCK(how, result)                                                                                            \
	({                                                                                                             \
		const char how_ = (how);                                                                               \
		const typeof(result) result_ = how_ == 'f' ? -1 : (result);                                            \
		if (how_ == 'K')                                                                                       \
			end_process();                                                                                 \
		result_;                                                                                               \
	})

int rename(const char *from, const char *to)
{
	REAL(rename);
	return STRUCK(strike("rename", to), real(from, to));
}

int unlink(const char *path)
{
	REAL(unlink);
	return STRUCK(strike("unlink", path), real(path));
}

int mkdir(const char *path, mode_t mode)
{
	REAL(mkdir);
	return STRUCK(strike("mkdir", path), real(path, mode));
}

int ftruncate(int fd, off_t len)
{
	REAL(ftruncate);
	return STRUCK(strike_fd("ftruncate", fd), real(fd, len));
}

int fsync(int fd)
{
	REAL(fsync);
	return STRUCK(strike_fd("fsync", fd), real(fd));
}

/* Counts when it may make a file. */
int open(const char *path, int flags, ...)
{
	mode_t mode = 0;
	va_list ap;

	REAL(open);
	if (flags & O_CREAT) {
		va_start(ap, flags);
		mode = va_arg(ap, mode_t);
		va_end(ap);
	}
	return STRUCK(flags & O_CREAT ? strike("open", path) : 0, real(path, flags, mode));
}

/* ---- disk ---- */

static bool has_end(int fd, const char *end)
{
	char path[PATH_MAX];
	const size_t len = strlen(end);

	return path_of(fd, path) && strlen(path) > len && strcmp(path + strlen(path) - len, end) == 0;
}

/* What the apply thread writes. True: the write fails, with errno set. */
static bool strikes_state(int fd)
{
	if (!faults || (faults[0] != 'a' && faults[0] != 'f') || !has_end(fd, "/fsm.mdb"))
		return false;
	wait_while(0, 'a');
	if (faults[0] != 'f')
		return false;
	errno = EIO;
	return true;
}

static char strike_write(const char *call, int fd)
{
	return strikes_state(fd) ? 'f' : strike_fd(call, fd);
}

ssize_t write(int fd, const void *bytes, size_t len)
{
	REAL(write);
	const char how = strike_write("write", fd);

	return STRUCK(how, real(fd, bytes, how == 's' ? len / 2 : len));
}

ssize_t pwrite(int fd, const void *bytes, size_t len, off_t at)
{
	REAL(pwrite);
	const char how = strike_write("pwrite", fd);

	return STRUCK(how, real(fd, bytes, how == 's' ? len / 2 : len, at));
}

/* Half of the first piece, where half is to be written. */
static struct iovec half_of(const struct iovec *v)
{
	return (struct iovec){ .iov_base = v->iov_base, .iov_len = v->iov_len / 2 };
}

ssize_t writev(int fd, const struct iovec *v, int count)
{
	REAL(writev);
	const char how = strike_write("writev", fd);
	const struct iovec half = half_of(v);

	return STRUCK(how, how == 's' ? real(fd, &half, 1) : real(fd, v, count));
}

ssize_t pwritev(int fd, const struct iovec *v, int count, off_t at)
{
	REAL(pwritev);
	const char how = strike_write("pwritev", fd);
	const struct iovec half = half_of(v);

	return STRUCK(how, how == 's' ? real(fd, &half, 1, at) : real(fd, v, count, at));
}

int fdatasync(int fd)
{
	REAL(fdatasync);
	if (faults)
		wait_while(0, 'h');
	if (faults && faults[0] == 's') {
		const uint32_t delay_ms = get_le32((const uint8_t *)(uintptr_t)&faults[AT_DELAY]);

		usleep((delay_ms ? delay_ms : 200) * 1000);
	}
	/* By its name: a spare segment has another, and so has the database. */
	if (faults && faults[0] == 'e' && has_end(fd, ".seg")) {
		faults[0] = '-';
		errno = EIO;
		return -1;
	}
	return STRUCK(strike_fd("fdatasync", fd), real(fd));
}
