/* fsm/serving/withheld.h - what is withheld from a member, and until when.
 *
 * The liveness policy takes measures, and each withholds something. None of them is absolute: the member still gets
 * whatever no other member can take. A controller edits a copy of the member's observed state with these functions, and
 * proposes the result.
 *
 * The state machine can start a delay or an avoidance by itself, so the marks decide whether those two are active.
 * Thread: any.
 */
#ifndef FSM_SERVING_WITHHELD_H
#define FSM_SERVING_WITHHELD_H

#include "fsm/serving/observed.h"
#include "model/entry.h"

enum fsm_withhold { WITHHOLD_WORK, WITHHOLD_LEADERSHIP, WITHHOLD_IN_SYNC };

static inline bool fsm_withholds(const struct fsm_observed *o, enum fsm_withhold what)
{
	return o->liveness.measures[MEASURE_SET_ASIDE].active ||
	       (what == WITHHOLD_WORK && (o->marks & (MARK_DELAYED | MARK_AVOIDED))) ||
	       (what == WITHHOLD_LEADERSHIP && o->liveness.measures[MEASURE_DEMOTE].active);
}

/* The floor that the member's set-aside measure states; see partition_set_aside_floor. */
static inline uint32_t fsm_stated_floor(const struct fsm_observed *o)
{
	return o->liveness.floor_is_one ? 1 : SET_ASIDE_FLOOR_DEFAULT;
}

extern const char *const fsm_measure_names[MEASURE_COUNT];

/* A delay is active even while it withholds nothing because most brokers have one. */
bool fsm_measure_is_active(const struct fsm_observed *o, enum measure_kind kind);
/* False while the policy has not set the length of a measure that the state machine started. */
bool fsm_measure_has_length(const struct fsm_observed *o, enum measure_kind kind);
void fsm_measure_set_active(struct fsm_observed *o, enum measure_kind kind, bool active);
/* An operator has repaired the member, which ends every measure except a delay. False if none was active. */
bool fsm_measures_pardon(struct fsm_observed *o);

/* Adds the command that stores the edited state. */
void fsm_add_withhold(struct entry_builder *b, struct str id, const struct fsm_observed *o);
/* Writes the field "withheld" of an open JSON object, if anything is withheld. */
void fsm_write_withheld(struct json_writer *w, const struct fsm_observed *o);

#endif /* FSM_SERVING_WITHHELD_H */
