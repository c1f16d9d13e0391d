/* Fill the templates of changes.def with the fields of a JSON object.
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

#include "base/arena.h"
#include "base/buf.h"

void svc_template_fill(const char *template, struct str json, struct arena *arena, struct buf *out);
/* A field is set unless it is absent, null, false or empty. */
bool svc_template_field_is_set(const char *path, struct str json);

#endif /* SERVICE_DESCRIBE_TEMPLATE_H */
