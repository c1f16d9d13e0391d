/* Counts of random runs. The small one applies with SCALE=short, and under the sanitizers, which make each step ten
 * times as slow. */
#ifndef TESTS_SUPPORT_SCALED_H
#define TESTS_SUPPORT_SCALED_H

#include <stdlib.h>
#include <string.h>

static inline bool is_short_scale(void)
{
	const char *scale = getenv("SCALE");
	return scale && strcmp(scale, "short") == 0;
}

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define SCALED(whole, small) (small)
#else
#define SCALED(whole, small) (is_short_scale() ? (small) : (whole))
#endif

#endif /* TESTS_SUPPORT_SCALED_H */
