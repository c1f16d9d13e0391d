-- Copies one file over TLS, with a certificate on both ends. The Helm chart uses it to restore a backup.
--
-- The sender writes the file's size as a big-endian u64, and then its bytes. The receiver responds with DONE once it
-- has stored them all.

local tls = require "veena.tls"
local uv = require "luv"

local DONE = "done"
local SIZE_FORMAT, SIZE_BYTES = ">I8", 8
local CHUNK_BYTES = 256 << 10
local CONNECT_MS, IDLE_MS = 5000, 120000
local PRIVATE_FILE = tonumber("600", 8)

local transfer = {}

---@class transfer.Sink
---@field write fun(bytes: string) raises on failure
---@field close fun(is_complete: boolean) raises on failure

local function must(result, problem, ...)
  if not result then
    error(problem, 0)
  end
  return result, problem, ...
end

local open_handles = {}

local function own(handle)
  open_handles[assert(handle)] = true
  return handle
end

local function close_all(...)
  for _, handle in ipairs{ ... } do
    if open_handles[handle] then
      open_handles[handle] = nil
      handle:close()
    end
  end
end

-- libuv counts a timeout from the time that it cached in its last turn. A blocking call since then, such as a DNS
-- lookup or a slow read or write of the file, would use the timeout up.
---@param timer any
---@param timeout_ms integer
---@param on_timeout function
local function start_timer(timer, timeout_ms, on_timeout)
  uv.update_time()
  timer:start(timeout_ms, 0, on_timeout)
end

-- Returns a guard for one transfer. While it is open, a peer that disconnects causes an error instead of SIGPIPE.
-- Closing it releases every handle, because luv crashes at exit on one that has not finished closing.
local function begin()
  own(uv.new_signal()):start("sigpipe", function() end)
  return setmetatable({}, { __close = function()
    for handle in pairs(open_handles) do
      close_all(handle)
    end
    uv.run("nowait")
  end })
end

---@param directory string has ca.crt, tls.crt and tls.key, as a Kubernetes Secret does
---@return userdata context
function transfer.load_certificates(directory)
  return (must(tls.context(directory .. "/ca.crt", directory .. "/tls.crt", directory .. "/tls.key")))
end

---- Sending

-- Runs the event loop until `is_ready` returns true. Raises if the connection fails or the time runs out first.
local function await(link, timeout_ms, is_ready)
  start_timer(link.timer, timeout_ms, function() link.problem = link.problem or "timed out" end)
  while not is_ready() do
    must(not link.problem, link.problem)
    uv.run("once")
  end
  link.timer:stop()
end

local function write(link, plain)
  local _, wire = must(link.session:step("", plain))
  local is_written = false
  must(link.tcp:write(wire, function(problem)
    link.problem, is_written = link.problem or problem, not problem
  end))
  await(link, IDLE_MS, function() return is_written end)
end

