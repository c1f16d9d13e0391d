/* JSON in: from the pull parser straight into the struct, strictly. Lists need their length before their memory; it is
 * counted by a copy of the reader that runs ahead to the list's end, which costs one more scan of that part and keeps
 * the arena free of outgrown copies. */
#include <assert.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "codec/base64.h"
#include "codec/field.h"
#include "codec/field_internal.h"
#include "codec/utf8.h"

/* One step of the way to a value: a key, or the index in a list (`key.p` NULL). Steps lie on the stack of who reads,
 * and become text only when something is refused. */
struct step {
	const struct step *up; /* NULL: the record itself */
	struct str key;
	size_t index;
};

struct in {
	struct json_reader r;
	struct arena *a;
	struct record_fault *fault;
	struct err *e;
	const struct step *at; /* of the value being read */
};

/* ---- the path and what is said about it ---- */

/* Both return where to go back to. */
static const struct step *enter(struct in *in, struct step *step, struct str key)
{
	*step = (struct step){ .up = in->at, .key = key };
	in->at = step;
	return step->up;
}

static const struct step *enter_index(struct in *in, struct step *step, size_t i)
{
	*step = (struct step){ .up = in->at, .index = i };
	in->at = step;
	return step->up;
}

/* Appends what fits; keys come from outside. Returns the length. */
static size_t write_path(const struct step *at, char *out, size_t cap)
{
	if (!at) {
		out[0] = '\0';
		return 0;
	}
	size_t len = write_path(at->up, out, cap); /* at most RECORD_NESTING_MAX deep */
	char index[32];
	if (!at->key.p)
		(void)snprintf(index, sizeof(index), "[%zu]", at->index); /* 22 bytes at most */
	else if (len > 0)
		len += utf8_copy_clean(out + len, cap - len, STR_LIT("."));
	return len + utf8_copy_clean(out + len, cap - len, at->key.p ? at->key : str_of(index));
}

static int refuse(struct in *in, const char *code, size_t pos, const char *fmt, ...) PRINTF_LIKE(4, 5);

static int refuse(struct in *in, const char *code, size_t pos, const char *fmt, ...)
{
	char path[RECORD_FIELD_MAX];
	const size_t path_len = write_path(in->at, path, sizeof(path));
	if (in->fault) {
		in->fault->code = code;
		in->fault->pos = pos;
		memcpy(in->fault->field, path, path_len + 1);
	}
	char what[256];
	va_list ap;
	va_start(ap, fmt);
	(void)vsnprintf(what, sizeof(what), fmt, ap); /* a cut sentence is still a sentence */
	va_end(ap);
	return err_set(in->e, ERR_INVALID, "%s%s%s", path, path_len ? ": " : "", what);
}

static int refuse_json(struct in *in)
{
	return refuse(in, "bad_json", in->r.error_pos, "not JSON: %s, at byte %zu", in->r.error, in->r.error_pos);
}

static const char *event_name(enum json_event ev)
{
	switch (ev) {
	case JSON_OBJECT: return "an object";
	case JSON_ARRAY: return "a list";
	case JSON_STRING: return "a string";
	case JSON_NUMBER: return "a number";
	case JSON_TRUE:
	case JSON_FALSE: return "a flag";
	case JSON_NULL: return "null";
	default: return "nothing";
	}
}

static int refuse_type(struct in *in, const char *expected, enum json_event got)
{
	if (got == JSON_ERROR)
		return refuse_json(in);
	return refuse(in, "bad_field", in->r.token_pos, "expected %s, got %s", expected, event_name(got));
}

#define REPEATED "given more than once, at byte %zu"

static int refuse_repeated(struct in *in, size_t pos, struct str key)
{
	struct step step;
	const struct step *up = enter(in, &step, key);
	const int rc = refuse(in, "bad_field", pos, REPEATED, pos);
	in->at = up;
	return rc;
}

/* ---- scalars ---- */

static int read_str(struct in *in, enum json_event ev, struct str *out)
{
	if (ev != JSON_STRING)
		return refuse_type(in, "a string", ev);
	*out = json_token_str(&in->r, in->a);
	return 0;
}

static int read_bytes(struct in *in, enum json_event ev, struct str *out)
{
	struct str text;
	const int rc = read_str(in, ev, &text);
	if (rc)
		return rc;
	char *bytes = arena_alloc(in->a, text.len / 4 * 3);
	size_t len;
	if (!base64_decode(bytes, &len, text))
		return refuse(in, "bad_field", in->r.token_pos, "expected standard base64 with padding");
	*out = (struct str){ bytes, len };
	return 0;
}

