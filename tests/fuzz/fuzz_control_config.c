/* Any bytes as a --config file: it is read, or rejected with a message that names the file. */
#include <assert.h>
#include <stdint.h>

#include "control/config_file.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct arena a = { 0 };
	struct err e = { 0 };
	struct settings_item *items;
	size_t count;
	const int rc = settings_file_parse("f.lua", (struct str){ (const char *)data, size }, &a, &items, &count, &e);
	assert(rc == 0 || str_starts(str_of(e.msg), STR_LIT("f.lua:")));
	arena_fini(&a);
	return 0;
}
