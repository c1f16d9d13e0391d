/* Parse durations and sizes as people type them and as tables print them: "7d", "2h 30m", "1.5 GiB".
 *
 * The name of an option gives its unit: it ends in ms, s, mib or gib after a '-' or '_', or it contains "bytes".
 * Thread: any. */
#ifndef BASE_UNITS_H
#define BASE_UNITS_H

#include <stdint.h>

#include "base/bytes.h"

/* Convert `text` to the unit of the option `name`. A plain number is already in that unit. Returns false if the text is
 * malformed, overflows, or is not a whole number of that unit. Only a fraction of a byte is rounded, downwards. */
bool units_parse(const char *name, struct str text, uint64_t *out);

/* A phrase for error messages, such as "a duration such as 30s or 7d"; NULL if the option has no unit. */
const char *units_describe(const char *name);

#endif /* BASE_UNITS_H */
