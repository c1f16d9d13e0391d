/* Find the topics that can lose acknowledged records with one disk, although the brokers could prevent that.
 *
 * A topic gets such values only from an earlier release, from a smaller fleet or by request, so these are notices. */
#include <inttypes.h>
#include <stdio.h>

#include "fsm/members/bare_servers.h"
#include "fsm/topics/topics.h"
#include "service/status/verdict.h"
#include "service/task.h"
#include "service/topics/default_replicas.h"

static void add_topic(struct svc_weak_group *group, struct str name, int64_t replicas)
{
	if (group->count++ > 0)
		return;
	snprintf(group->example, sizeof(group->example), STR_FMT, STR_ARG(name));
	group->replicas = replicas;
}

/* No broker could be copied from. `server_without_broker` reports such a topic. */
static bool is_on_bare_server(struct store_txn *txn, const struct fsm_topic *topic)
{
	for (uint32_t p = 0; p < topic->partition_count; p++) {
		struct fsm_owner o;

		fsm_topic_owner(topic, p, &o);
		if (o.owner.len > 0 && fsm_server_is_bare(txn, o.owner))
			return true;
	}
	return false;
}

static int check_topic(struct store_txn *txn, const struct fsm_topic *topic, const struct svc_replicators *brokers,
                       struct arena *scratch, struct svc_weak_topics *out)
{
	struct topic_extra extra;
	struct topic record;
	int64_t possible;

	if (topic->stateless || topic->partition_count == 0)
		return 0;
	int rc = fsm_get_topic_extra(txn, topic->name, scratch, &extra);

	if (rc != 0)
		return rc;
	if (topic_min_in_sync(&extra) < topic_default_min_in_sync(extra.replicas) && extra.min_in_sync_wanted == 0)
		add_topic(&out->low_minimum, topic->name, extra.replicas);
	if (extra.replicas > 1 || is_on_bare_server(txn, topic))
		return 0;
	rc = svc_default_replicas(txn, brokers, topic->name, &extra.labels, scratch, &possible);
	if (rc != 0 || possible == 1)
		return rc;
	rc = record_read_json(&topic_type, topic->record, scratch, &record, NULL, NULL);
	if (rc == 0 && record.parent.len == 0)
		add_topic(&out->single_copy, topic->name, possible);
	return rc;
}

static int find_weak_topics(struct store_txn *txn, const struct svc_replicators *brokers, struct svc_weak_topics *out)
{
	struct fsm_topic_iter it = { 0 };
	struct arena scratch = { 0 };
	struct fsm_topic topic;
	int rc = fsm_topic_iter_open(&it, txn, STR_LIT(""), STR_LIT(""));

	*out = (struct svc_weak_topics){ 0 };
	while (rc == 0 && (rc = fsm_topic_iter_next(&it, &topic)) == 0) {
		rc = check_topic(txn, &topic, brokers, &scratch, out);
		arena_reset(&scratch);
	}
	fsm_topic_iter_close(&it);
	arena_fini(&scratch);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

static uint64_t hash_brokers(const struct svc_replicators *brokers)
{
	uint64_t hash = fsm_hash(brokers->pool_tag);

	for (size_t i = 0; i < brokers->count; i++)
		hash = hash * 31 + fsm_hash(brokers->pools[i]);
	return hash;
}

/* Monitors poll health, so the topics are read again only after they or the brokers have changed. */
static int refresh(struct svc *s, struct store_txn *txn, const struct fsm_members *members)
{
	struct svc_weak_topics *found = &s->weak_topics;
	const raft_index version = fsm_domain_version(s->shared->fsm, FSM_DOMAIN_TOPICS);
	struct svc_replicators brokers;
	int rc = svc_list_replicators(txn, members, &s->arena, &brokers);

	if (rc != 0 || (found->is_current && found->version == version && found->brokers == hash_brokers(&brokers)))
		return rc;
	rc = find_weak_topics(txn, &brokers, found);
	found->is_current = rc == 0 && version <= fsm_reader_index(&s->reader);
	found->version = version;
	found->brokers = hash_brokers(&brokers);
	return rc;
}

static const char *name_topics(const struct svc_weak_group *group, struct arena *arena)
{
	if (group->count == 1)
		return arena_printf(arena, "%s has", group->example);
	return arena_printf(arena, "%s and %" PRIu64 " more have", group->example, group->count - 1);
}

void svc_check_weak_topics(struct svc *s, struct store_txn *txn, const struct fsm_members *members, svc_notice_fn *fn,
                           void *arg)
{
	const struct svc_weak_group *low = &s->weak_topics.low_minimum;
	const struct svc_weak_group *single = &s->weak_topics.single_copy;

	if (refresh(s, txn, members) != 0)
		return;
	if (low->count > 0)
		fn(arg, SVC_REASON_MIN_IN_SYNC_LOW,
		   arena_printf(&s->arena,
		                "%s a min_in_sync of 1, so a write can be on one disk only; run `veena topics alter %s "
		                "--min-in-sync 2`",
		                name_topics(low, &s->arena), low->example));
	if (single->count > 0)
		fn(arg, SVC_REASON_SINGLE_REPLICA,
		   arena_printf(&s->arena,
		                "%s one replica, although more brokers could store one; run `veena topics alter %s "
		                "--replicas %" PRId64 "`",
		                name_topics(single, &s->arena), single->example, single->replicas));
}
