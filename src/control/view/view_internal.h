/* control/view/view_internal.h - what the methods of a view share. */
#ifndef CONTROL_VIEW_VIEW_INTERNAL_H
#define CONTROL_VIEW_VIEW_INTERNAL_H

#include <lauxlib.h>

#include "control/view/view.h"

/* Each look-up in the store counts as so much work: a page or two of the map, a record to parse. */
#define VIEW_LOOKUP_WORK 20

LUA_JUMPS void view_charge(const struct cluster_view *v, lua_State *L, uint64_t work);
LUA_JUMPS struct str view_check_name(lua_State *L, int arg);
/* A failed read of the store ends the run: a policy must not decide on half a view. */
LUA_JUMPS void view_check_read(lua_State *L, int rc);
LUA_JUMPS struct fsm_member_counts view_stored_counts(lua_State *L, const struct cluster_view *v, struct str id);
/* Adds the placements that are planned and not yet applied. */
struct fsm_member_counts view_add_planned(const struct cluster_view *v, struct str id, struct fsm_member_counts counts);
/* The same for a row of the member table. */
struct fsm_member_counts view_add_planned_at(const struct cluster_view *v, size_t i, struct fsm_member_counts counts);

/* Both take a row of the member table. `tags` is the stack index of a table that caches the parsed tags. */
LUA_JUMPS struct view_fleet_row view_read_fleet_row(lua_State *L, const struct cluster_view *v, size_t i);
LUA_JUMPS void view_push_fleet_row(lua_State *L, const struct cluster_view *v, size_t i, int tags, bool with_status);

LUA_JUMPS int view_shortlist(lua_State *L);  /* cluster:shortlist(query) */
LUA_JUMPS int view_survey(lua_State *L);     /* cluster:survey(members, options) */
LUA_JUMPS int view_at_risk(lua_State *L);    /* cluster:at_risk(ids, lacking, seed) */
LUA_JUMPS int view_stalled(lua_State *L);    /* cluster:stalled(seconds) */
LUA_JUMPS int view_find(lua_State *L);       /* cluster:find(query) */
LUA_JUMPS int view_try_layout(lua_State *L); /* cluster:try_layout(f, ...) */
LUA_JUMPS int view_try_rule(lua_State *L);   /* cluster:try_rule(f, ...) */

extern const luaL_Reg view_member_methods[], view_topic_methods[], view_place_methods[]; /* each ends with a NULL */
extern const luaL_Reg view_bulk_methods[], view_layout_methods[], view_rules_methods[], view_audit_methods[];
extern const luaL_Reg view_field_methods[], view_worklist_methods[], view_outcome_methods[], view_private_methods[];

#endif /* CONTROL_VIEW_VIEW_INTERNAL_H */
