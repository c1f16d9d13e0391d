--!veena 2
-- In a trial, warns about a hook that writes a field of the engine. Such a write silently changes what all other goals
-- see. Comparing the fields is slow, so only the first calls of each hook are checked.
-- It also warns about an `accepts` that returns nil, which rejects the move although its author rarely means that, and
-- about a `forbids` that is slow because of its spelling.

local misuse = {}

local CALLS_CHECKED = 8
local MEMBERS_CHECKED = 32 -- for a hook that is not asked about one member

local FIELDS = {
  plan = { "cluster", "options", "now", "members", "brokers", "eligible", "by_id", "goal", "count", "leads", "topic",
    "partition" },
  partition = { "topic", "partition", "labels", "members", "leader", "counter", "stats", "bytes", "load", "pool",
    "busy", "degraded", "record" },
  member = { "id", "tags", "labels", "stats", "site", "pool", "weight", "alive", "draining", "eligible", "demoted",
    "singles", "replicas", "leads", "load", "bytes", "capacity", "index", "size", "disk_bytes", "placed",
    "led", "change", "peak" },
}

local function take_snapshot(kind, object)
  local snapshot, names = { kind = kind, object = object }, FIELDS[kind]
  for i = 1, #names do
    snapshot[i] = object[names[i]]
  end
  return snapshot
end

local function warn_about_changes(goal, hook_name, snapshot)
  local names = FIELDS[snapshot.kind]
  for i = 1, #names do
    if snapshot[i] ~= snapshot.object[names[i]] then
      veena.warn(("the goal %s: %s writes the %s's field '%s', which belongs to the engine; use a table of your own")
        :format(goal.name, hook_name, snapshot.kind, names[i]))
    end
  end
end

---@type fun(call: function, goal: engine.Goal): function
local function watch_for_nil(call, goal)
  local has_warned = false
  return function(plan, hook, p, from, to)
    local result, has_failed = call(plan, hook, p, from, to)
    if result == nil and not has_warned then
      has_warned = true
      veena.warn(("the goal %s: accepts returns nil, which rejects the move; return true to permit it, or false")
        :format(goal.name), { code = "accepts_nil", goal = goal.name })
    end
    return result, has_failed
  end
end

---Returns a function that is used like `call`, and checks the first calls.
---@type fun(call: function, goal: engine.Goal, hook_name: string): function
function misuse.watch(call, goal, hook_name)
  if hook_name == "accepts" then
    call = watch_for_nil(call, goal)
  end
  local calls = 0
  return function(plan, hook, p, a, b)
    calls = calls + 1
    if calls > CALLS_CHECKED then
      return call(plan, hook, p, a, b)
    end
    local snapshots = { take_snapshot("plan", plan.exposed) }
    if p then
      plan.cluster:expose(p)
      table.insert(snapshots, take_snapshot("partition", p))
    end
    for _, m in ipairs(p and { a, b } or table.move(plan.members, 1, MEMBERS_CHECKED, 1, {})) do
      table.insert(snapshots, take_snapshot("member", m))
    end
    local result, has_failed = call(plan, hook, p, a, b)
    for _, snapshot in ipairs(snapshots) do
      warn_about_changes(goal, hook_name, snapshot)
    end
    return result, has_failed
  end
end

local REWRITES = {
  [""] = "builds a table or assigns to one; create the table outside the hook, and only read it inside",
  pairs = "calls pairs; loop over a list with ipairs, or look the value up in a table",
  tostring = "calls tostring; compare the value itself, or join strings with ..",
}

---`refused` is the library function that keeps the hook from getting a shortcut, or "" for an assignment.
---@type fun(goal: engine.Goal, refused: string, place: string)
function misuse.warn_of_spelling(goal, refused, place)
  if place:find("^rules%.") or refused == "error" or refused == "assert" then
    return -- A built-in rule cannot be rewritten, and an error is reported as such.
  end
  local rewrite = REWRITES[refused] or ("calls %s; call that outside the hook, or in `prepare`"):format(refused)
  veena.warn(("the goal %s makes planning several times slower on this cluster, because forbids (%s) %s")
    :format(goal.name, place, rewrite), { code = "slow_rule", goal = goal.name })
end

return misuse
