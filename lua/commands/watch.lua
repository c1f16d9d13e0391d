-- `veena watch`: stream the cluster's changes.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local json = require "veena.json"
local output = require "veena.text.output"
local plural = require "veena.spec.plural"
local staleness = require "veena.client.staleness"
local term = require "veena.term"

local RETRY_S = 10 -- how long a lost stream is looked for at other nodes
local SILENCE_S = 15 -- A server sends a progress line every 10 s.

local watch = { DOMAINS = "topics schemas assignments members servers remotes policies control settings users" }

local SHOWN = {
  topics = function(r)
    return ("%s, %s"):format(plural(r.partitions, "partition"), r.retention_ms == 0 and "retained forever"
      or "retention " .. output.duration_ms(r.retention_ms))
  end,
  assignments = function(r)
    local owner = r.owner_id ~= "" and r.owner_id or "nobody"
    return r.target_id and ("%s, %s to %s"):format(r.state, owner, r.target_id) or ("%s, %s"):format(r.state, owner)
  end,
  members = function(r)
    return r.status .. (r.draining and ", draining" or "") .. (r.placeable and "" or ", not placeable")
      .. (r.fault and ", down: " .. r.fault_reason or "")
  end,
  servers = function(r)
    return (r.voter and "voter" or "learner") .. " at " .. r.cluster_addr
  end,
  settings = function(r)
    return tostring(r.value)
  end,
}

-- One line for people: when, where in the log, what.
local function line_of(event)
  if event.op == "put" or event.op == "delete" then
    local show = SHOWN[event.domain]
    local ok, text = pcall(show or function() return "" end, event.record)
    return ("%8d  %-6s  %-11s  %s%s"):format(event.index, event.op, event.domain, output.clean(event.key),
      event.op == "put" and ok and text ~= "" and "  " .. output.clean(text) or "")
  elseif event.op == "synced" then
    return ("%8d  initial state complete; changes follow"):format(event.index)
  end
end

local function query_of(call)
  local domains = #call.args > 0 and table.concat(call.args, ",") or nil
  local o = call.options
  for _, word in ipairs(call.args) do
    if not (" " .. watch.DOMAINS .. " "):find(" " .. word .. " ", 1, true) then
      client.fail(EXIT.USAGE, ("watch: unknown domain %q (expected %s); use --topic NAME to watch a topic"):format(word,
        watch.DOMAINS))
    end
  end
  if o.initial and o.since then
    client.fail(EXIT.USAGE, "watch: --initial and --since cannot be used together")
  end
  return { domains = domains, since = o.since, initial = o.initial and "true" or nil, prefix = o.topic or o.prefix,
    member = o.member }
end

-- A topic's name may begin others': `orders`, `orders/3` are of it, `orders-late` is not.
local function is_of(topic, event)
  return not (topic and event.key) or event.key == topic or event.key:find(topic .. "/", 1, true) == 1
end

