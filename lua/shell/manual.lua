-- `veena help CODE` and `veena help docs/PAGE`, which print from the copy of the manual in this program.

local command_line = require "veena.text.command_line"
local error_codes = require "veena.codes"
local markdown = require "veena.shell.markdown"
local pages = require "veena.pages"
local term = require "veena.term"
local terminal = require "veena.text.terminal"

local CONTENTS = "docs/README.md"
local TROUBLESHOOTING = "docs/operations/troubleshooting.md"
local ROUTINE = "docs/operations/routine.md"
local ALERTS = "contrib/alerts.yml"
local CONFIGURATION = "docs/reference/configuration.md"
local GOALS = "docs/reference/goals.md"
local ALERT_RULE = 'alert: (%w+).-severity: (%l+).-summary: "%b{}: ([^\n]*)"\n%s*runbook: "[^#]*#([^"]*)"'
local REASON_ENTRY = "\n### ([%w_]+)\n\n%*(%l+), "

local manual = {}

---@class manual.Entry one meaning of a code. `other_cluster`, for example, is both a health reason and an error code.
---@field title string
---@field path string the page that its links start from
---@field blocks manual.Block[]

---@param texts string[]
---@return manual.Block[]
local function paragraphs(texts)
  return markdown.parse(table.concat(texts, "\n\n") .. "\n")
end