local function read_responses(link)
  link.tcp:read_start(function(problem, bytes)
    local plain, wire, is_open = link.session:step(bytes or "", "")
    if not (bytes and plain) then
      link.problem = link.problem or problem or bytes and wire or "the receiver has closed the connection"
      return link.tcp:read_stop()
    end
    link.response, link.is_open = (link.response .. plain):sub(1, #DONE), is_open
    if wire ~= "" then
      link.tcp:write(wire)
    end
  end)
end

local function connect(link, ip, port)
  local is_connected = false
  must(link.tcp:connect(ip, port, function(problem)
    link.problem, is_connected = link.problem or problem, not problem
  end))
  await(link, CONNECT_MS, function() return is_connected end)
  read_responses(link)
  write(link, "")
  await(link, CONNECT_MS, function() return link.is_open end)
end

local function send_file(link, path)
  local file <close> = must(io.open(path, "rb"))
  local left = must(file:seek("end"))
  file:seek("set")
  write(link, SIZE_FORMAT:pack(left))
  while left > 0 do
    local chunk, problem = file:read(math.min(left, CHUNK_BYTES))
    write(link, (must(chunk, ("%s: %s"):format(path, problem or "the file has shrunk"))))
    left = left - #chunk
  end
  await(link, IDLE_MS, function() return link.response == DONE end)
end

-- Returns nil once the receiver has the file, or else the problem.
local function send_to(context, path, name, ip, port)
  local link = { tcp = own(uv.new_tcp()), timer = own(uv.new_timer()), response = "" }
  link.session = must(context:session(name))
  local ok, problem = pcall(function()
    connect(link, ip, port)
    send_file(link, path)
  end)
  close_all(link.tcp, link.timer)
  return not ok and tostring(problem) or nil
end

---Tries each address of the host, and raises unless one of them has stored the whole file.
---@param context userdata
---@param path string
---@param host string
---@param port integer
function transfer.send(context, path, host, port)
  local _ <close> = begin()
  local problems = {}
  for _, address in ipairs((must(uv.getaddrinfo(host, nil, { socktype = "stream" })))) do
    local problem = send_to(context, path, host, address.addr, port)
    if not problem then
      return
    end
    table.insert(problems, ("%s: %s"):format(address.addr, problem))
  end
  error(table.concat(problems, "; "), 0)
end

---- Receiving

-- Passes the decrypted bytes on to a sink. Returns true when the file is complete.
local function consume(incoming, plain, open_sink)
  if not incoming.left then
    incoming.header = incoming.header .. plain
    if #incoming.header < SIZE_BYTES then
      return false
    end
    incoming.left, plain = SIZE_FORMAT:unpack(incoming.header), incoming.header:sub(SIZE_BYTES + 1)
    incoming.sink = open_sink()
  end
  must(#plain <= incoming.left, "the sender has sent more than it announced")
  incoming.sink.write(plain)
  incoming.left = incoming.left - #plain
  return incoming.left == 0
end

-- Handles one connection. `on_end` gets its problem, or nil if it has delivered a file.
local function serve(context, tcp, open_sink, on_end)
  local session, timer, incoming = must(context:session(nil, true)), own(uv.new_timer()), { header = "" }
  local function finish(problem)
    close_all(tcp, timer)
    if incoming.sink then
      pcall(incoming.sink.close, false)
    end
    on_end(problem)
  end
  local function receive(bytes)
    local plain, wire, is_open = must(session:step(bytes, ""))
    if wire ~= "" then
      tcp:write(wire)
    end
    if consume(incoming, plain, open_sink) then
      local sink = incoming.sink
      incoming.sink = nil
      sink.close(true)
      tcp:read_stop()
      timer:stop()
      tcp:write(select(2, must(session:step("", DONE))), function() finish(nil) end)
    elseif is_open then
      start_timer(timer, IDLE_MS, function() finish("timed out") end)
    end
  end
  start_timer(timer, CONNECT_MS, function() finish("timed out") end)
  tcp:read_start(function(problem, bytes)
    if not bytes then
      return finish(problem or "the sender has closed the connection")
    end
    local ok, failure = pcall(receive, bytes)
    if not ok then
      finish(tostring(failure))
    end
  end)
end

local function listen(ip, port, on_connection)
  local listener = own(uv.new_tcp())
  local ok, problem = listener:bind(ip, port)
  if ok then
    ok, problem = listener:listen(16, function(failure)
      local tcp = own(uv.new_tcp())
      if failure or not listener:accept(tcp) then
        return close_all(tcp)
      end
      on_connection(tcp)
    end)
  end
  if not ok then
    close_all(listener)
  end
  return ok and listener, problem
end

-- Only one sender writes at a time, and the file gets its name only when it is complete.
local function sink_opener(path)
  local partial, is_busy = path .. ".partial", false
  return function()
    must(not is_busy, "another sender is still connected")
    local fd = must(uv.fs_open(partial, "w", PRIVATE_FILE))
    is_busy = true
    ---@type transfer.Sink
    return {
      write = function(bytes)
        while bytes ~= "" do
          bytes = bytes:sub(must(uv.fs_write(fd, bytes)) + 1)
        end
      end,
      close = function(is_complete)
        is_busy = false
        must(uv.fs_close(fd))
        if is_complete then
          must(uv.fs_rename(partial, path))
        else
          uv.fs_unlink(partial)
        end
      end,
    }
  end
end

---Waits until a sender has delivered a whole file. A connection that fails is reported, and the wait goes on.
---@param context userdata
---@param path string
---@param port integer
---@param report fun(problem: string)
function transfer.receive(context, path, port, report)
  local _ <close> = begin()
  local open_sink, is_done = sink_opener(path), false
  local function on_connection(tcp)
    serve(context, tcp, open_sink, function(problem)
      is_done = is_done or not problem
      return problem and report(problem)
    end)
  end
  if not listen("::", port, on_connection) then
    must(listen("0.0.0.0", port, on_connection))
  end
  while not is_done do
    uv.run("once")
  end
end

---Sends the file to this process over loopback, as if to the host `name`, and stores nothing. Raises if it fails.
---@param context userdata
---@param path string
---@param name string
function transfer.rehearse(context, path, name)
  local _ <close> = begin()
  local function discard() end
  local refusal
  local listener = must(listen("127.0.0.1", 0, function(tcp)
    serve(context, tcp, function() return { write = discard, close = discard } end, function(problem)
      refusal = problem
    end)
  end))
  local problem = send_to(context, path, name, "127.0.0.1", listener:getsockname().port)
  must(not problem, refusal and "the receiver refuses the sender: " .. refusal or problem)
end

return transfer
