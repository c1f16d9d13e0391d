-- Accept a worker's name wherever a command takes a member's id. The id has a new random suffix at every start.

local client = require "veena.client"
local http = require "veena.http"
local json = require "veena.json"
local selectors = require "veena.spec.selectors"
local terminal = require "veena.text.terminal"

local worker_names = {}

local MEMBERS = "/v1/cluster/members"

---A removed member keeps its id. A broker and a worker often share a host's name, and a repeated `decommission` of the
---broker must not reach the worker.
---@param c table the client
---@param word string
---@return boolean
local function is_unknown_id(c, word)
  local response = client.try(c.send, c, "GET", MEMBERS .. "/" .. http.escape(word))
  if not response or response.status ~= 404 then
    return false
  end
  local body = json.decode(response.body)
  return type(body) == "table" and body.code == "member_not_found" and not body.removed
end

---Returns the id of the only worker with that name, and otherwise the word itself. An exact id wins.
---@param c table the client
---@param word string
---@return string
function worker_names.resolve(c, word)
  if selectors.worker_name(word) or not is_unknown_id(c, word) then
    return word
  end
  local list = client.try(c.call, c, "GET", MEMBERS) or { members = {} }
  local id, problem = selectors.find_worker(list.members, word)
  if problem then -- The word then counts as an unknown id: a filter matches nothing, and any other command fails.
    terminal.complain("veena: warning: " .. problem)
  end
  return id or word
end

---Resolves the arguments from `verb.members_from` on that are ids, and the options that have `is_member`.
---@param verb table
---@param c table the client
---@param call table changed in place
function worker_names.resolve_call(verb, c, call)
  for i = verb.members_from or #call.args + 1, #call.args do
    if verb.args[math.min(i, #verb.args)]:find("^%[?ID") then
      call.args[i] = worker_names.resolve(c, call.args[i])
    end
  end
  for _, option in ipairs(verb.options or {}) do
    if option.is_member and call.options[option.name] then
      call.options[option.name] = worker_names.resolve(c, call.options[option.name])
    end
  end
end

return worker_names
