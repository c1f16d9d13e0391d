-- The verbs about other clusters, and what is done to children on them. verbs.lua hands in how verbs are made.
--
-- The password of a remote is never a word of the command line: it comes from a file or from standard input.

local EXIT = require "veena.client.exit_codes"
local cells = require "veena.records.cells"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local credentials = require "veena.client.credentials"
local files = require "veena.client.files"
local http = require "veena.http"
local kinds = require "veena.records.kinds"
local output = require "veena.text.output"

local LIMITS = {
  { name = "max-in-flight", kind = "integer", help = "Maximum concurrent requests per node" },
  { name = "request-timeout-ms", kind = "integer", help = "Request timeout" },
  { name = "idle-conn-timeout-ms", kind = "integer", help = "Idle connection timeout" },
  { name = "conn-max-age-ms", kind = "integer", help = "Maximum connection age" },
  { name = "check-interval-ms", kind = "integer", help = "Interval between checks of each target" },
  { name = "compression", kind = "text", help = "Compression: none or zstd" },
}
local FIELDS = {
  { name = "url", kind = "text", help = "https://HOST[:PORT][/PATH]" },
  { name = "username", kind = "text", help = "User name on the remote" },
  { name = "remote-password-file", kind = "text", help = "Read the remote's password from a file" },
  { name = "remote-password-stdin", kind = "flag", help = "Read that password from standard input" },
  { name = "ca-file", kind = "text", help = "CA certificates (PEM) to trust for the remote" },
}

