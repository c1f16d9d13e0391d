-- The two sides of the comparison. Each takes the events of a scenario, and shows its state as outcome.of reads it.

local veena = require "veena.spec"

local controller = require "veena.spec.controller"
local dkjson = require "dkjson"
local harness = require "cluster.harness"
local new_brokers = require "cluster.differential.brokers"
local scenario = require "cluster.differential.scenario"

local sides = {}

-- ---- A real server ----

local Live = {}
Live.__index = Live

-- In the kit, what happens at one instant comes before the next plan. On a server, the two would race.
local function without_plans(node, act)
	node:post("/v1/control/rebalance/pause", { reason = "one instant" }, 200)
	act()
	node:post("/v1/control/rebalance/resume", "{}", 200)
end

function sides.live(node, drawn)
	local self = setmetatable({ node = node, topics = drawn.topics, brokers = new_brokers(node) }, Live)
	node:patch("/v1/settings", scenario.SETTINGS, 200)
	-- A timeline keeps a drained member, and a policy may count it, as site_grace does.
	node:post("/v1/control/drain/pause", { reason = "keep empty members" }, 200)
	for _, member in ipairs(drawn.members) do self.brokers:add(member) end
	if next(drawn.push.kinds) then node:put("/v1/policies", drawn.push, 200) end
	local topics = { table.unpack(drawn.topics) }
	table.sort(topics, function(a, b) return a.name < b.name end)
	without_plans(node, function()
		for _, topic in ipairs(topics) do
			self.brokers:send_heartbeats()
			node:post("/v1/topics", { name = topic.name, partitions = topic.partitions, replicas = topic.replicas,
				min_in_sync = topic.min_in_sync, labels = next(topic.labels) and topic.labels }, 201)
		end
	end)
	return self
end

