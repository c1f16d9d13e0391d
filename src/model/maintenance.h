/* model/maintenance.h - the commands that start and end the maintenance of members, and the stored grant. */
#ifndef MODEL_MAINTENANCE_H
#define MODEL_MAINTENANCE_H

#include "codec/field.h"

#define MAINTENANCE_MEMBERS_MAX 1000
#define MAINTENANCE_DEFAULT_S 3600
#define MAINTENANCE_MAX_S 2592000 /* 30 days */

/* What stopping members would do to a partition. The numbers are stored in the log. */
enum stop_risk {
	STOP_ONLY_REPLICA,
	STOP_LAST_IN_SYNC,
	STOP_BELOW_MIN,
	STOP_NO_FAILOVER,
	STOP_RISK_COUNT,
};

/* Grants maintenance to all of the members or to none. A grant with the same author and reason is renewed. */
struct cmd_maintenance_start {
	struct str_list members;
	struct str reason, author;
	uint32_t for_s;
	uint32_t ignore;        /* A bit for each enum stop_risk that the operator accepts. */
	struct str_list voters; /* The Raft voters that respond to the leader, */
	uint32_t quorum;        /* and how many of them must stay out of maintenance. */
};

struct cmd_maintenance_end {
	struct str_list members;
	uint64_t expired_at; /* Steady time. Unless it is 0, a grant that lasts longer was renewed, and stays. */
};

/* All zero for a member that is not in maintenance. */
struct maintenance {
	struct str reason, author;
	int64_t since, until; /* Unix seconds, for display. */
	uint64_t deadline_ms; /* Steady time. The grant holds until an entry ends it. */
};

extern const struct record_type cmd_maintenance_start_type, cmd_maintenance_end_type, maintenance_type;

#endif /* MODEL_MAINTENANCE_H */
