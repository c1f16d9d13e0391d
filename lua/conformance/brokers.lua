-- The suite of `veena conformance ADAPTER.lua`.

local deletions = require "veena.conformance.deletions"
local random = require "veena.conformance.random"
local traffic = require "veena.conformance.traffic"

local LONG_LEASE = 8 -- times the short one

---@param w conformance.World
---@param scenario conformance.Scenario
local function play(w, scenario)
  w.servers:create(w.options.failover_s * (scenario.short and 1 or LONG_LEASE))
  if scenario.number then
    w:pause_rebalance()
  end
  w.is_ready = true
  w:spawn(traffic.follow_routes, w)
  w:add_brokers(scenario.brokers or 3)
  if w.adapter.stores then
    w:spawn(deletions.watch, w)
  end
  scenario.run(w)
  traffic.verify(w)
  if w.adapter.stores then
    deletions.finish(w)
  end
end

---@type conformance.Suite
return {
  page = "docs/reference/protocol.md",
  scenarios = require "veena.conformance.scenarios",
  default_rule = "records",
  stop_rule = "shutdown",
  failover_s = 2,
  anchor = function(s) return (("%d %s"):format(s.number, s.title):lower():gsub("[^%w _-]", ""):gsub(" ", "-")) end,
  random_round = function(seed, seconds)
    return { name = "random-" .. seed, title = "Random faults", brokers = random.brokers, short = true,
      run = function(w) random.run(w, seed, seconds) end }
  end,
  play = play,
}
