-- Java processes.

local new_process = require "bench.process"

local PEERS = assert(os.getenv("PEERS"), "run this with `make bench-controllers`")

local jvm = {}

local function collect_garbage(process)
	assert(os.execute(("jcmd %d GC.run >/dev/null"):format(process.pid)))
end

-- `words` has the JVM's options, the main class and its arguments.
function jvm.new(c, peer, port, words)
	local argv = { "java", "-cp", ("%s/%s:%s/%s/*"):format(PEERS, peer, PEERS, peer),
		out = ("%s/%s-%d.log"):format(c.dir, peer, port) }
	for word in words:gmatch("%S+") do argv[#argv + 1] = word end
	local process = new_process(c, port, argv)
	process.collect_garbage = collect_garbage
	return process
end

function jvm.write(path, text)
	assert(assert(io.open(path, "w")):write(text)):close()
	return path
end

return jvm
