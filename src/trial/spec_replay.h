/* The functions of veena.spec.controller that a replay needs. */
#ifndef TRIAL_SPEC_REPLAY_H
#define TRIAL_SPEC_REPLAY_H

#include "sandbox/sandbox.h"

/* controller.submit(cluster, name, fields): applies a log command in place. Returns nil, or why it was refused. */
LUA_JUMPS int spec_submit(lua_State *L);
/* controller.mark_unresponsive(cluster, id): a peer has accused the broker, and it has ignored the prompt. As on a
 * server, that has no effect on a broker without the feature early_handover. */
LUA_JUMPS int spec_mark_unresponsive(lua_State *L);
/* controller.declare_features(cluster, id, names): a running broker registers again with these features. */
LUA_JUMPS int spec_declare_features(lua_State *L);
/* controller.set_shard_times(cluster, start_s, stop_s, warm_s): from now on, its workers take this long for each shard.
 */
LUA_JUMPS int spec_set_shard_times(lua_State *L);
/* controller.next_shard_s(cluster): the seconds until the next shard has started or stopped, or nil. */
LUA_JUMPS int spec_next_shard_s(lua_State *L);
/* controller.new_tally(): see fsm/partitions/tally.h. */
LUA_JUMPS int spec_new_tally(lua_State *L);
/* controller.update_tally(cluster, tally, now_s, silent_ids, site_tag). The default tag is the cluster's. */
LUA_JUMPS int spec_update_tally(lua_State *L);
/* controller.read_tally(tally): its figures, under their names in veena.ReplayFigures. */
LUA_JUMPS int spec_read_tally(lua_State *L);

#endif /* TRIAL_SPEC_REPLAY_H */
