/* Describe a past period for GET /v1/replay: the state at its start, the outside events, and what the controllers did.
 *
 * The log does not say which entries were refused, and a rollback or a label change names only a difference. So the
 * entries are applied again to a scratch state, and each event is the difference between two consecutive states.
 * Thread: work pool, one at a time.
 */
#ifndef SERVICE_REPLAY_INCIDENT_H
#define SERVICE_REPLAY_INCIDENT_H

#include "codec/json.h"
#include "fsm/fleet.h"
#include "fsm/fsm.h"
#include "fsm/members/members.h"
#include "fsm/partitions/tally.h"
#include "fsm/settings.h"
#include "model/entry.h"
#include "node/node.h"

struct incident_options {
	struct node *node;
	const int64_t *flags; /* the values of the settings that are not stored */
	uint64_t since_ms, until_ms;
	raft_index last_index; /* committed */
};

struct incident *incident_new(const struct incident_options *o);
void incident_free(struct incident *in); /* accepts NULL */
/* Does a bounded part of the work. Errors are those of node/snapshot/past.h, and ERR_INVALID if the response would be
 * too large. */
MUST_CHECK int incident_step(struct incident *in, struct err *e);
bool incident_is_complete(const struct incident *in);
/* The start of the period, which is later than `since_ms` if the log does not reach back to that. */
uint64_t incident_start_ms(const struct incident *in);
/* Moves the response to `out`. Returns false if the log has nothing before `until_ms`. */
bool incident_take_response(struct incident *in, struct buf *out);

/* ---- Between the files of this folder ---- */

struct incident_state {
	struct fsm *fsm;
	struct store_txn *txn;
	const struct fsm_members *members;
};

/* One applied entry, with the states around it. */
struct incident_change {
	struct incident_state before, after;
	const struct entry *entry;
	struct entry_view commands; /* none in an entry of Raft itself */
	uint64_t time_ms;
	bool is_decision; /* A controller proposed it. */
	struct arena *arena;
};

struct incident_events {
	struct json_writer w; /* inside an array */
	size_t count;
	const int64_t *flags;
	raft_index first_index;
	struct buf times;    /* uint64_t Unix ms of each entry from `first_index` on */
	struct buf silences; /* struct tally_absence, of those that the current entry has noticed */
};

/* events.c: these write the events of one entry. */
void incident_begin_event(struct incident_events *out, const char *name, uint64_t time_ms);
void incident_write_unreplayed(struct incident_events *out, uint64_t time_ms, const char *text);
MUST_CHECK int incident_write_events(struct incident_events *out, const struct incident_change *c, struct fsm *fsm);
/* Writes the pauses of the policies in this state, as events. */
void incident_write_pauses(struct incident_events *out, const struct incident_change *c, uint64_t steady_ms);
void incident_write_topic(struct json_writer *w, struct store_txn *txn, struct str name, struct arena *arena);
/* member_events.c */
/* False from the moment that a silence is noticed, by the controller or by the member's peers. */
bool incident_member_responds(const struct fsm_member *m);
/* Writes what the view of the starting state cannot express. */
void incident_write_starting_members(struct incident_events *out, const struct incident_change *c);
void incident_write_member_events(struct incident_events *out, const struct incident_change *c);
/* As of the state before the entry. */
uint64_t incident_last_heartbeat_ms(const struct incident_events *out, const struct incident_change *c, struct str id);
/* faults.c */
/* Call it when a partition's conditions have changed. Returns true if it has written a fault that is likely to repeat.
 */
bool incident_write_partition_fault(struct incident_events *out, const struct incident_change *c,
                                    const struct fsm_topic *t, uint32_t partition);
void incident_write_outage(struct incident_events *out, uint64_t since_ms, uint64_t until_ms, struct arena *arena);

/* outcome.c: what really happened. */
struct incident_outcome {
	struct json_writer dead_marks; /* inside an array */
	uint64_t leader_changes, copies, shard_moves;
	struct tally tally;
	struct fsm_fleet fleet;
	struct buf shard_times; /* see shard_times.c */
};
void incident_count_decisions(struct incident_outcome *o, struct incident_events *events,
                              const struct incident_change *c);
/* Adds the time up to the change. Call it after incident_write_events. The period's start has no state before it. */
MUST_CHECK int incident_count_health(struct incident_outcome *o, struct incident_events *events,
                                     const struct incident_change *c);
/* The log has no entry from the last change until `c`, which has only a time and the state before it. */
MUST_CHECK int incident_count_outage(struct incident_outcome *o, const struct incident_events *events,
                                     const struct incident_change *c);
/* shard_failures.c. Call it for each command of the entry. */
void incident_write_shard_failures(struct incident_events *out, const struct incident_change *c, unsigned type,
                                   const void *args);
/* shard_times.c */
/* Call it for each partition whose owner or state the entry may have changed. */
void incident_time_shard(struct incident_outcome *o, const struct incident_change *c, struct str topic, uint32_t p);
void incident_write_shard_times(struct incident_outcome *o, struct json_writer *w);
void incident_free_shard_times(struct incident_outcome *o);

/* Decodes a command into the arena. Returns NULL if that fails. */
const void *incident_read_command(const struct entry_command *command, struct arena *arena);
bool incident_has_changed(const struct incident_change *c, unsigned domain);

#endif /* SERVICE_REPLAY_INCIDENT_H */
