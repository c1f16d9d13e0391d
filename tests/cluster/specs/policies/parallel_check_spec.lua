-- `veena policy check` runs its seeds in several processes, and reports what one process would.

local harness = require "cluster.harness"
local json = require "dkjson"
local shell = require "cluster.shell"

local OFFLINE = { nodes = 1, start = false }
local ON_ONE_CPU = "taskset -c $(taskset -cp $$ | grep -o '[0-9]*$') "

-- It ignores whether a member can take a partition, so some clusters pass and others fail.
local CARELESS = [[
return { place = function(cluster, _, partitions)
  local members, owners = cluster:members(), {}
  for _, p in ipairs(partitions) do owners[p] = members[#members].id end
  return owners
end }
]]

-- Only some clusters cause each of its warnings.
local TALKATIVE = [[
return { admit = function(cluster)
  veena.warn(("it sees %d members"):format(#cluster:members()))
  return true
end }
]]

local JOBS = [[
local copies <close> = require("veena.forks").start(3, 40, function(number)
  if number == 5 then error("a job fails") end
  return number == 6 and ("x"):rep(1000) or tostring(number * number)
end)
local results, count = {}, 0
for number, result in copies.read, copies do
  results[number] = result
  count = count + 1
end
print(count, results[3], results[5], results[6], results[40])
]]

describe("policy check", function()
	harness.case("finds the same failures on all CPUs as on one", OFFLINE, function(c)
		local sh = shell(c)
		sh:write("placement.lua", CARELESS)
		for _, options in ipairs { "--property targets", "--property targets --property placed --all" } do
			local line = "veena policy check placement.lua --json --seed 3 --clusters 8 " .. options
			local alone = json.decode(sh:exits(1, ON_ONE_CPU .. line))
			assert.is_true(alone.failures[1].seed > 3)
			assert.same(alone, json.decode(sh:exits(1, line)))
		end
	end)

	harness.case("reports the same warnings on all CPUs as on one", OFFLINE, function(c)
		local sh = shell(c)
		local line = "veena policy check admission.lua --json --clusters 8"
		sh:write("admission.lua", TALKATIVE)
		local alone = json.decode((sh:ok(ON_ONE_CPU .. line)))
		assert.is_true(#alone.warnings > 1)
		assert.same(alone, (json.decode((sh:ok(line)))))
	end)

	harness.case("counts the calls that other processes have made", OFFLINE, function(c)
		local sh = shell(c)
		sh:write("admission.lua", "return { admit = function() return true end }")
		sh:ok("mkdir tmp && TMPDIR=tmp veena policy check admission.lua --clusters 6 && rmdir tmp",
			"6 random clusters: all properties hold")
	end)

	harness.case("gets one result for each job, and none on a single CPU", OFFLINE, function(c)
		local sh = shell(c)
		sh:write("jobs.lua", JOBS)
		sh:ok(ON_ONE_CPU .. "veena run jobs.lua", "0\tnil\tnil\tnil\tnil")
		if tonumber(sh:ok("nproc")) > 1 then sh:ok("veena run jobs.lua", "38\t9\tfalse\tfalse\t1600") end
	end)
end)
