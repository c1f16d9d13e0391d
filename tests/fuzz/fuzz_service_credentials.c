/* Any bytes as an Authorization header and as a secret file. */
#include <assert.h>

#include "base/mem.h"
#include "base/secret_text.h"
#include "model/rules.h"
#include "model/tokens.h"
#include "service/auth/header.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const struct str input = { (const char *)data, size };
	struct auth_basic basic;
	struct str token;
	uint64_t id;
	if (auth_parse_basic(input, &basic))
		assert(basic.user.len <= USER_NAME_MAX && basic.password.len <= PASSWORD_MAX);
	if (auth_parse_bearer(input, &token) && token_parse_id(token, &id)) {
		char text[TOKEN_TEXT_SIZE];
		token_format(id, (uint8_t[TOKEN_SECRET_SIZE]){ 0 }, text);
		assert(memcmp(text, token.p, strlen(TOKEN_PREFIX) + HEX64_SIZE - 1) == 0);
	}
	if (size == 0)
		return 0;
	char *file = memcpy(mem_alloc(size), data, size);
	const size_t len = secret_text_clean(file, size);
	assert(len <= size && (len + 1 >= size || (utf8_valid(file, len) && !memchr(file, '\r', len))));
	mem_free(file);
	return 0;
}
