#include "control/policy/subjects.h"

#include <stdio.h>
#include <string.h>

#include "fsm/changes/changes.h"

#define SUSPENSION_MS 60000
#define ERROR_TEXT_MAX 200 /* An alarm shows 400 bytes of the message, and must not lose the names at its end. */

uint64_t policy_subject_mark(const struct fsm_member *m)
{
	return (fsm_hash(m->id) + 3 * fsm_hash(m->tags) + 5 * fsm_hash(m->labels)) | 1;
}

bool policy_subjects_begin(struct policy_subjects *s, size_t i)
{
	if (s->items[i].state != POLICY_SUBJECT_OPEN)
		return false;
	s->current = &s->items[i];
	s->where[0] = '\0';
	return true;
}

void policy_subjects_enter(struct policy_subjects *s, const char *kind, struct str name)
{
	if (s && name.len > 0)
		snprintf(s->where, sizeof(s->where), "%s " STR_FMT, kind, STR_ARG(name));
}

void policy_subjects_blame(const struct policy_subjects *s, struct sandbox_fault *fault)
{
	if (!s->current)
		return;
	const size_t len = strnlen(fault->message, ERROR_TEXT_MAX);
	fault->subject = s->current->mark;
	fault->cause_len = len;
	snprintf(fault->message + len, sizeof(fault->message) - len, " (member " STR_FMT "%s%s)",
	         STR_ARG(s->current->id), s->where[0] ? ", " : "", s->where);
}

void policy_subjects_end(lua_State *L, struct policy_subjects *s, bool has_succeeded)
{
	s->current->state = has_succeeded ? POLICY_SUBJECT_DECIDED : POLICY_SUBJECT_FAILED;
	if (!has_succeeded && s->errors++ == 0) {
		const char *message = lua_tostring(L, -1);
		sandbox_describe_error(L, message && *message ? message : "an error without a message", &s->fault);
		policy_subjects_blame(s, &s->fault);
	}
	if (!has_succeeded)
		lua_pop(L, 1);
	s->current = NULL;
}

const struct sandbox_fault *policy_subjects_take_fault(struct policy_subjects *s)
{
	const size_t errors = s->errors, len = strlen(s->fault.message);
	s->errors = 0;
	if (errors > 1)
		snprintf(s->fault.message + len, sizeof(s->fault.message) - len,
		         "; it failed for %zu other member%s too", errors - 1, errors > 2 ? "s" : "");
	return errors > 0 ? &s->fault : NULL;
}

size_t policy_subjects_count(const struct policy_subjects *s, enum policy_subject_state state)
{
	size_t count = 0;
	for (size_t i = 0; i < s->count; i++)
		count += s->items[i].state == state;
	return count;
}

static bool is_suspended(const struct policy_suspensions *suspensions, uint64_t subject, uint64_t now_ms)
{
	for (size_t i = 0; i < POLICY_SUSPENSIONS_MAX; i++)
		if (suspensions->items[i].subject == subject && now_ms < suspensions->items[i].until_ms)
			return true;
	return false;
}

bool policy_subjects_open(struct policy_subjects *s, const struct policy_suspensions *suspensions, uint64_t mark,
                          uint64_t now_ms)
{
	s->current = NULL;
	for (struct policy_subject *subject = s->items; subject < s->items + s->count; subject++) {
		if (subject->state == POLICY_SUBJECT_DECIDED || subject->state == POLICY_SUBJECT_POSTPONED)
			continue;
		const bool skips = is_suspended(suspensions, subject->mark ^ mark, now_ms);
		subject->state = skips ? POLICY_SUBJECT_FAILED : POLICY_SUBJECT_OPEN;
	}
	return policy_subjects_count(s, POLICY_SUBJECT_OPEN) > 0;
}

bool policy_subjects_suspend(struct policy_subjects *s, struct policy_suspensions *suspensions, uint64_t mark,
                             uint64_t now_ms)
{
	size_t slot = 0;
	while (slot < POLICY_SUSPENSIONS_MAX && now_ms < suspensions->items[slot].until_ms)
		slot++;
	if (!s->current || slot == POLICY_SUSPENSIONS_MAX)
		return false;
	suspensions->items[slot].subject = s->current->mark ^ mark;
	suspensions->items[slot].until_ms = now_ms + SUSPENSION_MS;
	s->current->state = POLICY_SUBJECT_FAILED;
	for (size_t i = 0; i < s->count; i++)
		if (s->items[i].state == POLICY_SUBJECT_OPEN)
			s->items[i].state = POLICY_SUBJECT_POSTPONED;
	return true;
}
