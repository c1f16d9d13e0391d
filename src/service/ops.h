/* The types of the operation table, ops.def. The table is constant, so any thread may read it. */
#ifndef SERVICE_OPS_H
#define SERVICE_OPS_H

#include "codec/field.h"

struct store_txn;
struct svc;
struct svc_answer;
struct svc_request;
struct svc_task;

enum svc_op {
	SVC_OP_NONE,
#define READ(id, ...) SVC_##id,
#define WRITE READ
#define TASK READ
#define PAGE READ
#include "service/ops.def"
	SVC_OP_END,
};

/* Forwarded requests carry these numbers. */
enum http_verb {
	HTTP_VERB_GET,
	HTTP_VERB_POST,
	HTTP_VERB_PUT,
	HTTP_VERB_PATCH,
	HTTP_VERB_DELETE,
	HTTP_VERB_OTHER, /* a method of HTTP that no path here takes: 405 or 404, as the path is known or not */
	HTTP_VERB_END
};

/* What a caller must hold to run an operation. */
enum svc_grant {
	SVC_GRANT_NONE,    /* health and metrics: nobody is asked who they are */
	SVC_GRANT_ANY,     /* any known user */
	SVC_GRANT_READ,    /* may read this topic */
	SVC_GRANT_CREATE,  /* may create a topic of this name */
	SVC_GRANT_MANAGE,  /* owner of the topic, or admin */
	SVC_GRANT_MEMBER,  /* acts as this member, or admin: looked at where its id is known */
	SVC_GRANT_OBSERVE, /* admin, or observe */
	SVC_GRANT_ADMIN,
	SVC_GRANT_WORK, /* a work grant, or admin; the handler checks the topics */
};

enum svc_op_flag {
	OP_LOCAL = 1 << 0,    /* reads this node's replica; accepts the consistency parameters */
	OP_LEADER = 1 << 1,   /* a read that is forwarded to the leader */
	OP_WRITE = 1 << 2,    /* forwarded to the leader, and every 5xx has an outcome; WRITE rows imply it */
	OP_PAGE = 1 << 3,     /* a dashboard file */
	OP_CONFIRM = 1 << 4,  /* a quorum confirms the read, and every failure is 503 not_confirmed */
	OP_UNJOINED = 1 << 5, /* works before the node has joined a cluster */
	OP_NO_STORE = 1 << 6, /* the handler gets no transaction; only with SVC_GRANT_NONE */
	OP_IF_MATCH = 1 << 7, /* a write that accepts If-Match and If-None-Match */
	OP_IDEM_KEY = 1 << 8, /* accepts Idempotency-Key */
	OP_SESSION = 1 << 9,  /* reads X-Veena-Session */
	OP_LUA = 1 << 10,     /* the body may be text/x-lua */
	OP_PRIVATE = 1 << 11, /* caches must not store the response */
	/* A long read that cannot be paged. Until its handler sets a status, it is called again with the same answer
	 * and a new transaction, and other requests run in between. */
	OP_STEPS = 1 << 12,
	OP_MEMBER_READ = 1 << 13, /* a read of one record, which has a member's rank if it carries a session */
};

enum svc_param_type { SVC_PARAM_TEXT, SVC_PARAM_NUMBER, SVC_PARAM_FLAG, SVC_PARAM_PAIR };

/* A path or query parameter. The HTTP layer validates it and stores it in struct svc_request. */
struct svc_param {
	const char *name, *description;
	enum svc_param_type type;
	size_t offset;      /* of the member that receives the value; 0: the value is not stored */
	size_t second;      /* of a pair's value, or of a bool that records that a number was given */
	uint64_t min, max;  /* of a number; `max` also limits the length of text; 0: no limit */
	bool clamp;         /* a number above `max` counts as `max` */
	bool bare, negate;  /* a flag: is true when given without a value; is stored inverted */
	const char *values; /* the allowed words, separated by spaces */
	bool (*valid)(struct str text);
	const char *needs; /* another query parameter that must be present */
	const char *error; /* the message for invalid text or an invalid number */
};

/* Fill `a` from the state in `txn`. Return 0 or an ERR_* of the store. */
typedef int svc_read_fn(struct svc *s, struct store_txn *txn, const struct svc_request *rq, struct svc_answer *a);
/* Start a task. It must call svc_task_authorize and svc_audit itself, and end with svc_task_answer. */
typedef void svc_task_fn(struct svc_task *t);

struct svc_operation {
	enum svc_op op;
	enum http_verb verb;
	const char *path; /* NULL: the operation has no route */
	enum svc_grant grant;
	unsigned flags;
	const struct svc_param *const *params; /* ends with NULL */
	svc_read_fn *read;                     /* at most one of the three handlers is set */
	const struct svc_write_kind *write;
	svc_task_fn *task;
	const struct record_type *body;
	bool body_optional;
	const char *document; /* the schema of a body that is not a record */
	const char *audit;
	const char *admission, *exemption; /* a write has exactly one of these */
	const char *name, *responses, *summary;
};

extern const struct svc_operation svc_ops[SVC_OP_END];

/* The first path parameter, which names the resource that the request acts on. Empty if there is none. */
struct str svc_request_target(const struct svc_request *rq);

#define READ(id, method, path, grant, handler, ...) svc_read_fn handler;
#define WRITE(id, method, path, grant, handler, ...) extern const struct svc_write_kind handler;
#define TASK(id, method, path, grant, handler, ...) svc_task_fn handler;
#define PAGE(id, path)
#include "service/ops.def"

#endif /* SERVICE_OPS_H */
