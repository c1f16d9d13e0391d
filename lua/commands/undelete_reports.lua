-- Decide whose reports `veena topics undelete` needs, and wait for them.

local client = require "veena.client"
local http = require "veena.http"
local term = require "veena.term"

local POLL_S = 0.25
local DEFAULT_WAIT_S = 60
local HEARTBEAT_WAIT_S = 5 -- Running brokers report at their next heartbeat.

local reports = {}

---@class undelete.Record the servers' record of a deletion
---@field topic_id string
---@field members string[] the replicas at the deletion, and those of the topic that has the name now
---@field awaited string[] the same without the replicas that were out of sync
---@field settings table<string, any>? nil if the topic is back already

---@param c table
---@param name string
---@return table report the recovery report of this topic alone
function reports.fetch(c, name)
  return (c:call("GET", client.path("/v1/recovery", { topic = name })))
end

-- Returns the records of the deleted topic, or of every topic that had its name.
---@param report table
---@param id string?
---@return undelete.Record[]
function reports.list_records(report, id)
  local records = {}
  for _, record in ipairs(report.retained or {}) do
    if not id or record.topic_id == id then
      table.insert(records, record)
    end
  end
  return records
end

-- Without a record, any member may store the topic.
---@param report table
---@param id string?
---@param field "members"|"awaited"
---@return string[]
local function list_unreported(report, id, field)
  local records = reports.list_records(report, id)
  local is_listed = {}
  for _, record in ipairs(records) do
    for _, member in ipairs(record[field]) do
      is_listed[member] = true
    end
  end
  local unreported = {}
  for _, member in ipairs(report.waiting_for) do
    if is_listed[member] or not records[1] then
      table.insert(unreported, member)
    end
  end
  return unreported
end

-- Returns the members whose reports the adoption still needs.
---@param report table
---@param id string?
---@return string[]
function reports.list_awaited(report, id)
  return list_unreported(report, id, "awaited")
end

-- Returns the members that had a replica, in sync or not, and have not reported.
---@param report table
---@param id string?
---@return string[]
function reports.list_silent_replicas(report, id)
  return list_unreported(report, id, "members")
end

-- Returns whether the reports lack the logs of the whole deleted topic, or of some of its partitions.
---@param report table
---@param id string?
---@return "all"|"some"|nil
function reports.find_gap(report, id)
  local stored = {}
  for _, log in ipairs(report.deletable) do
    stored[log.topic_id] = stored[log.topic_id] or {}
    stored[log.topic_id][log.partition] = true
  end
  local records = reports.list_records(report, id)
  local is_any_found = false
  for _, record in ipairs(records) do
    local partitions = stored[record.topic_id]
    if record.settings and partitions then
      for partition = 0, record.settings.partitions - 1 do
        if not partitions[partition] then
          return "some"
        end
      end
    end
    if partitions or not record.settings then
      is_any_found = true
    end
  end
  if records[1] and not is_any_found then
    return "all"
  end
end

---@param c table
---@param ids string[]
---@return boolean
local function has_live_member(c, ids)
  for _, id in ipairs(ids) do
    local member = client.try(c.call, c, "GET", "/v1/cluster/members/" .. http.escape(id))
    if member and member.status == "alive" then
      return true
    end
  end
  return false
end

-- The awaited replicas may have deleted their logs already, while another broker still has an older one. That broker
-- reports up to a heartbeat later, so a missing log proves nothing before then. If no log at all was found, the command
-- would fail, and so it can wait for as long as it may.
---@param c table
---@param report table
---@param id string?
---@param waited_s integer
---@return boolean
local function may_find_more(c, report, id, waited_s)
  local gap = reports.find_gap(report, id)
  if gap == "all" or gap == "some" and waited_s < HEARTBEAT_WAIT_S then
    return has_live_member(c, report.waiting_for)
  end
  return false
end

-- Returns the topic's report once its brokers have sent an inventory that is newer than the hold, or at the deadline.
---@param c table
---@param name string
---@param id string? nil if the id is not chosen yet
---@param wait_s integer?
---@return table report
function reports.await_topic(c, name, id, wait_s)
  local began = os.time()
  while true do
    local report = reports.fetch(c, name)
    local waited_s = os.time() - began
    local is_complete = #reports.list_awaited(report, id) == 0 and not may_find_more(c, report, id, waited_s)
    if is_complete or waited_s >= (wait_s or DEFAULT_WAIT_S) then
      return report
    end
    term.sleep(POLL_S)
  end
end

-- Returns the topic's report once a broker has reported a log of it, or every running broker has had time to.
---@param c table
---@param name string
---@param wait_s integer?
---@return table report
function reports.await_any_log(c, name, wait_s)
  local deadline = os.time() + math.min(wait_s or HEARTBEAT_WAIT_S, HEARTBEAT_WAIT_S)
  local report = reports.fetch(c, name)
  while #report.waiting_for > 0 and not report.deletable[1] and os.time() < deadline do
    term.sleep(POLL_S)
    report = reports.fetch(c, name)
  end
  return report
end

-- A script may run `recovery finish` next, so the other running brokers also get time to report. The topic is served
-- meanwhile. A broker that has just failed still counts as alive, so one that `finish` does not need gets little time.
---@param c table
---@param wait_s integer?
function reports.await_running_brokers(c, wait_s)
  local began = os.time()
  while true do
    local report = c:call("GET", "/v1/recovery")
    local awaited = report.members_at_risk
    if os.time() - began < HEARTBEAT_WAIT_S then
      awaited = report.waiting_for
    end
    if not has_live_member(c, awaited) or os.time() - began >= (wait_s or DEFAULT_WAIT_S) then
      return
    end
    term.sleep(POLL_S)
  end
end

return reports
