/* control/control_internal.h - the lanes and their schedulers. */
#ifndef CONTROL_CONTROL_INTERNAL_H
#define CONTROL_CONTROL_INTERNAL_H

#include "control/control.h"
#include "control/controllers/controllers.h"
#include "control/controllers/scheduler.h"

#define REQUESTS_MAX 256 /* questions waiting at once; more are answered "not now" and created unplaced */
struct requests {
	struct control *control;
	struct lane lane;
	struct queue *queue;                         /* of struct svc_placement * */
	struct svc_placement *waiting[REQUESTS_MAX]; /* in order of arrival */
	size_t waiting_count;
	bool has_dir;              /* policies may come from files */
	uint64_t forming_since_ms; /* 0: not forming when last looked */
	raft_index awaited_index;  /* the log's end when the waiting requests first lacked members; 0: they do not */
	struct queue *schemas;     /* of struct svc_schema_question * */
	struct queue *rollbacks;   /* of struct svc_policy_question * */
	struct admissions admissions;
};

struct control {
	struct node *node;
	char *policy_dir; /* NULL: there is none */
	struct fsm_reports *reports;
	struct fsm_progress *log_ends;
	int64_t flags[FSM_SETTING_COUNT];   /* values of the settings that are not patched */
	_Atomic raft_index loaded_policies; /* the version of FSM_DOMAIN_POLICIES that the failover lane has loaded */
	_Atomic bool has_loaded_policies;   /* That has been the newest one since this server caught up. */
	_Atomic uint64_t leading_since_ms;  /* monotonic */
	struct decisions *decisions;
	struct lane_host host; /* server_host, with the options' serve_trial */
	struct lane_shared shared;
	struct requests requests;
	struct passes passes, failover;
	struct heartbeats heartbeats;
};

/* past_view.c: see svc_control_put_past_view and svc_control_put_past_policy. */
MUST_CHECK int past_view_put(void *control, const struct svc_past_view *past, struct json_writer *w);
void past_view_put_policy(void *control, struct store_txn *txn, enum policy_kind kind, const char *key,
                          struct json_writer *w);

void requests_init(struct requests *r, struct control *c, const char *policy_dir);
void requests_fini(struct requests *r);
uint64_t requests_turn(struct requests *r, uint64_t now_ms);
bool requests_place(void *arg, struct svc_placement *p); /* the svc_placer; arg = struct requests */

extern const struct lane_host server_host; /* Its state is the struct control. */

void report_register(struct control *c); /* offers status and metrics to the service */

#endif /* CONTROL_CONTROL_INTERNAL_H */