-- Reads one stream until it ends. The events of one index are delivered together, so that a stream that breaks
-- between them repeats none when it resumes. The initial state is too large to hold back.
local function read_stream(c, query, state, on_event)
  local rest, batch = "", {}
  local is_first = true
  local function on_line(line)
    local event = json.decode(line)
    if type(event) ~= "table" or event.op == "error" then
      state.failure = type(event) == "table" and event or nil
      return
    end
    state.lost_at, state.refused, state.failed_nodes = nil, nil, 0
    batch[#batch + 1] = { event, line }
    if not event.more or query.initial and not state.index then
      for _, item in ipairs(batch) do
        state.ended = state.ended or on_event(item[1], item[2]) == false
      end
      batch, state.index = {}, not event.more and math.max(event.index, state.index or query.since or 0) or nil
    end
  end
  local path = client.path("/v1/watch", { domains = query.domains, prefix = query.prefix, member = query.member,
    since = state.index or query.since, initial = not state.index and query.initial or nil,
    allow_stale = state.allow_stale })
  return c:stream(path, function(bytes, _, headers)
    if is_first and query.initial and not state.index and staleness.is_stale(headers) then
      if not state.accepts_stale then
        state.stale_headers = headers
        return false
      end
      staleness.warn(c, staleness.newer(nil, c, headers))
    end
    is_first = false
    local text, from = rest .. bytes, 1
    local line_end = text:find("\n", from, true)
    while line_end do
      on_line(text:sub(from, line_end - 1))
      from = line_end + 1
      line_end = text:find("\n", from, true)
    end
    rest = text:sub(from)
    return not state.ended
  end, SILENCE_S)
end

---@class watch.State
---@field failed_nodes integer since the last line
---@field lost_at? number
---@field refused? table the last response that was not a stream
---@field index? integer up to which every event was delivered
---@field ended? boolean
---@field failure? table the stream's error line
---@field stale_headers? table<string, string> of the last attempt, if its server was not current
---@field best? staleness.Read the newest of the servers that were not current
---@field accepts_stale? boolean the attempt is at that server, because none is current
---@field allow_stale? "true" and that server has refused an ordinary watch

---A server that refuses a watch as `stale` can still send its state, but not the changes that follow.
---@param query table
---@param response table
---@return boolean
local function may_yield_snapshot(query, response)
  return query.is_snapshot == true and response.status == 503 and (json.decode(response.body) or {}).code == "stale"
end

---If every server has been tried and none is current, goes back to the one that has applied the most. A server that
---has only just started is about to hear from a leader, and may have no data yet, so it is given the time for retries.
---@param c table
---@param state watch.State
---@return boolean has_settled
local function settle_for_stale(c, state)
  local best = state.best
  if not best or state.index or state.accepts_stale or state.failed_nodes < c:count_addresses() then
    return false
  elseif best.contact_ms < 0 and term.monotonic() - state.lost_at <= RETRY_S then
    return false
  end
  c:leave_node()
  c.at = best.at
  state.accepts_stale = true
  state.allow_stale = best.response and "true"
  return true
end

---@param c table
---@param query table
---@param state watch.State
---@param response table?
local function note_stale_server(c, query, state, response)
  if state.stale_headers then
    state.best = staleness.newer(state.best, c, state.stale_headers)
  elseif response and may_yield_snapshot(query, response) then
    state.best = staleness.newer(state.best, c, response.headers, response)
  end
  state.stale_headers = nil
end

---@param c table
---@param state watch.State
---@param message string?
local function fail_if_lost(c, state, message)
  if term.monotonic() - state.lost_at <= RETRY_S or state.failed_nodes < c:count_addresses() then
    return
  elseif state.refused then
    c:refuse(state.refused) -- A refusal explains more than the other nodes' silence.
  end
  client.fail(EXIT.UNREACHABLE, ("no node can serve this watch: %s"):format(message or "every stream ended"))
end

-- Calls on_event until it returns false. When a node fails, the watch resumes on the next one. The initial state comes
-- from a current server if there is one. With `is_snapshot` in the query, the caller needs only that state, so even a
-- server that has long been without a leader will do.
---@param c table the client
---@param query table
---@param on_event fun(event: table, line: string): boolean?
---@param on_restart? fun() discards an incomplete initial state, which the next node sends again from its start
function watch.follow(c, query, on_event, on_restart)
  ---@type watch.State
  local state = { failed_nodes = 0 }
  while true do
    local response, _, message = read_stream(c, query, state, on_event)
    local failure = state.failure or {}
    if state.ended then
      return
    elseif response and may_yield_snapshot(query, response) then
      state.refused = response
    elseif response and response.status ~= 200 then
      local may_be_unknown = staleness.may_lack_login(response)
      c:refuse(response, response.status == 503 or not response.headers["x-veena-node"]
        or may_be_unknown and state.failed_nodes + 1 < c:count_addresses())
      state.refused = response
    elseif failure.code == "compacted" or failure.code == "forbidden" then
      client.fail(EXIT.FAILED, ("%s (%s)"):format(failure.error, failure.code))
    end
    state.lost_at, state.failed_nodes = state.lost_at or term.monotonic(), state.failed_nodes + 1
    note_stale_server(c, query, state, response)
    if not settle_for_stale(c, state) then
      if state.accepts_stale then
        state.accepts_stale, state.allow_stale, state.best = nil, nil, nil
      end
      fail_if_lost(c, state, message)
      c:next_node()
    end
    if on_restart and not state.index then
      on_restart()
    end
    c:check_timeout()
  end
end

watch.command = {
  name = "watch",
  args = { "[DOMAIN...]" },
  options = {
    { name = "initial", kind = "flag", help = "Print the current state first" },
    { name = "since", kind = "text", help = "Start after this index, or, for an admin, this long ago (1m)" },
    { name = "topic", kind = "text", help = "Watch only this topic and its partitions" },
    { name = "prefix", kind = "text", help = "Filter by key prefix" },
    { name = "member", kind = "text", is_member = true, help = "Filter assignments by member" },
  },
  streams = true,
  about = "Stream changes until Ctrl-C",
  example = "veena watch topics assignments --prefix orders",
  run = function(c, call)
    if not call.options.initial and not call.global.json and term.is_terminal("stdout") then
      io.stderr:write("waiting for changes; press Ctrl-C to stop\n") -- silence looks like a fault
    end
    local query = query_of(call)
    query.since = require("veena.commands.log_pages").index_since(c, "watch", call.options.since)
    watch.follow(c, query, function(event, line)
      if not is_of(call.options.topic, event) then
        return
      elseif call.global.json then
        io.write(line, "\n")
      else
        local text = line_of(event)
        if text then
          io.write(text, "\n")
        end
      end
      return io.stdout:flush() ~= nil -- The reader of a pipe may have left.
    end)
  end,
}

return watch
