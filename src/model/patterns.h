/* model/patterns.h - how grants and workers name topics: by a name, or by a prefix and a final '*'. */
#ifndef MODEL_PATTERNS_H
#define MODEL_PATTERNS_H

#include "base/bytes.h"

static inline bool pattern_has_wildcard(struct str pattern)
{
	return pattern.len > 0 && pattern.p[pattern.len - 1] == '*';
}

static inline struct str pattern_prefix(struct str pattern)
{
	return (struct str){ pattern.p, pattern.len - pattern_has_wildcard(pattern) };
}

/* `name` may be a pattern too. It then matches if all of its topics do. */
static inline bool pattern_matches(struct str pattern, struct str name)
{
	return pattern_has_wildcard(pattern) ? str_starts(name, pattern_prefix(pattern)) : str_eq(pattern, name);
}

static inline bool patterns_match(const struct str *patterns, size_t count, struct str name)
{
	for (size_t i = 0; i < count; i++)
		if (pattern_matches(patterns[i], name))
			return true;
	return false;
}

#endif /* MODEL_PATTERNS_H */
