/* Turns a sandbox fault into a message about the --config file, with its line and column. Thread: any. */
#ifndef CONTROL_CONFIG_ERRORS_H
#define CONTROL_CONFIG_ERRORS_H

#include "base/arena.h"
#include "sandbox/sandbox.h"

#define CONFIG_CHUNK "config" /* Lua would shorten a long path. */
#define CONFIG_EXAMPLE "return { id = \"n1\" }"

/* "path:line:column" of `at`, which points into the source. Only the path if `at` is NULL. */
const char *config_position(struct arena *a, const char *path, struct str source, const char *at);
const char *config_explain(struct arena *a, const char *path, struct str source, const struct sandbox_fault *fault);

#endif /* CONTROL_CONFIG_ERRORS_H */
