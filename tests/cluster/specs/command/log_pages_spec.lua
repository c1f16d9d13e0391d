-- `veena log` and `veena watch --since` find recent entries without reading the log from its start.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local json = require "dkjson"

local SERVER = { servers = { nodes = 1, alone = true } }
local CHANGES = 600 -- The reader needs three steps back to pass them.

-- Creates the topics `early` and `busy`, and labels the second with the numbers up to CHANGES.
local function fill(fleet)
	fleet.node:post("/v1/topics", { name = "early", stateless = true, partitions = 1 }, 201)
	fleet.node:post("/v1/topics", { name = "busy", stateless = true, partitions = 1 }, 201)
	for number = 1, CHANGES do
		fleet.node:patch("/v1/topics/busy", { labels = { number = tostring(number) } }, 200)
	end
end

local function list_numbers(text)
	local numbers = {}
	for number in text:gmatch("number=(%d+)") do table.insert(numbers, tonumber(number)) end
	return numbers
end

local function range(first, last)
	local numbers = {}
	for number = first, last do table.insert(numbers, number) end
	return numbers
end

-- Runs the reader's search on a log of the indexes 1,001 to 1,000,000, where each index is the entry's time.
local SEARCH = [[
local term = require "veena.term"
local FIRST, LAST = 1001, 1000000
local requests
local c = {}
function c.call(_, _, path)
  requests = requests + 1
  local since = tonumber(path:match("since=(%d+)")) or FIRST - 1
  assert(since >= FIRST - 1 and since < LAST and path:find("limit=1%f[%D]"), path)
  local entry = { index = since + 1, change = { time_ms = since + 1 } }
  return { entries = { entry }, first_index = FIRST, last_index = LAST }
end
function term.now() return 2000 end
for _, start_ms in ipairs{ 5, 1001, 1002, 400000, 999899, 999900, 999901, 1000000, 1000001 } do
  requests = 0
  local found = require("veena.commands.log_pages").index_since(c, "log", (2000000 - start_ms) .. "ms")
  assert(found == math.max(start_ms, FIRST) - 1, start_ms .. " gives " .. found)
  assert(requests <= (start_ms > 999000 and 12 or 30), start_ms .. " takes " .. requests)
end
print("searched")
]]

-- Reads a log in which a server's heartbeats, which are joins, follow the last change.
local QUIET_END = [[
local CHANGE, LAST = 2000, 2300
local c = {}
function c.call(_, _, path)
  local since = tonumber(path:match("since=(%d+)")) or 0
  local entries = {}
  for index = since + 1, math.min(since + tonumber(path:match("limit=(%d+)")), LAST) do
    local join = { name = "member join", args = { id = "n1", addr = "a:1", cluster_addr = "a:2" } }
    table.insert(entries, { index = index, commands = { index == CHANGE and { name = "create topic" } or join } })
  end
  local next_since = since + #entries < LAST and since + #entries or nil
  return { entries = entries, first_index = 1, last_index = LAST, next_since = next_since }
end
for limit = 1, 3 do
  local indexes = {}
  for i, entry in ipairs(require("veena.commands.log_pages").open(c, "no heartbeats"):read(limit)) do
    indexes[i] = entry.index
  end
  print(limit .. ": " .. table.concat(indexes, " "))
end
]]

-- Reads a long log of heartbeats, near whose end a new server has joined.
local LATE_JOIN = [[
local LAST, read = 100000, 0
local c = {}
function c.call(_, _, path)
  local since = tonumber(path:match("since=(%d+)")) or 0
  local entries = {}
  for index = since + 1, math.min(since + tonumber(path:match("limit=(%d+)")), LAST) do
    local args = { id = index == LAST - 5 and "n2" or "n1", addr = "a:1", cluster_addr = "a:2" }
    local command = index % 10 == 0 and { name = "create topic" } or { name = "member join", args = args }
    table.insert(entries, { index = index, commands = { command }, change = { time_ms = 1000 * index } })
  end
  read = read + #entries
  return { entries = entries, first_index = 1, last_index = LAST,
    next_since = since + #entries < LAST and since + #entries or nil }
end
local newest = require("veena.commands.log_pages").open(c, "no heartbeats"):read(3)
print(newest[1].index, newest[2].index, newest[3].index, read < 1000)
]]

describe("the log", function()
	Fleet.case("shows its newest entries in order, however far back they reach", SERVER, function(fleet)
		local sh = fleet.sh
		fill(fleet)
		assert.same(range(CHANGES - 49, CHANGES), list_numbers(sh:ok("veena log")))
		assert.same(range(CHANGES - 549, CHANGES), list_numbers(sh:ok("veena log --limit 550")))
		assert.same(range(1, CHANGES), list_numbers(sh:ok("veena log --all --limit 100000", "leader elected")))
		assert.same({}, list_numbers(sh:ok("veena log topic early", "create topic: early")))
		assert.same(range(1, CHANGES), list_numbers(sh:ok("veena log --since 1d", "create topic: early")))
	end)

	Fleet.case("is followed without a gap or a repetition", SERVER, function(fleet)
		fill(fleet)
		local _, path = fleet.sh:start("exec veena log topic busy --follow --json --limit 300")
		local function await(number)
			harness.eventually(20000, "the label " .. number, function()
				return harness.read(path):find("number=" .. number .. "%D[^\n]*\n")
			end)
		end
		await(CHANGES)
		for number = CHANGES + 1, CHANGES + 2 do
			fleet.node:patch("/v1/topics/early", { labels = { number = "0" } }, 200)
			fleet.node:patch("/v1/topics/busy", { labels = { number = tostring(number) } }, 200)
			await(number)
		end
		local texts = {}
		for line in harness.read(path):gmatch("[^\n]+") do table.insert(texts, json.decode(line).change.text) end
		assert.same(range(CHANGES - 299, CHANGES + 2), list_numbers(table.concat(texts, "\n")))
	end)

	Fleet.case("takes no heartbeat of a server for one of its newest changes", SERVER, function(fleet)
		fleet.sh:write("quiet.lua", QUIET_END)
		assert.equal("1: 2000\n2: 1 2000\n3: 1 2000\n", (fleet.sh:ok("veena run quiet.lua")))
	end)

	Fleet.case("is not read from its start because a server has joined", SERVER, function(fleet)
		fleet.sh:write("join.lua", LATE_JOIN)
		assert.equal("99990\t99995\t100000\ttrue\n", (fleet.sh:ok("veena run join.lua")))
	end)

	Fleet.case("is searched for a time in a few requests", SERVER, function(fleet)
		fleet.sh:write("search.lua", SEARCH)
		fleet.sh:ok("veena run search.lua", "searched")
	end)
end)
