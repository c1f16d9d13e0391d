-- The scripts that choose the seed of `make faults` and renew the simulator's recorded seeds.

local dir

local function run(command)
	local pipe = assert(io.popen(("root=$PWD; cd %s && { %s; } 2>&1"):format(dir or ".", command)))
	local out = pipe:read("a"):gsub("\n$", "")
	return out, select(3, pipe:close())
end

before_each(function() dir = run("mktemp -d") end)
after_each(function()
	run("rm -r " .. dir)
	dir = nil
end)

describe("the pass list of `make faults`", function()
	local function list(seed) return (run('"$root"/tests/pass-list build/check ' .. (seed or ""))) end

	before_each(function()
		run("mkdir src lua policies spec tests contrib docs && touch Makefile .clang-tidy .luacheckrc src/a.c")
	end)

	it("survives a change of the documentation, except for the programs that test it", function()
		run("mkdir -p tests/cluster/specs/manual")
		run([[echo 'local page = require "docs.page"' >tests/cluster/specs/manual/docs_spec.lua]])
		local first = list()
		run("printf '%s\\n' unit/test_a cluster/docs_spec journeys/week cluster/tls_spec >" .. first)
		run("echo new | tee README.md docs/map.png contrib/CHANGELOG.md tests/README.md")
		assert.equal(first, list())
		assert.equal("unit/test_a\ncluster/tls_spec", (run("cat " .. first)))
	end)

	it("starts empty after any other change", function()
		for _, change in ipairs { "echo 1 >src/a.c", "touch policies/b.lua", "mv src/a.c src/b.c", "echo 1 >Makefile" } do
			run("echo unit/test_a >" .. list())
			run(change)
			assert.equal("", run("cat " .. list()), change)
		end
	end)

	it("keeps the passes of each seed apart", function()
		run("echo unit/test_a >" .. list(7))
		assert.matches("%-7$", list())
		assert.equal("", (run("cat " .. list(8))))
		assert.equal("unit/test_a", (run("cat " .. list(7))))
		assert.matches("must be a whole number", list("new"))
	end)
end)

describe("renewing the simulator's seeds", function()
	local TABLES = 'sim_known_fault faults[] = { { "a-b", %d }, { "c", 2 } }; weights[] = { { "a-b", 1 } };'

	local function renew(output)
		run(("echo '%s' >scenario.c"):format(TABLES:format(1)))
		local _, status = run(("printf '%s' | lua5.4 \"$root\"/tests/sim/renew_seeds.lua scenario.c"):format(output))
		return { status, (run("cat scenario.c")) }
	end

	it("replaces only the stale ones", function()
		assert.same({ 0, TABLES:format(9) }, renew("caught a-b seed 9 after\ncaught c seed 2 after\n2 passed, 0 failed\n"))
	end)

	it("fails if a fault survives or the simulator stops early", function()
		assert.same({ 1, TABLES:format(9) }, renew("caught a-b seed 9 after\nSURVIVED c\n1 passed, 1 failed\n"))
		assert.same({ 1, TABLES:format(1) }, renew("caught c seed 2 after\n"))
	end)
end)
