/* Find the settings of a topic that a recovery has guessed, or that the brokers' logs contradict.
 *
 *   x_recovery   "guessed" \0 topic \0 id -> u8 the guessed replica count or 0, u8 1 if an adoption created the topic
 */
#include "fsm/recovery/guesses.h"

#include "fsm/recovery/recovery_internal.h"
#include "fsm/recovery/retained.h"

#define MARK_BYTES 2

int guesses_note(struct apply *a, struct str topic, struct str id, uint32_t replicas, bool is_created)
{
	uint8_t key[STORE_KEY_MAX];
	const char mark[MARK_BYTES] = { (char)replicas, is_created };
	struct fsm_recovery hold;
	if (format_of(a) < FSM_FORMAT_6 || id.len > INCARNATION_LEN)
		return 0;
	const int rc = fsm_get_recovery(a->txn, &hold);
	if (rc || !hold.index)
		return rc;
	return fsm_put(a, STORE_X_RECOVERY, recovery_topic_key(key, MARK_GUESSED, topic, id),
	               (struct str){ mark, sizeof(mark) }, 0);
}

uint32_t guesses_min_in_sync(struct store_txn *txn, uint32_t replicas)
{
	return fsm_get_format(txn) < FSM_FORMAT_9 ? 1 : (uint32_t)topic_default_min_in_sync(replicas);
}

/* Counts the logs that end in the newest epoch of the first row's partition, or returns 0 if all are empty. */
static uint32_t count_current_logs(const struct inventory_row *rows, size_t count)
{
	const struct fsm_log *newest = &rows[0].log;
	uint32_t current = 0;
	for (size_t i = 1; i < count; i++)
		if (fsm_log_end_cmp(rows[i].log.end, newest->end) > 0)
			newest = &rows[i].log;
	if (newest->end.leo == 0)
		return 0;
	if (newest->unreplicated || newest->end.epoch == 0)
		return 1;
	for (size_t i = 0; i < count; i++)
		current += rows[i].log.end.epoch == newest->end.epoch;
	return current;
}

/* A recent move also leaves an additional log, but seldom for most partitions of a topic. */
static uint32_t find_reported_replicas(const struct inventory_row *rows, size_t count, int64_t replicas)
{
	size_t written = 0, exceeding = 0;
	uint32_t least = FSM_REPLICAS_MAX;
	for (size_t first = 0, end = 0; first < count; first = end) {
		while (end < count && rows[end].partition == rows[first].partition)
			end++;
		const uint32_t logs = count_current_logs(rows + first, end - first);
		written += logs > 0;
		exceeding += logs > replicas;
		if (logs > replicas && logs < least)
			least = logs;
	}
	return exceeding > 0 && 2 * exceeding >= written ? least : 0;
}

/* The entry type that raises a held topic's replica count notes a guess, even if the count is from the record. */
static bool is_recorded_count(struct store_txn *txn, struct arena *arena, const struct fsm_topic *topic, uint32_t count)
{
	struct retained_topic record;
	return retained_get_any(txn, topic->name, fsm_topic_id(topic->record), arena, &record) == 0 &&
	       record.options.replicas == count;
}

int guesses_load(struct store_txn *txn, struct arena *arena, const struct fsm_topic *topic,
                 const struct inventory_row *rows, size_t count, struct topic_guesses *out)
{
	uint8_t key[STORE_KEY_MAX];
	const struct str id = fsm_topic_id(topic->record);
	struct topic_extra extra;
	struct topic record;
	struct str mark;
	*out = (struct topic_guesses){ .topic = topic->name, .partitions = topic->partition_count };
	int rc = fsm_get_topic_extra(txn, topic->name, arena, &extra);
	if (rc || id.len > INCARNATION_LEN)
		return rc;
	out->replicas = (uint32_t)extra.replicas;
	out->min_in_sync = (uint32_t)(extra.min_in_sync_wanted ? extra.min_in_sync_wanted : topic_min_in_sync(&extra));
	out->labels = extra.labels;
	out->reported_replicas = find_reported_replicas(rows, count, extra.replicas);
	rc = store_get(txn, STORE_X_RECOVERY, recovery_topic_key(key, MARK_GUESSED, topic->name, id), &mark);
	if (rc)
		return rc == ERR_NOTFOUND ? 0 : rc;
	if (mark.len != MARK_BYTES)
		return ERR_CORRUPT;
	out->guessed_replicas = (uint8_t)mark.p[0];
	out->is_created = mark.p[1];
	if (!out->is_created && is_recorded_count(txn, arena, topic, out->guessed_replicas))
		out->guessed_replicas = 0;
	rc = record_read_json(&topic_type, topic->record, arena, &record, NULL, NULL);
	out->retention_ms = rc ? 0 : record.retention_ms;
	return rc;
}
