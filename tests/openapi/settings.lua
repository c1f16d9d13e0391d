-- Brings the tables of the configuration page in line with the settings and the built-in policies. Names, defaults and
-- ranges come from the source. A setting's meaning is in descriptions.lua, and a parameter's is kept from the page.

local descriptions = require "openapi.descriptions"
local json = require "dkjson"

local PAGE = "docs/reference/configuration.md"
local POLICIES = { "Rebalance", "Placement", "Liveness", "Schema" }

local function read(path)
	local file <close> = assert(io.open(path))
	return file:read("a")
end

local function default_cell(value)
	if value == "" or type(value) == "table" and not next(value) then return "none" end
	if type(value) == "number" then return ("%g"):format(value) end
	if type(value) == "table" then return "`" .. json.encode(value) .. "`" end
	return ("`%s`"):format(value)
end

-- Replaces the rows of the first table after a heading. `make_rows` gets the old rows as one text.
local function replace_rows(page, heading, make_rows)
	local result, count = page:gsub("(# " .. heading .. "\n.-\n|%-[|-]*\n)(.-)\n\n", function(start, old)
		return start .. table.concat(make_rows(old), "\n") .. "\n\n"
	end)
	assert(count == 1, ("%s needs one table under %q"):format(PAGE, heading))
	return result
end

local function cluster_rows()
	local rows = {}
	for name, least, most, value in read("src/fsm/settings.h"):gmatch('X%([%u_]+, "([%l_]+)", (%d+), (%d+), (%d+)%)') do
		table.insert(rows, ("| `%s` | %s | %s to %s | %s |"):format(name, value, least, most, descriptions.settings[name]))
	end
	return rows
end

local function fleet_rows()
	local rows = {}
	for name, value in read("src/fsm/fleet.h"):gmatch('X%([%u_]+, "([%l_]+)", "(.-)"%)') do
		local default = default_cell(tonumber(value) or value)
		table.insert(rows, ("| `%s` | %s | %s |"):format(name, default, descriptions.settings[name]))
	end
	return rows
end

local function parameter_rows(kind, old)
	local source = assert(read("policies/" .. kind .. ".lua"):match("\n  params = (%b{})"), kind .. " has no params")
	local defaults = assert(load("return " .. source))()
	local rows = {}
	for name in source:gmatch("\n    ([%l_]+) = ") do
		local meaning = old:match("| `" .. name .. "` |[^|]*| ([^\n]*) |")
		assert(meaning, ("%s needs a row for the %s parameter %s"):format(PAGE, kind, name))
		table.insert(rows, ("| `%s` | %s | %s |"):format(name, default_cell(defaults[name]), meaning))
	end
	return rows
end

return function()
	local page = replace_rows(read(PAGE), "Cluster settings", cluster_rows)
	page = replace_rows(page, "Fleet settings", fleet_rows)
	for _, title in ipairs(POLICIES) do
		page = replace_rows(page, title .. " parameters", function(old) return parameter_rows(title:lower(), old) end)
	end
	return { [PAGE] = page }
end
