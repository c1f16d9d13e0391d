-- Backup, restore and recovery: the state of a cluster in one file, and new clusters from what there is.

local EXIT = require "veena.client.exit_codes"
local changes = require "veena.commands.dry_run"
local client = require "veena.client"
local files = require "veena.client.files"
local json = require "veena.json"
local offline = require "veena.offline"
local output = require "veena.text.output"
local progress = require "veena.progress"
local staleness = require "veena.client.staleness"
local term = require "veena.term"

local BARRIER_FOR_S = 15 -- an election takes one or two
local SILENCE_S = 600 -- A server copies its database before it sends the first byte.

-- A node that has no majority still has its data, and that may be all that is left. But one that has just lost its
-- leader says so at once, and soon has another.
local function catch_up(c)
  local until_time, failed = term.monotonic() + BARRIER_FOR_S, 0
  local refused_logins = 0
  while true do
    c:check_timeout()
    local answer, _, problem = c:exchange("POST", "/v1/barrier")
    failed = answer and 0 or failed + 1
    if answer and answer.status == 200 then
      return true
    elseif answer and staleness.may_lack_login(answer) and refused_logins + 1 < c:count_addresses() then
      refused_logins = refused_logins + 1
    elseif answer and answer.status ~= 503 then
      c:refuse(answer)
    elseif term.monotonic() >= until_time and answer then
      return false
    elseif term.monotonic() >= until_time and failed >= c:count_addresses() then
      client.fail(EXIT.UNREACHABLE, ("%s: %s"):format(c.urls[c.at], problem))
    end
    c:next_node()
  end
end

-- Writes the body of the answer to `file` as it comes, and counts it.
local function receive(c, file)
  local got = 0
  local answer, _, problem = c:stream("/v1/cluster/backup", function(bytes, total)
    got = got + #bytes
    progress.show(got, total)
    return file:write(bytes) and true
  end, SILENCE_S)
  return answer, got, problem
end

-- Returns the response, and whether the node had caught up. If the node fails, the next one starts over.
local function fetch(c, part, attempts)
  local is_current = catch_up(c)
  local _, problem = offline.make_private{ file = part }
  local file = not problem and io.open(part, "wb")
  if not file then
    client.fail(EXIT.FAILED, problem or "could not open " .. part)
  end
  progress.begin("backup", "B")
  local ok, answer, got, why = pcall(receive, c, file)
  progress.finish()
  local written, full = file:close()
  if not ok then
    error(answer, 0)
  elseif not written then
    client.fail(EXIT.FAILED, ("could not write %s: %s"):format(part, full))
  elseif not answer and attempts < c:count_addresses() then
    c:next_node()
    return fetch(c, part, attempts + 1)
  elseif not answer then
    client.fail(got == 0 and EXIT.UNREACHABLE or EXIT.FAILED, ("%s: %s"):format(c.urls[c.at], why))
  elseif answer.status ~= 200 then
    c:refuse(answer)
  end
  return answer, is_current
end

local function send_to_stdout(path)
  local file <close> = assert(io.open(path, "rb"))
  local ok, problem = files.copy(file, io.stdout)
  if not ok then
    client.fail(EXIT.FAILED, "cannot write the backup to standard output: " .. problem)
  end
end

-- ---- what a file or a directory holds ----

local RECORDS = { "topics", "assignments", "schemas", "members", "users", "remotes" }

