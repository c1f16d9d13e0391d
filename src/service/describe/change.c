/* An entry can have thousands of commands, so only the first few of each type are spelled out. */
#include "service/describe/change.h"

#include <inttypes.h>
#include <string.h>

#include "base/mem.h"
#include "raft/raft.h"
#include "service/describe/template.h"

#define SHOWN_PER_TYPE 3
#define TEXT_MAX 600 /* bytes; the text must fit into one line of the audit log */

enum role { ROLE_CHANGE, ROLE_DETAIL, ROLE_BOOKKEEPING };

struct row {
	enum role role;
	const char *types; /* a string of command numbers */
	const char *when, *subject, *text;
};

#define TYPES(...) ((const char *)(const unsigned char[]){ __VA_ARGS__, 0 })
#define CHANGE(types, subject, text) { ROLE_CHANGE, types, NULL, subject, text },
#define CHANGE_IF(types, field, subject, text) { ROLE_CHANGE, types, field, subject, text },
#define DETAIL(types, subject, text) { ROLE_DETAIL, types, NULL, subject, text },
#define BOOKKEEPING(types, subject, text) { ROLE_BOOKKEEPING, types, NULL, subject, text },
static const struct row rows[] = {
#include "service/describe/changes.def"
};

static const struct row unknown_row = { ROLE_CHANGE, "", NULL, "", "a change of a newer release" };

/* Without an input, returns the row that has no condition. */
static const struct row *find_row(unsigned type, struct svc_template_input *in)
{
	for (const struct row *row = rows; row < rows + ARRAY_LEN(rows); row++) {
		if (strchr(row->types, (int)type) && (!row->when || (in && svc_template_field_is_set(row->when, in))))
			return row;
	}
	return &unknown_row;
}

bool svc_command_is_described(unsigned type)
{
	return find_row(type, NULL) != &unknown_row;
}

/* Moves the text into the arena, cut at a character boundary if it is too long. */
static struct str keep_text(struct buf *text, struct arena *arena)
{
	if (text->len > TEXT_MAX) {
		text->len = TEXT_MAX;
		while (text->len > 0 && (text->data[text->len] & 0xc0) == 0x80)
			text->len--;
		buf_puts(text, "...");
	}
	const struct str kept = arena_str(arena, (struct str){ buf_cstr(text), text->len });

	buf_fini(text);
	return kept;
}

/* The commands of an entry that have one role. */
struct summary {
	struct buf subject, text;
	size_t omitted;
};

static void add_command(struct summary *summary, const struct row *row, bool with_subject,
                        struct svc_template_input *in)
{
	if (!row->text[0])
		return;
	if (summary->text.len > 0)
		buf_puts(&summary->text, "; ");
	else if (with_subject)
		svc_template_fill(row->subject, in, &summary->subject);
	svc_template_fill(row->text, in, &summary->text);
}

static struct svc_change describe_commands(const void *bytes, size_t len, bool with_subject, struct arena *arena)
{
	struct svc_change change = { STR_LIT(""), STR_LIT("bookkeeping"), true };
	struct summary summaries[ROLE_BOOKKEEPING + 1] = { 0 };
	uint8_t shown[UINT8_MAX + 1] = { 0 }, roles[UINT8_MAX + 1] = { 0 };
	struct svc_template_input in = { .arena = arena };
	const uint8_t *at = NULL;
	struct entry_command c;
	struct entry_view view;

	if (entry_decode(bytes, len, &view, NULL) != 0)
		return (struct svc_change){ STR_LIT(""), str_of(unknown_row.text), false };
	while (entry_next(&view, &at, &c)) {
		/* Each setting is a command of its own, and there are few of them. */
		const bool is_setting = command_info(c.type) && command_info(c.type)->payload == &cmd_setting_type;

		if (shown[c.type] == SHOWN_PER_TYPE) {
			summaries[roles[c.type]].omitted++;
			continue;
		}
		const struct row *row = svc_payload_read(&c, arena, &in.payload) ? find_row(c.type, &in) : &unknown_row;

		shown[c.type] += !is_setting;
		roles[c.type] = (uint8_t)row->role;
		if (row->role == ROLE_DETAIL && summaries[ROLE_CHANGE].text.len > 0)
			shown[c.type] = SHOWN_PER_TYPE;
		else
			add_command(&summaries[row->role], row, with_subject, &in);
	}
	buf_fini(&in.scratch);
	/* The most important role that occurs describes the entry. */
	for (int role = ROLE_BOOKKEEPING; role >= ROLE_CHANGE; role--) {
		struct summary *summary = &summaries[role];

		if (summary->text.len == 0)
			continue;
		if (summary->omitted > 0)
			buf_printf(&summary->text, "; and %zu more", summary->omitted);
		if (with_subject)
			change.subject = keep_text(&summary->subject, arena);
		change.text = keep_text(&summary->text, arena);
		change.is_bookkeeping = role == ROLE_BOOKKEEPING;
	}
	return change;
}

struct str svc_describe_proposal(const struct slab *entry, struct arena *arena)
{
	return describe_commands(entry->data, entry->len, false, arena).text;
}

struct svc_change svc_describe_entry(const struct entry *e, struct arena *arena)
{
	struct buf text = { 0 };
	struct raft_conf conf;

	if (e->kind == ENTRY_COMMAND)
		return describe_commands(e->data, e->len, true, arena);
	if (e->kind != ENTRY_CONFIG) {
		buf_printf(&text, "leader elected for term %" PRIu64, e->term);
	} else if (raft_conf_decode(e->data, e->len, &conf, NULL) == 0) {
		for (uint32_t i = 0; i < conf.count; i++)
			buf_printf(&text, "%s%s%s", i ? ", " : "servers: ", conf.servers[i].name,
			           conf.servers[i].voter ? "" : " (learner)");
	}
	return (struct svc_change){ STR_LIT(""), keep_text(&text, arena), false };
}
