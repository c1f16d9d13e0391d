#include "control/lane/lane.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/log.h"
#include "fsm/changes/changes.h"
#include "fsm/fsm.h"
#include "fsm/policies/policies.h"
#include "model/commands.h"

void lane_init(struct lane *l, struct lane_shared *c, const char *policy_dir)
{
	l->shared = c;
	wake_init(&l->wake);
	l->watcher.wake = &l->wake;
	node_add_watcher(c->node, &l->watcher);
	fsm_reader_init(&l->reader, node_fsm(c->node));
	fsm_reader_verify(&l->reader, true);
	l->lv.surveys.fsm = node_fsm(c->node);
	l->policies = policy_set_new(policy_dir);
}

void lane_fini(struct lane *l)
{
	fsm_reader_fini(&l->reader);
	policy_set_free(l->policies);
	arena_fini(&l->lv.scratch);
	arena_fini(&l->lv.arena);
	buf_fini(&l->lv.log);
	survey_cache_clear(&l->lv.surveys);
	worklists_clear(&l->lv.worklists);
	wake_fini(&l->wake);
}

void lane_watch_applied(struct lane *l)
{
	atomic_store(&l->watcher.want, fsm_applied_index(node_fsm(l->shared->node)) + 1);
}

static bool load_pushed(struct lane *l, struct store_txn *txn)
{
	raft_index version;
	int rc = fsm_get_domain_version(txn, FSM_DOMAIN_POLICIES, &version);
	if (rc == 0 && policy_set_wants_pushed(l->policies, version))
		rc = policy_set_load_pushed(l->policies, txn, version);
	if (rc != 0)
		log_error("policy.state", "code=%s error=\"pushed policies cannot be read\"", err_name(rc));
	return rc == 0;
}

bool lane_load_pushed(struct lane *l)
{
	struct store_txn *txn;
	struct err e;
	if (!policy_set_wants_pushed(l->policies, fsm_domain_version(node_fsm(l->shared->node), FSM_DOMAIN_POLICIES)))
		return true;
	const bool loaded = fsm_read(&l->reader, &txn, &e) == 0 && load_pushed(l, txn);
	fsm_read_end(&l->reader);
	return loaded;
}

void lane_refresh(struct lane *l, uint64_t now_ms)
{
	policy_set_refresh(l->policies, now_ms);
	(void)lane_load_pushed(l); /* each decision checks again, and fails then */
}

bool lane_is_paused(struct lane *l, enum policy_kind kind)
{
	struct control_pause p;
	return fsm_get_pause(l->lv.view.txn, kind, fsm_steady_ms(node_fsm(l->shared->node)), &l->lv.arena, &p) == 0;
}

static const struct fsm_member *member_of(const struct lane *l, const struct raft_server *s)
{
	return fsm_members_find(l->lv.view.members, str_of(s->name));
}

static void list_servers(struct lane *l)
{
	struct lane_view *lv = &l->lv;
	const struct raft_conf *conf = &lv->status.conf;
	struct view_server *servers = arena_zalloc(&lv->arena, (conf->count + 1) * sizeof(*servers));
	for (uint32_t i = 0; i < conf->count; i++) {
		const struct fsm_member *m = member_of(l, &conf->servers[i]);
		servers[i] = (struct view_server){
			.id = str_of(conf->servers[i].name),
			.voter = conf->servers[i].voter,
			.leader = strcmp(conf->servers[i].name, lv->status.leader) == 0,
			.alive = m && m->alive,
		};
	}
	lv->view.servers = servers;
	lv->view.server_count = conf->count;
}

static bool load_fleet(struct lane *l, struct store_txn *txn)
{
	raft_index version;
	if (fsm_get_domain_version(txn, FSM_DOMAIN_SETTINGS, &version) != 0 ||
	    (++version != l->fleet_version && fsm_get_stored_fleet(txn, &l->fleet) != 0))
		return false;
	l->fleet_version = version;
	return true;
}

