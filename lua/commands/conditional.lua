-- --if-not-exists and --if-exists, for the commands that create or delete a named object.

local http = require "veena.http"
local output = require "veena.text.output"

local NOUNS = { topics = "topic", users = "user", remotes = "remote" }
local ACTIONS = {
  create = { flag = "if-not-exists", code = "_exists", state = "already exists" },
  delete = { flag = "if-exists", code = "_not_found", state = "does not exist" },
}

-- Adds the option to a command that supports it.
---@param verb table
return function(verb)
  local group, word = verb.name:match("^(%S+) (%S+)$")
  local noun, action, run = NOUNS[group], ACTIONS[word], verb.run
  if not (noun and action) then
    return
  end
  verb.names = word == "create" and "one" or nil
  verb.options = { table.unpack(verb.options or {}) }
  table.insert(verb.options, { name = action.flag, kind = "flag",
    help = ("Succeed without a change if the %s %s"):format(noun, action.state) })
  function verb.run(c, call)
    local ok, result = pcall(run, c, call)
    if ok then
      return result
    elseif not (call.options[action.flag] and type(result) == "table" and result.code == noun .. action.code) then
      error(result, 0)
    end
    local name, record, response = call.args[1], nil, { body = "" }
    if word == "create" then
      -- A topic whose name differs only in letter case also conflicts, but it is not the requested topic.
      ok, record, response = pcall(c.call, c, "GET", ("/v1/%s/%s?consistency=leader"):format(group, http.escape(name)))
      if not ok then
        error(result, 0)
      end
    end
    output.answer(call, record, { body = response.body }, function()
      print(("%s %s %s; nothing was changed"):format(noun, name, action.state))
    end)
  end
end
