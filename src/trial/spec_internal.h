/* trial/spec_internal.h - what the files of veena.spec share. Thread: that of the lua_State. */
#ifndef TRIAL_SPEC_INTERNAL_H
#define TRIAL_SPEC_INTERNAL_H

#include <lua.h>

#include "base/buf.h"
#include "control/calls/allowed.h"
#include "control/view/survey.h"
#include "control/view/view_load.h"
#include "control/view/worklist.h"
#include "fsm/fsm.h"
#include "fsm/partitions/move_list.h"
#include "fsm/reader.h"
#include "model/commands.h"
#include "model/entry.h"
#include "model/view_fields.h"
#include "sandbox/sandbox.h"

#define SPEC_SERVERS_MAX 16
#define SPEC_COPY_MAX (512ull << 20) /* bytes of a node's state that is copied to be changed */

struct spec_topic {
	struct str name, id;
};

/* An item of a description, and the first of its records. */
struct spec_source {
	const char *list;
	int64_t position;
	size_t first_record;
};

/* Consecutive placements of a large description, which share an entry. */
struct spec_placements {
	struct entry_builder builder;
	struct str topic; /* of the last one */
	int64_t partition;
	struct buf entries; /* of size_t: the position of each such entry, and then its number of commands */
};

/* Everything behind one `c`. Freed by the userdata's __gc, which the view object keeps alive as its user value. */
struct spec_cluster {
	struct fsm *fsm;
	struct fsm_reader reader;
	struct arena arena;       /* what the view borrows */
	struct arena scratch;     /* the view's, of one method call */
	struct arena scope_arena; /* of the view's group of workers, until the view is opened again */
	struct buf log;
	struct buf json; /* one record on its way in */
	struct entry_builder builder;
	struct buf entries; /* of struct slab * */
	size_t entry_count;
	size_t record_count; /* Each entry is a record, and so is each of the placements that share one. */
	struct spec_placements placements;
	struct buf sources; /* of struct spec_source: the items that the entries come from */
	struct buf topics;  /* of struct spec_topic, while it is described */
	struct buf tracked; /* the partitions that the current step may change */
	struct arena step;  /* their strings */
	struct view_server servers[SPEC_SERVERS_MAX];
	struct cluster_view view;
	struct recent recent;
	struct worklists worklists;
	struct worklists audited; /* during veena.audit */
	struct survey_cache surveys;
	const struct cluster_view *origin; /* during c:with: the cluster that is changed */
	bool ignore_unknown;               /* skip unknown fields and settings: a server wrote the description */
	bool follows;                      /* from another: records may be there already */
	bool lacks_load;                   /* Its description says that no partition has ever had a report. */
	bool has_members;                  /* Its description has had one so far. */
	bool is_of_workers;                /* Its members are workers, and its topics stateless. */
	bool is_borrowed;                  /* fsm and view are a node's own: the cluster of now */
	bool has_reporters;                /* c:report was called: reports age, and change only through it */
	bool takes_no_shortcuts;           /* Everything is read and loaded again, for comparison in a test. */
	struct buf registrations;          /* of struct spec_registration, while it is described */
	struct spec_leader *leader;        /* NULL until the controllers run */
	uint64_t changes;                  /* counts the entries that were more than heartbeats of brokers */
	uint64_t shard_start_ms;           /* how long its workers take to start a shard, */
	uint64_t shard_stop_ms;            /* to stop one for a handover, */
	uint64_t shard_warm_ms;            /* and to warm one up; 0 if they have no warm-up */
	const struct spec_shard_fault *shard_faults;
	size_t shard_fault_count;
	int64_t ahead; /* of the view's index is the store's */
};

/* ---- spec_failures.c ---- */

/* An empty text or a negative number matches any. */
struct spec_shard_fault {
	struct str topic, member;
	int64_t partition;
	bool hangs;        /* Its starts never end. Otherwise the worker releases it with an error. */
	bool is_held;      /* It hangs, and its worker does not give it up. */
	bool is_of_warmup; /* Only its warm-ups fail, so it keeps running where it runs. */
};
const struct spec_shard_fault *spec_find_shard_fault(const struct spec_cluster *c, struct fsm_place at,
                                                     struct str worker);
/* controller.set_shard_faults(cluster, faults), in place: see spec.ShardFault. */
LUA_JUMPS int spec_set_shard_faults(lua_State *L);
/* controller.read_shard(cluster, topic, partition) and controller.read_worker(cluster, id): see spec.Standing. */
LUA_JUMPS int spec_read_shard(lua_State *L);
LUA_JUMPS int spec_read_worker(lua_State *L);

