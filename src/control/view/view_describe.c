/* A view as one document: the state behind it, and what this leader knows beside. Whoever reads it with veena.cluster{}
 * has the same cluster before them, but for epochs, which begin at 1 there. */
#include "codec/json.h"
#include "control/view/view.h"
#include "control/view/view_replicas.h"
#include "fsm/partitions/assignments.h"
#include "fsm/topics/topics.h"
#include "model/records.h"

struct describing {
	const struct cluster_view *view;
	struct json_writer w;
	struct arena arena; /* of one record */
	size_t limit;       /* of w.out's length */
};

static int room(const struct describing *d)
{
	return d->w.out->len > d->limit ? ERR_FULL : 0;
}

static void put_head(struct describing *d)
{
	const struct cluster_view *v = d->view;
	struct json_writer *w = &d->w;
	json_field_u64(w, "index", v->index);
	json_key(w, "now");
	json_put_double(w, v->now_s);
	json_field_str(w, "leader", v->leader);
	json_field_u64(w, "term", v->term);
	json_key(w, "leader_for_s");
	json_put_double(w, v->leader_for_s);
	json_key(w, "settings");
	json_begin_object(w);
	for (size_t i = 0; i < FSM_SETTING_COUNT; i++)
		json_field_i64(w, fsm_settings[i].name, v->settings[i]);
	json_end_object(w);
	json_key(w, "servers");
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

static void put_pending(struct describing *d)
{
	const struct cluster_view *v = d->view;
	json_key(&d->w, "pending");
	json_begin_array(&d->w);
	for (size_t i = 0; i < v->pending_count; i++) {
		if (v->pending[i].partitions + v->pending[i].copies + v->pending[i].leads == 0)
			continue;
		json_begin_object(&d->w);
		json_field_str(&d->w, "member", v->pending[i].member);
		json_field_u64(&d->w, "partitions", v->pending[i].partitions);
		json_field_u64(&d->w, "copies", v->pending[i].copies);
		if (v->pending[i].leads > 0)
			json_field_u64(&d->w, "leads", v->pending[i].leads);
		json_end_object(&d->w);
	}
	json_end_array(&d->w);
}

static int put_member(struct describing *d, const struct fsm_member *m)
{
	struct json_writer *w = &d->w;
	struct member rec;
	struct str record;
	int rc = fsm_get_member_record(d->view->txn, m->id, &record);
	if (rc == 0)
		rc = record_read_json(&member_type, record, &d->arena, &rec, NULL, NULL) ? ERR_CORRUPT : 0;
	if (rc)
		return rc;
	const double silent_s = cluster_view_watched_silence(d->view, m->id);
	json_begin_object(w);
	record_write_json_fields(&member_type, &rec, RECORD_PUBLIC, w);
	json_field_cstr(w, "kind", fsm_member_kind_name(m->kind));
	json_field_bool(w, "placeable", m->placeable);
	json_key(w, "tags");
	json_put_raw(w, m->tags);
	json_key(w, "labels");
	json_put_raw(w, m->labels);
	if (silent_s >= 0) {
		json_key(w, "silent_s");
		json_put_double(w, silent_s);
	}
	json_end_object(w);
	return 0;
}

static int put_members(struct describing *d)
{
	int rc = 0;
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

static int put_topic(struct describing *d, const struct fsm_topic *t)
{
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
	json_end_object(&d->w);
	return 0;
}

static int put_partitions(struct describing *d, const struct fsm_topic *t)
{
	struct json_writer *w = &d->w;
	for (uint32_t p = 0; p < t->partition_count; p++) {
		struct fsm_replicas set = { 0 };
		struct fsm_owner o;
		fsm_topic_owner(t, p, &o);
		int rc = t->replicated ? view_get_replicas(d->view, t->name, p, o.owner, &set) : 0;
		if (rc)
			return rc;
		if (o.owner.len == 0 && set.count == 0)
			continue;
		json_begin_object(w);
		json_field_str(w, "topic", t->name);
		json_field_u64(w, "partition", p);
		json_field_str(w, "owner_id", o.owner);
		if (o.target.len > 0)
			json_field_str(w, "target_id", o.target);
		if (o.pinned)
			json_field_bool(w, "pinned", true);
		if (set.count > 0)
			fsm_write_replicas(w, &set);
		json_end_object(w);
	}
	return 0;
}

static int each_topic(struct describing *d, const char *key, int (*put)(struct describing *, const struct fsm_topic *))
{
	static const struct str any = { "", 0 };
	struct fsm_topic_iter it = { 0 };
	struct fsm_topic t;
	json_key(&d->w, key);
	json_begin_array(&d->w);
	int rc = fsm_topic_iter_open(&it, d->view->txn, any, any);
	while (rc == 0 && (rc = fsm_topic_iter_next(&it, &t)) == 0) {
		arena_reset(&d->arena);
		rc = put(d, &t);
		if (rc == 0)
			rc = room(d);
	}
	fsm_topic_iter_close(&it);
	json_end_array(&d->w);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

int view_describe(const struct cluster_view *v, size_t max, struct buf *out)
{
	const size_t before = out->len;
	struct describing d = { .view = v,
		                .w = { .out = out },
		                .limit = max > SIZE_MAX - before ? SIZE_MAX : before + max };
	json_begin_object(&d.w);
	put_head(&d);
	put_pending(&d);
	int rc = put_members(&d);
	if (rc == 0)
		rc = each_topic(&d, "topics", put_topic);
	if (rc == 0)
		rc = each_topic(&d, "assignments", put_partitions);
	json_end_object(&d.w);
	arena_fini(&d.arena);
	if (rc)
		out->len = before;
	return rc;
}
