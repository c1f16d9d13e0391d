/* Read, set and compare the options of TOPIC_OPTION_MAP without naming them. A BOOL option has the value 0 or 1.
 * Thread: any. */
#ifndef MODEL_TOPIC_OPTIONS_H
#define MODEL_TOPIC_OPTIONS_H

#include "base/arena.h"
#include "model/records.h"

#define TOPIC_OPTION_ENUM(name, ...) TOPIC_OPTION_##name,
enum topic_option { TOPIC_OPTION_MAP(TOPIC_OPTION_ENUM) TOPIC_OPTION_COUNT };

struct topic_option_info {
	const char *name, *help;
	bool is_bool;
	unsigned since; /* an enum fsm_format */
	int64_t initial, min, max;
};
extern const struct topic_option_info topic_options[TOPIC_OPTION_COUNT];

/* Returns TOPIC_OPTION_COUNT for an unknown name. */
enum topic_option topic_option_find(struct str name);
int64_t topic_option_get(const struct topic_extra *x, enum topic_option option);
void topic_option_set(struct topic_extra *x, enum topic_option option, int64_t value);

/* The options that a request body gives. A null is given as the default. */
struct topic_option_request {
	struct opt_i64 values[TOPIC_OPTION_COUNT];
};
struct topic_option_request topic_options_of_create(const struct topic_create *b);
struct topic_option_request topic_options_of_alter(const struct topic_alter *b);

/* The options whose values differ, with those of `now` as text, for CMD_TOPIC_OPTIONS. The map is in `arena`. */
struct str_map topic_options_diff(const struct topic_extra *old, const struct topic_extra *now, struct arena *arena);
/* Parse such a text. Returns false if it is malformed or out of range. */
bool topic_option_parse(enum topic_option option, struct str text, int64_t *out);

#endif /* MODEL_TOPIC_OPTIONS_H */
