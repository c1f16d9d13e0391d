/* The payload of a log command as people and programs read it: JSON with long field names, and without secrets.
 * Thread: any. */
#ifndef SERVICE_DESCRIBE_PAYLOAD_H
#define SERVICE_DESCRIBE_PAYLOAD_H

#include "model/entry.h"

/* Returns a JSON object in the arena, or an empty string if this release cannot decode the command. */
struct str svc_payload_json(const struct entry_command *c, struct arena *arena);
bool svc_payload_names_topic(const struct entry_command *c, struct str topic, struct arena *arena);

#endif /* SERVICE_DESCRIBE_PAYLOAD_H */
