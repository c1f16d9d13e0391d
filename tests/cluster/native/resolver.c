/* A mock resolver to preload into veenad. It never performs a real lookup.
 *
 * The file named by TEST_RESOLVER holds "up", "fail" or "hang", and optionally the addresses of every name,
 * separated by commas. */
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define LIST_SIZE 64

static int read_mode(char address[LIST_SIZE])
{
	const char *path = getenv("TEST_RESOLVER");
	FILE *f = path ? fopen(path, "re") : NULL;
	if (!f)
		abort();
	char mode[8] = "";
	if (fscanf(f, "%7s %63s", mode, address) < 2)
		snprintf(address, LIST_SIZE, "127.0.0.1");
	(void)fclose(f);
	return mode[0];
}

/* Appends the name to the file TEST_RESOLVED, so that a test can wait for a background lookup. */
static void log_resolved(const char *name)
{
	const char *path = getenv("TEST_RESOLVED");
	FILE *f = path ? fopen(path, "ae") : NULL;
	if (!f)
		return;
	(void)fprintf(f, "%s\n", name);
	(void)fclose(f);
}

int getaddrinfo(const char *restrict node, const char *restrict service, const struct addrinfo *restrict hints,
                struct addrinfo **restrict res)
{
	int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **);
	void *symbol = dlsym(RTLD_NEXT, "getaddrinfo");
	struct addrinfo numeric = *hints;
	memcpy(&real, &symbol, sizeof(real));
	numeric.ai_flags |= AI_NUMERICHOST;
	const int rc = real(node, service, &numeric, res);
	if (rc == 0 || (hints->ai_flags & AI_NUMERICHOST))
		return rc;
	char address[LIST_SIZE], *rest = address;
	while (read_mode(address) == 'h')
		usleep(100000);
	if (read_mode(address) != 'u')
		return EAI_AGAIN;
	for (const char *one; (one = strsep(&rest, ",")) != NULL;) {
		if (real(one, service, &numeric, res) != 0)
			abort();
		while (*res)
			res = &(*res)->ai_next;
	}
	log_resolved(node);
	return 0;
}
