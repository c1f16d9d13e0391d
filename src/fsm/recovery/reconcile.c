/* The comparison of metadata and inventories, one topic name at a time.
 *
 * The member with the best log (best_log.h) leads. The other logs are at risk unless it provably supersedes them
 * (logs.h). */
#include "fsm/recovery/reconcile.h"

#include <stdlib.h>
#include <string.h>

#include "base/fault.h"
#include "fsm/recovery/recovery_internal.h"

#define STOPPED 1 /* by the callback; errors are negative */

struct rows {
	const struct inventory_row *items;
	size_t count;
};

#define STEP_PARTITIONS 2000 /* A walk with a position pauses after the topic that reaches this. */

struct walk {
	struct store_txn *txn;
	const struct reconcile_options *o;
	struct arena arena; /* reset for each topic */
	struct buf rows, missing;
	bool forked;
	bool unclean;      /* of the current topic */
	size_t partitions; /* visited so far */
};

/* One id of a topic name, and what is planned for it. */
struct incarnation {
	struct str name, id;
	struct rows rows;
	const struct fsm_topic *stored;  /* NULL unless the metadata has this id */
	bool contested;                  /* brokers store another id of this name */
	enum difference_kind unknown;    /* the kind of the partitions that the metadata lacks */
	bool adopts;                     /* those partitions are planned, */
	struct cmd_recovery_topic adopt; /* by this command, */
	bool adopt_visited;              /* which goes with the first of them */
};

/* The assignment that is being planned for one partition. */
struct plan {
	struct held_partition held;
	struct fsm_replicas set; /* the current members; a single owner is a set of one */
	size_t wanted;
	bool replicated;
	struct str replicas[FSM_REPLICAS_MAX], in_sync[FSM_REPLICAS_MAX];
	struct cmd_topic_replicas raise;
	struct cmd_recovery_resume command;
};

const char *difference_name(enum difference_kind kind)
{
#define DIFFERENCE_NAME(id, name) name,
	static const char *const names[] = { DIFFERENCE_MAP(DIFFERENCE_NAME) };
#undef DIFFERENCE_NAME
	return names[kind];
}

bool fsm_recovery_waits_for(struct store_txn *txn, const struct fsm_member *member)
{
	struct fsm_member_extra x;
	if (fsm_get_member_extra(txn, member->id, &x) != 0)
		return true;
	const bool stores_data = x.offers || x.session.len || x.counts.owned || x.counts.follows;
	return stores_data && !fsm_member_has_reported(txn, member->id) && !SIM_FAULT("recovery-does-not-wait");
}

/* Removes and returns the leading rows that share a topic id and, if `by_partition`, a partition. */
static struct rows take_group(struct rows *all, bool by_partition)
{
	struct rows group = { all->items, 0 };
	while (all->count && str_eq(all->items->topic_id, group.items->topic_id) &&
	       (!by_partition || all->items->partition == group.items->partition)) {
		all->items++;
		all->count--;
		group.count++;
	}
	return group;
}

/* ---- one partition ---- */

static struct fsm_log_end usable_end(const struct reported_log *l)
{
	return (struct fsm_log_end){ l->has_epoch ? l->log.end.epoch : 0, l->log.end.leo };
}

static bool end_alike(const struct reported_log *a, const struct reported_log *b)
{
	return a->log.end.leo == b->log.end.leo &&
	       (!a->has_epoch || !b->has_epoch || a->log.end.epoch == b->log.end.epoch);
}

static int newest_first(const void *left, const void *right)
{
	const struct reported_log *a = left, *b = right;
	const int order = fsm_log_end_cmp(usable_end(b), usable_end(a));
	if (order)
		return order;
	return a->assigned != b->assigned ? b->assigned - a->assigned : str_cmp(a->member, b->member);
}