static bool open_view(struct lane *l, raft_term term, uint64_t now_ms)
{
	struct lane_shared *c = l->shared;
	struct lane_view *lv = &l->lv;
	struct store_txn *txn;
	const struct fsm_members *members;
	struct err e;
	if (fsm_read(&l->reader, &txn, &e) != 0 || fsm_reader_members(&l->reader, &members, &e) != 0 ||
	    (term && !load_pushed(l, txn)) || !load_fleet(l, txn)) {
		fsm_read_end(&l->reader);
		return false;
	}
	policy_set_read_defaults(l->policies);
	arena_reset(&lv->arena);
	buf_clear(&lv->log);
	const uint64_t since = atomic_load(&c->leading_since_ms);
	lv->view = (struct cluster_view){
		.txn = txn,
		.members = members,
		.index = fsm_reader_index(&l->reader),
		.now_s = (double)clock_wall_ms() / 1000.0,
		.steady_ms = fsm_steady_ms(node_fsm(c->node)),
		.leader = str_of(lv->status.leader),
		.term = term,
		.silence_ms = svc_control_silence_ms,
		.replica_changes_held_back = node_held_back_by(&lv->status, CMD_REPLICAS_CHANGE) != NULL,
		.log_ends = l->shared->log_ends,
		.reports = l->shared->reports,
		.reports_ms = (int64_t)now_ms,
		.leader_for_s = now_ms > since ? (double)(now_ms - since) / 1000.0 : 0,
		.placement = policy_placement(l->policies),
		.layout = policy_layout(l->policies),
		.fleet = l->fleet,
		.surveys = &lv->surveys,
		.worklists = &lv->worklists,
		.scratch = &lv->scratch,
		.log = &lv->log,
	};
	for (enum fsm_setting s = 0; s < FSM_SETTING_COUNT; s++)
		lv->view.settings[s] = fsm_setting_value(node_fsm(c->node), s, c->flags[s]);
	fsm_fleet_inherit(&lv->view.fleet, lv->view.placement.defaults, lv->view.placement.params);
	list_servers(l);
	return true;
}

bool lane_open_view(struct lane *l, uint64_t now_ms)
{
	struct node *node = l->shared->node;
	node_get_status(node, &l->lv.status);
	const raft_term term = atomic_load(&l->shared->leading);
	/* The term's first entry applied here proves that everything committed before is applied too. */
	return node_holds_office(&l->lv.status, fsm_applied_index(node_fsm(node)), term) && open_view(l, term, now_ms);
}

bool lane_open_follower_view(struct lane *l, uint64_t now_ms)
{
	node_get_status(l->shared->node, &l->lv.status);
	return open_view(l, 0, now_ms);
}

void lane_close_view(struct lane *l)
{
	fsm_read_end(&l->reader);
	l->lv.view.txn = NULL;
	l->lv.view.members = NULL;
}

bool lane_voters_alive(const struct lane *l)
{
	size_t voters = 0;
	for (size_t i = 0; i < l->lv.view.server_count; i++) {
		const struct view_server *s = &l->lv.view.servers[i];
		if (s->voter && !s->alive)
			return false;
		voters += s->voter;
	}
	return voters > 0;
}

bool lane_is_forming(const struct lane *l)
{
	bool with_row = false;
	bool without_row = false;
	const struct raft_conf *conf = &l->lv.status.conf;
	for (uint32_t i = 0; i < conf->count; i++) {
		if (!conf->servers[i].voter)
			continue;
		if (member_of(l, &conf->servers[i]))
			with_row = true;
		else
			without_row = true;
	}
	return with_row && without_row;
}

void lane_count_intents(struct lane_shared *c, enum policy_kind k, enum svc_intent_outcome outcome, size_t count)
{
	atomic_fetch_add_explicit(&c->intents[k][outcome], count, memory_order_relaxed);
}

void lane_reply(struct node_reply_to to)
{
	const struct node_completion done = { .slot = to.slot, .generation = to.generation };
	const bool put = queue_put(to.queue, &done);
	assert(put); /* completion queues have a slot for each request that may be outstanding */
}

void lane_fail_requests(struct queue *questions, const char *reason)
{
	struct svc_policy_question *q;
	while (queue_take(questions, &q)) {
		q->result = SVC_POLICY_FAILED;
		snprintf(q->reason, sizeof(q->reason), "%s", reason);
		lane_reply(q->reply);
		svc_policy_question_unref(q);
	}
}
