-- The `veena` command as a person or a script meets it: exit codes, tables, what --json prints, help.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local proc = harness.proc

local VEENA = os.getenv("VEENA") or "build/veena"
local VEENAD = os.getenv("VEENAD") or "build/veenad"

local function shell_out(command)
	local pipe = assert(io.popen(command))
	local text = pipe:read("a")
	assert(pipe:close(), command)
	return text
end

-- Runs the command; returns its exit code, standard output and standard error.
local function veena(words, redirect)
	local err_path = os.tmpname()
	local pipe = assert(io.popen(("%s %s </dev/null 2>%s %s"):format(VEENA, words, err_path, redirect or "")))
	local out = pipe:read("a")
	local _, _, code = pipe:close()
	local err = harness.read(err_path)
	os.remove(err_path)
	return code, out, err
end

-- Must end with `code` and say each of `words` on one line of standard error.
local function refuses(code, args, ...)
	local got, out, err = veena(args)
	assert(got == code, ("`veena %s` ended with %s, not %d: %s%s"):format(args, got, code, out, err))
	assert(not err:find("internal error, please", 1, true), err)
	for _, word in ipairs { ... } do
		assert(err:find(word, 1, true), ("'%s' is not in: %s"):format(word, err))
	end
	return out
end

local function holds(args)
	local code, out = veena(args)
	assert(code == 0 and out:find("nothing was changed", 1, true), out)
end

-- What a script prints that runs with the command's own modules.
local function from_inside(script)
	local path = os.tmpname()
	local file = assert(io.open(path, "w"))
	file:write(script)
	file:close()
	local code, out, err = veena("run " .. path)
	os.remove(path)
	assert(code == 0, err)
	return out
end

local function url_of(node)
	return "http://127.0.0.1:" .. node.http_port
end

