/* The protocol is one datagram, so container images need no libsystemd. */
#include "daemon/notify.h"

#include <errno.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/log.h"

/* Returns 0 or an errno. */
static int send_datagram(const char *path, const char *text)
{
	struct sockaddr_un addr = { .sun_family = AF_UNIX };
	const size_t len = strlen(path);
	if (len >= sizeof(addr.sun_path) || (path[0] != '/' && path[0] != '@'))
		return EINVAL;
	memcpy(addr.sun_path, path, len + 1);
	if (path[0] == '@') /* the abstract namespace */
		addr.sun_path[0] = '\0';
	const int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (fd < 0)
		return errno;
	const socklen_t size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + len);
	const int errnum = sendto(fd, text, strlen(text), MSG_NOSIGNAL, (struct sockaddr *)&addr, size) < 0 ? errno : 0;
	close(fd);
	return errnum;
}

void notify_send(const char *fmt, ...)
{
	const char *path = getenv("NOTIFY_SOCKET");
	char text[1024];
	va_list args;
	if (!path || !path[0])
		return;
	va_start(args, fmt);
	(void)vsnprintf(text, sizeof(text), fmt, args);
	va_end(args);
	const int errnum = send_datagram(path, text);
	if (errnum)
		log_warn("notify.failed", "socket=%s error=\"%s\"", path, strerror(errnum));
}
