/* The payload tables are frozen with the short names that Narad gave them. They also mark the secrets (FIELD_SECRET).
 */
#include "service/describe/payload.h"

#include <assert.h>
#include <string.h>

#include "base/mem.h"

/* "short=long" of each key, by table; other keys are what they say. */
static const struct {
	const struct record_type *type;
	const char *names;
} long_names[] = {
	{ &cmd_user_release_type, "u=username" },
	{ &cmd_schema_put_type, "t=topic v=version s=schema" },
	{ &cmd_create_link_type, "p=parent pi=parent_id e=epoch d=delay_ms o=offsets" },
	{ &cmd_topic_create_with_type, "t=topic s=schema l=link" },
	{ &cmd_topic_update_if_type, "t=topic x=expect_id" },
	{ &cmd_topic_delete_if_type, "n=topic x=expect_id" },
	{ &cmd_topic_name_type, "name=topic" },
	{ &cmd_schema_put_if_type, "t=topic v=version s=schema x=expect_id" },
	{ &cmd_child_attach_type, "p=parent c=child e=epoch d=delay_ms o=offsets" },
	{ &cmd_child_detach_type, "p=parent c=child" },
	{ &cmd_child_attach_if_type, "l=link pi=parent_id ci=child_id" },
	{ &cmd_child_detach_if_type, "p=parent c=child pi=parent_id ci=child_id" },
	{ &cmd_move_target_type, "t=topic p=partition g=target" },
	{ &cmd_move_complete_type, "t=topic p=partition e=expected_owner g=target" },
	{ &cmd_partition_place_type, "t=topic p=partition o=owner_id x=expect_id" },
	{ &cmd_partition_prune_type, "t=topic p=partition" },
	{ &cmd_member_dead_if_type, "h=observed" },
	{ &cmd_user_password_type, "u=username t=updated_at_ms" },
	{ &cmd_user_grants_type, "u=username g=grants t=updated_at_ms" },
};

/* Returns the other half of the pair that has this key, or the key itself. */
static struct str translate(const struct record_type *type, struct str key, bool to_long)
{
	const char *p = "";

	for (size_t i = 0; type && i < ARRAY_LEN(long_names); i++) {
		if (long_names[i].type == type)
			p = long_names[i].names;
	}
	while (*p) {
		const char *eq = strchr(p, '=');
		size_t len = strcspn(eq + 1, " ");
		const struct str short_name = { p, (size_t)(eq - p) }, long_name = { eq + 1, len };

		if (str_eq(key, to_long ? short_name : long_name))
			return to_long ? long_name : short_name;
		p = eq + 1 + len;
		p += strspn(p, " ");
	}
	return key;
}

#define DEPTH_MAX 16 /* deeper than any table */

/* A walk over a payload: writes it (w set), or looks for a topic's name. */
struct walk {
	struct json_writer *w;
	struct str topic; /* p NULL: none is looked for */
	bool found;
	bool names_topic; /* the current key names a topic */
	size_t depth;
	struct {
		const struct record_type *type; /* of the object at this depth; NULL: a map */
		const struct record_type *sub;  /* of the objects below the current key */
	} stack[DEPTH_MAX];
};

static void on_begin_object(void *arg, size_t count)
{
	struct walk *k = arg;
	const struct record_type *type = k->stack[k->depth].sub;

	(void)count;
	assert(k->depth + 1 < DEPTH_MAX);
	k->depth++;
	k->stack[k->depth].type = type;
	k->stack[k->depth].sub = NULL;
	if (k->w)
		json_begin_object(k->w);
}

static void on_end_object(void *arg)
{
	struct walk *k = arg;

	k->depth--;
	if (k->w)
		json_end_object(k->w);
}

static void on_begin_array(void *arg, size_t count)
{
	(void)count;
	if (((struct walk *)arg)->w)
		json_begin_array(((struct walk *)arg)->w);
}

static void on_end_array(void *arg)
{
	if (((struct walk *)arg)->w)
		json_end_array(((struct walk *)arg)->w);
}

/* A remote link's topic is one of another cluster. */
static bool is_topic_key(const struct record_type *type, struct str key)
{
	if (type == &remote_link_type)
		return false;
	return str_is(key, "topic") || str_is(key, "parent") || str_is(key, "child") || str_is(key, "stub") ||
	       (type == &topic_type && str_is(key, "name"));
}

static void on_key(void *arg, struct str key)
{
	struct walk *k = arg;
	const struct record_type *type = k->stack[k->depth].type;
	const struct field *f = type ? record_field(type, key) : NULL;
	const struct str name = translate(type, key, true);

	k->stack[k->depth].sub = f ? f->sub : NULL;
	k->names_topic = is_topic_key(type, name);
	if (k->w)
		json_key_str(k->w, name);
}

static void on_str(void *arg, struct str s)
{
	struct walk *k = arg;

	if (k->names_topic && k->topic.p && str_eq(s, k->topic))
		k->found = true;
	if (k->w)
		json_put_str(k->w, s);
}

/* What is no secret and kept as bytes is a schema's document. */
static void on_bytes(void *arg, struct str bytes)
{
	struct walk *k = arg;

	if (!k->w)
		return;
	if (utf8_valid(bytes.p, bytes.len))
		json_put_str(k->w, bytes);
	else
		json_put_base64(k->w, bytes);
}

