/* trial/policy_try.h - trial runs of policies on the leader, for a push and for `veena policy try`. */
#ifndef TRIAL_POLICY_TRY_H
#define TRIAL_POLICY_TRY_H

struct passes;

/* Serves one waiting question, on the lane's open view. It is the `serve_trial` of struct control_options. */
void policy_try_turn(struct passes *p);

#endif /* TRIAL_POLICY_TRY_H */
