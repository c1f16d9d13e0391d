/* Entity tags and the If-Match and If-None-Match preconditions. etag.c describes the format. */
#ifndef SERVICE_ETAG_H
#define SERVICE_ETAG_H

#include "fsm/changes/changes.h"
#include "service/service.h"

/* Tag of a record: `own` bytes of the answer are the record with what veena adds to it, the rest is joined from others.
 */
void svc_etag_record(struct svc_answer *a, size_t own);
/* Tag of numbers: a version or a hash stands for the record's own, another for what is joined. */
void svc_etag_number(struct svc_answer *a, uint64_t own, uint64_t joined);
/* Such a hash of an answer that holds what is no part of its state, ages for example: folds in the part of the body
 * from `from` to its end, piece by piece. */
uint64_t svc_etag_fold(uint64_t so_far, const struct svc_answer *a, size_t from);
/* Tag of a list whose lines come from these domains. True: the client has it, `a` is the 304. */
bool svc_etag_list(struct store_txn *txn, const struct svc_request *rq, const enum fsm_domain *domains, size_t count,
                   struct svc_answer *a, int *rc);
/* The same of a list that has a version of its own. */
bool svc_etag_index(const struct svc_request *rq, raft_index changed, struct svc_answer *a);

static inline bool svc_is_conditional(const struct svc_request *rq)
{
	return rq->if_match.p || rq->if_none_match.p;
}

/* Turn a finished read into a 304, 412 or 400, as its preconditions require. */
void svc_etag_check_read(const struct svc_request *rq, struct svc_answer *a);

enum svc_precondition { SVC_PRECONDITION_MET, SVC_PRECONDITION_FAILED, SVC_PRECONDITION_UNREADABLE };
/* `own` is the record's number, or the hash of what svc_etag_record took for its own. UNREADABLE: `a` is the 400. */
enum svc_precondition svc_etag_check_write(const struct svc_request *rq, uint64_t own, struct svc_answer *a);

#endif /* SERVICE_ETAG_H */
