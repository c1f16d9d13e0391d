#include "base/crc32c.h"

#include <isa-l/crc.h>
#include <limits.h>

/* ISA-L takes an int for the length, and leaves the inversions at both ends to its caller. */
uint32_t crc32c(uint32_t crc, const void *bytes, size_t len)
{
	for (size_t at = 0; at < len; at += INT_MAX) {
		const int piece = len - at < INT_MAX ? (int)(len - at) : INT_MAX;
		crc = ~crc32_iscsi((unsigned char *)bytes + at, piece, ~crc);
	}
	return crc;
}
