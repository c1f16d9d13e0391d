-- Every row of TOPIC_OPTION_MAP can be created, altered, dumped and loaded. The cases are generated from that table.

local harness = require "cluster.harness"
local json = require "dkjson"
local proc = harness.proc

local VEENA = os.getenv("VEENA") or "build/veena"

-- What a row does not say: the other flags that an option needs, and that it cannot be altered.
local NEEDS = { min_in_sync = { "--replicas", "3" }, stopped = { "--stateless" } }
local IS_FIXED = { stateless = true }

local function veena(c, want, ...)
	local argv = { VEENA, "--url", "127.0.0.1:" .. c.nodes[1].http_port, out = c.dir .. "/out", ... }
	os.remove(argv.out)
	local code = proc.wait(assert(proc.spawn(argv)), 60000)
	local text = harness.read(argv.out)
	assert(code == want, ("%s: exit %s: %s"):format(table.concat({ ... }, " "), code, text))
	return text
end

local function write(c, name, text)
	assert(assert(io.open(c.dir .. "/" .. name, "wb")):write(text)):close()
	return c.dir .. "/" .. name
end

local function read_options(c)
	local script = write(c, "options.lua", 'print(require("veena.json").encode((require "veena.topic_options")))')
	return json.decode(veena(c, 0, "run", script))
end

local function other_value(option)
	if type(option.default) == "boolean" then
		return true
	end
	return option.default < option.max and option.default + 1 or option.min
end

local function flag_of(option, value)
	local flag = "--" .. option.name:gsub("_", "-")
	return IS_FIXED[option.name] and flag or flag .. "=" .. tostring(value)
end

local function expect(c, topic, option, value)
	local record = c.nodes[1]:get("/v1/topics/" .. topic, 200).json
	-- A higher min_in_sync stays wanted, because no broker runs here.
	local stored = record[option.name .. "_wanted"] or record[option.name]
	if stored == nil then
		stored = option.default
	end
	assert.equal(value, stored, ("%s of the topic %s"):format(option.name, topic))
end

local function create(c, topic, option, ...)
	local args = { "topics", "create", topic, ... }
	table.move(NEEDS[option.name] or {}, 1, 2, #args + 1, args)
	veena(c, 0, table.unpack(args))
end

describe("each topic option", function()
	harness.case("is created, altered, dumped and loaded", { alone = true, nodes = 1 }, function(c)
		local options = read_options(c)
		assert.is_true(#options >= 6)
		for _, option in ipairs(options) do
			local value = other_value(option)
			create(c, option.name, option, flag_of(option, value))
			expect(c, option.name, option, value)
			if not IS_FIXED[option.name] then
				local altered = option.name .. "-altered"
				create(c, altered, option)
				for _, wanted in ipairs { value, option.default } do
					veena(c, 0, "--yes", "topics", "alter", altered, flag_of(option, wanted))
					expect(c, altered, option, wanted)
				end
			end
			if type(value) == "number" then
				local refusal = c.nodes[1]:patch("/v1/topics/" .. option.name, { [option.name] = option.min - 1 }, 400)
				assert.equal(option.name, refusal.json.field)
			end
		end

		-- The load must create one topic of each option, and return the other to the default.
		local dump = veena(c, 0, "dump")
		for _, option in ipairs(options) do
			c.nodes[1]:delete("/v1/topics/" .. option.name, 204)
			if not IS_FIXED[option.name] then
				veena(c, 0, "--yes", "topics", "alter", option.name .. "-altered", flag_of(option, other_value(option)))
			end
		end
		veena(c, 0, "--yes", "load", write(c, "dump.jsonl", dump))
		for _, option in ipairs(options) do
			expect(c, option.name, option, other_value(option))
			if not IS_FIXED[option.name] then
				expect(c, option.name .. "-altered", option, option.default)
			end
		end
		assert.equal(dump, veena(c, 0, "dump"))
	end)
end)
