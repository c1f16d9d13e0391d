/* cli/offline.h - work on files of a node that does not run: what `import`, `export`, `restore` and `recover` share.
 *
 * The work is C without Lua; what it found is a report, one JSON object, which lua/commands/offline.lua prints. SIGINT
 * and SIGTERM end it between two records, as a failure that cleans up.   Thread: main.
 */
#ifndef CLI_OFFLINE_H
#define CLI_OFFLINE_H

#include <stdint.h>

#include "base/err.h"
#include "codec/field.h"
#include "codec/json.h"

#define OFFLINE_PATH_MAX 4096

struct import_options {
	const char *file, *data_dir;
	struct str_map renames;
	struct str_list drops;
	bool dry_run;
	bool skip_refused;
};

struct export_options {
	const char *data_dir, *file;
	struct str_list voters; /* ID=HOST:PORT; the caller has validated the form */
	bool drop;
};

struct restore_options {
	const char *file, *data_dir; /* data_dir NULL: look at the file only */
};

/* The report is written whatever is answered, but for its end: members of an object that the caller opened and closes.
 * ERR_REFUSED: the report says why, and nothing was written. */
MUST_CHECK int cli_import(const struct import_options *o, struct json_writer *report, struct err *e);
MUST_CHECK int cli_export(const struct export_options *o, struct json_writer *report, struct err *e);
/* An empty file that nobody else may read: a backup holds the hashes of passwords. */
MUST_CHECK int cli_make_private(const char *path, struct err *e);
/* The backup at `part` is whole: it becomes `path`, durable. */
MUST_CHECK int cli_keep_backup(const char *part, const char *path, struct json_writer *report, struct err *e);
/* Verifies a backup, and reports its topics, schemas and settings. Each is the JSON text of its record in a watch. */
MUST_CHECK int cli_read_backup(const char *path, struct json_writer *report, struct err *e);
MUST_CHECK int cli_restore(const struct restore_options *o, struct json_writer *report, struct err *e);

/* ---- progress on a terminal, and the wish to stop ---- */

void offline_begin(const char *what, const char *unit); /* as progress_begin; takes SIGINT and SIGTERM */
void offline_end(void);                                 /* gives them back; wipes the line */
/* ERR_CLOSED: interrupted. */
MUST_CHECK int offline_tick(uint64_t done, uint64_t all, struct err *e);

/* ---- files ---- */

/* What a command works on, a file or a directory, is its own until `fd` is closed, or the process dies. ERR_BUSY:
 * another command's. */
MUST_CHECK int offline_claim(const char *path, int *fd, struct err *e);
/* Removes what a directory that this command made holds; then also itself. One that is not there is as good. */
void offline_empty_tree(const char *path);
bool offline_is_volume_entry(const char *name); /* Does a newly mounted volume have this directory entry? */
void offline_remove_tree(const char *path);
MUST_CHECK int offline_sync_dir_of(const char *path, struct err *e); /* the directory that `path` stands in */
/* a/b; ERR_INVALID when it is too long. */
MUST_CHECK int offline_path(char out[OFFLINE_PATH_MAX], struct err *e, const char *fmt, ...) PRINTF_LIKE(3, 4);

/* The image at `path`, in the data directory and all of its file, becomes the directory's snapshot, in one step, and
 * one that belongs to no cluster: node/boot/imported.c makes it one. time_ms: newest time in it, 0 = not known. */
MUST_CHECK int offline_publish_state(const char *data_dir, const char *path, uint64_t time_ms, struct err *e);

#endif /* CLI_OFFLINE_H */
