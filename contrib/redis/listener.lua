-- The agent's port. Clients and other agents share it, and clients must never lock the agents out.
--
-- Past the limit of clients, a connection is on probation: it has a moment to identify itself as an agent.

local directory = require "directory"
local loop = require "veena.member.loop"
local member = require "veena.member"
local net = require "net"
local queue = require "veena.member.queue"
local resp = require "resp"
local sentinel = require "sentinel"

local AUTH_TIMEOUT_S = 10
local PROBATION_S = 1
local FULL = "ERR max number of clients reached"

local listener = {}

local clients, last_id = 0, 0
local probation = queue.new() -- the latest sessions that were put on probation

-- Only agents may exceed the limit, and they do not count towards it.
local function serve(session)
  local connection = session.connection
  repeat
    local words = connection:read(session.on_probation and PROBATION_S or not session.user and AUTH_TIMEOUT_S or nil,
      resp.decode_command)
    local name = (words[1] or ""):lower()
    if session.on_probation and name ~= "auth" and name ~= "veena" then
      return connection:write(resp.encode{ err = FULL })
    elseif name == "post" or name == "host:" then
      return -- A web page can make a browser send inline commands.
    elseif words[1] then
      sentinel.execute(session, name, words)
    end
    if session.is_peer then
      clients, session.is_counted, session.on_probation = clients - (session.is_counted and 1 or 0), false, false
    end
    loop.pause()
  until name == "quit"
end

local function run_session(session)
  local connection <close> = session.connection
  local ok, problem = pcall(serve, session)
  -- Any other failure gets no reply, which a client would take for that of its next command.
  if not ok and tostring(problem):find("^Protocol error") then
    pcall(connection.write, connection, resp.encode{ err = "ERR " .. problem })
  end
  clients = clients - (session.is_counted and 1 or 0)
  sentinel.forget(session)
end

local function admit(node, connection)
  local limit = member.client_limit()
  last_id = last_id + 1
  local session = { id = last_id, node = node, connection = connection, user = not net.password and "default" or nil,
    channels = {}, patterns = {}, count = 0, is_counted = clients < limit, on_probation = clients >= limit }
  if session.is_counted then
    clients = clients + 1
  else
    probation:push(session)
    local oldest = probation:size() > limit // 4 and probation:pop()
    if oldest and oldest.on_probation then
      oldest.connection:close()
    end
  end
  loop.spawn(run_session, session)
end

---@param node member.Node
function listener.start(node)
  local options = node.options
  local handle, problem = net.listen(options.bind, options.listen_port, function(c) admit(node, c) end)
  if not handle then
    error(("cannot listen on %s: %s; choose another --addr"):format(options.addr, problem), 0)
  end
  loop.spawn(directory.run, node, sentinel.publish_switch)
end

return listener
