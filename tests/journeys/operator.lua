-- The operator's terminal. It runs the manual's commands, and keeps a transcript in operator.log.

local harness = require "cluster.harness"
local page = require "docs.page"
local terminal = require "docs.terminal"
local proc = harness.proc

local DIR = "/run/week"
local COMMAND_MS = 180000

local operator = { DIR = DIR }

function operator.write(name, text, mode)
	assert(assert(io.open(DIR .. "/" .. name, mode or "w")):write(text)):close()
end

-- The clock of the clients' events, in seconds.
function operator.now() return tonumber(harness.read("/proc/uptime"):match("%S+")) end

-- Returns the exit status, or nil after a timeout, and the output.
function operator.try(command)
	local out = DIR .. "/out"
	os.remove(out)
	operator.write("operator.log", ("%.2f %s $ %s\n"):format(operator.now(), os.date("%T"), command), "a")
	local pid = assert(proc.spawn { "sh", "-c", terminal.script(DIR, command), out = out })
	local status = proc.wait(pid, COMMAND_MS)
	local output = harness.read(out)
	operator.write("operator.log", output, "a")
	return status, output
end

-- Runs a command that must succeed, and returns its output. Further arguments are those of string.format.
function operator.run(command, ...)
	if ... then command = command:format(...) end
	local status, output = operator.try(command)
	if status ~= 0 then
		local outcome = status and "exited with status " .. status or "did not finish"
		error(("a command %s:\n%s\n$ %s"):format(outcome, output:sub(-800), command), 0)
	end
	return output
end

-- Repeats a command until it succeeds, and returns its output.
function operator.await(what, command)
	return harness.eventually(40000, what, function()
		local status, output = operator.try(command)
		if status == 0 then return output end
		proc.sleep_ms(500)
		return nil, output
	end)
end

local function replace(commands, old, new)
	local is_found = false
	for i, command in ipairs(commands) do
		is_found = is_found or command:find(old, 1, true)
		commands[i] = command:gsub(old:gsub("%p", "%%%0"), function() return new end)
	end
	assert(is_found, "the manual's commands no longer contain: " .. old)
end

-- Returns the commands under a heading of the manual. `options.only` selects those that contain a text, and
-- `options.replace` maps the page's host names and paths to others.
function operator.commands(path, heading, options)
	options = options or {}
	local commands = {}
	for _, command in ipairs(page.commands(path, heading)) do
		if command:find(options.only or "", 1, true) then table.insert(commands, command) end
	end
	assert(#commands > 0, ("%s has no command with %q under %q"):format(path, options.only, heading))
	for old, new in pairs(options.replace or {}) do replace(commands, old, new) end
	return commands
end

-- Runs those commands.
function operator.follow(path, heading, options)
	for _, command in ipairs(operator.commands(path, heading, options)) do operator.run(command) end
end

-- Runs a command that a page gives within a sentence.
function operator.follow_inline(path, command)
	assert(harness.read(path):find("`" .. command .. "`", 1, true), path .. " no longer has: " .. command)
	return operator.run(command)
end

-- Installs the release "old" or "new" on the operator's machine. Machines that are added later get it too.
function operator.install(release) operator.run("ln -sfn /run/%s usr", release) end

function operator.open()
	terminal.open(DIR, ('HOME=%s PATH="%s/usr/bin:$PATH"'):format(DIR, DIR))
	operator.run(terminal.USE_HOSTS)
	operator.run [[
		cp -R "$CHECKOUT/tests/journeys/clients" "$CHECKOUT/tests/journeys/site" .
		mv site/*.service units/
		mv site/* bin/
		cp clients/job .
		echo /run/new >veena.deb]]
end

return operator
