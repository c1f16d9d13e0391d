/* §5.2 elections, §9.6 pre-vote, §6.4 (and §4.2.3) leader stickiness, early pre-vote.
 *
 * A node that misses its leader first asks whether it would be elected (PREVOTE: nobody's term or vote changes, least
 * of all its own, so a vote of this term stays given), and only with a majority's yes becomes a candidate. Whoever
 * hears a leader refuses both questions, unless the leader itself handed over. Ids the configuration does not know are
 * refused without a change of term, so a server that was removed and never learned it disturbs nobody. Answers are
 * given whether or not this node is a voter by its own configuration: the asker's may be newer, and the asker counts.
 *
 * A vote leaves once it is durable (out_post_durable); a candidate asks once its own is, and counts it then. An
 * election therefore takes two writes in a row. Pre-votes carry the disks' latencies, and the timeouts allow for them.
 *
 * The followers of a silent leader campaign in the order of their incarnations, highest first, so that the first starts
 * just after the timeout and no vote is split. Retries are random, and so is the timer of a node that knows no leader.
 */
#include "raft/raft_internal.h"

void election_reset_timer(struct raft *r)
{
	r->election.due_ms = r->now_ms + r->p.election_ms + rand_below(&r->dice, (uint64_t)r->p.election_ms + 1);
}

/* Returns the start of this node's slot. `span_ms` is divided into `slots` equal parts, or into one for each follower
 * if there are more followers. */
static uint64_t slot_offset_ms(const struct raft *r, uint64_t span_ms, uint64_t slots)
{
	uint64_t ahead = 0, followers = 1;
	for (size_t i = 0; i < r->peer_count; i++) {
		const struct peer *p = r->peers[i];
		if (!p->voter || p->id == r->leader)
			continue;
		followers++;
		if (p->id > r->p.self)
			ahead++;
	}
	return ahead * span_ms / (followers > slots ? followers : slots);
}

/* The first follower waits a little longer than the timeout, because the others refuse it until their own timeout has
 * passed, and they may have heard the leader slightly later. */
void election_await_leader(struct raft *r)
{
	const uint64_t timeout_ms = r->p.election_ms, margin_ms = timeout_ms / 100 + 1;
	r->election.due_ms = r->now_ms + timeout_ms + margin_ms + slot_offset_ms(r, timeout_ms, RAFT_ELECTION_SLOTS);
}

/* Brings the next round forward. The wait starts at about one heartbeat and doubles with each round until it reaches
 * the timeout, so that a node that is cut off, or whose rounds take long, returns to the usual pace. */
static void retry_soon(struct raft *r)
{
	struct election *el = &r->election;
	if (el->retry_ms == 0 || el->retry_ms >= r->p.election_ms)
		return;
	const uint64_t due_ms = r->now_ms + el->retry_ms * 3 / 4 + rand_below(&r->dice, el->retry_ms / 2 + 1);
	if (due_ms < el->due_ms)
		el->due_ms = due_ms;
}

static bool is_significant(const struct raft *r, uint64_t latency_ms)
{
	return latency_ms > r->p.election_ms / 4;
}

/* Allow time for this node's write and a peer's, each of which may wait for an earlier one. */
void election_await_votes(struct raft *r, uint64_t peer_latency_ms)
{
	const uint64_t latency_ms = disk_latency_ms(r) + peer_latency_ms;
	if (r->leader != 0 || !is_significant(r, latency_ms))
		return;
	election_reset_timer(r);
	r->election.due_ms += 2 * latency_ms;
}

/* A slow node campaigns later, so that a faster one wins. */
static uint64_t handicap_ms(const struct raft *r)
{
	const uint64_t latency_ms = disk_latency_ms(r), most_ms = (uint64_t)RAFT_SLOW_TIMEOUTS * r->p.election_ms;
	return !is_significant(r, latency_ms) ? 0 : latency_ms < most_ms ? latency_ms : most_ms;
}

/* A peer's figure may be outdated, so it must not postpone an election for long. */
static uint64_t latency_of(const struct raft *r, const struct raft_msg *m)
{
	const uint64_t most_ms = (uint64_t)RAFT_HANG_TIMEOUTS * r->p.election_ms / 2;
	return m->size < most_ms ? m->size : most_ms;
}

void election_heard_leader(struct raft *r)
{
	struct election *el = &r->election;
	r->follow.contact_ms = r->now_ms;
	election_await_leader(r);
	/* What a dead leader had sent may still come out of the other link in the very turn that saw this one break. */
	if (el->lost && r->now_ms > el->lost_ms) {
		el->lost = false;
		el->early = false;
	}
}

