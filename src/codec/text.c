#include "codec/text.h"

#include <iconv.h>

/* The mark of UTF-32LE starts with that of UTF-16LE, so it comes first. */
static const struct {
	struct str mark;
	const char *name;
} encodings[] = {
	{ { "\xff\xfe\0\0", 4 }, "UTF-32LE" },
	{ { "\0\0\xfe\xff", 4 }, "UTF-32BE" },
	{ { "\xff\xfe", 2 }, "UTF-16LE" },
	{ { "\xfe\xff", 2 }, "UTF-16BE" },
};

static bool convert(struct buf *file, const char *encoding, size_t mark_len)
{
	iconv_t converter = iconv_open("UTF-8", encoding);
	if ((intptr_t)converter == -1)
		return false;
	struct buf text = { 0 };
	char *in = (char *)file->data + mark_len;
	size_t in_left = file->len - mark_len;
	const size_t size = in_left / 2 * 3 + 1; /* Two bytes become at most three. */
	char *out = (char *)buf_reserve(&text, size);
	size_t out_left = size;
	const bool is_valid = iconv(converter, &in, &in_left, &out, &out_left) != (size_t)-1;
	iconv_close(converter);
	if (is_valid) {
		buf_clear(file);
		buf_put(file, text.data, size - out_left);
	}
	buf_fini(&text);
	return is_valid;
}

bool text_decode(struct buf *file)
{
	for (size_t i = 0; i < sizeof(encodings) / sizeof(encodings[0]); i++) {
		if (str_starts((struct str){ (const char *)file->data, file->len }, encodings[i].mark))
			return convert(file, encodings[i].name, encodings[i].mark.len);
	}
	return true;
}

struct str text_without_mark(struct str text)
{
	const struct str mark = STR_LIT("\xef\xbb\xbf");
	if (!str_starts(text, mark))
		return text;
	return (struct str){ text.p + mark.len, text.len - mark.len };
}
