/* control/policy/subjects.h - a call that decides about several members, where a fault costs only one of them.
 *
 * The call's `run` function wraps each member in policy_subjects_begin and policy_subjects_end. policy_run then runs
 * the next version for the members that a version has failed on, and keeps the other results.
 *
 * An exhausted budget ends the whole run. The member that it happened on gets the fallback for a minute, and those
 * after it wait for the next call. If that happens on many members, the fault counts as the policy's own. Thread: that
 * of the policy set. */
#ifndef CONTROL_POLICY_SUBJECTS_H
#define CONTROL_POLICY_SUBJECTS_H

#include "fsm/members/members.h"
#include "sandbox/sandbox.h"

enum policy_subject_state {
	POLICY_SUBJECT_OPEN,
	POLICY_SUBJECT_FAILED, /* It is left to the next version. */
	POLICY_SUBJECT_DECIDED,
	POLICY_SUBJECT_POSTPONED,
};

struct policy_subject {
	struct str id;
	uint64_t mark; /* See policy_subject_mark. */
	enum policy_subject_state state;
};

/* A hash of the member's id, tags and labels. Never 0. Those are what an operator corrects after a fault on one member,
 * so the fault is remembered only while a member has this mark. */
uint64_t policy_subject_mark(const struct fsm_member *m);

/* The caller fills `items` and `count`, and zeroes the rest. */
struct policy_subjects {
	struct policy_subject *items;
	size_t count;
	struct policy_subject *current;
	bool is_fallback;           /* The version that runs is not the active one. */
	char where[96];             /* The part of the policy that runs, such as "rule spot". */
	struct sandbox_fault fault; /* The first error of this run, */
	size_t errors;              /* and their number. */
};

/* ---- For the `run` function ---- */

/* Returns false if this run must skip the member. */
bool policy_subjects_begin(struct policy_subjects *s, size_t i);
/* Names the part of the policy that runs from now on, for the message of a fault. An empty name changes nothing. */
void policy_subjects_enter(struct policy_subjects *s, const char *kind, struct str name);
/* Takes the result of sandbox_pcall_traced, and pops the message of an error. */
void policy_subjects_end(lua_State *L, struct policy_subjects *s, bool has_succeeded);

/* ---- For policy.c ---- */

#define POLICY_SUSPENSIONS_MAX 8

/* The members on which one version has lately exhausted its budget. */
struct policy_suspensions {
	struct {
		uint64_t subject; /* The member's mark, combined with the version's. */
		uint64_t until_ms;
	} items[POLICY_SUSPENSIONS_MAX];
};

/* Prepares the run of a version. Returns false if there is no member for it to decide about. */
bool policy_subjects_open(struct policy_subjects *s, const struct policy_suspensions *suspensions, uint64_t mark,
                          uint64_t now_ms);
/* After a run that has failed as a whole: adds the member to the message, if the fault happened on one. */
void policy_subjects_blame(const struct policy_subjects *s, struct sandbox_fault *fault);
/* After an exhausted budget: returns false if the fault cannot be left to one member. */
bool policy_subjects_suspend(struct policy_subjects *s, struct policy_suspensions *suspensions, uint64_t mark,
                             uint64_t now_ms);
/* Returns the fault that stands for the run's errors, or NULL if it had none. */
const struct sandbox_fault *policy_subjects_take_fault(struct policy_subjects *s);
size_t policy_subjects_count(const struct policy_subjects *s, enum policy_subject_state state);

#endif /* CONTROL_POLICY_SUBJECTS_H */
