/* Members: types 6, 7, 8, 18, 19, 20, 31, and veena's 64, 66 and 68. What only brokers do is in brokers.c. */
#include "fsm/members/claims.h"
#include "fsm/members/members_internal.h"
#include "fsm/recovery/recovery.h"
#include "fsm/serving/ports.h"
#include "fsm/serving/serving_internal.h"
#include "fsm/workers/workers_internal.h"
#include "model/rules.h"

int member_load(struct apply *a, struct str id, struct member *out)
{
	int rc = fsm_get_record(a, STORE_MEMBERS, id, &member_type, out);
	return rc == ERR_NOTFOUND ? FSM_MEMBER_NOT_FOUND : rc;
}

int member_load_whole(struct apply *a, struct str id, struct member *m, struct member_row *row)
{
	int rc = member_load(a, id, m);
	return rc ? rc : member_row_load(a, id, row);
}

/* What requests are routed by. It must not move with heartbeats or draining: the controller's watch follows it. */
static bool routes_alike(const struct member *x, const struct member *y)
{
	return str_eq(x->addr, y->addr) && str_eq(x->cluster_addr, y->cluster_addr) && str_eq(x->status, y->status);
}

/* Every field but the time. */
static bool differs_in_time_only(const struct member *x, const struct member *y)
{
	return routes_alike(x, y) && x->draining == y->draining && str_eq(x->build, y->build) &&
	       x->entry_types == y->entry_types;
}

int member_store(struct apply *a, const struct member *old, const struct member *now)
{
	const bool quiet = old && differs_in_time_only(old, now);
	if (is_judging(a) || (quiet && old->last_heartbeat == now->last_heartbeat))
		return 0;
	if (!old || !routes_alike(old, now))
		fsm_touch(a, FSM_DOMAIN_ROUTING);
	const int rc = history_update_member(a, old, now);
	return rc ? rc : fsm_put_record(a, STORE_MEMBERS, now->id, &member_type, now, quiet ? PUT_QUIET : 0);
}

/* Each heartbeat of a server is a whole registration: all but `draining` is replaced. */
int fsm_member_join(struct apply *a, const void *command)
{
	struct member now = *(const struct member *)command;
	struct member old;
	if (!rule_member_id(now.id) || (!str_is(now.status, MEMBER_ALIVE) && !str_is(now.status, MEMBER_DEAD)))
		return FSM_INVALID;
	int rc = worker_refuse(a, now.id);
	if (rc)
		return rc;
	rc = fsm_get_tombstone(a->txn, now.id, NULL);
	if (rc != ERR_NOTFOUND)
		return rc ? rc : FSM_MEMBER_REMOVED;
	rc = member_load(a, now.id, &old);
	if (rc == FSM_MEMBER_NOT_FOUND)
		return member_store(a, NULL, &now);
	if (rc)
		return rc;
	now.draining = old.draining;
	return member_store(a, &old, &now);
}

int fsm_member_heartbeat(struct apply *a, const void *command)
{
	const struct cmd_member_at *c = command;
	struct member old, now;
	int rc = member_load(a, c->id, &old);
	if (rc)
		return rc;
	now = old;
	now.last_heartbeat = c->at;
	return member_store(a, &old, &now);
}

static int mark_dead(struct apply *a, const struct member *old)
{
	struct member now = *old;
	now.status = STR_LIT(MEMBER_DEAD);
	const int rc = worker_refuse(a, old->id);
	return rc ? rc : member_store(a, old, &now);
}

int fsm_member_dead(struct apply *a, const void *command)
{
	const struct cmd_name *c = command;
	struct member old;
	int rc = member_load(a, c->name, &old);
	return rc ? rc : mark_dead(a, &old);
}

int fsm_member_dead_if(struct apply *a, const void *command)
{
	const struct cmd_member_dead_if *c = command;
	struct member old;
	int rc = member_load(a, c->id, &old);
	if (rc)
		return rc;
	return old.last_heartbeat > c->observed ? FSM_HEARTBEAT_NEWER : mark_dead(a, &old);
}

