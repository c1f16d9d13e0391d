/* Warnings in the response to a write, and predictions in that to a dry run. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "service/write.h"

struct svc_warning {
	const char *code, *message;
	uint64_t partitions;
	struct svc_warning *next;
};

struct svc_prediction {
	const char *code, *message;
	struct svc_prediction *next;
};

const char *svc_count(struct arena *arena, uint64_t count, const char *noun)
{
	return arena_printf(arena, "%" PRIu64 " %s%s", count, noun, count == 1 ? "" : "s");
}

/* A stored response is sent as it was, and only an object can take further fields. */
static bool takes_fields(const struct svc_answer *a)
{
	return a->status < 300 && !a->replayed && a->body.len >= strlen("{}\n") && a->body.data[a->body.len - 2] == '}';
}

void svc_write_predict(struct svc_task *t, const char *code, const char *fmt, ...)
{
	struct svc_prediction **link = &t->predictions;
	char text[512];
	va_list args;

	if (!t->rq.dry_run)
		return;
	va_start(args, fmt);
	vsnprintf(text, sizeof(text), fmt, args);
	va_end(args);
	while (*link)
		link = &(*link)->next;
	*link = arena_alloc(&t->arena, sizeof(**link));
	**link = (struct svc_prediction){ code, arena_printf(&t->arena, "%s", text), NULL };
}

void svc_write_put_predictions(struct svc_task *t, struct svc_answer *a)
{
	struct json_writer w;

	if (!t->predictions || !takes_fields(a))
		return;
	svc_fail_open(a, &w);
	json_key(&w, "predictions");
	json_begin_array(&w);
	for (; t->predictions; t->predictions = t->predictions->next) {
		json_begin_object(&w);
		json_field_cstr(&w, "code", t->predictions->code);
		json_field_cstr(&w, "message", t->predictions->message);
		json_end_object(&w);
	}
	json_end_array(&w);
	svc_fail_close(a, &w);
}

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
	struct json_writer w;

	if (!t->warnings || !takes_fields(a))
		return;
	svc_fail_open(a, &w);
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
	svc_fail_close(a, &w);
}
