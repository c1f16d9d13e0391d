/* A view as one document: the state behind it, and what this leader knows beside. Whoever reads it with veena.cluster{}
 * has the same cluster before them. */
#include "codec/json.h"
#include "control/view/evidence.h"
#include "control/view/view.h"
#include "control/view/view_load.h"
#include "control/view/view_scope.h"
#include "control/view/view_show.h"
#include "fsm/formats.h"
#include "fsm/partitions/assignments.h"
#include "fsm/topics/topics.h"
#include "model/records.h"

#define PAGE_BYTES (1u << 20)

struct describing {
	const struct cluster_view *view;
	struct json_writer w, assignments, unplaced; /* The others are appended to the first at the end. */
	struct arena arena;                          /* of one record */
	size_t limit;                                /* of w.out's length */
	struct evidence_sources evidence;
};

static int room(const struct describing *d)
{
	return d->w.out->len + d->assignments.out->len + d->unplaced.out->len > d->limit ? ERR_FULL : 0;
}

/* ---- The cluster's own fields. Policies read them through methods, so they are only in the copy. ---- */

VIEW_SHOW(index)
{
	view_put_integer(out, name, (int64_t)s->v->index);
}

VIEW_SHOW(format)
{
	if (fsm_get_format(s->v->txn) < FSM_FORMAT_NEWEST)
		view_put_integer(out, name, fsm_get_format(s->v->txn));
}

VIEW_SHOW(now)
{
	view_put_number(out, name, s->v->now_s);
}

VIEW_SHOW(raft_leader)
{
	view_put_text(out, name, s->v->leader);
}

VIEW_SHOW(term)
{
	view_put_integer(out, name, (int64_t)s->v->term);
}

VIEW_SHOW(leader_for_s)
{
	view_put_number(out, name, s->v->leader_for_s);
}

VIEW_SHOW(has_load)
{
	view_put_bool(out, name, fsm_reports_ever_had_load(s->v->reports));
}

/* The overview of the brokers counts the stateless topics too. */
VIEW_SHOW(other_topics)
{
	struct fsm_topic_iter it = { 0 };
	struct fsm_topic t;
	uint64_t count = s->v->other_topics;
	if (s->v->scope)
		return;
	int rc = fsm_topic_iter_open(&it, s->v->txn, STR_LIT(""), STR_LIT(""));
	while (rc == 0 && (rc = fsm_topic_iter_next(&it, &t)) == 0)
		count += !view_shows_topic(s->v, t.name, t.stateless);
	fsm_topic_iter_close(&it);
	view_note_read(out, rc);
	if (count > 0)
		view_put_integer(out, name, (int64_t)count);
}

VIEW_SHOW(recent)
{
	recent_write(s->v->recent, s->v->leader_for_s, name, out->w);
}

VIEW_SHOW(settings)
{
	const struct cluster_view *v = s->v;
	struct json_writer *w = out->w;
	json_key(w, name);
	json_begin_object(w);
	for (size_t i = 0; i < FSM_SETTING_COUNT; i++)
		json_field_i64(w, fsm_settings[i].name, v->settings[i]);
	for (enum fsm_fleet_setting k = 0; k < FSM_FLEET_COUNT; k++) {
		if (v->fleet.is_stored[k] || !fsm_fleet_is_default(&v->fleet, k)) {
			json_key(w, fsm_fleet_settings[k].name);
			fsm_fleet_write_value(w, k, str_of(v->fleet.values[k]));
		}
	}
	json_end_object(w);
}

VIEW_SHOW(servers)
{
	const struct cluster_view *v = s->v;
	struct json_writer *w = out->w;
	json_key(w, name);
	json_begin_array(w);
	for (size_t i = 0; i < v->server_count; i++) {
		json_begin_object(w);
		json_field_str(w, "id", v->servers[i].id);
		json_field_bool(w, "voter", v->servers[i].voter);
		json_field_bool(w, "leader", v->servers[i].leader);
		json_field_bool(w, "alive", v->servers[i].alive);
		json_end_object(w);
	}
	json_end_array(w);
}

VIEW_SHOW(pending)
{
	const struct cluster_view *v = s->v;
	json_key(out->w, name);
	json_begin_array(out->w);
	for (size_t i = 0; i < v->pending_count; i++) {
		if (v->pending[i].partitions + v->pending[i].copies + v->pending[i].leads == 0)
			continue;
		json_begin_object(out->w);
		json_field_str(out->w, "member", v->pending[i].member);
		json_field_u64(out->w, "partitions", v->pending[i].partitions);
		json_field_u64(out->w, "copies", v->pending[i].copies);
		if (v->pending[i].leads > 0)
			json_field_u64(out->w, "leads", v->pending[i].leads);
		json_end_object(out->w);
	}
	json_end_array(out->w);
}

/* ---- The records ---- */

static int put_member(struct describing *d, const struct fsm_member *m)
{
	struct view_out out = { VIEW_IN_COPY, .w = &d->w };
	struct member rec;
	struct str record;
	int rc = fsm_get_member_record(d->view->txn, m->id, &record);
	if (rc == 0)
		rc = record_read_json(&member_type, record, &d->arena, &rec, NULL, NULL) ? ERR_CORRUPT : 0;
	if (rc)
		return rc;
	rec.draining = m->draining; /* A scope drains its workers in maintenance. */
	const struct evidence e = evidence_of(d->view, &d->evidence, m);
	const bool is_notable = evidence_is_notable(d->view, &e) || evidence_is_stopped(m);
	json_begin_object(&d->w);
	record_write_json_fields(&member_type, &rec, RECORD_PUBLIC, &d->w);
	view_show_member(&out, d->view, m, is_notable ? &e : NULL);
	json_end_object(&d->w);
	return out.rc;
}

