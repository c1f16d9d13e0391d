--!veena 2
-- Lists the members from which a member can take over leaderships.

local budget = require "engine.budget"
local model = require "engine.read.model"

local links = {}

---The partitions that one member leads and another one follows, as a flat list of topics and numbers.
---@class engine.Link
---@field [integer] any
---@field leader engine.Member
---@field tried integer how many of them are known to be fixed

links.STRIDE = 1000003 -- Stepping through a link by a prime spreads the choices over the topics.

---@type fun(plan: engine.Plan, m: engine.Member, entries: engine.Holding[]): engine.Link[]
local function read_links(plan, m, entries)
  local by_id = { [m.id] = {} }
  local list = {}
  local count = 0
  for k = 1, #entries do
    local entry = entries[k]
    local owners = entry.owners
    for i = 1, entry.replicated and #entry or 0 do
      local link = by_id[owners[i]]
      if not link then
        local leader = plan.by_id[owners[i]]
        link = { leader = leader, tried = 0 }
        by_id[owners[i]] = link
        if leader and leader.eligible and leader.pool == m.pool then
          list[#list + 1] = link
        end
      end
      local size = #link
      link[size + 1] = entry.topic
      link[size + 2] = entry[i]
    end
    count = count + #entry
  end
  budget.charge(plan.budget, 25 * count)
  return list
end

---Lists the members that lead partitions of which `m` has a replica.
---@type fun(plan: engine.Plan, m: engine.Member): engine.Link[]
function links.list(plan, m)
  local holdings = model.holdings(plan, m)
  holdings.links = holdings.links or read_links(plan, m, holdings.entries)
  budget.charge(plan.budget, 40 * #holdings.links)
  return holdings.links
end

return links