/* ---- spec.c ---- */

/* Every field of the table at `index` must be in `names`, which end with NULL. */
LUA_JUMPS void spec_check_fields(lua_State *L, int index, const char *what, const char *const *names);
/* The same for a part of the description of `c`, unless `c` ignores unknown fields. */
LUA_JUMPS void spec_check_record(lua_State *L, const struct spec_cluster *c, int index, const char *what,
                                 const char *const *names);
LUA_JUMPS struct spec_cluster *spec_check_cluster(lua_State *L, int arg);
LUA_JUMPS void spec_poll(lua_State *L); /* see spec_set_poll */

/* A cluster is made in steps: pushed, given commands, a store (a fresh one where everything up to `applied` counts as
 * applied, or a copy of another's), the commands applied, the view opened. */
LUA_JUMPS struct spec_cluster *spec_push_cluster(lua_State *L);
LUA_JUMPS void spec_add_command(lua_State *L, struct spec_cluster *c, enum command_type type, const void *payload);
/* Only for a description. The topic's name must be in c->arena. */
LUA_JUMPS void spec_add_placement(lua_State *L, struct spec_cluster *c, const struct cmd_replicas_place *command);
LUA_JUMPS void spec_end_entry(lua_State *L, struct spec_cluster *c); /* of the commands in c->builder, if any */
LUA_JUMPS void spec_open_store(lua_State *L, struct spec_cluster *c, struct spec_cluster *from, raft_index applied);
void spec_add_entry(struct spec_cluster *c, struct slab *entry); /* takes it over */
struct slab *spec_entry_at(const struct spec_cluster *c, size_t i);
/* Returns the result of each entry, in the scratch arena. spec_apply_entries raises an error for a refused one. */
LUA_JUMPS const struct fsm_result *spec_offer_entries(lua_State *L, struct spec_cluster *c);
LUA_JUMPS void spec_apply_entries(lua_State *L, struct spec_cluster *c);
void spec_drop_entries(struct spec_cluster *c);
LUA_JUMPS void spec_open_view(lua_State *L, struct spec_cluster *c);
LUA_JUMPS void spec_push_view(lua_State *L, struct spec_cluster *c, int box); /* box: where spec_push_cluster left it */
/* Pushes a cluster over a node's own state. Nothing is copied until a step changes it. */
LUA_JUMPS void spec_push_borrowed(lua_State *L, struct fsm *fsm, const struct cluster_view *view);

/* ---- spec_fields.c ---- */

/* These raise an error that names the field. */
LUA_JUMPS void spec_check_type(lua_State *L, int table, const char *title, const char *name, enum view_field_type type);
LUA_JUMPS void spec_check_types(lua_State *L, int table, enum view_record record);
LUA_JUMPS void spec_check_names(lua_State *L, const struct spec_cluster *c, int table, enum view_record record);
/* Validates the fields of the table on top that are not stored, and moves them into a new table above it. */
LUA_JUMPS void spec_split_fields(lua_State *L, enum view_record record);
/* Pushes a description with only the last assignment of each shard of the one at 1. It replaces the earlier ones. */
LUA_JUMPS void spec_push_last_assignments(lua_State *L);
/* Keep values for view_get_stated. A NULL text deletes one. */
LUA_JUMPS void spec_read_stated(lua_State *L, struct spec_cluster *c, int table, enum view_record record,
                                struct fsm_report_key subject);
LUA_JUMPS void spec_state_value(lua_State *L, struct spec_cluster *c, struct fsm_report_key subject, const char *name,
                                const char *text);
LUA_JUMPS void spec_state_integer(lua_State *L, struct spec_cluster *c, struct fsm_report_key subject, const char *name,
                                  int64_t value);
/* Reads the cause of a move from a field of the table. Returns MOVE_CAUSE_UNKNOWN for nil. */
LUA_JUMPS enum move_cause spec_read_cause(lua_State *L, const struct spec_cluster *c, int table, const char *name);

/* ---- spec_members.c ---- */

/* Reads the item of `members` that is on top of the stack. */
LUA_JUMPS void spec_add_member(lua_State *L, struct spec_cluster *c);

/* spec_load.c: reads the field `round` of the description at 1, once the view shows the cluster. */
LUA_JUMPS void spec_read_round(lua_State *L, struct spec_cluster *c);

/* ---- spec_recent.c ---- */

