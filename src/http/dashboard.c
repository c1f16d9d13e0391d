/* The dashboard: the files of http/web/, as the build put them in. */
#include <string.h>

#include "base/embed.h"
#include "http/call.h"

static const struct {
	const char *ending, *type;
} types[] = {
	{ ".html", "text/html; charset=utf-8" },
	{ ".css", "text/css; charset=utf-8" },
	{ ".js", "text/javascript; charset=utf-8" },
	{ ".svg", "image/svg+xml" },
};

static const char *type_of(struct str name)
{
	for (size_t i = 0; i < sizeof(types) / sizeof(types[0]); i++) {
		const size_t n = strlen(types[i].ending);

		if (name.len > n && memcmp(name.p + name.len - n, types[i].ending, n) == 0)
			return types[i].type;
	}
	return NULL;
}

static const struct embedded_file *find(struct str name)
{
	static const char folder[] = "src/http/web/";

	for (size_t i = 0; i < embedded_file_count; i++) {
		const char *at = embedded_files[i].name;

		if (strncmp(at, folder, sizeof(folder) - 1) == 0 && str_is(name, at + sizeof(folder) - 1))
			return &embedded_files[i];
	}
	return NULL;
}

void http_page_answer(const struct http_call *c, struct svc_answer *a)
{
	/* As received: none of the files needs percent-encoding. */
	const struct str name = c->match.arg_count ? c->match.args[0] : STR_LIT("index.html");
	const struct embedded_file *f = find(name);

	if (!f) {
		svc_fail(a, 404, "no_such_path", NULL, "the dashboard has no such file");
		return;
	}
	a->status = 200;
	a->content_type = type_of(name);
	buf_put(&a->body, f->data, f->len);
}