int fsm_member_draining(struct apply *a, const void *command)
{
	const struct cmd_member_draining *c = command;
	struct member old, now;
	int rc = member_load(a, c->id, &old);
	if (rc)
		return rc;
	now = old;
	now.draining = c->draining;
	rc = c->draining || is_judging(a) ? 0 : drain_forget(a, c->id);
	return rc ? rc : member_store(a, &old, &now);
}

/* Its partitions go on counting: they name it whether it is a member or not. */
static int forget_extra(struct apply *a, struct str id)
{
	struct member_row row;
	int rc = member_row_load(a, id, &row);
	if (rc)
		return rc;
	struct member_row bare = member_row_default;
	bare.counts = row.counts;
	rc = fsm_del(a, STORE_X_BROKER, id);
	if (rc == 0)
		rc = drain_forget(a, id);
	if (rc == 0)
		rc = fsm_del(a, STORE_X_HISTORY, id);
	if (rc == 0)
		rc = fsm_del(a, STORE_X_MAINTENANCE, id);
	if (rc == 0)
		rc = fsm_del(a, STORE_X_LOGINS, id);
	if (rc == 0)
		rc = stores_forget_member(a, id);
	if (rc == 0)
		rc = claims_forget_member(a, id);
	if (rc == 0)
		rc = ports_forget_member(a, id);
	if (rc == 0)
		rc = observed_erase(a, id);
	if (rc == 0 && id.len)
		rc = former_release(a, (struct fsm_former){ .member = id }, UINT64_MAX);
	return rc ? rc : member_row_store(a, id, &bare);
}

int member_forget(struct apply *a, struct str id)
{
	struct member old;
	int rc = member_load(a, id, &old);
	if (rc)
		return rc == FSM_MEMBER_NOT_FOUND ? 0 : rc;
	fsm_touch(a, FSM_DOMAIN_ROUTING);
	rc = fsm_del(a, STORE_MEMBERS, id);
	return rc ? rc : forget_extra(a, id);
}

int member_erase(struct apply *a, struct str id, int64_t at)
{
	const struct removed_member tombstone = { at };
	const int rc = member_forget(a, id);
	return rc ? rc : fsm_put_record(a, STORE_REMOVED_MEMBERS, id, &removed_member_type, &tombstone, 0);
}

int fsm_member_remove(struct apply *a, const void *command)
{
	const struct cmd_member_at *c = command;
	if (!rule_member_id(c->id))
		return FSM_INVALID;
	const int rc = worker_refuse(a, c->id);
	return rc || is_judging(a) ? rc : member_erase(a, c->id, c->at);
}

/* A drain that was taken back meanwhile, or a partition that came in, keeps the member. */
int fsm_member_remove_if(struct apply *a, const void *command)
{
	const struct cmd_member_at *c = command;
	struct member_row row;
	struct member m;
	int rc = member_load_whole(a, c->id, &m, &row);
	if (rc)
		return rc;
	if (!m.draining)
		return FSM_NOT_DRAINING;
	if (row.counts.owned || row.counts.coming || row.counts.follows ||
	    fsm_find_former(a->txn, (struct fsm_former){ .member = c->id }, NULL))
		return FSM_MEMBER_HOLDS;
	if (format_of(a) >= FSM_FORMAT_3 && fsm_recovery_needs_member(a->txn, c->id))
		return FSM_RECOVERY_HOLD;
	return fsm_member_remove(a, command);
}

int fsm_member_readmit(struct apply *a, const void *command)
{
	const struct cmd_member_at *c = command;
	return is_judging(a) ? 0 : fsm_del(a, STORE_REMOVED_MEMBERS, c->id);
}

/* ---- 64 ---- */

struct str fsm_tags_json(const struct str_map *tags, struct arena *arena)
{
	struct buf out = { 0 };
	struct json_writer w = { .out = &out };
	json_begin_object(&w);
	for (size_t i = 0; i < tags->count; i++) {
		json_key_str(&w, tags->items[i].key);
		json_put_str(&w, tags->items[i].value);
	}
	json_end_object(&w);
	const struct str s = { arena_dup(arena, out.data, out.len), out.len };
	buf_fini(&out);
	return s;
}

