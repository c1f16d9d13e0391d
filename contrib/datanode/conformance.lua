-- The data node's adapter: veena conformance contrib/datanode/conformance.lua

local kit = require "veena.conformance.kit"
local uv = require "luv"

local HERE = debug.getinfo(1, "S").source:match("^@(.*/)") or "./"
local TIMEOUT_S = 3

local function log_path(b, folder, p)
  return ("%s/%s/%s.log"):format(b.dir, folder, p.key)
end

---@type conformance.Adapter
return {
  start = function(b)
    uv.fs_mkdir(b.dir .. ".clients", tonumber("777", 8))
    return { b.veena, "--url", b.urls, "--token-file", b.token_file, "run", HERE .. "datanode.lua", "--id", b.id,
      "--root", b.root, "--addr", b.addr, "--keep-s", b.keep_s, "--producer",
      b.accept_data_loss and "--accept-data-loss" or nil }
  end,

  append = function(b, p, value)
    local request, deadline = ("%s.clients/%s+%s"):format(b.dir, p.key, value), kit.now() + TIMEOUT_S
    kit.write_file(request, "")
    repeat
      kit.sleep(0.03)
      if os.remove(("%s.clients/%s.ack"):format(b.dir, value)) then
        return true
      end
    until kit.now() > deadline
    os.remove(request)
  end,

  read = function(b, p)
    local values = {}
    for value in (kit.read_file(log_path(b, "live", p)) or ""):gmatch("%d+ (%S+)[^\n]*\n") do
      values[#values + 1] = value
    end
    return values
  end,

  stores = function(b, p)
    return (uv.fs_stat(log_path(b, "live", p)) or uv.fs_stat(log_path(b, "staging", p))) ~= nil
  end,

  faults = {
    -- A power cut takes the second half of every log, usually in the middle of a record.
    cut_tail = function(b)
      for name in uv.fs_scandir_next, assert(uv.fs_scandir(b.dir .. "/live")) do
        local bytes = assert(kit.read_file(b.dir .. "/live/" .. name))
        kit.write_file(b.dir .. "/live/" .. name, bytes:sub(1, #bytes // 2))
      end
    end,
  },
}
