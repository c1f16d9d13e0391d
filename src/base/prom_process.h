/* The standard process_* metrics of Prometheus client libraries. Those that need /proc are omitted without it.
 * Thread: any. */
#ifndef BASE_PROM_PROCESS_H
#define BASE_PROM_PROCESS_H

#include "base/buf.h"

void prom_put_process(struct buf *out, uint64_t started_unix_ms);

#endif /* BASE_PROM_PROCESS_H */