LUA_JUMPS void spec_read_recent(lua_State *L, struct spec_cluster *c); /* of the description at 1 */

/* ---- spec_records.c ---- */

/* These read the items and fields of a description. */
LUA_JUMPS void spec_check_item(lua_State *L, const struct spec_cluster *c, const char *list, const char *expected);
LUA_JUMPS void spec_read_record(lua_State *L, struct spec_cluster *c, int index, const struct record_type *t,
                                void *out);
LUA_JUMPS struct str spec_field_text(lua_State *L, struct spec_cluster *c, int index, const char *name,
                                     const char *otherwise);
LUA_JUMPS bool spec_field_flag(lua_State *L, int index, const char *name, bool otherwise);
LUA_JUMPS struct str_map spec_field_map(lua_State *L, struct spec_cluster *c, int index, const char *name);

/* The table at 1 as commands, and what the view has beside the state. */
LUA_JUMPS void spec_read_description(lua_State *L, struct spec_cluster *c);

/* The rest of a cluster of brokers, or of workers, once the view is open. */
LUA_JUMPS void spec_complete_assignments(lua_State *L, struct spec_cluster *c);
LUA_JUMPS void spec_read_shards(lua_State *L, struct spec_cluster *c);
LUA_JUMPS void spec_stop_described(lua_State *L, struct spec_cluster *c, int table); /* the `stopping` workers */

/* c:with{ members=, topics= }: the same of a cluster that follows from another. */
LUA_JUMPS void spec_read_changes(lua_State *L, struct spec_cluster *c, int index);

/* Calls `add` with each element of the list in field `name` of the table at `table` on top of the stack. */
LUA_JUMPS void spec_each(lua_State *L, struct spec_cluster *c, int table, const char *name,
                         void (*add)(lua_State *L, struct spec_cluster *c));
LUA_JUMPS struct str_list spec_check_ids(lua_State *L, struct spec_cluster *c); /* of the list on top */
/* The `replicas` of the assignment at `index`. A description must have only known fields, and is in sync by default. */
LUA_JUMPS void spec_read_replicas(lua_State *L, struct spec_cluster *c, int index, bool is_description,
                                  struct fsm_replicas *out);
/* The `labels` of the table on top, in which veena.null removes one. */
LUA_JUMPS struct str_map spec_read_label_change(lua_State *L, struct spec_cluster *c);
LUA_JUMPS void spec_copy_table(lua_State *L); /* pushes a shallow copy of the table on top */
/* Gives a described assignment both names of its leader, `leader` and `owner_id`. If it has both, `owner_id` counts. */
LUA_JUMPS void spec_match_leader(lua_State *L, int assignment, bool is_description);

/* ---- spec_load.c ---- */

/* Read the reports and history in the table at `record`. These leave values on the stack. */
LUA_JUMPS void spec_read_member_load(lua_State *L, struct spec_cluster *c, int record, const struct member *m);
LUA_JUMPS void spec_read_partition_load(lua_State *L, struct spec_cluster *c, int record,
                                        const struct view_partition *p);
/* A step tracks each partition before changing it, and calls spec_update_load on the new view. */
LUA_JUMPS void spec_track_partition(lua_State *L, struct spec_cluster *c, const struct cluster_view *from,
                                    const struct view_partition *p);
LUA_JUMPS void spec_note_raise(lua_State *L, struct spec_cluster *c, const struct fsm_topic *t, struct str id,
                               int64_t old_count);
LUA_JUMPS void spec_update_load(lua_State *L, struct spec_cluster *c);
/* Stores the item of c:report that is on top of the stack. */
LUA_JUMPS void spec_read_report(lua_State *L, struct spec_cluster *c);
LUA_JUMPS int spec_set_load(lua_State *L); /* controller.set_load(cluster, { topic=, partition=, stats= }) */
/* An ideal member sends its reports of the last `seconds`. They settle its ledger. */
void spec_settle_ledger(struct spec_cluster *c, struct str member, double seconds);
void spec_renew_report(struct spec_cluster *c, struct str member); /* as a broker does after a move */

/* ---- spec_evidence.c ---- */

LUA_JUMPS void spec_read_evidence(lua_State *L, struct spec_cluster *c); /* of the description, once the view is open */
/* Writes have waited for the member during the last `seconds`, if it is in sync anywhere. `wait_s` 0 is a default. */
void spec_step_slow(struct spec_cluster *c, const struct cluster_view *from, struct str id, double wait_s,
                    double seconds);