local function show_state(r)
  local counts = {}
  for _, what in ipairs(RECORDS) do -- those behind a damaged one were not counted
    counts[#counts + 1] = r.records[what] and ("%d %s"):format(r.records[what], what)
  end
  output.facts{
    { "index", ("%d, term %d"):format(r.index, r.term) },
    { "of", r.time_ms > 0 and os.date("!%Y-%m-%d %H:%M:%S UTC", r.time_ms // 1000) },
    { "cluster", r.cluster_id }, { "servers", table.concat(r.servers, " ") },
    { "holds", table.concat(counts, ", ") }, { "sha256", r.sha256 },
  }
end

---@param id string
---@param found table what `recover` has read from the data directory
local function show_planned_recovery(id, found)
  if found.again then
    print(("recovering %s would finish an earlier recovery that was interrupted"):format(id))
    return
  end
  print(("%s would start a new cluster at index %d, term %d, of cluster %s (%s)"):format(id, found.index, found.term,
    found.cluster_id, table.concat(found.servers, " ")))
  print("the data of all other servers would be discarded")
end

return function(verb, kit)
  verb{
    name = "backup",
    args = { "FILE" },
    writes_file = true,
    about = "Back up the cluster's metadata to FILE, replacing it; - is standard output",
    example = "veena backup veena-monday.backup",
    run = function(c, call)
      if call.args[1] == "-" and term.is_terminal("stdout") then
        client.fail(EXIT.USAGE, "backup: standard output is a terminal; redirect it, or name a file")
      end
      local scratch <close> = call.args[1] == "-" and files.temporary()
      local path = scratch and scratch.path or call.args[1]
      local part = path .. ".veena-part"
      local ok, answer, is_current = pcall(fetch, c, part, 1)
      if not ok then
        os.remove(part)
        error(answer, 0)
      end
      -- The bytes on this disk are what counts, so they are what is verified; then the file gets its name.
      local report, problem = offline.keep_backup{ file = part, to = path }
      if problem then
        os.remove(part)
        client.fail(EXIT.FAILED, problem)
      end
      local r = json.decode(report)
      if scratch then
        send_to_stdout(path)
        io.stderr:write(("%d bytes, index %d, sha256 %s\n"):format(r.bytes, r.index, r.sha256))
      elseif call.global.json then
        io.write(report, "\n")
      else
        print(("%s: %d bytes, index %d, from %s"):format(path, r.bytes, r.index, answer.headers["x-veena-node"]))
        print("sha256 " .. r.sha256)
      end
      if r.previous_kept_as then
        io.stderr:write(("veena: %s held a backup of another cluster or of a later index; it was kept as %s\n")
          :format(path, r.previous_kept_as))
      end
      if not is_current then
        io.stderr:write("veena: warning: no quorum; the backup from ", answer.headers["x-veena-node"],
          " may lack recent writes\n")
      end
    end,
  }

  verb{
    name = "restore",
    is_local = true,
    args = { "FILE" },
    options = {
      { name = "data", kind = "text", help = "Data directory to create; must be empty or absent" },
      { name = "check", kind = "flag", help = "Only verify and describe the backup" },
    },
    about = "Create a new cluster's data directory from a backup",
    example = "veena restore veena-monday.backup --data veena-data",
    run = function(_, call)
      local data = not call.options.check and kit.need_data(call) or nil
      local report, problem = files.with_seekable(call.args[1], function(file)
        return offline.restore{ file = file, data = data, check = call.options.check }
      end)
      kit.finish(call, report, problem, function(r)
        if r.records then
          show_state(r)
        end
        if r.written then
          print(("created %s; start this server, and the others with empty directories"):format(data))
          print("then start the brokers and run `veena recovery status`")
        elseif not problem then
          print("the backup is valid, and this release can restore it")
        end
      end)
    end,
  }

  verb{
    name = "recover",
    is_local = true,
    options = {
      { name = "data", kind = "text", help = "Data directory of a stopped node" },
      { name = "id", kind = "text", help = "Id of that node" },
      changes.DRY_RUN,
    },
    about = "Form a new cluster from one node after permanent quorum loss",
    example = "veena recover --data veena-data --id n1",
    run = function(_, call)
      local o = { data = kit.need_data(call), id = call.options.id or "" }
      local report, problem = offline.recover{ data = o.data, id = o.id, look = true }
      if problem then
        client.fail(EXIT.FAILED, problem)
      end
      local found = json.decode(report)
      if call.options["dry-run"] then
        found.dry_run = true
        return kit.finish(call, json.encode(found), nil, function() show_planned_recovery(o.id, found) end)
      elseif not found.again then
        io.stderr:write(("%s is at index %d, term %d, of cluster %s (%s).\n"):format(o.id, found.index, found.term,
          found.cluster_id, table.concat(found.servers, " ")))
        kit.confirm(call,
          "This discards all other servers' data. Use the node with the highest term, then index. Continue?")
      end
      report, problem = offline.recover(o)
      kit.finish(call, report, problem, function(r)
        if not problem then
          print(("%s starts a new cluster at index %d; its old files are in %s/%s"):format(o.id, r.index, o.data,
            r.aside))
          print("start this server, and the others with empty directories")
          print("then start the brokers and run `veena recovery status`")
        end
      end)
    end,
  }
end
