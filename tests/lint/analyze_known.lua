-- False positives of `make analyze`: path, check, reason, and the number of findings if there are several.
-- An unlisted finding fails the check, and so does a row whose finding is gone.

local FILLED = "the callee, in another file, fills it whenever it returns 0, which was asked"
local NEVER_NULL = "the allocator, in another file, never returns NULL"
local FILLED_BELOW = "written when the container was opened, at the same depth; the reader pairs the events"

return {
	{ "src/base/buf.c", "-Wanalyzer-null-dereference", "a byte was reserved, so there is memory" },
	{ "src/base/buf.h", "-Wanalyzer-null-argument", "a frame of bbolt/walk.c has its page" },
	{ "src/base/buf.h", "-Wanalyzer-null-argument", "more than 0 bytes were reserved, so there is memory" },
	{ "src/base/buf.h", "-Wanalyzer-null-dereference", "a byte was reserved, so there is memory" },
	{ "src/base/buf.h", "clang-analyzer-core.NonNullParamChecker", "a frame of bbolt/walk.c has its page" },
	{ "src/base/bytes.h", "clang-analyzer-core.NullDereference", "a frame of bbolt/walk.c has its page" },
	{ "src/base/bytes.h", "clang-analyzer-core.UndefinedBinaryOperatorResult", "luaL_error does not return" },
	{ "src/base/log_record.c", "clang-analyzer-valist.Uninitialized", "the caller starts the list", 8 },
	{ "src/base/mem.c", "-Wanalyzer-possible-null-argument", "mem_alloc ends the program instead", 2 },
	{ "src/bbolt/open.c", "clang-analyzer-core.UndefinedBinaryOperatorResult", FILLED, 3 },
	{ "src/bbolt/snapshot.c", "clang-analyzer-core.CallAndMessage", "pump sets the size when it returns 0" },
	{ "src/bbolt/walk.c", "-Wanalyzer-null-dereference", "next_frame gives one when it returns 0", 2 },
	{ "src/bbolt/walk.c", "clang-analyzer-core.NullDereference", "next_frame gives one when it returns 0" },
	{ "src/codec/json_check.c", "-Wanalyzer-use-of-uninitialized-value", FILLED_BELOW, 2 },
	{ "src/codec/json_check.c", "clang-analyzer-core.NonNullParamChecker", "two keys are there, so there is memory" },
	{ "src/codec/json_equal.c", "-Wanalyzer-use-of-uninitialized-value", FILLED_BELOW, 3 },
	{ "src/codec/mp.c", "clang-analyzer-core.UndefinedBinaryOperatorResult", "only for integers of 1 to 8 bytes" },
	{ "src/control/lane/decisions.c", "-Wanalyzer-null-dereference", "every decision in that range is kept", 5 },
	{ "src/control/testkit/spec_step.c", "clang-analyzer-core.uninitialized.Assign", "luaL_error does not return" },
	{ "src/control/view/survey.c", "clang-analyzer-core.NullDereference", "a comparable member is in its group" },
	{ "src/control/view/survey.c", "clang-analyzer-core.NullDereference", "findings is NULL only if the count is 0" },
	{ "src/control/view/view.c", "clang-analyzer-core.NullDereference", "luaL_error does not return" },
	{ "src/daemon/config.c", "clang-analyzer-core.CallAndMessage", FILLED },
	{ "src/fsm/topics/topic_state.c", "-Wanalyzer-null-dereference", NEVER_NULL },
	{ "src/fsm/topics/topic_state.c", "clang-analyzer-core.CallAndMessage", FILLED },
	{ "src/http/wire.c", "clang-analyzer-core.UndefinedBinaryOperatorResult", "open_head sets the count, or fails", 2 },
	{ "src/model/entry.c", "clang-analyzer-core.uninitialized.UndefReturn", FILLED },
	{ "src/net/addr.c", "clang-analyzer-core.CallAndMessage", FILLED },
	{ "src/net/addr.c", "clang-analyzer-core.UndefinedBinaryOperatorResult", "getpeername filled it, or failed", 2 },
	{ "src/net/addr.c", "clang-analyzer-core.UndefinedBinaryOperatorResult", FILLED },
	{ "src/net/link.c", "clang-analyzer-core.NullDereference", "begin_body allocates every body that has a length", 2 },
	{ "src/node/boot/data_dir.c", "-Wanalyzer-possible-null-argument", "a folder that did not open is not read" },
	{ "src/node/boot/salvage.c", "-Wanalyzer-null-dereference", "there is a node when it was opened", 3 },
	{ "src/node/boot/salvage.c", "clang-analyzer-core.NullDereference", "there is a node when it was opened" },
	{ "src/node/wire.c", "-Wanalyzer-null-dereference", NEVER_NULL, 4 },
	{ "src/service/members/broker_write.c", "clang-analyzer-core.NonNullParamChecker", "a text with bytes is never NULL" },
	{ "src/service/members/member_write.c", "clang-analyzer-core.CallAndMessage", FILLED, 2 },
	{ "src/service/members/member_write.c", "clang-analyzer-core.UndefinedBinaryOperatorResult", FILLED },
}
