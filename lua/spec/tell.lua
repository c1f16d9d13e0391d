-- A broken case in words: what broke, the cluster it was seen on, and what happened there.

local LISTED = 8 -- of each kind

local function attributes(m)
  local out = {}
  for _, name in ipairs{ "draining", "status" } do
    out[#out + 1] = m[name] and (name == "status" and m.status or name) or nil
  end
  if m.placeable == false then
    out[#out + 1] = "cordoned"
  end
  local names = {}
  for name in pairs(m.tags or {}) do
    names[#names + 1] = name
  end
  table.sort(names)
  for _, name in ipairs(names) do
    out[#out + 1] = name .. "=" .. m.tags[name]
  end
  return #out > 0 and " (" .. table.concat(out, ", ") .. ")" or ""
end

-- A list on one line, cut where nobody reads on.
local function join(list, what)
  local shown = table.concat(list, ", ", 1, math.min(#list, LISTED))
  return #list <= LISTED and shown or ("%s and %d more %s"):format(shown, #list - LISTED, what)
end

local function members(case)
  local out = {}
  for i, m in ipairs(case.members) do
    out[i] = m.id .. attributes(m)
  end
  return "members: " .. join(out, "members")
end

-- "0-7 m01, 8 m02"
local function owners(case, t)
  local runs = {}
  for _, a in ipairs(case.assignments) do
    if a.topic == t.name then
      local who, last = a.owner_id .. (a.pinned and " pinned" or ""), runs[#runs]
      if last and last.who == who and last.to == a.partition - 1 then
        last.to = a.partition
      else
        runs[#runs + 1] = { who = who, from = a.partition, to = a.partition }
      end
    end
  end
  for i, run in ipairs(runs) do
    runs[i] = (run.from == run.to and "%d %s" or "%d-%d %s"):format(run.from, run.from == run.to and run.who or run.to,
      run.who)
  end
  return #runs > 0 and "; owners: " .. join(runs, "runs") or ""
end

local function topic(case, t)
  local line = ("topic %s: %d partition%s"):format(t.name, t.partitions, t.partitions == 1 and "" or "s")
  if t.replicas then
    line = line .. (", %d replicas each"):format(t.replicas)
  end
  if t.parent then
    line = line .. ", child of " .. t.parent
  end
  for name, value in pairs(t.labels or {}) do
    line = line .. (", %s=%s"):format(name, value)
  end
  return line .. owners(case, t)
end

return function(broken, case, story)
  local lines = { broken.message, "  " .. members(case) }
  for i = 1, math.min(#case.topics, LISTED) do
    lines[#lines + 1] = "  " .. topic(case, case.topics[i])
  end
  if #case.topics > LISTED then
    lines[#lines + 1] = ("  and %d more topics"):format(#case.topics - LISTED)
  end
  lines[#lines + 1] = ("  max_moves %d"):format(case.settings.max_moves)
  for _, line in ipairs(story) do
    lines[#lines + 1] = "  " .. line
  end
  return table.concat(lines, "\n")
end
