-- The command with a node that hangs, drops responses or sits behind a failing proxy.

local harness = require "cluster.harness"
local shell = require "cluster.shell"
local socket = require "socket"

local function wait_for(path, text)
	harness.eventually(20000, text, function() return harness.read(path):find(text, 1, true), harness.read(path) end)
end

local function bad_node(c, mode)
	local port, log = harness.proc.free_ports(1)[1], c.dir .. "/" .. mode
	c:spawn { "lua5.4", "tests/cluster/programs/bad_node.lua", tostring(port), mode, out = log }
	wait_for(log, "listening")
	return "127.0.0.1:" .. port, log
end

local function count(text, pattern) return select(2, text:gsub(pattern, "")) end

describe("the command", function()
	harness.case("leaves a frozen node, and reports whether a write was sent", {}, function(c)
		local sh, leader, frozen = shell(c), c:leader(), c:follower()
		local bad, good = "127.0.0.1:" .. frozen.http_port, "127.0.0.1:" .. leader.http_port
		local both = ("veena --url %s,%s "):format(bad, good)
		harness.eventually(10000, "three members", function()
			return #leader:get("/v1/cluster/members", 200).json.members == 3
		end)
		local _, events = sh:start("exec " .. both .. "watch topics --initial")
		wait_for(events, "initial state complete")
		frozen:pause()
		local silent = assert(socket.bind("127.0.0.1", 0))
		local mute = "127.0.0.1:" .. select(2, silent:getsockname())
		local cases = {
			{ both .. "topics", 0, "NAME" }, { both .. "topics create once", 0, "created once" },
			{ both .. "--timeout 5s topics", 0, "NAME" }, { both .. "backup file", 0, "from " .. leader.id },
			{ "veena status --all --url " .. good, 0, frozen.id .. " +unreachable" },
			{ "veena topics create tls --url https://" .. mute, 3, "cannot reach" },
			{ ("veena topics create none --url %s,%s"):format(bad, mute), 3, "cannot reach" },
			{ "veena topics create sent --timeout 2s --url " .. mute, 4, "may or may not" },
			{ "veena topics rm x --dry-run --timeout 1s --url " .. mute, 3, "cannot reach" },
			{ "veena watch --timeout 1 --url " .. good, 1, "timed out after 1s" },
		}
		for _, case in ipairs(cases) do case.wait = sh:start(case[1]) end
		for _, case in ipairs(cases) do
			local code, out = case.wait()
			assert(code == case[2] and out:find(case[3]), ("%s: exit %s: %s"):format(case[1], code, out))
		end
		silent:close()
		wait_for(events, "once")
		assert.equal(1, count(harness.read(events), "initial state complete"))
		frozen:resume()
		c:settle()
		assert.same({ "once" }, leader:topic_names())
	end)

	harness.case("repeats no write and no event, and bypasses a proxy for loopback", { nodes = 1 }, function(c)
		local sh = shell(c)
		local url, log = bad_node(c, "drops_writes")
		sh:exits(4, ([[veena --url %s,$N1 -e 'status() topics.create"x"']]):format(url), "may or may not")
		sh:exits(4, ([[veena --url %s,$N1 -y topics delete x]]):format(url), "closed without a response")
		sh:ok(([[veena -e 'local http, url = require "veena.http", "%s/"
			http.request{ method = "GET", url = url } return http.request{ method = "PUT", url = url }']]):format(url), "broken")
		for _, method in ipairs { "POST", "DELETE", "PUT" } do assert.equal(1, count(harness.read(log), method)) end

		url = bad_node(c, "gateway")
		sh:exits(4, ("veena --url %s,$N1 topics create x"):format(url), "a proxy returned HTTP 504")
		assert.equal("", sh:ok(("veena --url %s,$N1 topics -q"):format(url)))
		sh:exits(1, ("veena --url %s topics"):format((bad_node(c, "asks_for_a_login"))), "it returned HTTP 401")
		sh:ok(("no_proxy= NO_PROXY= http_proxy=%s ALL_PROXY=%s veena status"):format(url, url), "leader")
		sh:ok([[veena -e 'for host, expected in pairs{ ["127.9.0.1"] = true, LOCALHOST = true, ["[::1]"] = true,
			["127.0.0.1.example"] = false, ["localhost@a.example"] = false, notlocalhost = false } do
			assert(require("veena.http").is_loopback("http://" .. host .. ":1/") == expected, host) end']])

		local out = sh:exits(1, "veena watch --since 7 --url " .. bad_node(c, "splits_a_batch"), "the end")
		assert.same({ 1, 1 }, { count(out, " a\n"), count(out, " b\n") })

		sh:ok([[echo '{"kind":"topic","name":"kept","labels":[]}' | veena load -]])
		assert.equal(sh:ok("veena dump"), sh:ok(("veena dump --url %s,$N1"):format(bad_node(c, "cuts_the_initial_state"))))
		sh:exits(1, "veena status --url $N1/@ann", "/@ann/v1/status")
		for _, password in ipairs { "hid/den", "hid,den", "12/hid" } do
			assert.is_nil(sh:exits(2, ("veena status --url http://localhost:%s@%s"):format(password, url), "%2F"):find("hid"))
		end
	end)

	harness.case("names a server that is too old for it, and no other", { nodes = 1 }, function(c)
		local sh, url = shell(c), bad_node(c, "old_release")
		for _, words in ipairs { "simulate --since 1h", "members get b1", "health" } do
			sh:exits(1, ("veena --url %s %s"):format(url, words), "n1 runs 0.4.0, and this command needs 0.8.0 or later")
		end
		sh:exits(1, "veena settings set nonsense=1", "nonsense: unknown field")
	end)
end)
