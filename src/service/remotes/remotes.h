/* service/remotes/remotes.h - what the reads and the writes of remotes share.   Thread: its http thread. */
#ifndef SERVICE_REMOTES_REMOTES_H
#define SERVICE_REMOTES_REMOTES_H

#include "fsm/remotes/remotes.h"
#include "model/remotes.h"
#include "service/remotes/keyring.h"
#include "service/write.h"

/* Remotes hold passwords: with auth off they are not there. False: `a` is the 403. */
bool svc_remotes_allowed(const struct svc *s, struct svc_answer *a);
/* ---- remotes_guard.c: false or FAILED fills `a` ---- */

#define SVC_REMOTE_WRITES_MAX 10       /* that come to an entry, a minute and server they came through */
#define SVC_REMOTE_CHILD_WRITES_MAX 60 /* the same for children on remotes */

/* Is this a place that the settings let remotes point to? */
bool svc_remote_check_url(const struct svc *s, struct str url, struct svc_answer *a);
/* May nobody else have read the password of this request? */
bool svc_remote_check_transport(const struct svc_request *rq, struct svc_answer *a);
/* Is every server one that may hold a password? The leader's to ask. */
enum svc_verdict svc_remote_check_members(struct svc_task *t, struct svc_answer *a);
/* Not too many a minute? The last thing of a check; a task counts once. */
enum svc_verdict svc_remote_rate_limit(struct svc_task *t, bool is_child, bool *counted, struct svc_answer *a);

struct remote_limiter *svc_remote_limiter_new(void);
void svc_remote_limiter_free(struct remote_limiter *p); /* accepts NULL */

enum svc_remote_member { SVC_REMOTE_MEMBER_FIT, SVC_REMOTE_MEMBER_SILENT, SVC_REMOTE_MEMBER_OPEN /* auth off */ };
/* What the leader knows of conf.servers[at]. */
enum svc_remote_member svc_remote_member_state(const struct node_status *st, uint32_t at);

/* ---- remotes.c ---- */

/* One remote as an answer shows it, without the brace that closes it: of the password, what tells nothing. */
void svc_put_remote_open(const struct remote *r, struct json_writer *w);
/* What its password is bound to; borrowed from `r` and the arena. */
struct cmd_sealed_tuple svc_remote_tuple(const struct remote *r, struct arena *arena);
/* Those that use it, as "parent/child" in order: `,"links":[...]`. Non-zero: ERR_* of the store. */
MUST_CHECK int svc_put_remote_links(struct store_txn *txn, struct str remote, struct arena *arena,
                                    struct json_writer *w);

#endif /* SERVICE_REMOTES_REMOTES_H */