bool election_may_campaign(const struct raft *r)
{
	/* D 4.2.2: also one that is no voter by a configuration not yet committed. It may be the only one that has that
	 * entry, and then nobody with a shorter log can be elected, and it votes for nobody. */
	return conf_ever_has(r, r->p.self, true) && !r->disk.failed && !disk_hangs(r) && !snapshot_is_switching(r);
}

static void clear_grants(struct raft *r)
{
	for (size_t i = 0; i < r->peer_count; i++)
		r->peers[i]->granted = false;
	r->election.stray = 0;
}

static void ask_voters(struct raft *r, enum raft_msg_type type, raft_term term, bool handed_over)
{
	for (size_t i = 0; i < r->peer_count; i++) {
		if (!r->peers[i]->voter)
			continue;
		const struct raft_msg m = { .type = type,
			                    .to = r->peers[i]->id,
			                    .term = term,
			                    .index = r->log.last,
			                    .log_term = rlog_last_term(&r->log),
			                    .size = type == RAFT_MSG_PREVOTE ? disk_latency_ms(r) : 0,
			                    .flag = handed_over };
		if (type == RAFT_MSG_PREVOTE)
			out_post(r, &m);
		else
			out_post_durable(r, &m);
	}
}

static void ask_before(struct raft *r)
{
	assert(r->role != RAFT_LEADER && election_may_campaign(r));
	struct election *el = &r->election;
	el->early = false;
	clear_grants(r);
	el->voter_latency_ms = 0;
	role_set(r, RAFT_PRECANDIDATE);
	role_set_leader(r, 0);
	if (el->retry_ms == 0)
		el->retry_ms = r->p.heartbeat_ms;
	else if (el->retry_ms < r->p.election_ms)
		el->retry_ms *= 2;
	/* Repeating a pre-vote does no harm to one that is merely slow, because late grants count for the repeat. */
	election_reset_timer(r);
	retry_soon(r);
	ask_voters(r, RAFT_MSG_PREVOTE, r->term + 1, false);
	election_count(r);
}

void election_campaign(struct raft *r, bool handed_over)
{
	assert(r->role != RAFT_LEADER && election_may_campaign(r));
	r->election.early = false;
	election_reset_timer(r);
	clear_grants(r);
	disk_set_hard_state(r, r->term + 1, r->p.self);
	follow_reset(r);
	role_set(r, RAFT_CANDIDATE);
	role_set_leader(r, 0);
	election_await_votes(r, r->election.voter_latency_ms);
	ask_voters(r, RAFT_MSG_VOTE, r->term, handed_over);
}

void election_count(struct raft *r)
{
	/* The disk may have begun to hang since the question was asked. */
	if (r->role == RAFT_PRECANDIDATE && quorum_granted(r, true) && election_may_campaign(r))
		election_campaign(r, false);
	else if (r->role == RAFT_CANDIDATE && disk_has_hard_state(r) && quorum_granted(r, true))
		role_lead(r);
}

void election_tick(struct raft *r)
{
	struct election *el = &r->election;
	const bool early = el->early && r->now_ms >= el->early_ms + handicap_ms(r);
	if (!early && r->now_ms < el->due_ms + handicap_ms(r))
		return;
	if (election_may_campaign(r) && !disk_has_hard_state(r) && handicap_ms(r) > 0)
		return; /* The election in which it takes part is still under way. */
	if (election_may_campaign(r)) {
		ask_before(r);
		return;
	}
	/* No leader is heard, and it is not for this node to become one. */
	el->early = false;
	election_reset_timer(r);
	role_follow(r, r->term, 0, RAFT_REASON_TERM);
}

void election_peer_lost(struct raft *r, node_id peer, bool refused)
{
	struct election *el = &r->election;
	if (r->role != RAFT_FOLLOWER || peer == 0 || peer != r->leader)
		return;
	el->lost = true;
	el->lost_ms = r->now_ms;
	if (refused && !el->early && election_may_campaign(r)) {
		el->early = true;
		el->early_ms = r->now_ms + RAFT_EARLY_MS_MIN + slot_offset_ms(r, RAFT_EARLY_MS_MAX, RAFT_EARLY_SLOTS);
	}
}

/* If the other servers were paused too, as on one host, none of them has a leader, and each now waits a whole timeout.
 * Members lose their leases meanwhile. So the former leader starts a pre-vote as soon as it has had time to read its
 * messages, unless it follows a successor or has voted for one by then. */
void election_after_own_pause(struct raft *r)
{
	r->election.early = true;
	r->election.early_ms = r->now_ms + RAFT_EARLY_MS_MAX;
}

/* Does this node have a leader it would not give up for a candidate? */
static bool is_sticky(const struct raft *r)
{
	if (r->role == RAFT_LEADER)
		return true;
	const struct follow *f = &r->follow;
	const uint64_t heard_ms = f->partial_ms > f->contact_ms ? f->partial_ms : f->contact_ms;
	return r->leader != 0 && !r->election.lost && r->now_ms - heard_ms < r->p.election_ms;
}

