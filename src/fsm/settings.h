/* fsm/settings.h - what the whole cluster is set to, replicated.
 *
 * A setting that was patched counts everywhere; else that of the leader's flags, which the caller knows, or the
 * default. Thread: any.
 */
#ifndef FSM_SETTINGS_H
#define FSM_SETTINGS_H

#include <stdint.h>

#include "base/bytes.h"
#include "base/err.h"
#include "model/commands.h"
#include "store/store.h"

struct fsm;

/* In bytes per second. The API and the rules refuse a lower limit, which is nearly always a number without its unit. */
#define COPY_RATE_MIN 1000

/* Name in the API, least, most, default. New ones go at the end. */
#define FSM_SETTING_MAP(X)                                                                                             \
	X(MAX_MOVES, "max_moves", 0, 1000, 8)                          /* partitions moved at a time */                \
	X(DEAD_AFTER_S, "dead_after_s", 1, 86400, 30)                  /* silence after which a member is dead */      \
	X(FAILOVER_AFTER_S, "failover_after_s", 1, 3600, 10)           /* and after which its copies stop leading */   \
	X(MEMBER_HEARTBEAT_MS, "member_heartbeat_ms", 50, 60000, 5000) /* how often members say that they live */      \
	X(MIN_VOTERS, "min_voters", 1, 64, 3)                          /* no removal takes the voters below this */    \
	X(REPLICA_LAG, "replica_lag", 0, 1000000000, 0)                /* offsets a replica may lag; 0: no limit */    \
	X(REPLICA_STALL_S, "replica_stall_s", 1, 3600, 15)             /* time that it may lag without progress */     \
	X(DEFAULT_PARTITIONS, "default_partitions", 3, 4096, 3)        /* of a topic created without a count */        \
	X(MAX_PARTITIONS, "max_partitions", 3, 4096, 108)              /* of one topic */                              \
	X(MAX_TRANSFERS, "max_transfers", 1, 1000, 256)                /* leadership transfers in one plan */          \
	X(MOVE_STALL_S, "move_stall_s", 1, 86400, 60)                  /* time that a move may make no progress */     \
	X(MAX_COPY_RATE, "max_copy_rate", 0, 1000000000000, 0)         /* bytes a second into one broker */

enum fsm_setting {
#define FSM_SETTING_ENUM(id, word, least, most, value) FSM_SETTING_##id,
	FSM_SETTING_MAP(FSM_SETTING_ENUM)
#undef FSM_SETTING_ENUM
	    FSM_SETTING_COUNT
};

struct fsm_setting_info {
	const char *name;
	int64_t least, most, value; /* bounds and default */
};
extern const struct fsm_setting_info fsm_settings[FSM_SETTING_COUNT];

void fsm_settings_default(int64_t out[FSM_SETTING_COUNT]);
enum command_type fsm_setting_command(enum fsm_setting s); /* the type to propose: 0.8.0's, if that accepts it */
bool fsm_setting_find(struct str name, enum fsm_setting *out);
/* As patched, as published; else `otherwise`. One atomic load. */
int64_t fsm_setting_value(const struct fsm *f, enum fsm_setting s, int64_t otherwise);
/* As patched in the state that a transaction sees. ERR_NOTFOUND: it is not. */
MUST_CHECK int fsm_get_setting(struct store_txn *txn, enum fsm_setting s, int64_t *out);

#endif /* FSM_SETTINGS_H */
