-- The dashboard keeps what a policy's author has typed, and reviews it as the command does.

local Fleet = require "cluster.fleet"
local Page = require "cluster.dashboard_page"
local browser = require "cluster.browser"
local harness = require "cluster.harness"

local FLEET = { timeouts = false, brokers = 3, topics = { { name = "t", partitions = 3, replicas = 2 } } }

local function layout(body)
	return ('--!veena 2\nreturn require("shipped.layout").with{\n  name = "mine",\n' ..
		"  forbids = function(plan, p, m)\n    %s\n  end,\n}\n"):format(body)
end

local function editor(page, script)
	return page.b:run('const editor = document.querySelector(".CodeMirror").CodeMirror; ' .. script)
end

-- Waits until the tab itself, and not only its heading, has loaded this version.
local function await_version(page, tab, version)
	page.b:run([[return import("./ui/draft.js").then(({ draftOf }) => { window.draftOf = draftOf; })]])
	page.b:wait("version " .. version, [[return draftOf("layout", arguments[0]).active.version === arguments[1] ]],
		tab, version)
end

local function type_in_source(page, node)
	local first = layout("return false")
	node:put("/v1/policies/layout", { source = first }, 200)
	page:go("policies/layout?tab=source", "layout.lua")
	assert.equal(first, page:source())
	editor(page, "editor.focus(); editor.setCursor(1, 0)")
	page.b:type("-- before")
	node:patch("/v1/policies/layout", { params = { max_per_broker = 50 } }, 200)
	await_version(page, "source", 2)
	page.b:type(" after" .. browser.ENTER)
	local typed = first:gsub("\n", "\n-- before after\n", 1)
	assert.equal(typed, page:source())
	page:lacks("has changed what you are editing") -- A parameter is no change of the source.

	page:press("Discard")
	page:sees("Undo discard")
	assert.equal(first, page:source())
	page:press("Undo discard")
	page:sees("-- before after", "ins")

	page:press("Apply")
	page:preview()
	node:put("/v1/policies/layout", { source = layout("return nil") }, 200)
	await_version(page, "source", 3)
	assert.same({ "Change the layout policy" }, page:texts("dialog[open] h2"))
	page:act("Change the layout policy", "now at version 3", function() end)
	page:sees("Version 3 has changed what you are editing")
	page:press("Apply")
	page:sees("Applying yours reverts this", "dialog")
	page:sees("return nil", "dialog ins")
	page:inspect("conflict")
	page:close_dialog()
	assert.equal(typed, page:source())
	editor(page, "while (editor.historySize().undo > 0) editor.undo()")
	assert.equal(first, page:source())
	page:press("Discard")
end

local function type_in_parameter(page, node)
	page:go("policies/layout?tab=params", "max_per_broker")
	await_version(page, "params", 3)
	page:fill("[aria-label=max_per_broker]", "1")
	local source = layout("return false"):gsub("return require", "local layout = require")
		.. "layout.params.a_new_first_row = 1\nreturn layout\n"
	node:put("/v1/policies/layout", { source = source }, 200)
	page:sees("a_new_first_row", "table")
	page.b:type("23")
	assert.same({ "max_per_broker", "123" },
		page.b:run("return [document.activeElement.ariaLabel, document.activeElement.value]"))
	page:press("Discard")
end

describe("the dashboard's editor", function()
	for _, name in ipairs { "chromium", "chromedriver" } do
		if not browser.find_program(name) then return pending("needs " .. name) end
	end

	Fleet.case("keeps the text, the focus and the undo history while other versions arrive", FLEET, function(fleet, c)
		Page.with(c, fleet.node, function(page)
			type_in_source(page, fleet.node)
			type_in_parameter(page, fleet.node)
		end)
	end)

	Fleet.case("reviews a source on random clusters, and marks a fault of the active one", FLEET, function(fleet, c)
		local source = layout('if p.partition > 6 then return m.tags.zone:match("x") end')
		Page.with(c, fleet.node, function(page)
			page:go("policies/layout?tab=source", "A template")
			page:edit(source)
			page:review("on a random cluster", "layout.lua:5:")
			page:inspect("random-clusters")
			assert.same({ "5" }, page:marked_lines())
			page:act("Change the layout policy", "Version 1 is active") -- As in the command, it is only a warning.
			page.b:wait("the mark goes with the review", "return !document.querySelector('.marked')")
			fleet.node:post("/v1/topics", { name = "large", partitions = 12 }, 201)
			page:sees("attempt to index a nil value", ".mark-text")
			assert.same({ "5" }, page:marked_lines())

			page:go("policies/admission?tab=source", "admission.lua")
			page:edit('--!veena 2\nreturn { admit = function(_, r) return r.op ~= "topic.delete", "no deletions" end }')
			page:press("Run once")
			page:sees("It would be accepted", "main .result")
			assert.not_matches("no deletions", page:texts("main .result")[1])
			page:fill("[name=subject]", '{"op": "topic.delete", "topic": "t"}')
			page:press("Run once")
			page:sees("It would be refused: no deletions", "main .result")
			page:press("Discard")
		end)
	end)

	harness.case("shows a request in flight, and its outcome, during an election", { steady = true }, function(c)
		local serving = c:follower()
		local others = {}
		for _, node in ipairs(c.nodes) do others[#others + 1] = node ~= serving and node or nil end
		local source = "--!veena 2\nreturn { admit = function() return true end }\n"
		Page.with(c, serving, function(page)
			page:go("policies/admission", "admission.lua") -- The first version must not switch the tab.
			page:edit(source)
			page:press("Apply")
			page:check_until_allowed()
			page:hold("^PUT .*/admission$")
			page.b:run("document.querySelector('dialog .primary').click()")
			page:sees("cannot be cancelled", "dialog")
			assert.same({}, page:texts("dialog button:enabled"))
			page.b:type(browser.ESCAPE:rep(3))
			page:sees("cannot be cancelled", "dialog[open]")

			for _, node in ipairs(others) do node:kill() end
			harness.eventually(60000, "no leader", function() return serving:status().leader == "" end)
			page:release()
			page:sees("Nothing was changed", "dialog")
			page:lacks("may have been applied")
			page:inspect("no-outcome")
			assert.equal(source, page:source())

			for _, node in ipairs(others) do node:start() end
			local leader = c:leader(60000)
			page:check_until_allowed()
			page:act("Change the admission policy", "Version 1 is active")
			assert.equal(source, leader:get("/v1/policies/admission", 200).body)

			page:edit(source .. "-- more\n")
			page:press("Apply")
			page:check_until_allowed()
			page:act("Change the admission policy", "did not respond", function() serving:kill() end)
			page:sees("-- more", "ins")
			assert.matches("may have been applied", page.b:run("return document.querySelector('dialog').textContent"))
		end)
	end)
end)
