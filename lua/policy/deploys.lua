-- Find out whether a policy's next rollback concerns a deploy that left this policy unchanged.
--
-- A script that deploys several KIND=FILE pairs rolls a deploy back with one `policy rollback` for each kind. An
-- unchanged policy gets no version, so the versions of the changed ones list it in `unchanged_kinds`.

local maps = require "veena.spec.maps"
local stored = require "veena.policy.stored"

local deploys = {}

---@class veena.DeployStep what one rollback of a policy reverts
---@field source integer the version that pushed the policy's text
---@field deploy? integer the version of a deploy that left that text unchanged

-- Returns the versions of the deploys that included the policy without a change, as a set, and for the version of each
-- undo the version that it has undone. Only its note tells an undo from the first rollback of a deploy.
---@return table<integer, boolean> is_deploy
---@return table<integer, integer> undone
local function read_other_kinds(c, kind)
  local is_deploy = {}
  local undone = {}
  for _, listed in ipairs(c:call("GET", "/v1/policies").policies) do
    if listed.kind ~= kind and listed.version > 0 then
      for _, version in ipairs(stored.history(c, listed.kind)) do
        undone[version.version] = tonumber(version.note:match("^undo of version (%d+)$"))
        for _, unchanged in ipairs(version.unchanged_kinds or {}) do
          if unchanged == kind then
            is_deploy[version.version] = true
          end
        end
      end
    end
  end
  return is_deploy, undone
end

-- An undo of an undo brings the deploy back, so the two cancel out.
---@param undone table<integer, integer> changed in place
local function drop_undone_undos(undone)
  local numbers = maps.sorted_keys(undone)
  for i = #numbers, 1, -1 do
    local target = undone[numbers[i]]
    if target and undone[target] then
      undone[target] = nil
      undone[numbers[i]] = nil
    end
  end
end

---@param steps veena.DeployStep[] changed in place
---@param deploy integer
local function apply_undo(steps, deploy)
  for i = #steps, 1, -1 do
    if steps[i].deploy == deploy then
      table.remove(steps, i)
    end
  end
end

---@param versions veena.PolicyVersion[]
---@param number integer
---@return integer
local function find_source(versions, number)
  local version = stored.find(versions, number)
  if version and version.copy_of then
    return find_source(versions, version.copy_of)
  end
  return number
end

-- A rollback to the active text reverts one deploy that left it unchanged. Any other reverts all after its text.
---@param steps veena.DeployStep[] changed in place
---@param source integer
local function apply_rollback(steps, source)
  local last = steps[#steps]
  if last and last.source == source and last.deploy then
    table.remove(steps)
    return
  end
  while steps[1] and steps[#steps].source ~= source do
    table.remove(steps)
  end
  if not steps[1] then
    table.insert(steps, { source = source })
  end
end

---Returns the version of the deploy that the policy's next rollback reverts, if that deploy left the policy unchanged.
---@param c table
---@param kind string
---@param versions veena.PolicyVersion[] the policy's history
---@return integer?
function deploys.find_unchanged(c, kind, versions)
  local is_deploy, undone = read_other_kinds(c, kind)
  drop_undone_undos(undone)
  local numbers = maps.sorted_keys(is_deploy)
  for number in pairs(undone) do
    if not (is_deploy[number] or stored.find(versions, number)) then
      table.insert(numbers, number)
    end
  end
  for _, version in ipairs(versions) do
    table.insert(numbers, version.version)
  end
  table.sort(numbers)
  local steps = {} ---@type veena.DeployStep[]
  for _, number in ipairs(numbers) do
    local version = stored.find(versions, number)
    if version and version.copy_of then
      apply_rollback(steps, find_source(versions, number))
    elseif version then
      table.insert(steps, { source = number })
    elseif not is_deploy[number] then
      apply_undo(steps, undone[number])
    elseif steps[1] then
      table.insert(steps, { source = steps[#steps].source, deploy = number })
    end
  end
  return steps[1] and steps[#steps].deploy
end

return deploys
