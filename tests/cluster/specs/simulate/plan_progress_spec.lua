-- A long plan shows its progress on a terminal, and Ctrl-C ends it cleanly. No server runs.

local harness = require "cluster.harness"
local with_screen = require "cluster.screen"

local VEENA = os.getenv("VEENA") or "build/veena"
local OFFLINE = { nodes = 1, start = false }
local DUMP = [[
{"kind":"topic","name":"t","partitions":1}
{"kind":"member","name":"a"}
{"kind":"member","name":"b"}
{"kind":"assignment","topic":"t","partition":0,"replicas":["a"]}
]]
-- It never comes to rest, and each of its passes is slow.
local ENDLESS = [[--!veena 2
return { plan = function(cluster)
  for _ = 1, 5e6 do end
  return { { topic = "t", partition = 0, to = cluster:assignment("t", 0).owner_id == "a" and "b" or "a" } }
end }
]]

local function write(c, name, text)
	local file <close> = assert(io.open(c.dir .. "/" .. name, "w"))
	assert(file:write(text))
	return c.dir .. "/" .. name
end

local function shell(command)
	local pipe <close> = assert(io.popen(command))
	return pipe:read("a")
end

local function endless_plan(c)
	return ("simulate --from %s %s --passes 1000000 --out %s/result")
		:format(write(c, "dump", DUMP), write(c, "rebalance.lua", ENDLESS), c.dir)
end

describe("the progress of a plan", function()
	harness.case("is wiped by Ctrl-C, which leaves no file", OFFLINE, function(c)
		assert(os.execute(("mkdir %s/scratch && mkfifo %s/slow"):format(c.dir, c.dir)))
		local plans = { ["reading..."] = ("simulate --from %s/slow"):format(c.dir), ["simulating: "] = endless_plan(c) }
		for line, words in pairs(plans) do
			with_screen(c, 200, 24, function(s)
				s:line(("TMPDIR=%s/scratch %s %s"):format(c.dir, VEENA, words))
				s:wait(line)
				s:keys("C-c")
				s:line("echo status $?")
				s:wait("status 130")
				assert.is_nil(s:text():find(line, 1, true))
			end, "", "sh")
		end
		assert.equal("", shell(("cd %s && ls -A scratch && ls -A | grep -e result -e part"):format(c.dir)))
	end)

	harness.case("ends with Ctrl-C in the REPL, which goes on", OFFLINE, function(c)
		with_screen(c, 200, 24, function(s)
			s:prompt()
			s:line(endless_plan(c))
			s:wait("simulating: ")
			s:interrupt()
			assert.is_nil(s:text():find("simulating: ", 1, true))
			assert.is_nil(s:text():find("traceback", 1, true))
			assert.equal("42", s:run("6 * 7"))
		end)
	end)

	harness.case("is not written to a pipe", OFFLINE, function(c)
		local command = ("%s simulate --from %s --drain a --out %s/result 2>&1 >/dev/null")
			:format(VEENA, write(c, "dump", DUMP), c.dir)
		assert.equal("", shell(command))
		assert.matches('"replicas":%["b"%]', harness.read(c.dir .. "/result"))
	end)
end)
