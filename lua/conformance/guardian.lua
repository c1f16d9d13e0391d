-- A shell that is told about the process group of every child. When its input closes, it kills the groups that are
-- left and those of their descendants, so that not even `kill -9` of the tester leaves a process behind.

local uv = require "luv"

-- The known groups are stopped first: a parent that exits can no longer be linked to its children.
local SCRIPT = [=[
groups=
while read -r line; do groups=$line; done
[ -n "$groups" ] || exit
for group in $groups; do kill -s STOP -- "-$group"; done
descendants=$(cat /proc/[0-9]*/stat | awk -v groups="$groups" '
  { pid = $1; sub(/^.*\) /, ""); parent[pid] = $2; group[pid] = $3 }
  END {
    for (n = split(groups, list); n > 0; n--) ours[list[n]] = 1
    do {
      found = 0
      for (pid in group)
        if (!(group[pid] in ours) && (parent[pid] in group) && (group[parent[pid]] in ours)) {
          found = ours[group[pid]] = 1
          print group[pid]
        }
    } while (found)
  }')
for group in $groups $descendants; do kill -s KILL -- "-$group"; done]=]

local guardian = {}

local input
local watched = {}

---@param key any identifies the child
---@param groups table<integer, boolean>? its process groups; nil once they are gone
function guardian.watch(key, groups)
  if not input then
    input = uv.new_pipe()
    assert(uv.spawn("sh", { args = { "-c", SCRIPT }, stdio = { input }, detached = true }, function() end))
  end
  watched[key] = groups
  local all = {}
  for _, each in pairs(watched) do
    for group in pairs(each) do
      all[#all + 1] = group
    end
  end
  input:write(table.concat(all, " ") .. "\n")
end

return guardian
