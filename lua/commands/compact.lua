-- `veena compact`: return the space of deleted data to the file system.

local format_bytes = require "veena.spec.format_bytes"
local output = require "veena.text.output"

---@param body { node: string, bytes_before: integer, bytes: integer }
local function show(body)
  print(("%s: compacted the database from %s to %s"):format(body.node, format_bytes(body.bytes_before),
    format_bytes(body.bytes)))
end

---@param c table
---@param call table
local function run(c, call)
  if not call.options.all then
    local body, response = c:call("POST", "/v1/cluster/compact", {})
    output.answer(call, body, response, show)
    return
  end
  local results, texts = {}, {}
  for _, server in ipairs((c:from_leader("/v1/cluster/servers"))) do
    local body, response = c:peer(server.http_addr):call("POST", "/v1/cluster/compact", {})
    table.insert(results, body)
    table.insert(texts, response.body)
  end
  call.json_lines = true
  call.returns = "compaction[]"
  output.pages(call, results, texts, function()
    for _, body in ipairs(results) do
      show(body)
    end
  end)
end

return {
  name = "compact",
  returns = "compaction",
  options = { { name = "all", kind = "flag", help = "Compact every server, one at a time" } },
  about = "Free the disk space of deleted data on the target node",
  example = "veena compact --all",
  run = run,
}
