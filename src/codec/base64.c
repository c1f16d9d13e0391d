#include "codec/base64.h"

#include <assert.h>
#include <limits.h>
#include <openssl/evp.h>

#define PIECE 256 /* characters; a multiple of 4 */

void base64_encode(char *out, struct str bytes)
{
	assert(base64_size(bytes.len) < INT_MAX);
	EVP_EncodeBlock((unsigned char *)out, (const unsigned char *)bytes.p, (int)bytes.len);
}

/* OpenSSL also accepts white space, misplaced padding and unused bits that are set. So a text is valid only if its
 * bytes encode to the same text. */
static bool decode_piece(char *out, size_t len, struct str text)
{
	char again[PIECE + 1];
	if (EVP_DecodeBlock((unsigned char *)out, (const unsigned char *)text.p, (int)text.len) < (int)len)
		return false;
	base64_encode(again, (struct str){ out, len });
	const bool is_same = memcmp(again, text.p, text.len) == 0;
	explicit_bzero(again, text.len); /* It may be a password. */
	return is_same;
}

bool base64_decode(void *out, size_t *out_len, struct str text)
{
	if (text.len % 4)
		return false;
	size_t len = 0;
	for (size_t at = 0; at < text.len; at += PIECE) {
		const bool is_last = text.len - at <= PIECE;
		const struct str piece = { text.p + at, is_last ? text.len - at : PIECE };
		size_t bytes = piece.len / 4 * 3;
		if (is_last && piece.p[piece.len - 1] == '=')
			bytes -= piece.p[piece.len - 2] == '=' ? 2 : 1;
		if (!decode_piece((char *)out + len, bytes, piece))
			return false;
		len += bytes;
	}
	*out_len = len;
	return true;
}
