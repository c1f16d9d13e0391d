-- Run shell lines in a test cluster's directory, which is also HOME, with the programs under test on PATH.

local harness = require "cluster.harness"

local BIN = (os.getenv("VEENA") or "build/veena"):gsub("[^/]*$", "")

local Shell = {}
Shell.__index = Shell

-- This only ends a command that hangs. A strict review takes many seconds of CPU, which other tests compete for.
local TIMEOUT_S = 150

-- Returns the exit code, or nil after a signal or the timeout. Calls `while_waiting`, if set, once a second.
function Shell:wait(pid)
	for _ = 1, TIMEOUT_S do
		if self.while_waiting then self.while_waiting() end
		local code, signal = harness.proc.wait(pid, 1000)
		if code or signal then return code end
	end
	return nil
end

-- Returns a function that waits for the exit code and returns it with the output, and the output file's path.
function Shell:start(line)
	self.count = self.count + 1
	local out = ("%s/shell-%d.out"):format(self.c.dir, self.count)
	local script = "PATH=$(realpath %s.):$PATH; cd %s; unset XDG_CONFIG_HOME; export HOME=$PWD NO_COLOR=1 %s\n"
		.. "set -o pipefail; exec </dev/null\n%s"
	local pid = self.c:spawn { "bash", "-c", script:format(BIN, self.c.dir, self.variables, line), out = out }
	return function() return self:wait(pid), harness.read(out) end, out
end

-- The line must exit with `code`, and its output must contain `text`.
function Shell:exits(code, line, text)
	local got, out = self:start(line)()
	assert(got == code and out:find(text or "", 1, true) and not out:find("internal error", 1, true),
		("`%s` exited with %s; expected %d and %q in:\n%s"):format(line, got, code, text or "", out))
	return out
end

function Shell:ok(line, text) return self:exits(0, line, text) end

function Shell:write(name, text) assert(assert(io.open(self.c.dir .. "/" .. name, "wb")):write(text)):close() end

-- $N1, $N2, ... are the nodes' URLs. VEENA_URL is $N1.
return function(c)
	local variables = {}
	for i, node in ipairs(c.nodes) do
		variables[i] = ("N%d=%s://127.0.0.1:%d"):format(i, c.cacert and "https" or "http", node.http_port)
	end
	return setmetatable({ c = c, count = 0, variables = table.concat(variables, " ") .. "; export VEENA_URL=$N1" }, Shell)
end