void spec_step_move(struct spec_cluster *c, const struct fsm_move *m, bool is_idle, double seconds);
LUA_JUMPS void spec_apply_abort(lua_State *L, struct spec_cluster *c, const struct cluster_view *from, struct str topic,
                                int64_t partition);
/* These two add commands that name versions in the open view of `c`. Apply them before adding more. */
LUA_JUMPS void spec_step_crash(lua_State *L, struct spec_cluster *c, const struct fsm_member *m);
LUA_JUMPS void spec_apply_measure(lua_State *L, struct spec_cluster *c); /* of the intent on top of the stack */

/* ---- spec_policy.c: veena.policy; a policy's functions as C calls them ---- */

#define SPEC_POLICY_TYPE "veena.spec.policy"

struct spec_policy {
	struct buf text;
	char chunk[64];
	struct arena arena;
	struct str_map lib;  /* in it */
	struct buf params;   /* JSON overrides */
	struct buf defaults; /* as in struct view_policy */
	bool has_defaults;
	bool ignores_bytes, has_ignores_bytes; /* as in struct cluster_view, once it is known */
	struct buf repair_params;              /* scratch space of spec_repair_params */
	bool tolerates_errors;                 /* as in struct view_policy */
	struct policy_trial trial;
	struct policy_set *set; /* runs the trial */
};

LUA_JUMPS int spec_policy_new(lua_State *L);
/* Make the policy at that index the view's placement policy, its layout or its rebalance. The value may be nil. */
LUA_JUMPS void spec_use_placement(lua_State *L, int policy, struct cluster_view *view);
LUA_JUMPS void spec_use_layout(lua_State *L, int policy, struct cluster_view *view);
LUA_JUMPS void spec_use_rebalance(lua_State *L, int policy, struct cluster_view *view);
/* controller.repair_params(policy): what view_write_repair_params writes, or nil for a policy without rules. */
LUA_JUMPS int spec_repair_params(lua_State *L);
LUA_JUMPS int spec_shared_params(lua_State *L); /* veena.shared_params: see view_write_shared_params */
const struct sandbox_budget *spec_budget(enum policy_kind kind);
/* Ends a call through p->set: raises its fault as {kind=, message=, line=}, if it had one. */
LUA_JUMPS void spec_end_call(lua_State *L, struct spec_policy *p);
LUA_JUMPS int spec_fields(lua_State *L);  /* veena.fields */
LUA_JUMPS int spec_params(lua_State *L);  /* veena.params: the effective values */
LUA_JUMPS int spec_inspect(lua_State *L); /* veena.inspect: { warnings =, api =, overrides = } */
/* veena.required_modules(source): { module =, line = } for each `require` of a literal name */
LUA_JUMPS int spec_required_modules(lua_State *L);
/* Sets `warnings` and `warning_details` in the table on top. */
LUA_JUMPS void spec_set_warnings(lua_State *L, const struct spec_policy *p);
LUA_JUMPS bool spec_policy_has(lua_State *L, int policy, const char *function); /* raises what loading it raises */
LUA_JUMPS void spec_name_to_topic(lua_State *L, int view_at, int arg); /* a name at `arg` becomes the topic's record */

/* veena.functions(policy, name): raises what a policy without that function raises when it is in force. */
LUA_JUMPS int spec_functions(lua_State *L);

/* ---- spec_try.c: veena.try ---- */

LUA_JUMPS void spec_push_lines(lua_State *L, struct str text); /* as a list */
LUA_JUMPS int spec_try(lua_State *L);

/* ---- spec_audit.c ---- */

/* veena.audit(policies, cluster, with_list, is_brief, ranges): on request, the second result is the `list` of struct
 * violations. struct view_audit describes the last two. A brief audit's fourth result is `!reads_other_topics`. */
LUA_JUMPS int spec_audit(lua_State *L);

/* ---- spec_workers.c ---- */

