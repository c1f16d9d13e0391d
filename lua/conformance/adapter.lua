-- Loads an adapter and guards its calls, so that its mistakes neither hang the tester nor count against the broker.

local loop = require "veena.member.loop"
local scenarios = require "veena.conformance.scenarios"

local POLL_S = 0.2
local FIELDS = { start = "function", append = "function", read = "function", stores = "function", faults = "table",
  live_faults = "table", lag = "function", min_replicas = "number", quorum = "boolean", skip = "table",
  append_batch = "function", consume = "function", linearizable = "boolean", log_file = "function",
  checksums = "boolean", max_value_bytes = "number", parallel = "boolean" }

---@class conformance.Adapter
---@field start fun(b: conformance.Broker): table
---@field append fun(b: conformance.Broker, p: conformance.Partition, value: string): boolean?
---@field read fun(b: conformance.Broker, p: conformance.Partition): string[]
---@field append_batch? fun(b: conformance.Broker, p: conformance.Partition, values: string[]): boolean?
---@field consume? fun(b: conformance.Broker, p: conformance.Partition, from: integer, strong: boolean?): string[]?
---@field linearizable boolean?
---@field stores? fun(b: conformance.Broker, p: conformance.Partition): boolean
---@field log_file? fun(b: conformance.Broker, p: conformance.Partition): string
---@field faults table<string, fun(b: conformance.Broker)>?
---@field live_faults table<string, fun(b: conformance.Broker, p: conformance.Partition)>?
---@field lag? fun(b: conformance.Broker, p: conformance.Partition)
---@field checksums boolean?
---@field max_value_bytes integer?
---@field parallel boolean?
---@field min_replicas integer?
---@field quorum boolean?
---@field skip table<string, string>?

local adapter = {}

local function find_problem(fields)
  for name, value in pairs(fields) do
    if type(value) ~= FIELDS[name] then
      return (FIELDS[name] and "%q must be a %s" or "unknown field %q"):format(tostring(name), FIELDS[name])
    end
  end
  for _, name in ipairs{ "start", "append", "read" } do
    if not fields[name] then
      return ("there is no function %q"):format(name)
    end
  end
  for _, field in ipairs{ "faults", "live_faults" } do
    for name, fault in pairs(fields[field] or {}) do
      if type(name) ~= "string" or type(fault) ~= "function" then
        return ("%q must map names to functions"):format(field)
      end
    end
  end
  local is_scenario = {}
  for _, scenario in ipairs(scenarios) do
    is_scenario[scenario.name] = true
  end
  for name, reason in pairs(fields.skip or {}) do
    if not is_scenario[name] or type(reason) ~= "string" then
      return ('"skip" must map the names in `veena conformance --list` to reasons; it has %s = %s')
        :format(tostring(name), tostring(reason))
    end
  end
  return fields.min_replicas and fields.min_replicas ~= 1 and fields.min_replicas ~= 2 and
    '"min_replicas" must be 1 or 2' or nil
end

---@param file string
---@return conformance.Adapter? adapter
---@return string? problem
function adapter.load(file)
  package.path = (file:match("^(.*/)") or "./") .. "?.lua;" .. package.path
  local chunk, problem = loadfile(file, "t")
  local ok, fields = pcall(chunk or function() error(problem, 0) end)
  if not ok or type(fields) ~= "table" then
    return nil, ok and file .. " must return a table with the functions start, append and read" or tostring(fields)
  end
  problem = find_problem(fields)
  return not problem and fields or nil, problem and file .. ": " .. problem
end

-- Ends the test even if the caller catches the error, as those do that retry a read or a write.
local function reject(w, name, problem)
  w.problem = w.problem or ("the adapter's `%s` %s"):format(name, problem)
  error(w.problem, 0)
end

local function call(w, name, fn, ...)
  local args, finished, started = table.pack(...), loop.signal(), loop.now()
  local outcome
  loop.start(function()
    outcome = table.pack(pcall(fn, table.unpack(args, 1, args.n)))
    finished:notify()
  end)
  while not outcome do
    if w.ended or w.options.interrupted then
      error("interrupted", 0)
    elseif loop.now() - started > w.options.patience_s then
      reject(w, name, ("did not return within %g s"):format(w.options.patience_s))
    end
    finished:wait(POLL_S)
  end
  if not outcome[1] then
    error(tostring(outcome[2]), 0)
  end
  return outcome[2], outcome[3]
