/* model/policies.h - policies that are pushed: their kinds, what is stored of a version, what requests about them say.
 *
 * Thread: any; tables are constant.
 */
#ifndef MODEL_POLICIES_H
#define MODEL_POLICIES_H

#include <stdint.h>

#include "codec/field.h"

enum policy_kind_flag {
	POLICY_PAUSABLE = 1,
	POLICY_IN_REQUEST = 2, /* a client waits for it, so it gets the smaller budget */
	POLICY_FALLS_BACK = 4, /* if it fails, another version decides; without this flag nothing happens */
};

/* The table of policy kinds; the columns are those of struct policy_kind_info. Add new kinds at the end. */
#define POLICY_KIND_MAP(X)                                                                                             \
	X(PLACEMENT, "placement", "place", "topic", "nothing is placed",                                               \
	  POLICY_FALLS_BACK | POLICY_PAUSABLE | POLICY_IN_REQUEST)                                                     \
	X(REBALANCE, "rebalance", "plan", "cluster", "nothing is moved", POLICY_PAUSABLE)                              \
	X(LIVENESS, "liveness", "rules", "member", "not dead", POLICY_FALLS_BACK | POLICY_PAUSABLE)                    \
	X(DRAIN, "drain", "finished", "member", "not finished", POLICY_PAUSABLE)                                       \
	X(FAILOVER, "failover", "elect", "assignment", "no leader is chosen", POLICY_FALLS_BACK | POLICY_PAUSABLE)     \
	X(SCHEMA, "schema", "compatible", "new", "compatible", POLICY_IN_REQUEST)                                      \
	X(ADMISSION, "admission", "admit", "request", "admitted", POLICY_PAUSABLE | POLICY_IN_REQUEST)                 \
	X(LAYOUT, "layout", "goals", "cluster", "nothing is moved", 0)

enum policy_kind {
#define POLICY_KIND_ENUM(id, ...) POLICY_##id,
	POLICY_KIND_MAP(POLICY_KIND_ENUM)
#undef POLICY_KIND_ENUM
	    POLICY_KIND_COUNT
};

struct policy_kind_info {
	const char *name;
	const char *function; /* the Lua function that the policy must have; for liveness, a list */
	const char *subject;  /* what one call is about: the field that names it in a trial run, or "cluster" */
	const char *idle;     /* the meaning of a result without intents */
	unsigned flags;       /* enum policy_kind_flag */
};
extern const struct policy_kind_info policy_kinds[POLICY_KIND_COUNT];

const char *policy_kind_name(enum policy_kind k);    /* "placement" */
const char *policy_field_type(const char *function); /* "function" or "list" */
bool policy_kind_find(struct str name, enum policy_kind *out);
/* This and the kind's name are the actor of the entries that a policy decides. */
#define POLICY_ACTOR_PREFIX "policy:"
bool policy_kind_of_actor(struct str actor, enum policy_kind *out);

#define POLICY_MODULES_MAX 32        /* of one version */
#define POLICY_PARAMS_MAX 65536      /* bytes of JSON */
#define POLICY_NOTE_MAX 1024         /* bytes */
#define POLICY_REASON_MAX 256        /* of a pause */
#define CONTROL_PAUSE_MAX_S 31536000 /* a year */
#define POLICY_SOURCE_MAX 524288u    /* bytes of one text; all of a request fit into its body */

bool rule_policy_module(struct str name); /* NAME of lib.NAME: 1 to 48 of a-z 0-9 _ */

/* One version of one kind, as stored. What was pushed at once has one number. */
struct policy_version {
	uint64_t version;  /* of all kinds together, from 1 */
	struct str source; /* p NULL: from here on the file, or what is shipped */
	struct str_map lib;
	struct str author, note;
	int64_t at_ms;
	uint64_t copy_of;  /* a rollback to this one; 0 = none */
	struct str params; /* a JSON object of parameter overrides, or empty */
	/* The fleet settings that this version stored, and the values that a rollback restores. */
	struct str_map settings, replaced_settings;
	struct str engine; /* "current", which 0.8.0 needs. It also wrote "0.3.0", and nothing before format 5. */
	/* Of a rebalance policy with rules: its effective parameters as a JSON object, with which the core plans the
	 * repairs if it no longer loads. Otherwise empty. */
	struct str repair_params;
	/* The other kinds that the deploy included without a change. Their rollback keeps them. From format 7 on. */
	struct str_list unchanged_kinds;
};

/* An operator's brake on a kind. */
struct control_pause {
	struct str kind, reason, author;
	int64_t at_ms;
	int64_t until_ms; /* 0 = until it is taken back */
};

/* ---- bodies ---- */

struct policy_put {
	struct str source;
	struct str_map lib; /* absent: those of the version before */
	struct str params;  /* JSON: overrides to change in the same version */
	struct str note;
	struct opt_u64 expected_version;
};

struct policies_put {
	struct str_map kinds, lib;
	struct str_list unchanged_kinds; /* as in struct policy_version */
	struct str note;
	struct opt_u64 expected_version; /* the newest of these kinds; 0 = none was pushed yet */
};

struct policy_rollback {
	struct opt_u64 version;
	struct str note;
};

struct control_pause_body {
	struct str reason;
	struct opt_i64 for_s;
	struct opt_bool abort_moves;
};

extern const struct record_type policy_version_type, control_pause_type;
extern const struct record_type policy_put_type, policies_put_type, policy_rollback_type, control_pause_body_type;

#endif /* MODEL_POLICIES_H */
