/* Parse the Authorization header. False: it is absent, malformed or of another scheme. Thread: any. */
#ifndef SERVICE_AUTH_HEADER_H
#define SERVICE_AUTH_HEADER_H

#include "base/bytes.h"

#define AUTH_BASIC_MAX 256 /* characters of base64; a name, a colon and a password take 184 */

struct auth_basic {
	char text[AUTH_BASIC_MAX];
	struct str user, password; /* point into `text` */
};

bool auth_parse_basic(struct str header, struct auth_basic *out); /* RFC 7617 */
bool auth_parse_bearer(struct str header, struct str *token);     /* RFC 6750; points into the header */

#endif /* SERVICE_AUTH_HEADER_H */
