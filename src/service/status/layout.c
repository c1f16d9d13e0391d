/* Report what is wrong with the layout: reasons for health, and the causes and broken rules that `why` shows. */
#include "service/status/layout.h"

#include <inttypes.h>
#include <string.h>

#include "fsm/policies/policies.h"
#include "service/fleet.h"
#include "service/hooks.h"
#include "service/status/status.h"

const char *svc_find_unused_tag(const struct fsm_fleet *fleet, enum fsm_fleet_setting s,
                                const struct fsm_members *members, struct arena *arena)
{
	if (s == FSM_FLEET_MAX_DISK || fsm_fleet_is_default(fleet, s))
		return NULL;
	for (const char *at = fleet->values[s]; *(at += strspn(at, ", ")) != '\0';) {
		const struct str name = { at, s == FSM_FLEET_SUBSITE_TAGS ? strcspn(at, ", ") : strlen(at) };
		bool is_used = false;

		FSM_EACH_MEMBER (m, members)
			is_used = is_used || fsm_find_member_tag(m, name, s <= FSM_FLEET_SUBSITE_TAGS, arena).p != NULL;
		if (!is_used)
			return arena_printf(arena,
			                    "%s: no member has the tag '" STR_FMT "'; `veena members` shows the tags",
			                    fsm_fleet_settings[s].name, STR_ARG(name));
		at += name.len;
	}
	return NULL;
}

static bool is_sites(const char *goal)
{
	return strcmp(goal, "sites") == 0 || str_starts(str_of(goal), STR_LIT("sites:"));
}

static bool has_several_sites(const struct fsm_fleet *fleet, const struct fsm_members *members, struct arena *arena)
{
	struct str first = { 0 };

	for (size_t i = 0; i < members->count; i++) {
		const struct str site =
		    fsm_find_member_tag(&members->rows[i], str_of(fleet->values[FSM_FLEET_SITE_TAG]), true, arena);

		if (site.len && first.len && !str_eq(site, first))
			return true;
		first = site.len ? site : first;
	}
	return false;
}

static bool has_key(struct str object, struct str key)
{
	struct json_reader r;

	json_reader_init(&r, object, JSON_DEPTH_MAX);
	for (bool more = json_next(&r) == JSON_OBJECT; more && json_next(&r) == JSON_KEY;) {
		if (str_eq(r.token, key))
			return true;
		more = json_skip(&r, json_next(&r));
	}
	return false;
}

static bool has_override(struct store_txn *txn, enum policy_kind kind, struct str name, struct arena *arena)
{
	struct policy_version v;

	return fsm_get_policy(txn, kind, 0, arena, &v) == 0 && v.params.len > 0 && has_key(v.params, name);
}

/* The rebalance can undo what placement does for a value that only the placement policy's source has. */
static void check_unshared(struct store_txn *txn, const struct fsm_fleet *fleet, struct arena *arena, svc_notice_fn *fn,
                           void *arg)
{
	struct buf source = { 0 };
	struct json_reader r;
	const bool has_own = !svc_control_placement_defaults(&source) && source.len > strlen("{}");

	json_reader_init(&r, str_of(buf_cstr(&source)), JSON_DEPTH_MAX);
	for (bool more = has_own && json_next(&r) == JSON_OBJECT; more && json_next(&r) == JSON_KEY;) {
		const struct str name = r.token;
		enum fsm_fleet_setting s;
		const bool is_setting = fsm_fleet_find(name, &s);
		const bool is_replaced =
		    is_setting ? fleet->is_stored[s] : has_override(txn, POLICY_LAYOUT, name, arena);

		more = json_skip(&r, json_next(&r));
		if (is_replaced || has_override(txn, POLICY_PLACEMENT, name, arena))
			continue;
		fn(arg, SVC_REASON_PLACEMENT_ONLY,
		   arena_printf(arena,
		                "only placement follows the " STR_FMT " in its source; `veena %s " STR_FMT
		                "=VALUE` applies it to every policy, which can move replicas",
		                STR_ARG(name), is_setting ? "settings set" : "policy set layout", STR_ARG(name)));
	}
	buf_fini(&source);
}

