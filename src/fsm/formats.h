/* fsm/formats.h - versions of the replicated state, and the migration between them.
 *
 * Each format owns a range of entry types. The state is in a format from the first entry of that range, so the
 * entry-type gate also decides when a new format is written. Until then every row and digest equals the previous
 * release's. See docs/contributing/storage-formats.md.
 *
 * Thread: any.
 */
#ifndef FSM_FORMATS_H
#define FSM_FORMATS_H

#include <stdint.h>

#include "store/store.h"

struct fsm;

enum fsm_format {
	FSM_FORMAT_1 = 1, /* release 0.1.0 */
	FSM_FORMAT_2,     /* release 0.2.0 */
	FSM_FORMAT_3,     /* release 0.3.0 */
	FSM_FORMAT_4,     /* release 0.4.0 */
	FSM_FORMAT_5,     /* release 0.5.0 */
	FSM_FORMAT_6,     /* release 0.6.0 */
	FSM_FORMAT_7,     /* release 0.7.0 */
	FSM_FORMAT_8,     /* release 0.8.0 */
	FSM_FORMAT_9,     /* release 0.9.0 */
	FSM_FORMAT_NEWEST = FSM_FORMAT_9,
};

struct fsm_format_info {
	uint32_t migrate_type; /* the entry type that migrates to this format; 0 for the first format */
	uint32_t last_type;
	int db_count; /* later databases stay empty */
};
extern const struct fsm_format_info fsm_formats[FSM_FORMAT_NEWEST + 1];

#define FSM_MIGRATE_ROWS_MAX 1024 /* source rows that one entry visits */

/* The format of a state whose highest applied entry type is `type`. */
enum fsm_format fsm_format_of_type(uint32_t type);

/* The format of a committed state. Format 1 on a store error. */
enum fsm_format fsm_get_format(struct store_txn *txn);

/* Are the derived indexes of this format complete? False also on a store error. */
bool fsm_is_migrated(struct store_txn *txn, enum fsm_format format);
/* The newest format whose migration has finished. One atomic load. */
enum fsm_format fsm_migrated_format(const struct fsm *f);

#endif /* FSM_FORMATS_H */
