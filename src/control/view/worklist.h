/* Remember which partitions the layout's hooks have been run on, and with what result.
 *
 * A policy keeps no state, and one run can examine only a few thousand partitions. The worklist lets the rebalance and
 * the audit start with the topics that have changed, and return to a violation until it is corrected. The core only
 * notices changes; policies/engine/list/worklist.lua assigns the other states. The list is not replicated, so a new
 * leader examines everything once.
 * Thread: that of the view. */
#ifndef CONTROL_VIEW_WORKLIST_H
#define CONTROL_VIEW_WORKLIST_H

#include "control/view/view.h"

#define WORK_ITEM_PARTITIONS 64

/* In order of urgency. */
enum work_state {
	WORK_CHANGED, /* The topic or its assignments have changed since the item was examined. */
	WORK_OPEN,    /* A goal is not met, and the rebalance may be able to correct that. */
	WORK_STALE,   /* The item has not been examined with the present members and rules. */
	WORK_BLOCKED, /* A goal is not met, and the rebalance has found no correction. */
	WORK_SETTLED, /* There is nothing to do, unless a hook depends on the time, the load or other topics. */
	WORK_STATES
};

/* Consecutive partitions of one topic. */
struct work_item {
	struct str topic;
	uint32_t first, count;
	uint64_t stamp; /* a hash of the topic's record and the version of its assignments */
	uint64_t turn;  /* in which it was last examined */
	enum work_state state;
	bool is_audited; /* in the current round of the audit */
};

/* The items of one fleet, in order of topic and partition. */
struct worklist {
	uint64_t fleet;   /* 0 for the brokers; for workers, a hash of their first topic */
	uint64_t context; /* a hash of the members and the rules */
	uint64_t turn;    /* counts the runs that have used the list */
	double used_s;
	struct work_item *items;
	size_t count;
	struct arena names;
	struct worklist *next;
};

/* Zeroed when empty. */
struct worklists {
	struct worklist *first;
	bool has_progressed; /* An item has changed its state since worklists_want_plan. */
};

void worklists_clear(struct worklists *all);
void worklists_copy(struct worklists *empty, const struct worklists *from);
/* Returns true if the last runs made progress and left work, so that the next plan should not wait for its timer. */
bool worklists_want_plan(struct worklists *all);

/* Returns the list of the view's fleet, which is empty at first. */
struct worklist *worklist_of(struct worklists *all, const struct cluster_view *v);
/* Begins a turn: lists the view's topics, and marks what has changed. `goals` identifies the caller's goals. */
MUST_CHECK int worklist_update(struct worklist *list, const struct cluster_view *v, struct str goals);

#endif /* CONTROL_VIEW_WORKLIST_H */