/* A fleet in a single site gets no notice about sharing it, since no layout could clear that. */
void svc_check_layout(struct store_txn *txn, const struct fsm_members *members, struct arena *arena, svc_notice_fn *fn,
                      void *arg)
{
	struct violations *all = arena_zalloc(arena, sizeof(*all));
	struct fsm_fleet fleet;
	const bool has_fleet = svc_get_fleet(txn, arena, &fleet) == 0;

	for (enum fsm_fleet_setting s = 0; has_fleet && s < FSM_FLEET_COUNT; s++) {
		const char *problem = svc_find_unused_tag(&fleet, s, members, arena);

		if (problem)
			fn(arg, SVC_REASON_TAG_UNUSED, problem);
	}
	if (has_fleet)
		check_unshared(txn, &fleet, arena, fn, arg);
	svc_control_violations(STR_LIT(""), all);
	for (const struct violation *v = all->goals; v < all->goals + all->count; v++) {
		if (has_fleet && strcmp(v->goal, "sites") == 0 && !has_several_sites(&fleet, members, arena))
			continue;
		fn(arg, is_sites(v->goal) ? SVC_REASON_SITES_SHARED : SVC_REASON_RULE_BROKEN,
		   arena_printf(arena, "%" PRIu64 " partition%s the rule %s, such as %s", v->partitions,
		                v->partitions == 1 ? " breaks" : "s break", v->goal, v->example));
	}
}

const struct unprotected *svc_read_unprotected(struct arena *arena)
{
	struct violations *all = arena_zalloc(arena, sizeof(*all));

	svc_control_violations(STR_LIT(""), all);
	return &all->unprotected;
}

void svc_layout_alarms(struct svc *s, svc_alarm_fn *fn, void *arg)
{
	const struct unprotected *found = svc_read_unprotected(&s->arena);

	if (found->partitions == 0)
		return;
	fn(arg, SVC_ALARM_PROTECTION_LOST,
	   arena_printf(&s->arena,
	                "%s%" PRIu64 " partition%s replicas that can fail together, such as %s/%" PRIu32 ": %s",
	                found->is_estimate ? "about " : "", found->partitions,
	                found->partitions == 1 ? " has" : "s have", found->topic, found->partition, found->obstacle),
	   0);
}

/* ---- why ---- */

static void put_violation(struct json_writer *w, size_t *count, struct str goal, struct str message)
{
	if ((*count)++ == 0) {
		json_key(w, "violations");
		json_begin_array(w);
	}
	json_begin_object(w);
	json_field_str(w, "goal", goal);
	json_field_str(w, "message", message);
	json_end_object(w);
}

/* An audit lists only a sample of the shared sites, and they are cheap to find. */
static const char *find_shared_site(const struct svc_layout_facts *f, const struct fsm_replicas *set,
                                    struct arena *arena)
{
	const struct str tag = str_of(f->fleet.values[FSM_FLEET_SITE_TAG]);
	struct str sites[FSM_REPLICAS_MAX] = { 0 };

	for (size_t i = 0; i < set->count; i++) {
		const struct fsm_member *m = fsm_members_find(f->members, set->items[i].id);
		bool is_leaving = false;

		for (size_t k = 0; k < set->count; k++)
			is_leaving |= str_eq(set->items[k].replaces, set->items[i].id);
		if (m && !is_leaving)
			sites[i] = fsm_find_member_tag(m, tag, true, arena);
		for (size_t k = 0; k < i && sites[i].len; k++) {
			if (str_eq(sites[k], sites[i]))
				return arena_printf(arena, STR_FMT " and " STR_FMT " are both in " STR_FMT " " STR_FMT,
				                    STR_ARG(set->items[k].id), STR_ARG(set->items[i].id), STR_ARG(tag),
				                    STR_ARG(sites[i]));
		}
	}
	return NULL;
}

int svc_layout_facts_read(struct store_txn *txn, struct str topic, struct arena *arena, struct svc_layout_facts *out)
{
	struct violations *all = arena_zalloc(arena, sizeof(*all));
	struct buf list = { 0 };

	all->list = &list;
	svc_control_violations(topic, all);
	out->topic = topic;
	out->violations = arena_printf(arena, "%s", buf_cstr(&list));
	buf_fini(&list);
	return svc_get_fleet(txn, arena, &out->fleet);
}