static int put_members(struct describing *d)
{
	int rc = 0;
	d->evidence = evidence_read_sources(d->view, d->view->scratch);
	json_key(&d->w, "members");
	json_begin_array(&d->w);
	for (size_t i = 0; i < d->view->members->count && rc == 0; i++) {
		arena_reset(&d->arena);
		rc = put_member(d, &d->view->members->rows[i]);
		if (rc == 0)
			rc = room(d);
	}
	json_end_array(&d->w);
	return rc;
}

static int put_partition(struct describing *d, const struct fsm_topic *t, struct str topic_id, uint32_t partition)
{
	struct view_out out = { VIEW_IN_COPY, .w = &d->assignments };
	struct view_partition p;
	const int rc = view_read_partition(d->view, t, topic_id, partition, &p);
	if (rc)
		return rc;
	/* A shard that has lost its worker still has its load and its history. */
	if (p.owner.owner.len == 0 && p.set.count == 0) {
		if (!d->view->scope)
			return 0;
		out.w = &d->unplaced;
	}
	json_begin_object(out.w);
	view_show_assignment(&out, d->view, topic_id, &p);
	json_end_object(out.w);
	return out.rc;
}

static int put_topic(struct describing *d, const struct fsm_topic *t)
{
	struct view_out out = { VIEW_IN_COPY, .w = &d->w };
	struct topic_extra extra;
	struct topic rec;
	int rc = record_read_json(&topic_type, t->record, &d->arena, &rec, NULL, NULL) ? ERR_CORRUPT : 0;
	if (rc == 0)
		rc = fsm_get_topic_extra(d->view->txn, t->name, &d->arena, &extra);
	if (rc)
		return rc;
	json_begin_object(&d->w);
	record_write_json_fields(&topic_type, &rec, RECORD_PUBLIC, &d->w);
	record_write_json_fields(&topic_extra_type, &extra, RECORD_PUBLIC, &d->w);
	view_show_fields(&out, VIEW_TOPIC, &(struct view_subject){ d->view, .topic = t });
	json_end_object(&d->w);
	rc = out.rc;
	for (uint32_t p = 0; rc == 0 && p < t->partition_count; p++)
		rc = put_partition(d, t, rec.id.p ? rec.id : STR_LIT(""), p);
	return rc;
}

/* Stop after the topic that fills a page of `page_bytes`. */
static int put_topics(struct describing *d, size_t page_bytes, struct str *after)
{
	const size_t start = d->w.out->len;
	struct fsm_topic_iter it = { 0 };
	struct fsm_topic t = { 0 };
	int rc = fsm_topic_iter_open(&it, d->view->txn, STR_LIT(""), *after);
	while (rc == 0 && d->w.out->len - start + d->assignments.out->len < page_bytes &&
	       (rc = fsm_topic_iter_next(&it, &t)) == 0) {
		arena_reset(&d->arena);
		rc = view_shows_topic(d->view, t.name, t.stateless) ? put_topic(d, &t) : 0;
		if (rc == 0)
			rc = room(d);
	}
	*after = rc == 0 ? arena_str(d->view->scratch, t.name) : STR_LIT("");
	fsm_topic_iter_close(&it);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

static int describe(const struct cluster_view *v, size_t max, size_t page_bytes, struct str *after, struct buf *out)
{
	const size_t before = out->len;
	struct buf assignments = { 0 }, unplaced = { 0 };
	struct describing d = { .view = v,
		                .w = { .out = out },
		                .assignments = { .out = &assignments },
		                .unplaced = { .out = &unplaced },
		                .limit = max > SIZE_MAX - before ? SIZE_MAX : before + max };
	json_begin_object(&d.w);
	struct view_out head = { VIEW_IN_COPY, .w = &d.w };
	view_show_fields(&head, VIEW_CLUSTER, &(struct view_subject){ .v = v });
	int rc = head.rc ? head.rc : put_members(&d);
	json_key(&d.w, "topics");
	json_begin_array(&d.w);
	json_begin_array(&d.assignments);
	json_begin_array(&d.unplaced);
	if (rc == 0)
		rc = put_topics(&d, page_bytes, after);
	json_end_array(&d.assignments);
	json_end_array(&d.unplaced);
	json_end_array(&d.w);
	json_key(&d.w, "assignments");
	json_put_raw(&d.w, (struct str){ (const char *)assignments.data, assignments.len });
	if (unplaced.len > strlen("[]")) {
		json_key(&d.w, "unplaced");
		json_put_raw(&d.w, (struct str){ (const char *)unplaced.data, unplaced.len });
	}
	json_end_object(&d.w);
	buf_fini(&unplaced);
	buf_fini(&assignments);
	arena_fini(&d.arena);
	if (rc)
		out->len = before;
	return rc;
}

int view_describe(const struct cluster_view *v, size_t max, struct buf *out)
{
	struct str after = STR_LIT("");
	return describe(v, max, SIZE_MAX, &after, out);
}

int view_describe_page(const struct cluster_view *v, struct str *after, struct buf *out)
{
	return describe(v, SIZE_MAX, PAGE_BYTES, after, out);
}
