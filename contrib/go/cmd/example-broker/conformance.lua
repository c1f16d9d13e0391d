-- The example broker's adapter: veena conformance contrib/go/cmd/example-broker/conformance.lua
--
-- EXAMPLE_BROKER names the program. By default it is beside `veena`, where `make example-broker` puts it.

local json = require "veena.json"
local kit = require "veena.conformance.kit"

local function read_log(b, p)
  return kit.read_file(("%s/%s.log"):format(b.dir, p.key))
end

---@type conformance.Adapter
return {
  start = function(b)
    return { os.getenv("EXAMPLE_BROKER") or b.veena:match("^.*/") .. "example-broker", "serve", "--id", b.id,
      "--dir", b.dir, "--listen", b.listen, "--addr", b.addr, "--url", b.urls, "--token-file", b.token_file,
      "--keep", b.keep_s .. "s", b.accept_data_loss and "--accept-data-loss" or nil }
  end,

  append = function(b, p, value)
    local connection <close> = kit.connect(b.host, b.port)
    connection:send(json.encode{ op = "produce", topic = p.topic, topic_id = p.topic_id, partition = p.partition,
      values = { value } } .. "\n")
    local response = json.decode(connection:line())
    return not response.code or error(response.error, 0)
  end,

  read = function(b, p)
    local values = {}
    for text in (read_log(b, p) or ""):gmatch("%x+ ([^\n]*)\n") do
      values[#values + 1] = json.decode(text).value
    end
    return values
  end,

  stores = function(b, p)
    return read_log(b, p) ~= nil
  end,

  faults = {
    cut_tail = function(b)
      kit.run{ "sh", "-c", 'for f in "$1"/*.log; do [ ! -f "$f" ] || truncate -s $(($(wc -c <"$f") / 2)) "$f"; done',
        "sh", b.dir }
    end,
  },
}
