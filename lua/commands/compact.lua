-- `veena compact`: return the space of deleted data to the file system.

local EXIT = require "veena.exit_codes"
local client = require "veena.client"
local format_bytes = require "veena.format_bytes"
local output = require "veena.output"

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
  local results, texts, too_old = {}, {}, {}
  for _, server in ipairs((c:from_leader("/v1/cluster/servers"))) do
    local ok, body, response = pcall(c.call, c:peer(server.http_addr), "POST", "/v1/cluster/compact", {})
    if ok then
      results[#results + 1], texts[#texts + 1] = body, response.body
    elseif body.code == "no_such_path" then
      too_old[#too_old + 1] = server.id
    else
      error(body, 0)
    end
  end
  call.json_lines = true
  output.pages(call, results, texts, function()
    for _, body in ipairs(results) do
      show(body)
    end
  end)
  if too_old[1] then
    client.fail(EXIT.FAILED, ("compact: skipped %s; upgrade from 0.1.0 first"):format(table.concat(too_old, ", ")))
  end
end

return {
  name = "compact",
  options = { { name = "all", kind = "flag", help = "Compact every server, one at a time" } },
  about = "Free the disk space of deleted data on the target node",
  example = "veena compact --all",
  run = run,
}