/* A node that was not told any configuration knows nobody and answers everybody: so a first leader comes about. Whose
 * removal is not yet committed is still known: the removal may be undone, and the vote may be needed for it. */
static bool is_known(const struct raft *r, node_id id)
{
	return !conf_in_force(r) || conf_ever_has(r, id, false);
}

static bool is_up_to_date(const struct raft *r, const struct raft_msg *m)
{
	return rlog_is_up_to_date(&r->log, m->index, m->log_term) || SIM_FAULT("no-up-to-date-check");
}

void election_on_prevote(struct raft *r, const struct raft_msg *m)
{
	const bool granted = is_known(r, m->from) && !r->disk.failed && !disk_hangs(r) && m->term > r->term &&
	                     !is_sticky(r) && is_up_to_date(r, m);
	const struct raft_msg reply = { .type = RAFT_MSG_PREVOTE_REPLY,
		                        .to = m->from,
		                        .term = granted ? m->term : r->term,
		                        .size = disk_latency_ms(r),
		                        .flag = granted };
	/* The request for the vote follows only after the candidate's write. Once per term, so that a node that cannot
	 * win does not keep the others from campaigning. Of two that ask each other, one goes on. */
	const bool goes_on = r->role == RAFT_PRECANDIDATE && r->p.self > m->from;
	if (granted && !goes_on && m->term > r->election.awaited && is_significant(r, latency_of(r, m))) {
		r->election.awaited = m->term;
		role_follow(r, r->term, 0, RAFT_REASON_TERM);
		election_await_votes(r, latency_of(r, m));
	} else if (granted && r->role == RAFT_PRECANDIDATE && !goes_on && !is_significant(r, latency_of(r, m))) {
		/* If messages take longer than a slot, the pre-votes cross, and both nodes would become candidates and
		 * split the vote. This node abandons its round. An early retry would collect that round's grants. */
		role_follow(r, r->term, 0, RAFT_REASON_TERM);
		election_reset_timer(r);
	}
	out_post(r, &reply);
}

void election_on_prevote_reply(struct raft *r, const struct raft_msg *m)
{
	struct peer *p = peer_find(r, m->from);
	if (!m->flag) {
		if (p && m->term > r->term)
			role_follow(r, m->term, 0, RAFT_REASON_TERM);
		return;
	}
	const bool asked = r->role == RAFT_PRECANDIDATE && m->term == r->term + 1;
	const bool mixed_up = r->role == RAFT_CANDIDATE && m->term == r->term && SIM_FAULT("prevote-counted-as-vote");
	if (!asked && !mixed_up)
		return;
	if (latency_of(r, m) > r->election.voter_latency_ms)
		r->election.voter_latency_ms = latency_of(r, m);
	if (p)
		p->granted = true;
	else
		r->election.stray++;
	election_count(r);
}

static void answer_vote(struct raft *r, const struct raft_msg *m, bool granted)
{
	const struct raft_msg reply = { .type = RAFT_MSG_VOTE_REPLY, .to = m->from, .flag = granted };
	out_trace(r, RAFT_TRACE_VOTE, m->from, granted, m->term);
	out_post_durable(r, &reply);
}

void election_on_vote(struct raft *r, const struct raft_msg *m)
{
	const bool heeded = is_known(r, m->from) && !r->disk.failed && m->term >= r->term;
	if (!heeded || (m->term > r->term && is_sticky(r) && !m->flag)) {
		answer_vote(r, m, false);
		return;
	}
	if (m->term > r->term)
		role_follow(r, m->term, 0, RAFT_REASON_TERM);
	const bool granted = (r->vote == 0 || r->vote == m->from) && r->leader == 0 && is_up_to_date(r, m);
	if (granted) {
		r->election.early = false;
		election_reset_timer(r);
		if (r->vote == 0)
			disk_set_hard_state(r, r->term, m->from);
	}
	answer_vote(r, m, granted);
}

void election_on_vote_reply(struct raft *r, const struct raft_msg *m)
{
	struct peer *p = peer_find(r, m->from);
	if (m->term > r->term) {
		if (p)
			role_follow(r, m->term, 0, RAFT_REASON_TERM);
		return;
	}
	if (r->role != RAFT_CANDIDATE)
		return;
	/* A refusal suggests a split vote. Silence does not, and a retry would discard the votes that are in flight.
	 * For the same reason, a round that waits for slow disks keeps its time. */
	if (!m->flag && !is_significant(r, disk_latency_ms(r) + r->election.voter_latency_ms))
		retry_soon(r);
	if (m->term != r->term || !m->flag)
		return;
	if (p)
		p->granted = true;
	else
		r->election.stray++;
	election_count(r);
}
