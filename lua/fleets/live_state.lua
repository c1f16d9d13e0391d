-- Download the policy view of a running cluster, page by page.

local client = require "veena.client"
local json = require "veena.json"
local progress = require "veena.progress"
local spec = require "veena.spec"

local TRY = "/v1/policies/rebalance/try"
local VIEW = "/v1/view"

local function append(list, items)
  table.move(items, 1, #items, #list + 1, list)
end

---@class veena.PageReader
---@field c table
---@field is_observer? boolean the leader has refused the route for admins

---Only an admin gets the modules of --policy-dir.
---@param reader veena.PageReader
---@param token string
---@return table answer
local function request_page(reader, token)
  if not reader.is_observer then
    local answer = reader.c:send("POST", TRY, json.encode{ page_token = token })
    if answer.status ~= 403 then
      return answer
    end
    reader.is_observer = true
  end
  return reader.c:send("POST", client.path(VIEW, { page_token = token }))
end

---@param reader veena.PageReader
---@param token string
---@return table
local function read_page(reader, token)
  local answer = request_page(reader, token)
  if answer.status ~= 200 then
    reader.c:refuse(answer)
  end
  return spec.json(answer.body)
end

local function read_groups(reader, tokens)
  local groups = {}
  for _, token in ipairs(tokens) do
    local view = read_page(reader, token).view
    if view then -- Its last worker may have left meanwhile.
      view.ignore_unknown = true
      table.insert(groups, view)
    end
  end
  return groups
end

---Each topic is consistent, but later pages may come from later log indexes. The members are those of the last page.
---@param c table
---@param with_workers? boolean
---@param first_page_only? boolean for a caller that needs all members, but only a sample of the topics
---@return table description for veena.cluster
---@return table policies the active ones by kind, for veena.policy
---@return table[] groups with `with_workers`, a description of each group of workers
return function(c, with_workers, first_page_only)
  local _ <close> = setmetatable({}, { __close = progress.finish })
  local topics, assignments, token = {}, {}, ""
  local reader = { c = c }
  local page, policies, worker_tokens
  progress.begin("reading", "partitions")
  repeat
    page = read_page(reader, token)
    append(topics, page.view.topics)
    append(assignments, page.view.assignments)
    policies, token = policies or page.policies, page.next_page_token or ""
    worker_tokens = worker_tokens or page.worker_page_tokens
    progress.show(#assignments, 0)
  until token == "" or first_page_only
  for _, m in ipairs(token ~= "" and page.view.members or {}) do
    m.evidence = nil -- It may name a partition of a later page.
  end
  for _, text in pairs(policies) do
    text.engine = nil -- A leader of 0.8.0 sends it.
  end
  page.view.topics, page.view.assignments, page.view.ignore_unknown = topics, assignments, true
  return page.view, policies, with_workers and read_groups(reader, worker_tokens or {}) or {}
end