local function with(...)
  local all = {}
  for _, list in ipairs{ ... } do
    table.move(list, 1, #list, #all + 1, all)
  end
  return all
end

local function remote_path(name, what)
  return "/v1/remotes/" .. http.escape(name) .. (what or "")
end

local function child_path(call, what)
  return client.topic_path(call.args[1], "children", http.escape(call.args[2]), what)
end

local function read_ca(path)
  local text, problem = files.read_limited(path, 64 * 1024, "a remote's CA file can have at most 64 KiB")
  return text or client.fail(EXIT.USAGE, "--ca-file: " .. problem)
end

local function read_password(call)
  local path, stdin = call.options["remote-password-file"], call.options["remote-password-stdin"]
  if path and stdin then
    client.fail(EXIT.USAGE, "use --remote-password-file or --remote-password-stdin, not both")
  end
  if stdin and call.global["password-stdin"] then
    client.fail(EXIT.USAGE, "use only one of --password-stdin and --remote-password-stdin")
  end
  if path or stdin then
    local password, problem = credentials.read_password(path)
    return password or client.fail(EXIT.USAGE, (path and "--remote-password-file: " or "") .. problem)
  end
end

-- What the options say, as the body of a request.
local function read_fields(c, call)
  c:password() -- first: both may come from standard input, and this one is asked for
  local o = call.options
  local body = { url = o.url, username = o.username, password = read_password(call) }
  if o["ca-file"] then
    body.ca_pem = read_ca(o["ca-file"])
  elseif o["no-ca"] then
    body.ca_pem = ""
  end
  for _, limit in ipairs(LIMITS) do
    if o[limit.name] ~= nil then
      body.limits = body.limits or {}
      body.limits[limit.name:gsub("-", "_")] = o[limit.name]
    end
  end
  return body
end

local function show_one(remote)
  local rows = {
    { "name", remote.name }, { "url", remote.url }, { "username", remote.username },
    { "password", ("%s set by %s at %s"):format(remote.password.fingerprint, remote.password.set_by,
      remote.password.set_at) },
    { "key version", remote.password.key_version }, { "revision", remote.revision },
    { "links", remote.links and #remote.links > 0 and table.concat(remote.links, " ") or nil },
  }
  output.table({ "FIELD", "VALUE" }, rows)
end

local REMOTE = kinds.columns("remote", {
  { name = "name" },
  { name = "url" },
  cells.renamed("user", "username"),
  { name = "revision" },
  { name = "links", show = function(links) return #links end },
})

local function list(c, call)
  local body, answer = c:call("GET", "/v1/remotes")
  output.answer(call, body, answer, function()
    output.table(cells.table(REMOTE, body.remotes))
  end)
end

local function get(c, call)
  local body, answer = c:call("GET", remote_path(call.args[1]))
  output.answer(call, body, answer, function()
    show_one(body)
  end)
end

local function create(c, call)
  local fields = read_fields(c, call)
  fields.name = call.args[1]
  if not fields.password then
    client.fail(EXIT.USAGE, "a remote needs a password; use --remote-password-file or --remote-password-stdin")
  end
  local body, answer = c:call("POST", "/v1/remotes", fields)
  output.answer(call, body, answer, function()
    print(("created remote %s"):format(body.name))
  end)
end

local function alter(c, call)
  local fields = read_fields(c, call)
  if not next(fields) then
    client.fail(EXIT.USAGE, "nothing to change; `veena help remotes alter` lists the fields")
  end
  local body, answer = c:call("PATCH", remote_path(call.args[1]), fields)
  output.answer(call, body, answer, function()
    print(("altered remote %s, revision %d"):format(body.name, body.revision))
  end)
end

local function reencrypt(c, call)
  local body, answer = c:call("POST", "/v1/cluster/reencrypt-remotes")
  output.answer(call, body, answer, function()
    print(("%d re-encrypted, %d already " ..
      "current, %d failed"):format(#body.reencrypted, #body.already_current, #body.failed))
    for _, f in ipairs(body.failed) do
      print(("  %s: %s"):format(f.name, f.reason))
    end
  end)
  if #body.failed > 0 then
    client.fail(EXIT.FAILED, "some passwords could not be re-encrypted")
  end
end

local function change_child(what, done, body_of)
  return function(c, call)
    local body, answer = c:call("POST", child_path(call, what), body_of(call.options))
    output.answer(call, body, answer, function()
      print(("%s %s of %s"):format(done, call.args[2], call.args[1]))
    end)
  end
end

local RETURNS = {
  ["children pause"] = "topic",
  ["children resume"] = "topic",
  ["children skip"] = "topic",
  ["remotes list"] = "remote_list",
  ["remotes get"] = "remote",
  ["remotes create"] = "remote",
  ["remotes alter"] = "remote",
  ["remotes delete"] = "dry_run",
  ["remotes reencrypt"] = "reencryption",
}

return function(verb, shared)
  local function add(name, args, about, example, run, options)
    verb{
      name = name, args = args, options = options, about = about, example = example, run = run, returns = RETURNS[name],
      conflicts = { { "ca-file", "no-ca" } },
    }
  end
  add("children pause", { "PARENT", "CHILD" }, "Pause delivery to a remote child",
    "veena children pause orders orders-eu --reason maintenance",
    change_child("pause", "paused", function(o)
      return { reason = o.reason or "" }
    end),
    { { name = "reason", kind = "text", help = "Reason to show with the child" } })
  add("children resume", { "PARENT", "CHILD" }, "Resume delivery to a remote child",
    "veena children resume orders orders-eu",
    change_child("resume", "resumed", function(o)
      return { accept_target = o["accept-target"] or false }
    end),
    { { name = "accept-target", kind = "flag", help = "Resume even if the remote topic was recreated" } })
  add("children skip", { "PARENT", "CHILD" }, "Skip a record that blocks a remote child",
    "veena children skip orders orders-eu --partition 2 --offset 7041",
    change_child("skip", "recorded the skip for", function(o)
      if not o.partition or not o.offset then
        client.fail(EXIT.USAGE, "both --partition and --offset are needed")
      end
      return { partition = o.partition, offset = o.offset }
    end),
    {
      { name = "partition", kind = "integer", help = "Partition of the parent" },
      { name = "offset", kind = "integer", help = "Offset of the record" },
    })
  add("remotes list", {}, "List remote clusters", "veena remotes list", list)
  add("remotes get", { "NAME" }, "Show a remote", "veena remotes get eu", get)
  add("remotes create", { "NAME" }, "Register a remote cluster that can host children",
    "veena remotes create eu --url https://eu.example.com --username repl --remote-password-file eu.password", create,
    with(FIELDS, LIMITS))
  add("remotes alter", { "NAME" }, "Change a remote; a new URL, user name or CA needs the password",
    "veena remotes alter eu --max-in-flight 32", alter,
    with(FIELDS, { { name = "no-ca", kind = "flag", help = "Trust the system's CA certificates" } }, LIMITS))
  add("remotes delete", { "NAME" }, "Delete a remote and its password", "veena remotes delete eu",
    function(c, call)
      local name = call.args[1]
      changes.remove(c, call, remote_path(name, call.options.force and "?force=true"), {
        confirm = shared.confirm, question = ("delete remote %q and its password?"):format(name),
        what = "deleting remote " .. name, done = "deleted remote " .. name,
      })
    end,
    { changes.DRY_RUN, { name = "force", kind = "flag", help =
      "Delete even if children use it; their delivery stops" } })
  add("remotes reencrypt", {},
    "Re-encrypt remote passwords with the current cluster secret", "veena remotes reencrypt", reencrypt)
end
