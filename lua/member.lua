-- The member protocol of docs/brokers/README.md, as a library. A driver supplies the callbacks that touch the data;
-- docs/brokers/driver.md describes them.

local EXIT = require "veena.client.exit_codes"
local api = require "veena.member.api"
local clean_stop = require "veena.member.clean_stop"
local client = require "veena.client"
local damage = require "veena.member.damage"
local descriptors = require "veena.member.descriptors"
local faults = require "veena.member.faults"
local inventory = require "veena.member.inventory"
local load = require "veena.member.load"
local loop = require "veena.member.loop"
local only_copies = require "veena.member.only_copies"
local options = require "veena.shell.options"
local partitions = require "veena.member.partitions"
local queue = require "veena.member.queue"
local ports = require "veena.member.ports"
local replicas = require "veena.member.replicas"
local schedule = require "veena.member.schedule"
local session = require "veena.member.session"
local storage = require "veena.member.storage"
local view = require "veena.member.view"
local watchdog = require "veena.member.watchdog"

---@class member.History what lets veena prove that one log is a prefix of another
---@field epochs { epoch: integer, start: integer, writer: string? }[]? those that have records, oldest first
---@field unreplicated boolean? the last record was written without replicas

---@class member.Driver
---@field options table[]? further command-line options, as { name, kind, help }
---@field configure? fun(options: table)
---@field open? fun(node: member.Node)
---@field close? fun()
---@field exit? fun()
---@field lead fun(p: member.Partition): integer?
---@field commit? fun(p: member.Partition, offset: integer)
---@field follow fun(p: member.Partition)
---@field idle? fun(p: member.Partition)
---@field fence? fun(p: member.Name)
---@field copy? fun(p: member.Partition, final: boolean): boolean?, integer?
---@field install? fun(p: member.Partition)
---@field repair? fun(p: member.Partition): boolean?
---@field list fun(): string[]
---@field position fun(p: member.Name): integer, integer, member.History?
---@field drop fun(p: member.Name)
---@field load? fun(): table<string, number>
---@field ports? fun(): table<string, integer|false> by key
---@field tick_s number?
---@field event_driven boolean?
---@field partition_stats boolean?
---@field near integer? has no effect
---@field protocol_4 boolean?
---@field byte_offsets boolean?
---@field early_handover boolean?
---@field quorum_acks boolean?
---@field reports_progress boolean? slow callbacks call `p:progress`, and `copy` returns often
---@field copy_rate boolean? `follow` and `copy` obey `p:copy_quota` or `p:copy_rate`
---@field watch_all boolean?

---@class member.Node
---@field id string
---@field driver member.Driver
---@field options table
---@field store_id string
---@field cluster { id: string?, index: integer?, reported_to: string? } the cluster that the data belongs to
---@field previous_session string? the session that stopped cleanly
---@field lost_logs table<string, boolean> the keys of logs whose loss veena has yet to learn of
---@field damaged table<string, string> what is wrong with each damaged log, by key
---@field only_copies member.OnlyCopies
---@field registering table? the body of the registration that has not succeeded yet
---@field session member.Session?
---@field view member.View
---@field partitions table<string, member.Partition> those in service, by key
---@field leaderless table<string, member.Partition> those of them that have no leader
---@field schedule member.Schedule of their next callbacks
---@field unchecked member.Queue the keys of partitions to supervise
---@field watched table<string, boolean> the keys to supervise again shortly
---@field copy_budget member.CopyBudget?
---@field contacts table<string, member.Contact> of the followers, by id
---@field has_accusations boolean?
---@field reports_progress boolean? the driver has called `p:progress`
---@field unreported member.Queue leaders that may have something to report
---@field tick_until number until then, an event-driven driver gets ticks too
---@field unassigned_since table<string, number>
---@field dropping string? the key of the partition that is being deleted
---@field changed member.Signal the view, the lease or an in-sync set changed
---@field report_due member.Signal
---@field troubled table<member.Partition, boolean> those that may have a fault to report
---@field fault string? why the whole broker cannot serve
---@field faults_due member.Signal
---@field prompted member.Signal veena has asked for a heartbeat
---@field stopping boolean? set it to start a controlled shutdown

local member = { log = api.log, has_lease = session.has_lease, key_of = view.key_of,
  client_limit = descriptors.client_limit, fail = faults.fail_broker, damaged = damage.error }

