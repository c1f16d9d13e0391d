-- A peer or a load generator, and the commands that Commands.java and fleet/main.go serve.

local harness = require "cluster.harness"
local socket = require "socket"
local tasks = require "bench.tasks"

local proc = harness.proc

local Process = {}
Process.__index = Process

function Process:start()
	self.pid = self.cluster:spawn(self.argv)
	return self
end

function Process:wait()
	local code, signal = proc.wait(self.pid, 120000)
	self.pid = nil
	return code, signal
end

function Process:kill()
	proc.kill(self.pid, proc.SIGKILL)
	self:wait()
end

function Process:await_port()
	tasks.await(self.log_path, function()
		assert(not proc.wait(self.pid, 0), "a process has ended; its log is " .. self.log_path)
		local sock = socket.connect("127.0.0.1", self.port)
		return sock and sock:close() or tasks.sleep(0.05)
	end)
	return self
end

function Process:call(...)
	local path = "/" .. table.concat({ ... }, "/")
	local status, text = tasks.request(self.port, "GET", path)
	assert(status == 200, ("%s: %s; the log is %s"):format(path, text, self.log_path))
	return text:sub(1, -2)
end

-- `argv.out` is its log. It ends with the cluster `c`.
return function(c, port, argv)
	return setmetatable({ cluster = c, argv = argv, port = port, log_path = argv.out }, Process)
end
