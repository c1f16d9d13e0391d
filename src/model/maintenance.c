/* Field tables of the records in maintenance.h. */
#include "model/maintenance.h"

static const struct field start_fields[] = {
	FIELD(STR_LIST, cmd_maintenance_start, members, "members", 0),
	FIELD(STR, cmd_maintenance_start, reason, "reason", FIELD_OMITEMPTY),
	FIELD(STR, cmd_maintenance_start, author, "author", FIELD_OMITEMPTY),
	FIELD(U32, cmd_maintenance_start, for_s, "for_s", 0),
	FIELD(U32, cmd_maintenance_start, ignore, "ignore", FIELD_OMITEMPTY),
	FIELD(STR_LIST, cmd_maintenance_start, voters, "voters", FIELD_OMITEMPTY),
	FIELD(U32, cmd_maintenance_start, quorum, "quorum", FIELD_OMITEMPTY),
};
const struct record_type cmd_maintenance_start_type =
    RECORD_TYPE("maintenance start", cmd_maintenance_start, start_fields);

static const struct field end_fields[] = {
	FIELD(STR_LIST, cmd_maintenance_end, members, "members", 0),
	FIELD(U64, cmd_maintenance_end, expired_at, "expired_at", FIELD_OMITEMPTY),
};
const struct record_type cmd_maintenance_end_type = RECORD_TYPE("maintenance end", cmd_maintenance_end, end_fields);

static const struct field maintenance_fields[] = {
	FIELD(STR, maintenance, reason, "reason", 0),
	FIELD(STR, maintenance, author, "author", 0),
	FIELD(I64, maintenance, since, "since", 0),
	FIELD(I64, maintenance, until, "until", 0),
	FIELD(U64, maintenance, deadline_ms, "deadline_ms", FIELD_SECRET),
};
const struct record_type maintenance_type = RECORD_TYPE("maintenance", maintenance, maintenance_fields);
