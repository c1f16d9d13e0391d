/* What health and metrics show of maintenance, and of the risks of stopping members. */
#ifndef SERVICE_MEMBERS_MAINTENANCE_H
#define SERVICE_MEMBERS_MAINTENANCE_H

#include "fsm/members/maintenance.h"

/* Appends "b1, b2 are in maintenance", or nothing. */
void svc_describe_maintenance(const struct fsm_members *members, struct str_list except, struct buf *out);
void svc_maintenance_metrics(const struct fsm_members *members, struct buf *out);

const char *svc_stop_risk_code(enum stop_risk risk);
const char *svc_describe_stop_risk(enum stop_risk risk, const struct fsm_stop_impact *impact, struct arena *arena);

#endif /* SERVICE_MEMBERS_MAINTENANCE_H */
