/* The helpers and hooks that the create and the alter of a topic share. */
#include "service/topics/topic_write.h"

#include <inttypes.h>

int64_t svc_value_or_default(const struct opt_i64 *v, int64_t otherwise)
{
	return v->set && v->value != 0 ? v->value : otherwise;
}

bool svc_topic_check_max_partitions(const struct svc_task *t, int64_t count, struct svc_answer *a)
{
	const int64_t most = svc_setting(t->svc->shared, FSM_SETTING_MAX_PARTITIONS);

	if (count <= most)
		return true;
	svc_fail(a, 400, "bad_field", "partitions", "partitions: must be at most %" PRId64 " (setting max_partitions)",
	         most);
	return false;
}

void svc_topic_put_after(struct svc_task *t, struct buf *json)
{
	const struct svc_topic_write *w = t->data;

	svc_topic_put_planned(&w->plan, json);
}

void svc_topic_put_intents(struct svc_task *t, struct json_writer *w)
{
	const struct svc_topic_write *write = t->data;
	const struct topic *topic = &write->plan.topic;

	json_begin_object(w);
	json_field_cstr(w, "op", t->rq.op == SVC_TOPIC_CREATE ? "create" : "alter");
	json_field_str(w, "topic", topic->name);
	json_field_i64(w, "partitions", topic->partitions);
	if (t->rq.op == SVC_TOPIC_CREATE && write->extra.replicas > 1)
		json_field_i64(w, "replica_count", write->extra.replicas);
	json_end_object(w);
}

void svc_topic_cleanup(struct svc_task *t)
{
	svc_placement_cleanup(t);
	svc_schema_cleanup(t);
}
