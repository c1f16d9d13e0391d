-- The accepted differences from the last release, as Lua patterns with their reason. Any other difference fails a test.
--
-- A release's own test is excused only if its name starts with one of `tests`, and only for the expected failure, of
-- whose message `failure` is a part. Both are plain text. A release's files never change, so a line number identifies
-- one assertion.

local OLD_LIBRARY = "the library of 0.3.0 is gone, which the changelog lists"
local REVIEW = "review and judge are gone, which the changelog lists"
local API_1 = "a file without the first line is standard Lua, which the changelog lists"
local PRIVATE_FIELDS = "the plan has only its documented fields, which the changelog lists"
local PRIVATE_MODULES = "the engine's private modules have moved, which the changelog lists"
local BINDS_ADMIN = "an admission policy binds admin too, which the changelog lists"
local REBUILD = "replace_dead_after_s is 30 minutes by default, which the changelog lists"
local BARE_SERVERS = "a server without a broker gets no new partitions, which the changelog lists"
local FIRST_SHARD = "a new worker gets one shard even under a rule, which the changelog lists"
local RETURNS = "a shard returns only if that evens something out, which the changelog lists"
local ROUNDS = "the balance moves in rounds, which the changelog lists"
local HELD = "a simulation with held moves has not converged, which the changelog lists"
local SINGULAR = "a summary says \"1 move\", which the changelog lists"
local OLD_SERVERS = "it imitates a server before 0.8.0"

