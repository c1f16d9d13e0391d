-- The suite of `veena conformance --worker`.

local fleet = require "veena.conformance.workers.fleet"
local random = require "veena.conformance.workers.random"

local LONG_FAILOVER_S = 20

---@type conformance.Suite
return {
  page = "docs/reference/workers.md",
  scenarios = require "veena.conformance.workers.scenarios",
  default_rule = "lease",
  stop_rule = "leave",
  failover_s = 4,
  anchor = function(scenario) return scenario.rule == "leave" and "leave" or "heartbeat" end,

  random_round = function(seed, seconds)
    return { name = "random-" .. seed, title = "Random faults", brokers = random.workers, short = true,
      run = function(f) random.run(f, seed, seconds) end }
  end,

  play = function(w, scenario, result)
    local f = fleet.new(w, math.max(w.options.failover_s, scenario.short and 0 or LONG_FAILOVER_S))
    local _ <close> = setmetatable({}, { __close = function()
      result.acknowledged, result.longest_pause_s = f.log.lines, f.log.longest_pause_s // 0.01 / 100
    end })
    w.is_ready = true
    f:add(scenario.brokers or 2)
    f:create_topic()
    f:wait_served()
    ---@cast scenario conformance.WorkerScenario
    scenario.run(f)
    f:wait_served()
    w:sleep(0.3) -- A replaced owner that is still working writes another line.
    f.log:read()
    w:sleep(0)
  end,
}
