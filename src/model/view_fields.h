/* model/view_fields.h - the fields of the policy view, beyond those of the stored member and topic records.
 *
 * One row serves the policies, the copy of a cluster that a preview gets, and the test kit's reader. The columns
 * are:
 *
 *   name, type   The type is what a description may give; see enum view_field_type.
 *   R, F, C      1 if the field is in the policy's record, in a row of cluster:fleet(true), and in the copy.
 *   kit          What the test kit does with a described value; see enum view_field_kit.
 *   show         The function in control/view/ that gets the value. `elsewhere` is for a field that has none.
 *
 * A new field is usually a STATED row and its `show` function. */
#ifndef MODEL_VIEW_FIELDS_H
#define MODEL_VIEW_FIELDS_H

#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"

/* clang-format off */
/*	  name             type     R  F  C  kit      show */
#define VIEW_CLUSTER_FIELDS(X) \
	X(index,           INTEGER, 0, 0, 1, BUILT,   index) \
	X(format,          INTEGER, 0, 0, 1, BUILT,   format) \
	X(now,             NUMBER,  0, 0, 1, BUILT,   now) \
	X(leader,          TEXT,    0, 0, 1, BUILT,   raft_leader) \
	X(term,            INTEGER, 0, 0, 1, BUILT,   term) \
	X(leader_for_s,    NUMBER,  0, 0, 1, BUILT,   leader_for_s) \
	X(has_load,        ANY,     0, 0, 1, BUILT,   has_load) \
	X(other_topics,    INTEGER, 0, 0, 1, BUILT,   other_topics) \
	X(recent,          TABLE,   0, 0, 1, BUILT,   recent) \
	X(round,           TABLE,   0, 0, 1, BUILT,   round) \
	X(settings,        TABLE,   0, 0, 1, BUILT,   settings) \
	X(servers,         TABLE,   0, 0, 1, BUILT,   servers) \
	X(pending,         TABLE,   0, 0, 1, BUILT,   pending) \
	X(members,         TABLE,   0, 0, 1, BUILT,   elsewhere) \
	X(topics,          TABLE,   0, 0, 1, BUILT,   elsewhere) \
	X(assignments,     TABLE,   0, 0, 1, BUILT,   elsewhere) \
	X(unplaced,        TABLE,   0, 0, 1, BUILT,   elsewhere) \
	X(ignore_unknown,  ANY,     0, 0, 0, BUILT,   elsewhere)

#define VIEW_MEMBER_FIELDS(X) \
	X(status,          ANY,     1, 0, 0, STORED,  status) \
	X(draining,        ANY,     1, 1, 0, STORED,  draining) \
	X(kind,            TEXT,    1, 0, 1, BUILT,   kind) \
	X(placeable,       ANY,     1, 0, 1, BUILT,   placeable) \
	X(cordoned,        ANY,     1, 1, 1, BUILT,   cordoned) \
	X(maintenance,     ANY,     1, 1, 1, BUILT,   maintenance) \
	X(tags,            MAP,     1, 0, 1, BUILT,   tags) \
	X(labels,          MAP,     1, 0, 1, BUILT,   member_labels) \
	X(features,        TEXTS,   0, 0, 1, BUILT,   features) \
	X(last_features,   TEXTS,   0, 0, 1, BUILT,   last_features) \
	X(beside,          ANY,     0, 0, 1, BUILT,   beside) \
	X(reports_load,    ANY,     0, 1, 0, BUILT,   reports_load) \
	X(silent_s,        NUMBER,  1, 1, 1, BUILT,   silent_s) \
	X(fault,           TEXT,    1, 0, 1, BUILT,   fault) \
	X(fault_reason,    TEXT,    1, 0, 1, BUILT,   fault_reason) \
	X(awaits_verdict,  ANY,     1, 1, 1, BUILT,   awaits_verdict) \
	X(stopping,        ANY,     1, 1, 1, BUILT,   stopping) \
	X(topics,          TEXTS,   0, 0, 1, BUILT,   worker_topics) \
	X(avoided,         TEXT,    0, 0, 1, BUILT,   avoided) \
	X(last_resort,     ANY,     0, 0, 1, BUILT,   last_resort) \
	X(evidence,        ANY,     0, 0, 1, BUILT,   evidence) \
	X(status_since,    INTEGER, 1, 0, 1, BUILT,   status_since) \
	X(status_changes,  INTEGER, 1, 0, 1, BUILT,   status_changes) \
	X(stats,           ANY,     1, 0, 1, BUILT,   stats) \
	X(smoothed,        TABLE,   1, 0, 1, BUILT,   smoothed) \
	X(ledger,          TABLE,   0, 1, 1, BUILT,   ledger) \
	X(stalled_from,    TEXT,    0, 1, 1, BUILT,   stalled_from) \
	X(drain_rank,      INTEGER, 0, 1, 1, STATED,  drain_rank) \
	X(withheld,        ANY,     1, 0, 0, DERIVED, withheld) \
	X(relieves_drains, ANY,     0, 1, 0, DERIVED, relieves_drains) \
	X(is_trial,        ANY,     0, 1, 0, DERIVED, is_trial) \
	X(alive,           ANY,     1, 1, 0, DERIVED, alive) \
	X(eligible,        ANY,     1, 0, 0, DERIVED, elsewhere) \
	X(demoted,         ANY,     1, 0, 0, DERIVED, elsewhere) \
	X(site,            ANY,     1, 0, 0, DERIVED, elsewhere) \
	X(pool,            ANY,     1, 0, 0, DERIVED, elsewhere)

