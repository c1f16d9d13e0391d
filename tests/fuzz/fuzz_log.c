/* Whatever an argument holds, a log line is one line of strict JSON with exactly the fields of its format. */
#include <assert.h>

#include "base/log.h"
#include "codec/field.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct line {
	struct str time, level, event, node, msg, bare, quoted;
	int64_t last;
};

#define TEXT(name) FIELD(STR, line, name, #name, FIELD_REQUIRED)
static const struct field line_fields[] = {
	TEXT(time), TEXT(level), TEXT(event),  TEXT(node),
	TEXT(msg),  TEXT(bare),  TEXT(quoted), FIELD(I64, line, last, "last", FIELD_REQUIRED),
};
static const struct record_type line_type = RECORD_TYPE("line", line, line_fields);

static void check_line(void *arg, enum log_level level, const char *text)
{
	const struct str *input = arg;
	struct arena arena = { 0 };
	struct line line;
	const int rc = record_read_json(&line_type, str_of(text), &arena, &line, NULL, NULL);

	(void)level;
	assert(rc == 0 && line.last == 7);
	for (size_t i = 0; i < line.msg.len; i++)
		assert((uint8_t)line.msg.p[i] >= ' ' && line.msg.p[i] != 0x7f);
	if (input->len < 256 && utf8_valid(input->p, input->len))
		assert(str_eq(line.bare, *input) && str_eq(line.quoted, *input));
	arena_fini(&arena);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct str input = { (const char *)data, size ? strnlen((const char *)data, size) : 0 };

	log_configure(LOG_LEVEL_INFO, LOG_FORMAT_JSON);
	log_set_sink(check_line, &input);
	log_info("fuzz", "bare=" STR_FMT " quoted=\"" STR_FMT "\" last=%d", STR_ARG(input), STR_ARG(input), 7);
	log_set_sink(NULL, NULL);
	return 0;
}
