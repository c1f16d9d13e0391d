#include "control/lane/lane.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "base/log.h"
#include "fsm/changes/changes.h"
#include "fsm/fsm.h"

void lane_shared_init(struct lane_shared *c, const struct lane_host *host, void *host_state, struct fsm *fsm)
{
	c->host = host;
	c->host_state = host_state;
	c->fsm = fsm;
	pending_init(&c->pending);
	copy_rates_init(&c->copy_rates);
	pthread_mutex_init(&c->violations.lock, NULL);
	pthread_mutex_init(&c->queue.lock, NULL);
}

void lane_shared_fini(struct lane_shared *c)
{
	pending_fini(&c->pending);
	copy_rates_fini(&c->copy_rates);
	pthread_mutex_destroy(&c->violations.lock);
	buf_fini(&c->violations.list);
	pthread_mutex_destroy(&c->queue.lock);
	arena_fini(&c->queue.arena);
}

void lane_init(struct lane *l, struct lane_shared *c, struct policy_set *policies)
{
	l->shared = c;
	fsm_reader_init(&l->reader, c->fsm);
	l->lv.surveys.fsm = c->fsm;
	l->policies = policies;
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
	atomic_store(&l->watcher.want, fsm_applied_index(l->shared->fsm) + 1);
}

bool lane_load_pushed_from(struct lane *l, struct store_txn *txn)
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
	if (!policy_set_wants_pushed(l->policies, fsm_domain_version(l->shared->fsm, FSM_DOMAIN_POLICIES)))
		return true;
	const bool loaded = fsm_read(&l->reader, &txn, &e) == 0 && lane_load_pushed_from(l, txn);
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
	return l->shared->host->is_paused(l, kind);
}

bool lane_is_rebalance_off(struct lane *l)
{
	return lane_is_paused(l, POLICY_REBALANCE) || l->lv.view.settings[FSM_SETTING_MAX_MOVES] <= 0;
}

static const struct fsm_member *member_of(const struct lane *l, const struct raft_server *s)
{
	return fsm_members_find(l->lv.view.members, str_of(s->name));
}

static bool open_view(struct lane *l, raft_term term, uint64_t now_ms)
{
	struct lane_view *lv = &l->lv;
	struct err e;
	arena_reset(&lv->arena);
	buf_clear(&lv->log);
	lv->view = (struct cluster_view){ .term = term, .scratch = &lv->scratch, .log = &lv->log };
	if (fsm_read(&l->reader, &lv->view.txn, &e) != 0 ||
	    fsm_reader_members(&l->reader, &lv->view.members, &e) != 0) {
		lane_close_view(l);
		return false;
	}
	lv->view.index = fsm_reader_index(&l->reader);
	if (!l->shared->host->complete_view(l, now_ms)) {
		lane_close_view(l);
		return false;
	}
	return true;
}

bool lane_open_view(struct lane *l, uint64_t now_ms)
{
	const raft_term term = atomic_load(&l->shared->leading);
	return l->shared->host->read_status(l, term) && open_view(l, term, now_ms);
}

bool lane_open_follower_view(struct lane *l, uint64_t now_ms)
{
	(void)l->shared->host->read_status(l, 0);
	return open_view(l, 0, now_ms);
}

uint64_t lane_now_ms(const struct lane *l)
{
	return l->shared->host->now_ms(l);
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