static int read_bool(struct in *in, enum json_event ev, bool *out)
{
	if (ev != JSON_TRUE && ev != JSON_FALSE)
		return refuse_type(in, "true or false", ev);
	*out = ev == JSON_TRUE;
	return 0;
}

static int read_i64(struct in *in, enum json_event ev, int64_t *out)
{
	if (ev != JSON_NUMBER)
		return refuse_type(in, "an integer", ev);
	if (!json_number_i64(in->r.token, out))
		return refuse(in, "bad_field", in->r.token_pos, "expected an integer of 64 bits, got " STR_FMT "%s",
		              (int)(in->r.token.len > 40 ? 40 : in->r.token.len), in->r.token.p,
		              in->r.token.len > 40 ? "..." : "");
	return 0;
}

static int read_u64(struct in *in, enum json_event ev, uint64_t max, uint64_t *out)
{
	if (ev != JSON_NUMBER)
		return refuse_type(in, "an integer", ev);
	uint64_t v;
	if (!json_number_u64(in->r.token, &v) || v > max)
		return refuse(in, "bad_field", in->r.token_pos, "expected an integer from 0 to %llu",
		              (unsigned long long)max);
	*out = v;
	return 0;
}

/* The document keeps its text. Its nesting and its keys are its own matter: a schema may be as deep as a body. */
static int read_doc(struct in *in, enum json_event ev, struct str *out)
{
	const size_t start = in->r.token_pos;
	if (!json_skip(&in->r, ev))
		return refuse_json(in);
	const struct str doc = { (const char *)in->r.bytes + start, in->r.pos - start };
	size_t pos = 0;
	struct err why = { 0 };
	if (json_check(doc, JSON_DEPTH_DEFAULT, in->a, &pos, &why))
		return refuse(in, "bad_field", start + pos, "not an acceptable document: %s, at byte %zu", why.msg,
		              start + pos);
	*out = doc;
	return 0;
}

/* ---- lists and maps ---- */

/* How many values the array, or members the object, that was just opened holds. Where the text is broken the count ends
 * with the value that is; whoever reads on meets the error there. */
static size_t count_ahead(const struct json_reader *r)
{
	struct json_reader ahead = *r;
	size_t count = 0;
	for (;;) {
		enum json_event ev = json_next(&ahead);
		if (ev == JSON_ERROR || ev == JSON_ARRAY_END || ev == JSON_OBJECT_END)
			return count;
		if (ev == JSON_KEY)
			ev = json_next(&ahead);
		count++;
		if (!json_skip(&ahead, ev))
			return count;
	}
}

/* The same for a list whose next item has begun with `ev`. */
static size_t count_from(const struct json_reader *r, enum json_event ev)
{
	struct json_reader ahead = *r;
	return json_skip(&ahead, ev) ? 1 + count_ahead(&ahead) : 1;
}

static int read_str_list(struct in *in, enum json_event ev, struct str_list *out)
{
	if (ev != JSON_ARRAY)
		return refuse_type(in, "a list of strings", ev);
	const size_t count = count_ahead(&in->r);
	struct str *items = arena_alloc(in->a, count * sizeof(*items));
	for (size_t i = 0; (ev = json_next(&in->r)) != JSON_ARRAY_END; i++) {
		if (ev == JSON_ERROR)
			return refuse_json(in);
		assert(i < count);
		struct step step;
		const struct step *up = enter_index(in, &step, i);
		const int rc = read_str(in, ev, &items[i]);
		in->at = up;
		if (rc)
			return rc;
	}
	*out = (struct str_list){ items, count };
	return 0;
}

static int read_i64_list(struct in *in, enum json_event ev, struct i64_list *out)
{
	if (ev != JSON_ARRAY)
		return refuse_type(in, "a list of integers", ev);
	const size_t count = count_ahead(&in->r);
	int64_t *items = arena_alloc(in->a, count * sizeof(*items));
	for (size_t i = 0; (ev = json_next(&in->r)) != JSON_ARRAY_END; i++) {
		if (ev == JSON_ERROR)
			return refuse_json(in);
		assert(i < count);
		struct step step;
		const struct step *up = enter_index(in, &step, i);
		const int rc = read_i64(in, ev, &items[i]);
		in->at = up;
		if (rc)
			return rc;
	}
	*out = (struct i64_list){ items, count };
	return 0;
}

