/* base/embed.h - the files a program carries inside itself: the Lua of lua/ and policies/, the dashboard of http/web/,
 * and its version.
 *
 * Written by the build (base/embed.lua). Names are paths in the tree, "policies/placement.lua", in byte order.
 * Ownership: constants. Thread: any.
 */
#ifndef BASE_EMBED_H
#define BASE_EMBED_H

#include <stddef.h>
#include <stdlib.h>
#include <string.h>

struct embedded_file {
	const char *name;
	const char *data; /* NUL-terminated beyond len */
	size_t len;       /* bytes */
};

extern const struct embedded_file embedded_files[];
extern const size_t embedded_file_count;

/* The modules of the `veena` command as Lua bytecode, with debug information. Only that program links them. */
extern const struct embedded_file embedded_bytecode[];
extern const size_t embedded_bytecode_count;

/* The policy modules engine.NAME and rules.NAME as Lua bytecode. Each chunk has the name of its module. */
extern const struct embedded_file embedded_modules[];
extern const size_t embedded_module_count;

/* The users' pages of docs/, for `veena help`. Only that program links them. */
extern const struct embedded_file embedded_manual[];
extern const size_t embedded_manual_count;

static inline int embedded_compare(const void *name, const void *file)
{
	return strcmp(name, ((const struct embedded_file *)file)->name);
}

/* Returns the file with this name in one of the tables above, or NULL. */
static inline const struct embedded_file *embedded_find(const struct embedded_file *files, size_t count,
                                                        const char *name)
{
	return bsearch(name, files, count, sizeof(*files), embedded_compare);
}

/* What --version says: the newest heading of contrib/CHANGELOG.md, and the commit when it is no release. */
extern const char embedded_version[];

#endif /* BASE_EMBED_H */
