-- The example broker's adapter: veena conformance contrib/go/cmd/example-broker/conformance.lua
--
-- EXAMPLE_BROKER names the program. By default it is beside `veena`, where `make example-broker` puts it.

local json = require "veena.json"
local kit = require "veena.conformance.kit"
local uv = require "luv"

---@param b conformance.Broker
---@param p conformance.Partition
---@return string
local function log_path(b, p)
  return ("%s/%s.log"):format(b.dir, p.key)
end

---@return table response
local function call(b, p, request)
  local connection <close> = kit.connect(b.host, b.port)
  request.topic, request.topic_id, request.partition = p.topic, p.topic_id, p.partition
  connection:send(json.encode(request) .. "\n")
  local response = json.decode(connection:line())
  if response.code then
    error(response.error, 0)
  end
  return response
end

---@type conformance.Adapter
return {
  start = function(b)
    return { os.getenv("EXAMPLE_BROKER") or b.veena:match("^.*/") .. "example-broker", "serve", "--id", b.id,
      "--dir", b.dir, "--listen", b.listen, "--addr", b.addr, "--url", b.urls, "--token-file", b.token_file,
      "--keep", b.keep_s .. "s", "--fresh=" .. tostring(b.fresh == true),
      b.accept_data_loss and "--accept-data-loss" or nil }
  end,

  append = function(b, p, value)
    return call(b, p, { op = "produce", values = { value } }) ~= nil
  end,

  append_batch = function(b, p, values)
    return call(b, p, { op = "produce", values = values }) ~= nil
  end,

  linearizable = true,
  consume = function(b, p, from, linearizable)
    local response, values = call(b, p, { op = "consume", offset = from, linearizable = linearizable }), {}
    for i, record in ipairs(response.records or {}) do
      values[i] = record.value
    end
    return not response.unsettled and values or nil
  end,

  read = function(b, p)
    local values = {}
    for text in (kit.read_file(log_path(b, p)) or ""):gmatch("%x+ ([^\n]*)\n") do
      values[#values + 1] = json.decode(text).value
    end
    return values
  end,

  stores = function(b, p)
    return uv.fs_stat(log_path(b, p)) ~= nil
  end,

  log_file = log_path,
  checksums = true,
  max_value_bytes = 1 << 20,
  parallel = true,

  faults = {
    cut_tail = function(b)
      kit.run{ "sh", "-c", 'for f in "$1"/*.log; do [ ! -f "$f" ] || truncate -s $(($(wc -c <"$f") / 2)) "$f"; done',
        "sh", b.dir }
    end,
  },
}
