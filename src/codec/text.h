/* codec/text.h - turn the bytes of a user's file into text. Thread: any that may block.
 *
 * Secrets do not pass through here: base/secret_text.h defines their bytes, from which stored keys are derived.
 */
#ifndef CODEC_TEXT_H
#define CODEC_TEXT_H

#include "base/buf.h"
#include "base/bytes.h"

#define TEXT_INVALID "is not in the encoding that its byte order mark names; save it as UTF-8"

/* Converts a file that starts with the byte order mark of UTF-16 or UTF-32 to UTF-8, as PowerShell's output needs.
 * Any other file stays as it is, and is not validated. So does the mark of UTF-8, because servers compare the digests
 * of their policy files. Returns false, and changes nothing, if the bytes are not what the mark says. */
MUST_CHECK bool text_decode(struct buf *file);

/* Skips the character U+FEFF at the start of a decoded file, or of a policy that was stored with it. */
struct str text_without_mark(struct str text);

#endif /* CODEC_TEXT_H */
