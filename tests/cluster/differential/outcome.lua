-- What is compared between a real cluster and the test kit. An outcome maps the name of each fact to a text.

local outcome = {}

local HAS_REMAINDER = { leaderships = true, replicas = true, ["in-sync replicas"] = true }

local function join_sorted(list)
	table.sort(list)
	return table.concat(list, " ")
end

local function describe_assignment(a)
	local replicas = {}
	for i, r in ipairs(a.replicas or {}) do replicas[i] = r.id .. (r.in_sync and "*" or "") end
	return ("%s: %s"):format(a.owner_id or "", join_sorted(replicas))
end

-- `state` has `assignments`, `is_alive` by member, `verdicts` as texts and `violations` by goal. Returns the facts
-- that must always agree, and the assignments.
function outcome.of(state)
	local facts, assignments, offline, counts, violations = {}, {}, {}, {}, {}
	local function count(id, what)
		local name = ("%s of %s"):format(what, id)
		counts[name] = (counts[name] or 0) + 1
	end
	for _, a in ipairs(state.assignments) do
		local name = a.topic .. "/" .. a.partition
		assignments[name] = describe_assignment(a)
		if not state.is_alive[a.owner_id] then table.insert(offline, name) end
		if (a.owner_id or "") ~= "" then count(a.owner_id, a.replicas and "leaderships" or "unreplicated partitions") end
		for _, r in ipairs(a.replicas or {}) do
			count(r.id, "replicas")
			if r.in_sync then count(r.id, "in-sync replicas") end
		end
	end
	for name, number in pairs(counts) do facts[name] = tostring(number) end
	for goal, partitions in pairs(state.violations) do table.insert(violations, goal .. "=" .. partitions) end
	facts.offline, facts.violations = join_sorted(offline), join_sorted(violations)
	facts.verdicts = join_sorted(table.move(state.verdicts, 1, #state.verdicts, 1, {}))
	return facts, assignments
end

-- Returns a line for each fact that differs.
function outcome.compare(live, kit)
	local lines, seen = {}, {}
	for _, side in ipairs { live, kit } do
		for name in pairs(side) do
			if live[name] ~= kit[name] and not seen[name] then
				seen[name] = true
				table.insert(lines, ("%s: the cluster has '%s', the kit '%s'"):format(name, live[name] or "", kit[name] or ""))
			end
		end
	end
	table.sort(lines)
	return lines
end

-- Returns true if some members only lead or hold one partition more, and as many others one less.
function outcome.differ_in_remainder(live, kit)
	local live_counts, kit_counts = {}, {}
	for _, line in ipairs(outcome.compare(live, kit)) do
		local name, what = line:match("^((.-) of .-):")
		local live_count, kit_count = tonumber(live[name]) or 0, tonumber(kit[name]) or 0
		if not HAS_REMAINDER[what] or math.abs(live_count - kit_count) > 1 then return false end
		table.insert(live_counts, what .. "=" .. live_count)
		table.insert(kit_counts, what .. "=" .. kit_count)
	end
	return join_sorted(live_counts) == join_sorted(kit_counts)
end

return outcome