/* The best log comes first. */
static void sort_logs(struct difference *d)
{
	struct best_log best = { 0 };
	size_t i = 0;
	if (d->log_count == 0)
		return;
	qsort(d->logs, d->log_count, sizeof(*d->logs), newest_first);
	for (size_t k = 0; k < d->log_count; k++)
		best_log_add(&best, usable_end(&d->logs[k]), !d->logs[k].has_epoch);
	while (fsm_log_end_cmp(usable_end(&d->logs[i]), best_log_end(&best, UINT64_MAX)) != 0)
		i++;
	const struct reported_log first = d->logs[i];
	memmove(d->logs + 1, d->logs, i * sizeof(first));
	d->logs[0] = first;
}

static const struct reported_log *find_log(const struct difference *d, struct str member)
{
	for (size_t i = 0; i < d->log_count; i++)
		if (str_eq(d->logs[i].member, member))
			return &d->logs[i];
	return NULL;
}

static bool is_registered(struct store_txn *txn, struct str member)
{
	struct fsm_member_extra x;
	return fsm_get_member_extra(txn, member, &x) == 0 && x.session.len > 0;
}

/* Is this a replicated log whose broker, as a new leader, first copies what the other replicas have in addition? */
static bool is_quorum_replica(struct store_txn *txn, const struct reported_log *l)
{
	struct fsm_broker broker;
	return l->has_epoch && !l->log.unreplicated && fsm_get_format(txn) >= FSM_FORMAT_4 &&
	       fsm_get_broker(txn, l->member, &broker) == 0 && (broker.features & BROKER_QUORUM_ACKS);
}

/* Can this log stand for the restored leader's followers, although the backup does not assign it? Not while all the
 * assigned ones are silent: it may be from a replica that was removed before they joined, and would not read them. */
static bool is_new_follower(struct store_txn *txn, const struct plan *p, const struct reported_log *l)
{
	bool is_compared = p->set.count == 1 || !p->replicated;
	for (size_t i = 0; i < p->set.count; i++)
		is_compared = is_compared || fsm_member_has_reported(txn, p->set.items[i].id);
	return is_compared && is_quorum_replica(txn, l) && l->log.end.epoch == p->held.epoch;
}

static struct str choose_leader(const struct walk *w, const struct difference *d, const struct plan *p)
{
	const struct reported_log *best = d->logs;
	struct str restored = p->held.leader;
	if (w->o->leader.len)
		return w->o->leader;
	if (!fsm_replicas_find(&p->set, restored))
		restored = p->set.count ? p->set.items[0].id : STR_LIT("");
	if (d->log_count == 0)
		return restored;
	const struct reported_log *own = find_log(d, restored);
	if (own)
		return end_alike(own, best) ? restored : best->member;
	if (restored.len == 0 || fsm_member_has_reported(w->txn, restored) || usable_end(best).epoch > p->held.epoch)
		return best->member;
	/* The restored leader has not reported, and no log proves that it was replaced. A follower takes over only if
	 * the leader is down. Any other log may be left over from before the backup. */
	const bool is_follower = best->assigned || is_new_follower(w->txn, p, best);
	return is_follower && !is_registered(w->txn, restored) ? best->member : restored;
}

static bool is_in_sync(const struct walk *w, const struct difference *d, const struct plan *p, struct str member)
{
	const struct reported_log *log = find_log(d, member);
	if (p->command.reported)
		return log && log->log.end.epoch == p->command.epoch && log->log.end.leo == p->command.leo;
	/* With no report to go by, the restored in-sync set is as good as the restored leader. */
	return d->log_count == 0 && !w->o->leader.len && recovery_list_has(&p->held.in_sync, member) &&
	       !fsm_member_has_reported(w->txn, member);
}

static void add_member(const struct walk *w, const struct difference *d, struct plan *p, struct str member)
{
	struct cmd_recovery_resume *c = &p->command;
	const struct reported_log *log = find_log(d, member);
	if ((log && !log->accounted && !SIM_FAULT("hold-assigns-over-log")) || member.len == 0 ||
	    c->replicas.count == p->wanted || recovery_list_has(&c->replicas, member))
		return;
	if (c->replicas.count == 0 || is_in_sync(w, d, p, member))
		p->in_sync[c->in_sync.count++] = member;
	p->replicas[c->replicas.count++] = member;
}

