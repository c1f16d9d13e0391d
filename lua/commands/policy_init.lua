-- `veena policy init`: write working policies, their specs, definitions for editors and linters, and a CI script.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local command_line = require "veena.text.command_line"
local files = require "veena.client.files"
local json = require "veena.json"
local texts = require "veena.policy.texts"

local LAYOUT = [[
--!veena 2
-- The built-in layout with one more goal: a topic that has a region label stays on members with the same region tag.

---@type layout.Goal
local region = {
  name = "region",
  problem = "is in the wrong region",
  forbids = function(_, p, m)
    return p.labels.region ~= nil and m.tags.region ~= p.labels.region
  end,
}

return require("shipped.layout").with(region)
]]

local LAYOUT_SPEC = [[
local veena = require "veena.spec"
local here = debug.getinfo(1, "S").source:match("^@(.*/)") or ""

describe("the layout", function()
  local policies = { layout = veena.policy(here .. "layout.lua") }
  local cluster = veena.cluster{
    members = { { id = "a", tags = { region = "us" } }, { id = "b", tags = { region = "eu" } } },
    topics = { { name = "orders", partitions = 2, labels = { region = "eu" } } },
  }

  it("places a topic in its region", function()
    local intents = veena.try(policies.layout, cluster, { topic = "orders" }).intents
    assert.same({ "b", "b" }, { intents[1].to, intents[2].to })
  end)

  it("moves a topic whose label has changed", function()
    local t = veena.timeline(policies, cluster):advance(1)
    t:with{ topics = { { name = "orders", partitions = 2, labels = { region = "us" } } } }:advance(60)
    assert.same({ a = 2 }, t.cluster:holders("orders"))
  end)
end)
]]

local PLACEMENT = [[
--!veena 2
-- Decides only where new partitions start. A rule that must last belongs in layout.lua.
--
-- A topic with the label start=first is dealt out from the first member on, instead of the least loaded one.

local engine = require "engine"

---@type veena.Policy
return {
  params = { key = "start" }, -- veena policy set placement key=deal
  check = { labels = { start = { "first" } } },

  place = function(cluster, topic, partitions)
    local start = topic.labels[cluster.params.key] == "first" and "first" or "least_loaded"
    return engine.place(cluster, topic, partitions, { start = start })
  end,
}
]]

local PLACEMENT_SPEC = [[
local veena = require "veena.spec"
local here = debug.getinfo(1, "S").source:match("^@(.*/)") or ""

describe("placement", function()
  local cluster = veena.cluster{
    members = { "a", "b" },
    topics = { { name = "old", partitions = 1 }, { name = "orders", partitions = 2, labels = { start = "first" } } },
    assignments = { { topic = "old", partition = 0, owner_id = "a" } },
  }

  it("starts with the first member if the label says so", function()
    local intents = veena.try(veena.policy(here .. "placement.lua"), cluster, { topic = "orders" }).intents
    assert.same({ "a", "b" }, { intents[1].to, intents[2].to })
  end)

  it("otherwise starts with the least loaded one", function()
    local policy = veena.policy(here .. "placement.lua", { key = "deal" })
    local intents = veena.try(policy, cluster, { topic = "orders" }).intents
    assert.same({ "b", "a" }, { intents[1].to, intents[2].to })
  end)
end)
]]

local REBALANCE = [[
--!veena 2
-- The built-in rebalance with one rule: a topic with the label balance=night is balanced only in the early hours, UTC.
-- Repairs and drains go on at any time, because the rule does not list them in `causes`.
--
-- A push skips the folder `optional`. To use this policy, move it and its spec beside layout.lua.

---@type rebalance.Rule
local night = {
  name = "night",
  params = { until_hour = 6 }, -- veena policy set rebalance until_hour=8
  may_start = function(plan, move)
    if move.labels.balance ~= "night" then
      return true
    end
    local hour = plan.now // 3600 % 24
    return hour < plan.params.until_hour, "its topic is balanced only at night"
  end,
}

return require("shipped.rebalance").with(night)
]]

local REBALANCE_SPEC = [[
local veena = require "veena.spec"
local here = debug.getinfo(1, "S").source:match("^@(.*/)") or ""

describe("the rebalance", function()
  local MIDNIGHT = 20000 * 86400
  local policies = { rebalance = veena.policy(here .. "rebalance.lua") }
  local cluster = veena.cluster{
    now = MIDNIGHT - 120,
    members = { "a", "b" },
    topics = { { name = "orders", partitions = 2, labels = { balance = "night" } } },
    assignments = {
      { topic = "orders", partition = 0, owner_id = "a" },
      { topic = "orders", partition = 1, owner_id = "a" },
    },
  }

  it("waits for the night", function()
    local t = veena.timeline(policies, cluster):advance(60)
    assert.same({ a = 2 }, t.cluster:holders("orders"))
    assert.same({ a = 1, b = 1 }, t:advance(120).cluster:holders("orders"))
  end)

  it("drains a member at any time", function()
    local t = veena.timeline(policies, cluster):drain("a"):advance(60)
    assert.same({ b = 2 }, t.cluster:holders("orders"))
  end)
end)
]]

local LUACHECK = [[
std = "lua54"
read_globals = { "veena" }
not_globals = {
  "collectgarbage", "coroutine", "debug", "dofile", "io", "load", "loadfile", "package", "warn", "string.dump",
  "os.clock", "os.execute", "os.exit", "os.getenv", "os.remove", "os.rename", "os.setlocale", "os.tmpname",
}
exclude_files = { "types/" }
files["**/*_spec.lua"] = { std = "+busted", read_globals = { "debug", "io", "os" } }
]]