function Live:assignments()
	local all = {}
	for _, topic in ipairs(self.topics) do
		local list = self.node:get(("/v1/topics/%s/assignments"):format(topic.name), 200).json.assignments
		table.move(list, 1, #list, #all + 1, all)
	end
	return all
end

-- Sends heartbeats for a while, without copying anything.
function Live:idle(ms)
	local until_ms = harness.proc.now_ms() + ms
	repeat
		self.brokers:send_heartbeats()
		harness.proc.sleep_ms(50)
	until harness.proc.now_ms() >= until_ms
end

function Live:serve()
	without_plans(self.node, function()
		for _, a in ipairs(self:assignments()) do
			self.brokers:serve(a)
			self.brokers:send_heartbeats()
		end
	end)
end

function Live:apply(event)
	if event.name == "restart" then
		self:apply { name = "stop", id = event.id }
		self:idle(400) -- for the one plan that a timeline has in a restart
		return self:apply { name = "recover", id = event.id }
	end
	without_plans(self.node, function()
		self.brokers[event.name](self.brokers, event.member or event.id)
		self:idle(200) -- for the elections
	end)
end

local function read_verdicts(node)
	local verdicts = {}
	for _, decision in ipairs(node:get("/v1/decisions?kind=liveness&limit=1000", 200).json.decisions) do
		for _, intent in ipairs(decision.intents) do
			if intent.outcome == "applied" then
				table.insert(verdicts, ("%s:%s"):format(intent.member, intent.measure or intent.dead and "dead" or "other"))
			end
		end
	end
	return verdicts
end

function Live:state()
	local state = { assignments = self:assignments(), is_alive = {}, verdicts = read_verdicts(self.node), violations = {} }
	for _, m in ipairs(self.node:get("/v1/cluster/members", 200).json.members) do
		state.is_alive[m.id] = m.status == "alive"
	end
	for goal, count in self.node:get("/metrics", 200).body:gmatch('veena_layout_violations{goal="(.-)"} (%d+)') do
		state.violations[goal] = count ~= "0" and tonumber(count) or nil
	end
	return state
end

-- The description that `veena simulate` downloads.
function Live:describe()
	local response = self.node:post("/v1/policies/rebalance/try", { page_token = "" }, 200)
	return veena.json(response.body).view
end

-- ---- The test kit ----

local Kit = {}
Kit.__index = Kit

local function describe_member(self, member)
	return { id = member.id, kind = "broker", tags = member.tags, labels = member.labels, features = self.features,
		status_since = math.floor(self.timeline and self.timeline.cluster.now or os.time()) }
end

-- Runs `f` while the functions of `self.plant` replace those of the controller's module.
local function with_plant(self, f)
	local originals = {}
	for name, wrap in pairs(self.plant) do
		originals[name], controller[name] = controller[name], wrap(controller[name])
	end
	local ok, problem = pcall(f)
	for name, original in pairs(originals) do controller[name] = original end
	assert(ok, type(problem) == "table" and dkjson.encode(problem) or problem)
end

-- `plant` makes the kit differ on purpose. It maps a function of veena.spec.controller to one that wraps it.
function sides.kit(drawn, plant)
	local self = setmetatable({ policies = {}, plant = plant or {}, earlier_verdicts = {} }, Kit)
	self.features = drawn.has_features and new_brokers().FEATURES or nil
	for kind, source in pairs(drawn.push.kinds) do
		self.policies[kind] = veena.policy { source = source, name = kind .. ".lua", lib = drawn.push.lib }
	end
	local members = { { id = "n1", kind = "server", placeable = false } }
	for _, member in ipairs(drawn.members) do table.insert(members, describe_member(self, member)) end
	self:start { now = os.time(), settings = scenario.SETTINGS, members = members, topics = drawn.topics,
		servers = { { id = "n1", leader = true } } }
	return self
end

local function run(self, step)
	table.insert(self.steps, step)
	with_plant(self, step)
end

-- Ideal brokers finish their copies before the next plan. The scripted ones are slower, so the server also plans while
-- copies are in flight. This gives a timeline the same order.
local function plan_before_copies_end(timeline)
	local turn = timeline.run.turn
	function timeline.run:turn(options)
		local first = turn(self, options)
		local last = first
		while options and options.plans and last.has_changed do last = turn(self, options) end
		return first
	end
end

-- Starts a timeline from a description, or starts it again.
function Kit:start(description)
	self.earlier_verdicts, self.steps = self.timeline and self:state().verdicts or {}, {}
	self.has_slow_copies = false
	run(self, function()
		description.index = (description.index or 0) + 1
		self.timeline = veena.timeline(self.policies, veena.cluster(description))
		if self.has_slow_copies then plan_before_copies_end(self.timeline) end
	end)
end

-- The planner breaks ties by the log index and the clock. This repeats all steps since the start from another index,
-- and with the other order of plans and copies. That can take longer than the lease of a live broker.
function Kit:break_ties_again(live)
	self.has_slow_copies = not self.has_slow_copies
	for _, step in ipairs(self.steps) do
		with_plant(self, step)
		live.brokers:send_heartbeats()
	end
end

-- Returns whether the kit's policies would leave the described cluster as it is.
function Kit:accepts(description)
	local report = veena.timeline(self.policies, veena.cluster(description)):advance(1).report
	return #report.moves + report.leader_changes == 0
end

function Kit:advance(seconds)
	run(self, function() self.timeline:advance(seconds) end)
end

function Kit:apply(event)
	run(self, function()
		if event.name == "add" then
			self.timeline:with { members = { describe_member(self, event.member) } }
		else
			self.timeline[event.name](self.timeline, event.id)
		end
	end)
end

function Kit:state()
	local c, verdicts = self.timeline.cluster, { table.unpack(self.earlier_verdicts) }
	local state = { assignments = {}, is_alive = {}, verdicts = verdicts, violations = {} }
	for topic in c:topics() do
		for _, a in ipairs(c:assignments(topic.name)) do table.insert(state.assignments, a) end
	end
	for _, m in ipairs(c:members()) do state.is_alive[m.id] = m.status == "alive" end
	for _, v in ipairs(self.timeline.report.verdicts) do table.insert(verdicts, ("%s:%s"):format(v.member, v.action)) end
	for _, v in ipairs(veena.audit(self.policies, c)) do state.violations[v.goal] = v.partitions end
	return state
end

return sides
