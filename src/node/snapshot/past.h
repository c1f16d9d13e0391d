/* Rebuild an earlier state from a kept snapshot and the log, in a scratch database.
 *
 * The scratch file loses its name as soon as it is open. A crash before that leaves a temporary snapshot file, which
 * the next start removes. Nothing here changes the node.   Thread: work pool, one at a time.
 */
#ifndef NODE_SNAPSHOT_PAST_H
#define NODE_SNAPSHOT_PAST_H

#include "fsm/fsm.h"
#include "node/node.h"

/* Opens the newest state that is not later than `time_ms` and that the log continues, or else the oldest such state.
 * `*base_ms` gets its time, which is 0 for the empty state before the first entry. The caller closes the state machine.
 * ERR_FULL: the copy would leave the disk low. ERR_NOTFOUND: the log continues no snapshot. */
MUST_CHECK int node_past_open(struct node *n, uint64_t time_ms, struct fsm **out, uint64_t *base_ms, struct err *e);

/* Reads the next entries that `past` has not applied, up to `last`, which must be committed. The caller releases them.
 * ERR_FULL: the disk has become low. ERR_NOTFOUND: the log has been compacted since. */
MUST_CHECK int node_past_read(struct node *n, const struct fsm *past, raft_index last,
                              struct entry out[NODE_HISTORY_ENTRIES], size_t *count, struct err *e);

#endif /* NODE_SNAPSHOT_PAST_H */
