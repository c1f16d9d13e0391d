-- Watches the brokers' disks for data that is deleted without a confirmation.

local loop = require "veena.member.loop"

local POLL_S = 1
local ABSENCES = 2 -- Data can seem to be gone for a moment while it is renamed.

local deletions = {}

-- A replica may discard its data to copy it again, so only a partition that is no longer assigned counts.
local function is_assigned(b, p)
  return not p.deleted and (not p.known or p.known.owner == b.id or p.known.replicas[b.id] or p.known.move_id)
end

local function check(w, b, p, absences)
  local disk = b.disk
  local ok, is_stored = pcall(w.adapter.stores, b, p)
  if not ok or disk ~= b.disk or b.conversation.is_opaque then
    return
  elseif is_stored then
    absences[p] = 0
  elseif absences[p] and (is_assigned(b, p) or disk.released[p.key] or disk.released[p.topic_id]) then
    absences[p] = nil
  elseif absences[p] then
    absences[p] = absences[p] + 1
    if absences[p] == ABSENCES then
      w:flag(("%s deleted %s although it had no confirmation with holds: false for its `cluster` and `seen_index`")
        :format(b.id, p.name), "confirm")
    end
  end
end

local function check_all(w)
  for _, b in ipairs(w.brokers) do
    for _, p in ipairs(w.partitions) do
      if b.process and not b.frozen then
        check(w, b, p, b.disk.absences)
      end
    end
  end
end

---@param w conformance.World
function deletions.watch(w)
  while w.writing do
    check_all(w)
    loop.sleep(POLL_S)
  end
end

-- Checks the deletions that a scenario has waited for at its end.
---@param w conformance.World
function deletions.finish(w)
  for _ = 1, ABSENCES do
    check_all(w)
  end
  w:sleep(0)
end

return deletions
