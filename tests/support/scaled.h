/* tests/support/scaled.h - counts that are smaller under the sanitizers: they make each step ten times as long, and
 * what they look for shows in few. The release build runs the whole. */
#ifndef TESTS_SUPPORT_SCALED_H
#define TESTS_SUPPORT_SCALED_H

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define SCALED(whole, sanitized) (sanitized)
#else
#define SCALED(whole, sanitized) (whole)
#endif

#endif /* TESTS_SUPPORT_SCALED_H */
