#include "service/status/reasons.h"

const char *const svc_severity_names[SVC_SEVERITY_COUNT] = { "critical", "degraded", "notice" };

/* The columns are pasted to a prefix, so a mistyped word does not compile. */
#define SCOPE_SERVERS "servers"
#define SCOPE_BROKERS "brokers"
#define SCOPE_WORKERS "workers"
#define SCOPE_PARTITIONS "partitions"
#define SCOPE_POLICIES "policies"
#define SOURCE_SHARED true
#define SOURCE_OWN false

#define REASON(id, code, severity, scope, rank, remedy)                                                                \
	{ code, SCOPE_##scope, remedy, SVC_##severity, rank, false, false },
#define ALARM(id, code, severity, scope, rank, remedy, source)                                                         \
	{ code, SCOPE_##scope, remedy, SVC_##severity, rank, true, SOURCE_##source },
const struct svc_reason_info svc_reasons[SVC_REASON_COUNT] = {
#include "service/status/reasons.def"
};

const struct svc_reason_info *svc_reason_find(struct str code)
{
	for (size_t i = 0; i < SVC_REASON_COUNT; i++) {
		if (str_is(code, svc_reasons[i].code))
			return &svc_reasons[i];
	}
	return NULL;
}
