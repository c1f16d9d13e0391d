/* Functions of veena.spec.controller that set and read replicas in bulk. */
#ifndef TRIAL_SPEC_REASSIGN_H
#define TRIAL_SPEC_REASSIGN_H

#include <lua.h>

/* reassign(cluster, items) changes the cluster in place. An item { topic, partition, replicas } gives a partition those
 * replicas, the first as its leader, and unpins it. An item { topic, replicas, min_in_sync } sets a topic's counts.
 * Items may not depend on each other: a topic must be replicated before the call that adds its replicas. */
int spec_reassign(lua_State *L);

/* list_holders(cluster, topic) returns a text for each partition: its owner, and then every other member that holds or
 * receives it, separated by spaces. */
int spec_list_holders(lua_State *L);

#endif /* TRIAL_SPEC_REASSIGN_H */
