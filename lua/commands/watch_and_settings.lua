-- Verbs of the operator's seat: following the cluster live, its settings.

local EXIT = require "veena.exit_codes"
local client = require "veena.client"
local json = require "veena.json"
local output = require "veena.output"
local spec = require "veena.spec"
local term = require "veena.term"

local RETRY_S = 10 -- how long a lost stream is looked for at other nodes

local seat = { DOMAINS = "topics schemas assignments members servers remotes policies control settings users" }

-- ---- watch ----

local SHOWN = {
  topics = function(r)
    return ("%d partitions, %s"):format(r.partitions, r.retention_ms == 0 and "retained forever"
      or "retention " .. output.duration_ms(r.retention_ms))
  end,
  assignments = function(r)
    local owner = r.owner_id ~= "" and r.owner_id or "nobody"
    return r.target_id and ("%s, %s to %s"):format(r.state, owner, r.target_id) or ("%s, %s"):format(r.state, owner)
  end,
  members = function(r)
    return r.status .. (r.draining and ", draining" or "") .. (r.placeable and "" or ", not placeable")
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
    if not (" " .. seat.DOMAINS .. " "):find(" " .. word .. " ", 1, true) then
      client.fail(EXIT.USAGE, ("watch: unknown domain %q (expected %s); use --topic NAME to watch a topic"):format(word,
        seat.DOMAINS))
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

-- Follows on at the next node when this one goes away, behind the last index that was whole.
function seat.follow(c, query, on_event)
  local last, lost_at, refused, ended
  while not ended do
    local rest, whole = "", true
    local function on_body(bytes)
      rest = rest .. bytes
      local begins = 1 -- of what is no whole line yet
      for line, behind in rest:gmatch("([^\n]*)\n()") do
        begins = behind
        local event = json.decode(line)
        if type(event) == "table" then
          lost_at, refused = nil, nil
          if event.op == "error" then
            whole = event
          else
            if not event.more and event.op ~= "error" then
              last = event.index
            end
            if on_event(event, line) == false then
              ended = true
              return false
            end
          end
        end
      end
      rest = rest:sub(begins)
      return true
    end
    local wanted = last and setmetatable({ since = last, initial = false }, { __index = query }) or query
    local ask = { domains = wanted.domains, prefix = wanted.prefix, member = wanted.member,
      since = wanted.since, initial = wanted.initial or nil }
    local answer, kind, message = c:stream(client.path("/v1/watch", ask), on_body)
    if ended then
      return
    end
    if answer and answer.status ~= 200 then
      c:refuse(answer, answer.status == 503)
      refused = answer
    elseif whole ~= true and (whole.code == "compacted" or whole.code == "forbidden") then
      client.fail(EXIT.FAILED, ("%s (%s)"):format(whole.error, whole.code))
    end
    lost_at = lost_at or term.monotonic()
    if term.monotonic() - lost_at > RETRY_S then
      if refused then
        c:refuse(refused) -- says more than the silence of the others
      end
      client.fail(3, ("no node can serve this watch: %s"):format(message or kind or "every stream ended"))
    end
    c:next_node()
  end
end

seat.watch = {
  name = "watch",
  args = { "[DOMAIN...]" },
  options = {
    { name = "initial", kind = "flag", help = "Print the current state first" },
    { name = "since", kind = "integer", help = "Start after this index" },
    { name = "topic", kind = "text", help = "Watch only this topic and its partitions" },
    { name = "prefix", kind = "text", help = "Filter by key prefix" },
    { name = "member", kind = "text", help = "Filter assignments by member" },
  },
  about = "Stream changes until Ctrl-C",
  example = "veena watch topics assignments --prefix orders",
  run = function(c, call)
    if not call.options.initial and not call.global.json and term.is_terminal("stdout") then
      io.stderr:write("waiting for changes; press Ctrl-C to stop\n") -- silence looks like a fault
    end
    seat.follow(c, query_of(call), function(event, line)
      if not is_of(call.options.topic, event) then
        return
      elseif call.global.json then
        print(line)
      else
        local text = line_of(event)
        if text then
          print(text)
        end
      end
      io.stdout:flush()
    end)
  end,
}

-- ---- settings ----

local function show_settings(body)
  local facts = {}
  for i, name in ipairs(spec.settings) do
    facts[i] = { name, body[name] }
  end
  output.facts(facts)
end

seat.settings_get = {
  name = "settings get",
  alias = "settings",
  about = "Show the cluster settings",
  example = "veena settings get",
  run = function(c, call)
    local body, answer = c:call("GET", "/v1/settings")
    output.answer(call, body, answer, show_settings)
  end,
}

seat.settings_set = {
  name = "settings set",
  args = { "NAME=VALUE..." },
  about = "Change cluster settings; an empty VALUE resets one",
  example = "veena settings set max_moves=4 dead_after_s=",
  run = function(c, call)
    local patch = {}
    for _, word in ipairs(call.args) do
      local name, value = word:match("^([%w_-]+)=(.*)$")
      local number = value and math.tointeger(tonumber(value))
      if not name or (value ~= "" and not number) then
        client.fail(EXIT.USAGE, ("settings set: invalid argument %q; expected NAME=NUMBER"):format(word))
      end
      patch[(name:gsub("-", "_"))] = value == "" and json.null or number
    end
    local body, answer = c:call("PATCH", "/v1/settings", patch)
    output.answer(call, body, answer, show_settings)
  end,
}

return seat
