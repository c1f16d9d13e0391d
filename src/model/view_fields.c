#include "model/view_fields.h"

#include "base/mem.h"

#define ROW(name, type, record, fleet, copy, kit, show)                                                                \
	{ #name, VIEW_TYPE_##type, (record)*VIEW_IN_RECORD | (fleet)*VIEW_IN_FLEET | (copy)*VIEW_IN_COPY,              \
	  VIEW_KIT_##kit },

static const struct view_field cluster[] = { VIEW_CLUSTER_FIELDS(ROW) };
static const struct view_field member[] = { VIEW_MEMBER_FIELDS(ROW) };
static const struct view_field topic[] = { VIEW_TOPIC_FIELDS(ROW) };
static const struct view_field assignment[] = { VIEW_ASSIGNMENT_FIELDS(ROW) };
static const struct view_field replica[] = { VIEW_REPLICA_FIELDS(ROW) };

const struct view_fields view_fields[VIEW_RECORD_COUNT] = {
	[VIEW_CLUSTER] = { "a cluster", cluster, ARRAY_LEN(cluster) },
	[VIEW_MEMBER] = { "a member", member, ARRAY_LEN(member) },
	[VIEW_TOPIC] = { "a topic", topic, ARRAY_LEN(topic) },
	[VIEW_ASSIGNMENT] = { "an assignment", assignment, ARRAY_LEN(assignment) },
	[VIEW_REPLICA] = { "a replica", replica, ARRAY_LEN(replica) },
};

const struct view_field *view_field_find(enum view_record record, struct str name)
{
	const struct view_fields *all = &view_fields[record];
	for (const struct view_field *f = all->items; f < all->items + all->count; f++) {
		if (str_is(name, f->name))
			return f;
	}
	return NULL;
}