static void account_logs(const struct walk *w, struct difference *d, const struct plan *p,
                         const struct reported_log *by)
{
	for (size_t i = 0; i < d->log_count; i++) {
		struct reported_log *log = &d->logs[i];
		const struct log_context context = {
			.replicated = p->replicated,
			.forked = w->forked,
			.unclean = w->unclean,
			.legacy = fsm_get_format(w->txn) < FSM_FORMAT_4,
			.in_sync = by && recovery_list_has(&p->held.in_sync, log->member) &&
			           recovery_list_has(&p->held.in_sync, by->member),
		};
		log->accounted =
		    log == by || log->log.end.leo == 0 || (by && log_is_superseded(&log->log, &by->log, context));
	}
}

/* The replica count of a replicated partition with so many logs. */
static uint32_t clamp_replicas(size_t logs)
{
	return logs < 2 ? 2 : logs < FSM_REPLICAS_MAX ? (uint32_t)logs : FSM_REPLICAS_MAX;
}

/* With `quorum_acks`, only a new leader can tell which replica has every acknowledged write. So a partition that has
 * gained replicas since the backup must resume with them. Returns their number, or 0. */
static uint32_t count_gained_replicas(const struct walk *w, const struct difference *d, const struct plan *p)
{
	if (p->replicated || d->log_count == 0 || !is_quorum_replica(w->txn, d->logs))
		return 0;
	return clamp_replicas(d->log_count);
}

/* The members with the newest logs become the replicas, and the restored ones fill the remaining places. A member whose
 * log is at risk gets no place, because it would truncate that log. */
static void plan_resume(const struct walk *w, struct difference *d, struct plan *p)
{
	const struct str leader = choose_leader(w, d, p);
	const struct reported_log *log = find_log(d, leader);
	const struct fsm_log_end end = log ? log->log.end : (struct fsm_log_end){ 0 };
	p->command = (struct cmd_recovery_resume){
		.topic = d->topic,
		.expect_id = d->topic_id,
		.partition = d->partition,
		.replicas = { p->replicas, 0 },
		.in_sync = { p->in_sync, 0 },
		.reported = log != NULL,
		.epoch = end.epoch,
		.leo = end.leo,
	};
	const uint32_t gained = count_gained_replicas(w, d, p);
	if (gained) {
		p->raise = (struct cmd_topic_replicas){ d->topic, d->topic_id, .replicas = { gained, .set = true } };
		d->raise = &p->raise;
		p->wanted = gained;
		p->replicated = true;
	}
	account_logs(w, d, p, log);
	add_member(w, d, p, leader);
	for (size_t i = 0; log && i < d->log_count; i++)
		add_member(w, d, p, d->logs[i].member);
	for (size_t i = 0; i < p->set.count; i++)
		add_member(w, d, p, p->set.items[i].id);
	for (size_t i = 0; i < d->log_count; i++)
		d->logs[i].kept = recovery_list_has(&p->command.replicas, d->logs[i].member);
	d->restored_leader = p->held.leader;
	d->resume = &p->command;
}

static enum difference_kind classify_held(const struct plan *p)
{
	const struct cmd_recovery_resume *c = &p->command;
	if (!c->reported)
		return c->replicas.count ? DIFFERENCE_UNREPORTED : DIFFERENCE_AGREES;
	for (size_t i = 0; i < c->replicas.count; i++)
		if (p->raise.replicas.set || !fsm_replicas_find(&p->set, p->replicas[i]))
			return DIFFERENCE_MOVED;
	return str_eq(p->replicas[0], p->held.leader) ? DIFFERENCE_AGREES : DIFFERENCE_LEADER_CHANGED;
}

/* For a partition that is in service, or whose id was replaced. It differs only by logs that are at risk or that its
 * assignment does not name. Returns false if there are none. */
static bool classify_served(struct difference *d)
{
	bool differs = false;
	d->kind = DIFFERENCE_STALE;
	for (size_t i = 0; i < d->log_count; i++) {
		differs = differs || !d->logs[i].kept || !d->logs[i].accounted;
		if (!d->logs[i].accounted)
			d->kind = DIFFERENCE_DIVERGED;
	}
	return differs;
}

