-- Checks the manual against the programs and against itself. With REWRITE=1 (`make docs`) it regenerates the reference.

local harness = require "cluster.harness"
local page = require "docs.page"
local read = harness.read

local VEENA = os.getenv("VEENA") or "build/veena"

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
		local inputs = { errors = "true", ["policy-fields"] = "true",
			metrics = ("curl -sSf http://127.0.0.1:%d/metrics"):format(node.http_port) }
		for name, input in pairs(inputs) do
			local path = "docs/reference/" .. name .. ".md"
			local text = output_of(("%s | %s run tests/docs/reference.lua %s"):format(input, VEENA, name))
			assert(select(2, text:gsub("\n| ", "")) > 40, path .. " would lose its tables")
			if os.getenv("REWRITE") then assert(assert(io.open(path, "w")):write(text)):close() end
			assert(read(path) == text, path .. " is out of date; run make docs")
		end

		local missing = {}
		local function expect(path, form, text, pattern)
			assert.matches(pattern, text)
			for name in text:gmatch(pattern) do
				if not read(path):find(form:format(name)) then table.insert(missing, path .. ": " .. name) end
			end
		end
		expect("docs/operations/troubleshooting.md", "\n### %s\n\n%%*%%l+, %%l+, alarm%%*",
			node:get("/metrics", 200).body, 'veena_alarm{code="([%w_]+)"')
		expect("docs/reference/configuration.md", "\n|[^|]*`%s`",
			output_of(("%s --url 127.0.0.1:%d settings get"):format(VEENA, node.http_port)), "\n([%l_]+) ")
		assert.same({}, missing)
	end)

	it("has a troubleshooting entry for every health reason, alarm and alert", function()
		local links, alerts = {}, read("contrib/alerts.yml")
		local function expect(anchor) links[#links + 1] = "[entry](docs/operations/troubleshooting.md#" .. anchor .. ")" end
		for code in read("src/service/status/reasons.def"):gmatch('%u, "([%l_]+)", %u') do expect(code) end
		for anchor in alerts:gmatch('runbook: "docs/operations/troubleshooting.md#([^"{]+)"') do expect(anchor) end
		assert(#links > 50)
		assert.same({}, page.broken_links("README.md", table.concat(links)))
		assert.equal(select(2, alerts:gsub("alert: ", "")), select(2, alerts:gsub("runbook: ", "")))
	end)

	it("explains every reason and code in `veena help`, also from a copied program", function()
		local dir = output_of("mktemp -d"):gsub("\n", "")
		finally(function() os.execute("rm -r " .. dir) end)
		local script = ("%s/tests/docs/explained.lua"):format(os.getenv("PWD"))
		assert.equal("", output_of(("cp %s %s && cd %s && ./veena run %s %s 2>&1"):format(VEENA, dir, dir, script,
			os.getenv("PWD"))))
		local function help(topic) return output_of(("cd %s && ./veena help %s 2>&1; echo exit $?"):format(dir, topic)) end

		local no_quorum = help("no_quorum")
		assert.matches("^no_quorum: a health reason %(critical%)\n\nThis server cannot reach a majority", no_quorum)
		assert.matches("What to do: Start the other servers.*<docs/operations/recovery.md#recover%-from.*exit 0", no_quorum)
		assert.not_matches("has not responded", no_quorum)
		assert.matches("health reason.*HTTP 409.*belongs to another cluster.*recovery status", help("other_cluster"))
		assert.matches("^## Undo a delete\n", help("docs/operations/recovery.md#undo-a-delete"))
		assert.matches("^## Undo a delete\n", help("operations/recovery.md#undo-a-delete"))
		assert.matches("^## Remove a server\n", help("routine.md#remove-a-server"))
		assert.matches("^## Undo a delete\n", help("recovery.md#undo-a-delete"))
		assert.matches("^## Errors and retries\n", help("http-api.md#errors-and-retries"))
		assert.equal(help("docs/http-api.md"), help("http-api.md"))
		assert.matches("may mean docs/operations/recovery.md or docs/reference/recovery.md\nexit 2", help("recovery.md"))
		assert.matches("^NO_QUORUM: a health reason", help("NO_QUORUM"))
		assert.matches("^# Install", help("./docs/install.md"))
		assert.matches("no page README.md;.* in the source\nexit 2", help("README.md#guarantees"))
		assert.matches("no page contrib/CHANGELOG.md;.* in the source\nexit 2", help("contrib/CHANGELOG.md"))
		assert.matches("no page policies/rebalance.lua;.* in the source\nexit 2", help("policies/rebalance.lua"))
		assert.equal(help("docs/policies/balancing.md"), help("../policies/balancing.md"))
		assert.matches("^VeenaUnplaced: an alert %(page%)\n\nIt reports: N partitions have no owner.*#unplaced>",
			help("VeenaUnplaced"))
		assert.matches("^# The test kit", help("lua/spec/README.md"))
		assert.matches("did you mean VeenaNoLeader%?\nexit 2", help("VeenaNoLeadr"))
		assert.matches("^# The veena manual.*<docs/install.md>", help("docs"))
		assert.matches("has no section #gone\nexit 2", help("docs/install.md#gone"))
		assert.matches("no page docs/gone.md.*exit 2", help("docs/gone.md"))
		assert.matches("read them in the source.*exit 2", help("docs/contributing/README.md"))
		assert.matches("unknown command.*did you mean no_quorum%?\nexit 2", help("no_qorum"))
		assert.matches("did you mean topics.*exit 2", help("topcs"))
		assert.matches("^veena health %[options%]", help("health"))
		assert.matches("^STATUS", help("codes"))
		assert.equal(no_quorum, output_of(("cd %s && ./veena -e 'help\"no_quorum\"'; echo exit $?"):format(dir)))
	end)

	harness.case("is named by `veena health` and by errors, in a form that a person can follow", { nodes = 1 }, function(c)
		c:leader():post("/v1/topics", { name = "t", stateless = true }, 201)
		local function run(words, wrapper)
			local command = ("%s --url 127.0.0.1:%d %s"):format(VEENA, c:leader().http_port, words)
			return output_of((wrapper or "%s"):format(command) .. " </dev/null 2>&1; true")
		end
		local ON_TERMINAL = "NO_COLOR=1 script -qec '%s' /dev/null"
		harness.eventually(60000, "the reason", function()
			return run("health"):find("\nsee +docs/operations/troubleshooting.md#unplaced\n")
		end)
		assert.matches("\nsee +veena help unplaced", run("health", ON_TERMINAL))

		local driver = c.dir .. "/driver.lua"
		assert(assert(io.open(driver, "w")):write("return 1")):close()
		assert.matches("see docs/brokers/driver.md\n$", run("agent " .. driver))
		assert.matches("\n`veena help docs/brokers/driver.md` shows", run("agent " .. driver, ON_TERMINAL))
		assert.matches("docs/mine.md: No such file or directory%s*$", run("load docs/mine.md", ON_TERMINAL))
	end)

	it("has every page and anchor that this release or the last names in its messages #extended", function()
		local pattern = "docs/[a-zA-Z/_-]+[.]md(#[a-z_0-9-]+)?"
		local grep = "git grep -hE '" .. pattern .. "' %s -- src lua policies contrib ':!*.md' ':!*/moved.lua'"
		local commit = read("tests/releases.txt"):match("(%x+)%s*$")
		-- Users see the comments of the last release only beside its own manual.
		local released = output_of(grep:format(commit) .. [[ | grep -vE '^\s*(--|//|/?\*|#)']])
		assert(released:find("docs/operations/recovery.md#undo-a-delete", 1, true), "the release was not read")
		local lines = output_of(grep:format("")) .. released
		for rule in output_of(("git show %s:docs/reference/protocol.md"):format(commit)):gmatch("\n### (%d+%. [^\n]+)") do
			-- `veena conformance` prints these.
			lines = lines .. ("docs/reference/protocol.md#%s\n"):format(rule:lower():gsub("[^%w _-]", ""):gsub(" ", "-"))
		end
		local links = { ["docs/reference/workers.md#leave"] = true, ["docs/reference/workers.md#heartbeat"] = true }
		for link in lines:gmatch("docs/[%a/_-]+%.md#?[%l%d_-]*") do links[link:gsub("#$", "")] = true end
		for link in pairs(links) do
			assert.same({}, page.broken_links("README.md", ("[a](%s)"):format(link)))
			if not link:find("^docs/contributing/") then output_of(("%s help '%s'"):format(VEENA, link)) end
		end
	end)

	it("has no broken links", function()
		assert.same({ "gone.md", "cli.md#gone", "#gone" },
			page.broken_links("docs/operations/cli.md",
				"[a](gone.md) [b](cli.md#gone) [c](#gone) [d](#dump-and-load) [e](../../src)"))
		assert.same({ "continued.md", "nested.md", "paragraph.md" }, page.broken_links("docs/README.md",
			"- item\n    [a](continued.md)\n    - [b](nested.md)\n\n    [c](paragraph.md)\n\n        [d](code.md)\n\n" ..
			"Text\n\n    [e](code.md)\n    - [f](code.md)\n"))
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
