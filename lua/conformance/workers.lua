-- The suite of `veena conformance --worker`.

local fleet = require "veena.conformance.workers.fleet"
local random = require "veena.conformance.workers.random"

local LONG_FAILOVER_S = 20
local ANCHORS = { leave = "leave", warm = "warm-up", growth = "adding-shards" }

---@type conformance.Suite
return {
  page = "docs/reference/workers.md",
  scenarios = require "veena.conformance.workers.scenarios",
  default_rule = "lease",
  stop_rule = "leave",
  failover_s = 4,
  anchor = function(scenario) return ANCHORS[scenario.rule] or "heartbeat" end,

  random_round = function(seed, seconds)
    return { name = "random-" .. seed, title = "Random faults", brokers = random.workers, short = true,
      run = function(f) random.run(f, seed, seconds) end }
  end,

  play = function(w, scenario, result)
    ---@cast scenario conformance.WorkerScenario
    w.servers.max_entry_type = scenario.max_entry_type
    local f = fleet.new(w, math.max(w.options.failover_s, scenario.short and 0 or LONG_FAILOVER_S))
    f.warm_s = scenario.warm_s
    local _ <close> = setmetatable({}, { __close = function()
      result.acknowledged, result.longest_pause_s = f.log.lines, f.log.longest_pause_s // 0.01 / 100
    end })
    w.is_ready = true
    f:add(scenario.brokers or 2)
    if scenario.warm_s then
      f:require_warming()
    end
    f:create_topic()
    f:wait_served()
    scenario.run(f)
    f:wait_served()
    w:sleep(0.3) -- A replaced owner that is still working writes another line.
    f.log:read()
    w:sleep(0)
  end,
}
