#include "service/replay/incident.h"

#include <string.h>
#include <sys/param.h>

#include "base/log.h"
#include "base/mem.h"
#include "fsm/changes/changes.h"
#include "fsm/formats.h"
#include "fsm/reader.h"
#include "fsm/topics/topics.h"
#include "fsm/workers/workers.h"
#include "node/heartbeats.h"
#include "node/snapshot/past.h"
#include "service/hooks.h"

#define RESPONSE_MAX (128u << 20)
#define HEARTBEAT_SLACK_MS 2000

enum phase { BEFORE_PERIOD, IN_PERIOD, COMPLETE };

struct incident {
	struct incident_options o;
	enum phase phase;
	struct fsm *fsm;
	struct fsm_reader before, after;
	uint64_t time_ms;   /* of the latest entry; it never goes back, although a leader's clock may */
	uint64_t logged_ms; /* the same, but before the period's start if that is between two entries */
	uint64_t start_ms;
	char leader[RAFT_NAME_MAX + 1]; /* the server that proposed the latest decision */
	struct buf response, event_list, dead_marks;
	struct json_writer w;
	struct incident_events events;
	struct incident_outcome outcome;
	struct arena arena; /* of one entry */
	struct entry entries[NODE_HISTORY_ENTRIES];
	struct fsm_result results[NODE_HISTORY_ENTRIES];
};

struct incident *incident_new(const struct incident_options *o)
{
	struct incident *in = mem_zalloc(sizeof(*in));
	in->o = *o;
	in->w.out = &in->response;
	in->events.flags = o->flags;
	in->events.w.out = &in->event_list;
	in->outcome.dead_marks.out = &in->dead_marks;
	return in;
}

static void close_state(struct incident *in)
{
	fsm_reader_fini(&in->before);
	fsm_reader_fini(&in->after);
	in->before = in->after = (struct fsm_reader){ 0 };
	(void)fsm_close(in->fsm, false, NULL); /* A scratch file has nothing to keep. */
	in->fsm = NULL;
}

void incident_free(struct incident *in)
{
	if (!in)
		return;
	close_state(in);
	buf_fini(&in->response);
	buf_fini(&in->event_list);
	buf_fini(&in->dead_marks);
	buf_fini(&in->events.times);
	buf_fini(&in->events.silences);
	tally_fini(&in->outcome.tally);
	incident_free_shard_times(&in->outcome);
	arena_fini(&in->arena);
	mem_free(in);
}

static int read_state(struct fsm_reader *reader, struct incident_state *out, struct err *e)
{
	const int rc = fsm_read(reader, &out->txn, e);
	out->fsm = reader->fsm;
	return rc ? rc : fsm_reader_members(reader, &out->members, e);
}

/* ---- The start and the end ---- */

