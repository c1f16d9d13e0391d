-- The words for a topic's kind on a terminal. A stateless topic has shards and workers, and neither replicas nor data.
--
-- Piped output always has the words of a stored topic, because scripts read them.

local client = require "veena.client"
local json = require "veena.json"
local output = require "veena.text.output"

local topic_kinds = {}

---@class veena.TopicKind
---@field is_stateless boolean
---@field partition string
---@field leader string
---@field replica string
---@field holds string what a member does with a partition
---@field delete_question string a format for the topic's name

---@type veena.TopicKind
local STORED = { is_stateless = false, partition = "partition", leader = "leader", replica = "replica",
  holds = "has a replica of", delete_question = "delete topic %q and all its data?" }
---@type veena.TopicKind
local STATELESS = { is_stateless = true, partition = "shard", leader = "worker", replica = "shard",
  holds = "runs", delete_question = "delete topic %q and stop its shards?" }

---@param record { stateless: boolean?, kind: string? }? a topic, an assignment or a member
---@return veena.TopicKind
function topic_kinds.of(record)
  local is_stateless = record and (record.stateless or record.kind == "worker")
  if is_stateless and output.is_for_terminal() then
    return STATELESS
  end
  return STORED
end

---Reads a record that only the terminal needs. A failure is left for the command's own request to report.
---@param c table the client
---@param path string
---@return table? record
function topic_kinds.peek(c, path)
  local answer = output.is_for_terminal() and client.try(c.send, c, "GET", path)
  if answer and answer.status == 200 then
    return (json.decode(answer.body))
  end
  return nil
end

---@param c table the client
---@param topic string
---@return veena.TopicKind
function topic_kinds.read(c, topic)
  return topic_kinds.of(topic_kinds.peek(c, client.topic_path(topic, "partitions/0")))
end

return topic_kinds
