#include "http/watch/route_table.h"

#include <inttypes.h>
#include <string.h>

/* Each route begins with this text. It cannot occur inside a JSON string, where quotes are escaped. */
#define ROUTE_START "{\"partition\":"
#define TABLE_END "]}"

struct route_row {
	struct str json; /* a part of the table's */
	uint64_t revision;
};

static struct route_row *rows_of(const struct route_table *t)
{
	return (struct route_row *)(void *)t->rows.data;
}

static size_t count_rows(const struct route_table *t)
{
	return t->rows.len / sizeof(struct route_row);
}

/* The text before the first route, which has the topic's name and id. */
static struct str head_of(const struct route_table *t)
{
	const char *json = (const char *)t->json.data;

	return (struct str){ json, count_rows(t) ? (size_t)(rows_of(t)->json.p - json) : t->json.len };
}

static void split_rows(struct route_table *t)
{
	const char *json = buf_cstr(&t->json);

	for (const char *route = strstr(json, ROUTE_START); route;) {
		const char *next = strstr(route + 1, ROUTE_START);
		const char *end = next ? next - strlen(",") : json + t->json.len - strlen(TABLE_END);
		const struct route_row row = { { route, (size_t)(end - route) }, t->revision };

		buf_put(&t->rows, &row, sizeof(row));
		route = next;
	}
}

void route_table_fini(struct route_table *t)
{
	buf_fini(&t->json);
	buf_fini(&t->rows);
}

void route_table_update(struct route_table *t, raft_index index, struct str json)
{
	t->index = index;
	if (t->revision > 0 && str_eq(json, (struct str){ (const char *)t->json.data, t->json.len }))
		return;
	struct route_table next = { .index = index, .revision = t->revision + 1, .whole_revision = t->revision + 1 };

	buf_put(&next.json, json.p, json.len);
	split_rows(&next);
	if (t->revision > 0 && count_rows(&next) == count_rows(t) && str_eq(head_of(&next), head_of(t))) {
		next.whole_revision = t->whole_revision;
		for (size_t p = 0; p < count_rows(t); p++) {
			if (str_eq(rows_of(&next)[p].json, rows_of(t)[p].json))
				rows_of(&next)[p].revision = rows_of(t)[p].revision;
		}
	}
	route_table_fini(t);
	*t = next;
}

bool route_table_mentions(const struct route_table *t, struct str member)
{
	return t->json.len > 0 && memmem(t->json.data, t->json.len, member.p, member.len) != NULL;
}

static void write_changed_routes(const struct route_table *t, uint64_t revision, struct buf *out)
{
	const char *separator = "";

	buf_put(out, t->json.data, head_of(t).len);
	for (size_t p = 0; p < count_rows(t); p++) {
		const struct route_row *row = &rows_of(t)[p];

		if (row->revision <= revision)
			continue;
		buf_puts(out, separator);
		buf_put(out, row->json.p, row->json.len);
		separator = ",";
	}
	buf_puts(out, TABLE_END);
}

void route_table_write_line(const struct route_table *t, uint64_t revision, struct buf *out)
{
	if (t->json.len == 0) {
		buf_printf(out, "{\"op\":\"delete\",\"index\":%" PRIu64, t->index);
	} else if (revision < t->whole_revision) {
		buf_printf(out, "{\"op\":\"put\",\"index\":%" PRIu64 ",\"record\":", t->index);
		buf_put(out, t->json.data, t->json.len);
	} else {
		buf_printf(out, "{\"op\":\"patch\",\"index\":%" PRIu64 ",\"record\":", t->index);
		write_changed_routes(t, revision, out);
	}
}
