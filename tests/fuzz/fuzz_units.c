/* Any text as a duration or size. A value with a unit must mean the same in a coarser and a finer option. */
#include <assert.h>

#include "base/units.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void compare(struct str text, const char *coarse, const char *fine, uint64_t ratio)
{
	uint64_t few, many;
	const bool is_valid = units_parse(fine, text, &many);
	if (!u64_parse(text, &few) && units_parse(coarse, text, &few))
		assert(is_valid && many / ratio == few && many % ratio == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const struct str text = { (const char *)data, size };
	compare(text, "wait-s", "wait-ms", 1000);
	compare(text, "map-mib", "max_bytes", 1 << 20);
	return 0;
}
