-- Tests contrib/alerts.yml with `promtool test rules`: lua5.4 tests/deploy/alerts.lua PROMTOOL SCRATCH_FILE
--
-- Each case breaks one of two clusters in a Prometheus. Exactly the expected alerts must fire, for that cluster only.

local json = require "dkjson"

local promtool, scratch = assert(arg[1]), assert(arg[2])
local function read(path) return assert(io.open(path)):read("a") end
local function output_of(command) return assert(io.popen(command)):read("l") end

local UP, GONE = "1+0x1500", "1+0x5 stale"

-- Adds disks of 100 bytes to a case. The first letter of a broker's id is its site.
local function with_disks(used, case)
	case.all = { veena_max_disk_ratio = 0.85 }
	for id, bytes in pairs(used) do
		local labels = ('{member="%s",site="%s"'):format(id, id:sub(1, 1))
		case["veena_member_disk_used_bytes" .. labels] = bytes
		case["veena_member_disk_capacity_bytes" .. labels] = 100
	end
	return case
end

-- Series of the broken cluster's first server, and with `all` of each server; and the alerts that fire after an hour.
local CASES = {
	{ fires = {} },
	{ all = { veena_raft_has_leader = 0 }, fires = { VeenaNoLeader = "page" } },
	{ veena_raft_has_leader = 0, veena_raft_last_contact_seconds = 60, fires = { VeenaNodeStale = "page" } },
	{ up = 0, veena_raft_has_leader = GONE, fires = { VeenaServerDown = "page" } },
	{ up = GONE, veena_raft_has_leader = GONE, veena_raft_voters = GONE, fires = { VeenaServerDown = "page" } },
	{ up = GONE, veena_raft_has_leader = GONE, all = { veena_raft_voters = "3+0x5 2+0x1500" }, fires = {} }, -- removed
	{ all = { veena_raft_voters = 5 }, fires = { VeenaServerDown = "page" } }, -- Some servers were never scraped.
	{ up = GONE, veena_raft_has_leader = GONE, veena_raft_voters = GONE, at = "1490m",
		fires = { VeenaServerDown = "page" } },
	{ all = { up = GONE, veena_raft_has_leader = GONE }, fires = { VeenaAllServersDown = "page" } },
	{ veena_metastore_apply_stopped = 1, fires = { VeenaNodeStopped = "page" } },
	{ veena_disk_low = 1, ['veena_alarm{code="disk_low"'] = 1, fires = { VeenaDiskLow = "page" } },
	{ ['veena_partitions{state="unplaced"'] = 2, fires = { VeenaUnplaced = "page" } },
	{ ['veena_alarm{code="leaderless"'] = 1, fires = { VeenaLeaderless = "page" } },
	{ ['veena_partitions_unhealthy{health="offline"'] = 2, fires = { VeenaPartitionsOffline = "page" } },
	{ ['veena_partitions_unhealthy{health="below_min_in_sync"'] = 2, fires = { VeenaBelowMinInSync = "page" } },
	{ ['veena_partitions_unhealthy{health="under_replicated"'] = 2, fires = { VeenaUnderReplicated = "ticket" } },
	{ veena_partitions_unprotected = 3, ['veena_alarm{code="protection_lost"'] = 1,
		fires = { VeenaProtectionLost = "ticket" } },
	with_disks({ a1 = 40, a2 = 40, c1 = 77 }, { fires = { VeenaSiteFilling = "ticket" } }),
	with_disks({ a1 = 80, a2 = 40, c1 = 76 }, { fires = {} }), -- The rebalance can relieve a1 within its rack.
	{ ['veena_decommission_blocked{node="b1",reason="x"'] = 1, fires = { VeenaDrainBlocked = "ticket" } },
	{ ['veena_moves_blocked{reason="losing"'] = 1, ['veena_alarm{code="move_losing"'] = 1,
		fires = { VeenaCopyLosing = "ticket" } },
	{ veena_partitions_moving_endlessly = 3, ['veena_alarm{code="endless_moves"'] = 1,
		fires = { VeenaEndlessMoves = "ticket" } },
	{ ['veena_alarm{code="server_duplicate"'] = 1, fires = { VeenaServerIdentity = "page", VeenaAlarm = "ticket" } },
	{ ['veena_alarm{code="rolled_back"'] = 1, fires = { VeenaCriticalAlarm = "page" } },
	{ ['veena_members{kind="broker",status="dead"'] = 1, fires = { VeenaMemberDead = "ticket" } },
	{ ['veena_alarm{code="certificate_expiring"'] = 1, fires = { VeenaCertificateExpiring = "ticket" } },
	{ veena_http_tls_cert_not_after_seconds = 60, fires = { VeenaCertificateExpired = "page" } },
	{ ['veena_alarm{code="token_expiring"'] = 1, veena_broker_token_not_after_seconds = 20 * 86400,
		fires = { VeenaAlarm = "ticket" } },
	{ ['veena_alarm{code="token_expiring"'] = 1, veena_broker_token_not_after_seconds = 86400,
		fires = { VeenaAlarm = "ticket", VeenaTokenExpiresToday = "page" } },
	{ veena_broker_token_not_after_seconds = 7200, fires = {} }, -- a short-lived token that is rotated in time
	{ ['veena_alarm{code="connections_low"'] = 1, ['veena_http_top_client_connections{client="user app"'] = 13000,
		fires = { VeenaConnectionsLow = "ticket" } },
	{ ['veena_alarm{code="clock_skew"'] = 1, fires = { VeenaAlarm = "ticket" } },
	{ veena_metastore_snapshot_failures_total = "0+1x1500", fires = { VeenaSnapshotFails = "ticket" } },
	{ ['veena_control_paused{kind="drain"'] = 1, at = "1450m", fires = { VeenaPaused = "ticket" } },
}