static int pair_cmp(const void *pa, const void *pb)
{
	const struct str_pair *a = pa;
	const struct str_pair *b = pb;
	return str_cmp(a->key, b->key);
}

static int read_str_map(struct in *in, const struct field *f, enum json_event ev, struct str_map *out)
{
	if (ev != JSON_OBJECT)
		return refuse_type(in, "an object of strings", ev);
	const size_t start = in->r.token_pos;
	const size_t count = count_ahead(&in->r);
	struct str_pair *items = arena_zalloc(in->a, count * sizeof(*items));
	for (size_t i = 0; (ev = json_next(&in->r)) != JSON_OBJECT_END; i++) {
		if (ev == JSON_ERROR)
			return refuse_json(in);
		assert(i < count);
		items[i].key = json_token_str(&in->r, in->a);
		struct step step;
		const struct step *up = enter(in, &step, items[i].key);
		ev = json_next(&in->r);
		const bool is_null = ev == JSON_NULL && f->flags & FIELD_NULL_VALUES;
		const int rc = is_null ? 0 : read_str(in, ev, &items[i].value);
		in->at = up;
		if (rc)
			return rc;
	}
	qsort(items, count, sizeof(*items), pair_cmp);
	for (size_t i = 1; i < count; i++) {
		if (str_eq(items[i - 1].key, items[i].key))
			return refuse_repeated(in, start, items[i].key);
	}
	*out = (struct str_map){ items, count };
	return 0;
}

static int offsets_item_cmp(const void *pa, const void *pb)
{
	const struct offsets_item *a = pa;
	const struct offsets_item *b = pb;
	return offsets_key_cmp(a->key, b->key);
}

static int read_offsets_item(struct in *in, struct str key, struct offsets_item *out)
{
	if (!i64_parse(key, &out->key) || out->key < 0)
		return refuse(in, "bad_field", in->r.token_pos, "the key must be a partition's number");
	return read_i64_list(in, json_next(&in->r), &out->offsets);
}

static int read_offsets_map(struct in *in, enum json_event ev, struct offsets_map *out)
{
	if (ev != JSON_OBJECT)
		return refuse_type(in, "an object of lists of integers", ev);
	const size_t start = in->r.token_pos;
	const size_t count = count_ahead(&in->r);
	struct offsets_item *items = arena_zalloc(in->a, count * sizeof(*items));
	for (size_t i = 0; (ev = json_next(&in->r)) != JSON_OBJECT_END; i++) {
		if (ev == JSON_ERROR)
			return refuse_json(in);
		assert(i < count);
		struct step step;
		const struct step *up = enter(in, &step, json_token_str(&in->r, in->a));
		const int rc = read_offsets_item(in, step.key, &items[i]);
		in->at = up;
		if (rc)
			return rc;
	}
	qsort(items, count, sizeof(*items), offsets_item_cmp);
	for (size_t i = 1; i < count; i++) {
		if (items[i - 1].key == items[i].key) {
			char text[20];
			return refuse_repeated(in, start, (struct str){ text, decimal_text(text, items[i].key) });
		}
	}
	*out = (struct offsets_map){ items, count };
	return 0;
}

/* ---- records ---- */

static int read_fields(struct in *in, const struct record_type *t, void *out);

static int read_record(struct in *in, const struct record_type *t, enum json_event ev, void *out)
{
	if (ev != JSON_OBJECT)
		return refuse_type(in, "an object", ev);
	return read_fields(in, t, out);
}

static int read_record_ptr(struct in *in, const struct record_type *t, enum json_event ev, void *member)
{
	void *rec = arena_zalloc(in->a, t->size);
	const int rc = read_record(in, t, ev, rec);
	if (rc == 0)
		field_store_ptr(member, rec);
	return rc;
}

/* Growing a list costs less than parsing it twice. Only the rest of a long one is counted, to bound the wasted memory.
 */
#define GROWN_ITEMS 256

