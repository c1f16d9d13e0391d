-- Writes --dry-run in every way, for each command of the table that has it. arguments_spec.lua runs this file with
-- `veena --yes run`, and checks that the cluster has not changed.

local client = require "veena.client"
local help = require "veena.shell.help"
local json = require "veena.json"
local offline = require "veena.offline"
local options = require "veena.shell.options"
local repl = require "veena.repl.main"
local terminal = require "veena.text.terminal"
local verbs = require "veena.shell.verbs"

-- The run is split into parts, so that a busy machine does not reach the time limit of a shell line.
-- With `sample`, the Lua forms of a command take turns at the entrances, instead of each using all.
local part, parts, mode = ...

local global = client.current.global

-- Arguments with which the command would change the test's cluster, where its example would not. The dry run of
-- `servers add` dials a new address, so it gets none.
local ARGUMENTS = {
	["topics create"] = "new", ["topics alter"] = "orders --partitions 9", ["members maintenance"] = "start b7",
	["policy push"] = "drain drain.lua --no-check", ["policy set"] = "schema widening=true", ["servers add"] = "n4",
	["policy rollback"] = "rebalance", ["policy undo"] = "2", ["moves abort"] = "--all", elect = "orders/3",
	["recovery adopt"] = "", load = "cluster.jsonl", import = "fsm.db --data imported", leader = "orders/3 b8",
	["children attach"] = "orders audit", ["children detach"] = "orders copy", ["moves set"] = "orders/3 b8",
	recover = "--data stopped --id n1 --yes", ["policy edit"] = "drain drain.lua --no-check",
	["users passwd"] = "ann --user-password-file password",
}

-- A write is noted, and never sent.
local has_written, has_run
local exchange = client.exchange
function client.exchange(c, method, path, body)
	local is_dry = path:find("[?&]dry_run=true") or body and (json.decode(body) or {}).dry_run == true
	local is_read = method == "GET" or path:find("/try$") or body == '{"params":{}}'
	if not is_read and not is_dry then
		has_written = true
		client.fail(1, "a write")
	end
	local response, kind, message = exchange(c, method, path, body)
	if response and path:find("^/v1/why/") then -- This gives `topics accept-loss` something to accept.
		response.body = response.body:gsub('"partition":', '"records_lost_on":"b7",%0')
	end
	return response, kind, message
end

local recover = offline.recover
function offline.recover(o)
	if not o.look then
		has_written = true
		client.fail(1, "a write")
	end
	return recover(o)
end

local function write_file(text)
	assert(assert(io.open("input", "w")):write(text)):close()
	return "input"
end

local ENTRANCES = {
	pipe = function(text)
		io.input(write_file(text))
		repl.start(global)
		io.input():close()
	end,
	chunk = function(text) repl.evaluate(global, text) end,
	script = function(text)
		local chunk = repl.load_script(global, write_file(text))
		return chunk and pcall(chunk)
	end,
}

local function enter(entrance, text)
	local _ <close> = terminal.override(terminal, "complain", function() end)
	has_written, has_run = false, false
	assert(select(2, terminal.capture(ENTRANCES[entrance], text)))
	local imported <close> = io.open("imported")
	return has_written or imported ~= nil and os.execute("rm -r imported")
end

