/* Fill the templates of changes.def with the fields of a command.
 *
 *   {a.b}      The field b of the object a. Lists are separated by commas, and objects are shown as key=value.
 *   {a:ms}     A duration in milliseconds; {a:s} is one in seconds. 0 is "forever".
 *   {a:keys}   Only the keys of an object.
 *   {a:if}     Nothing, but the field counts for the brackets around it, and must not be 0.
 *   [text]     Left out unless every field in it is set. Brackets do not nest.
 *
 * Thread: any.
 */
#ifndef SERVICE_DESCRIBE_TEMPLATE_H
#define SERVICE_DESCRIBE_TEMPLATE_H

#include "service/describe/payload.h"

struct svc_template_input {
	struct svc_payload payload;
	struct arena *arena;
	struct buf scratch; /* The caller frees it. */
};

void svc_template_fill(const char *template, struct svc_template_input *in, struct buf *out);
/* A field is set unless it is absent, null, false or empty. */
bool svc_template_field_is_set(const char *path, struct svc_template_input *in);

#endif /* SERVICE_DESCRIBE_TEMPLATE_H */
