-- Java processes, and the commands that Commands.java serves.

local harness = require "cluster.harness"
local socket = require "socket"
local tasks = require "bench.tasks"

local proc = harness.proc
local PEERS = assert(os.getenv("PEERS"), "run this with `make bench-controllers`")

local Jvm = {}
Jvm.__index = Jvm

function Jvm:start()
	self.pid = self.cluster:spawn(self.argv)
	return self
end

function Jvm:wait()
	local code, signal = proc.wait(self.pid, 120000)
	local pids = self.cluster.extra_pids
	for i = #pids, 1, -1 do
		if pids[i] == self.pid then table.remove(pids, i) end
	end
	self.pid = nil
	return code, signal
end

function Jvm:kill()
	proc.kill(self.pid, proc.SIGKILL)
	self:wait()
end

function Jvm:await_port()
	tasks.await(self.log_path, function()
		assert(not proc.wait(self.pid, 0), "a JVM has ended; its log is " .. self.log_path)
		local sock = socket.connect("127.0.0.1", self.port)
		return sock and sock:close() or tasks.sleep(0.05)
	end)
	return self
end

function Jvm:call(...)
	local path = "/" .. table.concat({ ... }, "/")
	local status, text = tasks.request(self.port, "GET", path)
	assert(status == 200, ("%s: %s; the log is %s"):format(path, text, self.log_path))
	return text:sub(1, -2)
end

function Jvm:collect_garbage()
	assert(os.execute(("jcmd %d GC.run >/dev/null"):format(self.pid)))
end

local jvm = {}

-- `words` has the JVM's options, the main class and its arguments. The process ends with the cluster `c`.
function jvm.new(c, peer, port, words)
	local argv = { "java", "-cp", ("%s/%s:%s/%s/*"):format(PEERS, peer, PEERS, peer),
		out = ("%s/%s-%d.log"):format(c.dir, peer, port) }
	for word in words:gmatch("%S+") do argv[#argv + 1] = word end
	return setmetatable({ cluster = c, argv = argv, port = port, log_path = argv.out }, Jvm)
end

function jvm.write(path, text)
	assert(assert(io.open(path, "w")):write(text)):close()
	return path
end

return jvm
