/* Compile the operation table, and define the parameters that its rows name. */
#include <string.h>

#include "fsm/changes/changes.h"
#include "model/rules.h"
#include "service/service.h"

/* clang-format off */
#define AT(name, ...) (offsetof(struct svc_request, name) + _Generic(((struct svc_request *)0)->name, __VA_ARGS__))
#define TEXT(member) .type = SVC_PARAM_TEXT, .offset = AT(member, struct str: 0)
#define NUMBER(member) .type = SVC_PARAM_NUMBER, .offset = AT(member, int64_t: 0, uint64_t: 0)
#define FLAG(member) .type = SVC_PARAM_FLAG, .offset = AT(member, bool: 0)
#define PAIR(key, value) .type = SVC_PARAM_PAIR, .offset = AT(key, struct str: 0), .second = AT(value, struct str: 0)
#define PARAM(id, name_, ...) static const struct svc_param id = { .name = name_, .description = __VA_ARGS__ }
/* clang-format on */

PARAM(topic, "topic", "Topic name", TEXT(topic));
PARAM(child, "child", "Child topic name", TEXT(child));
PARAM(partition, "partition", "Partition index", NUMBER(partition), .max = INT32_MAX, .error = "invalid partition");
PARAM(schema_version, "version", "Schema version", NUMBER(version), .min = 1, .max = INT32_MAX,
      .error = "version must be a positive integer");
PARAM(member_id, "id", "Member id", TEXT(member_id));
PARAM(server_id, "id", "Server id", TEXT(server));
PARAM(decision_id, "id", "Decision id", TEXT(id));
PARAM(remote, "name", "Remote name", TEXT(remote));
PARAM(username, "username", "User name", TEXT(user));
PARAM(token_id, "id", "Token id", TEXT(id), .valid = rule_incarnation, .error = "a token id is 16 hex digits");
PARAM(kind, "kind", "Policy kind", TEXT(kind));

PARAM(dry_run, "dry_run", "Validate the request and change nothing", FLAG(dry_run));
PARAM(topic_id, "id", "Fail unless the topic has this id", TEXT(id));
PARAM(child_id, "child_id", "Fail unless the child has this id", TEXT(child_id));
PARAM(force, "force", "Delete the remote even if children use it", FLAG(force));
PARAM(allow_fewer_replicas, "allow_fewer_replicas", "Drop the replicas that no other member can take",
      FLAG(allow_fewer_replicas));
PARAM(note, "note", "A comment for the policy's history", TEXT(note));

PARAM(limit, "limit", "Page size; the default is 100", NUMBER(limit), .min = 1, .max = SVC_LIMIT_MAX, .clamp = true,
      .error = "limit must be a positive integer");
PARAM(optional_limit, "limit", "Page size; without it, the response has all of a topic's partitions, or 10,000 moves",
      NUMBER(limit), .min = 1, .max = SVC_LIMIT_MAX, .clamp = true, .second = AT(has_limit, bool : 0),
      .error = "limit must be a positive integer");
PARAM(first_partition, "first", "Start at this partition", NUMBER(first), .max = INT32_MAX,
      .error = "first must be a partition index");
PARAM(page_token, "page_token", "The next_page_token of the previous page", TEXT(page_token));
PARAM(since, "since", "Start after this log index", NUMBER(since), .second = AT(has_since, bool : 0),
      .error = "since must be a log index (a non-negative integer)");
PARAM(since_ms, "since_ms", "The start of the period, in Unix ms; the default is the oldest possible time",
      NUMBER(since_ms), .max = INT64_MAX, .error = "since_ms must be a Unix time in milliseconds");
PARAM(until_ms, "until_ms", "The end of the period, in Unix ms; the default is now", NUMBER(until_ms), .min = 1,
      .max = INT64_MAX, .error = "until_ms must be a Unix time in milliseconds");
PARAM(worker_version, "version", "The highest version that the worker has seen", NUMBER(since),
      .error = "version must be a non-negative integer");
PARAM(prefix, "prefix", "Match topic names that start with this", TEXT(prefix));
PARAM(search, "search", "Match topic names that contain this, ignoring case", TEXT(search),
      .max = TOPIC_STORED_NAME_MAX, .error = "exceeds the maximum length of a topic name");
