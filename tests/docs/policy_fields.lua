-- Prints docs/reference/policy-fields.md from the editor definitions that `veena policy init` writes. A field's
-- description is the comment above its `@field` line. Fields without one are listed together below the table.

local MODULES = { "policy.goal_types", "policy.types.policies", "policy.types.liveness", "policy.types.rebalance",
	"policy.types.kit" }

---@class docs.Section
---@field heading? string
---@field text? string
---@field class? string
---@field title? string the header of the table's first column
---@field rest? string introduces the fields that have no description
---@field except? string a class whose fields that sentence leaves out

---@type docs.Section[]
local SECTIONS = {
	{ heading = "The cluster view", class = "veena.Cluster", title = "`cluster`",
		text = "The view shows either the brokers or one group of workers, at one log index. Its methods return copies.",
		rest = "The engine also uses these [bulk reads](../../policies/engine/README.md#bulk-reads):" },
	{ heading = "Members", class = "veena.Member", rest = "As in the API:" },
	{ heading = "Topics, assignments and replicas", class = "veena.Topic", rest = "A topic has the API's fields:" },
	{ class = "veena.Assignment", title = "Assignment", rest = "As in the API:" },
	{ class = "veena.Replica", title = "Replica", rest = "As in the API:" },
	{ heading = "In a goal", class = "layout.Plan", title = "`plan`",
		text = "All hooks of one decision share `plan`, and can keep their own values in it under other names.\n"
			.. "Partitions and members are read-only, except for `standby`. Their counts include running and planned moves." },
	{ class = "layout.Partition", title = "Partition `p`" },
	{ class = "layout.Member", title = "Member `m`", except = "veena.Member",
		text = "A member has the [usual fields](#members), its `stats` is never `nil`, and it also has these:" },
	{ heading = "In a rule of the rebalance", class = "rebalance.Plan", title = "`plan`" },
	{ class = "rebalance.Move", title = "`move`",
		text = "The members of a move have the [usual fields](#members). Their `tags` include their labels." },
	{ heading = "The evidence", class = "liveness.Evidence", title = "`evidence`",
		text = "A [liveness rule](liveness.md) receives these fields. Times are in seconds." },
	{ class = "liveness.Slow", title = "`slow`, `slow_link`" },
	{ class = "liveness.SlowLink", title = "Only `slow_link`" },
	{ class = "liveness.KeptOut", title = "`kept_out`" },
	{ class = "liveness.StalledMove", title = "A stalled move" },
	{ class = "liveness.LatestMeasure", title = "A measure" },
	{ heading = "The failures of shards", class = "liveness.Shard", title = "`shard`",
		text = "These are the arguments of [`decide_shard` and `decide_worker`](liveness.md#failures-of-shards)." },
	{ class = "liveness.Failure", title = "A failure" },
	{ class = "liveness.Worker", title = "`worker`" },
	{ class = "liveness.Group", title = "`group`" },
	{ heading = "Realistic brokers", class = "spec.BrokerOptions", title = "Option",
		text = "`veena simulate --brokers` and the test kit take these options." },
	{ heading = "A simulation's report", class = "spec.Report" },
	{ heading = "A score", class = "spec.Score" },
	{ heading = "A replay", class = "spec.Replay",
		text = "`veena.replay` returns these fields.\n"
			.. "`veena simulate --since --json` has them in `real`, `replayed` and `candidate`.\n"
			.. "Its lists `better` and `worse` name the fields in which the candidate differs from the replay." },
}

local definitions = ""
for _, name in ipairs(MODULES) do
	for _, text in pairs(require("veena." .. name)) do
		definitions = definitions .. text .. "\n"
	end
end

---Returns how a policy spells a field: a method with its arguments, and an optional field with a question mark.
---@param name string
---@param declared_type string
---@return string
local function spelling(name, declared_type)
	local arguments = declared_type:match("^fun%(self,? ?(.-)%)")
	if not arguments then
		return name
	end
	return (":%s(%s)"):format(name, (arguments:gsub(": [^,]*", "")))
end

---@param class string
---@return { name: string, spelling: string, description: string }[]
local function fields_of(class)
	local body = definitions:match("\n%-%-%-@class " .. class:gsub("%.", "%%.") .. "%f[:\n][^\n]*(.-\n)\n")
	assert(body, "the definitions have no class " .. class)
	local fields = {}
	local comments = {}
	for line in body:gmatch("\n%-%-%-([^\n]*)") do
		local name, declared_type = line:match("^@field ([%w_?]+) (.*)")
		if name then
			table.insert(fields, { name = name:match("[%w_]+"), spelling = spelling(name, declared_type),
				description = table.concat(comments, " ") })
			comments = {}
		else
			table.insert(comments, line)
		end
	end
	return fields
end

---@param section docs.Section
local function print_fields(section)
	local is_left_out = {}
	if section.except then
		for _, field in ipairs(fields_of(section.except)) do
			is_left_out[field.name] = true
		end
	end
	local rows = {}
	local rest = {}
	for _, field in ipairs(fields_of(section.class)) do
		if field.description ~= "" then
			table.insert(rows, ("| `%s` | %s |"):format(field.spelling, field.description))
		elseif not is_left_out[field.name] then
			table.insert(rest, "`" .. field.name .. "`")
		end
	end
	if rows[1] then
		print(("\n| %s | Meaning |\n|---|---|\n%s"):format(section.title or "Field", table.concat(rows, "\n")))
	end
	if rest[1] then
		print(("\n%s %s."):format(section.rest or "Other fields:", table.concat(rest, ", ")))
	end
end

return function()
	print("\nA field with `?` can be `nil`. A trial run warns if a policy reads a field that looks misspelt.")
	for _, section in ipairs(SECTIONS) do
		if section.heading then
			print("\n## " .. section.heading)
		end
		if section.text then
			print("\n" .. section.text)
		end
		print_fields(section)
	end
end
