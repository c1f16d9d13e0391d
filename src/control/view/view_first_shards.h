/* control/view/view_first_shards.h - which workers need a shard to prove themselves, and which shards they may take.
 *
 * A rollout stops an old worker as soon as a new one is ready. So a worker without shards may pass for a ready *spare*
 * only if it could get none even with nothing held back. The engine sends every other one a first shard.
 *
 * All functions take an entered scope.
 */
#ifndef CONTROL_VIEW_VIEW_FIRST_SHARDS_H
#define CONTROL_VIEW_VIEW_FIRST_SHARDS_H

#include <lua.h>

#include "control/view/view_scope.h"
#include "sandbox/lua_value.h"

/* Does the scope have no shard for the worker of this row, now or later? */
bool view_is_spare(struct store_txn *txn, const struct view_scope *s, size_t row);
/* Does any worker wait for a first shard that it could get now? */
bool view_needs_first_shards(const struct cluster_view *v);
/* The same for one worker, which must be a row of the scope. */
bool view_needs_first_shard(const struct cluster_view *v, const struct fsm_member *m);

/* The private methods engine_first_shards, engine_offered_shards and engine_note_barred. */
LUA_JUMPS int view_first_shards(lua_State *L);
LUA_JUMPS int view_offered_shards(lua_State *L);
LUA_JUMPS int view_note_barred(lua_State *L);

#endif /* CONTROL_VIEW_VIEW_FIRST_SHARDS_H */
