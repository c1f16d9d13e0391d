/* Reduce a policy view in a response to what an older client accepts.
 *
 * Released commands reject a view that has an unknown field, setting or status. From 0.3.0 on, each names the format
 * that it knows in the header X-Veena-Format. Thread: any. */
#ifndef SERVICE_VIEW_FORMAT_H
#define SERVICE_VIEW_FORMAT_H

#include "base/buf.h"
#include "base/bytes.h"

enum svc_view_level {
	SVC_VIEW_FORMAT_1,
	/* For a request that either command may have sent: format 2 without default settings and details. 0.1.0 accepts
	 * it unless the cluster uses features of 0.2.0. */
	SVC_VIEW_FORMAT_2_MINIMAL,
	SVC_VIEW_FORMAT_2,
	SVC_VIEW_FORMAT_3 = 3,
	SVC_VIEW_FORMAT_4,
	SVC_VIEW_FORMAT_5,
	SVC_VIEW_FORMAT_6,
	SVC_VIEW_FORMAT_7,
};

/* Rewrite `body`, a JSON object with the view in `view` or `saw.cluster`. */
void svc_view_restrict(struct buf *body, enum svc_view_level level);
/* The same for a request that names format 3 or a later one. */
void svc_view_restrict_to_format(struct buf *body, uint32_t client_format);

/* Whether this Lua source may read a field that SVC_VIEW_FORMAT_2_MINIMAL omits. */
bool svc_view_policy_reads_details(struct str source);

/* A command's `dump` copies every setting from a watch, and its `load` rejects those of later releases. */
bool svc_command_knows_setting(uint32_t client_format, struct str name);

#endif /* SERVICE_VIEW_FORMAT_H */
