/* The table of entry types. A domain is one file and its rows here.
 *
 * A known type without a function is refused as "unsupported": this release carries it in its model, and nothing in it
 * proposes it. A row, once there, never changes its meaning: the log holds it. */
#include "fsm/partitions/protocol_internal.h"
#include "fsm/recovery/recovery_internal.h"
#include "fsm/serving/serving_internal.h"
#include "fsm/users/users_internal.h"

static fsm_command_fn *const commands[COMMAND_MAX + 1] = {
	[CMD_TOPIC_CREATE] = fsm_topic_create,
	[CMD_TOPIC_UPDATE] = fsm_topic_update,
	[CMD_TOPIC_DELETE] = fsm_topic_delete,
	[CMD_SCHEMA_PUT] = fsm_schema_put,
	[CMD_PARTITION_ASSIGN] = fsm_partition_assign,
	[CMD_MEMBER_JOIN] = fsm_member_join,
	[CMD_MEMBER_HEARTBEAT] = fsm_member_heartbeat,
	[CMD_MEMBER_DEAD] = fsm_member_dead,
	[CMD_USER_CREATE] = fsm_user_create,
	[CMD_USER_UPDATE] = fsm_user_update,
	[CMD_USER_DELETE] = fsm_user_delete,
	[CMD_USER_SEED_ROOT] = fsm_user_seed_root,
	[CMD_CHILD_ATTACH] = fsm_child_attach,
	[CMD_CHILD_DETACH] = fsm_child_detach,
	[CMD_MOVE_TARGET] = fsm_move_target,
	[CMD_MOVE_COMPLETE] = fsm_move_complete,
	[CMD_MOVE_ABORT] = fsm_move_abort,
	[CMD_MEMBER_DRAINING] = fsm_member_draining,
	[CMD_MEMBER_REMOVE] = fsm_member_remove,
	[CMD_MEMBER_READMIT] = fsm_member_readmit,
	[CMD_USER_PASSWORD] = fsm_user_set_password,
	[CMD_USER_GRANTS] = fsm_user_set_grants,
	[CMD_TOPIC_CREATE_WITH] = fsm_topic_create_with,
	[CMD_TOPIC_UPDATE_IF] = fsm_topic_update_if,
	[CMD_TOPIC_DELETE_IF] = fsm_topic_delete_if,
	[CMD_SCHEMA_PUT_IF] = fsm_schema_put_if,
	[CMD_CHILD_ATTACH_IF] = fsm_child_attach_if,
	[CMD_CHILD_DETACH_IF] = fsm_child_detach_if,
	[CMD_PARTITION_PLACE] = fsm_partition_place,
	[CMD_PARTITION_PRUNE] = fsm_partition_prune,
	[CMD_MEMBER_DEAD_IF] = fsm_member_dead_if,
	[CMD_USER_DELETE_RELEASE] = fsm_user_delete_release,
	[CMD_REMOTE_CHILD_ATTACH] = fsm_remote_child_attach,
	[CMD_REMOTE_CHILD_STATE] = fsm_remote_child_state,
	[CMD_REMOTE_CREATE] = fsm_remote_create,
	[CMD_REMOTE_CHANGE] = fsm_remote_change,
	[CMD_REMOTE_DELETE] = fsm_remote_delete,
	[CMD_MEMBER_EXTRA] = fsm_member_set_extra,
	[CMD_TOPIC_LABELS] = fsm_topic_labels,
	[CMD_MEMBER_CORDON] = fsm_member_cordon,
	[CMD_MEMBER_REGISTER] = fsm_member_register,
	[CMD_MEMBER_LABELS] = fsm_member_labels,
	[CMD_MEMBER_SESSION] = fsm_member_session,
	[CMD_MEMBER_LOST] = fsm_member_lost,
	[CMD_TOPIC_REPLICAS] = fsm_topic_replicas,
	[CMD_REPLICAS_PLACE] = fsm_replicas_place,
	[CMD_LEADER_CHANGE] = fsm_leader_change,
	[CMD_IN_SYNC_CHANGE] = fsm_in_sync_change,
	[CMD_REPLICAS_CHANGE] = fsm_replicas_change,
	[CMD_MEMBER_REMOVE_IF] = fsm_member_remove_if,
	[CMD_MOVE_SET_IF] = fsm_move_set_if,
	[CMD_MOVE_COMPLETE_IF] = fsm_move_complete_if,
	[CMD_MOVE_ABORT_IF] = fsm_move_abort_if,
	[CMD_PARTITION_PIN] = fsm_partition_pin,
	[CMD_SETTING] = fsm_setting_set,
	[CMD_POLICY_PUSH_2] = fsm_policy_push,
	[CMD_POLICY_PUSH] = fsm_policy_push,
	[CMD_POLICY_RETURN] = fsm_policy_return,
	[CMD_CONTROL_PAUSE] = fsm_control_pause,
	[CMD_CLOCK_STEP] = fsm_clock_step,
	[CMD_IDEM_RESPONSE] = fsm_idem_response,
	[CMD_MIGRATE] = fsm_migrate_to_2,
	[CMD_SETTING_2] = fsm_setting_set_2,
	[CMD_INVENTORY] = fsm_inventory,
	[CMD_MEMBER_SEEN] = fsm_member_seen,
	[CMD_RECOVERY_BEGIN] = fsm_recovery_begin,
	[CMD_RECOVERY_TOPIC] = fsm_recovery_topic,
	[CMD_RECOVERY_RESUME] = fsm_recovery_resume,
	[CMD_RECOVERY_FINISH] = fsm_recovery_finish,
	[CMD_BROKER_REGISTER] = fsm_broker_register,
	[CMD_BROKER_HEARTBEAT] = fsm_broker_heartbeat,
	[CMD_BROKER_TIMEOUT] = fsm_broker_timeout,
	[CMD_BROKER_STOP] = fsm_broker_stop,
	[CMD_LEADER_ELECT] = fsm_leader_elect,
	[CMD_REPLICA_REPORT] = fsm_replica_report,
	[CMD_REPLICA_RESIGN] = fsm_replica_resign,
	[CMD_REPLICAS_EVICT] = fsm_replicas_evict,
	[CMD_TOPIC_DURABILITY] = fsm_topic_durability,
	[CMD_TOKEN_CREATE] = fsm_token_create,
	[CMD_TOKEN_REVOKE] = fsm_token_revoke,
	[CMD_MIGRATE_3] = fsm_migrate_to_3,
	[CMD_SETTING_3] = fsm_setting_set_3,
	[CMD_BROKER_RENEW] = fsm_broker_renew,
	[CMD_MEMBER_STEP] = fsm_member_step,
	[CMD_IDEM_AMEND] = fsm_idem_amend,
	[CMD_BROKER_FAULTS] = fsm_broker_faults,
	[CMD_BROKER_MARKS] = fsm_broker_marks,
	[CMD_EARLY_HANDOVER] = fsm_early_handover,
};

fsm_command_fn *fsm_command_of(unsigned type)
{
	return type <= COMMAND_MAX ? commands[type] : NULL;
}

uint32_t fsm_max_known_type(void)
{
	return COMMAND_MAX;
}
