/* Pushed policies and pauses: types 86 to 88. A row of x_policies is one version of one kind, under kind \0 u64be
 * number, with all it needs, so that neither a rollback nor the end of an old version touches another. One of x_control
 * is a pause; one that is over stays until somebody changes it, and counts for nothing. */
#include "fsm/policies/policies.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "fsm/changes/changes_internal.h"
#include "fsm/policies/policies_internal.h"

#define NUMBER_BYTES 8

static struct str key_version(uint8_t *out, enum policy_kind kind, uint64_t version)
{
	uint8_t number[NUMBER_BYTES];
	put_be64(number, version);
	const struct str name = str_of(policy_kind_name(kind));
	memcpy(out, name.p, name.len);
	out[name.len] = '\0';
	memcpy(out + name.len + 1, number, sizeof(number));
	return (struct str){ (const char *)out, name.len + 1 + sizeof(number) };
}

/* The numbers of a kind's versions, oldest first. */
static int list_numbers(struct store_txn *txn, enum policy_kind kind, uint64_t out[FSM_POLICY_KEPT + 1], size_t *count)
{
	uint8_t first[STORE_KEY_MAX];
	struct store_cursor *c;
	struct str key;
	const struct str from = key_version(first, kind, 0);
	const struct str prefix = { from.p, from.len - NUMBER_BYTES };
	*count = 0;
	int rc = store_cursor_open(txn, STORE_X_POLICIES, &c);
	if (rc)
		return rc;
	for (rc = store_cursor_seek(c, from, &key, NULL); rc == 0 && str_starts(key, prefix);
	     rc = store_cursor_next(c, &key, NULL)) {
		if (key.len != from.len || *count > FSM_POLICY_KEPT) {
			rc = ERR_CORRUPT;
			break;
		}
		out[(*count)++] = get_be64(key.p + prefix.len);
	}
	store_cursor_close(c);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

static int get(struct store_txn *txn, enum policy_kind kind, uint64_t version, struct arena *arena,
               struct policy_version *out)
{
	uint8_t key[STORE_KEY_MAX];
	struct str row;
	int rc = store_get(txn, STORE_X_POLICIES, key_version(key, kind, version), &row);
	if (rc)
		return rc;
	return record_read_json(&policy_version_type, arena_str(arena, row), arena, out, NULL, NULL) ? ERR_CORRUPT : 0;
}

int fsm_get_policy_number(struct store_txn *txn, enum policy_kind kind, uint64_t *out)
{
	uint64_t numbers[FSM_POLICY_KEPT + 1];
	size_t n;
	int rc = list_numbers(txn, kind, numbers, &n);
	*out = rc == 0 && n > 0 ? numbers[n - 1] : 0;
	return rc;
}

int fsm_get_policy(struct store_txn *txn, enum policy_kind kind, uint64_t version, struct arena *arena,
                   struct policy_version *out)
{
	int rc = version ? 0 : fsm_get_policy_number(txn, kind, &version);
	return rc ? rc : version ? get(txn, kind, version, arena, out) : ERR_NOTFOUND;
}

int fsm_get_policy_fallback(struct store_txn *txn, enum policy_kind kind, struct arena *arena,
                            struct policy_version *out)
{
	uint64_t numbers[FSM_POLICY_KEPT + 1];
	size_t n;
	int rc = list_numbers(txn, kind, numbers, &n);
	if (rc == 0)
		rc = n < 2 ? ERR_NOTFOUND : get(txn, kind, numbers[n - 1], arena, out);
	if (rc == 0)
		rc = out->copy_of || !out->source.p ? ERR_NOTFOUND : get(txn, kind, numbers[n - 2], arena, out);
	return rc == 0 && !out->source.p ? ERR_NOTFOUND : rc;
}

int fsm_get_policies(struct store_txn *txn, enum policy_kind kind, struct arena *arena, struct policy_version **items,
                     size_t *count)
{
	uint64_t numbers[FSM_POLICY_KEPT + 1];
	int rc = list_numbers(txn, kind, numbers, count);
	*items = arena_zalloc(arena, (*count + 1) * sizeof(**items));
	for (size_t i = 0; rc == 0 && i < *count; i++)
		rc = get(txn, kind, numbers[i], arena, &(*items)[i]);
	return rc;
}

int policies_render(struct store_txn *txn, struct arena *arena, enum policy_kind kind, struct buf *out)
{
	struct json_writer w = { .out = out };
	struct policy_version v;
	int rc = fsm_get_policy(txn, kind, 0, arena, &v);
	if (rc)
		return rc;
	json_begin_object(&w);
	json_field_cstr(&w, "kind", policy_kind_name(kind));
	json_field_u64(&w, "version", v.version);
	json_field_cstr(&w, "source", v.source.p ? "pushed" : "file");
	json_field_str(&w, "author", v.author);
	json_field_i64(&w, "at", v.at_ms / 1000);
	json_field_str(&w, "note", v.note);
	json_end_object(&w);
	return 0;
}

/* ---- 86, 87 ---- */

int fsm_get_policy_newest(struct store_txn *txn, uint64_t *out)
{
	*out = 0;
	for (int k = 0; k < POLICY_KIND_COUNT; k++) {
		uint64_t n;
		int rc = fsm_get_policy_number(txn, (enum policy_kind)k, &n);
		if (rc)
			return rc;
		*out = n > *out ? n : *out;
	}
	return 0;
}

/* Is `version` the next number? */
static int judge_number(struct apply *a, uint64_t version)
{
	char text[24];
	uint64_t newest;
	int rc = fsm_get_policy_newest(a->txn, &newest);
	if (rc || version == newest + 1)
		return rc;
	snprintf(text, sizeof(text), "%" PRIu64, newest);
	fsm_set_hint(a, str_of(text));
	return FSM_POLICY_CHANGED;
}

/* A new version; the oldest makes room. */
static int store_version(struct apply *a, enum policy_kind kind, const struct policy_version *v)
{
	uint8_t key[STORE_KEY_MAX];
	uint64_t numbers[FSM_POLICY_KEPT + 1];
	size_t n;
	int rc = list_numbers(a->txn, kind, numbers, &n);
	for (size_t i = 0; rc == 0 && i + FSM_POLICY_KEPT <= n; i++)
		rc = fsm_del(a, STORE_X_POLICIES, key_version(key, kind, numbers[i]));
	if (rc == 0)
		rc =
		    fsm_put_record(a, STORE_X_POLICIES, key_version(key, kind, v->version), &policy_version_type, v, 0);
	if (rc)
		return rc;
	fsm_note(a, FSM_DOMAIN_POLICIES, str_of(policy_kind_name(kind)), FSM_OP_PUT);
	return fleet_store(a, &v->settings);
}

static bool are_modules(const struct str_map *lib)
{
	for (size_t i = 0; i < lib->count; i++) {
		if (!rule_policy_module(lib->items[i].key) || !lib->items[i].value.p)
			return false;
	}
	return lib->count <= POLICY_MODULES_MAX;
}

static bool is_params_json(struct str json, struct arena *arena)
{
	struct err e;
	size_t pos;
	return json.len > 0 && json.len <= POLICY_PARAMS_MAX &&
	       json_check(json, JSON_DEPTH_DEFAULT, arena, &pos, &e) == 0;
}

static bool are_params(const struct str_map *params, struct arena *arena)
{
	for (size_t i = 0; i < params->count; i++) {
		if (!is_params_json(params->items[i].value, arena))
			return false;
	}
	return true;
}

static struct str value_of(const struct str_map *by_kind, struct str kind)
{
	for (size_t i = 0; i < by_kind->count; i++) {
		if (str_eq(by_kind->items[i].key, kind))
			return by_kind->items[i].value;
	}
	return (struct str){ 0 };
}

int fsm_policy_push_4(struct apply *a, const void *command)
{
	const struct cmd_policy_push *c = command;
	enum policy_kind kinds[POLICY_KIND_COUNT];
	if (c->kinds.count == 0 || c->kinds.count > POLICY_KIND_COUNT || !are_modules(&c->lib) ||
	    !are_params(&c->params, a->arena) || !fleet_are_valid(&c->settings) ||
	    !fleet_are_valid(&c->replaced_settings))
		return FSM_INVALID;
	/* An entry that carries `format` raises the state to format 8. Validation may run before that has happened, so
	 * only later formats are checked. A push that needs one of those must follow its migration. */
	if (c->format > FSM_FORMAT_8 && c->format > (uint32_t)format_of(a))
		return FSM_INVALID;
	if (c->repair_params.len > 0 && !is_params_json(c->repair_params, a->arena))
		return FSM_INVALID;
	for (size_t i = 0; i < c->kinds.count; i++) {
		if (!policy_kind_find(c->kinds.items[i].key, &kinds[i]) || !c->kinds.items[i].value.p)
			return FSM_INVALID;
	}
	int rc = judge_number(a, c->version);
	if (rc || is_judging(a))
		return rc;
	for (size_t i = 0; rc == 0 && i < c->kinds.count; i++) {
		struct policy_version v = {
			.version = c->version,
			.source = c->kinds.items[i].value,
			.lib = c->lib,
			.params = value_of(&c->params, c->kinds.items[i].key),
			.engine = value_of(&c->engines, c->kinds.items[i].key),
			.author = c->author,
			.note = c->note,
			.unchanged_kinds = c->unchanged_kinds,
			.at_ms = (int64_t)a->time_ms,
		};
		if (kinds[i] == POLICY_PLACEMENT) {
			v.settings = c->settings;
			v.replaced_settings = c->replaced_settings;
		}
		if (kinds[i] == POLICY_REBALANCE)
			v.repair_params = c->repair_params;
		rc = store_version(a, kinds[i], &v);
	}
	return rc;
}

int fsm_policy_return_4(struct apply *a, const void *command)
{
	const struct cmd_policy_return *c = command;
	struct policy_version v = { 0 };
	enum policy_kind kind;
	uint64_t of;
	if (!policy_kind_find(c->kind, &kind) || !fleet_are_valid(&c->settings) ||
	    !fleet_are_valid(&c->replaced_settings))
		return FSM_INVALID;
	int rc = judge_number(a, c->version);
	if (rc == 0)
		rc = fsm_get_policy_number(a->txn, kind, &of);
	if (rc == 0 && c->to > 0)
		rc = get(a->txn, kind, c->to, a->arena, &v);
	if (rc == ERR_NOTFOUND || (rc == 0 && (c->to > 0 ? !v.source.p : of == 0)))
		return FSM_POLICY_NOT_FOUND;
	if (rc || is_judging(a))
		return rc;
	v.version = c->version;
	v.author = c->author;
	v.note = c->note;
	v.at_ms = (int64_t)a->time_ms;
	v.copy_of = c->to;
	v.unchanged_kinds = (struct str_list){ 0 };
	v.settings = c->settings;
	v.replaced_settings = c->replaced_settings;
	return store_version(a, kind, &v);
}

/* ---- 88 ---- */

static int get_pause(struct store_txn *txn, struct str kind, struct arena *arena, struct control_pause *out)
{
	struct str row;
	int rc = store_get(txn, STORE_X_CONTROL, kind, &row);
	if (rc)
		return rc;
	return record_read_json(&control_pause_type, arena_str(arena, row), arena, out, NULL, NULL) ? ERR_CORRUPT : 0;
}

/* The deadline is stored in steady time and shown in Unix time. */
static int show_deadline(struct store_txn *txn, struct control_pause *p)
{
	uint64_t offset = 0;
	const int rc = p->until_ms ? fsm_get_clock_offset(txn, &offset) : 0;
	p->until_ms = (int64_t)((uint64_t)p->until_ms + offset);
	return rc;
}

int fsm_get_pause(struct store_txn *txn, enum policy_kind kind, uint64_t now_ms, struct arena *arena,
                  struct control_pause *out)
{
	int rc = get_pause(txn, str_of(policy_kind_name(kind)), arena, out);
	if (rc)
		return rc;
	return out->until_ms && out->until_ms <= (int64_t)now_ms ? ERR_NOTFOUND : show_deadline(txn, out);
}

int control_check_actor(struct apply *a, struct str actor)
{
	enum policy_kind kind;
	struct control_pause pause;
	if (!policy_kind_of_actor(actor, &kind) || format_of(a) < FSM_FORMAT_6)
		return 0;
	/* These two write during a pause too: failover serves handovers, and liveness clears outdated reasons. */
	if (kind == POLICY_FAILOVER || kind == POLICY_LIVENESS)
		return 0;
	const int rc = fsm_get_pause(a->txn, kind, steady_time_of(a), a->arena, &pause);
	if (rc == ERR_NOTFOUND)
		return 0;
	return rc ? rc : FSM_PAUSED;
}

int control_render(struct store_txn *txn, struct arena *arena, struct str kind, struct buf *out)
{
	struct json_writer w = { .out = out };
	struct control_pause p;
	int rc = get_pause(txn, kind, arena, &p);
	if (rc == 0)
		rc = show_deadline(txn, &p);
	if (rc == 0)
		fsm_write_pause(&w, &p);
	return rc;
}

void fsm_write_pause(struct json_writer *w, const struct control_pause *p)
{
	json_begin_object(w);
	json_field_str(w, "kind", p->kind);
	json_field_bool(w, "paused", true);
	json_field_str(w, "reason", p->reason);
	json_field_str(w, "author", p->author);
	json_field_i64(w, "since", p->at_ms / 1000);
	if (p->until_ms)
		json_field_i64(w, "until", p->until_ms / 1000);
	json_end_object(w);
}

static int go_on(struct apply *a, struct str kind)
{
	struct buf last = { 0 };
	int rc = control_render(a->txn, a->arena, kind, &last);
	if (rc == 0) {
		notes_gone(a, FSM_DOMAIN_CONTROL, kind, (struct str){ (const char *)last.data, last.len }, STR_LIT(""));
		fsm_touch(a, FSM_DOMAIN_CONTROL);
		rc = fsm_del(a, STORE_X_CONTROL, kind);
	}
	buf_fini(&last);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

int fsm_control_pause(struct apply *a, const void *command)
{
	const struct cmd_control_pause *c = command;
	enum policy_kind kind;
	/* A document that nobody judges could not be written: there is nothing to pause. */
	if (!policy_kind_find(c->kind, &kind) || !(policy_kinds[kind].flags & POLICY_PAUSABLE) || c->for_s < 0 ||
	    c->for_s > CONTROL_PAUSE_MAX_S)
		return FSM_INVALID;
	if (is_judging(a))
		return 0;
	if (!c->paused)
		return go_on(a, c->kind);
	const struct control_pause p = {
		.kind = c->kind,
		.reason = c->reason,
		.author = c->author,
		.at_ms = (int64_t)a->time_ms,
		.until_ms = c->for_s ? (int64_t)(steady_time_of(a) + (uint64_t)c->for_s * 1000) : 0,
	};
	fsm_note(a, FSM_DOMAIN_CONTROL, c->kind, FSM_OP_PUT);
	return fsm_put_record(a, STORE_X_CONTROL, c->kind, &control_pause_type, &p, 0);
}
