/* One log event, and its rendering as text or JSON. Internal to the logger.
 *
 * A record remembers which bytes of its message came from arguments. Only the format string can start a field or end a
 * value, so no argument can forge a field. Thread: any.
 */
#ifndef BASE_LOG_RECORD_H
#define BASE_LOG_RECORD_H

#include <stdarg.h>

#include "base/buf.h"
#include "base/log.h"

#define LOG_TEXT_MAX 1000
#define LOG_ARGS_MAX 16

struct log_record {
	uint64_t at_ms; /* Unix */
	enum log_level level;
	uint16_t event_len, len, arg_count;
	struct log_arg {
		uint16_t start, len;
		bool is_number;
	} args[LOG_ARGS_MAX];
	char text[LOG_TEXT_MAX]; /* the event, then the message; not NUL-terminated */
};

/* A long string argument is shortened and ends in "...", so that the fields after it are kept. */
void log_record_fill(struct log_record *r, enum log_level level, const char *event, const char *fmt, va_list *args);

/* Append one line of valid UTF-8. Its only control character is the final newline. `node` is already escaped. */
void log_record_render(const struct log_record *r, enum log_format format, const char *node, struct buf *out);

#endif /* BASE_LOG_RECORD_H */
