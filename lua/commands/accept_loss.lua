-- `veena topics accept-loss`: end the alarm for partitions whose only complete replica has lost records.

local changes = require "veena.commands.dry_run"
local http = require "veena.http"
local json = require "veena.json"
local kinds = require "veena.records.kinds"
local output = require "veena.text.output"

kinds.declare("accepted_loss", { fields = "topic partitions dry_run" })

---@param c table
---@param call table
local function run(c, call)
  local topic, partition = changes.split_partition(call.args[1])
  local path = "/topics/" .. http.escape(topic)
  local topic_id = c:call("GET", "/v1" .. path).id
  local explained = c:call("GET", "/v1/why" .. path .. (partition and "/partitions/" .. partition or ""))
  local result = { topic = topic, partitions = json.array{}, dry_run = call.options["dry-run"] }
  for _, p in ipairs(explained.partitions) do
    if p.records_lost_on then
      if not result.dry_run then
        c:call("POST", ("/v1%s/partitions/%d/accept-loss"):format(path, p.partition), { topic_id = topic_id })
      end
      table.insert(result.partitions, p.partition)
    end
  end
  output.answer(call, result, { body = json.encode(result) .. "\n" }, function()
    for _, number in ipairs(result.partitions) do
      if result.dry_run then
        print(("would accept the loss in %s/%d"):format(topic, number))
      else
        print(("accepted the loss in %s/%d"):format(topic, number))
      end
    end
    if #result.partitions == 0 then
      print(call.args[1] .. " has no loss to accept")
    end
  end)
end

return {
  name = "topics accept-loss",
  args = { "TOPIC[/P]" },
  returns = "accepted_loss",
  options = { changes.DRY_RUN },
  about = "Accept that a partition has lost records",
  example = "veena topics accept-loss orders/3",
  run = run,
}
