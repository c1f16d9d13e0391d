-- Scenarios for logs that cannot be read or are not what the broker wrote, for an adapter that has `log_file`.

local conversation = require "veena.conformance.conversation"
local kit = require "veena.conformance.kit"
local steps = require "veena.conformance.steps"
local traffic = require "veena.conformance.traffic"
local uv = require "luv"

local MANY = 1010 -- more than fit in one request

-- Replaces a log with a link to `other`, or else to a path that not even root can open. Returns a function that
-- kills the broker and undoes that.
local function replace_log(w, b, p, other)
  local path, saved = w.adapter.log_file(b, p), ("%s/%s.%s"):format(w.dir, b.id, p.key)
  w:note("make the log of %s on %s %s", p.name, b.id, other and "that of another partition" or "unreadable")
  local existed = os.rename(path, saved)
  assert(uv.fs_symlink(other or "/dev/null/log", path))
  return function()
    b:kill()
    assert(existed and os.rename(saved, path) or os.remove(path))
  end
end

local function skip_if_given_up(w, b, p)
  b.may_exit = true
  if b.process.status then
    w:skip(("%s exited with status %d: it does not run with such a log"):format(b.id, b.process.status))
  elseif not uv.fs_readlink(w.adapter.log_file(b, p)) then
    w:skip("the broker discards a log that it cannot use")
  end
end

-- Returns the failure's position in the list.
local function wait_failure(w, b, p)
  return w:wait(("%s did not report %s as failed"):format(b.id, p.name), function()
    skip_if_given_up(w, b, p)
    return steps.find_failure(b, p)
  end)
end

-- The items in the broker's inventories since this time that veena has accepted, by key, and whether one was complete.
local function accepted_items(b, from)
  local items = {}
  for _, request in ipairs(b.conversation:sent("inventory", from)) do
    for _, item in ipairs(request.status == 200 and request.body.partitions or {}) do
      items[conversation.key_of(item)] = item
    end
    if request.status == 200 and request.body.complete then
      return items, true
    end
  end
  return items, false
end

local function expect_not_empty(w, b, p)
  w:sleep(1.5)
  local items, is_complete = accepted_items(b)
  if items[p.key] and items[p.key].leo == 0 or is_complete and not items[p.key] then
    w:fail(("%s reported that it has no records of %s, whose log it could not read"):format(b.id, p.name))
  end
end

-- Creates a topic that gets no writers and no final check.
local function create_many(w, replicas)
  w.servers:call("PATCH", "/v1/settings", { max_partitions = MANY })
  w.servers:call("POST", "/v1/topics", { name = "t", partitions = MANY, replicas = replicas, min_in_sync = replicas },
    "topic_exists")
  local partitions, id = {}, w:wait("t was not placed", function()
    local a = w.servers:call("GET", "/v1/topics/t/partitions/" .. MANY - 1)
    return a.owner_id ~= "" and a.topic_id
  end)
  for i = 1, MANY do
    partitions[i] = { topic = "t", topic_id = id, partition = i - 1, name = "t/" .. i - 1 }
    partitions[i].key = conversation.key_of(partitions[i])
  end
  return partitions
end

local function count(set)
  local n = 0
  for _ in pairs(set) do
    n = n + 1
  end
  return n
end