/* ERR_NOTFOUND: the partition is not held. Its members are loaded all the same. */
static int load_assignment(struct walk *w, const struct fsm_topic *topic, uint32_t partition, struct plan *p)
{
	struct fsm_owner owner;
	const int rc = fsm_get_replicas(w->txn, topic->name, partition, &p->set);
	fsm_topic_owner(topic, partition, &owner);
	if (p->set.count == 0 && owner.owner.len)
		p->set.items[p->set.count++].id = owner.owner;
	if (p->wanted < p->set.count)
		p->wanted = p->set.count;
	if (owner.target.len && p->set.count == 1)
		p->set.items[p->set.count++].id = owner.target;
	return rc ? rc : recovery_get_held(w->txn, topic->name, partition, &w->arena, &p->held);
}

static int visit_partition(struct walk *w, struct incarnation *t, uint32_t partition, struct rows rows)
{
	struct difference d = { t->unknown, t->name, t->id, partition, .log_count = rows.count };
	struct plan p = { .wanted = t->adopt.replicas, .replicated = t->adopt.replicas > 1 };
	const bool known = t->stored && partition < t->stored->partition_count;
	const int rc = known ? load_assignment(w, t->stored, partition, &p) : ERR_NOTFOUND;
	if (rc && rc != ERR_NOTFOUND)
		return rc;
	d.logs = arena_alloc(&w->arena, (rows.count + 1) * sizeof(*d.logs));
	for (size_t i = 0; i < rows.count; i++) {
		const struct inventory_row *row = &rows.items[i];
		const bool assigned = fsm_replicas_find(&p.set, row->member) != NULL;
		const bool accounted =
		    t->unknown == DIFFERENCE_STALE || row->log.end.leo == 0 || (known && row->accounted);
		d.logs[i] = (struct reported_log){ row->member, row->log, log_has_epoch(&row->log, p.replicated),
			                           assigned,    assigned, accounted };
	}
	sort_logs(&d);
	if (rc == 0) {
		plan_resume(w, &d, &p);
		d.kind = t->contested ? DIFFERENCE_CONFLICT : classify_held(&p);
	} else if (!known && t->adopts) {
		plan_resume(w, &d, &p);
		d.adopt = t->adopt_visited ? NULL : &t->adopt;
		t->adopt_visited = true;
	} else if (known || t->unknown == DIFFERENCE_DIVERGED ? !classify_served(&d) : rows.count == 0) {
		return 0;
	}
	return w->o->visit(w->o->arg, &d) ? 0 : STOPPED;
}

/* ---- one topic name ---- */

/* Several logs of an unreplicated partition are the traces of a move. Older brokers stamp only replicated logs. */
static uint32_t infer_replicas(struct rows rows)
{
	struct fsm_log_end newest = { 0 };
	bool replicated = true;
	size_t most = 1;
	for (size_t i = 0; i < rows.count; i++) {
		const struct fsm_log *log = &rows.items[i].log;
		if (fsm_log_end_cmp(log->end, newest) > 0) {
			newest = log->end;
			replicated = newest.epoch > 0 && !log->unreplicated;
		}
	}
	while (rows.count && replicated) {
		const size_t count = take_group(&rows, true).count;
		most = count > most ? count : most;
	}
	return most > 1 || (replicated && newest.epoch > 0) ? clamp_replicas(most) : 1;
}

static int visit_incarnation(struct walk *w, struct incarnation *t)
{
	struct rows rest = t->rows;
	int rc = 0;
	t->adopt.id = t->id;
	if (!t->adopt.exists)
		t->adopt.replicas = infer_replicas(rest);
	if (rest.count && rest.items[rest.count - 1].partition >= t->adopt.partitions)
		t->adopt.partitions = rest.items[rest.count - 1].partition + 1;
	w->partitions += t->adopt.partitions;
	for (uint32_t p = 0; rc == 0 && p < t->adopt.partitions; p++) {
		const struct rows rows =
		    rest.count && rest.items->partition == p ? take_group(&rest, true) : (struct rows){ 0 };
		if (!w->o->partition.set || w->o->partition.value == p)
			rc = visit_partition(w, t, p, rows);
	}
	return rc;
}