static int read_record_list(struct in *in, const struct record_type *t, enum json_event ev, struct record_list *out)
{
	if (ev != JSON_ARRAY)
		return refuse_type(in, "a list of objects", ev);
	size_t count = 0, capacity = 1;
	char *items = arena_zalloc(in->a, t->size);
	for (; (ev = json_next(&in->r)) != JSON_ARRAY_END; count++) {
		if (ev == JSON_ERROR)
			return refuse_json(in);
		if (count == capacity) {
			capacity = count < GROWN_ITEMS ? 4 * count : count + count_from(&in->r, ev);
			items = memcpy(arena_zalloc(in->a, capacity * t->size), items, count * t->size);
		}
		struct step step;
		const struct step *up = enter_index(in, &step, count);
		const int rc = read_record(in, t, ev, items + count * t->size);
		in->at = up;
		if (rc)
			return rc;
	}
	*out = (struct record_list){ items, count };
	return 0;
}

static int keyed_record_cmp(const void *pa, const void *pb)
{
	const struct str *a = pa;
	const struct str *b = pb;
	return str_cmp(*a, *b);
}

static int read_record_map(struct in *in, const struct record_type *t, enum json_event ev, struct record_list *out)
{
	if (ev != JSON_OBJECT)
		return refuse_type(in, "an object of objects", ev);
	const size_t start = in->r.token_pos;
	const size_t count = count_ahead(&in->r);
	char *items = arena_zalloc(in->a, count * t->size);
	for (size_t i = 0; (ev = json_next(&in->r)) != JSON_OBJECT_END; i++) {
		if (ev == JSON_ERROR)
			return refuse_json(in);
		assert(i < count);
		struct str *key = (struct str *)(void *)(items + i * t->size);
		*key = json_token_str(&in->r, in->a);
		struct step step;
		const struct step *up = enter(in, &step, *key);
		const int rc = read_record(in, t, json_next(&in->r), key);
		in->at = up;
		if (rc)
			return rc;
	}
	qsort(items, count, t->size, keyed_record_cmp);
	const struct record_list list = { items, count };
	for (size_t i = 1; i < count; i++) {
		const struct str *before = record_item(&list, t, i - 1);
		const struct str *key = record_item(&list, t, i);
		if (str_eq(*before, *key))
			return refuse_repeated(in, start, *key);
	}
	*out = list;
	return 0;
}

/* Null where it is allowed: the value stays absent, and the optional kinds remember that null was said. */
static int read_null(struct in *in, const struct field *f, void *m)
{
	if (!(f->flags & FIELD_NULLABLE))
		return refuse(in, "bad_field", in->r.token_pos, "must not be null");
	if (f->kind == FIELD_OPT_BOOL)
		((struct opt_bool *)m)->null = true;
	else if (f->kind == FIELD_OPT_I64)
		((struct opt_i64 *)m)->null = true;
	else if (f->kind == FIELD_OPT_U64)
		((struct opt_u64 *)m)->null = true;
	return 0;
}

static int read_opt_bool(struct in *in, enum json_event ev, struct opt_bool *out)
{
	const int rc = read_bool(in, ev, &out->value);
	out->set = rc == 0;
	return rc;
}

static int read_opt_i64(struct in *in, enum json_event ev, struct opt_i64 *out)
{
	const int rc = read_i64(in, ev, &out->value);
	out->set = rc == 0;
	return rc;
}

static int read_opt_u64(struct in *in, enum json_event ev, struct opt_u64 *out)
{
	const int rc = read_u64(in, ev, UINT64_MAX, &out->value);
	out->set = rc == 0;
	return rc;
}

static int read_u32(struct in *in, enum json_event ev, uint32_t *out)
{
	uint64_t v = 0;
	const int rc = read_u64(in, ev, UINT32_MAX, &v);
	*out = (uint32_t)v;
	return rc;
}

static int read_value(struct in *in, const struct field *f, void *m)
{
	if (f->kind == FIELD_I64 && json_take_count(&in->r, m))
		return 0;
	const enum json_event ev = json_next(&in->r);
	if (ev == JSON_NULL && f->kind != FIELD_JSON)
		return read_null(in, f, m);
	switch ((enum field_kind)f->kind) {
	case FIELD_STR: return read_str(in, ev, m);
	case FIELD_BYTES: return read_bytes(in, ev, m);
	case FIELD_JSON: return read_doc(in, ev, m);
	case FIELD_BOOL: return read_bool(in, ev, m);
	case FIELD_I64: return read_i64(in, ev, m);
	case FIELD_U64: return read_u64(in, ev, UINT64_MAX, m);
	case FIELD_U32: return read_u32(in, ev, m);
	case FIELD_OPT_BOOL: return read_opt_bool(in, ev, m);
	case FIELD_OPT_I64: return read_opt_i64(in, ev, m);
	case FIELD_OPT_U64: return read_opt_u64(in, ev, m);
	case FIELD_STR_LIST: return read_str_list(in, ev, m);
	case FIELD_I64_LIST: return read_i64_list(in, ev, m);
	case FIELD_STR_MAP: return read_str_map(in, f, ev, m);
	case FIELD_OFFSETS_MAP: return read_offsets_map(in, ev, m);
	case FIELD_RECORD: return read_record(in, f->sub, ev, m);
	case FIELD_RECORD_PTR: return read_record_ptr(in, f->sub, ev, m);
	case FIELD_RECORD_LIST: return read_record_list(in, f->sub, ev, m);
	case FIELD_RECORD_MAP: return read_record_map(in, f->sub, ev, m);
	}
	assert(0 && "field kind");
	return ERR_INVALID;
}

