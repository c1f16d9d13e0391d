/* Read the facts about the fleet: its settings, and the members' tags. */
#ifndef SERVICE_FLEET_H
#define SERVICE_FLEET_H

#include "fsm/fleet.h"
#include "fsm/members/tags.h"

/* The settings in effect, including those that only the placement policy sets so far. */
MUST_CHECK int svc_get_fleet(struct store_txn *txn, struct arena *arena, struct fsm_fleet *out);
/* Also reads the values that placement follows. They differ if its policy does not share those in its source. */
MUST_CHECK int svc_get_fleets(struct store_txn *txn, struct arena *arena, struct fsm_fleet *out,
                              struct fsm_fleet *placed);

/* The group of a member by the tag `key`, or "" if it has none. As in placement, a label stands in for a missing tag.
 */
struct str svc_member_group(const struct fsm_member *m, struct str key, struct arena *arena);

#endif /* SERVICE_FLEET_H */
