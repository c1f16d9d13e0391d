/* The write engine. It knows no resource: each operation supplies a struct svc_write_kind and owns its state.
 *
 *   parse -> lock -> authorize -> check -> admission -> prepare -> propose -> apply -> answer
 *
 * `check` plans the write. It reads the state, refuses what is not allowed, and adds the commands to the write's entry
 * with svc_write_add. The engine proposes exactly that entry. If it is empty, the write is unchanged: the engine calls
 * `answer` with the current index, and a dry run shows no intents.
 *
 * `check` runs on a leader that has applied all entries of earlier terms, and the entry is appended only in the term of
 * that check. It runs again, with an empty entry, after deferred work and after a conflict at apply, and it also runs
 * for a dry run. So it must be repeatable, and an effect that belongs to a proposal goes into `prepare`.
 *
 * A response that depends on the state is sent only from a state that a quorum confirmed after the request arrived.
 * Otherwise a deposed leader could reject a valid request. A rejection at apply needs no confirmation.
 * Thread: the task's HTTP thread.
 */
#ifndef SERVICE_WRITE_H
#define SERVICE_WRITE_H

#include "model/entry.h"
#include "model/rules.h"
#include "service/auth/permissions.h"
#include "service/task.h"

enum svc_verdict {
	SVC_VERDICT_OK,
	SVC_VERDICT_REFUSED,   /* `a` holds an error that depends on the state */
	SVC_VERDICT_UNCHANGED, /* `a` holds a success that depends on the state; there is nothing to propose */
	SVC_VERDICT_FAILED,    /* `a` holds a response that needs no confirmation, or *rc holds a store error */
	SVC_VERDICT_DEFERRED,  /* see svc_write_defer */
};

/* Run one step of a `check`, and return its verdict unless it succeeded. */
#define RETURN_UNLESS_OK(step)                                                                                         \
	do {                                                                                                           \
		const enum svc_verdict step_verdict = (step);                                                          \
		if (step_verdict != SVC_VERDICT_OK)                                                                    \
			return step_verdict;                                                                           \
	} while (0)

/* Passed to `answer` before the write is applied, to get the response that is stored for idempotent retries.
 * A number with this value is replaced by the real index. If the real response differs, svc_idem_amend stores it. */
#define SVC_INDEX_PLANNED INT64_C(9164837250918273641)

/* A proposal that is not applied in this time ends as outcome_unknown. Shorter than the forwarding timeout. */
#define SVC_COMMIT_MS 10000

struct svc_write_kind {
	size_t state_size; /* of t->data, which starts zeroed */
	bool locks_target; /* a read-modify-write: serialize the writes with the same svc_request_target */
	bool creates;      /* wait until the leader has reconciled its state after a start */
	bool uses_reserve; /* allowed when free space is low, because it deletes or overwrites */
	bool urgent;       /* goes first under overload */
	bool replans;      /* check again after any rejection at apply, not only after a conflict */

	/* Read the body. False: `a` holds the error. The default is svc_write_no_body. */
	bool (*parse)(struct svc_task *t, struct svc_answer *a);
	/* Validate and plan. Copy borrowed data into the task's arena: the transaction ends before the write does. */
	enum svc_verdict (*check)(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc);
	void (*answer)(struct svc_task *t, raft_index index, struct svc_answer *a);

	/* The remaining hooks are optional. */
	void (*intents)(struct svc_task *t, struct json_writer *w); /* the array elements that a dry run shows */
	void (*after)(struct svc_task *t, struct buf *json);        /* the record as planned, for admission */
	svc_task_fn *prepare;                  /* may wait; ends with svc_write_propose or svc_write_answer */
	bool (*completed)(struct svc_task *t); /* sees the proposal's t->completion; true: check again */
	svc_task_fn *applied;                  /* runs in place of `answer` and may wait; ends with svc_write_answer */
	void (*ended)(struct svc_task *t, const struct svc_answer *a); /* sees every response */
	svc_task_fn *cleanup;                                          /* frees what t->data holds outside the arena */
	/* Optional: is this parsed request only a member's restart, which admission does not see? */
	bool (*is_restart)(const struct svc_task *t);
};

/* One request to the policy worker. */
struct svc_policy_call {
	struct svc_policy_question *question;
	bool answered;
};

struct svc_write {
	const struct svc_write_kind *kind;
	const struct rights *rights; /* the caller's; valid during a check */
	const struct topic *topic;   /* a record that this check has parsed, so that validation need not; or NULL */
	struct entry_builder entry;  /* the commands of the last check */
	raft_term term;              /* of the last check */
	unsigned max_type;           /* the newest entry type in the last proposal */
	raft_index confirmed;        /* a read index obtained after the request arrived */
	bool is_confirmed;
	unsigned changed_tries;
	bool uses_reserve;             /* starts as the kind's; `check` may change it */
	uint32_t share_ms, partitions; /* for struct node_proposal; `check` may set them */
	svc_task_fn *deferred;
	struct svc_policy_call admission, allowed, *pending_call;
	bool idem_entered; /* the write runs under an Idempotency-Key */
	struct svc_task *idem_next;
	bool idem_unstored;             /* no response is stored under that key yet */
	struct entry_idem idem_planned; /* the response in the last proposal */
	bool idem_applied;              /* that proposal was applied */
	struct svc_answer idem_answer;  /* held back until it is stored */
};

void svc_write_start(struct svc_task *t);