-- How a Prometheus may tell two clusters apart.
local LAYOUTS = { 'job="%s"', 'job="veena",cluster="%s"', 'job="veena",namespace="%s"' }

local function series_of(case, layout)
	local list = {}
	for _, cluster in ipairs { "prod", "staging" } do
		for server = 1, 3 do
			local values = { up = UP, veena_raft_has_leader = UP, veena_raft_voters = 3, veena_raft_nonvoters = 0 }
			for _, changes in ipairs(cluster == "prod" and { case.all or {}, server == 1 and case or nil } or {}) do
				for name, value in pairs(changes) do
					if name == "up" or name:find("^veena_") then values[name] = value end
				end
			end
			for name, value in pairs(values) do
				list[#list + 1] = {
					series = ('%s%s%s,instance="%s%d"}'):format(name, name:find("{") and "," or "{", layout:format(cluster),
						cluster, server),
					values = type(value) == "number" and value .. "+0x1500" or value,
				}
			end
		end
	end
	return list
end

local tests, tested = {}, {}
local function add(case, layout, checks)
	for _, check in ipairs(checks) do check.eval_time = case.at or "60m" end
	tests[#tests + 1] = { interval = "1m", input_series = series_of(case, layout), promql_expr_test = checks }
end

for _, case in ipairs(CASES) do
	for _, layout in ipairs(case.at and { LAYOUTS[1] } or LAYOUTS) do
		local expected = {}
		for name, severity in pairs(case.fires) do
			tested[name] = true
			expected[#expected + 1] = { value = 1,
				labels = ('{alertname="%s",severity="%s",%s}'):format(name, severity, layout:format("prod")) }
		end
		add(case, layout, { { exp_samples = expected,
			expr = 'group by (alertname, severity, cluster, job, namespace) (ALERTS{alertstate="firing"})' } })
	end
end

local rules = read("contrib/alerts.yml")
for name, summary in rules:gmatch("alert: (%w+).-summary: ([^\n]*)") do
	assert(tested[name], name .. " has no case")
	assert(summary:find("^\"{{ or $labels.cluster $labels.job"), name .. " does not name its cluster")
end

-- Every alarm that the manual calls critical pages, by its own series or by that of the unhealthy partitions.
local health, critical = read("docs/operations/troubleshooting.md"), 0
for code in health:gmatch("\n### ([%w_]+)\n\n%*critical, %l+, alarm%*") do
	critical = critical + 1
	add({ [('veena_alarm{code="%s"'):format(code)] = 1, [('veena_partitions_unhealthy{health="%s"'):format(code)] = 1 },
		LAYOUTS[1], { { expr = 'group(ALERTS{alertstate="firing",severity="page"})',
			exp_samples = { { labels = "{}", value = 1 } } } })
end
assert(critical >= 7, "the health reasons were not understood")

assert(os.execute("mkdir -p " .. scratch:match("^(.*)/")))
assert(io.open(scratch, "w")):write(json.encode {
	rule_files = { output_of("realpath contrib/alerts.yml") }, evaluation_interval = "5m", tests = tests,
}):close()
os.exit(os.execute(("GOGC=400 %s test rules %s"):format(promtool, scratch)) == true)
