-- Find out whether a change of a topic takes partitions out of service, or moves keys between running shards.
-- The response has the same warnings, so the request is previewed only if there can be a question.

local changes = require "veena.commands.dry_run"

---@type veena.Reviewer
return {
  subject = "which partitions would reject writes",
  has_no_time_limit = true,
  find = function(c, call, request)
    if not (request.may_stop_writes and changes.is_interactive(call)) then
      return {}
    end
    local preview = changes.preview(c, request)
    local affected = preview.affected_partitions
    if not (affected.below_min_in_sync or affected.keys_change_shard) then
      return {}
    end
    return { { code = "outage", message = table.concat(preview.warnings, "; "), asks = "terminal" } }
  end,
}
