/* fsm/policies/policies.h - pushed policies and the brakes on their kinds, as readers want them.
 *
 * What is in force of a kind is its newest version, if that has a text; the newest FSM_POLICY_KEPT are kept, so that
 * there is something to go back to.
 * Ownership: everything lives in the caller's arena.   Thread: any, each with its own transaction.
 */
#ifndef FSM_POLICIES_POLICIES_H
#define FSM_POLICIES_POLICIES_H

#include <stdint.h>

#include "base/arena.h"
#include "base/err.h"
#include "model/policies.h"
#include "store/store.h"

#define FSM_POLICY_KEPT 32 /* versions of each kind */

/* Version `version` of the kind; 0: the newest. ERR_NOTFOUND. */
MUST_CHECK int fsm_get_policy(struct store_txn *txn, enum policy_kind kind, uint64_t version, struct arena *arena,
                              struct policy_version *out);
/* The pushed version that the newest push replaced. ERR_NOTFOUND after a rollback or a delete: a withdrawn version
 * must never decide again. */
MUST_CHECK int fsm_get_policy_fallback(struct store_txn *txn, enum policy_kind kind, struct arena *arena,
                                       struct policy_version *out);
/* All that are kept, oldest first. */
MUST_CHECK int fsm_get_policies(struct store_txn *txn, enum policy_kind kind, struct arena *arena,
                                struct policy_version **items, size_t *count);
/* Number of the kind's newest version; 0 = nothing was pushed yet. */
MUST_CHECK int fsm_get_policy_number(struct store_txn *txn, enum policy_kind kind, uint64_t *out);

MUST_CHECK int fsm_get_policy_newest(struct store_txn *txn, uint64_t *out); /* of all kinds together */

/* The pause of a kind; ERR_NOTFOUND: there is none, or it is over at `now_ms` (fsm_steady_ms). */
MUST_CHECK int fsm_get_pause(struct store_txn *txn, enum policy_kind kind, uint64_t now_ms, struct arena *arena,
                             struct control_pause *out);

/* As answers and watchers have it. */
void fsm_write_pause(struct json_writer *w, const struct control_pause *p);

#endif /* FSM_POLICIES_POLICIES_H */
