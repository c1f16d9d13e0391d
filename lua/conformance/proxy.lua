-- A TCP proxy that loses, holds or delays traffic. In front of veena it also tells HTTP requests apart by their path.

local loop = require "veena.member.loop"
local refusal = require "veena.conformance.refusal"
local uv = require "luv"

local LINGER_MS = 1000 -- A late request must be served although its sender has hung up.

---@class conformance.LinkFault
---@field mode "lose"|"hold"|"delay"|"refuse" held traffic arrives after the fault; lost traffic breaks its connection
---@field respond conformance.Respond? how to refuse a request; with a 503 by default
---@field port integer? it affects only the connections to this port
---@field after string? a pattern; the fault starts where the traffic first matches it
---@field opened_before number? it spares connections that were opened after this time
---@field delay_s number?
---@field direction "request"|"response"|nil both by default
---@field only string? a pattern for the paths that it affects
---@field from number? it spares traffic that arrived before this time
---@field except string? a pattern for the paths that it spares

---@class conformance.Link
---@field faults table<conformance.LinkFault, integer> with the number of times that each has struck
---@field connections table<table, boolean>
---@field was_used boolean?
---@field listeners table[]
---@field observe? fun(direction: string, bytes: string) sees all that is sent
---@field tap? fun(): function returns a connection's observer, for requests as they arrive and responses as they leave
local Link = {}
Link.__index = Link

local proxy = {}

---@return conformance.Link
function proxy.new()
  return setmetatable({ faults = {}, connections = {}, listeners = {} }, Link)
end

local function after(ms, fn)
  local timer = uv.new_timer()
  uv.update_time() -- libuv's cached time stands still while a callback runs.
  timer:start(ms, 0, function()
    timer:close()
    fn()
  end)
end

-- Data that was already written is still delivered.
local function close(link, c)
  for _, tcp in ipairs(link.connections[c] and { c.request.to, c.response.to } or {}) do
    if tcp:get_write_queue_size() == 0 or not tcp:shutdown(function() tcp:close() end) then
      tcp:close()
    end
  end
  link.connections[c] = nil
end

local function selects(fault, c, path)
  return path:find(fault.only or "") and not (fault.except and path:find(fault.except)) and
    c.port == (fault.port or c.port)
end

local function is_blocked(link, c, flow, chunk)
  local blocked = false
  for fault, count in pairs(link.faults) do
    if fault.mode ~= "refuse" and (fault.direction or flow.name) == flow.name and selects(fault, c, chunk.path) and
      chunk.at >= (fault.from or 0) and
      c.opened < (fault.opened_before or math.huge) and (not fault.after or chunk.is_after) and
      loop.now() < chunk.at + (fault.delay_s or math.huge) then
      link.faults[fault], blocked, c.was_late = count + 1, true, true
      flow.lost_by = flow.lost_by or fault.mode == "lose" and fault or nil
      if fault.delay_s and not flow.timer then
        flow.timer = true
        after(math.ceil((chunk.at + fault.delay_s - loop.now()) * 1000), function()
          flow.timer = nil
          flow.pump()
        end)
      end
    end
  end
  return blocked or flow.lost_by
end

-- If a fault refuses the request that starts now, returns the function that takes it in place of the server.
local function find_refusal(link, c)
  for fault in pairs(link.faults) do
    if fault.mode == "refuse" and selects(fault, c, c.path) then
      return refusal.new(fault.respond, function(response)
        link.faults[fault] = link.faults[fault] and link.faults[fault] + 1
        c.response.receive(nil, response)
        c.response.receive()
      end)
    end
  end
end

local function new_flow(link, c, name, to)
  local flow = { name = name, to = to, queue = {} }
  function flow.pump()
    while link.connections[c] and flow.queue[1] and not is_blocked(link, c, flow, flow.queue[1]) do
      local bytes = table.remove(flow.queue, 1).bytes
      if bytes then
        if c.tap and name == "response" then
          c.tap(name, bytes)
        end
        to:write(bytes)
      elseif name == "request" and c.was_late then
        after(LINGER_MS, function() close(link, c) end)
      else
        close(link, c)
      end
    end
  end
  function flow.receive(_, bytes)
    if bytes and name == "request" then
      local path = bytes:match("^%u+ (/[^%s?]*)%S* HTTP/1")
      c.path = path or c.path
      c.refuse = c.refuse or path and find_refusal(link, c)
      if c.tap then
        c.tap(name, bytes)
      end
      if c.refuse then
        return c.refuse(bytes)
      end
    end
    if bytes and link.observe then
      link.observe(name, bytes)
    end
    for fault in pairs(bytes and not flow.is_after and link.faults or {}) do
      local cut = fault.after and bytes:match(fault.after .. "()")
      if cut then
        flow.queue[#flow.queue + 1] = { bytes = bytes:sub(1, cut - 1), path = c.path, at = loop.now() }
        bytes, flow.is_after = bytes:sub(cut), true
      end
    end
    flow.queue[#flow.queue + 1] = { bytes = bytes, path = c.path, at = loop.now(), is_after = flow.is_after }
    flow.pump()
  end
  return flow
end

---@param host string
---@param port integer
---@param target_port integer on the same host
function Link:listen(host, port, target_port)
  local listener = uv.new_tcp()
  self.listeners[#self.listeners + 1] = listener
  assert(listener:bind(host, port))
  assert(listener:listen(128, function()
    local client, server = uv.new_tcp(), uv.new_tcp()
    local c = { path = "", port = target_port, opened = loop.now(), tap = self.tap and self.tap() }
    listener:accept(client)
    c.request, c.response = new_flow(self, c, "request", server), new_flow(self, c, "response", client)
    self.connections[c], self.was_used = true, true
    server:connect(host, target_port, function(problem)
      if problem or not self.connections[c] then
        return close(self, c)
      end
      client:nodelay(true)
      server:nodelay(true)
      client:read_start(c.request.receive)
      server:read_start(c.response.receive)
    end)
  end))
end

---@param fault conformance.LinkFault
---@return conformance.LinkFault fault
function Link:add(fault)
  self.faults[fault] = 0
  return fault
end

---@param fault conformance.LinkFault? all of them by default
function Link:heal(fault)
  for each in pairs(self.faults) do
    if each == (fault or each) then
      self.faults[each] = nil
    end
  end
  for c in pairs(self.connections) do
    for _, flow in ipairs{ c.request, c.response } do
      if flow.lost_by and not self.faults[flow.lost_by] then
        close(self, c)
      end
      flow.pump()
    end
  end
end

function Link:close()
  for _, listener in ipairs(self.listeners) do
    listener:close()
  end
  for c in pairs(self.connections) do
    close(self, c)
  end
end

return proxy
