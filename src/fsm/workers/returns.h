/* fsm/workers/returns.h - the former owner of a shard, so that policies can return it to the machine with its files.
 *
 * Every registration has a new id, so a shard remembers the name and user of a worker that it had to leave. This
 * affects placement only, and is recorded from format 6 on. Workers without a name of their own are not remembered.
 * From format 7, a shard also remembers a worker on which it has failed, but only once it has failed elsewhere too.
 *
 * Ownership: strings are borrowed from the transaction.   Thread: any, each with its own transaction.
 */
#ifndef FSM_WORKERS_RETURNS_H
#define FSM_WORKERS_RETURNS_H

#include "store/store.h"

#define FSM_FORMER_OWNER_MS 600000 /* for how long after it left a worker a shard remembers it */

/* The registered worker that has the former owner's name and user, or an empty string. It is the present owner once
 * the shard has returned. */
struct str fsm_find_former_owner(struct store_txn *txn, struct str topic, uint32_t partition, uint64_t steady_ms);

/* Does an older worker of the same name and user own shards, and has it been silent since this one came? Then this
 * worker is probably its restart after a crash, and must keep its capacity for those shards. */
bool fsm_worker_awaits_predecessor(struct store_txn *txn, struct str id);

#endif /* FSM_WORKERS_RETURNS_H */
