/* The compiled table of health reasons. reasons.def has the rows and explains the columns. Thread: any. */
#ifndef SERVICE_STATUS_REASONS_H
#define SERVICE_STATUS_REASONS_H

#include "base/bytes.h"

enum svc_reason {
#define REASON(id, ...) SVC_REASON_##id,
#define ALARM(id, ...) SVC_ALARM_##id,
#include "service/status/reasons.def"
	SVC_REASON_COUNT,
};

/* Servers send these numbers to each other. */
enum svc_severity { SVC_CRITICAL, SVC_DEGRADED, SVC_NOTICE, SVC_SEVERITY_COUNT };
extern const char *const svc_severity_names[SVC_SEVERITY_COUNT];

struct svc_reason_info {
	const char *code, *scope, *remedy;
	enum svc_severity severity;
	unsigned rank;
	bool is_alarm, is_shared;
};
extern const struct svc_reason_info svc_reasons[SVC_REASON_COUNT];

const struct svc_reason_info *svc_reason_find(struct str code); /* NULL if the table lacks it */

#endif /* SERVICE_STATUS_REASONS_H */
