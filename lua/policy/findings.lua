-- The warnings of one review, and which of them speak against the change.
--
-- A warning does not if it is advisory, if the active policies get it too, or if the folder's file of accepted warnings
-- lists it.

local files = require "veena.client.files"
local folder = require "veena.policy.folder"
local messages = require "veena.policy.messages"
local output = require "veena.text.output"
local texts = require "veena.policy.texts"
local warnings = require "veena.spec.warnings"

local findings = {}

findings.ACCEPTED = "accepted-warnings.txt"

---A warning that the command makes itself, and on whose kind nothing depends, can be a plain message.
---@alias veena.Warnings (veena.Warning|string)[]

---@param warning veena.Warning|string
---@return veena.Warning
local function to_record(warning)
  if type(warning) == "string" then
    return warnings.new("other", { message = warning })
  end
  return warning
end

local function first_line(text)
  return (output.clean(text:match("^%s*([^\r\n]*)")):gsub("^warning: ", ""))
end

---Returns the warning's line for accepted-warnings.txt, which is the same in every run.
---@param warning veena.Warning
---@return string
local function key_of(warning)
  return messages.generalize(first_line(warnings.key(warning)))
end

---Returns the key of a line of accepted-warnings.txt, which is a key or a whole message.
---@param line string
---@return string
function findings.identify(line)
  return key_of(warnings.new(messages.parse(first_line(line))))
end

---@class veena.Finding
---@field key string
---@field code string
---@field rule? string
---@field count integer
---@field is_comparable boolean the active policies may get the same warning
---@field cases? veena.BrokenCase[] for a broken rule, the replicas that break it
---@field listed? integer the number of partitions in `cases`, which are a sample if it is below `count`

---@class veena.BrokenCase
---@field id string the partition and the broker
---@field text string

---@class veena.Findings
---@field open veena.Finding[] those that speak against the change
---@field is_silent boolean
---@field package seen table<string, boolean>
---@field package is_advisory table<string, boolean> by message
local Findings = {}
Findings.__index = Findings

---@param is_silent? boolean it prints nothing
---@return veena.Findings
function findings.new(is_silent)
  return setmetatable({ open = {}, seen = {}, is_advisory = {}, is_silent = is_silent or false }, Findings)
end

---Prints a warning that has not been printed yet, and does not count it.
---@param text string
function Findings:show(text)
  if not (self.seen[text] or self.is_silent) then
    io.stdout:flush()
    io.stderr:write("warning: ", (text:gsub("[^\n]+", output.clean)), "\n")
  end
  self.seen[text] = true
end

---@param warning veena.Warning
local function add(self, warning, is_comparable)
  if warning.advisory then
    self.is_advisory[warning.message] = true
    return
  end
  local key = key_of(warning)
  local count = warning.count or 1
  for _, finding in ipairs(self.open) do
    if finding.key == key then -- Each group of workers has a warning of its own.
      finding.count = finding.count + (self.seen[warning.message] and 0 or count)
      return
    end
  end
  table.insert(self.open,
    { key = key, code = warning.code, rule = warning.rule, count = count, is_comparable = is_comparable })
end

---Counts warnings that the command has already printed.
---@param list veena.Warning[]?
function Findings:add_reported(list)
  for _, warning in ipairs(list or {}) do
    add(self, warning, true)
    self.seen[warning.message] = true
  end
end

local function add_and_show(self, list, is_comparable)
  for _, given in ipairs(list or {}) do
    local warning = to_record(given)
    add(self, warning, is_comparable)
    self:show(warning.message)
  end
end

---Prints and counts warnings about the policies.
---@param list veena.Warnings?
function Findings:warn(list)
  add_and_show(self, list, true)
end

---Prints and counts warnings about the change itself, which the active policies cannot excuse.
---@param list veena.Warnings?
function Findings:object(list)
  add_and_show(self, list, false)
end

