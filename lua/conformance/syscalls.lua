-- Makes system calls of a running broker fail or hang, with strace.

local kit = require "veena.conformance.kit"
local process = require "veena.conformance.process"

local CALLS = { write = "/^p?write", read = "/^p?read(v|v2|64)?$", flush = "fsync,fdatasync", rename = "/^rename",
  truncate = "/^f?truncate" }
local EFFECTS = { fail = "error=EIO", hang = "delay_enter=600s", lag = "delay_enter=100ms" }

local syscalls = {}

-- Skips the scenario if strace is missing, or may not attach to the broker.
---@param b conformance.Broker
---@param call "write"|"read"|"flush"|"rename"|"truncate"
---@param effect "fail"|"hang"|"lag"
---@param p conformance.Partition? only the calls on its log
---@return fun() heal
---@return fun(): boolean has_struck
function syscalls.disturb(b, call, effect, p)
  local w, pids = b.world, b.process:family()
  local output = ("%s/%s.strace-%d"):format(w.dir, b.id, #w.timeline)
  w:note("make every %s of %s %s%s", call, b.id, effect, p and " for " .. p.name or "")
  local ok, strace = pcall(process.start, w, { "strace", "-f", "-p", table.concat(pids, ","), "-o", output,
    "--signal=none", "--trace=" .. CALLS[call], ("--inject=%s:%s"):format(CALLS[call], EFFECTS[effect]),
    p and "--trace-path=" .. w.adapter.log_file(b, p) }, output .. ".log")
  w:wait("strace did not attach", function()
    if not ok or strace.status then
      w:skip("strace is missing, or may not attach to the broker")
    end
    return (kit.read_file(output .. ".log") or ""):find(pids[#pids] .. " attached")
  end)
  return function()
    w:note("repair the disk of %s", b.id)
    strace:kill()
  end, function() return (kit.read_file(output) or ""):find("%w%(") ~= nil end
end

return syscalls
