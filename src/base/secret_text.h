/* Undo what editors add to a password, token or secret file. Thread: any. */
#ifndef BASE_SECRET_TEXT_H
#define BASE_SECRET_TEXT_H

#include <stddef.h>

/* Removes a byte order mark, blank lines and the final line end, and converts the other line ends to LF. ASCII that was
 * saved as UTF-16 is converted too. Spaces in a line are kept. Binary data loses only one final LF, because a random
 * key may end in any byte. Works in place, and returns the new length. */
size_t secret_text_clean(char *text, size_t len);

#endif /* BASE_SECRET_TEXT_H */
