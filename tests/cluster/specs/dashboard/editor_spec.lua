-- The dashboard's policy editor in Chromium. With SHOTS=DIRECTORY in the environment, the test saves screenshots there.

local Page = require "cluster.dashboard_page"
local browser = require "cluster.browser"
local folder = require "cluster.policy_folder"
local harness = require "cluster.harness"
local shell = require "cluster.shell"

local FAILING = [[
--!veena 2
return require("shipped.layout").with{
  name = "disks",
  forbids = function(plan, p, m)
    return m.tags.disk:lower() == "hdd"
  end,
}
]]

local function open_template(page, kind)
	page:go(("policies/%s?tab=source"):format(kind), "A template")
	local template = page:source()
	assert.matches(('require("shipped.%s").with{'):format(kind), template, 1, true)
	assert.is_true(select(2, template:gsub("\n", "")) <= 15)
	assert.equal(harness.read(("policies/%s.lua"):format(kind)), page:source("Built-in source"))
	page:inspect("editor-" .. kind)
	return template
end

local function mark_errors(page)
	page:edit("--!veena 2\nlocal x = = 1\nreturn {}\n")
	page:press("Run once")
	page:sees("unexpected symbol", ".mark-text")
	assert.same({ "2" }, page:marked_lines())
	page:edit(FAILING)
	page.b:wait("the mark goes with the edit", "return !document.querySelector('.marked, .mark-text')")
	page:press("Apply")
	page:sees("attempt to index a nil value", "dialog .bad")
	page:close_dialog()
	assert.same({ "5" }, page:marked_lines())
	page:inspect("editor-error")
	page:edit((FAILING:gsub("m.tags.disk:lower%(%)", "m.site_")))
	page:press("Simulate")
	page:sees("did you mean 'site'", ".mark-text.warn")
end

local function type_and_apply(page, node, template)
	page:press("Discard")
	harness.eventually(10000, "the template", function() return page:source() == template end)
	-- The page renders again after each key, and the cursor must stay where it is.
	page.b:run([[const editor = document.querySelector(".CodeMirror").CodeMirror; editor.focus(); editor.setCursor(1, 0)]])
	page.b:type("-- one" .. browser.ENTER)
	page.b:wait("the render", "return document.querySelector('main .apply .primary:enabled')?.innerText")
	page.b:type("-- two" .. browser.ENTER .. browser.TAB)
	assert.equal("Built-in source", page.b:run("return document.activeElement.ariaLabel"))
	page:review("Brokers: 0 moves", "Checked on")
	page:inspect("editor-dialog")
	assert.same({}, folder.versions(node))
	assert.not_matches("warning", page:act("Change the layout policy", "run veena policy undo 1"):lower())
	assert.equal(template:gsub("\n", "\n-- one\n-- two\n", 1), node:get("/v1/policies/layout", 200).body)
	page:sees("File or built-in policy")
	page:lacks("A template")
end

local function review_liveness(page)
	local template = open_template(page, "liveness")
	page:edit(template .. "-- as it is\n")
	page:review("Brokers: 0 moves", "Verdicts on b1. If silent: dead, after 12", "If slow: set_aside for 720 s",
		"Checked on")
	assert.same({}, page:texts("dialog .warn"))
	page:inspect("editor-verdicts")
	page:close_dialog()
	page:edit((template:gsub('"my_rule"', '"slow"'):gsub("  applies = .*", "  decide = function(_, _, evidence)\n" ..
		"    return evidence.slow and evidence.slow.wait > 2 and nil\n  end,\n}\n")))
	page:review("the liveness policy fails if b1 is slow")
	page:close_dialog()
	assert.same({ "7" }, page:marked_lines())
	page:edit('--!veena 2\nreturn require("shipped.liveness").with{ name = "slow" }')
	page:press("Apply")
	page:sees("drops the built-in rule slow", "dialog .warn")
	page:close_dialog()
	page:press("Discard")
	page:go("policies/liveness", "held up writes for this long") -- The parameters keep their descriptions.
end

local function review_rebalance(page)
	page:edit((open_template(page, "rebalance"):gsub("return true", "return false")))
	page:review("Brokers: 0 moves", "Checked on")
	assert.same({}, page:texts("dialog .warn"))
	page:close_dialog()
	page:press("Discard")
end

local function fail_to_load_codemirror(page)
	page:go("policies/layout?tab=source", "layout.lua")
	page.b:devtools("Network.enable", { maxTotalBufferSize = 0 })
	page.b:devtools("Network.setBlockedURLs", { urls = { "*/codemirror.*" } })
	page.b:ask("POST", "/refresh", "{}")
	page:sees("The editor could not be loaded", "code-editor")
end

describe("the policy editor", function()
	harness.case("names CodeMirror when the build lacks it", { nodes = 1, start = false }, function(c)
		local make = "MAKEFLAGS= make -s -C %s B=$PWD CODEMIRROR=%s $PWD/gen/codemirror.js $PWD/gen/codemirror.css"
		shell(c):exits(2, make:format(os.getenv("PWD"), "/absent"), "install libjs-codemirror, or set CODEMIRROR")
	end)

	for _, name in ipairs { "chromium", "chromedriver" } do
		if not browser.find_program(name) then return pending("needs " .. name) end
	end
	harness.case("opens a template, marks errors, and applies after a dialog", folder.options(), function(c)
		local node = folder.setup(c)
		local policy = node:get("/", 200).headers["content-security-policy"]
		assert.matches("^default%-src 'none'; script%-src 'self'; style%-src 'self';", policy)
		browser.with(c, function(b)
			local page = setmetatable({ b = b }, Page)
			b:open(("http://%s@127.0.0.1:%d/"):format(c.credentials, node.http_port))
			local template = open_template(page, "layout")
			assert.equal("return", page:texts(".cm-keyword")[1])
			assert.equal("1", page:texts(".CodeMirror-code .CodeMirror-linenumber")[1])
			mark_errors(page)
			type_and_apply(page, node, template)
			review_liveness(page)
			review_rebalance(page)
			-- The failed requests were deliberate; a script error or a blocked source is not.
			for _, message in ipairs(b:complaints()) do assert.matches("/v1/.*Failed to load resource", message) end
			fail_to_load_codemirror(page)
		end)
	end)
end)