/* Only an operator who names it brings back an id that was replaced, or deleted before the hold. */
static bool may_adopt(const struct walk *w, struct str name, struct str id)
{
	if (w->o->topic_id.p)
		return str_eq(id, w->o->topic_id) && !recovery_has_deleted(w->txn, name, id);
	return !fsm_topic_was_deleted(w->txn, name, id) && !fsm_topic_was_replaced(w->txn, name, id);
}

/* Finds the rows of the id in the metadata, and returns the first row of the id that should take its place, or NULL. */
static const struct inventory_row *choose_successor(const struct walk *w, struct incarnation *current, struct rows all)
{
	const struct inventory_row *successor = NULL;
	const struct str wanted = w->o->topic_id;
	size_t candidates = 0;
	while (all.count) {
		const struct rows group = take_group(&all, false);
		const struct str id = group.items->topic_id;
		if (current->stored && str_eq(id, current->id)) {
			current->rows = group;
		} else if (may_adopt(w, current->name, id)) {
			successor = group.items;
			candidates++;
		}
	}
	current->contested = candidates > 0;
	if (candidates != 1 || (current->stored && current->stored->partition_count == 0))
		return NULL;
	/* A topic that is in service may have been written to since the brokers reported. */
	const bool is_empty = current->rows.count == 0 && fsm_partition_is_held(w->txn, current->name, 0);
	return !current->stored || is_empty || wanted.p || w->o->replace ? successor : NULL;
}

static int load_current(struct walk *w, struct str name, struct fsm_topic *stored, struct incarnation *out)
{
	struct topic_extra extra;
	*out = (struct incarnation){ .name = name, .unknown = DIFFERENCE_NEW_PARTITION, .adopt.topic = name };
	int rc = fsm_get_topic(w->txn, name, stored);
	if (rc == 0)
		rc = fsm_get_topic_extra(w->txn, name, &w->arena, &extra);
	w->unclean = (rc == 0 && extra.unclean) || recovery_was_unclean(w->txn, name);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	out->stored = stored;
	out->id = out->adopt.expect_id = fsm_topic_id(stored->record);
	out->adopts = !w->o->keep_topics && stored->partition_count > 0;
	out->adopt.exists = true;
	out->adopt.partitions = stored->partition_count;
	out->adopt.replicas = (uint32_t)extra.replicas;
	return 0;
}

/* True if no partition is held and every report is about a partition in the metadata. It takes three lookups, so a
 * recovery in many requests does not read the finished topics again each time. */
static bool is_settled(struct store_txn *txn, const struct incarnation *t)
{
	uint8_t bytes[STORE_KEY_MAX];
	struct str key;
	if (!t->stored || t->id.len > INCARNATION_LEN)
		return false;
	const struct str end = key_held(bytes, t->name, t->id, t->stored->partition_count);
	const struct str name = { end.p, t->name.len + 1 }, name_and_id = { end.p, end.len - 2 };
	if (recovery_find_prefix(txn, STORE_X_HELD, name, &key) != ERR_NOTFOUND ||
	    recovery_find_prefix(txn, STORE_X_INVENTORY, name, &key) != 0 || !str_starts(key, name_and_id))
		return false;
	const int rc = store_find(txn, STORE_X_INVENTORY, end, false, &key, NULL);
	return rc == ERR_NOTFOUND || (rc == 0 && !str_starts(key, name));
}

/* A member no longer reports a log that was at risk. It may have started from another snapshot of its disk, and the
 * disk with that log may still return. */
static int visit_missing(struct walk *w)
{
	const struct inventory_row *rows = (const void *)w->missing.data;
	for (size_t i = 0; i < w->missing.len / sizeof(*rows); i++) {
		const struct inventory_row *row = &rows[i];
		struct reported_log log = { .member = row->member, .log = row->log };
		const struct difference d = { DIFFERENCE_DIVERGED, row->topic,   row->topic_id,
			                      row->partition,      .logs = &log, .log_count = 1 };
		if (fsm_topic_was_deleted(w->txn, row->topic, row->topic_id) ||
		    (w->o->partition.set && w->o->partition.value != row->partition))
			continue;
		if (!w->o->visit(w->o->arg, &d))
			return STOPPED;
	}
	return 0;
}

