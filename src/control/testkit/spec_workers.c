/* Test clusters of workers. A policy sees either brokers or one group of workers, and so does a test cluster. */
#include <lauxlib.h>

#include "control/testkit/spec_internal.h"
#include "control/view/view_scope.h"

struct str spec_stored_kind(lua_State *L, struct spec_cluster *c, struct str kind)
{
	const bool is_worker = str_is(kind, MEMBER_KIND_WORKER);
	if (!c->follows && !c->has_members)
		c->view.models_workers = is_worker;
	/* Whatever is added to a cluster of workers later becomes a worker. */
	if (is_worker != c->view.models_workers && (is_worker || !c->follows))
		luaL_error(L, "a cluster cannot mix workers with other members, because no policy sees them together");
	c->has_members = true;
	return is_worker ? STR_LIT(MEMBER_KIND_BROKER) : kind;
}

/* Lists a view of each scope of the leader's own state. These views live as long as the cluster, and must be described
 * before they can be changed. */
int spec_worker_groups(lua_State *L)
{
	struct spec_cluster *c = spec_check_cluster(L, 1);
	const int64_t most_moves = fsm_settings[FSM_SETTING_MAX_MOVES].most;
	lua_Integer count = 0;
	lua_newtable(L);
	if (!c->is_borrowed)
		return 1;
	for (struct view_scope *s = view_list_scopes(&c->view, STR_LIT(""), &c->arena); s; s = s->next) {
		struct cluster_view view = c->view;
		view_enter_scope(&view, s, &c->arena);
		if (view.settings[FSM_SETTING_MAX_MOVES] > most_moves)
			view.settings[FSM_SETTING_MAX_MOVES] = most_moves;
		spec_push_borrowed(L, c->fsm, &view);
		lua_rawseti(L, -2, ++count);
	}
	return 1;
}