struct str tags_json(struct apply *a, const struct str_map *tags)
{
	return tags->count ? fsm_tags_json(tags, a->arena) : (struct str){ "", 0 };
}

static bool read_kind(struct str s, enum fsm_member_kind *out)
{
	if (str_is(s, MEMBER_KIND_SERVER))
		*out = FSM_KIND_SERVER;
	else if (str_is(s, MEMBER_KIND_BROKER))
		*out = FSM_KIND_BROKER;
	else
		return false;
	return true;
}

bool are_tags(const struct str_map *tags)
{
	for (size_t i = 0; i < tags->count; i++)
		if (!tags->items[i].value.p)
			return false;
	return rules_check_labels(tags, "tags", NULL, NULL) == 0;
}

int fsm_member_set_extra(struct apply *a, const void *command)
{
	const struct member_extra *c = command;
	struct member_row row, now;
	struct member m;
	int rc = member_load(a, c->id, &m);
	if (rc)
		return rc;
	enum fsm_member_kind kind = FSM_KIND_WORKER;
	if ((!a->describes_workers && !read_kind(c->kind, &kind)) || !are_tags(&c->tags))
		return FSM_INVALID;
	rc = worker_refuse(a, c->id);
	if (rc == 0)
		rc = member_row_load(a, c->id, &row);
	if (rc || is_judging(a))
		return rc;
	now = row;
	now.kind = kind;
	now.offers = c->placeable;
	now.tags = tags_json(a, &c->tags);
	if (row.kind == now.kind && row.offers == now.offers && str_eq(row.tags, now.tags))
		return 0;
	fsm_note(a, FSM_DOMAIN_MEMBERS, c->id, FSM_OP_PUT);
	return member_row_store(a, c->id, &now);
}

int fsm_member_cordon(struct apply *a, const void *command)
{
	const struct cmd_member_cordon *c = command;
	struct member_row row;
	struct member m;
	int rc = member_load_whole(a, c->id, &m, &row);
	if (rc || is_judging(a) || row.cordoned == c->cordoned)
		return rc;
	row.cordoned = c->cordoned;
	fsm_note(a, FSM_DOMAIN_MEMBERS, c->id, FSM_OP_PUT);
	return member_row_store(a, c->id, &row);
}

int fsm_merge_member_labels(struct str old, const struct str_map *change, struct arena *arena, struct str_map *out)
{
	struct topic_extra x = { 0 };
	if (old.len > 0) {
		const struct str doc = { arena_printf(arena, "{\"labels\":" STR_FMT "}", STR_ARG(old)),
			                 sizeof("{\"labels\":}") - 1 + old.len };
		const int rc = record_read_json(&topic_extra_type, doc, arena, &x, NULL, NULL);
		if (rc)
			return rc;
	}
	*out = fsm_merge_labels(&x.labels, change, arena);
	return 0;
}

int fsm_member_labels(struct apply *a, const void *command)
{
	const struct cmd_member_labels *c = command;
	struct member_row row;
	struct str_map merged;
	struct member m;
	int rc = member_load_whole(a, c->id, &m, &row);
	if (rc)
		return rc;
	if (fsm_merge_member_labels(row.labels, &c->labels, a->arena, &merged) != 0)
		return fsm_corrupt(a, STORE_X_MEMBER, c->id, "its labels have an unsupported format");
	if (rules_check_labels(&c->labels, "labels", NULL, NULL) != 0)
		return FSM_INVALID;
	if (merged.count > LABELS_MAX)
		return FSM_INVALID;
	const struct str now = tags_json(a, &merged);
	if (is_judging(a) || str_eq(now, row.labels))
		return 0;
	row.labels = now;
	fsm_note(a, FSM_DOMAIN_MEMBERS, c->id, FSM_OP_PUT);
	return member_row_store(a, c->id, &row);
}