/* Return this from `check` to run slow work. `start` waits, then calls svc_write_check, _answer or _fail. */
enum svc_verdict svc_write_defer(struct svc_task *t, svc_task_fn *start);
void svc_write_check(struct svc_task *t);
void svc_write_propose(struct svc_task *t);
void svc_write_answer(struct svc_task *t, struct svc_answer *a);
void svc_write_fail(struct svc_task *t, int status, const char *code, const char *outcome, const char *text);
void svc_write_end_stage(struct svc_task *t, enum svc_stage stage); /* record its duration */

/* ---- for `parse`; false means that `a` holds the error ---- */

/* `type` must be the one in the operation's row. An absent OPTIONAL_BODY leaves `out` untouched. */
bool svc_write_read_body(struct svc_task *t, const struct record_type *type, void *out, struct svc_answer *a);
bool svc_write_check_rules(int rc, const struct record_fault *fault, const struct err *e, struct svc_answer *a);
bool svc_write_body_is_empty(const struct svc_task *t);
/* Reject all fields, so that a "dry_run" sent in the body is never ignored. */
bool svc_write_no_body(struct svc_task *t, struct svc_answer *a);

/* ---- for `check`: the entry ---- */

/* Add a command to the entry. `command` is encoded at once, so it may be on the stack and borrow from `txn`.
 *
 * If a server cannot apply `type`, the command's older equivalent is added (see legacy_entries.h), or the write fails
 * with 412. The command is validated against `txn` by the function that will apply it. */
MUST_CHECK enum svc_verdict svc_write_add(struct svc_task *t, struct store_txn *txn, unsigned type, const void *command,
                                          struct svc_answer *a, int *rc);
/* The same without validation, only for a command that depends on an earlier one in the entry, such as the labels of a
 * new topic. `txn` does not show the effects of that earlier command, so only apply can validate this one. */
MUST_CHECK enum svc_verdict svc_write_add_dependent(struct svc_task *t, unsigned type, const void *command,
                                                    struct svc_answer *a);
/* Add the commands that a helper shared with the controllers has built, and free `commands`. The first is added as by
 * svc_write_add, and the others as its dependents. */
MUST_CHECK enum svc_verdict svc_write_add_built(struct svc_task *t, struct store_txn *txn,
                                                struct entry_builder *commands, struct svc_answer *a, int *rc);
bool svc_write_is_empty(const struct svc_task *t);

/* ---- for `check` and `answer` ---- */

/* Will a refusal or an unchanged result of this check be sent? Otherwise the check runs again on a confirmed state. */
bool svc_write_is_confirmed(const struct svc_task *t);
/* Validate a command without adding it, as a precondition of the write. */
enum svc_verdict svc_write_validate(struct svc_task *t, struct store_txn *txn, unsigned type, const void *command,
                                    struct svc_answer *a, int *rc);
enum svc_verdict svc_write_refuse(struct svc_task *t, int refusal, const char *hint, struct svc_answer *a);
/* Respond to a dry run, with the result of `intents` unless that is NULL. Returns SVC_VERDICT_UNCHANGED. */
enum svc_verdict svc_write_dry_run(struct svc_task *t, void (*intents)(struct svc_task *t, struct json_writer *w),
                                   struct svc_answer *a);
/* Evaluate the preconditions, as svc_etag_check_write does. `what` names the record in the error. */
enum svc_verdict svc_write_check_match(struct svc_task *t, const char *what, uint64_t own, struct svc_answer *a);
/* Do all servers know this entry type? If not, the first logs a fallback and the second fails with 412.
 * svc_write_add checks the type that it adds, so the second is for a feature that needs more, or to fail early. */
bool svc_write_entry_enabled(struct svc_task *t, unsigned type);
enum svc_verdict svc_write_require_entry(struct svc_task *t, unsigned type, struct svc_answer *a);
void svc_write_fail_held_back(struct svc_task *t, unsigned type, struct svc_answer *a);
/* Announce that the write takes partitions out of service, or takes effect later. The warning is added to the JSON of
 * the response or dry run. It replaces an earlier one with the same static `code`. */
void svc_write_warn(struct svc_task *t, const char *code, uint64_t partitions, const char *fmt, ...) PRINTF_LIKE(4, 5);
void svc_write_put_warnings(struct svc_task *t, struct svc_answer *a);
/* Add a sentence on what the write would do to the response of its dry run. The command and the dashboard show these
 * and have none of their own. `code` must be static. */
void svc_write_predict(struct svc_task *t, const char *code, const char *fmt, ...) PRINTF_LIKE(3, 4);
void svc_write_put_predictions(struct svc_task *t, struct svc_answer *a);
/* Returns "1 move" or "2 moves", in the arena. */
const char *svc_count(struct arena *arena, uint64_t count, const char *noun);
void svc_write_no_content(struct svc_task *t, raft_index index, struct svc_answer *a); /* 204 */

/* ---- policy calls and admission ---- */

/* Replace the call's question. Fill it, using its own arena, and return svc_policy_call_defer from `check`. */
struct svc_policy_question *svc_policy_call_init(struct svc_policy_call *call, enum svc_policy_ask ask);
enum svc_verdict svc_policy_call_defer(struct svc_task *t, struct svc_policy_call *call);
void svc_policy_call_clear(struct svc_policy_call *call);
enum svc_verdict svc_policy_admit(struct svc_task *t, struct store_txn *txn, struct svc_answer *a, int *rc);
/* For `check`: does the placement policy allow `member` to receive the partition? No user is exempt. */
enum svc_verdict svc_policy_check_allowed(struct svc_task *t, struct store_txn *txn, struct str topic,
                                          int64_t partition, struct str member, struct svc_answer *a, int *rc);

#endif /* SERVICE_WRITE_H */
