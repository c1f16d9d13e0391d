/* fsm/changes/changes_internal.h - how commands record changes, and how those are published. */
#ifndef FSM_CHANGES_CHANGES_INTERNAL_H
#define FSM_CHANGES_CHANGES_INTERNAL_H

#include "fsm/fsm_internal.h"

struct packed;

/* ---- collect.c: the changes that an entry sends to watchers ---- */

/* A change of `key`. A record that is empty is the one that the entry leaves; `members`: see struct fsm_change. */
void notes_add(struct apply *a, enum fsm_domain domain, enum fsm_op op, struct str key, struct str record,
               struct str members);
/* A delete of `key`, whose last record is `record` (empty: nothing to show). */
void notes_gone(struct apply *a, enum fsm_domain domain, struct str key, struct str record, struct str members);
/* Who holds a partition before and after a change of its row. */
void notes_holders(struct apply *a, const struct place *before, const struct place *now);
/* The servers that differ between two configurations. */
void notes_servers(struct apply *a, const struct raft_conf *before, const struct raft_conf *now);
void notes_put_server(const struct raft_server *s, struct buf *out);
/* The partitions of a topic that differ between the two lists. */
MUST_CHECK int notes_partitions(struct apply *a, struct str topic, struct str id, const struct packed *before,
                                const struct packed *now);
/* A topic and the number behind it, of "orders/3". */
bool notes_split_row(struct str key, struct str *topic, uint32_t *number);
/* The record under `key` of a domain, as the transaction has it now, appended; ERR_NOTFOUND: nothing to show. */
MUST_CHECK int notes_render(struct store_txn *txn, struct arena *arena, enum fsm_domain domain, struct str key,
                            struct buf *out);
/* Ends an entry: of the notes from offset `from` on, one for each key, with the records as they are now. */
MUST_CHECK int notes_seal(struct apply *a, size_t from);

/* ---- change_record.c ---- */

/* Append the compact record of a partition, up to its replicas. False: only JSON will do. */
MUST_CHECK bool change_put_short(struct buf *out, raft_index index, struct str topic_id, const struct fsm_owner *o,
                                 bool alive, bool shows_log_epoch);

/* ---- changes.c ---- */

struct change_note {
	raft_index index;
	enum fsm_domain domain;
	enum fsm_op op;
	struct str key, record, members;
	bool of_workers;
};
/* `bytes`: more than this is kept only for the newest entries' sake; 0 = default. */
struct changes *changes_new(size_t bytes, raft_index floor);
void changes_free(struct changes *c); /* no place may be left; accepts NULL */
void changes_encode(struct buf *notes, const struct change_note *n);
/* Walks encoded notes; the first time *at is 0. False: the end. The strings point into `notes`. */
bool changes_decode(const struct buf *notes, size_t *at, struct change_note *out);
void changes_publish(struct changes *c, const struct buf *notes);
void changes_restart(struct changes *c, raft_index floor);
bool changes_are_read(struct changes *c); /* somebody has a place in the list */

#endif /* FSM_CHANGES_CHANGES_INTERNAL_H */