static enum difference_kind classify_other_id(struct store_txn *txn, struct str name, struct str id)
{
	if (fsm_topic_was_deleted(txn, name, id))
		return DIFFERENCE_STALE;
	return fsm_topic_was_replaced(txn, name, id) ? DIFFERENCE_DIVERGED : DIFFERENCE_CONFLICT;
}

static int visit_topic(struct walk *w, struct str name)
{
	struct incarnation current;
	struct fsm_topic stored;
	arena_reset(&w->arena);
	int rc = load_current(w, name, &stored, &current);
	if (rc == 0 && w->o->skip_settled && is_settled(w->txn, &current))
		return 0;
	if (rc == 0)
		rc = inventory_list(w->txn, name, &w->rows, &w->missing);
	if (rc == 0)
		rc = visit_missing(w);
	if (rc)
		return rc;
	struct rows all = { (const void *)w->rows.data, w->rows.len / sizeof(*all.items) };
	const struct inventory_row *successor = choose_successor(w, &current, all);
	while (rc == 0 && all.count) {
		struct incarnation other = { .name = name, .rows = take_group(&all, false), .adopt = current.adopt };
		other.id = other.rows.items->topic_id;
		other.unknown = classify_other_id(w->txn, name, other.id);
		if (other.rows.items == successor) {
			other.unknown = current.stored ? DIFFERENCE_RECREATED : DIFFERENCE_NEW_TOPIC;
			other.adopts = !w->o->keep_topics;
		}
		if (other.rows.items != current.rows.items)
			rc = visit_incarnation(w, &other);
	}
	if (rc || !current.stored)
		return rc;
	if (successor && !w->o->keep_topics) {
		current.stored = NULL;
		current.adopts = false;
		current.unknown = DIFFERENCE_DIVERGED;
	}
	return visit_incarnation(w, &current);
}

/* Lowers `*next` to the first topic name in `db` after `after`. Keys start with the name and a NUL. */
static int find_next_name(struct store_txn *txn, enum store_db db, struct str after, struct str *next)
{
	char from[STORE_KEY_MAX + 1];
	struct str key;
	memcpy(from, after.p, after.len);
	from[after.len] = '\1';
	const int rc = store_find(txn, db, (struct str){ from, after.len + 1 }, false, &key, NULL);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	key.len = strnlen(key.p, key.len);
	if (!next->p || str_cmp(key, *next) < 0)
		*next = key;
	return 0;
}

static int visit_all(struct walk *w)
{
	struct buf *position = w->o->position;
	struct str name =
	    position && position->len ? (struct str){ (const char *)position->data, position->len } : STR_LIT("");
	int rc = 0;
	while (rc == 0 && name.p && !(position && w->partitions >= STEP_PARTITIONS)) {
		struct str next = { 0 };
		rc = find_next_name(w->txn, STORE_X_HELD, name, &next);
		if (rc == 0 && !w->o->held_only)
			rc = find_next_name(w->txn, STORE_X_INVENTORY, name, &next);
		if (rc == 0 && next.p)
			rc = visit_topic(w, next);
		name = next;
	}
	if (position)
		buf_clear(position);
	if (position && name.p)
		buf_put(position, name.p, name.len);
	return rc;
}

int fsm_reconcile(struct store_txn *txn, const struct reconcile_options *o)
{
	struct fsm_recovery hold;
	int rc = fsm_get_recovery(txn, &hold);
	struct walk w = { .txn = txn, .o = o, .forked = hold.forked };
	if (rc == 0)
		rc = o->topic.p ? visit_topic(&w, o->topic) : visit_all(&w);
	arena_fini(&w.arena);
	buf_fini(&w.rows);
	buf_fini(&w.missing);
	return rc == STOPPED ? 0 : rc;
}
