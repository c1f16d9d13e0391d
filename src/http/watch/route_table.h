/* The latest routes of one topic as JSON, with the revision at which each route last changed. From these, a client at
 * any earlier revision gets exactly the routes that it lacks, and no history has to be kept.
 * Thread: its owner's. */
#ifndef HTTP_WATCH_ROUTE_TABLE_H
#define HTTP_WATCH_ROUTE_TABLE_H

#include "base/buf.h"
#include "base/bytes.h"
#include "base/entry.h"

/* A zeroed table has never been updated. */
struct route_table {
	raft_index index;        /* at which it was read */
	uint64_t revision;       /* counts the updates that changed it */
	uint64_t whole_revision; /* The topic was created, deleted or resized then, which a patch cannot express. */
	struct buf json;         /* empty if the topic does not exist */
	struct buf rows;         /* of struct route_row, by partition */
};

void route_table_fini(struct route_table *t);
/* `json` is the object that svc_topic_routes writes, or empty if the topic does not exist. */
void route_table_update(struct route_table *t, raft_index index, struct str json);
/* Is the member's id anywhere in the table? */
bool route_table_mentions(const struct route_table *t, struct str member);
/* Appends the line, without its last brace, for a client that has this revision. Revision 0 gets the whole table. */
void route_table_write_line(const struct route_table *t, uint64_t revision, struct buf *out);

#endif /* HTTP_WATCH_ROUTE_TABLE_H */
