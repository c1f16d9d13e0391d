-- A question takes no input that is meant for the shell or the REPL.

local harness = require "cluster.harness"
local screen = require "cluster.screen"
local Fleet = require "cluster.fleet"

local FLEET = { servers = { nodes = 1, alone = true, auth = "secret-password" }, timeouts = false }
local LOCK_OUT = 'users.grant("fleet", { grant = "observe" })'

-- Calls fn(terminal) in an interactive shell. The topics a and b exist, and a broker logs in as `fleet`.
local function in_shell(fleet, c, fn)
	fleet.node:post("/v1/users", { username = "fleet", password = "pw",
		grants = { { action = "member", patterns = { "b*" } } } }, 201)
	fleet.node:post("/v1/cluster/members", { id = "b9", addr = "127.0.0.1:1" }, 201, harness.as("fleet:pw"))
	for _, name in ipairs { "a", "b" } do
		fleet.node:post("/v1/topics", { name = name, stateless = true, partitions = 1 }, 201)
	end
	fleet.sh:ok("(export -p; echo \"cd $PWD; PS1='$ '; yq() { echo yq-\\$1; }\") >rc")
	screen(c, 200, 50, function(terminal)
		terminal:wait("$")
		fn(terminal)
	end, "", ("bash --rcfile %s/rc"):format(c.dir))
end

local function action_of(fleet) return fleet.node:get("/v1/users/fleet", 200).json.grants[1].action end

describe("the REPL", function()
	Fleet.case("keeps the lines after a password prompt, and leaves those after quit to the shell", FLEET,
		function(fleet, c)
			in_shell(fleet, c, function(terminal)
				terminal:line("veena")
				terminal:prompt(30000)
				terminal:paste("users add carol\nprint(6 * 7)\n", true)
				terminal:wait("new password for carol:", 30000)
				terminal:line("a-password")
				terminal:wait("repeat the password:")
				terminal:line("a-password")
				terminal:wait("\n42\n", 30000)

				terminal:paste("quit\nyq after\n", true)
				terminal:wait("yq-after", 30000)
			end)
		end)
end)

describe("a question", function()
	Fleet.case("takes one line of a fed script, and only y or yes for consent", FLEET, function(fleet, c)
		in_shell(fleet, c, function(terminal)
			terminal:paste("veena topics delete a\nyq lost\nyq first\n", true)
			terminal:wait("yq-first", 30000)
			fleet.node:get("/v1/topics/a", 200)

			terminal:paste("veena topics delete a\nyes\nveena topics delete b\ny\nyq second\n", true)
			terminal:wait("yq-second", 30000)
			fleet.node:get("/v1/topics/a", 404)
			fleet.node:get("/v1/topics/b", 404)

			terminal:paste(("veena\n%s\nyes\nprint(6 * 7)\n"):format(LOCK_OUT), true)
			terminal:wait("\n42\n", 30000)
			assert.equal("observe", action_of(fleet))
		end)
	end)

	Fleet.case("is not skipped by what a person types while the command runs", FLEET, function(fleet, c)
		in_shell(fleet, c, function(terminal)
			-- The command has started once it opens the pipe, and waits for it.
			fleet.sh:ok("mkfifo pipe")
			terminal:line('veena users passwd fleet --user-password-file pipe; echo "end: $?"')
			local pipe = assert(io.open(c.dir .. "/pipe", "w"))
			terminal:line("yq early")
			terminal:wait("yq early")
			assert(pipe:write("another\n"):close())
			terminal:wait("end: 1", 30000)
			assert.matches("continue? [y/N]", terminal:text(), 1, true)
		end)
	end)

	Fleet.case("in the REPL is neither answered nor skipped by pasted lines", FLEET, function(fleet, c)
		in_shell(fleet, c, function(terminal)
			terminal:line("veena")
			terminal:prompt(30000)
			for _, as_keys in ipairs { true, false } do
				terminal:clear()
				terminal:paste("topics delete a\ny\nprint(6 * 7)\n", as_keys)
				if not as_keys then terminal:keys("Enter") end
				terminal:wait("[y/N]", 30000)
				terminal:line("n")
				terminal:wait("the rest of the block was not run")
				terminal:prompt()
				assert.not_matches("\n42\n", terminal:text())
				fleet.node:get("/v1/topics/a", 200)
			end

			terminal:clear()
			terminal:paste(LOCK_OUT .. "\nprint(6 * 7)\nprint(111", true)
			terminal:wait("continue? [y/N]", 30000)
			assert.equal("member", action_of(fleet))
			terminal:line("y")
			terminal:wait("\n42\n> print(111", 30000)
			terminal:line(" * 2)")
			terminal:wait("\n222\n")
			assert.equal("observe", action_of(fleet))
		end)
	end)
end)
