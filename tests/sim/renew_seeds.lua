-- Record the seeds that caught the deliberate faults.
--
--   simulator recorded | lua5.4 tests/sim/renew_seeds.lua FILE...
--
-- Each FILE has a table `faults[]` of names and seeds. The exit status is 1 unless the simulator caught every fault.

local seeds, is_complete = {}, false
for line in io.lines() do
	local name, seed = line:match("^caught (%S+) seed (%d+)")
	if name then
		seeds[name] = seed
	else
		print(line)
	end
	is_complete = line:find("^%d+ passed, 0 failed$") ~= nil
end

local function renew(name, seed)
	if seeds[name] and seeds[name] ~= seed then
		print(("%s: seed %s replaces %s"):format(name, seeds[name], seed))
		return ('{ "%s", %s }'):format(name, seeds[name])
	end
end

for _, path in ipairs(arg) do
	local input <close> = assert(io.open(path))
	local before = input:read("a")
	local after = before:gsub("sim_known_fault faults%[%] = %b{}", function(rows)
		return (rows:gsub('{ "([^"]+)", (%d+) }', renew))
	end)
	if after ~= before then
		local output <close> = assert(io.open(path, "w"))
		assert(output:write(after))
	end
end
os.exit(is_complete)
