-- A passing week shows none of these faults, so this checks that the ledger would notice them.

local Ledger = require "journeys.ledger"

local function ledger_of(lines)
	local ledger = Ledger.new()
	for _, line in ipairs(lines) do ledger:add(line) end
	return ledger
end

local function stall_problem(...)
	local ledger = ledger_of { "0 http web/0 ok 200", ... }
	ledger:check_stalls(30)
	return ledger.problems[1]
end

describe("the journeys' ledger", function()
	it("rejects `healthy` after 15 seconds of a stall, whether or not the stall has ended", function()
		assert.is_nil(stall_problem("14 health n1 healthy"))
		assert.matches("web/0 had been stalled for 16", stall_problem("16 health n1 healthy"))
		assert.truthy(stall_problem("16 health n1 healthy", "20 http web/0 ok 200"))
		assert.is_nil(stall_problem("20 http web/0 ok 200", "21 health n1 healthy"))
	end)

	it("does not count errors or another shard's work as progress", function()
		assert.truthy(stall_problem("10 http web/0 error 500", "10 http web/1 ok 200", "16 health n1 healthy"))
	end)

	it("lets clients reconnect after a reported outage", function()
		assert.is_nil(stall_problem("18 health n1 critical", "22 health n1 healthy"))
		assert.truthy(stall_problem("18 health n1 critical", "24 health n1 healthy"))
	end)

	it("does not let one server's verdict excuse another's", function()
		assert.truthy(stall_problem("18 health n1 critical", "19 health n2 healthy"))
	end)

	it("requires `healthy` at rest, and at least one sample", function()
		local ledger = ledger_of { "1 health n1 degraded slow", "2 health n1 healthy", "3 health n1 error refused" }
		assert.is_nil(ledger:find_wrong_health(2, true))
		assert.equal("health was degraded at 1.00, while everything worked: slow", ledger:find_wrong_health(1, true))
		assert.equal("no server reported its health", ledger:find_wrong_health(3, true))
	end)

	it("finds missing and changed writes of earlier steps, once", function()
		local ledger = ledger_of { "1 produce t/0 ok 0 a", "2 produce t/0 ok 1 b", "3 produce t/0 ok 2 c",
			"9 produce t/0 ok 3 d" }
		ledger:begin_step()
		local stream, stored = ledger.streams["produce t/0"], { ["0"] = "a", ["1"] = "x" }
		assert.equal(2, #Ledger.find_lost(stream, stored, 5))
		assert.equal(0, #Ledger.find_lost(stream, stored, 5))
		assert.equal(6, ledger:longest_pauses(15).produce)
	end)

	it("lets a crash lose only the writes without WAIT just before it, on the shards that it touched", function()
		local function problem(client, stored, shards)
			local ledger = ledger_of { "90 " .. client .. " c/0 ok old v", "99 " .. client .. " c/0 ok last v",
				"110 " .. client .. " c/0 ok next v" }
			if shards then ledger:note_crash(100, 101, shards) end
			ledger:audit(ledger.streams[client .. " c/0"], stored, 120)
			return ledger.problems[1]
		end
		local touched, without_last = { ["c/0"] = true }, { old = "v", next = "v" }
		assert.is_nil(problem("no-wait", without_last, touched))
		assert.equal("no-wait c/0 lost 1 writes, first old from 90.00", problem("no-wait", { next = "v" }, touched))
		assert.equal("no-wait c/0 lost 1 writes, first next from 110.00", problem("no-wait", { old = "v" }, touched))
		assert.truthy(problem("no-wait", without_last, { ["c/1"] = true }))
		assert.truthy(problem("no-wait", without_last))
		assert.truthy(problem("wait", without_last, touched))
	end)

	it("rejects a pause above the client's limit, even if health is degraded or silent", function()
		local function problems(now, ...)
			local ledger = ledger_of { "0 http web/0 ok 200", "1 health n1 degraded", ... }
			ledger:check_pauses(now, { http = 6 })
			return ledger.problems
		end
		assert.same({}, problems(10, "5 http web/0 ok 200"))
		assert.same({ "http web/0 paused for 170.0 s from 0.00; the limit is 6 s" },
			problems(180, "170 http web/0 ok 200"))
		assert.same({ "http web/0 paused for 7.0 s from 5.00; the limit is 6 s" }, problems(12, "5 http web/0 ok 200"))
	end)

	it("finds work under an outdated fencing token", function()
		local ledger = ledger_of { "1 jobs jobs/0 ok 7 1 2", "2 jobs jobs/0 ok 8 1 2", "3 jobs jobs/0 ok 7 1 2" }
		assert.same({ "jobs/0 had two owners at 3.00" }, ledger.problems)
	end)

	it("finds a shard that outlives a growth, or keeps its token", function()
		local ledger = ledger_of { "1 jobs jobs/0 ok 7 1 2", "2 jobs jobs/2 ok 9 1 3", "3 jobs jobs/1 ok 6 1 2",
			"4 jobs jobs/0 ok 7 1 3", "5 jobs jobs/1 ok 8 1 3" }
		assert.same({ "jobs/1 still ran as one of 2 at 3.00", "jobs/0 had a token from before the growth at 4.00" },
			ledger.problems)
	end)
end)
