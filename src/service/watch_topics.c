#include "service/watch_topics.h"

#include <string.h>

#include "service/auth/auth.h"

void svc_sent_topics_add(struct svc_sent_topics *sent, struct str topic)
{
	const uint64_t hash = fsm_hash(topic);

	sent->slots[hash % SVC_SENT_TOPICS] = hash;
}

/* A change is published after its commit but before the applied index moves, so an open transaction may predate it. */
static int read_at_least(struct svc *s, raft_index index, struct store_txn **txn)
{
	struct err e = { 0 };

	if (fsm_reader_index(&s->reader) < index)
		fsm_read_end(&s->reader);
	return fsm_read(&s->reader, txn, &e);
}

static int render(struct store_txn *txn, struct str topic, struct buf *record)
{
	struct arena arena = { 0 };
	const int rc = fsm_watched_topic_config(txn, &arena, topic, record);

	arena_fini(&arena);
	return rc;
}

int svc_watch_topic_for(struct svc *s, const struct svc_watch *w, struct svc_sent_topics *sent,
                        const struct fsm_change *c, struct str *topic, struct buf *record)
{
	const bool is_assignment = c->domain == FSM_DOMAIN_ASSIGNMENTS;
	const struct str member = str_of(w->topics_of);
	struct store_txn *txn;

	if (is_assignment ? !svc_watch_includes(c->members, w->topics_of)
	                  : !(SVC_WATCH_CONFIG & 1u << c->domain) || c->op != FSM_OP_PUT)
		return ERR_NOTFOUND;
	*topic = (struct str){ c->key.p, strcspn(c->key.p, "/") };
	const uint64_t hash = fsm_hash(*topic);
	uint64_t *slot = &sent->slots[hash % SVC_SENT_TOPICS];
	const bool is_sent = *slot == hash;

	if (is_assignment && !fsm_change_names(c, member)) {
		*slot = is_sent ? 0 : *slot; /* This may have been the member's last partition of the topic. */
		return ERR_NOTFOUND;
	}
	if (is_assignment && is_sent)
		return ERR_NOTFOUND;
	int rc = read_at_least(s, c->index, &txn);

	if (rc == 0 && !is_assignment && !is_sent)
		rc = fsm_find_held_topic(txn, member, *topic);
	if (rc == 0)
		rc = render(txn, *topic, record);
	/* Only an assignment makes the client keep the topic. */
	if (rc == 0 && is_assignment)
		*slot = hash;
	return rc;
}