---@type conformance.Scenario[]
return {
  { name = "lost-identity", rule = "store", about = "A disk keeps only a log", brokers = 1, run = function(w)
    steps.require_log_file(w)
    local p, b = w:create{ replicas = 1 }, w.brokers[1]
    b:kill()
    b:snapshot_disk()
    local path = w.adapter.log_file(b, p)
    local bytes = assert(kit.read_file(path))
    b:wipe_disk()
    kit.run{ "mkdir", "-p", path:match("^(.*)/") }
    kit.write_file(path, bytes)
    b:start()
    b.may_exit = true
    w:wait("b1 neither registered nor exited", function() return b.conversation.last.register or b.process.status end)
    if b.conversation.last.register and b.conversation.last.register.body.empty then
      w:fail("b1 registered as empty with a disk that stores " .. p.name)
    end
    b:kill()
    b:revert_disk()
  end },

  { name = "deleted-log", rule = "marker", about = "A log is deleted just before a stop", run = function(w)
    steps.require_log_file(w)
    local p = w:create{ replicas = 2 }
    local a = w:assignment(p)
    a.followers[1]:stop()
    w:note("delete the log of %s on %s", p.name, a.leader.id)
    assert(os.remove(w.adapter.log_file(a.leader, p)))
    a.leader:stop()
    a.leader:start()
    w:sleep(1.5)
  end },

  { name = "higher-epoch", rule = "epochs", about = "A log is newer than its assignment", brokers = 1, run = function(w)
    steps.require_log_file(w)
    local older, b = w:create{ name = "older", replicas = 1 }, w.brokers[1]
    for _ = 1, 3 do -- Each crash raises the epoch.
      b:kill()
      b:start()
      w:wait_writes(older)
    end
    local p, copy = w:create{ replicas = 1 }, w.dir .. "/older.copy"
    b:stop()
    kit.run{ "cp", w.adapter.log_file(b, older), copy }
    local undo = replace_log(w, b, p, copy)
    p.accepts_loss = true
    b:start()
    wait_failure(w, b, p)
    traffic.expect_refusal(w, b, p, "its log has a higher epoch")
    undo()
  end },

  { name = "unreadable", rule = "faults", about = "A broker cannot open its logs", brokers = 2, run = function(w)
    steps.require_log_file(w)
    local p, own = w:create{ replicas = 2 }, w:create{ name = "unreplicated", replicas = 1 }
    local b, other = w:assignment(own).leader, assert(w:outsider(own))
    b:stop()
    local undo, undo_own = replace_log(w, b, p), replace_log(w, b, own)
    b:start()
    w:wait(b.id .. " did not list the partition that it leads first", function()
      return wait_failure(w, b, own) < wait_failure(w, b, p)
    end)
    local undo_copy = replace_log(w, other, own)
    w:move(own, other)
    wait_failure(w, other, own)
    w:delete(own.topic)
    w:wait(b.id .. " did not withdraw a deleted topic's fault", function() return not steps.find_failure(b, own) end)
    undo_copy() -- After this crash, the logs are compared.
    other:start()
    w:wait(other.id .. " reported no log end", function() return other.conversation.last.inventory end, "log-end")
    expect_not_empty(w, b, p)
    b:stop()
    if not b.conversation.last.leave then
      w:fail(b.id .. " exited without asking to leave", "shutdown")
    end
    undo()
    undo_own()
  end },

  { name = "many-faults", rule = "faults", about = "A list of faults has several pages", brokers = 1, run = function(w)
    steps.require_log_file(w)
    local partitions, b = create_many(w, 1), w.brokers[1]
    for _, p in ipairs(partitions) do
      w:wait(p.name .. " acknowledged no write", function()
        return select(2, pcall(w.adapter.append, b, p, "v")) == true
      end)
    end
    b:stop()
    for _, p in ipairs(partitions) do
      replace_log(w, b, p)
    end
    b:disturb{ mode = "lose", only = "/faults$", direction = "request" }
    b:start()
    for least = 100, MANY, 100 do -- A slow broker gets its patience for each step.
      w:wait(("b1 did not report %d faults"):format(least), function()
        skip_if_given_up(w, b, partitions[1])
        local body = (b.conversation.last.faults or { body = {} }).body
        return body.more or (body.page or 0) > 0 or #(body.replicas or {}) >= least
      end)
    end
    local after = w:wait("b1 did not repeat a list of faults with several pages", function()
      local sent = b.conversation:sent("faults")
      for i = 2, #sent do
        if sent[i - 1].body.more and sent[i].connection ~= sent[i - 1].connection then
          return sent[i].body
        end
      end
    end)
    local registration = b.conversation.last.register.body
    if registration.previous_session and #(registration.lost_logs or {}) < MANY then
      w:fail("b1 claimed a clean stop without listing all its lost logs", "marker")
    elseif (after.page or 0) > 0 then
      w:fail("b1 went on with its list of faults after a page had failed")
    end
    b.link:heal()
    w:wait("b1 did not report every fault", function()
      local listed = {}
      for _, request in ipairs(b.conversation:sent("faults")) do
        for _, fault in ipairs(request.status == 200 and request.body.replicas or {}) do
          listed[fault.partition] = true
        end
      end
      return count(listed) == MANY
    end)
  end },

  { name = "unreadable-hold", rule = "inventory", about = "A restore finds a log that cannot be opened", brokers = 1,
    run = function(w)
      steps.require_log_file(w)
      local p, b = w:create{ replicas = 1 }, w.brokers[1]
      w.servers:backup()
      b:stop()
      local undo = replace_log(w, b, p)
      b:start()
      wait_failure(w, b, p)
      steps.restore(w)
      wait_failure(w, b, p)
      expect_not_empty(w, b, p)
      w:note("unmount the disk of %s", b.id)
      assert(os.rename(b.dir, b.dir .. ".unmounted"))
      expect_not_empty(w, b, p)
      b:kill()
      kit.run{ "rm", "-rf", b.dir }
      assert(os.rename(b.dir .. ".unmounted", b.dir))
      undo()
      b:start()
      w.servers:reconcile()
    end },

  { name = "many-logs", rule = "inventory", about = "Reports and inventories need several requests", brokers = 2,
    run = function(w)
      steps.require_log_file(w)
      local b, other = table.unpack(w.brokers)
      steps.disturb_all(w, steps.WATCH)
      local partitions = create_many(w, 2)
      other:stop()
      w.by_id[other.id] = nil
      b:stop()
      b.link:heal()
      local let_report, is_reporting = b:disturb{ mode = "lose", only = "^/v1/replicas/fetch", direction = "request" }
      b:start()
      w:wait("b1 did not report", is_reporting, "new-epoch")
      w:sleep(1)
      let_report()
      w:sleep(1)
      local stored = 0
      for _, p in ipairs(partitions) do
        stored = stored + (uv.fs_stat(w.adapter.log_file(b, p)) and 1 or 0)
      end
      w.servers:backup()
      local from = kit.now()
      local heal = b:disturb{ mode = "lose", only = "/inventory$", direction = "request" }
      steps.restore(w)
      w:wait("b1 sent no inventory", function()
        return (b.conversation.last.inventory or {}).journal == b.conversation.newest
      end)
      heal()
      w:wait("b1 sent no complete inventory", function() return (select(2, accepted_items(b, from))) end)
      local listed = count((accepted_items(b, from)))
      if listed < stored then
        w:fail(("b1 completed an inventory of which veena had accepted %d of %d items"):format(listed, stored))
      end
    end },
}
