/* The partitions that break a rule of the layout, by goal. The control plane finds them, and the service shows them. */
#ifndef MODEL_VIOLATIONS_H
#define MODEL_VIOLATIONS_H

#include "base/buf.h"
#include "base/bytes.h"
#include "model/rules.h"

#define VIOLATION_GOALS_MAX 32
#define VIOLATION_GOAL_MAX 80  /* bytes of a goal's name */
#define VIOLATION_TEXT_MAX 200 /* bytes */
#define VIOLATION_SITES_MAX 8
#define VIOLATION_SITE_MAX 256        /* bytes of a site's name */
#define VIOLATION_LIST_MAX (8u << 20) /* bytes */

struct violation {
	char goal[VIOLATION_GOAL_MAX + 1];
	char example[VIOLATION_TEXT_MAX + 1]; /* "orders/3: b1 shares a site with another replica" */
	uint64_t partitions;
};

/* The partitions that an obstacle keeps in fewer failure domains than their members offer. */
struct unprotected {
	uint64_t partitions;
	bool is_estimate;                      /* from a sample */
	char topic[TOPIC_STORED_NAME_MAX + 1]; /* of the example */
	uint32_t partition;
	char obstacle[2 * VIOLATION_TEXT_MAX + 1]; /* "rack c is full, and lacks 2.0 GiB; add a broker there" */
	char full_sites[VIOLATION_SITES_MAX][VIOLATION_SITE_MAX + 1];
	size_t full_site_count;
};

/* Zeroed when empty. */
struct violations {
	struct violation goals[VIOLATION_GOALS_MAX];
	size_t count;
	struct unprotected unprotected;
	struct buf *list; /* lines of "TOPIC/PARTITION\tGOAL\tTEXT", each after a newline; may be NULL */
};

#endif /* MODEL_VIOLATIONS_H */
