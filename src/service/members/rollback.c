#include "service/members/rollback.h"

#include "fsm/recovery/recovery.h"
#include "service/reads.h"

/* A follower may have applied more than this leader, so only the command's own index proves a rollback. */
void svc_rollback_build(struct svc *s, const struct svc_request *rq, struct str member, struct entry_builder *b)
{
	if (rq->seen_index > fsm_reader_index(&s->reader) && svc_names_this_cluster(s, rq) &&
	    !node_held_back_by(svc_node_status(s, NULL), CMD_MEMBER_SEEN))
		entry_builder_add(b, CMD_MEMBER_SEEN, &(struct cmd_member_seen){ member, rq->seen_index });
}

void svc_rollback_propose(struct svc *s, const struct svc_request *rq, struct str member)
{
	const struct entry_header header = { .actor = svc_actor(&rq->principal), .origin = str_of(rq->origin) };
	struct node_proposal proposal = { .max_type = CMD_MEMBER_SEEN };
	struct entry_builder b;

	entry_builder_init(&b);
	svc_rollback_build(s, rq, member, &b);
	if (b.count > 0 && entry_builder_finish(&b, &header, &proposal.entry, NULL) == 0 &&
	    !node_propose(s->shared->node, &proposal))
		log_warn("recovery.rollback_unrecorded", "member=" STR_FMT " reason=overloaded", STR_ARG(member));
	entry_builder_fini(&b);
}

void svc_put_recovery_terms(struct store_txn *txn, struct str member, struct json_writer *w)
{
	struct fsm_recovery hold;

	/* If the state cannot be read, `rolled_back` stops the broker until its next heartbeat. */
	if (!txn || fsm_get_recovery(txn, &hold) != 0 || (hold.rolled_back && fsm_member_is_ahead(txn, member))) {
		json_field_bool(w, "rolled_back", true);
	} else if (hold.index) {
		json_key(w, "recovery");
		json_begin_object(w);
		json_field_u64(w, "index", hold.restored ? hold.index : 0);
		json_field_bool(w, "inventory_wanted", !fsm_member_has_reported(txn, member));
		json_end_object(w);
	}
}