local DIFFERENCES = {
	["0.8.0"] = {
		openapi = {
			["parameter X%-Veena%-Format is no longer described$"] = "servers ignore it, and send every client today's response",
			["^GET /v1/health 200%.servers%[%]%.state lost the value unknown$"] = "only a server of 0.1.0 had that state",
			["^GET /v1/policies 200%.globals "] = API_1,
			["^GET /v1/policies%S* 200%.%l+%[%]%.engine was removed$"] = OLD_LIBRARY,
		},
		log = {
			["^start%.plain"] = "such a server no longer starts without a permission, which the changelog lists",
			["^node%.marker_not_removed"] = "the start fails instead, which the changelog lists",
			["^auth%.admin_unknown password: "] = "a generated password goes to a file, which the changelog lists",
		},
		specs = {
			{ failure = "the library of 0.3.0 is gone", reason = OLD_LIBRARY, tests = {
				"the balancer takes goals in another order", "the balancer still serves policies that call lib.copies",
				"the checker only warns about a policy that ignores disks", "the table that hooks get keeps those of a goal of",
				"the table that hooks get works with lib.balance_model", "an edited policy can still steer the rebalance",
				"a custom goal of a released policy", "a mistake in a goal is only a warning in a policy with goals of its own",
				"what a rule forbids is reported and stays if the rule is of a released policy",
				"the fleet settings bind a policy that knows nothing of them", "an upgrade plans no change if",
				"placement names the filter", "the canary pool", "disks ", "racks " } },
			{ failure = "a policy has no field 'engine'", reason = OLD_LIBRARY, tests = { "moves in flight are not aborted" } },
			{ failure = "check_spec.lua:116: ", reason = OLD_LIBRARY, tests = {
				"the checker catches a rebalance that is undoing" } },
			{ failure = "layout_mistakes_spec.lua:", reason = OLD_LIBRARY, tests = { "a policy's engine" } },
			{ failure = "layout_spec.lua:321: ", reason = OLD_LIBRARY, tests = { "an upgrade corrects only skewed leaders" } },
			{ failure = "language_spec.lua:19: ", reason = OLD_LIBRARY, tests = {
				"a misspelt option or filter value is an error only in API 2: require('lib." } },

			{ failure = "review and judge are gone", reason = REVIEW, tests = {
				"a dead member is seen only by the rules for dead members", "a released policy", "a silent member is",
				"the built-in rules that a policy drops", "a broker that has left a partition with one in-sync replica keeps",
				"a link that is slow both ways is unknown to a released", "a slow broker keeps", "the core ",
				"a slow broker is not excused by a broker that was set aside", "the floor of a slow broker stays two",
				"a member that keeps failing is not delayed while", "a broker in a crash loop keeps its place",
				"a broker that has stopped cleanly", "try says what it is to be told", "the mass-failure brake" } },
			{ failure = "has no function 'review'", reason = REVIEW, tests = { "a released policy can pass evidence" } },
			{ failure = "has no function 'judge'", reason = REVIEW, tests = { "liveness calls dead", "liveness kills nobody" } },
			{ failure = "liveness_rules_spec.lua:186: ", reason = REVIEW, tests = { "a mistake in a rule names the member" } },
			{ failure = "liveness_spec.lua:511: ", reason = REVIEW, tests = { "an ordinary mistake in a policy" } },
			{ failure = "liveness_spec.lua:568: ", reason = REVIEW, tests = { "the core explains a malformed verdict" } },
			{ failure = "'matches'", reason = REVIEW, tests = { "an ordinary mistake gets a warning if it leaves members",
				"an ordinary mistake gets a warning if judge hides review" } },

			{ failure = "takes a Lua pattern, no longer", reason = API_1, tests = { "the API marker",
				"endless work (F39) ends by its budget: many globs", "bombs (F39, F42) do not go off: a pattern with nested" } },
			{ failure = "members{...}: ", reason = API_1, tests = { "a misspelt option or filter value is an error only" } },

			{ failure = "the plan has only its steps", reason = PRIVATE_FIELDS, tests = { "an edited policy can still" } },
			{ failure = "this field of the plan ", reason = PRIVATE_FIELDS, tests = {
				"plan.recent leaves its name to a rule of 0.7.0", "the table that hooks get has copies of the engine's lists",
				"every hook of a stored goal keeps its own notes under the name `params`" } },
			{ failure = "(field 'options')", reason = PRIVATE_FIELDS, tests = { "the defaults of the engine are those of" } },
			{ failure = "the engine has no such module", reason = PRIVATE_MODULES, tests = {
				"the shortcuts for a rule change no audit", "the shortcuts for a rule call a member closed",
				"a private module of the engine is reported by a check" } },

			{ failure = "policies_spec.lua:385: ", reason = BINDS_ADMIN, tests = { "policies say who may do what" } },
			{ failure = "balancer_spec.lua:240: ", reason = REBUILD, tests = { "the balancer rebuilds the replicas" } },
			{ failure = "repairs_spec.lua:96: ", reason = REBUILD, tests = { "a goal's rebuild of a dead broker respects" } },

			{ failure = "command_spec.lua:104: ", reason = BARE_SERVERS, tests = { "command cordons, labels, drains" } },
			{ failure = "command_spec.lua:514: ", reason = BARE_SERVERS, tests = { "command does the jobs of an operator" } },

			{ failure = "rebalance_rules_spec.lua:161: ", reason = FIRST_SHARD, tests = {
				"a rule of the rebalance does not delay the shards of a worker that stops" } },

			{ failure = "returns_spec.lua:44: ", reason = RETURNS, tests = { "a worker that has come back exchanges" } },
			{ failure = "returns_spec.lua:75: ", reason = RETURNS, tests = { "a worker that has come back does not get" } },

			{ failure = "held_moves_spec.lua:33: ", reason = HELD, tests = { "while a rule holds the moves a simulation" } },
			{ failure = "held_moves_spec.lua:42: ", reason = HELD, tests = { "while a rule holds the moves so does one" } },
			{ failure = "pacing_spec.lua:121: ", reason = ROUNDS, tests = {
				"the warm-up of a shard causes no further moves in a first deployment whose workers join after 110 s" } },
			{ failure = "pacing_spec.lua:141: ", reason = ROUNDS, tests = { "the warm-up of a shard does not keep a young" } },
			{ failure = "rest_spec.lua:201: ", reason = ROUNDS, tests = { "workers with equal loads and unequal counts" } },
			{ failure = "rest_spec.lua:207: ", reason = ROUNDS, tests = { "workers with equal loads and unequal counts" } },
			{ failure = "rest_spec.lua:217: ", reason = ROUNDS, tests = { "workers with equal loads and unequal counts" } },
			{ failure = "rest_spec.lua:271: ", reason = ROUNDS, tests = { "a tiny shard beside one that is too large" } },

			{ failure = "engine_spec.lua:180: ", reason = SINGULAR, tests = { "the outcome of a pass speaks of workers" } },

			{ failure = "controller_spec.lua:195: ", reason = OLD_SERVERS, tests = { "a described cluster has the newest" } },
			{ failure = "move_causes_spec.lua:89: ", reason = OLD_SERVERS, tests = { "the cause of a move is recorded by a" } },
			{ failure = "(local 'warning')", reason = OLD_SERVERS, tests = { "a warning with a code " } },
		},
		examples = { ["/brake/$"] = REVIEW },
	},
}

local known = {}

-- Returns the elements of `found` that no pattern of this release and subject matches.
function known.unexplained(version, subject, found)
	local rest = {}
	for _, text in ipairs(found) do
		local is_known = false
		for pattern in pairs((DIFFERENCES[version] or {})[subject] or {}) do
			is_known = is_known or text:find(pattern) ~= nil
		end
		rest[#rest + 1] = not is_known and text or nil
	end
	return rest
end

function known.is_expected_failure(version, test, message)
	for _, entry in ipairs((DIFFERENCES[version] or {}).specs or {}) do
		for _, start in ipairs(message:find(entry.failure, 1, true) and entry.tests or {}) do
			if test:sub(1, #start) == start then return true end
		end
	end
	return false
end

return known
