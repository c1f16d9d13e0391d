/* The comparison of metadata and inventories, one topic name at a time. It finds the id and the partitions that each
 * name should have, and leaves the assignment of each partition to survey.c. */
#include "fsm/recovery/reconcile.h"

#include <string.h>

#include "base/fault.h"
#include "fsm/recovery/retained.h"
#include "fsm/recovery/survey.h"
#include "fsm/workers/workers.h"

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
	struct fsm_recovery hold;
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

	const struct inventory_row *newest;    /* of `rows`; NULL if the metadata has a topic of this name */
	const struct retained_topic *retained; /* NULL unless a deleted topic with a record is adopted */
	const struct floor_plan *floor;        /* NULL unless that topic also replaces a newer one */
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

struct str fsm_recovery_find_unreported(struct store_txn *txn, const struct fsm_members *members)
{
	for (size_t i = 0; i < members->count; i++)
		if (fsm_recovery_waits_for(txn, &members->rows[i]))
			return members->rows[i].id;
	return STR_LIT("");
}

struct str fsm_recovery_blocks_growth(struct store_txn *txn, const struct fsm_members *members, struct str topic)
{
	struct fsm_recovery hold;
	struct fsm_replicas first;
	if (fsm_get_recovery(txn, &hold) != 0 || !hold.restored || fsm_topic_is_stateless(txn, topic) ||
	    fsm_get_replicas(txn, topic, 0, &first) != 0 || !recovery_has_resumed(&hold, &first))
		return STR_LIT("");
	return fsm_recovery_find_unreported(txn, members);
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

static int visit_partition(struct walk *w, struct incarnation *t, uint32_t partition, struct rows rows)
{
	const bool known = t->stored && partition < t->stored->partition_count;
	struct partition_survey s = {
		.txn = w->txn,
		.arena = &w->arena,
		.hold = &w->hold,
		.options = w->o,
		.difference = { t->unknown, t->name, t->id, .partition = partition },
		.facts = { .replicas = t->adopt.replicas },
	};
	struct difference *d = &s.difference;
	if (t->retained && partition < t->retained->partitions.count)
		s.facts.held = ((const struct held_partition *)t->retained->partitions.items)[partition];
	const int rc = survey_load(&s, known ? t->stored : NULL, rows.items, rows.count);
	if (rc)
		return rc;
	if (s.is_held) {
		survey_plan_resume(&s);
		d->kind = t->contested && !s.basis.reheld ? DIFFERENCE_CONFLICT : survey_classify_held(&s);
	} else if (!known && t->adopts) {
		survey_plan_resume(&s);
		d->adopt = t->adopt_visited ? NULL : &t->adopt;
		d->floor = t->adopt_visited ? NULL : t->floor;
		d->newest_member = t->newest ? t->newest->member : STR_LIT("");
		t->adopt_visited = true;
	} else if (known || t->unknown == DIFFERENCE_DIVERGED ? !survey_classify_served(&s) : rows.count == 0) {
		return 0;
	}
	return w->o->visit(w->o->arg, d) ? 0 : STOPPED;
}

/* ---- one topic name ---- */

/* `rows` must not be empty. */
static const struct inventory_row *find_newest(struct rows rows)
{
	const struct inventory_row *newest = rows.items;
	for (size_t i = 1; i < rows.count; i++) {
		if (fsm_log_end_cmp(rows.items[i].log.end, newest->log.end) > 0)
			newest = &rows.items[i];
	}
	return newest;
}

/* Several logs of an unreplicated partition are the traces of a move. Older brokers stamp only replicated logs. */
static uint32_t infer_replicas(struct rows rows, const struct fsm_log *newest)
{
	const bool all_empty = newest->end.epoch == 0 && newest->end.leo == 0;
	const bool replicated = all_empty || (newest->end.epoch > 0 && !newest->unreplicated);
	size_t most = 1;
	while (rows.count && replicated) {
		const size_t count = take_group(&rows, true).count;
		most = count > most ? count : most;
	}
	return most > 1 || (replicated && !all_empty) ? resume_count_replicas(most) : 1;
}

static int visit_guesses(struct walk *w, const struct incarnation *t)
{
	struct topic_guesses g = {
		.topic = t->name,
		.partitions = t->adopt.partitions,
		.replicas = t->adopt.replicas,
		.min_in_sync = t->retained ? 1 : guesses_min_in_sync(w->txn, t->adopt.replicas),
		.is_created = true,
		.guessed_replicas = t->retained ? 0 : t->adopt.replicas,
	};
	struct fsm_topic stored;
	if (!w->o->visit_topic || !(t->stored || t->adopts))
		return 0;
	if (t->adopt.exists) {
		int rc = fsm_get_topic(w->txn, t->name, &stored);
		if (rc == 0)
			rc = guesses_load(w->txn, &w->arena, &stored, t->rows.items, t->rows.count, &g);
		if (rc)
			return rc;
		g.has_new_id = !t->stored || fsm_topic_was_replaced(w->txn, t->name, (struct str){ 0 });
	}
	if (t->floor) {
		g.replicas = t->adopt.replicas;
		g.min_in_sync = (uint32_t)topic_min_in_sync(&t->floor->options);
		if (g.reported_replicas <= g.replicas)
			g.reported_replicas = 0;
	}
	w->o->visit_topic(w->o->arg, &g);
	return 0;
}

static int load_retained(struct walk *w, struct incarnation *t)
{
	if (t->stored || !t->adopts)
		return 0;
	struct retained_topic *record = arena_alloc(&w->arena, sizeof(*record));
	int rc = retained_get(w->txn, t->name, t->id, &w->arena, record);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	t->retained = record;
	if (record->partitions.count > t->adopt.partitions)
		t->adopt.partitions = (uint32_t)record->partitions.count;
	if (!t->adopt.exists) {
		t->adopt.replicas = (uint32_t)record->options.replicas;
		return 0;
	}
	struct floor_plan *floor = arena_alloc(&w->arena, sizeof(*floor));
	rc = floor_plan(w->txn, &w->arena, &t->adopt, record, &w->o->kept_settings, floor);
	if (rc)
		return rc;
	t->floor = floor;
	t->adopt.replicas = (uint32_t)floor->options.replicas;
	return 0;
}

static int visit_incarnation(struct walk *w, struct incarnation *t)
{
	struct rows rest = t->rows;
	t->adopt.id = t->id;
	if (!t->adopt.exists) {
		t->newest = find_newest(rest);
		t->adopt.replicas = infer_replicas(rest, &t->newest->log);
	}
	if (rest.count && rest.items[rest.count - 1].partition >= t->adopt.partitions)
		t->adopt.partitions = rest.items[rest.count - 1].partition + 1;
	int rc = load_retained(w, t);
	w->partitions += t->adopt.partitions;
	if (rc == 0)
		rc = visit_guesses(w, t);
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
		struct reported_log log = { .member = row->member, .log = row->log, .at_risk = true };
		const struct difference d = {
			.kind = DIFFERENCE_DIVERGED,
			.topic = row->topic,
			.topic_id = row->topic_id,
			.partition = row->partition,
			.logs = &log,
			.log_count = 1,
			.is_missing = true,
		};
		struct risk_basis basis;
		if (fsm_topic_was_deleted(w->txn, row->topic, row->topic_id) ||
		    (w->o->partition.set && w->o->partition.value != row->partition))
			continue;
		const int rc = risk_load(w->txn, &w->hold, row, &basis);
		if (rc)
			return rc;
		const struct restore_report report = risk_report_of(w->txn, &basis, row);
		log.shared_end = restore_shared_end(&basis.facts, &report);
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
		rc = inventory_list(w->txn, &w->hold, name, &w->rows, &w->missing);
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
	struct walk w = { .txn = txn, .o = o };
	int rc = fsm_get_recovery(txn, &w.hold);
	if (rc == 0)
		rc = o->topic.p ? visit_topic(&w, o->topic) : visit_all(&w);
	arena_fini(&w.arena);
	buf_fini(&w.rows);
	buf_fini(&w.missing);
	return rc == STOPPED ? 0 : rc;
}