PARAM(topic_detail, "detail", "Count each topic's unhealthy and moving partitions", FLAG(detail));
PARAM(copying, "copying", "Match partitions that are gaining a replica", FLAG(copying));
PARAM(group_by, "group_by", "Also sum the members by the value of this tag", TEXT(tag_key));
PARAM(max_intents, "max_intents", "List at most this many matching intents of each decision", NUMBER(max_intents),
      .min = 1, .max = INT32_MAX, .error = "max_intents must be a positive integer");
PARAM(owner, "owner", "Match this owner", TEXT(owner));
PARAM(target, "target", "Match this move target", TEXT(target));
PARAM(replica, "replica", "Match partitions with a replica on this member", TEXT(replica));
PARAM(member, "member", "Match this member in any role", TEXT(member));
PARAM(label, "label", "Match this label, as KEY=VALUE", PAIR(label_key, label_value));
PARAM(tag, "tag", "Match this tag, as KEY=VALUE", PAIR(tag_key, tag_value));
PARAM(role, "role", "Match this role", TEXT(role), .values = "standalone parent child",
      .error = "role must be standalone, parent or child");
PARAM(state, "state", "Match this state", TEXT(state), .values = "placed unplaced moving leaderless owner_dead",
      .error = "state must be placed, unplaced, moving, leaderless or owner_dead");
PARAM(health, "health", "Match partitions in this condition", TEXT(health),
      .values = "offline under_replicated below_min_in_sync",
      .error = "health must be offline, under_replicated or below_min_in_sync");
PARAM(log_topic, "topic", "Match this topic", TEXT(topic), .valid = rule_stored_topic_name,
      .error = "topic must be 1 to 255 characters of A-Z a-z 0-9 . _ -");
PARAM(map_topic, "topic", "Also count and list the replicas of this topic", TEXT(topic),
      .valid = rule_stored_topic_name, .error = "topic must be 1 to 255 characters of A-Z a-z 0-9 . _ -");
PARAM(log_actor, "actor", "Match the user or controller that made the change", TEXT(user));
PARAM(bookkeeping, "bookkeeping", "Include heartbeats and reports; the default is true", FLAG(no_bookkeeping),
      .negate = true);
PARAM(decision_partition, "partition", "Match this partition of the topic", NUMBER(partition), .max = INT32_MAX,
      .needs = "topic", .error = "partition must be a number and requires topic");
PARAM(move_detail, "detail", "Add the causes, the queue, and how to unblock each blocked move", FLAG(detail),
      .bare = true);
PARAM(nodes, "nodes", "Include each server's state; the default is true", FLAG(no_nodes), .negate = true);
PARAM(policy_version, "version", "A pushed version, or 0 for the file or shipped policy", NUMBER(version),
      .max = INT64_MAX, .error = "version must be a number; 0 selects the file or built-in policy");
PARAM(lib, "lib", "Return this module of the policy", TEXT(lib));
PARAM(without, "without", "Also report whether this member can be stopped now", TEXT(member), .valid = rule_member_id,
      .error = "without must be a member id");
PARAM(status_consistency, "consistency", "Use leader to get the leader's status", .values = "leader local",
      .error = "consistency must be leader or local for this path");

/* A negative confirmation lets a broker delete data, so a malformed name must be an error and never "not found". */
PARAM(valid_topic, "topic", "Topic name", TEXT(topic), .valid = rule_stored_topic_name, .error = "invalid topic name");
PARAM(valid_member, "member", "The member that has the data", TEXT(member), .valid = rule_member_id,
      .error = "invalid member id");
PARAM(valid_topic_id, "id", "The topic id that the data belongs to", TEXT(id), .valid = rule_incarnation,
      .error = "id must be 16 hex digits; omit it if the topic has none");
PARAM(attach_epoch, "attach_epoch", "The attach epoch that the data belongs to", TEXT(attach_epoch),
      .valid = rule_incarnation, .error = "attach_epoch must be 16 hex digits; omit it if the topic has none");

/* http/params/watch.c reads `domains` and `since`. */
PARAM(domains, "domains", "Comma-separated domains to watch; the default is all");
PARAM(watch_since, "since", "Start after this log index", .type = SVC_PARAM_NUMBER);
PARAM(initial, "initial", "Send the current state first", FLAG(initial));
PARAM(allow_stale, "allow_stale", "Send the initial state even if this node is not in sync with a leader",
      FLAG(allow_stale));