-- In these, NAME(ARGUMENTS) is the Lua call. The first group must run, as a dry run.
local TAKE_EFFECT = {
	"NAME(ARGUMENTS{ dry_run = true })", "NAME({ dry_run = true }, ARGUMENTS nil)", 'NAME(ARGUMENTS"--dry-run")',
	"NAME(ARGUMENTS nil, { dry_run = true })", "NAME(ARGUMENTS nil, nil, {}, { ['dry-run'] = true })",
	"NAME(ARGUMENTS{ nil, '--dry-run' })", "NAME(ARGUMENTS{ dry_run = true }) -- a dry run",
	"local preview = true\nNAME(ARGUMENTS{ dry_run = preview })",
	"local preview <const> = { dry_run = true }\nlocal function go() NAME(ARGUMENTS preview) end\ngo()",
}
local MAY_BE_REFUSED = {
	"NAME(ARGUMENTS nil) --dry-run", "NAME(ARGUMENTS nil)--dry_run", "NAME(ARGUMENTS nil); --dry-run=true",
	"NAME(ARGUMENTS nil) --yes --dry-run", "NAME(ARGUMENTS nil) --dryrun", "NAME(ARGUMENTS nil) --dry-run first",
	"NAME(\nARGUMENTS nil\n) --dry-run", "NAME(ARGUMENTS --dry-run\nnil)", "do NAME(ARGUMENTS nil) end --dry-run",
	"f = NAME\nf(ARGUMENTS nil) --dry-run", "NAME(ARGUMENTS nil) -dry-run", "NAME(ARGUMENTS nil) { dry_run = true }",
	"return NAME(ARGUMENTS nil), { dry_run = true }", "NAME(ARGUMENTS nil) dry_run = true",
	"NAME(ARGUMENTS{ dry_run = True })", "NAME(ARGUMENTS{ dry_run })", "NAME(ARGUMENTS{ dry_run = 'true' })",
	"NAME(ARGUMENTS{ dryrun = true })", "NAME(ARGUMENTS'--', { dry_run = true })",
	"NAME(ARGUMENTS nil) --[[ careful ]] --dry-run",
	"NAME(ARGUMENTS nil), { yes = true, dry_run = true }", "NAME(ARGUMENTS nil), '--dry-run'",
	"NAME(ARGUMENTS nil) '--dry-run'", "NAME(ARGUMENTS nil)({ dry_run = true })", "NAME(ARGUMENTS nil):dry_run()",
	"show(NAME(ARGUMENTS nil), { dry_run = true })", "NAME(ARGUMENTS nil)\n  --dry-run",
	"NAME(ARGUMENTS nil)\n  { dry_run = true }", "NAME(ARGUMENTS nil) --dry-run: just checking",
	"NAME(ARGUMENTS nil)\n--dry_run", "NAME(ARGUMENTS nil)\n--dry-run=true",
	"NAME(ARGUMENTS nil)\n--yes --dry-run", "NAME(ARGUMENTS nil)\n{ yes = true,\ndry_run = true }",
	"NAME(ARGUMENTS{ ['dry-run'] = True })", "local o = { dry_run = True }\nNAME(ARGUMENTS o)",
}

local function check(verb, text, must_run, entrances)
	for _, entrance in ipairs(entrances) do
		assert(not enter(entrance, text), ("%s makes a change through %s:\n%s"):format(verb.name, entrance, text))
		assert(has_run or not must_run, ("%s does not run through %s:\n%s"):format(verb.name, entrance, text))
	end
end

local checked = 0
for i, verb in ipairs(verbs.all()) do
	if options.find(verb.options, "--dry-run") and i % parts + 1 == tonumber(part) then
		local run = verb.run
		function verb.run(...)
			has_run = true
			return run(...)
		end
		local words = ARGUMENTS[verb.name] or verb.example:sub(#verb.name + 7):gsub("%-%-dry%-run", "")
		local line = verb.name .. " " .. words
		assert(enter("pipe", line), line .. " changes nothing anyway; give it arguments that would")
		for _, text in ipairs { line .. " --dry-run", verb.name .. " --dry-run " .. words, line .. " \\\n--dry-run",
			"veena " .. line .. " --json --dry-run;" } do
			check(verb, text, true, { "pipe", "chunk" })
		end
		for _, text in ipairs { "--dry-run " .. line, line .. " --dry-run=true", line .. "\n  --dry-run",
			line .. "\n-o json --dry_run", line .. "\n{ dry_run = true }" } do
			check(verb, text, false, { "pipe" })
		end
		local name, arguments = help.call(line):match("^(.-)%((.*)%)$")
		for _, forms in ipairs { TAKE_EFFECT, MAY_BE_REFUSED } do
			for n, form in ipairs(forms) do
				local text = form:gsub("NAME", name):gsub("ARGUMENTS", function()
					return arguments ~= "" and arguments .. ", " or ""
				end)
				local entrances = { "pipe", "chunk", "script" }
				if mode == "sample" then entrances = { entrances[(i + n) % #entrances + 1] } end
				check(verb, text, forms == TAKE_EFFECT, entrances)
			end
		end
		checked = checked + 1
	end
end

local topic = { name = "a topic's method" }
for _, call in ipairs { ":delete(", ".delete(", ':call("delete", ', ":alter({ partitions = 9 }, " } do
	assert(enter("chunk", 'topic"orders"' .. call .. "nil)"), call)
	for _, ending in ipairs { "{ dry_run = true })", "nil, { dry_run = true })", "'--dry-run')", "nil) --dry-run" } do
		check(topic, 'topic"orders"' .. call .. ending, false, { "pipe", "chunk", "script" })
	end
end
check(topic, 'topic"orders":alter{ partitions = 9, dry_run = true }', false, { "chunk" })

print(("%d commands"):format(checked))
