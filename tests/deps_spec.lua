-- contrib/install-deps on a machine without dpkg, apt-get and sudo.

local function run(packages, cc)
	local pipe = assert(io.popen(([[
		dir=$(mktemp -d) && ln -s "$(command -v id)" "$(command -v lua5.4)" "$dir" &&
		PROBE_CC="$(command -v gcc) %s" PATH=$dir contrib/install-deps %s 2>&1; status=$?; rm -r "$dir"; exit $status
	]]):format(cc or "", packages)))
	local out = pipe:read("a")
	return out, select(3, pipe:close())
end

describe("install-deps without apt", function()
	it("accepts libraries that are present", function()
		assert.same({ "", 0 }, { run("gcc lua5.4 liblmdb-dev libev-dev") })
	end)

	it("names each missing library", function()
		local out, status = run("lua5.4 liblmdb-dev libev-dev", "-nostdinc")
		assert.equal(1, status)
		assert.matches("without:\n  lmdb.h (Debian package liblmdb-dev)\n  ev.h (Debian package libev-dev)\n", out, 1, true)
	end)

	it("only warns about a package that the build does not need", function()
		local out, status = run("curl liblmdb-dev")
		assert.equal(0, status)
		assert.matches("^warning: .*: curl\n$", out)
	end)
end)
