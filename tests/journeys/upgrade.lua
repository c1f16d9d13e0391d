-- The week's start on release 0.8.0, and the upgrade from it. Everything that is specific to that release is here.

local clients = require "journeys.clients"
local harness = require "cluster.harness"
local operator = require "journeys.operator"
local rest = require "journeys.rest"
local setup = require "journeys.setup"
local follow, run = operator.follow, operator.run

local WORKERS = "docs/workers.md"

local upgrade = { is_possible = os.execute("test -d /run/old") }

local function set_up_old_release()
	setup.servers("old")
	setup.brokers()
	setup.jobs()
	setup.web()
	run("veena settings set pool_tag=driver")
	setup.redis { ["veena init"] = "/run/new/bin/veena init" }
	clients.await_progress()
	harness.proc.sleep_ms(10000) -- Health takes some seconds to reflect the load.
end

function upgrade.run()
	set_up_old_release()
	operator.install("new")
	follow("docs/operations/upgrading.md", "Upgrade from 0.8.0", { replace = { ["r1 r2"] = "b1 b2 b3 b4 b5 b6 r1 r2" } })
	rest(15) -- New servers can have old brokers, agents and workers for days.
	follow("docs/operations/routine.md", "Restart the brokers")
	follow(WORKERS, "Restart the workers")
	setup.restart_web()
	run("! ls -l /proc/[0-9]*/exe | grep /run/old/")
	run([[test "$(veena -e 'print(status().database.format)')" = %d]], harness.FORMAT)
end

return upgrade