---@param code string
---@return manual.Entry?
local function health_reason(code)
  for reason, severity in pages[TROUBLESHOOTING]:gmatch(REASON_ENTRY) do
    if reason == code then
      local section = markdown.section(markdown.parse(pages[TROUBLESHOOTING]), code)
      local blocks = table.move(section, 3, #section, 1, {}) -- The title replaces the heading and the severity.
      return { title = ("a health reason (%s)"):format(severity), path = TROUBLESHOOTING, blocks = blocks }
    end
  end
end

---@param code string
---@return manual.Entry?
local function stop_check(code)
  local texts = markdown.rows(pages[ROUTINE], code)
  if texts[1] then
    table.insert(texts, "See [Can a member be stopped?](#can-a-member-be-stopped)")
    return { title = "a finding of `veena health --without`", path = ROUTINE, blocks = paragraphs(texts) }
  end
end

---@param code string
---@return manual.Entry?
local function error_code(code)
  local texts = {}
  for _, each in ipairs(error_codes) do
    if each.code == code then
      table.insert(texts, ("HTTP %d: %s."):format(each.status, each.meaning))
    end
  end
  local is_from_server = texts[1] ~= nil
  for _, advice in ipairs(markdown.rows(pages[TROUBLESHOOTING], code)) do
    table.insert(texts, advice)
  end
  if is_from_server then
    table.insert(texts, "See [Errors and retries](../reference/http-api.md#errors-and-retries).")
  end
  if texts[1] then
    return { title = "an error code", path = TROUBLESHOOTING, blocks = paragraphs(texts) }
  end
end

---@param name string in lower case
---@return manual.Entry?
local function alert(name)
  for each, severity, summary, anchor in pages[ALERTS]:gmatch(ALERT_RULE) do
    if each:lower() == name then
      local text = summary:gsub("%b{}", function(field) return (field:match("labels%.(%l+)") or "n"):upper() end)
      local advice = ("See [its entry](troubleshooting.md#%s)."):format(anchor)
      if anchor:find("{{", 1, true) then
        advice = "Look up the label `code` in [Troubleshooting](troubleshooting.md)."
      end
      local blocks = paragraphs{ ("It reports: %s."):format(text), "What to do: " .. advice }
      return { title = ("an alert (%s)"):format(severity), path = TROUBLESHOOTING, blocks = blocks }
    end
  end
end

---Lists the rows that the configuration page has for the name. `dead_after_s` is both a setting and a parameter.
---@param name string
---@return manual.Entry[]
local function list_tunables(name)
  local entries = {}
  local heading
  for line in pages[CONFIGURATION]:gmatch("[^\n]+") do
    heading = line:match("^#+ (.*)") or heading
    local default, rest = line:match("^| `" .. name:gsub("%p", "%%%0") .. "` | (.-) | (.*) |$")
    local kind = heading:match("^(%a+) parameters$")
    if default and (kind or heading:find(" settings$")) then
      local range, meaning = rest:match("^(%d+ to %d+) | (.*)$")
      local command = command_line.hint("settings", "set", name .. "=VALUE")
      if kind then
        command = command_line.hint("policy", "set", kind:lower(), name .. "=VALUE")
      end
      local usage = ("Default: %s.%s Change it with %s.")
        :format(default, range and (" Range: %s."):format(range) or "", command)
      table.insert(entries, { title = kind and ("a parameter of the %s policy"):format(kind:lower()) or "a setting",
        path = CONFIGURATION, blocks = paragraphs{ meaning or rest, usage } })
    end
  end
  return entries
end

---@param name string
---@return manual.Entry?
local function layout_parameter(name)
  local spec = require "veena.spec"
  if spec.params(spec.shipped("layout"))[name] == nil then
    return nil
  end
  local example, effect = pages[GOALS]:match("\n| (`" .. name:gsub("_label$", "") .. "=.-`) | (.-) |\n")
  local texts = { ("With %s: %s"):format(example, effect) }
  if name:find("_label$") then
    table.insert(texts, 1, "It names a topic label that overrides this parameter for that topic.")
  end
  local command = command_line.hint("policy", "set", "layout", name .. "=VALUE")
  table.insert(texts, ("It is off by default. Change it with %s."):format(command))
  return { title = "a parameter of the layout policy", path = GOALS, blocks = paragraphs(texts) }
end

---@param code string in any case
---@return boolean is_known
local function print_code(code)
  local entries = list_tunables((code:lower():gsub("-", "_")))
  for _, find in ipairs{ layout_parameter, health_reason, stop_check, error_code, alert } do
    entries[#entries + 1] = find(code:lower())
  end
  for i, entry in ipairs(entries) do
    if i > 1 then
      print()
    end
    print(("%s: %s\n"):format(code, entry.title))
    markdown.print(entry.path, entry.blocks)
  end
  return entries[1] ~= nil
end

---Lists the pages that a path may mean if it lacks its first folders. A guide and its reference share a file name.
---@param path string
---@param anchor string
---@return string[]
local function complete(path, anchor)
  local matches, with_anchor = {}, {}
  for page, text in pairs(pages) do
    if page:sub(-#path - 1) == "/" .. path then
      table.insert(matches, page)
      if anchor ~= "" and markdown.section(markdown.parse(text), anchor)[1] then
        table.insert(with_anchor, page)
      end
    end
  end
  matches = with_anchor[1] and with_anchor or matches
  table.sort(matches)
  for _, page in ipairs(matches) do
    if page == "docs/" .. path then
      return { page }
    end
  end
  return matches
end

---@param link string
---@return string path
---@return string anchor empty if the link has none
local function split(link)
  return link:match("^([^#]*)#?(.*)$")
end

---@param link string a path, with an optional anchor
---@return boolean is_found
---@return string? problem
local function print_page(link)
  local path, anchor = split(link)
  local matches = path ~= "README.md" and complete(path, anchor) or {}
  if matches[2] then
    return false, ("%s may mean %s"):format(path, table.concat(matches, " or "))
  end
  path = matches[1] or path
  if path:find("^docs/contributing/") then
    return false, "the contributors' pages are not in this command; read them in the source or on the site"
  elseif not pages[path] then
    return false, ("this command has no page %s; `veena help docs` lists its pages, and other files are in the source")
      :format(path)
  end
  local blocks = markdown.parse(pages[path])
  if anchor ~= "" then
    blocks = markdown.section(blocks, anchor)
  end
  if not blocks[1] then
    return false, ("%s has no section #%s"):format(path, anchor)
  end
  markdown.print(path, blocks)
  return true
end

---Prints a page or a section by its path, or the explanation of a code, an alert, a setting or a parameter.
---@param topic string
---@return boolean is_found
---@return string? problem set if `topic` is a path
function manual.print(topic)
  topic = topic:gsub("^%.[./]*/", "") -- A link that was copied from a page may start with "../".
  if topic == "docs" or topic == "docs/" then
    return print_page(CONTENTS)
  elseif topic:find("/", 1, true) or topic:find("%.md$") or topic:find("%.md#") then
    return print_page(topic)
  end
  return print_code(topic)
end

---@return string[]
function manual.health_reasons()
  local reasons = {}
  for reason in pages[TROUBLESHOOTING]:gmatch(REASON_ENTRY) do
    table.insert(reasons, reason)
  end
  return reasons
end

---Returns the alerts, and the codes, settings and parameters that have several words. No command has such a name.
---@return string[]
function manual.codes()
  local codes = {}
  local is_listed = {}
  local function add(code)
    if code:find("_") and not is_listed[code] then
      is_listed[code] = true
      table.insert(codes, code)
    end
  end
  for _, reason in ipairs(manual.health_reasons()) do
    add(reason)
  end
  for _, page in ipairs{ CONFIGURATION, GOALS } do
    for name in pages[page]:gmatch("\n| `([%l_]+)[`=]") do
      if list_tunables(name)[1] or layout_parameter(name) then
        add(name)
      end
    end
  end
  for _, each in ipairs(error_codes) do
    add(each.code)
  end
  for name in pages[ALERTS]:gmatch(ALERT_RULE) do
    table.insert(codes, name)
  end
  return codes
end

---On a terminal, names the command that explains a message, if that names a page or its code has advice.
---The messages themselves keep their paths, because programs read them and servers send some of them.
---@param message string
---@param code string?
function manual.point_from(message, code)
  if not term.is_terminal("stderr") then
    return
  end
  local link = message:match("%f[%w/]docs/[%w/_-]+%.md#?[%w_-]*")
  if link and pages[split(link)] then -- The path may also be a file of the user's.
    terminal.complain(command_line.hint("help", link) .. " shows that text.")
  elseif code and markdown.rows(pages[TROUBLESHOOTING], code)[1] then
    terminal.complain(command_line.hint("help", code) .. " says what to do.")
  end
end

return manual