local LUARC = [[
{
  "runtime.version": "Lua 5.4",
  "type.checkTableShape": true,
  "runtime.builtin": { "coroutine": "disable", "debug": "disable", "io": "disable" }
}
]]

local CI = [[
#!/bin/sh
# Test and review this folder. Run `sh ci.sh` for every proposed change, and `sh ci.sh push` once it is merged.
# VEENA_URL, VEENA_CACERT and VEENA_TOKEN select the cluster. A proposal can run any code in its job, so give that job
# a token with only the grant `observe`. Only `sh ci.sh push` needs an admin's token.
set -eu
dir=$(dirname "$0")
commit=$(git -C "$dir" rev-parse --short HEAD 2>/dev/null || echo unknown)

# The cluster records the commit as the origin of what it runs, and lets the next commit replace that without a warning.
if [ "${1-}" = push ]; then
  if ! edits=$(git -C "$dir" status --porcelain --untracked-files=all -- '*.lua' accepted-warnings.txt); then
    echo "ci.sh: push needs a git checkout, so nothing was changed" >&2
    exit 1
  elif [ -n "$edits" ]; then
    printf 'ci.sh: these files are not committed, so nothing was changed:\n%s\n' "$edits" >&2
    echo "commit them, or push a hotfix with \`veena policy push $dir\`" >&2
    exit 1
  fi
fi

if [ -n "$(find "$dir/" -name '*_spec*.lua')" ]; then
  veena policy test "$dir" --isolated --lcov-file "$dir/lcov.info"
else
  echo "ci.sh: $dir has no spec (*_spec.lua), so only the review checks it" >&2
fi
veena policy diff "$dir"
# The push stops at a new warning, and before it overwrites a change that was not made from this repository.
# To go on in spite of a warning, add it to accepted-warnings.txt.
if [ "${1-}" = push ]; then
  veena policy push "$dir" --strict --commit "$commit"
else
  veena policy push "$dir" --strict --commit "$commit" --dry-run
fi
]]

local OPTIONAL = "/optional"
local EXAMPLES = { ["layout.lua"] = LAYOUT, ["layout_spec.lua"] = LAYOUT_SPEC, ["placement.lua"] = PLACEMENT,
  ["placement_spec.lua"] = PLACEMENT_SPEC }
local TOOLS = { [".luacheckrc"] = LUACHECK, [".luarc.json"] = LUARC, ["ci.sh"] = CI, [".gitignore"] = "lcov.info\n",
  [".gitattributes"] = "ci.sh text eol=lf\n" }
local DEFINITIONS = { "veena.policy.goal_types", "veena.policy.types.policies", "veena.policy.types.liveness",
  "veena.policy.types.rebalance", "veena.policy.types.kit" }

-- Returns the contents by path. The examples need a folder without them, the user's own settings for tools stay, and
-- the definitions are always those of this release.
local function list_files(dir, with_examples)
  local contents = {}
  for _, name in ipairs(with_examples and texts.sorted_keys(EXAMPLES) or {}) do
    local path = dir .. "/" .. name
    if files.exists(path) then
      client.fail(EXIT.FAILED, path .. " already exists, so nothing was written; choose another directory, or " ..
        "add --no-examples")
    end
    contents[path] = EXAMPLES[name]
  end
  -- A push of the folder skips this subfolder. Scripts push a new folder, or copy their own rebalance.lua into it, and
  -- expect the example neither to replace the active rebalance policy nor to test theirs.
  local optional = dir .. OPTIONAL
  if with_examples and not files.exists(optional) then
    contents[optional .. "/rebalance.lua"] = REBALANCE
    contents[optional .. "/rebalance_spec.lua"] = REBALANCE_SPEC
  end
  for name, text in pairs(TOOLS) do
    contents[dir .. "/" .. name] = not files.exists(dir .. "/" .. name) and text or nil
  end
  for _, module in ipairs(DEFINITIONS) do
    for name, text in pairs((require(module))) do
      local path = dir .. "/types/" .. name
      if files.exists(path) and not files.read(path):find("%-%-%-@meta") then
        client.fail(EXIT.FAILED, path .. " already exists and is not a file of definitions, so nothing was written")
      end
      contents[path] = text
    end
  end
  return contents
end

---@param call { args: string[], options: table, global: table }
local function init(_, call)
  local dir, with_examples = call.args[1], not call.options["no-examples"]
  if dir == "" then
    client.fail(EXIT.USAGE, "policy init: DIR is empty")
  end
  local contents = list_files(dir, with_examples)
  local paths = texts.sorted_keys(contents)
  files.make_directory(dir .. "/types")
  if contents[dir .. OPTIONAL .. "/rebalance.lua"] then
    files.make_directory(dir .. OPTIONAL)
  end
  for _, path in ipairs(paths) do
    files.write(path, contents[path])
  end
  if call.global.json then
    print(json.encode{ files = paths })
    return
  end
  print(table.concat(paths, "\n"))
  if with_examples then
    print("run the specs with " .. command_line.hint("policy", "test", command_line.path(dir)))
  end
end

return {
  name = "policy init",
  args = { "DIR" },
  options = { { name = "no-examples", kind = "flag", help = "Set up an existing folder, or update its definitions" } },
  about = "Create example policies and specs, editor definitions and a CI script",
  example = "veena policy init my-policies",
  run = init,
}
