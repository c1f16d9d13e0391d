-- Find the moves that the rules of a rebalance policy or its cooldown hold back, by going on without those where a run
-- has ended.
--
-- A simulation shows the present hour. Without this, a change that is reviewed outside a window for balancing would
-- appear to move nothing.

local controller = require "veena.spec.controller"
local leader = require "veena.spec.leader"
local veena = require "veena.spec"

local held_moves = {}

---What will follow once the rules allow it.
---@class veena.HeldMoves
---@field moves table[]
---@field bytes number
---@field unsized_moves integer
---@field leader_changes integer
---@field converged boolean
---@field after? table the score

---A policy that passes its own cooldown to the engine shows it only as an obstacle.
---@type fun(run: veena.Run): boolean
local function has_cooldown(run)
  for _, obstacle in ipairs(run.report.obstacles or {}) do
    if obstacle.name == "cooldown_s" then
      return true
    end
  end
  return (veena.params(run.policies.rebalance).cooldown_s or 0) ~= 0
end

---Returns nil if the rules hold nothing back. The run stays unchanged.
---@param run veena.Run one that has come to rest
---@param limits veena.RunLimits
---@return veena.HeldMoves? held
---@return table? cluster after those moves
function held_moves.find(run, limits)
  local has_rules = controller.repair_params(run.policies.rebalance) ~= nil
  if not (has_rules or has_cooldown(run)) then
    return nil
  end
  local later = leader.start(run.policies, run.cluster)
  later.ignores_rules = true
  later.paused.liveness = true -- The first run has reported the verdicts, and has waited for them.
  local converged = later:settle(limits)
  local report = later.report
  if #report.moves + report.leader_changes == 0 then
    return nil
  end
  local held = { moves = report.moves, bytes = report.bytes, unsized_moves = report.unsized_moves,
    leader_changes = report.leader_changes, converged = converged }
  return held, later.cluster
end

return held_moves
