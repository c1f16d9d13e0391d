-- `veena policy push DIR --commit ID`: keep a cluster's policies equal to a folder under version control.
--
-- The note of each such push names the commit. So the history shows what the repository last gave each policy, and
-- whatever differs from that was changed in another way: by an edit, a push by hand, a rollback or an undo.

local command_line = require "veena.text.command_line"
local folder = require "veena.policy.folder"
local stored = require "veena.policy.stored"
local texts = require "veena.policy.texts"

local commits = {}

local PREFIX = "commit "

---@param id string
---@param note? string
---@return string
function commits.write_note(id, note)
  return PREFIX .. id .. (note and ": " .. note or "")
end

-- A reference to the built-in policy is no text of the user's.
---@param text veena.PolicyText?
---@return veena.PolicyText
local function own_text(kind, text)
  return text and not texts.is_reference(kind, text.source) and text or {}
end

local function is_same_text(a, b)
  return texts.is_same_source(a.source, b.source) and not texts.changed_modules(a, b)[1]
end

-- Returns the text that the newest push of a commit gave the policy, or nil if the history has no such push.
---@param versions veena.PolicyVersion[]
---@return veena.PolicyText?
local function read_committed(c, kind, versions)
  for _, v in ipairs(versions) do
    if v.source == "pushed" and not v.copy_of and v.note:sub(1, #PREFIX) == PREFIX then
      return own_text(kind, stored.read(c, kind, v))
    end
  end
  return nil
end

-- Returns the number of the push or rollback that brought the active text. A warning names that one and not the newest
-- version, so that a `policy set` does not invalidate the line that accepts the warning.
---@param versions veena.PolicyVersion[]
---@return integer
local function find_origin(c, kind, versions)
  local active, at = own_text(kind, stored.read(c, kind, versions[1])), 1
  while versions[at + 1] and versions[at].source == "pushed" and not versions[at].copy_of
    and is_same_text(active, own_text(kind, stored.read(c, kind, versions[at + 1]))) do
    at = at + 1
  end
  return versions[at].version
end

-- Compares file by file, so that a commit can adopt a hotfix and change a module too.
local function loses_change(committed, active, new)
  local function is_lost(old, current, next_one)
    return not texts.is_same_source(current, old) and not texts.is_same_source(current, next_one)
  end
  for _, name in ipairs(active.source and texts.changed_modules(committed, active) or {}) do
    local source = active.lib[name]
    if source and is_lost((committed.lib or {})[name], source, (new.lib or {})[name]) then
      return true
    end
  end
  return is_lost(committed.source, active.source, new.source)
end

---@param versions veena.PolicyVersion[]
---@param committed veena.PolicyText?
---@param active veena.PolicyText
local function describe_overwrite(c, kind, versions, committed, active, dir)
  local pull = command_line.hint("policy", "pull", command_line.path(dir), kind)
  local reason = "which differs from what the repository last pushed"
  local advice = ("to keep the change, run %s and commit the result, or, if the folder has " ..
    "changes of its own, combine both and accept this warning"):format(pull)
  if not committed then
    reason = #versions < stored.VERSIONS_KEPT and "which was not pushed from a commit"
      or "whose history no longer reaches back to a commit"
    advice = ("if %s shows only changes that you intend, accept this warning, and otherwise run %s")
      :format(command_line.hint("policy", "diff", command_line.path(dir)), pull)
  elseif not active.source then
    advice = ("that version withdrew the policy, and to keep it so, delete %s"):format(folder.join(dir, kind .. ".lua"))
  end
  return ("the push overwrites version %d of the %s policy, %s; see %s; %s")
    :format(find_origin(c, kind, versions), kind, reason, command_line.hint("policy", "history", kind), advice)
end

---Adds a reference to the built-in policy for each pushed one that the folder lacks, which withdraws it.
---@param c table
---@param read veena.PolicyFiles changed in place
---@return string[] warnings
function commits.add_withdrawals(c, read)
  local warnings = {}
  for _, p in ipairs(stored.list_missing(c, read)) do
    read.texts[p.kind] = { source = texts.reference(p.kind), name = p.kind .. ".lua", lib = read.lib }
    local version = find_origin(c, p.kind, stored.history(c, p.kind))
    table.insert(warnings, ("the push withdraws version %d of the %s policy, because the folder lacks it; " ..
      "to keep it, run %s and commit the result")
      :format(version, p.kind, command_line.hint("policy", "pull", command_line.path(read.dir), p.kind)))
  end
  return warnings
end

---Compares the folder with the active policies, and with what the repository last pushed.
---@param c table
---@param read veena.PolicyFiles
---@param active table<string, veena.PolicyText> the pushed policies by kind
---@param changed table<string, any> the kinds that differ from those
---@return string[] warnings one for each policy that would lose a change
---@return table<string, boolean> adopted the kinds that the folder has caught up with. They need a version that
---records it, or their next change would seem to overwrite something.
function commits.compare(c, read, active, changed)
  local warnings, adopted = {}, {}
  for _, kind in ipairs(texts.sorted_keys(read.texts)) do
    local versions = stored.history(c, kind)
    local committed, current = read_committed(c, kind, versions), own_text(kind, active[kind])
    if not changed[kind] then
      adopted[kind] = not is_same_text(committed or {}, current) or nil
    elseif read.paths[kind] and loses_change(committed or {}, current, own_text(kind, read.texts[kind])) then
      table.insert(warnings, describe_overwrite(c, kind, versions, committed, current, read.dir))
    end
  end
  return warnings, adopted
end

return commits
