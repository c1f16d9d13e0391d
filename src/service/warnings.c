/* Warnings in the response to a write. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "service/write.h"

struct svc_warning {
	const char *code, *message;
	uint64_t partitions;
	struct svc_warning *next;
};

void svc_write_warn(struct svc_task *t, const char *code, uint64_t partitions, const char *fmt, ...)
{
	struct svc_warning **link = &t->warnings;
	char text[512];
	va_list args;

	va_start(args, fmt);
	vsnprintf(text, sizeof(text), fmt, args);
	va_end(args);
	while (*link && strcmp((*link)->code, code) != 0)
		link = &(*link)->next;
	if (!*link)
		*link = arena_zalloc(&t->arena, sizeof(**link));
	**link = (struct svc_warning){ code, arena_printf(&t->arena, "%s", text), partitions, (*link)->next };
}

void svc_write_put_warnings(struct svc_task *t, struct svc_answer *a)
{
	struct json_writer w = { .out = &a->body, .comma = a->body.len > strlen("{}\n") };

	if (!t->warnings || a->status >= 300 || a->replayed || a->body.len < strlen("{}\n") ||
	    a->body.data[a->body.len - 2] != '}')
		return;
	a->body.len -= strlen("}\n");
	json_key(&w, "warnings");
	json_begin_array(&w);
	for (const struct svc_warning *one = t->warnings; one; one = one->next)
		json_put_cstr(&w, one->message);
	json_end_array(&w);
	json_key(&w, "affected_partitions");
	json_begin_object(&w);
	for (; t->warnings; t->warnings = t->warnings->next)
		json_field_u64(&w, t->warnings->code, t->warnings->partitions);
	json_end_object(&w);
	buf_puts(&a->body, "}\n");
}
