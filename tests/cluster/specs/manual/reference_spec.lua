-- Checks the manual against the programs and against itself. With REWRITE=1 (`make docs`) it regenerates the reference.

local harness = require "cluster.harness"
local page = require "docs.page"
local read = harness.read

local VEENA, VEENAD = os.getenv("VEENA") or "build/veena", os.getenv("VEENAD") or "build/veenad"

local function output_of(command)
	local pipe = assert(io.popen(command))
	local text = pipe:read("a")
	assert(pipe:close(), command)
	return text
end

local function markdown_files()
	return output_of("find README.md docs contrib lua policies src tests/sim -name '*.md'"):gmatch("[^\n]+")
end

describe("the manual", function()
	harness.case("has a current reference, and lists every alarm and setting", { nodes = 1 }, function(c)
		local node = c:leader()
		local inputs = { veena = "true", errors = "true", veenad = VEENAD .. " --help",
			metrics = ("curl -sSf http://127.0.0.1:%d/metrics"):format(node.http_port) }
		for name, input in pairs(inputs) do
			local path = "docs/reference/" .. name .. ".md"
			local text = output_of(("%s | %s run tests/docs/reference.lua %s"):format(input, VEENA, name))
			assert(select(2, text:gsub("\n| ", "")) > 40, path .. " would lose its tables")
			if os.getenv("REWRITE") then assert(assert(io.open(path, "w")):write(text)):close() end
			assert(read(path) == text, path .. " is out of date; run make docs")
		end

		local missing = {}
		local function expect_rows(path, text, pattern)
			assert.matches(pattern, text)
			for name in text:gmatch(pattern) do
				if not read(path):find("\n|[^|]*`" .. name .. "`") then table.insert(missing, path .. ": " .. name) end
			end
		end
		expect_rows("docs/reference/health.md", node:get("/metrics", 200).body, 'veena_alarm{code="([%w_]+)"')
		expect_rows("docs/reference/configuration.md",
			output_of(("%s --url 127.0.0.1:%d settings get"):format(VEENA, node.http_port)), "\n([%l_]+) ")
		assert.same({}, missing)
	end)

	it("has a troubleshooting entry for every health reason, alarm and alert", function()
		local links, alerts = {}, read("contrib/alerts.yml")
		local function expect(anchor) links[#links + 1] = "[entry](docs/operations/troubleshooting.md#" .. anchor .. ")" end
		for codes in read("docs/reference/health.md"):match("^(.-)\n## Can a member"):gmatch("\n|([^|]*)|") do
			for code in codes:gmatch("`([%l_]+)`") do expect(code) end
		end
		for anchor in alerts:gmatch('runbook: "docs/operations/troubleshooting.md#([^"{]+)"') do expect(anchor) end
		assert(#links > 50)
		assert.same({}, page.broken_links("README.md", table.concat(links)))
		assert.equal(select(2, alerts:gsub("alert: ", "")), select(2, alerts:gsub("runbook: ", "")))
	end)

	it("has no broken links", function()
		assert.same({ "gone.md", "cli.md#gone", "#gone" },
			page.broken_links("docs/operations/cli.md",
				"[a](gone.md) [b](cli.md#gone) [c](#gone) [d](#dump-and-load) [e](../../src)"))
		for path in markdown_files() do assert.same({}, page.broken_links(path, read(path)), path) end
	end)

	it("leads to every page from the README", function()
		local reached = page.reachable("README.md")
		for path in output_of("find docs -name '*.md'"):gmatch("[^\n]+") do assert(reached[path], path) end
	end)

	it("lists every page once in its contents", function()
		local listed, pages = { "docs/README.md" }, {}
		for path in read("docs/README.md"):gmatch("\n%- %b[]%(([^)]+)%)") do table.insert(listed, "docs/" .. path) end
		for path in output_of("find docs -name '*.md'"):gmatch("[^\n]+") do table.insert(pages, path) end
		table.sort(listed)
		table.sort(pages)
		assert.same(pages, listed)
	end)

	it("names only make targets that exist", function()
		local known = output_of("MAKEFLAGS= make -qp help 2>/dev/null || true")
		for path in markdown_files() do
			for target in read(path):gsub("\n    ", "`"):gmatch("`make (%l[%l-]+)") do
				assert(known:find("\n" .. target .. ":", 1, true), path .. ": make " .. target)
			end
		end
	end)
end)