end

-- Drops the nil or false that `condition and "--flag"` leaves. Returns nil if it is not a command line.
local function command_line(words)
  if type(words) ~= "table" then
    return nil
  end
  local argv, last = { env = words.env }, 0
  for key in pairs(words) do
    last = math.max(last, math.type(key) == "integer" and key or 0)
  end
  for i = 1, last do
    if words[i] and type(words[i]) ~= "string" and type(words[i]) ~= "number" then
      return nil
    end
    argv[#argv + 1] = words[i] and tostring(words[i]) or nil
  end
  return words[1] and argv or nil
end

local function is_list_of_strings(values)
  for i = 1, type(values) == "table" and #values or 0 do
    if type(values[i]) ~= "string" then
      return false
    end
  end
  return type(values) == "table"
end

local function guard_faults(w, raw)
  local faults = {}
  for name, fault in pairs(raw or {}) do
    faults[name] = function(...) call(w, name, fault, ...) end
  end
  return faults
end

-- The writers do not wait for it, and a broker may hold a write for as long as a fault lasts.
local function guard_append(w, name, append)
  return function(...)
    local result = append(...)
    return result == true or result and reject(w, name, "must return true or false, not a " .. type(result))
  end
end

-- What a pass does not show, because the adapter lacks a field.
---@param raw conformance.Adapter
---@return string[]
function adapter.untested(raw)
  local list = {}
  for _, row in ipairs{
    { not raw.consume, "clients' reads: the adapter has no `consume`" },
    { raw.consume and not raw.linearizable, "linearizable reads: the adapter has no `linearizable`" },
    { not raw.append_batch, "large and repeated values: the adapter has no `append_batch`" },
    { not raw.stores, "deletion: the adapter has no `stores`" },
    { not (raw.faults or {}).cut_tail, "damaged logs after a clean stop: the adapter has no `faults.cut_tail`" },
    { not raw.log_file, "unreadable logs, and over 1,000 partitions: the adapter has no `log_file`" },
    { raw.log_file and not raw.checksums, "damaged records: the adapter has no `checksums`" },
    { raw.quorum, "the lease and in-sync set at each acknowledgement: the adapter has `quorum`" },
  } do
    list[#list + 1] = row[1] and row[2] or nil
  end
  return list
end

-- Returns the adapter as one test calls it.
---@param w conformance.World
---@param raw conformance.Adapter
---@return conformance.Adapter
function adapter.guard(w, raw)
  return {
    min_replicas = raw.min_replicas, quorum = raw.quorum, linearizable = raw.linearizable,
    checksums = raw.checksums, max_value_bytes = raw.max_value_bytes, parallel = raw.parallel,
    faults = guard_faults(w, raw.faults), live_faults = guard_faults(w, raw.live_faults),
    lag = guard_faults(w, { lag = raw.lag }).lag,
    start = function(b)
      return command_line((call(w, "start", raw.start, b))) or
        reject(w, "start", "must return a command line as a list of strings")
    end,
    append = guard_append(w, "append", raw.append),
    append_batch = raw.append_batch and guard_append(w, "append_batch", raw.append_batch),
    consume = raw.consume and function(...)
      local values = raw.consume(...)
      return values and (is_list_of_strings(values) and values or reject(w, "consume", "must return a list of strings"))
    end,
    read = function(b, p)
      local values, problem = call(w, "read", raw.read, b, p)
      if not values then
        error(tostring(problem or "it returned nothing"), 0)
      end
      return is_list_of_strings(values) and values or reject(w, "read", "must return a list of strings")
    end,
    log_file = raw.log_file and function(b, p) return (call(w, "log_file", raw.log_file, b, p)) end,
    stores = raw.stores and function(b, p) return (call(w, "stores", raw.stores, b, p)) end,
  }
end

return adapter