/* The options are rows of TOPIC_OPTION_MAP. A server stores min_in_sync_wanted beside them, and shows it with them. */
#define VIEW_TOPIC_FIELDS(X) \
	X(schema_version,  INTEGER, 1, 0, 1, STATED,  schema_version) \
	X(min_in_sync_wanted, INTEGER, 1, 0, 1, STATED,  elsewhere)

#define VIEW_ASSIGNMENT_FIELDS(X) \
	X(topic,           ANY,     1, 0, 1, STORED,  topic) \
	X(topic_id,        ANY,     1, 0, 0, DERIVED, topic_id) \
	X(partition,       ANY,     1, 0, 1, STORED,  partition) \
	X(state,           ANY,     1, 0, 0, DERIVED, state) \
	X(owner_id,        ANY,     1, 0, 1, STORED,  owner_id) \
	X(leader,          ANY,     1, 0, 0, BUILT,   leader) \
	X(version,         INTEGER, 1, 0, 1, STATED,  version) \
	X(target_id,       ANY,     1, 0, 1, STORED,  target_id) \
	X(move_id,         INTEGER, 1, 0, 1, STATED,  move_id) \
	X(move_cause,      TEXT,    1, 0, 1, BUILT,   move_cause) \
	X(pinned,          ANY,     1, 0, 1, BUILT,   pinned) \
	X(fault,           TEXT,    1, 0, 1, BUILT,   fault) \
	X(fault_reason,    TEXT,    1, 0, 1, BUILT,   fault_reason) \
	X(leader_epoch,    INTEGER, 1, 0, 1, BUILT,   leader_epoch) \
	X(replicas,        LIST,    1, 0, 1, BUILT,   replicas) \
	X(moved_at,        INTEGER, 1, 0, 1, BUILT,   moved_at) \
	X(preferred,       TEXT,    1, 0, 1, BUILT,   preferred) \
	X(raised,          ANY,     1, 0, 1, BUILT,   raised) \
	X(former_owner_id, TEXT,    1, 0, 1, BUILT,   former_owner_id) \
	X(stats,           ANY,     1, 0, 1, BUILT,   stats) \
	X(smoothed,        TABLE,   1, 0, 1, BUILT,   smoothed) \
	X(last_bytes,      NUMBER,  1, 0, 1, BUILT,   last_bytes) \
	X(progress,        TABLE,   1, 0, 1, BUILT,   progress) \
	X(old_logs,        TEXTS,   0, 0, 1, BUILT,   old_logs)

#define VIEW_REPLICA_FIELDS(X) \
	X(id,              TEXT,    1, 0, 1, BUILT,   replica_id) \
	X(in_sync,         ANY,     1, 0, 1, BUILT,   in_sync) \
	X(eligible,        ANY,     1, 0, 1, BUILT,   eligible) \
	X(coming,          ANY,     1, 0, 1, BUILT,   coming) \
	X(replaces,        TEXT,    1, 0, 1, BUILT,   replaces) \
	X(cause,           TEXT,    1, 0, 1, BUILT,   replica_cause) \
	X(copied,          NUMBER,  1, 0, 0, BUILT,   copied) \
	X(leo,             INTEGER, 1, 0, 1, BUILT,   leo) \
	X(last_epoch,      INTEGER, 1, 0, 1, BUILT,   last_epoch) \
	X(lagging,         ANY,     1, 0, 1, BUILT,   lagging) \
	X(best,            ANY,     1, 0, 1, BUILT,   best) \
	X(early,           ANY,     1, 0, 1, BUILT,   early) \
	X(fault,           TEXT,    1, 0, 1, BUILT,   fault) \
	X(fault_reason,    TEXT,    1, 0, 1, BUILT,   fault_reason) \
	X(stalled_s,       INTEGER, 0, 0, 1, BUILT,   stalled_s)
/* clang-format on */

enum view_record { VIEW_CLUSTER, VIEW_MEMBER, VIEW_TOPIC, VIEW_ASSIGNMENT, VIEW_REPLICA, VIEW_RECORD_COUNT };
enum view_place { VIEW_IN_RECORD = 1, VIEW_IN_FLEET = 2, VIEW_IN_COPY = 4 };

enum view_field_type {
	VIEW_TYPE_ANY, /* a flag, or a value that its reader validates */
	VIEW_TYPE_INTEGER,
	VIEW_TYPE_NUMBER,
	VIEW_TYPE_TEXT,
	VIEW_TYPE_TEXTS,
	VIEW_TYPE_TABLE,
	/* Released kits ignored any other value in place of these two, so it is only a warning. */
	VIEW_TYPE_MAP,
	VIEW_TYPE_LIST,
};

enum view_field_kit {
	VIEW_KIT_STATED,  /* It shows the described value instead of its own; for a partition, until that changes. */
	VIEW_KIT_BUILT,   /* Code in trial/ builds the state from which the value follows. */
	VIEW_KIT_STORED,  /* It is a field of the stored record. */
	VIEW_KIT_DERIVED, /* It follows from other fields, so the kit accepts and ignores it. */
};

struct view_field {
	const char *name;
	enum view_field_type type;
	unsigned places; /* enum view_place */
	enum view_field_kit kit;
};

struct view_fields {
	const char *title; /* such as "a member" */
	const struct view_field *items;
	size_t count;
};

extern const struct view_fields view_fields[VIEW_RECORD_COUNT];
const struct view_field *view_field_find(enum view_record record, struct str name); /* or NULL */

#endif /* MODEL_VIEW_FIELDS_H */
