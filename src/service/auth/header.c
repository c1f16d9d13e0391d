#include "service/auth/header.h"

#include <string.h>
#include <strings.h>

#include "codec/base64.h"
#include "model/rules.h"

static bool skip_scheme(struct str header, struct str scheme, struct str *rest)
{
	size_t at = scheme.len;

	if (header.len < at || strncasecmp(header.p, scheme.p, at) != 0)
		return false;
	while (at < header.len && header.p[at] == ' ')
		at++;
	*rest = (struct str){ header.p + at, header.len - at };
	return true;
}

bool auth_parse_basic(struct str header, struct auth_basic *out)
{
	struct str encoded;
	size_t len;

	if (!skip_scheme(header, STR_LIT("Basic "), &encoded) || encoded.len > AUTH_BASIC_MAX ||
	    !base64_decode(out->text, &len, encoded))
		return false;
	const char *colon = len ? memchr(out->text, ':', len) : NULL;

	if (!colon)
		return false;
	out->user = (struct str){ out->text, (size_t)(colon - out->text) };
	out->password = (struct str){ colon + 1, len - out->user.len - 1 };
	return rule_user_name(out->user) && rule_password(out->password) &&
	       !memchr(out->password.p, '\0', out->password.len);
}

bool auth_parse_bearer(struct str header, struct str *token)
{
	return skip_scheme(header, STR_LIT("Bearer "), token);
}