void spec_show_workers(struct spec_cluster *c); /* Narrows the view that was just opened. */
LUA_JUMPS int spec_worker_groups(lua_State *L); /* veena.worker_groups(cluster) */
/* Does a described member of this kind become a worker? The first one decides for the whole cluster. */
LUA_JUMPS bool spec_is_worker(lua_State *L, struct spec_cluster *c, struct str kind);
/* Adds a command to a description. */
LUA_JUMPS void spec_register_worker(lua_State *L, struct spec_cluster *c, const struct member *m);
/* Reads the field `topics` of the member at `at`. Call this before the worker registers. */
LUA_JUMPS void spec_read_worker_topics(lua_State *L, struct spec_cluster *c, int at, struct str id);
/* Tracks the shards of a worker that may be about to end. */
LUA_JUMPS void spec_track_worker(lua_State *L, struct spec_cluster *c, struct str id);
/* The time that the shard still needs to start, or to stop for a handover. */
uint64_t spec_shard_wait_ms(const struct spec_cluster *c, struct str topic, uint32_t partition);
/* The same for the warm-up on the target of the shard's move. */
uint64_t spec_warmup_wait_ms(const struct spec_cluster *c, struct str topic, uint32_t partition);
/* Adds the owner's release of a moving shard, if the target has confirmed the move and the shard has stopped. */
LUA_JUMPS void spec_release_shard(lua_State *L, struct spec_cluster *c, struct str topic, uint32_t partition);
/* The running workers release the shards that have had the time to stop for their topic's growth. */
LUA_JUMPS void spec_release_outdated(lua_State *L, struct spec_cluster *c, const bool *is_running);

/* These need the open view of `c`, and apply their commands. */
LUA_JUMPS void spec_declare_workers(lua_State *L, struct spec_cluster *c, bool reports_states);
/* `is_running` is by row of the members, or NULL for all. */
LUA_JUMPS void spec_report_shards(lua_State *L, struct spec_cluster *c, const bool *is_running);
/* The running workers release the shards that have a fault. */
LUA_JUMPS void spec_fail_shards(lua_State *L, struct spec_cluster *c, const bool *is_running);
LUA_JUMPS void spec_stop_worker(lua_State *L, struct spec_cluster *c, struct str id); /* It begins to hand over. */
/* Stopping workers exit once they are empty, or unless `is_patient`, once none of their shards is moving. Returns true
 * if any has. */
LUA_JUMPS bool spec_end_stops(lua_State *L, struct spec_cluster *c, bool is_patient);
LUA_JUMPS void spec_start_worker(lua_State *L, struct spec_cluster *c, struct str id);
LUA_JUMPS void spec_crash_worker(lua_State *L, struct spec_cluster *c, struct str id);

/* A shard without an owner remembers the worker that it has lost, or else yields an empty string. */
void spec_note_last_owner(struct spec_cluster *c, const struct view_partition *p);
struct str spec_find_last_owner(const struct cluster_view *v, struct str topic, uint32_t partition,
                                struct arena *arena);

/* ---- spec_step.c: apply, with, report ---- */

/* The stack of a step: the cluster, the arguments, and the result, which is the same cluster or a copy. */
enum { STEP_FROM = 1, STEP_ARGS, STEP_NEXT, STEP_TOP = STEP_NEXT };

struct spec_partition {
	struct str id; /* of the topic */
	struct fsm_owner owner;
	struct fsm_replicas set;
};

LUA_JUMPS void spec_add_methods(lua_State *L);
LUA_JUMPS int spec_label(lua_State *L);  /* controller.label(cluster, { { member= or topic=, labels= } }), in place */
LUA_JUMPS int spec_cordon(lua_State *L); /* controller.cordon(cluster, id, is_cordoned), in place */
LUA_JUMPS int spec_copy(lua_State *L);   /* returns an unchanged copy of the cluster at 1 */
LUA_JUMPS int spec_end_maintenance(lua_State *L); /* controller.end_maintenance(cluster, id), in place */
/* Returns the cluster that gets the step's commands. It has a view of its own only after spec_commit_step. */
LUA_JUMPS struct spec_cluster *spec_begin_step(lua_State *L, struct spec_cluster **from);
LUA_JUMPS void spec_commit_step(lua_State *L, struct spec_cluster *c, struct spec_cluster *from);
LUA_JUMPS void spec_commit_applied(lua_State *L, struct spec_cluster *c); /* its second half */
LUA_JUMPS void spec_apply_added(lua_State *L, struct spec_cluster *c);    /* and opens the view again */
LUA_JUMPS void spec_commit_added(lua_State *L, struct spec_cluster *c);   /* and updates the tracked partitions */
LUA_JUMPS int spec_push_result(lua_State *L, struct spec_cluster *c, const struct spec_cluster *from);
/* Reads a partition that the step is about to change, and tracks it. */
LUA_JUMPS void spec_find_partition(lua_State *L, struct spec_cluster *c, struct spec_cluster *from, struct str topic,
                                   int64_t partition, struct spec_partition *out);

/* ---- spec_after.c: what the members do as time passes ---- */

LUA_JUMPS int spec_after(lua_State *L); /* c:after{...} */
LUA_JUMPS int spec_tick(lua_State *L);  /* the same between two turns of the controllers */