static int check_required(struct in *in, const struct record_type *t, uint32_t seen)
{
	for (size_t i = 0; i < t->count; i++) {
		if (!(t->fields[i].flags & FIELD_REQUIRED) || seen >> i & 1)
			continue;
		struct step step;
		const struct step *up = enter(in, &step, field_name(&t->fields[i]));
		const int rc = refuse(in, "bad_field", in->r.token_pos, "is required");
		in->at = up;
		return rc;
	}
	return 0;
}

/* The table's next field whose key stands there as record_put_json writes it, which moves over it; NULL: ask for the
 * key. What is stored was written so, in this order, and is read far more often than it is written. */
static const struct field *take_next(struct in *in, const struct record_type *t, size_t *next)
{
	const uint8_t *key = *next < t->count ? json_peek_key(&in->r) : NULL;
	const size_t left = key ? (size_t)(in->r.bytes + in->r.len - key) : 0;
	for (size_t i = *next; key && i < t->count; i++) {
		const struct field *f = &t->fields[i];
		if (left < f->name_len + 2u || *key != (uint8_t)f->name[0] || memcmp(key, f->name, f->name_len) != 0 ||
		    key[f->name_len] != '"' || key[f->name_len + 1] != ':')
			continue;
		*next = i + 1;
		json_take_key(&in->r, f->name_len);
		return f;
	}
	*next = t->count; /* another order, or another hand */
	return NULL;
}

/* The member whose key is the reader's token; `f` if it is known. */
static int read_member(struct in *in, const struct record_type *t, const struct field *f, struct str name,
                       uint32_t *seen, void *out)
{
	const size_t pos = in->r.token_pos;
	f = f ? f : record_field(t, name);
	if (!f)
		return refuse(in, "unknown_field", pos, "unknown field");
	const uint32_t bit = 1u << (f - t->fields);
	if (*seen & bit)
		return refuse(in, "bad_field", pos, REPEATED, pos);
	*seen |= bit;
	return read_value(in, f, field_of(out, f));
}

/* The members of an object that was just opened, up to and with its end. */
static int read_fields(struct in *in, const struct record_type *t, void *out)
{
	uint32_t seen = 0;
	size_t next = 0;
	for (;;) {
		const struct field *f = take_next(in, t, &next);
		const enum json_event ev = f ? JSON_KEY : json_next(&in->r);
		if (ev == JSON_ERROR)
			return refuse_json(in);
		if (ev == JSON_OBJECT_END)
			return check_required(in, t, seen);
		struct step step;
		const struct step *up = enter(in, &step, json_token_str(&in->r, in->a));
		const int rc = read_member(in, t, f, step.key, &seen, out);
		in->at = up;
		if (rc)
			return rc;
	}
}

int record_read_json(const struct record_type *t, struct str json, struct arena *a, void *out,
                     struct record_fault *fault, struct err *e)
{
	assert(t->count <= RECORD_FIELDS_MAX);
	struct in in = { .a = a, .fault = fault, .e = e };
	json_reader_init(&in.r, json, JSON_DEPTH_DEFAULT + RECORD_NESTING_MAX);
	in.r.refuse_nul = true;
	const enum json_event ev = json_next(&in.r);
	if (ev == JSON_ERROR)
		return refuse_json(&in);
	if (ev != JSON_OBJECT)
		return refuse(&in, "bad_json", in.r.token_pos, "expected an object, got %s", event_name(ev));
	void *rec = arena_zalloc(a, t->size);
	const int rc = read_fields(&in, t, rec);
	if (rc)
		return rc;
	if (json_next(&in.r) != JSON_END)
		return refuse_json(&in);
	memcpy(out, rec, t->size);
	return 0;
}
