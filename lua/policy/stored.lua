-- Read the policies that a cluster stores: their history, a version with its modules, and the active ones.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local command_line = require "veena.text.command_line"
local directory = require "veena.directory"
local http = require "veena.http"
local output = require "veena.text.output"
local spec = require "veena.spec"
local texts = require "veena.policy.texts"

local stored = {}

stored.VERSIONS_KEPT = 32 -- of each kind

---@class veena.PolicyVersion a record of GET /v1/policies/{kind}/history
---@field version integer
---@field source "pushed"|"file"
---@field lib string[]
---@field note string
---@field copy_of? integer the version that a rollback restored
---@field params? table<string, any>
---@field unchanged_kinds? string[] the other kinds that its deploy included without a change

---@param kind string
---@param action? string
---@return string
function stored.path(kind, action)
  return "/v1/policies/" .. http.escape(kind) .. (action and "/" .. action or "")
end

---Returns the source of a policy, or of one of its modules. Version 0 is the file or built-in policy.
---@param c table
---@param kind string
---@param version? integer|string by default the active one
---@param module? string
---@return string
function stored.source(c, kind, version, module)
  local response = c:send("GET", client.path(stored.path(kind), { version = version, lib = module }))
  if response.status ~= 200 then
    c:refuse(response)
  end
  return response.body
end

---@param c table
---@param kind string
---@return veena.PolicyVersion[] versions the newest first
function stored.history(c, kind)
  return c:from_leader(stored.path(kind, "history")).versions
end

---@param versions veena.PolicyVersion[]
---@param number integer
---@return veena.PolicyVersion? version
---@return integer? position
function stored.find(versions, number)
  for i, v in ipairs(versions) do
    if v.version == number then
      return v, i
    end
  end
end

-- A module's name may become that of a file, so a response must not choose a path.
local function check_module_name(module)
  if not directory.is_module_name(module) then
    client.fail(EXIT.FAILED, "the response contains an invalid module: " .. output.clean(module))
  end
end

---Returns the text of a version, or nil if it stands for the file or built-in policy.
---@param c table
---@param kind string
---@param v veena.PolicyVersion?
---@return veena.PolicyText?
function stored.read(c, kind, v)
  if not v or v.source ~= "pushed" then
    return nil
  end
  local text = { source = stored.source(c, kind, v.version), name = kind .. ".lua", lib = {}, params = v.params }
  for _, module in ipairs(v.lib) do
    check_module_name(module)
    text.lib[module] = stored.source(c, kind, v.version, module)
  end
  texts.remove_specs(text.lib, { text }) -- `policy set` stores all that a file in --policy-dir has beside it.
  return text
end

---@param c table
---@param kind string
---@return veena.PolicyText? text the active version, if it was pushed
---@return integer version the newest one, or 0
function stored.read_pushed(c, kind)
  local newest = stored.history(c, kind)[1]
  return stored.read(c, kind, newest), newest and newest.version or 0
end

-- Only the first page of the policy view has the modules of --policy-dir, and only an admin may read it.
local function read_file_modules(c, source)
  local page, failure = client.try(c.call, c, "POST", stored.path("rebalance", "try"), { page_token = "" })
  if not page and not (failure and failure.answer) then
    error(failure, 0)
  end
  local lib = page and (page.file_modules or {})
  for module in pairs(lib or {}) do
    check_module_name(module)
  end
  texts.remove_specs(lib or {}, { { source = source, lib = lib } })
  return lib
end

---Returns the text of a version. Version 0 is the file or built-in policy, and has no source if there is neither.
---@param c table
---@param kind string
---@param number integer
---@return veena.PolicyText
function stored.read_version(c, kind, number)
  local text = number > 0 and stored.read(c, kind, (stored.find(stored.history(c, kind), number)))
  if text then
    return text
  end
  ---@type any, table?
  local source, failure = client.try(stored.source, c, kind, number)
  if failure and not (number == 0 and failure.code == "policy_not_found") then
    error(failure, 0)
  elseif failure then
    return { lib = {} }
  end
  local is_built_in = kind ~= "admission" and spec.kinds[kind] and source == spec.inspect(spec.shipped(kind)).source
  return { source = source, name = kind .. ".lua", lib = not is_built_in and read_file_modules(c, source) or {} }
end

---@class veena.ActivePolicy
---@field origin "pushed"|"file"|"shipped"
---@field version integer the newest one, or 0
---@field text veena.PolicyText `lib` is nil if the modules are unknown
---@field is_built_in boolean no source of the user's is active, although parameters may be set
---@field uses_old_library boolean a server of 0.8.0 runs it on the library of 0.3.0

---Returns the active policies, whatever their origin.
---@param c table
---@param only? table<string, any> the kinds to read; by default all
---@return table<string, veena.ActivePolicy> by kind
function stored.read_active(c, only)
  local active = {}
  for _, listed in ipairs(c:call("GET", "/v1/policies").policies) do
    local kind = listed.kind
    if not only or only[kind] then
      local text, version = stored.read_pushed(c, kind)
      local origin = text and "pushed" or listed.source == "file" and "file" or "shipped"
      text = text or { source = stored.source(c, kind, 0), name = kind .. ".lua", lib = {} }
      if origin == "file" then
        text.lib = read_file_modules(c, text.source)
      end
      active[kind] = { origin = origin, version = version, text = text, uses_old_library = listed.engine == "0.3.0",
        is_built_in = origin == "shipped" or texts.is_reference(kind, text.source) }
    end
  end
  return active
end

---Returns the pushed policies that a folder lacks. A built-in policy with parameters does not count.
---@param c table
---@param read veena.PolicyFiles
---@return { kind: string, version: integer }[]
function stored.list_missing(c, read)
  local missing = {}
  for _, p in ipairs(read.dir and c:call("GET", "/v1/policies").policies or {}) do
    if p.source == "pushed" and not read.texts[p.kind] and not texts.is_reference(p.kind, stored.source(c, p.kind)) then
      table.insert(missing, p)
    end
  end
  return missing
end

---Returns a warning for each of those.
---@param c table
---@param read veena.PolicyFiles
---@return string[]
function stored.warn_of_missing(c, read)
  local warnings = {}
  for i, p in ipairs(stored.list_missing(c, read)) do
    warnings[i] = ("the folder lacks the pushed %s policy, so its version %d stays active; " ..
      "%s withdraws it"):format(p.kind, p.version, command_line.hint("policy", "rollback", p.kind, { "--file" }))
  end
  return warnings
end

return stored