describe("command", function()
	harness.case("does what it is asked and ends with the exit codes of the contract", { nodes = 1 }, function(c)
		local at = "--url " .. url_of(c:leader()) .. " "
		local code, out = veena(at .. "topics create orders --partitions 3")
		assert(code == 0 and out == "created orders with 3 partitions\n", out)
		code, out = veena(at .. "topics")
		assert(code == 0 and out:find("orders  3", 1, true), out)
		code, out = veena(at .. "members get n1")
		assert(code == 0 and out:match("^id +n1\nkind +server\n"), out)
		refuses(1, at .. "topics get nope", "topic not found (topic_not_found)")
		refuses(1, at .. "topics create orders", "topic_exists")
		refuses(2, at .. "topics delete orders", "--yes")
		refuses(2, at .. "topics bogus", "unknown command \"topics bogus\"", "topics create")
		refuses(2, at .. "</dev/null", "no command; `veena help` lists them")
		refuses(2, at .. "move orders/1 n2", "did you mean moves list, moves set, moves abort?")
		refuses(2, at .. "drain n1", "did you mean members decommission, simulate?")
		refuses(2, at .. "cluster health", "did you mean health?")
		refuses(2, at .. "topics create x --retent 7d", "did you mean --retention-ms?")
		assert.matches("^TOPIC[^\n]*\norders +2 [^\n]*\n$", (select(2, veena(at .. "assignments orders/2"))))
		assert.matches('member "typo" not found', (select(3, veena(at .. "assignments --member typo"))))
		assert.matches("%-%-keep%-s.*%-%-redis%-users", (select(2, veena("agent contrib/redis/redis.lua --help"))))
		refuses(2, at .. "topics create x --partitions 3.5", "whole number")
		refuses(2, at .. "topics alter orders", "nothing to change")
		refuses(1, at .. "topics alter orders --partitions 0", "must be greater than the current count")
		-- The page and the help name the bounds that are in force.
		assert.equal(0, (veena(at .. "topics create few --partitions 1")))
		local most = select(3, veena(at .. "topics create many --partitions 999")):match("must be at most (%d+)")
		assert.matches(("A topic has 1 to %s partitions"):format(most), harness.read("README.md"))
		assert.matches("partitions N +1 to max_partitions", (select(2, veena("topics create --help"))))
		code, out = veena(at .. "topics delete orders --dry-run")
		assert(code == 0 and out == "deleting topic orders would succeed\n", out)
		code, out = veena(at .. "topics delete nope --dry-run")
		assert(code == 1 and out:find("would be refused: topic not found (topic_not_found)", 1, true), out)
		code, out = veena(at .. "--yes topics delete orders")
		assert(code == 0 and out == "deleted orders\n", out)
	end)

	-- The verbs about members; what destroys needs --yes, and a dry run needs nothing.
	harness.case("cordons, labels, drains and gives up members", {
		nodes = 1, flags = { "--max-moves", "0", "--dead-after-s", "3600", "--own-partitions", "on" },
	}, function(c)
		local node = c:leader()
		local at = "--url " .. url_of(node) .. " "
		local function says(words, text)
			local code, out, err = veena(at .. words)
			assert(code == 0 and out:find(text, 1, true), out .. (err or ""))
		end
		local fleet = Fleet.build(c, { brokers = 1 })
		says("members label b1 rack=r1,old", "labelled b1")
		says("members get b1", "rack=r1")
		says("members cordon b1", "cordoned b1")
		says("members get b1", "placeable  no")
		says("members uncordon b1", "uncordoned b1")
		node:post("/v1/topics", { name = "held", partitions = 4 }, 201) -- what b1 has of it keeps it in the drain
		says("decommission b1 --dry-run", "decommissioning b1 would wait: max_moves is 0")
		refuses(2, at .. "decommission b1", "--yes")
		says("--yes decommission b1", "b1 is draining")
		says("members decommission b1 --cancel", "b1 is no longer draining")
		refuses(1, at .. "--yes decommission n1", "below_min_voters")
		local code, out = veena(at .. "decommission n1 --dry-run")
		assert(code == 1 and out:find("below_min_voters", 1, true), out)
		refuses(1, at .. "members lost b1", "member_alive")
		fleet.brokers.b1:stop()
		refuses(1, at .. "members lost b1", "data_loss", "`--accept-data-loss`")
		refuses(2, at .. "members lost b1 --accept-data-loss", "--yes")
		says("--yes members lost b1 --accept-data-loss --reason fire", "declared b1 lost")
		refuses(1, at .. "members get b1", "member_not_found")
		-- What b1 had must not come to b2, which could not give it back: nothing moves here.
		fleet:wait("placed")
		fleet:add_broker("b2")
		says("--yes decommission b2 --wait", "b2 is drained and removed")
		-- Who holds nothing goes without a word about data.
		fleet:add_broker("b3"):stop()
		says("members lost b3 --dry-run", "removing lost member b3 would succeed")
		refuses(2, at .. "members lost b3", "--yes")
		says("--yes members lost b3", "declared b3 lost: 0 partitions")
		refuses(1, at .. "--yes forget n1", "cannot be forgotten")
		refuses(1, at .. "--yes members forget zz", "member_not_found")
	end)

	-- The verbs about users: passwords come from files or standard input, never from the line, and are never shown.
	harness.case("makes users, gives grants, changes passwords", { nodes = 1, auth = "root's own" }, function(c)
		local function file(name, text)
			local path = c.dir .. "/" .. name
			assert(assert(io.open(path, "w")):write(text)):close()
			return path
		end
		local url = "--url " .. url_of(c:leader()) .. " "
		local admin = url .. "--user admin --password-file " .. c.dir .. "/admin-password "
		local first, second = file("first", "one\nmore"), file("second", "two\n")
		local code, out = veena(admin .. "users create ann --grant 'create:a*,b' --grant observe --user-password-file "
			.. first)
		assert(code == 0 and out == "created ann: create:a*,b observe\n", out)
		code, out = veena(admin .. "users")
		assert(code == 0 and out:match("^NAME   GRANTS +CREATED\nadmin  root  .-\nann    create:a%*,b observe  "), out)
		code, out = veena(admin .. "users get ann")
		assert(code == 0 and out:find("grants   create:a*,b observe\n", 1, true), out)
		local ann = url .. "--user ann --password-file "
		code = veena(ann .. first .. " topics create a1")
		assert(code == 0)
		refuses(1, ann .. first .. " topics create c1", "forbidden")
		refuses(1, ann .. first .. " users", "admin privileges required (forbidden)")
		code, out = veena(ann .. first .. " users passwd ann --user-password-stdin", "<" .. second)
		assert(code == 0 and out == "changed the password of ann\n", out)
		refuses(1, ann .. first .. " topics", "unauthenticated")
		code, out = veena(ann .. second .. " topics")
		assert(code == 0 and out:find("a1", 1, true), out)
		code, out = veena(admin .. "users grant ann --none")
		assert(code == 0 and out == "ann now has: no grants\n", out)
		refuses(2, admin .. "users grant ann", "--grant", "--none")
		refuses(1, admin .. "users grant ann --grant fly", "bad_field")
		refuses(1, admin .. "users grant admin --none", "root_protected")
		refuses(1, url .. "topics", "log in with --user NAME")
		refuses(2, admin .. "users create bob", "--user-password-file")
		refuses(2, admin .. "users delete ann", "--yes")
		code, out = veena(admin .. "users delete ann --dry-run")
		assert(code == 0 and out:find("^deleting user ann would succeed\n"), out)
		code, out = veena("--yes " .. admin .. "users delete ann")
		assert(code == 0 and out == "deleted ann\n", out)
		refuses(1, "--yes " .. admin .. "users delete ann", "user_not_found")
		for _ = 1, 5 do refuses(1, url .. "--user admin --password-file " .. second .. " topics", 'no user "admin"') end
		harness.eventually(20000, "no more than five", function() -- one more for each 12 s that these took
			local _, _, err = veena(url .. "--user admin --password-file " .. second .. " topics")
			return err:find("throttled", 1, true) and err:find("try again in %d"), err
		end)
		code, out = veena("--json " .. admin .. "users get admin")
		assert(code == 0 and out:find('"root":true', 1, true) and not out:find("hash", 1, true), out)
	end)

	-- The verbs about policies, as an operator goes: look, try, push, compare, take back, see why, brake.
	harness.case("tries, pushes, compares and takes back policies", { nodes = 1 }, function(c)
		local at = "--url " .. url_of(c:leader()) .. " "
		local function file(name, text)
			local path = c.dir .. "/" .. name
			assert(assert(io.open(path, "w")):write(text)):close()
			return path
		end
		local function says(words, ...)
			local code, out, err = veena(at .. words)
			assert(code == 0, err)
			for _, text in ipairs{ ... } do assert(out:find(text, 1, true), out) end
			return out
		end
		local function placing(mark)
			return "return { place = function(cluster, topic, partitions)\n  local owners = {}\n"
				.. "  for _, p in ipairs(partitions) do owners[p] = 'n1' end\n  return owners, " .. mark .. "\nend }\n"
		end
		local one, two = file("one.lua", placing("'one'")), file("two.lua", placing("require 'lib.mark'"))
		says("policy", "placement  shipped  -        active", "admission  none")
		says("policy try placement " .. one .. " --topic new --partitions 2", "new/1  to n1  yes      one",
			"nothing was changed")
		says([[policy try schema --new '{"type": "object"}']], "compatible; 0 intents")
		says("policy try admission " .. file("no.lua", "return { admit = function(_, r) return false, r.op end }")
			.. [[ --request '{"op": "move.set"}']], "refused_by_policy  move.set")
		-- Saved by an editor that means well, and by one that does not.
		says("policy try placement " .. file("bom.lua", "\xef\xbb\xbf" .. placing("'one'"):gsub("\n", "\r\n")), "to n1  yes")
		refuses(1, at .. "policy push placement " .. file("wide.lua", "r\0e\0"), "wide.lua is not valid UTF-8")
		refuses(1, at .. "policy rollback drain", "no drain policy was pushed")
		refuses(1, at .. "policy push weather=" .. one, "unknown policy kind 'weather' (bad_field)")
		refuses(1, at .. "policy push placement " .. file("long.lua", ("-"):rep(600000)), "can have at most 512 KiB")
		local mark = " lib/mark=" .. file("mark.lua", "return 'two'")
		says("policy try placement " .. two .. mark, "to n1  yes      two")
		says("policy push placement --dry-run " .. one, "the push would succeed")
		says("policy push placement --note first " .. one, "placement is at version 1")
		says("policy push placement=" .. two .. mark, "version 2")
		refuses(1, at .. "policy push placement " .. file("bad.lua", "return {\n  place = 1 +\n}"), "placement.lua:3:",
			"(bad_policy)")
		refuses(2, at .. "policy push placement", "KIND=FILE")
		refuses(1, at .. "policy push --over 1 placement " .. one, "the policy is now at version 2")
		says("policy diff placement " .. one, "-  return owners, require 'lib.mark'\n+  return owners, 'one'")
		says("policy diff placement --against 2", "no difference")
		says("topics create t --partitions 3")
		says("why t/0", "state       placed", "why         two")
		assert(not says("policy try placement --topic t --partitions 4", "t/3   to n1  yes"):find("t/2", 1, true))
		refuses(1, at .. "policy try placement --dead n9", "no member n9")
		local id = says("decisions --topic t", "3 applied"):match("\n(%d+%-%d+) ")
		says("decisions " .. id, "policy   pushed, version 2", "t/0   to n1  applied")
		says("policy rollback placement", "version 3, a rollback to version 1")
		assert(says("policy show placement") == placing("'one'"))
		says("policy rollback placement", "rolled placement back to the file or built-in policy")
		says("policy history placement", "3        rollback to version 1", "1        pushed", "first")
		-- What was taken back stays so, whatever is pushed and taken back after it.
		refuses(1, at .. "policy rollback placement", "already uses the file or built-in policy",
			"veena policy history placement")
		says("policy push placement " .. one, "version 5")
		says("policy rollback placement", "rolled placement back to the file or built-in policy")
		local other = file("other.lua", placing("'other'"))
		says("policy push placement " .. one, "version 7")
		says("policy push placement " .. other, "version 8")
		says("policy rollback placement", "version 9, a rollback to version 7")
		says("policy push placement " .. other, "version 10")
		says("policy rollback placement", "version 11, a rollback to version 7")
		says("policy rollback placement", "rolled placement back to the file or built-in policy")
		says("policy rollback placement 8", "version 13, a rollback to version 8")
		says("policy rollback placement", "version 14, a rollback to version 7")
		-- A policy whose every wish is refused says so before a topic waits for it.
		says("policy push placement " .. file("lost.lua", placing("''"):gsub("'n1'", "'n9'")), "refused (member_not_found)")
		says("topics create waits", "3 partitions have no owner yet; run `veena why waits`")
		says("status", "ALARM      unplaced: 1 topic has partitions without an owner; run `veena why waits`")
		says("policy rollback placement --file")
		says("control pause rebalance 'disk swap' --for-s 60", "rebalance is paused")
		says("control", "rebalance  paused  anonymous", "disk swap")
		says("status", "PAUSED     rebalance by anonymous: disk swap")
		says("control resume rebalance", "rebalance resumed")
		-- What others wrote steers no terminal: C1 in UTF-8 does as ESC [ does, and U+202E turns the line round.
		says("control pause drain '\xc2\x9b31m \xe2\x80\xaex'")
		assert(not says("control", "\\xc2\\x9b31m \\xe2\\x80\\xaex"):find("\xc2\x9b", 1, true))
		refuses(1, at .. "policy push placement " .. file("rude.lua", "error('\xc2\x9b31m')"), "\\xc2\\x9b31m")
		says("control resume drain")
		says("log", "policy push: placement, version 1 (first)\n", "placement policy back to version 1\n",
			"resume rebalance\n")
	end)

	-- The verbs about children, schemas and labels: tables, texts kept as they are written, refusals.
	harness.case("links topics, keeps schemas, sets labels", { nodes = 1 }, function(c)
		local at = "--url " .. url_of(c:leader()) .. " "
		local code, out = veena(at .. [[topics create orders --labels env=prod,team=a --schema '{"minimum": 1.50}']])
		assert(code == 0, out)
		code, out = veena(at .. "topics create copy --parent orders --fanout-delay-ms 60000")
		assert(code == 0, out)
		code, out = veena(at .. "topics list --label env=prod")
		assert(code == 0 and out:find("orders  3           7d         parent  env=prod team=a", 1, true), out)
		assert(not out:find("copy", 1, true), out)
		code, out = veena(at .. "topics alter orders --labels team,x=1")
		assert(code == 0, out)
		code, out = veena(at .. "topics get orders")
		assert(code == 0 and out:find("\nlabels       env=prod x=1\n", 1, true), out)
		assert(out:find("\ncopies       1\nmin in sync  1\n", 1, true), out)
		code, out = veena(at .. "children list orders")
		assert(code == 0 and out:find("copy   1m ", 1, true), out)
		code, out = veena(at .. "children detach orders copy")
		assert(code == 0 and out == "detached copy from orders\n", out)
		holds(at .. "children detach orders copy")
		code, out = veena(at .. "children attach orders copy --delay-ms 1000")
		assert(code == 0 and out == "attached copy to orders\n", out)
		code, out = veena(at .. "schemas get orders")
		assert(code == 0 and out == '{"minimum":1.50}\n', out)
		code, out = veena(at .. [[topics alter orders --schema '{"minimum": 1.0}' --schema-base-version 1]])
		assert(code == 0, out)
		code, out = veena(at .. "--json schemas get copy 2")
		assert(code == 0 and out == '{"topic":"copy","version":2,"schema":{"minimum":1.0}}\n', out)
		code, out = veena(at .. "schemas list copy")
		assert(code == 0 and out:find("\n2        {", 1, true), out)
		refuses(1, at .. [[topics alter orders --schema '{"minimum": 2}']], "minimum", "bad_field")
		refuses(1, at .. "schemas get orders 3", "schema_not_found")
		refuses(2, at .. "schemas put orders /nonexistent", "/nonexistent")
		refuses(2, at .. "topics alter orders --schema '{'", "schema")
	end)

	-- All that `topics create` takes, also when there will be more of it; children here and on another cluster.
	harness.case("loads each field that it dumps, and refuses what it does not know", {
		nodes = 1, alone = true, auth = "root's own",
	}, function(c)
		local node, path = c:leader(), c.dir .. "/dump"
		local at = ("--yes --url %s --user admin --password-file %s/admin-password "):format(url_of(node), c.dir)
		local function does(words, redirect)
			local code, out, err = veena(at .. words, redirect)
			assert(code == 0, words .. ": " .. err)
			return out
		end
		does("topics create orders --partitions 2 --retention-ms 172800000 --visibility-timeout-ms 5000 --labels a=b "
			.. "--max-in-flight-per-partition 5 --max-acked-ahead-per-partition 6 --replicas 2 --unclean true "
			.. [[--replica-lag 7 --min-in-sync 2 --schema '{"type": "object"}']])
		does("topics create copy --parent orders --fanout-delay-ms 60000")
		does("topics create unleased --replicas 2 --write-without-lease true")
		does("topics create jobs --stateless --stopped true")
		node:post("/v1/remotes", { name = "eu", url = "https://eu.example.com", username = "repl",
			password = "correct horse battery staple" }, 201)
		does("children attach orders far --remote eu --remote-topic there --lanes 2 --delay-ms 1000")
		local before = does("dump", ">" .. path) and harness.read(path)
		local help = does("help topics create"):gsub("%-%a, ", ""):gsub("%-%-if%-not", ""):gsub("%-%-dry%-run", "")
		for option in help:gmatch("\n  %-%-(%S+)") do
			assert(before:find(option:gsub("-", "_"), 1, true), option .. " is not in the dump:\n" .. before)
		end
		assert.equal("nothing to do\n", does("load " .. path))
		does("topics alter orders --replicas 1 --unclean false --replica-lag 0 --labels a,c=d --min-in-sync 1 "
			.. "--write-without-lease true")
		does("load " .. path)
		assert.equal(before, does("dump"))
		does("children detach orders far")
		for _, name in ipairs { "copy", "orders" } do does("topics delete " .. name) end
		does("load " .. path)
		assert.equal(before, does("dump"))

		local function load_line(line)
			assert(assert(io.open(path, "w")):write(line)):close()
			return at .. "load " .. path
		end
		load_line '\u{FEFF}{"kind": "topic", "name": "orders", "labels": {"a": "b"}}\r\n'
		assert.equal("nothing to do\n", does("load " .. path))
		refuses(2, load_line '\n{"kind": "topic", "name": "orders", "replica": 1}', 'dump:2: a topic has no field "replica"')
		refuses(2, load_line '{"kind": "setting", "name": "max_moves", "values": 1}', 'a setting has no field "values"')
		refuses(2, load_line '{"kind": "schema", "topic": "orders", "schema": true}', "a schema needs the field version")
		refuses(2, load_line '{"kind": "topic"', "dump:1: ")
		refuses(2, load_line '7', "dump:1: expected a JSON object")
		local code, out = veena(load_line '{"kind": "topic", "name": "orders", "labels": {"a": "b"}, "replica_lag": 8}')
		assert(code == 0 and out == 'alter topic orders: {"replica_lag":8}\n', out) -- what it leaves out stays
	end)

	-- Moves: set, shown, aborted; dry runs change nothing, what is wrong says so.
	harness.case("moves partitions", { nodes = 2, flags = { "--max-moves", "0" } }, function(c)
		local at = "--url 127.0.0.1:" .. c:leader().http_port .. " "
		harness.eventually(10000, "two members", function()
			return #c:leader():get("/v1/cluster/members", 200).json.members == 2
		end)
		c:leader():post("/v1/topics", { name = "a", partitions = 3 }, 201)
		local from = c:leader():get("/v1/topics/a/partitions/1", 200).json.owner_id
		local to = from == "n1" and "n2" or "n1"
		refuses(2, at .. "moves set a n2", "expected TOPIC/P, such as orders/3")
		refuses(2, at .. "moves abort", "--all")
		holds(at .. "moves set a/1 " .. from)
		local code, out = veena(at .. "moves set a/1 " .. to .. " --dry-run")
		assert(code == 0 and out:find("would succeed", 1, true), out)
		code, out = veena(at .. "moves set a/1 " .. to .. " --pin")
		assert(code == 0 and out:find(("from %s to %s, pinned"):format(from, to), 1, true), out)
		code, out = veena(at .. "assignments a")
		assert(code == 0 and out:find("\na +1 [^\n]+ pinned") and not out:find("\na +0 [^\n]+ pinned"), out)
		code, out = veena(at .. "moves")
		assert(code == 0 and out:find("a/1", 1, true), out)
		code, out = veena(at .. "moves abort a/1")
		assert(code == 0 and out:find("a/1 stays on " .. from, 1, true), out)
		holds(at .. "moves abort a/1")
		veena(at .. "moves set a/0 " .. (c:leader():get("/v1/topics/a/partitions/0", 200).json.owner_id == "n1"
			and "n2" or "n1"))
		code, out = veena(at .. "--yes moves abort --all")
		assert(code == 0 and out:find("aborted 1 move\n", 1, true), out)
	end)

	-- The verbs about servers, leader and log: what they print, and how they refuse.
	harness.case("shows and changes the servers of a cluster", { nodes = 1 }, function(c)
		local node = c:leader()
		local at = "--url " .. url_of(node) .. " "
		local code, out
		harness.eventually(5000, "its row, while nothing is written", function()
			code, out = veena(at .. "servers")
			return code == 0 and out:match("\nn1  leader  0    0 ms     127.0.0.1:" .. node.cluster_port .. "  "), out
		end)
		-- Seconds pass until nobody is there.
		local dry = assert(io.popen(VEENA .. " " .. at .. "servers add n3 127.0.0.1:1 --dry-run"))
		refuses(1, at .. "servers add n2 127.0.0.1:1", "no veenad responds at 127.0.0.1:1", "target_not_alive")
		out = dry:read("a")
		assert(select(3, dry:close()) == 1 and out:match("^adding n3 would be refused: .*%(target_not_alive%)\n$"), out)
		refuses(1, at .. "servers add n2 nonsense", "cluster_addr", "bad_field")
		refuses(1, at .. "servers add n2", "no address", "member_not_found")
		code, out = veena(at .. "servers add n1 --dry-run")
		assert(code == 0 and out == "nothing would change\n", out)
		refuses(2, at .. "servers remove n1", "--yes")
		refuses(1, at .. "--yes servers remove n1", "below_min_voters")
		refuses(1, at .. "--yes servers remove n7", "member_not_found")
		refuses(1, at .. "transfer", "no other voter", "no_healthy_majority")
		holds(at .. "servers transfer n1")
		code, out = veena(at .. "barrier")
		assert(code == 0 and out:match("^n1 has applied everything up to index %d+\n$"), out)
		code, out = veena(at .. "snapshot")
		assert(code == 0 and out:match("^n1 took a snapshot at index %d+, %d+ KiB\n$"), out)
		assert(veena(at .. "topics create orders") == 0)
		assert(veena(at .. "topics create other") == 0)
		code, out = veena(at .. "log topic orders")
		assert(code == 0 and out:match("^INDEX  TIME %(UTC%)      NODE  ACTOR      WHAT\n%d+ [^\n]*: orders with [^\n]*\n$"),
			out)
		code, out = veena(at .. "log --limit 2")
		assert(code == 0 and select(2, out:gsub("\n", "\n")) == 3 and out:find(": other with partitions=3", 1, true), out)
		code, out = veena(at .. "log --since 0 --limit 2")
		assert(code == 0 and out:find("servers: n1\n", 1, true) and out:find("leader elected for term 2", 1, true), out)
		refuses(2, at .. "log --limit 0", "--limit")
		code, out = veena("--json " .. at .. "log --since 0 --limit 1")
		assert(code == 0 and out:match('^{"entries":%[{"index":1,"term":1,"kind":"config".*"next_since":1}\n$'), out)
	end)

	harness.case("has colours on a terminal alone, and runs as a script", { nodes = 1 }, function(c)
		local path = shell_out("readlink -f " .. VEENA):gsub("\n", "")
		local env = "TERM=xterm VEENA_URL=" .. url_of(c.leader(c))
		local words = ("%s script -qec '%s members' /dev/null"):format(env, path)
		assert(shell_out(words):find("^\27%[1mID"))
		assert(shell_out("NO_COLOR=1 " .. words):find("^ID"))
		assert(shell_out(("%s %s members"):format(env, path)):find("^ID"))
		local file = assert(io.open(c.dir .. "/hello", "w"))
		file:write("#!/usr/bin/env veena\n",
			'return #require "veena.client".current:pages("/v1/topics", {}, "topics") .. (...)\n')
		file:close()
		assert.equal("0 topics\n", shell_out(("cd %s && ln -s %s veena && chmod +x hello && %s PATH=$PWD:$PATH"
			.. " ./hello ' topics'"):format(c.dir, path, env)))
	end)

	harness.case("passes on what the last node says when the others are gone", {}, function(c)
		local urls = {}
		for i, node in ipairs(c.nodes) do urls[i] = url_of(node) end
		local at = "--url " .. table.concat(urls, ",") .. " "
		c.nodes[1]:kill()
		c.nodes[2]:kill()
		harness.eventually(10000, "n3 misses its leader", function() return c.nodes[3]:status().leader == "" end)
		local says = { ["topics create x"] = "nothing was done.*(no_leader)", barrier = "(no_leader)", watch = "(stale)" }
		local pipes = {}
		for words in pairs(says) do pipes[words] = assert(io.popen(VEENA .. " " .. at .. words .. " 2>&1")) end
		for words, pipe in pairs(pipes) do
			local text = pipe:read("a")
			local _, _, code = pipe:close()
			assert(code == 1 and text:find(says[words]), words .. ": " .. text)
		end
	end)

	harness.case("names the server that holds writes back", { start = false }, function(c)
		for i, node in ipairs(c.nodes) do node:start(i == 3 and { "--max-entry-type", "32" } or nil) end
		c:leader()
		local at = "--url " .. url_of(c.nodes[1]) .. " "
		harness.eventually(10000, "n3 is named", function()
			local _, out = veena(at .. "status")
			return out:find("\nHELD BACK  %d+ entry types by n3 %("), out
		end)
		refuses(1, at .. "topics create orders --labels team=a", "(held_back); `veena status` names the server")
	end)

	-- What `help jobs` says is typed, in its order, on a cluster with a broker b7 that has topics, and a server that dies.
	harness.case("does the jobs of an operator by the words of its help", { joiners = 1,
		flags = { "--member-heartbeat-ms", "500", "--max-moves", "0", "--own-partitions", "on" } }, function(c)
		local url, path = url_of(c.nodes[1]), shell_out("readlink -f " .. VEENA):gsub("\n", "")
		harness.eventually(10000, "three members", function()
			return #c.nodes[1]:get("/v1/cluster/members", 200).json.members == 3
		end)
		assert(veena("--url " .. url .. " topics create orders --partitions 6") == 0)
		Fleet.build(c):add_broker("b7", { heartbeats = false })
		local said = {}
		local before = {
			["veenad"] = function()
				c.nodes[4]:start():wait_ready()
				harness.eventually(10000, "n4 votes", function() return (c:server("n4") or {}).voter end)
				return true
			end,
			["veena members maintenance start"] = function()
				c:leader():patch("/v1/cluster/members/b7", { labels = { rack = "a" } }, 200)
				harness.eventually(10000, "n1 has the label", function()
					return c.nodes[1]:get("/v1/cluster/members/b7", 200).json.labels.rack
				end)
				-- The maintenance ends only after a new heartbeat.
				Fleet.build(c):add_broker("b7")
			end,
			["veena servers remove"] = function() c.nodes[3]:kill() end,
			["veena members lost"] = function()
				c:leader():patch("/v1/settings", { dead_after_s = 2 }, 200)
				harness.eventually(20000, "n3 is dead", function()
					return c:leader():get("/v1/cluster/members/n3", 200).json.status == "dead"
				end)
			end,
		}
		local _, jobs = veena("help jobs")
		for command in jobs:gmatch("\n  (%l[^\n]+)") do
			local done
			for words, fn in pairs(before) do
				if command:find(words .. " ", 1, true) == 1 then done = fn() end
			end
			if not done then
				local limit = command:find("watch", 1, true) and "timeout 2 " or "timeout 90 "
				local pipe = io.popen(("cd %s && VEENA_URL=%s %s%s --yes %s 2>&1 </dev/null"):format(c.dir, url, limit, path,
					command:match("^veena (.*)$")))
				said[command] = pipe:read("a")
				local _, _, code = pipe:close()
				assert(code == (limit == "timeout 2 " and 124 or 0), command .. ": " .. code .. ": " .. said[command])
			end
		end
		assert.truthy(said["veena status"]:find("\nleader     n%d "))
		assert.truthy(said["veena moves"]:find("orders/3", 1, true))
		assert.truthy(said["veena log topic orders"]:find("create topic: orders", 1, true))
		assert.truthy(said["veena servers remove n3"]:find("it owns 2 partitions: `veena decommission n3`", 1, true))
		-- What is wrong with a policy only the leader knows; whoever asks another node is told as well.
		c:leader():put("/v1/policies/placement",
			"return { place = function(c, t) return (t.name == 'b' or t.name == 'orders') and c.no or {} end }", 200,
			{ ["Content-Type"] = "text/x-lua" })
		c:leader():post("/v1/topics", { name = "b" }, 201)
		for _, node in ipairs { c.nodes[1], c.nodes[2], c.nodes[4] } do
			harness.eventually(10000, "the leader's alarm", function()
				local _, out = veena("--url " .. url_of(node) .. " status")
				return out:find("\nALARM      policy_fault: the placement policy (pushed) failed", 1, true), out
			end)
		end
	end)

	-- A script that asked for JSON gets the refusal as JSON too, with its stable code.
	harness.case("prints the HTTP answer for --json, a refusal's too", { nodes = 1 }, function(c)
		local at = "--json --url " .. url_of(c:leader()) .. " "
		local _, out = veena(at .. "status")
		assert(out:match('^{"id":"n1",.*}\n$'), out)
		out = refuses(1, at .. "topics get nope", "topic not found")
		assert(out == '{"error":"topic not found","code":"topic_not_found"}\n', out)
	end)

	harness.case("fails when what it prints cannot be written", { nodes = 1 }, function(c)
		local at = "--url " .. url_of(c:leader()) .. " "
		local code = veena(at .. "status", ">/dev/full")
		assert(code == 1, code)
		for i = 1, 60 do
			c:leader():post("/v1/topics", { name = ("topic-%03d-%s"):format(i, ("x"):rep(150)), partitions = 3 }, 201)
		end
		code = veena(at .. "topics list", ">/dev/full") -- more than a buffer, so an early write is what fails
		assert(code == 1, code)
		-- A reader that has seen enough is no failure.
		local _, out, err = veena(at .. "topics list", "| head -1")
		assert(out:match("^NAME") and err == "", err)
	end)

	it("says what is wrong with an address", function()
		refuses(2, "--url '' status", "--url")
		refuses(2, "--url ' , ' status", "--url")
		refuses(3, "--url http://127.0.0.1:1 status", "http://127.0.0.1:1", "VEENA_URL")
	end)

	-- Another service on the port answers 200 with a page, or with JSON of its own.
	it("does not take another service for a node", function()
		for _, body in ipairs { "<html>", "{}", "[1]" } do
			local port = proc.free_ports(1)[1]
			local server = assert(proc.spawn {
				"/usr/bin/lua5.4", "-e", ([[
				local socket = require "socket"
				local listener = assert(socket.bind("127.0.0.1", %d))
				local client = listener:accept()
				repeat local line = client:receive() until not line or line == ""
				client:send("HTTP/1.1 200 OK\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s")
				client:close()]]):format(port, #body, body),
			})
			harness.eventually(5000, "an answer that is refused", function()
				return veena("--url http://127.0.0.1:" .. port .. " status") == 1
			end)
			proc.wait(server, 5000)
		end
	end)

	-- A group's name helps with the whole group, though it runs its list; no line wraps in 80 columns.
	it("helps", function()
		local code, out = veena("help topics")
		assert(code == 0)
		for _, verb in ipairs { "list", "get", "create", "alter", "delete" } do
			assert(out:find("veena topics " .. verb, 1, true), out)
		end
		for _, words in ipairs { "help", "help topics", "help assignments",
			"help members", "help status", "help children", "help schemas", "help servers", "help log",
			"help barrier", "help moves", "help remotes", "help users", "help topics" } do
			code, out = veena(words)
			assert(code == 0)
			for line in out:gmatch("[^\n]+") do
				assert(#line <= 80, line)
			end
		end
		code, out = veena("help codes")
		assert(code == 0 and out:find("409     topic_changed ", 1, true), out)
		refuses(2, "help nope", "unknown command \"nope\"")
	end)

	-- Each verb has an example that its own options accept, also as a call in Lua, and a place in the manual.
	it("has examples that are right, and a manual", function()
		local chunks = from_inside([[
			local help = require "veena.shell.help"
			for _, verb in ipairs(require "veena.shell.verbs".all()) do
				print(verb.name .. "=" .. (help.chunk(verb.example) or ""))
			end]])
		local manual = shell_out(VEENA .. " run src/cli/man.lua veena")
		local count = 0
		for name, chunk in chunks:gmatch("([^\n]-)=([^\n]*)\n") do
			assert(load(chunk), chunk)
			assert(manual:find("\n.SS " .. name:gsub("-", "\\-"), 1, true), name)
			count = count + 1
		end
		assert(count > 50, chunks)
		assert(chunks:find('\ntopics create=topics.create("orders", { partitions = 12 })\n', 1, true), chunks)
		local daemon = shell_out(VEENAD .. " --help | " .. VEENA .. " run src/cli/man.lua veenad")
		for _, words in ipairs { "\\fB\\-\\-election\\-ms N\\fR\nMinimum Raft election timeout",
			"\n.SH NOTES\nOptions can also" } do
			assert(daemon:find(words, 1, true), daemon)
		end
	end)

	it("begins its help with ten valid commands", function()
		local count = 0
		for command in select(2, veena("--help")):match("^usage[^\n]*\n\nStart with these(.-\n)\n"):gmatch("\n  (.-)  ") do
			assert.matches("^[%l.]+%(", from_inside(('print(require "veena.shell.help".chunk("veena %s"))'):format(command)))
			count = count + 1
		end
		assert.equal(10, count)
	end)

	it("says how far long work is", function()
		local out = from_inside([[
			local text = require "veena.progress".text
			print(text("backup", "B", 127506842, 278921216, 3455))
			print(text("backup", "B", 2048, 0, 500))
			print(text("draining b7", "partitions", 12, 40, 4000))
			print(text("draining b7", "partitions", 2, 400, 240000))
			print(text("reading", "", 1, 3, 10000))
			print(text("reading", "", 0, 3, 10000))]])
		assert(out == [[
backup: 45% of 266.0 MiB, 35.2 MiB/s, 5s left
backup: 2.0 KiB
draining b7: 12 of 40 partitions, 3/s, 10s left
draining b7: 2 of 400 partitions, 0.5/min, 13h 16m left
reading: 33%, 20s left
reading: 0%
]], out)
	end)
end)