void svc_put_violations(struct json_writer *w, const struct svc_layout_facts *f, uint32_t partition,
                        const struct fsm_replicas *set, struct arena *arena)
{
	const char *shared = find_shared_site(f, set, arena);
	const char *key = arena_printf(arena, "\n" STR_FMT "/%u\t", STR_ARG(f->topic), partition);
	size_t count = 0;

	if (shared)
		put_violation(w, &count, STR_LIT("sites"), str_of(shared));
	for (const char *at = f->violations; (at = strstr(at, key)) != NULL;) {
		const struct str goal = { at + strlen(key), strcspn(at + strlen(key), "\t") };

		at = goal.p + goal.len + 1;
		if (!str_is(goal, "sites"))
			put_violation(w, &count, goal, (struct str){ at, strcspn(at, "\n") });
	}
	if (count > 0)
		json_end_array(w);
}

/* A version that only withdrew the pushed text is the built-in policy, or a file. */
static void describe_version(struct store_txn *txn, enum policy_kind kind, uint64_t version, struct buf *out)
{
	struct arena scratch = { 0 };
	struct policy_version v;

	if (version == 0 || (fsm_get_policy(txn, kind, version, &scratch, &v) == 0 && !v.source.p))
		buf_puts(out, svc_control_has_file(kind) ? "file" : "built-in");
	else
		buf_printf(out, "version %" PRIu64, version);
	arena_fini(&scratch);
}

const char *svc_describe_cause(struct store_txn *txn, const struct fsm_cause *c, bool is_shard, struct arena *arena)
{
	static const char *const changes[FSM_EFFECT_COUNT] = {
		"changed",         "placed",       "moved",          "replica added",
		"replica removed", "move aborted", "leader changed", "leader lost",
	};
	const enum policy_kind kind = (enum policy_kind)(c->agent - FSM_BY_POLICY);
	struct buf text = { 0 };

	buf_puts(&text, changes[c->change < FSM_EFFECT_COUNT ? c->change : 0]);
	if (c->agent < FSM_BY_POLICY || kind >= POLICY_KIND_COUNT) {
		if (c->name[0])
			buf_printf(&text, c->agent == FSM_BY_USER ? " at the request of %s" : " by the core (%s)",
			           c->name);
	} else {
		buf_printf(&text, " by the %s policy (", policy_kind_name(kind));
		describe_version(txn, kind, c->version, &text);
		if (c->layout_version) {
			buf_puts(&text, "; layout ");
			describe_version(txn, POLICY_LAYOUT, c->layout_version, &text);
		}
		/* Users know their own goals by name, but not these of the built-in layout. */
		if (strcmp(c->name, "replicas") == 0)
			buf_printf(&text, ") to even out the numbers of %s", is_shard ? "shards" : "replicas");
		else if (strcmp(c->name, "leaders") == 0)
			buf_puts(&text, ") to even out the numbers of leaders");
		else if (strcmp(c->name, "former_owner") == 0)
			buf_puts(&text, ") to return it to its former worker");
		else
			buf_printf(&text, ")%s%s", c->name[0] ? " for: " : "", c->name);
	}
	const char *result = arena_printf(arena, "%s", buf_cstr(&text));

	buf_fini(&text);
	return result;
}

void svc_put_cause(struct json_writer *w, const struct fsm_cause *c, const char *description)
{
#define CHANGE_WORD(id, word) word,
	static const char *const words[] = { FSM_EFFECT_MAP(CHANGE_WORD) };
	const unsigned kind = (unsigned)c->agent - FSM_BY_POLICY;

	json_key(w, "last_change");
	json_begin_object(w);
	json_field_cstr(w, "change", words[c->change < FSM_EFFECT_COUNT ? c->change : 0]);
	json_field_u64(w, "at", c->at);
	json_field_u64(w, "index", c->index);
	json_field_cstr(w, "message", description);
	if (kind < POLICY_KIND_COUNT) {
		json_field_cstr(w, "policy", policy_kind_name((enum policy_kind)kind));
		json_field_u64(w, "policy_version", c->version);
		json_field_u64(w, "layout_version", c->layout_version);
	}
	if (c->name[0])
		json_field_cstr(w, kind < POLICY_KIND_COUNT ? "goal" : "actor", c->name);
	json_end_object(w);
}