local OPTIONS = {
  { name = "id", kind = "text", value = "NAME", help = "The broker's stable name; required" },
  { name = "dir", kind = "text", value = "DIR", help = "The data directory" },
  { name = "addr", kind = "text", value = "HOST:PORT", help = "The address that other brokers and clients connect to" },
  { name = "tag", kind = "list", value = "K=V", help = "A tag for policies, such as rack=a; repeatable" },
  { name = "keep-s", kind = "text", value = "TIME", help = "How long to keep unassigned data; default 10m" },
  { name = "beside", kind = "flag", help = "Share the member record of the server that has this id" },
  { name = "accept-data-loss", kind = "flag", help = "Register a new disk under an id that has partitions" },
  { name = "fresh", kind = "flag", help = "Reuse the id of a removed member, with an empty disk" },
}
member.OPTIONS = OPTIONS
local STOP_TIMEOUT_S = 30

-- Background tasks, with their priorities. Only what the lease depends on is urgent.
local TASKS = {
  { session.run, "urgent" }, { view.run, "urgent" }, { partitions.follow_lease, "urgent" },
  { partitions.run, "normal" }, { replicas.run, "normal" }, { inventory.run, "normal" }, { load.run, "normal" },
  { ports.run, "normal" },
  { faults.run, "normal" }, { partitions.dispatch, "bulk" }, { inventory.sweep, "bulk" }, { only_copies.run, "bulk" },
}

local function require_that(condition, format, ...)
  return condition or client.fail(EXIT.USAGE, format:format(...))
end

local function read_options(driver, args)
  local known = { table.unpack(driver.options or {}) }
  local call, problem = options.read_verb({ options = table.move(OPTIONS, 1, #OPTIONS, #known + 1, known) }, args)
  local o = {}
  for name, value in pairs(require_that(call, "%s", problem).options) do
    o[name:gsub("-", "_")] = value
  end
  require_that(o.id and o.id:find("^[%w._-]+$"), "--id is required: a name of letters, digits, '.', '_' and '-'")
  o.keep_s = tonumber(o.keep_s or 600) or options.integer("keep-s", o.keep_s)
  require_that(o.keep_s and o.keep_s >= 0, "--keep-s must be a number of seconds, or a duration such as 10m")
  for _, tag in ipairs(o.tag or {}) do
    local key, value = tag:match("^([^=]+)=(.*)$")
    o.tags = o.tags or {}
    o.tags[require_that(key, "invalid --tag %q; expected KEY=VALUE", tag)] = value
  end
  if driver.configure then
    driver.configure(o)
  end
  require_that(o.dir, "--dir is required: the data directory")
  require_that(o.addr, "--addr is required: the HOST:PORT at which other brokers reach this one")
  return o
end

local function serve(node)
  storage.lock(node.options.dir)
  session.open(node)
  only_copies.load(node)
  if node.driver.open then
    node.driver.open(node)
  end
  for _, task in ipairs(TASKS) do
    loop.spawn_at(task[2], task[1], node)
  end
  while not node.stopping do
    node.changed:wait(0.2)
  end
  node.changed:notify()
  loop.spawn(function()
    loop.sleep(STOP_TIMEOUT_S)
    assert(not next(node.partitions), "the driver did not release its partitions; stopping without a handover")
  end)
  while next(node.partitions) do
    loop.sleep(0.01)
  end
  local is_measured, logs = api.try("measure the logs", clean_stop.measure, node)
  if node.driver.close then
    node.driver.close()
  end
  local has_left = session.leave(node, is_measured and logs or nil)
  if node.driver.exit then
    node.driver.exit()
  end
  os.exit(has_left and not node.failed)
end

-- Runs the agent, and ends the process when it stops.
---@param driver member.Driver
---@param args string[] the command line
---@param file string? the script that the watchdog loads; by default the caller's
function member.run(driver, args, file)
  for _, name in ipairs{ "lead", "follow", "list", "position", "drop" } do
    require_that(type(driver[name]) == "function", "the driver has no function %q; see docs/brokers/driver.md", name)
  end
  descriptors.setup()
  local o = read_options(driver, args)
  api.member = o.id
  if watchdog.is_this_process() then
    loop.run(watchdog.run, driver)
  end
  client.current:password()
  local node = { id = o.id, driver = driver, options = o, partitions = {}, leaderless = {}, unassigned_since = {},
    schedule = schedule.new(), unchecked = queue.new(), watched = {}, unreported = queue.new(), contacts = {},
    lost_logs = {}, damaged = {}, tick_until = 0, changed = loop.signal(), report_due = loop.signal(),
    troubled = {}, faults_due = loop.signal(), prompted = loop.signal(), only_copies = { keys = {} } }
  loop.on_terminate(function()
    node.stopping = true
    node.changed:notify()
  end)
  if driver.fence then
    watchdog.start(file or debug.getinfo(2, "S").source:sub(2), args, function()
      api.log("stopping: the watchdog process has ended")
      node.stopping, node.failed = true, true
    end)
  end
  loop.run(serve, node)
end

return member
