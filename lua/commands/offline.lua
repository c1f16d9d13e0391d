-- The verbs that work on files of a node that does not run: from Narad's bbolt file, and back to it.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local files = require "veena.client.files"
local json = require "veena.json"
local offline = require "veena.offline"
local output = require "veena.text.output"

local function need_data(call)
  local dir = call.options.data
  if not dir or dir == "" then
    client.fail(EXIT.USAGE, "--data is missing; specify the data directory")
  end
  return (dir:gsub("(.)/+$", "%1"))
end

-- The report as it came for --json, else what `show` makes of it; then the failure, if it was one.
local function finish(call, report, problem, show)
  if call.global.json then
    io.write(report, "\n")
  elseif not problem or report ~= "{}" then
    show(json.decode(report))
  end
  if problem then
    client.fail(EXIT.FAILED, problem)
  end
end

local function lines(text, ...)
  print(text:format(...))
end

-- ---- import ----

local function show_import(r)
  if not r.pages then
    return
  end
  lines("%s: %d pages of %d bytes, transaction %d", r.file, r.pages, r.page_size, r.transaction)
  if r.damaged_meta then
    lines("meta page %d is invalid (%s); using the other one, as bbolt does", r.damaged_meta, r.damaged_meta_why)
  end
  if (r.lost_pages or 0) > 0 then
    lines("%d pages are neither used nor free; no records are affected", r.lost_pages)
  end
  if not r.buckets then
    return
  end
  local rows = {}
  for i, b in ipairs(r.buckets) do
    rows[i] = { b.bucket, b.records, b.refused, b.rewritten, b.renamed, b.dropped }
  end
  for _, a in ipairs(r.aside) do
    rows[#rows + 1] = { a.bucket, a.records, "kept aside" }
  end
  output.table({ "BUCKET", "RECORDS", "REFUSED", "REWRITTEN", "RENAMED", "DROPPED" }, rows)
  for _, refusal in ipairs(r.refusals) do
    lines("refused: %s %q: %s", refusal.bucket, refusal.key, refusal.why)
  end
  if r.refused > #r.refusals then
    lines("refused: and %d more", r.refused - #r.refusals)
  end
  for _, member in ipairs(r.old_reports) do
    lines("old release: member %s supports entry types up to %d; as a server it would hold newer ones back",
      member.id, member.entry_types)
  end
  for _, b in ipairs(r.buckets) do
    if b.names_dropped > 0 then
      lines("kept %d assignments of dropped members", b.names_dropped)
    end
  end
  lines("index %d (%s), term %d", r.index, r.index_trusted and "verified" or "unverified",
    r.term)
end

local function read_map(call)
  local from, to, seen = {}, {}, {}
  for i, pair in ipairs(call.options.map or {}) do
    from[i], to[i] = pair:match("^([^=]+)=([^=]+)$")
    if not from[i] then
      client.fail(EXIT.USAGE, ("invalid --map %q; expected OLD=NEW"):format(pair))
    elseif seen[from[i]] then
      client.fail(EXIT.USAGE, ("--map renames %s twice"):format(from[i]))
    end
    seen[from[i]] = true
  end
  return from, to
end

-- ---- export ----

local LOSSES = { "replicas", "labels", "tags", "cordons", "pins", "settings", "policies", "grants", "tokens" }

local function show_export(r)
  for _, what in ipairs(LOSSES) do
    if r.losses and r.losses[what] > 0 then
      lines("not supported by Narad: %s, %d records", what, r.losses[what])
    end
  end
  if not r.buckets then
    return
  end
  local rows = {}
  for i, b in ipairs(r.buckets) do
    rows[i] = { b.bucket, b.records }
  end
  output.table({ "BUCKET", "RECORDS" }, rows)
  if r.clamped_reports > 0 then
    lines("%d %s entry types that Narad lacks; exported as supporting 37", r.clamped_reports,
      r.clamped_reports == 1 and "member reports" or "members report")
  end
  lines("index %d, term %d, from %s", r.index, r.term, r.source)
  lines("voters: %s", r.voters[1] and table.concat(r.voters, " ") or "none")
  if r.voters_from == "servers" then
    io.stderr:write("veena: warning: Narad elects no leader unless its nodes have these voters' ids and Raft ",
      "addresses; name them with --voter\n")
  end
  lines("install %s (%d bytes) as metastore/fsm.db", r.file, r.bytes)
  lines("install %s as metastore/snapshots; Narad ignores a database without Raft state", r.snapshots)
end

local function read_voters(call)
  local seen = {}
  for _, voter in ipairs(call.options.voter or {}) do
    local id, addr, port = voter:match("^([%w._-]+)=([%w._:%[%]-]+:(%d+))$")
    local is_one_host = id and (addr:find("^[%w._-]+:%d+$") or addr:find("^%[[%x:.]+%]:%d+$"))
    if not is_one_host or tonumber(port) < 1 or tonumber(port) > 65535 then
      client.fail(EXIT.USAGE, ("invalid --voter %q; expected ID=HOST:PORT, with the node's Raft port"):format(voter))
    elseif seen[id] or seen[addr] then
      client.fail(EXIT.USAGE, ("--voter names %s twice"):format(seen[id] and id or addr))
    end
    seen[id], seen[addr] = true, true
  end
  return call.options.voter
end

return function(verb, kit)
  require "veena.commands.backup"(verb, { confirm = kit.confirm, need_data = need_data, finish = finish })

  verb{
    name = "import",
    is_local = true,
    args = { "FILE" },
    options = {
      { name = "data", kind = "text", help = "Data directory to create" },
      { name = "map", kind = "list", help = "Rename a member, OLD=NEW; repeatable" },
      { name = "drop-member", kind = "list", help = "Omit this member's record; repeatable" },
      { name = "skip-refused", kind = "flag", help = "Skip invalid records instead of failing" },
      { name = "dry-run", kind = "flag", help = "Validate and report without writing" },
    },
    about = "Create a data directory from Narad's bbolt file",
    example = "veena import metastore/fsm.db --data veena-data",
    run = function(_, call)
      local from, to = read_map(call)
      local data = need_data(call)
      local report, problem = files.with_seekable(call.args[1], function(file)
        return offline.import{
          file = file, data = data, map_from = from, map_to = to, drop_member = call.options["drop-member"],
          dry_run = call.options["dry-run"], skip_refused = call.options["skip-refused"],
        }
      end)
      finish(call, report, problem, function(r)
        show_import(r)
        if r.written then
          lines("created %s; start veenad on it with --bootstrap once", call.options.data)
          print("then start the brokers and run `veena recovery status`")
        end
      end)
    end,
  }

  verb{
    name = "export",
    is_local = true,
    args = { "FILE" },
    options = {
      { name = "data", kind = "text", help = "Data directory of a stopped node" },
      { name = "drop", kind = "flag", help = "Omit data that Narad cannot store" },
      { name = "voter", kind = "list", value = "ID=HOST:PORT",
        help = "A Narad node and its Raft address; repeatable. Default: the imported ones" },
    },
    about = "Write a bbolt file and Raft snapshot for Narad",
    example = "veena export --data veena-data --voter narad-0=narad-0:7943 fsm.db",
    run = function(_, call)
      if call.args[1] == "-" then
        client.fail(EXIT.USAGE, "export writes a file and a directory, so it cannot use standard output; name a file")
      end
      local report, problem = offline.export{
        file = call.args[1], data = need_data(call), drop = call.options.drop, voters = read_voters(call),
      }
      finish(call, report, problem, show_export)
    end,
  }
end
