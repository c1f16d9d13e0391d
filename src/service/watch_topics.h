/* service/watch_topics.h - the topic lines of a watch with `topics_of`.
 *
 * A client keeps a topic for as long as an assignment of it names the member. The stream sends the topic before such an
 * assignment, unless the client is known to have it, and again after each change. The record comes from the current
 * state, so it can be newer than its line's index, but never older.
 * Thread: the http thread that owns the struct svc.
 */
#ifndef SERVICE_WATCH_TOPICS_H
#define SERVICE_WATCH_TOPICS_H

#include "service/watch.h"

#define SVC_SENT_TOPICS 4096 /* A broker has 3,000 topics in a fleet of a million partitions. */

/* Hashes of topics that the client has. It is only a cache: a topic that is missing here is sent again. */
struct svc_sent_topics {
	uint64_t slots[SVC_SENT_TOPICS];
};

void svc_sent_topics_add(struct svc_sent_topics *sent, struct str topic);

/* Call for each change, in order. 0: send `record` under the key `topic` first; ERR_NOTFOUND: there is nothing to send;
 * otherwise the replica cannot be read. `record` is valid until the next call. */
MUST_CHECK int svc_watch_topic_for(struct svc *s, const struct svc_watch *w, struct svc_sent_topics *sent,
                                   const struct fsm_change *c, struct str *topic, struct str *record);

#endif /* SERVICE_WATCH_TOPICS_H */
