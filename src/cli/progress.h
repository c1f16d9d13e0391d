/* cli/progress.h - one line on the terminal about long work: how much of how much, how fast, how long it will take.
 *
 *   backup: 45% of 266.0 MiB, 35.2 MiB/s, 4s left
 *   draining b7: 12 of 40 partitions, 3/s, 9s left
 *   auditing... 3s
 *
 * It is written over itself on stderr, a few times a second, and only where that is a terminal; the end wipes it, so
 * that what the work has to say stands alone. Ctrl-C wipes it too. In Lua it is require "veena.progress": begin(what,
 * unit), show(done, all), clear(), finish(), and text(what, unit, done, all, elapsed_ms) for the line itself.
 * Thread: main. One work at a time.
 */
#ifndef CLI_PROGRESS_H
#define CLI_PROGRESS_H

#include <stddef.h>
#include <stdint.h>

#define PROGRESS_TEXT 160

struct progress {
	const char *what; /* "backup" */
	const char
	    *unit; /* "B": shown as KiB, MiB, ...; "partitions": counted; "": per cent, or without `all` the time */
	uint64_t done;
	uint64_t all; /* 0: not known */
	uint64_t elapsed_ms;
};

/* The line, without its line end; the rate is that of the whole time so far. */
const char *progress_text(char out[PROGRESS_TEXT], const struct progress *p);

void progress_begin(const char *what, const char *unit); /* both borrowed until the end */
void progress_show(uint64_t done, uint64_t all);
/* For long work that has nothing new to count. Repeats the last line, or shows the first once a second has passed. */
void progress_tick(void);
void progress_end(void); /* without a begin: nothing */

#endif /* CLI_PROGRESS_H */
