-- The tally must not let a failure pass: each way in which a program can fail is tried on it.

local function run(plan, options, wrapper)
	local dir = assert(io.popen("mktemp -d")):read("l")
	local file = assert(io.open(dir .. "/plan", "w"))
	file:write(plan, "\n")
	file:close()
	local pipe = assert(io.popen(("%s lua5.4 tests/tally.lua -j 2 %s -o %s %s/plan 2>&1; echo status $?")
		:format(wrapper or "", options or "", dir, dir)))
	local out = pipe:read("a")
	pipe:close()
	os.execute("rm -rf " .. dir)
	local line, status = out:match("([^\n]*)\nstatus (%d+)\n$")
	return line, status, out
end

local CMOCKA = "printf '[==========] 3 test(s) run.\\n[  PASSED  ] 3 test(s).\\n'"

describe("tally", function()
	it("runs groups side by side, then a waiting group, then a program marked alone", function()
		local path = os.tmpname()
		finally(function() os.remove(path) end)
		assert.equal("5 passed, 0 failed", (run((([[
			jobs 1
			exit! 20 alone grep last @
			exit 20 first until grep other @; do sleep 0.05; done; echo first >>@
			exit 20 second grep first @ && echo second >>@
			jobs 1
			exit 20 other echo other >>@
			wait 1
			exit 20 last grep second @ && echo last >>@]]):gsub("@", path)))))
	end)

	it("gives a group the slots that the group above no longer needs", function()
		local path = os.tmpname()
		finally(function() os.remove(path) end)
		assert.equal("4 passed, 0 failed", (run((([[jobs 1
			exit 20 first true
			exit 20 second echo second >>@
			more 1
			exit 20 waiting until grep last @; do sleep 0.05; done
			exit 20 last grep second @ && echo last >>@]]):gsub("@", path)))))
	end)

	it("selects suites and programs, and rejects an unknown name", function()
		local plan = "exit 5 a/1 true\nexit 5 a/2 true\nexit 5 b/1 true\nexit 5 b/2 false"
		assert.equal("3 passed, 0 failed", (run(plan, "-s a -s b/1")))
		assert.equal("2", (select(2, run(plan, "-s a -s c"))))
	end)

	it("ends the running programs at Ctrl-C", function()
		local path = os.tmpname()
		finally(function() os.remove(path) end)
		local in_own_group = [[setsid -w env --default-signal=INT sh -c 'export GROUP=$$; exec "$@"' sh]]
		local _, status = run("exit 60 a kill -INT -$GROUP; sleep 30; echo finished >" .. path, "", in_own_group)
		assert.not_equal("0", status)
		assert.is_nil(io.lines(path)())
	end)

	it("resumes with the programs that failed or skipped a test", function()
		local path = os.tmpname()
		finally(function() os.remove(path) end)
		local plan = "exit 5 a/1 true\nexit 5 a/2 false\nexit 5 a/3 echo skipped: no tool"
		assert.equal("1 passed, 1 failed, 1 skipped", (run(plan, "-r " .. path)))
		local line, _, out = run(plan, "-r " .. path)
		assert.equal("0 passed, 1 failed, 1 skipped", line)
		assert.matches("earlier a/1", out)
	end)

	-- The sums and the form of the last line.
	it("adds up what the programs say", function()
		local line, status = run(table.concat({
			"cmocka 5 a " .. CMOCKA,
			"busted 5 b echo '2 successes / 0 failures / 0 errors / 0 pending : 0.1 seconds'",
			"counts! 5 c echo '7 passed, 0 failed'",
			"exit 5 d true",
		}, "\n"))
		assert.equal("13 passed, 0 failed", line)
		assert.equal("0", status)
	end)

	it("begins the next as soon as any has ended", function()
		local path = os.tmpname()
		local line = run(table.concat({
			"exit 20 first while test -e " .. path .. "; do sleep 0.1; done", "exit 20 second true", "exit 20 third rm " .. path,
		}, "\n"))
		assert.equal("3 passed, 0 failed", line)
	end)

	it("shows what was measured", function()
		local _, _, out = run("exit 5 a printf 'noise\\n# 5 ms\\n'")
		assert.truthy(out:find("# 5 ms\n", 1, true))
		assert.is_nil(out:find("noise", 1, true))
	end)

	it("counts by suite and shows skips with their reasons", function()
		local line, status, out = run(table.concat({
			"cmocka 5 unit/a printf '[==========] 3 test(s) run.\\n[  SKIPPED ] 1 test(s), listed below:\\n'",
			"cmocka 5 unit/b echo '[==========] tests: 13 test(s) run.'",
			"busted 5 cluster/c printf '0 successes / 0 failures / 0 errors / 1 pending\\n\\nPending -> c @ 1\\nno history\\n'",
			"exit 5 lint/d echo 'skipped: no eslint'",
		}, "\n"))
		assert.same({ "15 passed, 0 failed, 3 skipped", "0" }, { line, status })
		assert.matches("\nunit +15 +0 +1 ", out)
		assert.matches("skipped: no history", out)
		assert.matches("skipped: no eslint", out)
	end)

	it("repeats each failure's message after the last program", function()
		local _, _, out = run([[
			busted 5 a seq 100 150; printf 'Error -> a @ 1\nthe cause\n'; seq 200 250; exit 1
			exit 5 b seq 300 350; exit 1
			exit! 5 last true]])
		local recap = out:match("\nok +last(.*)\nsuite ")
		assert.matches("\na failed; see %S+/a%.log\n +Error %-> a @ 1\n +the cause\n", recap)
		assert.matches("\nb failed; see %S+/b%.log\n +337\n.* 350\n", recap)
		assert.is_nil(recap:find(" 250\n"))
	end)

	it("keeps the end of a long line in that message", function()
		local _, _, out = run([[
			exit 5 a printf 'command %0900d: the cause\n' 0; exit 1
			exit! 5 last true]])
		assert.matches("\n +command 0+ %.%.%. 0+: the cause\n", out:match("\nok +last(.*)"))
	end)

	-- One case for each way to fail: said by the output, by the status, or by what is missing.
	local failures = {
		["a failed cmocka test"] = { "cmocka 5 a printf '[==========] 3 test(s) run.\\n[  PASSED  ] 2 test(s).\\n"
			.. "[  FAILED  ] 1 test(s), listed below:\\n'; exit 1", "2 passed, 1 failed" },
		["a leak found after all tests passed"] = { "cmocka 5 a " .. CMOCKA .. "; exit 23", "3 passed, 1 failed" },
		["a crash"] = { "cmocka 5 a kill -SEGV $$", "0 passed, 1 failed" },
		["a program that says nothing"] = { "cmocka 5 a true", "0 passed, 1 failed" },
		["a program that tests nothing"] = { "counts 5 a echo '0 passed, 0 failed'", "0 passed, 1 failed" },
		["a program that is not there"] = { "cmocka 5 a /nonexistent/program", "0 passed, 1 failed" },
		["a program that hangs"] = { "cmocka 1 a " .. CMOCKA .. "; sleep 20", "3 passed, 1 failed" },
		["a busted error"] = { "busted 5 a echo '2 successes / 1 failure / 1 error / 0 pending : 0 seconds'; exit 2",
			"2 passed, 2 failed" },
		["a bad exit status"] = { "exit 5 a false", "0 passed, 1 failed" },
	}
	for what, case in pairs(failures) do
		it("counts " .. what, function()
			local line, status = run(case[1])
			assert.equal(case[2], line)
			assert.equal("1", status)
		end)
	end
end)
