/* A Redis module without which a server's RDB files cannot be loaded, as with RediSearch. It takes one argument.
 * Debian has no header for the module API, so this file declares the few parts that it uses. */
#include <stdint.h>

#define API_VERSION 1
#define METHODS_VERSION 2
#define AFTER_KEYS 2
#define STAMP 7942

struct context {
	int (*find_function)(const char *name, void *out);
};

struct type_methods {
	uint64_t version;
	void *for_values[6];
	int (*aux_load)(void *rdb, int encoding, int when);
	void (*aux_save)(void *rdb, int when);
	int aux_save_triggers;
};

static struct {
	void (*set_attributes)(struct context *ctx, const char *name, int version, int api_version);
	void *(*create_type)(struct context *ctx, const char *name, int encoding, struct type_methods *methods);
	void (*save_unsigned)(void *rdb, uint64_t value);
	uint64_t (*load_unsigned)(void *rdb);
} api;

static int load_stamp(void *rdb, int encoding, int when)
{
	return encoding != 0 || when != AFTER_KEYS || api.load_unsigned(rdb) != STAMP;
}

static void save_stamp(void *rdb, int when)
{
	(void)when;
	api.save_unsigned(rdb, STAMP);
}

int RedisModule_OnLoad(struct context *ctx, void *argv, int argc);

int RedisModule_OnLoad(struct context *ctx, void *argv, int argc)
{
	struct type_methods methods = {
		.version = METHODS_VERSION,
		.aux_load = load_stamp,
		.aux_save = save_stamp,
		.aux_save_triggers = AFTER_KEYS,
	};

	(void)argv;
	if (argc != 1 || ctx->find_function("RedisModule_SetModuleAttribs", &api.set_attributes) ||
	    ctx->find_function("RedisModule_CreateDataType", &api.create_type) ||
	    ctx->find_function("RedisModule_SaveUnsigned", &api.save_unsigned) ||
	    ctx->find_function("RedisModule_LoadUnsigned", &api.load_unsigned))
		return 1;
	api.set_attributes(ctx, "stamp", 1, API_VERSION);
	return !api.create_type(ctx, "stamptype", 0, &methods);
}
