#include "base/prom_process.h"

#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/prom.h"

/* Field numbers of /proc/self/stat, from proc(5). */
enum { STAT_NAME = 2, STAT_THREADS = 20, STAT_VSIZE = 23, STAT_RSS = 24 };

static double stat_field(const char *line, int number)
{
	const char *p = strrchr(line, ')'); /* The name may contain spaces. */

	for (int i = STAT_NAME; p && i < number; i++)
		p = strchr(p + 1, ' ');
	return p ? strtod(p, NULL) : 0;
}

static void put_stat(struct buf *out)
{
	FILE *file = fopen("/proc/self/stat", "re");
	char line[1024];

	if (!file)
		return;
	if (fgets(line, sizeof(line), file)) {
		prom_put_gauge(out, "process_resident_memory_bytes",
		               "Resident memory, including mapped database pages.",
		               stat_field(line, STAT_RSS) * (double)sysconf(_SC_PAGESIZE));
		prom_put_gauge(out, "process_virtual_memory_bytes", "Virtual memory, including the database map.",
		               stat_field(line, STAT_VSIZE));
		prom_put_gauge(out, "process_threads", "Operating system threads.", stat_field(line, STAT_THREADS));
	}
	(void)fclose(file);
}

/* Negative if unknown. */
static long count_open_files(void)
{
	struct stat st;
	long count = -3; /* ".", ".." and the listing's own descriptor */

	/* Newer kernels report the count as the size, which saves listing thousands of connections. */
	if (stat("/proc/self/fd", &st) == 0 && st.st_size > 0)
		return st.st_size;
	DIR *dir = opendir("/proc/self/fd");

	if (!dir)
		return -1;
	while (readdir(dir))
		count++;
	(void)closedir(dir);
	return count;
}

void prom_put_process(struct buf *out, uint64_t started_unix_ms)
{
	const long files = count_open_files();
	struct rusage usage;
	struct rlimit limit;

	if (getrusage(RUSAGE_SELF, &usage) == 0) {
		prom_put_head(out, "process_cpu_seconds_total", "counter", "User and system CPU time.");
		buf_printf(out, "process_cpu_seconds_total %.6f\n",
		           (double)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) +
		               (double)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6);
	}
	prom_put_gauge(out, "process_start_time_seconds", "Unix time at which the server started.",
	               (double)started_unix_ms / 1e3);
	put_stat(out);
	if (files >= 0)
		prom_put_gauge(out, "process_open_fds", "Open file descriptors.", (double)files);
	if (getrlimit(RLIMIT_NOFILE, &limit) == 0)
		prom_put_gauge(out, "process_max_fds", "Limit on open file descriptors.", (double)limit.rlim_cur);
	if (getrlimit(RLIMIT_AS, &limit) == 0)
		prom_put_gauge(out, "process_virtual_memory_max_bytes", "Limit on virtual memory.",
		               (double)limit.rlim_cur);
}
