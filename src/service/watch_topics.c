#include "service/watch_topics.h"

#include <string.h>

#include "fsm/topics/topics.h"
#include "service/auth/auth.h"

#define WAYS 8

/* The slot that has this hash, or else the one that it should take. */
static uint64_t *find_slot(struct svc_sent_topics *sent, uint64_t hash)
{
	uint64_t *set = &sent->slots[hash % SVC_SENT_TOPICS / WAYS * WAYS], *spare = &set[hash % WAYS];

	for (size_t i = 0; i < WAYS; i++) {
		if (set[i] == hash)
			return &set[i];
		spare = set[i] ? spare : &set[i];
	}
	return spare;
}

void svc_sent_topics_add(struct svc_sent_topics *sent, struct str topic)
{
	const uint64_t hash = fsm_hash(topic);

	*find_slot(sent, hash) = hash;
}

/* A change is published after its commit but before the applied index moves, so an open transaction may predate it. */
static int read_at_least(struct svc *s, raft_index index, struct store_txn **txn)
{
	struct err e = { 0 };

	if (fsm_reader_index(&s->reader) < index)
		fsm_read_end(&s->reader);
	return fsm_read(&s->reader, txn, &e);
}

/* Fills s->watched_topic from the open transaction. */
static int render(struct svc *s, struct store_txn *txn, struct str topic)
{
	struct svc_watched_topic *last = &s->watched_topic;
	struct arena arena = { 0 };
	struct fsm_topic t;

	if (last->state == fsm_reader_index(&s->reader) &&
	    str_eq(topic, (struct str){ (const char *)last->name.data, last->name.len }))
		return 0;
	buf_clear(&last->name);
	buf_clear(&last->record);
	int rc = fsm_get_topic(txn, topic, &t);

	if (rc == 0)
		rc = fsm_watched_topic_config(txn, &arena, topic, &last->record);
	arena_fini(&arena);
	if (rc)
		return rc;
	buf_put(&last->name, topic.p, topic.len);
	last->state = fsm_reader_index(&s->reader);
	last->created = t.schema_version == 0 ? t.changed.schema : 0; /* Without a schema, that dates the create. */
	return 0;
}

int svc_watch_topic_for(struct svc *s, const struct svc_watch *w, struct svc_sent_topics *sent,
                        const struct fsm_change *c, struct str *topic, struct str *record)
{
	const bool is_assignment = c->domain == FSM_DOMAIN_ASSIGNMENTS;
	const struct str member = str_of(w->topics_of);
	struct store_txn *txn;

	if (is_assignment ? !svc_watch_includes(c->members, w->topics_of)
	                  : !(SVC_WATCH_CONFIG & 1u << c->domain) || c->op != FSM_OP_PUT)
		return ERR_NOTFOUND;
	*topic = (struct str){ c->key.p, strcspn(c->key.p, "/") };
	const uint64_t hash = fsm_hash(*topic);
	uint64_t *slot = find_slot(sent, hash);
	const bool is_sent = *slot == hash;

	if (is_assignment && !fsm_change_names(c, member)) {
		*slot = is_sent ? 0 : *slot; /* This may have been the member's last partition of the topic. */
		return ERR_NOTFOUND;
	}
	if (is_assignment && is_sent)
		return ERR_NOTFOUND;
	int rc = read_at_least(s, c->index, &txn);

	if (rc == 0)
		rc = render(s, txn, *topic);
	/* A new topic is sent with its assignments, which follow. */
	if (rc == 0 && !is_assignment && !is_sent)
		rc = s->watched_topic.created == c->index ? ERR_NOTFOUND : fsm_find_held_topic(txn, member, *topic);
	if (rc == 0)
		*record = (struct str){ (const char *)s->watched_topic.record.data, s->watched_topic.record.len };
	/* Only an assignment makes the client keep the topic. */
	if (rc == 0 && is_assignment)
		*slot = hash;
	return rc;
}
