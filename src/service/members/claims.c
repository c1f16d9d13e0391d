#include "service/members/claims.h"

#include "base/log.h"
#include "fsm/members/claims.h"

void svc_claim_record(struct svc_task *t, struct str id, struct str store_id)
{
	const struct entry_header header = { .actor = svc_actor(&t->rq.principal), .origin = str_of(t->rq.origin) };
	/* The last heartbeat of a broker that has just died may still wait to share an entry. The claim joins that
	 * entry, because overtaking it would make a replacement look like a duplicate. */
	struct node_proposal proposal = { .max_type = CMD_STORE_CLAIM, .urgent = true, .share_ms = 1 };
	struct entry_builder b;
	struct store_txn *txn;
	struct err e;

	if (store_id.len == 0 || fsm_read(&t->svc->reader, &txn, &e) != 0 || fsm_get_store_claim(txn, id, store_id))
		return;
	entry_builder_init(&b);
	entry_builder_add(&b, CMD_STORE_CLAIM, &(struct cmd_store_claim){ id, store_id });
	if (entry_builder_finish(&b, &header, &proposal.entry, NULL) == 0 &&
	    !node_propose(t->svc->shared->node, &proposal))
		log_debug("member.claim_unrecorded", "member=" STR_FMT " reason=overloaded", STR_ARG(id));
	entry_builder_fini(&b);
}
