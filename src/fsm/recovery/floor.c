#include "fsm/recovery/floor.h"

#include <inttypes.h>
#include <stdio.h>

#include "fsm/topics/topics.h"

enum floor_setting { REPLICAS, MIN_IN_SYNC, RETENTION, SETTING_COUNT };

#define NAME(text)                                                                                                     \
	{                                                                                                              \
		text, sizeof(text) - 1                                                                                 \
	}
static const struct str names[SETTING_COUNT] = { NAME("replicas"), NAME("min_in_sync"), NAME("retention_ms") };
const struct str_list floor_settings = { names, SETTING_COUNT };

/* A retention of 0 keeps the records forever. */
static bool is_shorter(int64_t retention_ms, int64_t other_ms)
{
	return retention_ms != 0 && (other_ms == 0 || retention_ms < other_ms);
}

static int64_t raise_to(int64_t value, int64_t floor, int64_t limit)
{
	if (floor > limit)
		floor = limit;
	return value > floor ? value : floor;
}

static void raise_min_in_sync(struct topic_extra *options, const struct topic_extra *recorded)
{
	const int64_t minimum = raise_to(topic_min_in_sync(options), topic_min_in_sync(recorded), options->replicas);
	const int64_t wanted = raise_to(options->min_in_sync_wanted, recorded->min_in_sync_wanted, options->replicas);
	options->min_in_sync = minimum;
	/* A pending value replaces the minimum when it takes effect, so one that is no higher must go. */
	options->min_in_sync_wanted = wanted > minimum ? wanted : 0;
}

int floor_plan(struct store_txn *txn, struct arena *arena, const struct cmd_recovery_topic *adopt,
               const struct retained_topic *record, const struct str_list *kept, struct floor_plan *out)
{
	struct fsm_topic stored;
	int rc = fsm_get_topic(txn, adopt->topic, &stored);
	if (rc == 0)
		rc = fsm_get_topic_extra(txn, adopt->topic, arena, &out->old_options);
	if (rc)
		return rc;
	if (record_read_json(&topic_type, stored.record, arena, &out->topic, NULL, NULL) != 0)
		return ERR_CORRUPT;
	out->topic.id = adopt->id;
	out->topic.partitions = adopt->partitions;
	out->options = out->old_options;
	if (!recovery_list_has(kept, names[REPLICAS]) && out->options.replicas < record->options.replicas)
		out->options.replicas = record->options.replicas;
	if (!recovery_list_has(kept, names[MIN_IN_SYNC]))
		raise_min_in_sync(&out->options, &record->options);
	out->raises_retention =
	    !recovery_list_has(kept, names[RETENTION]) && is_shorter(out->topic.retention_ms, record->retention_ms);
	if (out->raises_retention)
		out->topic.retention_ms = record->retention_ms;
	return 0;
}

void floor_add_commands(const struct floor_plan *plan, struct entry_builder *commands)
{
	const struct topic_extra *old = &plan->old_options;
	const struct topic_extra *now = &plan->options;
	const struct str name = plan->topic.name;
	const struct str id = plan->topic.id;
	if (now->replicas != old->replicas)
		entry_builder_add(commands, CMD_RECOVERY_REPLICAS,
		                  &(struct cmd_topic_replicas){ name, id, .replicas = { now->replicas, .set = true } });
	if (topic_min_in_sync(now) != topic_min_in_sync(old)) {
		char text[24];
		snprintf(text, sizeof(text), "%" PRId64, topic_min_in_sync(now));
		const struct str_pair option = { STR_LIT("min_in_sync"), str_of(text) };
		entry_builder_add(commands, CMD_TOPIC_OPTIONS, &(struct cmd_topic_options){ name, id, { &option, 1 } });
	}
	if (now->min_in_sync_wanted != old->min_in_sync_wanted)
		entry_builder_add(commands, CMD_MIN_IN_SYNC_WANTED,
		                  &(struct cmd_min_in_sync_wanted){ name, id, .min_in_sync = now->min_in_sync_wanted });
	if (plan->raises_retention)
		entry_builder_add(commands, CMD_TOPIC_UPDATE_IF,
		                  &(struct cmd_topic_update_if){ .topic = plan->topic, .expect_id = id });
}
