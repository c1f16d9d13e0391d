/* The payload of a log command as people and programs read it: JSON with long field names, and without secrets.
 * Thread: any. */
#ifndef SERVICE_DESCRIBE_PAYLOAD_H
#define SERVICE_DESCRIBE_PAYLOAD_H

#include "model/entry.h"

struct svc_payload {
	const struct record_type *type;
	alignas(uint64_t) unsigned char record[COMMAND_PAYLOAD_SIZE];
};

/* False if this release cannot decode the command. The result borrows from the command and the arena. */
bool svc_payload_read(const struct entry_command *c, struct arena *arena, struct svc_payload *out);
/* Returns the JSON of one field, such as "topic.name", or an empty string if it is absent or secret. That is much
 * cheaper than svc_payload_json. The result lasts until `scratch` is used again. */
struct str svc_payload_field(const struct svc_payload *payload, struct str path, struct buf *scratch);

/* Returns a JSON object in the arena, or an empty string if this release cannot decode the command. */
struct str svc_payload_json(const struct entry_command *c, struct arena *arena);
bool svc_payload_names_topic(const struct entry_command *c, struct str topic, struct arena *arena);

#endif /* SERVICE_DESCRIBE_PAYLOAD_H */