PARAM(changes, "changes", "After the first table, send only the routes that have changed", FLAG(only_changes));
PARAM(cluster, "cluster", "Fail unless the cluster has this id", TEXT(cluster));
PARAM(seen_index, "seen_index", "The highest index that the broker has acted on", NUMBER(seen_index),
      .error = "seen_index must be a log index");
PARAM(key_prefix, "prefix", "Match keys that start with this", TEXT(prefix), .max = FSM_CHANGE_KEY_MAX,
      .error = "exceeds the maximum key length");
PARAM(watch_member, "member", "Match assignments that name this member", TEXT(member), .max = RAFT_NAME_MAX,
      .error = "exceeds the maximum length of a member id");
PARAM(topics_of, "topics_of", "Send only the topics in which this member has a partition, each with its schema",
      TEXT(topics_of), .valid = rule_member_id, .error = "invalid member id");

PARAM(ignored_force, "force", "Ignored; Narad clients send it", .type = SVC_PARAM_FLAG);
PARAM(ignored_detail, "detail", "Ignored; Narad clients send it", .type = SVC_PARAM_FLAG);
PARAM(ignored_partitions, "partitions", "Ignored; Narad clients send it", .type = SVC_PARAM_FLAG);

/* The last three columns are pasted to a prefix, so each accepts only its own words. A TASK row accepts only EXEMPT,
 * because admission runs in the write engine. */
#define DECLARE_BODY(record) extern const struct record_type record##_type;
#define DECLARE_OPTIONAL_BODY DECLARE_BODY
#define DECLARE_DOCUMENT(schema)
#define DECLARE_NO_BODY
#define WRITE(id, method, path, grant, handler, params, flags, responses, summary, body, ...) DECLARE_##body
#define TASK WRITE
#define READ(...)
#define PAGE(...)
#include "service/ops.def"

#define REQUEST_BODY(record) .body = (&record##_type)
#define REQUEST_OPTIONAL_BODY(record) REQUEST_BODY(record), .body_optional = true
#define REQUEST_DOCUMENT(schema) .document = "" schema
#define REQUEST_NO_BODY .body = NULL
#define LOG_AUDIT(name) .audit = "" name
#define LOG_NO_AUDIT .audit = NULL
#define WRITE_ADMIT(name) .admission = "" name
#define WRITE_EXEMPT(reason) .exemption = "" reason
#define TASK_EXEMPT WRITE_EXEMPT
#define PARAMS(...) ((const struct svc_param *const[]){ __VA_ARGS__, NULL })
#define NO_PARAMS PARAMS(NULL)

/* clang-format off */
#define ROW(id, method, path, grant, params, flags, responses_, summary_, ...) \
	[SVC_##id] = { SVC_##id, HTTP_VERB_##method, path, SVC_GRANT_##grant, flags, params, .name = #id, \
	               .responses = responses_, .summary = summary_, __VA_ARGS__ },
#define READ(id, method, path, grant, handler, params, flags, responses, summary) \
	ROW(id, method, path, grant, params, flags, responses, summary, .read = (handler))
#define WRITE(id, method, path, grant, handler, params, flags, responses, summary, body, audit, admission) \
	ROW(id, method, path, grant, params, OP_WRITE | (flags), responses, summary, .write = &(handler), \
	    REQUEST_##body, LOG_##audit, WRITE_##admission)
#define TASK(id, method, path, grant, handler, params, flags, responses, summary, body, audit, admission) \
	ROW(id, method, path, grant, params, flags, responses, summary, .task = (handler), \
	    REQUEST_##body, LOG_##audit, TASK_##admission)
#define PAGE(id, path) ROW(id, GET, path, ANY, NO_PARAMS, OP_PAGE, "200", "Dashboard", .read = NULL)
/* clang-format on */

const struct svc_operation svc_ops[SVC_OP_END] = {
#include "service/ops.def"
};

struct str svc_request_target(const struct svc_request *rq)
{
	const struct svc_operation *op = &svc_ops[rq->op];
	struct str name = STR_LIT("");

	if (op->params[0] && op->params[0]->type == SVC_PARAM_TEXT && strchr(op->path, '{'))
		memcpy(&name, (const char *)rq + op->params[0]->offset, sizeof(name));
	return name;
}