static void on_json(void *arg, struct str doc)
{
	if (((struct walk *)arg)->w)
		json_put_doc(((struct walk *)arg)->w, doc);
}

static void on_bool(void *arg, bool v)
{
	if (((struct walk *)arg)->w)
		json_put_bool(((struct walk *)arg)->w, v);
}

static void on_i64(void *arg, int64_t v)
{
	if (((struct walk *)arg)->w)
		json_put_i64(((struct walk *)arg)->w, v);
}

static void on_u64(void *arg, uint64_t v)
{
	if (((struct walk *)arg)->w)
		json_put_u64(((struct walk *)arg)->w, v);
}

static void on_null(void *arg)
{
	if (((struct walk *)arg)->w)
		json_put_null(((struct walk *)arg)->w);
}

static void walk_payload(struct walk *k, const struct record_type *type, const void *rec)
{
	static const struct record_visitor visitor = {
		.begin_object = on_begin_object,
		.end_object = on_end_object,
		.begin_array = on_begin_array,
		.end_array = on_end_array,
		.name = on_key,
		.key = on_key,
		.put_str = on_str,
		.put_bytes = on_bytes,
		.put_json = on_json,
		.put_bool = on_bool,
		.put_i64 = on_i64,
		.put_u64 = on_u64,
		.put_null = on_null,
	};

	k->stack[0].sub = type;
	record_visit(type, rec, RECORD_PUBLIC, &visitor, k);
}

/* Returns the record in a field, or NULL if it has none. */
static const void *nested_record(const struct field *f, const void *rec)
{
	const void *nested = f->kind == FIELD_RECORD ? (const char *)rec + f->offset : NULL;

	if (f->kind == FIELD_RECORD_PTR)
		memcpy(&nested, (const char *)rec + f->offset, sizeof(nested));
	return nested;
}

static bool is_flattened(const struct field *f)
{
	return str_is(field_name(f), "member") || str_is(field_name(f), "at");
}

/* A payload nests a registration's fields in `member`, and a partition's in `at`. They also appear directly in `args`,
 * so that readers find a topic or an id in the same place for every command. */
static void put_nested_fields(struct json_writer *w, const struct record_type *top, const struct record_type *type,
                              const void *rec)
{
	for (const struct field *f = type->fields; f < type->fields + type->count; f++) {
		const struct record_type one = { type->name, f, 1, type->size };
		const void *nested = nested_record(f, rec);

		if (nested && is_flattened(f))
			put_nested_fields(w, top, f->sub, nested);
		else if (type != top && !record_field(top, field_name(f)))
			record_write_json_fields(&one, rec, RECORD_PUBLIC, w);
	}
}

static struct str find_field(const struct record_type *type, const void *rec, struct str path, struct buf *scratch)
{
	if (!rec)
		return STR_LIT("");
	const char *dot = memchr(path.p, '.', path.len);
	const struct str name = { path.p, dot ? (size_t)(dot - path.p) : path.len };
	const struct field *f = record_field(type, name);

	if (!f)
		f = record_field(type, translate(type, name, false));
	if (!f && is_flattened(type->fields))
		return find_field(type->fields->sub, nested_record(type->fields, rec), path, scratch);
	if (!f || (f->flags & FIELD_SECRET))
		return STR_LIT("");
	if (dot)
		return find_field(f->sub, nested_record(f, rec), (struct str){ dot + 1, path.len - name.len - 1 },
		                  scratch);
	const struct record_type one = { type->name, f, 1, type->size };
	const size_t key_len = f->name_len + strlen("\"\":");

	buf_clear(scratch);
	record_write_json_fields(&one, rec, RECORD_PUBLIC, &(struct json_writer){ .out = scratch });
	return scratch->len ? (struct str){ (const char *)scratch->data + key_len, scratch->len - key_len }
	                    : STR_LIT("");
}

struct str svc_payload_field(const struct svc_payload *payload, struct str path, struct buf *scratch)
{
	return find_field(payload->type, payload->record, path, scratch);
}

bool svc_payload_read(const struct entry_command *c, struct arena *arena, struct svc_payload *out)
{
	const struct command_info *info = command_info(c->type);

	out->type = info ? info->payload : NULL;
	return info && entry_command_read(c, arena, out->record, NULL) == 0;
}

struct str svc_payload_json(const struct entry_command *c, struct arena *arena)
{
	struct buf json = { 0 };
	struct json_writer w = { .out = &json };
	struct svc_payload payload;

	if (!svc_payload_read(c, arena, &payload))
		return STR_LIT("");
	walk_payload(&(struct walk){ .w = &w }, payload.type, payload.record);
	if (c->type > CMD_MIGRATE) {
		json.len--; /* Reopen the object. */
		put_nested_fields(&w, payload.type, payload.type, payload.record);
		json_end_object(&w);
	}
	const struct str kept = arena_str(arena, (struct str){ (const char *)json.data, json.len });

	buf_fini(&json);
	return kept;
}

bool svc_payload_names_topic(const struct entry_command *c, struct str topic, struct arena *arena)
{
	struct walk k = { .topic = topic };
	struct svc_payload payload;

	if (svc_payload_read(c, arena, &payload))
		walk_payload(&k, payload.type, payload.record);
	return k.found;
}