static int write_stateless_topics(struct incident *in, struct store_txn *txn)
{
	struct fsm_topic_iter it = { 0 };
	struct fsm_topic t;
	json_key(&in->w, "stateless_topics");
	json_begin_array(&in->w);
	int rc = fsm_topic_iter_open(&it, txn, STR_LIT(""), STR_LIT(""));
	while (rc == 0 && (rc = fsm_topic_iter_next(&it, &t)) == 0) {
		arena_reset(&in->arena);
		if (t.stateless)
			incident_write_topic(&in->w, txn, t.name, &in->arena);
	}
	fsm_topic_iter_close(&it);
	json_end_array(&in->w);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

/* The groups show only the topics that exist at the start, so a replay needs these to find the workers of a new one. */
static void write_worker_patterns(struct incident *in, const struct fsm_members *workers)
{
	json_key(&in->w, "worker_patterns");
	json_begin_object(&in->w);
	FSM_EACH_MEMBER (m, workers) {
		json_key_str(&in->w, m->id);
		json_begin_array(&in->w);
		for (struct str rest = m->topics, pattern; fsm_names_next(&rest, &pattern);)
			if (pattern_has_wildcard(pattern))
				json_put_str(&in->w, pattern);
		json_end_array(&in->w);
	}
	json_end_object(&in->w);
}

static void write_policies(struct incident *in, struct store_txn *txn)
{
	json_key(&in->w, "policies");
	json_begin_object(&in->w);
	for (enum policy_kind kind = 0; kind < POLICY_KIND_COUNT; kind++)
		svc_control_put_past_policy(txn, kind, policy_kind_name(kind), &in->w);
	json_end_object(&in->w);
}

static int begin_period(struct incident *in, const struct incident_state *state, struct err *e)
{
	struct svc_past_view view = { .fsm = in->fsm, .txn = state->txn, .members = state->members };
	uint64_t offset_ms;
	in->phase = IN_PERIOD;
	in->logged_ms = in->time_ms;
	in->start_ms = in->time_ms = MAX(in->o.since_ms, in->time_ms);
	int rc = fsm_get_clock_offset(state->txn, &offset_ms);
	if (rc)
		return rc;
	view.time_ms = in->start_ms;
	view.steady_ms = in->start_ms - offset_ms;
	view.leader = str_of(in->leader);
	view.bytes_max = RESPONSE_MAX;
	json_begin_object(&in->w);
	json_field_u64(&in->w, "start_ms", in->start_ms);
	rc = svc_control_put_past_view(&view, &in->w);
	if (rc == ERR_FULL)
		return err_set(e, ERR_INVALID, "the state is too large");
	if (rc == 0)
		rc = write_stateless_topics(in, state->txn);
	write_worker_patterns(in, state->members->workers);
	write_policies(in, state->txn);
	json_begin_array(&in->events.w);
	json_begin_array(&in->outcome.dead_marks);
	const struct incident_change start = { .after = *state, .time_ms = in->start_ms, .arena = &in->arena };
	incident_write_pauses(&in->events, &start, view.steady_ms);
	incident_write_starting_members(&in->events, &start);
	return rc ? rc : incident_count_health(&in->outcome, &in->events, &start);
}

static void put_list(struct incident *in, const char *name, struct json_writer *list)
{
	json_end_array(list);
	json_key(&in->w, name);
	json_put_raw(&in->w, (struct str){ (const char *)list->out->data, list->out->len });
}

/* Every server logs heartbeats, so a longer gap between two entries means that nothing could be committed. */
static bool is_outage(const struct incident *in, struct store_txn *txn, uint64_t next_ms)
{
	int64_t interval_ms;
	if (fsm_get_setting(txn, FSM_SETTING_MEMBER_HEARTBEAT_MS, &interval_ms) != 0)
		interval_ms = in->o.flags[FSM_SETTING_MEMBER_HEARTBEAT_MS];
	return next_ms > in->logged_ms + (uint64_t)interval_ms + HEARTBEAT_SLACK_MS;
}

static int note_outage(struct incident *in, const struct incident_state *state, uint64_t next_ms)
{
	const struct incident_change end = { .before = *state,
		                             .time_ms = MIN(next_ms, in->o.until_ms),
		                             .arena = &in->arena };
	incident_write_outage(&in->events, in->time_ms, MAX(end.time_ms, in->time_ms), &in->arena);
	in->logged_ms = next_ms;
	return incident_count_outage(&in->outcome, &in->events, &end);
}

static void write_tally(struct incident *in)
{
	const struct tally *t = &in->outcome.tally;
	for (enum tally_condition c = 0; c < TALLY_COUNT; c++) {
		json_field_u64(&in->w, arena_printf(&in->arena, "%s_ms", tally_names[c]), t->total_ms[c]);
		if (c >= TALLY_DOWN)
			json_field_u64(&in->w, arena_printf(&in->arena, "%s_at_end", tally_names[c]), t->partitions[c]);
	}
}

static int end_period(struct incident *in, const struct incident_state *state)
{
	struct incident_outcome *o = &in->outcome;
	const uint64_t end_ms = MAX(in->o.until_ms, in->time_ms);
	const struct incident_change end = {
		.before = *state, .after = *state, .time_ms = end_ms, .arena = &in->arena
	};
	int rc = is_outage(in, state->txn, end_ms) ? note_outage(in, state, end_ms) : 0;
	if (rc == 0)
		rc = incident_count_health(o, &in->events, &end);
	json_field_u64(&in->w, "end_ms", end_ms);
	json_field_u64(&in->w, "format", fsm_get_format(state->txn));
	put_list(in, "events", &in->events.w);
	json_key(&in->w, "outcome");
	json_begin_object(&in->w);
	put_list(in, "dead_marks", &o->dead_marks);
	json_field_u64(&in->w, "copies", o->copies);
	json_field_u64(&in->w, "leader_changes", o->leader_changes);
	json_field_u64(&in->w, "shard_moves", o->shard_moves);
	json_key(&in->w, "shard_times");
	incident_write_shard_times(o, &in->w);
	write_tally(in);
	json_end_object(&in->w);
	json_end_object(&in->w);
	return rc;
}

/* A state without members is from before the cluster had formed, so no period starts there. */
static int begin_if_possible(struct incident *in, struct err *e)
{
	struct incident_state state;
	int rc = read_state(&in->after, &state, e);
	if (rc == 0 && state.members->count > 0 && in->time_ms < in->o.until_ms)
		rc = begin_period(in, &state, e);
	return rc;
}

static int complete(struct incident *in, struct err *e)
{
	struct incident_state state;
	int rc = in->phase == BEFORE_PERIOD ? begin_if_possible(in, e) : 0;
	if (rc == 0)
		rc = read_state(&in->after, &state, e);
	if (rc == 0 && in->phase == IN_PERIOD)
		rc = end_period(in, &state);
	else
		in->start_ms = in->time_ms;
	in->phase = COMPLETE;
	return rc;
}

/* ---- The entries ---- */

/* Raft's own entries have no time. They count as of the next entry, because an election may end a long outage. */
static uint64_t find_next_time_ms(const struct entry *entry, const struct entry *end)
{
	struct entry_view view;
	while (entry < end && entry->kind != ENTRY_COMMAND)
		entry++;
	return entry < end && entry_decode(entry->data, entry->len, &view, NULL) == 0 ? view.header.time_ms : 0;
}

static struct incident_change decode(struct incident *in, const struct entry *entry, const struct entry *end)
{
	struct incident_change c = { .entry = entry, .time_ms = in->time_ms, .arena = &in->arena };
	if (entry->kind != ENTRY_COMMAND || entry_decode(entry->data, entry->len, &c.commands, NULL) != 0) {
		c.time_ms = MAX(c.time_ms, find_next_time_ms(entry, end));
		return c;
	}
	const struct str actor = c.commands.header.actor;
	c.time_ms = MAX(c.time_ms, c.commands.header.time_ms);
	c.is_decision = str_starts(actor, STR_LIT(POLICY_ACTOR_PREFIX)) || str_starts(actor, STR_LIT("core:")) ||
	                str_starts(actor, STR_LIT("control:"));
	return c;
}

static void note_entry(struct incident *in, const struct incident_change *c)
{
	const struct str origin = c->commands.header.origin;
	in->time_ms = in->logged_ms = c->time_ms;
	buf_put(&in->events.times, &c->time_ms, sizeof(c->time_ms));
	if (c->is_decision && origin.len > 0 && origin.len <= RAFT_NAME_MAX) {
		memcpy(in->leader, origin.p, origin.len);
		in->leader[origin.len] = '\0';
	}
}

/* Most entries are heartbeats of running members. They are no events, and so can share a transaction. */
static bool is_routine(const struct entry *entry, const struct fsm_members *members)
{
	bool names_member = false;
	if (!node_entry_is_heartbeat(entry))
		return false;
	FSM_EACH_MEMBER (m, members) {
		const bool responds = incident_member_responds(m);
		if ((responds && names_member) || !memmem(entry->data, entry->len, m->id.p, m->id.len))
			continue;
		if (!responds)
			return false;
		names_member = true;
	}
	return names_member;
}

/* Applies the entries that change->before has not seen, of which only the last can have been an event. */
static int apply_observed(struct incident *in, const struct entry *first, struct incident_change *c, struct err *e)
{
	const size_t count = (size_t)(c->entry - first) + 1;
	int rc = fsm_apply(in->fsm, first, count, in->results, e);
	if (rc || in->results[count - 1].refusal)
		return rc;
	arena_reset(&in->arena);
	rc = read_state(&in->after, &c->after, e);
	if (rc == 0)
		rc = incident_write_events(&in->events, c, in->fsm);
	if (rc)
		return rc;
	incident_count_decisions(&in->outcome, &in->events, c);
	return incident_count_health(&in->outcome, &in->events, c);
}

/* Applies one entry, or a run of routine ones, and returns their number in `*taken`. */
static int follow_period(struct incident *in, const struct entry *entries, size_t count, size_t *taken, struct err *e)
{
	struct incident_change last = { 0 };
	struct incident_state before;
	int rc = read_state(&in->before, &before, e);
	if (rc)
		return rc;
	for (*taken = 0; *taken < count;) {
		const struct incident_change c = decode(in, &entries[*taken], entries + count);
		const bool is_event = !is_routine(c.entry, before.members);
		const bool ends_outage = is_outage(in, before.txn, c.time_ms);
		if ((is_event || ends_outage) && *taken > 0)
			break;
		if (ends_outage && (rc = note_outage(in, &before, c.time_ms)) != 0)
			return rc;
		if (c.time_ms > in->o.until_ms)
			break;
		note_entry(in, &c);
		last = c;
		++*taken;
		if (is_event)
			break;
	}
	if (*taken == 0)
		return complete(in, e);
	last.before = before;
	return apply_observed(in, entries, &last, e);
}

static int approach_period(struct incident *in, const struct entry *entries, size_t count, size_t *taken, struct err *e)
{
	for (*taken = 0; *taken < count; ++*taken) {
		const struct incident_change c = decode(in, &entries[*taken], entries + count);
		if (c.time_ms > in->o.since_ms)
			break;
		note_entry(in, &c);
	}
	if (*taken == 0) {
		const int rc = begin_if_possible(in, e);
		if (rc || in->phase == IN_PERIOD)
			return rc;
		if (in->time_ms >= in->o.until_ms)
			return complete(in, e);
		const struct incident_change c = decode(in, entries, entries + count);
		note_entry(in, &c);
		*taken = 1;
	}
	return fsm_apply(in->fsm, entries, *taken, in->results, e);
}

/* Leaves Raft's own entries at the end of a piece to the next one, which has the time for them. */
static size_t count_dated(const struct entry *entries, size_t count)
{
	size_t dated = count;
	while (dated > 0 && entries[dated - 1].kind != ENTRY_COMMAND)
		dated--;
	return dated > 0 ? dated : count;
}

static int apply_piece(struct incident *in, struct err *e)
{
	size_t read;
	int rc = node_past_read(in->o.node, in->fsm, in->o.last_index, in->entries, &read, e);
	const size_t count = count_dated(in->entries, read);
	for (size_t i = 0, taken = 0; rc == 0 && i < count && in->phase != COMPLETE; i += taken) {
		if (in->phase == BEFORE_PERIOD)
			rc = approach_period(in, in->entries + i, count - i, &taken, e);
		else
			rc = follow_period(in, in->entries + i, count - i, &taken, e);
		fsm_read_end(&in->before); /* An open reader would keep the file from reusing its pages. */
		fsm_read_end(&in->after);
	}
	for (size_t i = 0; i < read; i++)
		entry_unref(&in->entries[i]);
	if (rc == 0 && in->response.len + in->event_list.len + in->dead_marks.len > RESPONSE_MAX)
		return err_set(e, ERR_INVALID, "the period has too many events");
	return rc;
}

static int open_state(struct incident *in, struct err *e)
{
	const int rc = node_past_open(in->o.node, in->o.since_ms, &in->fsm, &in->time_ms, e);
	if (rc)
		return rc;
	fsm_reader_init(&in->before, in->fsm);
	fsm_reader_init(&in->after, in->fsm);
	in->events.first_index = fsm_applied_index(in->fsm) + 1;
	return 0;
}

int incident_step(struct incident *in, struct err *e)
{
	int rc;
	log_mute_thread(true); /* The entries wrote their log lines when they were first applied. */
	if (!in->fsm)
		rc = open_state(in, e);
	else if (fsm_applied_index(in->fsm) < in->o.last_index)
		rc = apply_piece(in, e);
	else
		rc = complete(in, e);
	if (rc || in->phase == COMPLETE) /* Deleting a large file takes too long for the caller's thread. */
		close_state(in);
	log_mute_thread(false);
	return rc;
}

bool incident_is_complete(const struct incident *in)
{
	return in->phase == COMPLETE;
}

uint64_t incident_start_ms(const struct incident *in)
{
	return in->start_ms;
}

bool incident_take_response(struct incident *in, struct buf *out)
{
	*out = in->response;
	in->response = (struct buf){ 0 };
	return out->len > 0;
}

/* ---- For the other files ---- */

const void *incident_read_command(const struct entry_command *command, struct arena *arena)
{
	const struct command_info *info = command_info(command->type);
	void *payload = info ? arena_zalloc(arena, info->payload->size) : NULL;
	struct err e;
	return payload && entry_command_read(command, arena, payload, &e) == 0 ? payload : NULL;
}

bool incident_has_changed(const struct incident_change *c, unsigned domain)
{
	raft_index before = 0, after = 0;
	return fsm_get_domain_version(c->before.txn, domain, &before) == 0 &&
	       fsm_get_domain_version(c->after.txn, domain, &after) == 0 && before != after;
}
