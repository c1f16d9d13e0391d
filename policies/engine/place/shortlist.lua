--!veena 2
-- Reads only those members of a large fleet whose turn can come in a new topic. The placement is the same as with all
-- members, which spec/shortlist_spec.lua checks.

local fleet = require "engine.read.fleet"
local queues = require "engine.place.queues"

local LARGE_FLEET = 64

-- With weights, pools or rules, the counts alone do not decide whose turn it is.
local function follows_counts(plan, topic)
  local options = plan.options
  return options.weight_tag == "" and not plan.has_pools and options.start ~= "first"
    and not (plan.is_pushed or plan.has_allowed or topic.parent)
end

---Returns the members, or nil if the plan needs them all. `is_exposed` means that the calling policy gets the list of
---candidates. An edited policy may filter that list, so only the built-in one gets a shortlist then. `revisions` is the
---number of choices that the placement may revise, each of which takes another turn.
---@type fun(plan: engine.Plan, topic: table, is_exposed: boolean, revisions: integer): engine.Member[]?
return function(plan, topic, is_exposed, revisions)
  local cluster, size, copies = plan.cluster, topic.partitions or 0, math.max(topic.replicas or 1, 1)
  local overview = plan.prepared_overview or cluster:overview()
  if overview.members < math.max(LARGE_FLEET, 2 * size * copies) or is_exposed and not overview.is_built_in then
    return nil
  elseif size == 0 or not follows_counts(plan, topic) or next(cluster:holders(topic.name)) then
    return nil
  end
  local is_small = queues.is_small(size, copies)
  plan.fleet_size = overview.members
  return cluster:shortlist{
    key = queues.new_key({ copies = copies, is_small = is_small, fleet_size = overview.members }, {}, 0, 1),
    site_tag = plan.options.site_tag,
    max_disk = plan.options.max_disk,
    engine_disk_ratio = plan.balances_bytes and fleet.NEARLY_EQUAL or nil, -- Mixed disks act like weights.
    copies = copies,
    head = size + revisions + 1, -- A placement also looks at the member after its last choice.
    tail = copies > 1 and (is_small and size or 0) + 1 or 0, -- The last of equal members can be substituted as leaders.
  }
end
