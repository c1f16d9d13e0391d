-- The accepted differences from each release, as Lua patterns with their reason. Any other difference fails a test.
--
-- A release's own test is excused only for the expected failure: `failure` is a part of its message, as plain text. A
-- release's files never change, so a line number identifies one assertion. If an assertion can also fail for another
-- reason, `detail` is a part of the message's further lines.

local NEW_KIND = "0.4.0 added this policy kind, and the changelog tells strict clients to expect it"
local WORKERS = "only once the cluster has workers or their grant, and the changelog tells strict clients to expect it"
local PATCHES = "only for a request with the new parameter changes=true"
local NEW_SETTING = "it compares the kit's settings with that release's manual, and 0.8.0 added max_copy_rate"
-- Some seeds draw a topic with skewed leaders. spec/layout_spec.lua checks the reason for each of these transfers.
local SKEWED_LEADERS = {
	test = "^an upgrade plans no change in a fleet",
	failure = "layout_spec.lua:332: ",
	detail = "[1] = { }\n#  *[2] = ", -- The list of moves is empty, and only the number of leader changes differs.
	reason = "since 0.7.0 an upgraded leader spreads a skewed topic's leaders, as that release's changelog says",
}

local DIFFERENCES = {
	["0.1.0"] = {
		openapi = {
			["^%u+ /v1/cluster/servers%S* parameter Idempotency%-Key"] = "0.1.0 listed this header, but rejected it",
			["^POST /v1/cluster/leader parameter Idempotency%-Key"] = "likewise",
			["^POST %S+/forget parameter Idempotency%-Key"] = "likewise",
			["^POST %S+/try parameter Idempotency%-Key"] = "likewise",
			["^POST /v1/remotes/{name}/test 2XX"] = "it has always returned 501",
			["kind%S* gained the value layout$"] = NEW_KIND,
			["kind%S* gained the value worker$"] = WORKERS,
			["action%S* gained the value work$"] = WORKERS,
		},
		log = {
			["^start%.certificate"] = "logged through a helper function, which the scan does not follow",
			["^svc%.%l+ op: number %-> text"] = "0.2.0 replaced an internal number with the operation's name",
		},
		specs = {
			{ test = "^command does what it is asked",
				failure = "command_spec.lua:74: ",
				reason = "it looks for a message's wording in the README" },
			{ test = "^command cordons, labels",
				failure = "'does not forget itself' is not in: ",
				reason = "the wording of an error" },
			{ test = "^command tries, pushes",
				failure = "'no kind of policy 'weather' (bad_field)' is not in: ",
				reason = "the wording of an error" },
			{ test = "^command shows and changes the servers",
				failure = "'no veenad answers at 127.0.0.1:1' is not in: ",
				reason = "the wording of an error" },
			{ test = "^command does the jobs of an operator",
				failure = "command_spec.lua:499: ",
				reason = "it waits for the wording of an alarm" },
			{ test = "^command has examples that are right",
				failure = "command_spec.lua:594: ",
				reason = "it compares the old manual page with today's daemon" },
			{ test = "when they run wild$",
				failure = "policies_spec.lua:128: ",
				reason = "since 0.2.0 a policy is disabled only after repeated faults" },
			{ test = "^policies cannot fill the memory",
				failure = "policies_spec.lua:332: n1: POST /v1/policies/rebalance/try: 422 instead of 400",
				reason = "a trial reports a malformed intent as 422 bad_policy" },
			{ test = "^a cluster with users answers 135",
				failure = "row 68: GET /v1/assignments",
				reason = "it masks `version` only as the last field, and `log_epoch` follows" },
			{ test = "^the checker finds nothing wrong with the shipped",
				failure = "check_spec.lua:28: seed 18: replicas: ",
				reason = "today's checker also tests the balance of replicas" },
			{ test = "^copies go without another in their place",
				failure = "copies_spec.lua:28: ",
				reason = "since 0.2.0 a drain does not reduce the replica count" },
			{ test = "^the view is read%-only",
				failure = "view_spec.lua:122: ",
				reason = "the wording of an error" },
		},
	},
	["0.2.0"] = {
		openapi = {
			["/routes/watch 200%.op gained the value patch$"] = PATCHES,
			["phase gained the value handover$"] = "only for moves of replicas, for which 0.2.0 showed no progress",
			["kind%S* gained the value layout$"] = NEW_KIND,
			["kind%S* gained the value worker$"] = WORKERS,
			["action%S* gained the value work$"] = WORKERS,
		},
		specs = {
			{ test = "^command does what it is asked",
				failure = "command_spec.lua:75: ",
				reason = "it parses an error that 0.3.0 reworded" },
			{ test = "^command cordons, labels",
				failure = "command_spec.lua:93: decommissioning b1 would wait",
				reason = "since 0.3.0 a dry run says that a drain would wait while max_moves is 0" },
			{ test = "^command loads each field",
				failure = "command_spec.lua:323: ",
				reason = "since 0.3.0 a higher min_in_sync waits until the replicas are in sync" },
			{ test = "^load reports are awaited by a new leader",
				failure = "simulate_spec.lua:105: ",
				reason = "since 0.3.0 a drain waits too, so that it fills no disk" },
			{ test = "by a report that predates the last move$",
				failure = "balancer_load_spec.lua:84: ",
				reason = "since 0.3.0 the ledger corrects such a report" },
			{ test = "do not keep the load goal searching$",
				failure = "balancer_load_spec.lua:189: ",
				reason = "since 0.3.0 this uneven fleet is called blocked, not balanced" },
			{ test = "^policies cannot fill the memory",
				failure = "policies_spec.lua:333: n1: POST /v1/policies/rebalance/try: 422 instead of 400",
				reason = "a trial reports a malformed intent as 422 bad_policy" },
			{ test = "^a cluster with users answers 135",
				failure = "row 68: GET /v1/assignments",
				reason = "it masks `version` only as the last field, and `log_epoch` follows" },
		},
	},
	["0.3.0"] = {
		openapi = {
			["/routes/watch 200%.op gained the value patch$"] = PATCHES,
			["kind%S* gained the value layout$"] = NEW_KIND,
			["kind%S* gained the value worker$"] = WORKERS,
			["action%S* gained the value work$"] = WORKERS,
		},
	},
	["0.4.0"] = {
		openapi = {
			["/routes/watch 200%.op gained the value patch$"] = PATCHES,
		},
	},
	["0.5.0"] = {
		specs = {
			{ test = "^a slow broker is not excused by a hot broker",
				failure = "liveness_spec.lua:180: ",
				reason = "since 0.6.0 a busy spell exempts a broker only while it lasts" },
			SKEWED_LEADERS,
		},
	},
	["0.6.0"] = {
		specs = {
			{ test = "^the editor definitions list the settings", failure = "definitions_spec.lua:96: ", reason = NEW_SETTING },
			SKEWED_LEADERS,
		},
	},
	["0.7.0"] = {
		specs = {
			{ test = "^the editor definitions list the settings", failure = "definitions_spec.lua:104: ", reason = NEW_SETTING },
		},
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

function known.is_expected_failure(version, test, message, details)
	for _, entry in ipairs((DIFFERENCES[version] or {}).specs or {}) do
		local has_detail = details:find(entry.detail or "", 1, true)
		if test:find(entry.test) and message:find(entry.failure, 1, true) and has_detail then return true end
	end
	return false
end

return known
