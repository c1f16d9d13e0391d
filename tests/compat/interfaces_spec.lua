-- Compares the OpenAPI file, the metrics and the log events with those of the last release.

local dkjson = require "dkjson"
local harness = require "cluster.harness"
local known = require "compat.known"
local openapi = require "compat.openapi"
local release = require "cluster.release"

local function read_openapi(tree)
	return dkjson.decode(release.run(
		"/usr/bin/python3 -c 'import json, sys, yaml; json.dump(yaml.safe_load(sys.stdin), sys.stdout)' <%s",
		tree .. "/contrib/openapi.yaml"))
end

-- Both arguments map a name to its type.
local function removed_or_changed(old, new)
	local found = {}
	for name, kind in pairs(old) do
		if new[name] ~= kind then found[#found + 1] = ("%s: %s -> %s"):format(name, kind, new[name] or "removed") end
	end
	table.sort(found)
	return found
end

local function read_metrics(node)
	node:post("/v1/topics", { name = "t" }, 201)
	local text, metrics = nil, {}
	harness.eventually(10000, "the first pass has reported its queue", function()
		text = node:get("/metrics", 200).body
		return not text:find("# TYPE veena_moves_waiting") or text:find("\nveena_moves_waiting{")
	end)
	for name, kind in text:gmatch("# TYPE (%S+) (%S+)") do metrics[name] = kind end
	for name, labels in text:gmatch("\n([%w_]+)(%b{})") do
		for label in labels:gmatch('([%w_]+)="') do metrics[name .. " label " .. label] = "label" end
	end
	return metrics
end

-- The events that the source logs under a literal name, and the type of each of their fields.
local function read_log_events(tree)
	local events = {}
	for arguments in release.run("find %s/src -name '*.c' | xargs cat", tree):gmatch("%f[%w_]log_%l+(%b())") do
		local event, format = arguments:gsub('^%([^",]+,', "("):match('^%(%s*"([^"]+)",(.*)')
		if event and not event:find("=") then
			events[event] = "event"
			for key, value in format:gsub('"%s*PRI([udi])%d+', "%1"):gmatch('[" ]([%l_]+)=(%S*)') do
				local name, kind = event .. " " .. key, value:find('^%%[lz]*[du]"?,?$') and "number" or "text"
				events[name] = events[name] == "number" and "number" or kind
			end
		end
	end
	return events
end

local function assert_only_known(subject, found)
	assert.equal("", table.concat(known.unexplained(release.version, subject, found), "\n"))
end

describe("the OpenAPI comparison", function()
	it("finds removals and changed types", function()
		local old, new = read_openapi("."), read_openapi(".")
		assert.same({}, openapi.breaks(old, new))
		new.paths["/healthz"] = nil
		new.paths["/v1/topics"].get.parameters = {}
		new.components.schemas.error.properties.code = nil
		new.components.schemas.topic_create.properties.name = { type = "integer" }
		table.insert(new.components.schemas.copy_progress.properties.phase.enum, "resting")
		local found = table.concat(openapi.breaks(old, new), "\n")
		for _, text in ipairs { "GET /healthz was removed", "GET /v1/topics parameter prefix", "4XX.code was removed",
			"POST /v1/topics request.name changed from string to integer", "phase gained the value resting" } do
			assert.matches(text, found, 1, true)
		end
	end)
end)

describe("compared with the last release, nothing is removed or changes its type", function()
	if not release.tree then return pending(release.missing) end

	it("in the OpenAPI file", function()
		assert_only_known("openapi", openapi.breaks(read_openapi(release.tree), read_openapi(".")))
	end)

	harness.case("in the metrics", { nodes = 1, alone = true, auth = "old password", start = false }, function(c)
		local node = c.nodes[1]
		node.program = release.veenad
		local old = read_metrics(node:start():wait_ready())
		node:stop()
		node:wipe()
		node.program = nil
		assert.equal("gauge", old.veena_raft_term)
		assert_only_known("metrics", removed_or_changed(old, read_metrics(node:start():wait_ready())))
	end)

	it("in the log events", function()
		local old = read_log_events(release.tree)
		assert.equal("number", old["raft.role term"])
		assert_only_known("log", removed_or_changed(old, read_log_events(".")))
	end)
end)

-- The upgrade guide installs the package with `dpkg -i`, which replaces the programs even if a dependency is missing.
describe("a library that the last release did not need", function()
	if not release.tree then return pending(release.missing) end

	local function read_libraries(veenad, veena)
		local libraries = {}
		for name in release.run("readelf -d %s %s", veenad, veena):gmatch("%(NEEDED%)[^[]+%[([^]]-)%.so") do
			libraries[name] = true
		end
		return libraries
	end

	it("is installed by a step of the changelog", function()
		local old = read_libraries(release.veenad, release.veena)
		assert.is_true(old.liblmdb)
		local notes = harness.read("contrib/CHANGELOG.md"):match("\n## (.-)\n## ")
		local packages = notes:match("`apt%-get install (lib[^`]+)`") or ""
		for name in pairs(read_libraries(os.getenv("VEENAD"), os.getenv("VEENA"))) do
			assert(old[name] or packages:find(name, 1, true), "the changelog does not install " .. name)
		end
	end)
end)