---Records where the rules that have a warning are broken.
---@param list string from veena.audit: lines of a partition, a rule and a problem, which begins with the broker
function Findings:add_cases(list)
  local by_rule = {}
  for partition, rule, problem in list:gmatch("\n([^\t]*)\t([^\t]*)\t([^\n]*)") do
    local found = by_rule[rule] or { cases = {}, listed = 0, is_listed = {} }
    by_rule[rule] = found
    table.insert(found.cases, { id = partition .. " " .. problem:match("^%S*"), text = partition .. ": " .. problem })
    if not found.is_listed[partition] then
      found.is_listed[partition], found.listed = true, found.listed + 1
    end
  end
  for _, finding in ipairs(self.open) do
    local found = finding.code == "rule_unmet" and by_rule[finding.rule] or {}
    finding.cases, finding.listed = found.cases, found.listed
  end
end

-- Equal counts can hide a rule that now forbids other brokers, or binds other topics. If the old cases are only a
-- sample, any case may be missing from them, so nothing is known to be new.
---@param old veena.Finding
---@param new veena.Finding
---@return veena.BrokenCase?
local function find_new_case(old, new)
  if not (old.cases and new.cases) or old.listed < old.count then
    return nil
  end
  local is_old = {}
  for _, case in ipairs(old.cases) do
    is_old[case.id] = true
  end
  for _, case in ipairs(new.cases) do
    if not is_old[case.id] then
      return case
    end
  end
  return nil
end

---@param is_excused fun(finding: veena.Finding): any
local function excuse(self, is_excused)
  local open = {}
  for _, finding in ipairs(self.open) do
    if not is_excused(finding) then
      table.insert(open, finding)
    end
  end
  self.open = open
end

---Excuses the warnings that the folder accepts. A line of that file is a key, or a whole warning.
---@param dir string
function Findings:excuse_accepted(dir)
  local path, is_accepted = folder.join(dir, findings.ACCEPTED), {}
  local text = files.exists(path) and files.read(path) or ""
  text = text:gsub("[\0\xfe\xff]", "") -- The `>>` of PowerShell 5 adds these bytes to a file in UTF-8.
  text = text:gsub("\u{feff}", "") -- Joined files have a byte order mark inside.
  for line in texts.normalize(text):gmatch("[^\n]+") do
    is_accepted[findings.identify(line)] = true
    is_accepted[findings.identify((line:gsub("%s#.*", "")))] = true
  end
  excuse(self, function(finding) return is_accepted[finding.key] end)
end

---Excuses the warnings that are no worse than those of the active policies.
---@param review_active fun(): veena.Findings called only if it can excuse one
function Findings:excuse_lasting(review_active)
  local lasting
  excuse(self, function(finding)
    if finding.is_comparable and not lasting then
      lasting = {}
      for _, old in ipairs(review_active().open) do
        lasting[old.key] = old
      end
    end
    local old = finding.is_comparable and lasting[finding.key]
    if not old then
      return false
    end
    local case = find_new_case(old, finding)
    if case then
      self:show(("%s, and this case is new: %s"):format(finding.key, case.text))
    end
    return not case and finding.count <= old.count
  end)
end

---Returns true if a warning has been shown that would have counted for --strict, had it not been excused.
---@return boolean
function Findings:has_shown_any()
  for text in pairs(self.seen) do
    if not self.is_advisory[text] then
      return true
    end
  end
  return false
end

---Returns why --strict refuses the change, and how to accept its warnings.
---@param dir? string the folder, if the change comes from one
---@return string
function Findings:describe_refusal(dir)
  local is_one = #self.open == 1
  local lines = { ("the review has %d warning%s, so nothing was changed (--strict)"):format(#self.open,
    is_one and "" or "s") }
  if dir then
    lines[2] = ("if %s intended, add %s to %s:"):format(is_one and "it is" or "they are",
      is_one and "this line" or "these lines", folder.join(dir, findings.ACCEPTED))
  end
  for _, finding in ipairs(self.open) do
    table.insert(lines, "  " .. finding.key)
  end
  return table.concat(lines, "\n")
end

return findings
