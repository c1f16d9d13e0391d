/* The entry types of users, bearer tokens and logins. */
#ifndef FSM_USERS_USERS_INTERNAL_H
#define FSM_USERS_USERS_INTERNAL_H

#include "fsm/fsm_internal.h"

fsm_command_fn fsm_user_create, fsm_user_seed_root, fsm_user_update, fsm_user_set_password, fsm_user_set_grants;
fsm_command_fn fsm_user_delete, fsm_user_delete_release;
fsm_command_fn fsm_token_create, fsm_token_revoke, fsm_broker_login;
MUST_CHECK int tokens_delete_of_user(struct apply *a, struct str username);

#endif /* FSM_USERS_USERS_INTERNAL_H */
