-- The shell lines of the benchmark of breadth, in the order in which they run. world.lua sets their variables.

---@class BreadthLine
---@field [1] string
---@field once? boolean it cannot be repeated
---@field after? string a line that prepares it, and is not measured
---@field is_flat? boolean its cost must not grow with the cluster
---@field is_fixed? boolean its input has one size, so it runs only beside the large cluster
---@field old? number the most that it may cost at the large size, as a ratio to the last release's command
---@field by_clock? boolean `old` compares the elapsed time
---@field most_s? number the most CPU time that it may take at the large size
---@field stop_at? string it runs until its output has this text

local lines = {}

---@type (string|BreadthLine)[]
lines.command = {
	{ "veena --version", old = 1.1, is_flat = true }, "veena version", "veena completion bash", "veena whoami",
	"veena status", "veena health || test $? = 1", "veena barrier", "veena stats", "veena stats $WIDE",
	{ "veena log", is_flat = true, old = 0.2 },
	{ "veena log --since 1s", is_flat = true, old = 0.2 },
	"veena log topic $TOPIC", "veena log --since 1d",
	{ "veena log --follow", stop_at = "ann", is_flat = true, old = 0.2 },
	{ "veena watch topics --since 1s", after = "veena topics alter $TOPIC --labels at=$$", once = true,
		stop_at = "topic-", is_flat = true, old = 0.2 },
	{ "veena watch assignments settings --initial --json", stop_at = '"synced"' },
	"veena why $WIDE", "veena why $TOPIC/0", "veena decisions", "veena decisions $DECISION", "veena route jobs key",
	"veena topics list", "veena topics list --label team=pay", "veena topics get $WIDE",
	{ "veena assignments", old = 1.1 }, "veena assignments --member $BROKER", "veena assignments -o json",
	"veena leader $TOPIC/0", "veena leader $TOPIC/0 $REPLICA --dry-run", "veena confirm $TOPIC",
	"veena elect --all --dry-run", "veena topics delete $WIDE --dry-run", "veena restart jobs --dry-run",
	"veena topics stop jobs --dry-run", "veena topics start jobs --dry-run",
	"veena members list", "veena members get $BROKER", "veena members label $BROKER disk=ssd --dry-run",
	"veena members cordon $BROKER --dry-run", "veena members uncordon $BROKER --dry-run",
	"veena members decommission $BROKER --dry-run", "veena members maintenance start $BROKER --dry-run",
	"veena servers list", "veena moves list", "veena moves abort --all --dry-run",
	"veena moves set $TOPIC/0 $REPLICA --pin --dry-run || test $? = 1",
	"veena policy list", "veena policy show rebalance", "veena policy history layout", "veena policy env",
	{ "veena policy init policies", once = true }, "veena policy test policies",
	{ "veena policy check policies", is_fixed = true, old = 0.5, by_clock = true },
	"veena policy diff layout layout.lua", "veena policy try rebalance", "veena policy push layout layout.lua --dry-run",
	"veena policy set rebalance cooldown_s=60 --dry-run",
	{ "veena policy fixture --since 5s fixture", once = true },
	"veena control show", "veena control pause rebalance test --dry-run", "veena control resume rebalance --dry-run",
	"veena settings get", "veena settings set max_moves=5 --dry-run",
	"veena simulate", "veena simulate --drain $BROKER", "veena simulate --fail rack=r1 --passes 20 || test $? = 1",
	"veena simulate --for 120", "veena simulate --since $((EPOCHSECONDS - CREATED_S))s",
	"veena dump --all >dump", "veena dump --all --assignments >layout", "veena load dump --all",
	"veena simulate --from layout --drain $BROKER",
	{ "veena simulate $KAFKA --drain 1 --batches batches", once = true },
	"veena backup backup", "veena dump --backup backup", { "veena restore backup --data restored", once = true },
	"veena recovery status", "veena recovery hold --dry-run",
	"veena remotes list", "veena remotes get far", "veena remotes delete far --dry-run", "veena remotes reencrypt",
	"veena users list", "veena users get ann", "veena logins", "veena tokens create ann", "veena tokens list",
	"veena users grant ann --grant observe", "veena users passwd ann --user-password-file password",
	{ "veena users create bob --user-password-file password", once = true },
	{ "veena users delete bob --yes", once = true },
	{ "veena topics create fresh --partitions $((100 * SCALE)) --schema @schema.json", once = true },
	{ "veena schemas put fresh schema2.json", once = true }, "veena schemas list fresh", "veena schemas get fresh",
	{ "veena topics alter fresh --partitions $((110 * SCALE)) --yes", once = true },
	{ "veena children attach fresh child", after = "veena topics create child --partitions $((110 * SCALE))",
		once = true },
	"veena children list fresh", { "veena children detach fresh child --yes", once = true },
	{ "veena topics delete fresh --yes", once = true },
	{ "veena policy push layout layout.lua --yes", once = true }, { "veena policy pull pulled", once = true },
	"veena policy rollback layout --dry-run", "veena policy undo 1 --dry-run",
}

---@type (string|BreadthLine)[]
lines.scripts = {
	"veena -e 'return #cluster():members()'",
	"veena -e 'for _, t in ipairs(topics()) do t:assignments() end'",
	"veena -e 'local n = 0 for _, a in ipairs(assignments()) do n = n + #(a.replicas or {}) end return n'",
	"veena -e 'for _, t in ipairs(topics{ label = \"team=web\" }) do t:alter{ labels = { at = \"x\" } } end'",
	"echo 'members()' | veena repl",
}

---@type (string|BreadthLine)[]
lines.specs = {
	"veena run specs.lua drain $SCALE $SEED",
	"veena run specs.lua rule $SCALE $SEED",
	{ "veena run specs.lua night $SCALE $SEED", most_s = 60 },
	{ "veena run specs.lua restarts $SCALE $SEED", old = 0.2 },
}

-- These shorten the log, so they come last.
---@type (string|BreadthLine)[]
lines.storage = { { "veena snapshot", once = true }, { "veena compact", once = true } }

-- The commands that have no line, by the reason.
---@type table<string, string>
lines.UNTIMED = {
	["they are aliases"] = "decommission, forget, transfer",
	["they read nothing that grows"] = "init, contexts list, contexts get, contexts set, contexts use, contexts delete, "
		.. "remotes create, remotes alter, tokens revoke, children pause, children resume, children skip",
	["they need a person, or other machines"] = "policy edit, ship send, ship receive, ship check, servers add, "
		.. "servers remove, servers transfer, members forget",
	["they need a loss of data or of members"] = "topics accept-loss, topics undelete, members lost, members admit, "
		.. "recovery adopt, recovery release, recovery finish, recover",
	["they need topics without replicas"] = "import, export",
	["they are timed with the libraries, or by bench-agent and bench-deploys"] = "worker, agent, reload",
	["it waits for leases"] = "conformance",
}

return lines
