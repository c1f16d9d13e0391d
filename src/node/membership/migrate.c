/* The leader migrates the state to a newer format (fsm/formats.h) once every server supports it.
 *
 * One migration entry is in the log at a time, so client writes interleave with a long migration. */
#include "node/node_internal.h"

#include <inttypes.h>

#include "fsm/formats.h"

static void propose_step(struct node *n, unsigned type)
{
	const struct cmd_migrate c = { FSM_MIGRATE_ROWS_MAX };
	const struct entry_header h = { .origin = str_of(n->o.id) };
	struct node_proposal p = { .max_type = type, .urgent = true };
	entry_builder_clear(&n->builder);
	entry_builder_add(&n->builder, (enum command_type)type, &c);
	if (entry_builder_finish(&n->builder, &h, &p.entry, NULL) != 0 || !node_propose(n, &p))
		return; /* the next turn retries */
	node_propose_drain(n);
	node_look(n);
	n->migration.term = n->view.term;
	n->migration.index = n->view.last_index;
}

void node_migrate_turn(struct node *n)
{
	struct node_migration *m = &n->migration;
	const enum fsm_format finished = fsm_migrated_format(n->fsm);
	if (m->finished != 0 && finished > m->finished)
		log_info("format.migrated", "format=%d index=%" PRIu64, (int)finished, fsm_applied_index(n->fsm));
	m->finished = finished;
	if (finished >= FSM_FORMAT_NEWEST || n->view.role != RAFT_LEADER || n->view.transferring || n->room.shown.low ||
	    node_scrub_holds_writes(n))
		return;
	/* Before the first entry of its term is applied, a leader may not have seen that a server was rolled back. */
	const raft_index wait_for = m->term == n->view.term ? m->index : n->view.term_start;
	const struct fsm_format_info *next = &fsm_formats[finished + 1];
	if (wait_for != 0 && n->applied_told >= wait_for && node_gate_lets(n, next->last_type))
		propose_step(n, next->migrate_type);
}