/* ---- spec_sessions.c: the brokers' sessions ---- */

struct spec_session {
	uint32_t features;
	bool has_lease;
	bool is_beside; /* The member is a server, with a broker beside it. */
	bool is_stopped;
	bool is_silent; /* Only the broker beside a server. Any other one has the member's own silence. */
};
uint32_t spec_plain_features(void); /* of a member that is described without any */
/* The first adds commands to a description, and the second completes them once the view is open. */
LUA_JUMPS void spec_register_described(lua_State *L, struct spec_cluster *c, const struct member *m,
                                       struct spec_session session);
LUA_JUMPS void spec_complete_registrations(lua_State *L, struct spec_cluster *c);
/* Returns true for a broker that was described as silent beside its server, until a step says that it `recovers`. */
LUA_JUMPS bool spec_stays_silent(lua_State *L, struct spec_cluster *c, struct str id, bool recovers);
/* Has no effect on a member without a session, or on one that is down. */
LUA_JUMPS void spec_set_features(lua_State *L, struct spec_cluster *c, struct str id, uint32_t features);
LUA_JUMPS int spec_register_members(lua_State *L); /* gives sessions to the plain members of the cluster at 1 */
/* Adds the verdict `dead` on a member of `from`. */
void spec_add_dead(struct spec_cluster *c, const struct cluster_view *from, struct str id);
/* These need the open view of `c`, and apply their commands. */
LUA_JUMPS void spec_stop_member(lua_State *L, struct spec_cluster *c, struct str id);
LUA_JUMPS void spec_start_member(lua_State *L, struct spec_cluster *c, struct str id); /* if it has stopped */
LUA_JUMPS void spec_crash_member(lua_State *L, struct spec_cluster *c, struct str id);
/* Running brokers report that they lead, and their log ends where nobody does. `is_running` is by row of the members.
 */
LUA_JUMPS void spec_send_reports(lua_State *L, struct spec_cluster *c, const bool *is_running);
LUA_JUMPS struct member_extra spec_read_extra(lua_State *L, struct spec_cluster *c, struct str id); /* as a broker's */
uint64_t spec_lease_ms(const struct cluster_view *v, uint32_t features); /* that a heartbeat gets */
bool spec_has_session(const struct cluster_view *v, struct str id);

/* ---- spec_score.c ---- */

/* controller.count_partitions(cluster, score, counting): the part of veena.score that reads every partition. */
LUA_JUMPS int spec_count_partitions(lua_State *L);

/* ---- spec_uncalled.c ---- */

struct fsm_partition;
struct reviews;
/* Why the controllers would not call the policy about the subject of a trial; NULL if they would. */
const char *spec_explain_review(const struct reviews *trial);
const char *spec_explain_election(const struct cluster_view *v, struct arena *a, const struct fsm_partition *p);
/* Sets `not_called` of the trial's result on top of the stack, if there is a `reason` or the policy is paused. */
LUA_JUMPS void spec_note_uncalled(lua_State *L, const struct cluster_view *v, struct arena *a, enum policy_kind kind,
                                  const char *reason);

/* ---- spec_leader.c: the controllers ---- */

/* Runs the controllers that end leases and measures, and with `evicts` those that shrink the in-sync sets. */
LUA_JUMPS void spec_run_timeouts(lua_State *L, struct spec_cluster *c, bool evicts);
void spec_drop_leader(struct spec_cluster *c);

/* ---- spec_turn.c: the module veena.spec.controller ---- */

void spec_note_tick(struct spec_cluster *c); /* The members have acted, so the controllers must look again. */
void spec_note_progress(struct spec_cluster *c, const struct fsm_move *m);
LUA_JUMPS void spec_offer_controller(lua_State *L); /* as the module veena.spec.controller */
/* From this monotonic time on, the controllers and trials of this Lua state call no policy, and raise `message`. */
LUA_JUMPS void spec_set_deadline(lua_State *L, uint64_t deadline_ms, const char *message);
LUA_JUMPS void spec_check_deadline(lua_State *L);

/* ---- spec_lua.c: settle, check ---- */

LUA_JUMPS int spec_require(lua_State *L); /* `require` of embedded modules, for a state without the package library */
LUA_JUMPS void spec_push_function(lua_State *L, const char *module, const char *name);
LUA_JUMPS void spec_add_lua(lua_State *L); /* to the module on top */

#endif /* TRIAL_SPEC_INTERNAL_H */
