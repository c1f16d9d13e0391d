-- The HTTP client: several URLs, one after the other when a node does not answer; errors as tables with an exit code.
--
-- A write whose bytes may have reached a node is not sent again: its outcome is unknown. A read, or a write that
-- certainly reached nobody, goes to the next URL.

local EXIT = require "veena.exit_codes"
local http = require "veena.http"
local json = require "veena.json"
local output = require "veena.output"
local term = require "veena.term"

local client = {}
client.__index = client

local RETRY_FOR_S = 10 -- how long 503 "none" and 429 are tried again

function client.new(global)
  local urls = {}
  for url in global.url:gmatch("[^,%s]+") do
    url = url:gsub("/+$", "")
    urls[#urls + 1] = url:match("^%a+://") and url or "http://" .. url
  end
  return setmetatable({ urls = urls, at = 1, global = global }, client)
end

-- Another node, at the address that an answer of this one names: by https when that is how the answer came, for the
-- password goes with the question.
function client:peer(addr)
  return client.new(setmetatable({ url = self.urls[self.at]:match("^%a+://") .. addr }, { __index = self.global }))
end

-- `answer` is the HTTP answer that says the same, if there is one: --json prints it.
local function fail(exit, message, answer)
  error({ exit = exit, message = message, answer = answer }, 0)
end
client.fail = fail

-- "/v1/topics" and { prefix = "a" } -> "/v1/topics?prefix=a"; nil values are left out, keys go in order.
function client.path(path, query)
  local keys = {}
  for key in pairs(query or {}) do
    keys[#keys + 1] = key
  end
  table.sort(keys)
  for _, key in ipairs(keys) do
    local sign = path:find("?", 1, true) and "&" or "?"
    path = ("%s%s%s=%s"):format(path, sign, http.escape(key), http.escape(tostring(query[key])))
  end
  return path
end

-- That of --user. Where none was given and there is somebody to ask, it is asked for once, when it is first needed.
function client:password()
  local global = self.global
  if global.user and not global.password and term.is_terminal("stdin") and term.is_terminal("stderr") then
    global.password = term.secret(("password for %s: "):format(global.user))
  end
  return global.password
end

-- `headers` of a client, if set, is a list of further lines that go with each request.
function client:exchange(method, path, body)
  local headers = { "X-Veena-Client: veena", table.unpack(self.headers or {}) }
  if body then
    headers[#headers + 1] = "Content-Type: application/json"
  end
  return http.request{
    method = method,
    url = self.urls[self.at] .. path,
    body = body,
    headers = headers,
    user = self.global.user,
    password = self:password(),
    cacert = self.global.cacert,
  }
end

-- A stream: `on_body` gets the bytes as they come, with how many all will be (0: not known), and ends it by false.
-- Nothing is tried again.
function client:stream(path, on_body)
  return http.request{
    method = "GET", url = self.urls[self.at] .. path, headers = { "X-Veena-Client: veena" }, on_body = on_body,
    user = self.global.user, password = self:password(), cacert = self.global.cacert, timeout_ms = 0,
  }
end

function client:next_node()
  term.sleep(0.2)
  self.at = self.at % #self.urls + 1
end

local function explain(answer)
  local body = json.decode(answer.body)
  if type(body) ~= "table" or type(body.error) ~= "string" then
    return ("HTTP %d without an error message"):format(answer.status), {}
  end
  return body.error, body
end

-- Seconds until the same request may be sent again, unchanged; nil: not in this call. Only when the node said that
-- nothing happened, and never sooner than it asks who tried too often.
local function wait_of(answer, is_read)
  if answer.status == 429 then
    return tonumber(answer.headers["retry-after"]) or 1
  elseif answer.status == 503 then
    local _, body = explain(answer)
    return (is_read and body.code == "not_ready" or body.outcome == "none") and 0.2 or nil
  end
end

-- One request. Returns the answer, with its method; every refusal and failure is an error with an exit code.
function client:send(method, path, body)
  local is_read = method == "GET" or method == "HEAD"
  local silent, until_time = 0, term.monotonic() + RETRY_FOR_S -- how many nodes in a row did not answer
  while true do
    local answer, kind, message = self:exchange(method, path, body)
    local wait_s = answer and wait_of(answer, is_read)
    if answer and not (wait_s and term.monotonic() + wait_s < until_time) then
      answer.method = method
      return answer
    elseif answer then
      silent = 0
      term.sleep(wait_s)
      self.at = self.at % #self.urls + 1
    else
      if kind == "broken" and not is_read then
        fail(EXIT.UNKNOWN, ("%s: %s; the write may or may not have happened, so check before you retry")
          :format(self.urls[self.at], message))
      end
      silent = silent + 1
      if silent >= #self.urls then
        fail(EXIT.UNREACHABLE, ("cannot reach a node at %s: %s; check --url or VEENA_URL, and --cacert for HTTPS")
          :format(table.concat(self.urls, ", "), message))
      end
      self.at = self.at % #self.urls + 1
    end
  end
end

-- What to do about a refusal, where the command has a word for it.
local HINTS = {
  topic_not_found = "`veena topics` lists them", member_not_found = "`veena members` lists them",
  user_not_found = "`veena users` lists them", remote_not_found = "`veena remotes` lists them",
  policy_not_found = "`veena policy` lists the kinds, `veena policy history KIND` the versions",
  move_in_flight = "use `--instead-of TARGET` to redirect the move, or `veena moves abort`",
  held_back = "`veena status` names the server", data_loss = "use `--accept-data-loss`",
}

local function fail_refused(c, answer)
  local message, body = explain(answer)
  if answer.status == 401 then
    message = c.global.user and ("wrong password, or no user %q"):format(c.global.user)
      or message .. "; log in with --user NAME"
  elseif answer.status == 429 and answer.headers["retry-after"] then
    message = ("%s; try again in %s s"):format(message, answer.headers["retry-after"])
  end
  message = output.clean(message) -- it may quote what somebody else wrote
  local exit = body.outcome == "unknown" and EXIT.UNKNOWN or EXIT.FAILED
  local hint = HINTS[body.code] and "; " .. HINTS[body.code] or ""
  local details = output.fault_details(body)
  fail(exit, body.code and ("%s (%s)%s"):format(message, body.code, hint .. details) or message, answer)
end

-- Fails with what an answer says, unless another node may do better.
function client:refuse(answer, goes_on)
  if not goes_on or #self.urls == 1 then
    fail_refused(self, answer)
  end
end

-- The decoded body of a 2xx answer (nil for none), and the answer. A text is a body already.
function client:call(method, path, value)
  local answer = self:send(method, path, type(value) == "table" and json.encode(value) or value)
  -- Whatever else listens there may answer too; what it says is not read as if a node had said it.
  if not answer.headers["x-veena-node"] then
    fail(EXIT.FAILED, ("%s is not a veena node; check --url or VEENA_URL")
      :format(self.urls[self.at]))
  end
  if answer.status >= 200 and answer.status < 300 then
    if answer.body == "" then
      return nil, answer
    end
    local body, problem = json.decode(answer.body)
    if type(body) ~= "table" then
      fail(EXIT.FAILED, ("%s: cannot decode the response: %s")
        :format(self.urls[self.at], problem or "not a JSON object"), answer)
    end
    return body, answer
  end
  fail_refused(self, answer)
end

-- What only a leader knows: how far others are, how moves and policies go. Without one, what this node knows is better
-- than nothing.
function client:from_leader(path)
  local ok, body, answer = pcall(self.call, self, "GET", client.path(path, { consistency = "leader" }))
  if ok then
    return body, answer
  end
  return self:call("GET", path)
end

-- All pages of a list: the records of field `plural`, and the raw text of each page.
function client:pages(path, query, plural)
  local records, raw = {}, {}
  self:each_page(path, query, function(page, body)
    raw[#raw + 1] = body
    table.move(page[plural], 1, #page[plural], #records + 1, records)
  end)
  return records, raw
end

-- Calls take(page, body) for each page of a list as it arrives.
function client:each_page(path, query, take)
  query = query or {}
  query.limit = query.limit or 1000
  repeat
    local page, answer = self:call("GET", client.path(path, query))
    take(page, answer.body)
    query.page_token = page.next_page_token ~= "" and page.next_page_token or nil
  until not query.page_token
end

return client
