/* The status of drains.
 *
 *   x_pending   "drain" \0 member \0 0 -> struct fsm_drain as MessagePack */
#include "fsm/members/drains.h"

#include "fsm/members/members_internal.h"
#include "fsm/partitions/partitions_internal.h"
#include "model/rules.h"

static const struct field drain_fields[] = {
	FIELD(U64, fsm_drain, rank, "rank", 0),
	FIELD(U64, fsm_drain, replicas, "replicas", 0),
	FIELD(U64, fsm_drain, bytes, "bytes", 0),
	FIELD(STR, fsm_drain, code, "code", FIELD_OMITEMPTY),
	FIELD(STR, fsm_drain, message, "message", FIELD_OMITEMPTY),
};
static const struct record_type drain_type = RECORD_TYPE("drain", fsm_drain, drain_fields);

int fsm_get_drain(struct store_txn *txn, struct str id, struct fsm_drain *out)
{
	uint8_t key[STORE_KEY_MAX];
	struct arena unused = { 0 }; /* The strings point into the row. */
	struct str row;
	struct err e;
	int rc = store_get(txn, STORE_X_PENDING, key_held(key, PENDING_DRAIN, id, 0), &row);
	*out = (struct fsm_drain){ 0 };
	if (rc == 0)
		rc = record_read_mp(&drain_type, row.p, row.len, &unused, out, &e);
	arena_fini(&unused);
	return rc == ERR_NOTFOUND ? 0 : rc;
}

int drain_forget(struct apply *a, struct str id)
{
	uint8_t key[STORE_KEY_MAX];
	return rule_member_id(id) ? fsm_del(a, STORE_X_PENDING, key_held(key, PENDING_DRAIN, id, 0)) : 0;
}

/* A drain that has ended is skipped, because the entry may carry the status of others. */
int fsm_drain_status(struct apply *a, const void *command)
{
	const struct cmd_drain_status *c = command;
	uint8_t key[STORE_KEY_MAX];
	struct fsm_member_counts counts;
	struct fsm_drain d;
	struct member m;
	if (!rule_member_id(c->id) || c->code.len > OBSTACLE_CODE_MAX || c->message.len > OBSTACLE_MESSAGE_MAX)
		return FSM_INVALID;
	int rc = member_load(a, c->id, &m);
	if (rc || !m.draining || is_judging(a))
		return rc == FSM_MEMBER_NOT_FOUND ? 0 : rc;
	rc = fsm_get_drain(a->txn, c->id, &d);
	if (rc == 0)
		rc = fsm_get_member_counts(a->txn, c->id, &counts);
	if (rc)
		return rc;
	if (d.rank == 0) {
		d.rank = a->index + (c->yields ? FSM_DRAIN_YIELDS : 0);
		d.replicas = fsm_member_replicas(&counts);
		d.bytes = c->bytes;
	}
	d.code = c->code;
	d.message = c->message;
	buf_clear(&a->value);
	record_write_mp(&drain_type, &d, &(struct mp_writer){ &a->value });
	return fsm_put(a, STORE_X_PENDING, key_held(key, PENDING_DRAIN, c->id, 0),
	               (struct str){ (const char *)a->value.data, a->value.len }, 0);
}

bool fsm_member_bytes(struct store_txn *txn, struct fsm_reports *reports, struct str id, uint64_t *out)
{
	struct fsm_report_key key = { .kind = FSM_REPORT_PARTITION_STATS };
	struct fsm_place_iter it = { 0 };
	struct fsm_topic t = { 0 };
	struct fsm_place at;
	uint64_t replicas = 0, reported = 0, bytes;
	int rc = fsm_reports_ever_had_load(reports) ? fsm_held_open(&it, txn, id, NULL) : ERR_NOTFOUND;
	*out = 0;
	while (rc == 0 && (rc = fsm_place_next(&it, &at)) == 0) {
		if (at.roles == FSM_ROLE_TARGET)
			continue;
		if (!str_eq(t.name, at.topic) && fsm_get_topic(txn, at.topic, &t) == 0)
			key.subject = fsm_topic_key_of(t.name, fsm_topic_id(t.record));
		key.partition = at.partition;
		replicas++;
		if (str_eq(t.name, at.topic) && fsm_stats_get_bytes(reports, key, &bytes)) {
			*out += bytes;
			reported++;
		}
	}
	fsm_place_close(&it);
	*out += reported ? *out / reported * (replicas - reported) : 0;
	return reported > 0;
}
