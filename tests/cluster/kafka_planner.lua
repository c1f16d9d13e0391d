-- Run the Kafka planner in a spec, on files for a made-up cluster.

local harness = require "cluster.harness"
local json = require "dkjson"
local kafka_files = require "cluster.kafka_files"
local shell = require "cluster.shell"

local planner = {}

-- For random requests, of which some cannot be met.
planner.UNMET = { "drain", "fill", "replicas", "goal", "lost-rack", "rule", "down-broker" }
planner.ACCEPT_UNMET = " --accept " .. table.concat(planner.UNMET, " --accept ")

function planner.case(name, fn)
	harness.case(name, { nodes = 1, start = false }, function(c) fn(shell(c), c.dir) end)
end

-- Each text is a partition of the topic t, as "REPLICAS", "REPLICAS/IN SYNC" or "REPLICAS/IN SYNC/COLUMNS".
function planner.rows_of(...)
	local function ids(text) return json.decode("[" .. text .. "]") end
	local rows = {}
	for i, text in ipairs { ... } do
		local replicas, in_sync, columns = text:match("^([^/]*)/?([^/]*)/?(.*)$")
		rows[i] = { topic = "t", partition = i - 1, replicas = ids(replicas), bytes = 1000,
			in_sync = text:find("/") and ids(in_sync) or nil, columns = columns ~= "" and columns or nil }
	end
	return rows
end

function planner.save(sh, rows, brokers, configs)
	sh:write("topics", kafka_files.describe(rows, configs))
	sh:write("brokers", type(brokers) == "string" and brokers or kafka_files.list_brokers(brokers))
	sh:write("sizes", kafka_files.log_dirs(rows))
end

-- Returns the report, the warnings and the plan.
function planner.plan(sh, options, status)
	local report = sh:exits(status or 0, ": >plan; veena simulate --from topics --members brokers --sizes sizes --json " ..
		"--out plan 2>warnings " .. (options or ""))
	local file = harness.read(sh.c.dir .. "/plan")
	return json.decode(report), harness.read(sh.c.dir .. "/warnings"), file ~= "" and kafka_files.read_plan(file) or nil
end

return planner
