-- Drives the dashboard in a browser. With SHOTS=DIRECTORY in the environment, `inspect` saves screenshots there.

local assert = require "luassert"
local browser = require "cluster.browser"
local harness = require "cluster.harness"

local SHOTS = os.getenv("SHOTS")

local Page = {}
Page.__index = Page

-- Waits until an element's text, with its white space collapsed, contains `text`.
function Page:sees(text, selector)
	self.b:wait(text, [[const [text, selector] = arguments;
		return document.querySelector(selector)?.innerText.replace(/\s+/g, " ").includes(text)]], text, selector or "body")
end

function Page:lacks(text)
	assert.is_nil(self.b:run("return document.body.innerText"):find(text, 1, true), text)
end

function Page:loaded()
	self.b:wait("all data", "return !document.querySelector('[aria-busy]')")
end

function Page:go(route, text)
	self.b:run("location.hash = arguments[0]", "#/" .. route)
	self:sees(text)
end

function Page:texts(selector)
	return self.b:run("return [...document.querySelectorAll(arguments[0])].map((e) => e.innerText)", selector)
end

-- Focuses a link or button and presses Enter.
function Page:press(label)
	self.b:wait(label, [[const found = [...document.querySelectorAll("main a, main button:enabled")]
		.find((e) => [e.innerText, e.ariaLabel].includes(arguments[0]));
		found?.focus(); return Boolean(found)]], label)
	self.b:type(browser.ENTER)
end

function Page:close_dialog()
	self.b:type(browser.ESCAPE)
	self.b:wait("the dialog closes", "return !document.querySelector('dialog').open")
end

-- Presses the dialog's button once the preview has enabled it, and closes the dialog after the result. Returns the
-- preview's text.
function Page:act(title, result, meanwhile)
	self.b:wait(title, [[const found = document.querySelector("dialog .primary:enabled");
		found?.focus(); return found?.innerText === arguments[0];]], title)
	local preview = self:texts("dialog .result")[1]
	if meanwhile then meanwhile() end
	self.b:type(browser.ENTER)
	self:sees(result, meanwhile and "dialog .bad" or "dialog .good")
	self:close_dialog()
	return preview
end

-- Waits for the dialog's preview, and returns its text.
function Page:preview()
	return self.b:wait("the preview", [[const result = document.querySelector("dialog[open] .result:not([aria-busy])");
		return result?.innerText]])
end

-- Presses Apply until the review has all the texts, because a busy machine can use up the time limits.
function Page:review(...)
	local texts = { ... }
	harness.eventually(180000, "a review with " .. table.concat(texts, ", "), function()
		self:press("Apply")
		local preview = self:preview()
		for _, text in ipairs(texts) do
			if not preview:find(text, 1, true) then
				self:close_dialog()
				return nil, preview
			end
		end
		return true
	end)
end

-- Repeats the preview while it is refused, as it is until the page has loaded another author's version.
function Page:check_until_allowed()
	self.b:wait("an allowed preview", [[[...document.querySelectorAll("dialog button")]
		.find((e) => e.innerText === "Check again")?.click();
		return Boolean(document.querySelector("dialog .primary:enabled"))]])
end

-- Returns the text of the editor with this label, by default of the policy's source.
function Page:source(label)
	return self.b:wait("the editor", [[const area = document.querySelector(`[aria-label="${arguments[0]}"]`);
		return area?.closest(".CodeMirror")?.CodeMirror.getValue()]], label or "Source")
end

function Page:marked_lines()
	return self.b:run([[return [...document.querySelectorAll(".marked")]
		.map((e) => e.parentNode.querySelector(".CodeMirror-linenumber").innerText)]])
end

-- Holds back the page's requests whose method and URL match a regular expression, until Page:release.
function Page:hold(pattern)
	self.b:run([[const [original, pattern] = [window.fetch, new RegExp(arguments[0])];
		const { promise, resolve } = Promise.withResolvers();
		window.held = 0;
		window.release = () => { window.fetch = original; resolve(); };
		window.fetch = async (url, options) => {
			if (!pattern.test(`${options.method} ${url}`)) return original(url, options);
			window.held++;
			await promise;
			return original(url, { ...options, signal: undefined });
		};]], pattern)
end

function Page:release()
	self.b:run("window.release()")
end

-- Replaces the text in the policy editor, as a paste would.
function Page:edit(text)
	self.b:wait("the editor", [[const area = document.querySelector("[aria-label=Source]");
		const editor = area?.closest(".CodeMirror")?.CodeMirror;
		area?.focus(); editor?.execCommand("selectAll"); return Boolean(editor)]])
	self.b:devtools("Input.insertText", { text = text })
	self.b:wait("the edit", "return document.querySelector('main .apply .primary:enabled')?.innerText")
end

function Page:fill(selector, text)
	self.b:wait(selector, "const e = document.querySelector(arguments[0]); e?.focus(); e?.select(); return !!e", selector)
	self.b:devtools("Input.insertText", { text = text })
end

-- Checks what every view must satisfy.
function Page:inspect(name)
	self:loaded()
	assert.same({}, self.b:run([[return [...document.querySelectorAll("main img"),
		...document.body.innerText.matchAll(/undefined|NaN|\[object|(?<![\w.,]|of )1 (move|member|shard)s/g)].map(String)]]))
	self.b:look { width = 390 }
	assert.same({}, self.b:run([[return [...document.querySelectorAll("html, .card")]
		.filter((e) => e.scrollWidth > e.clientWidth).map((e) => e.innerText.slice(0, 40))]]), name .. " overflows")
	assert.same({}, self.b:run([[return [...document.querySelectorAll("td button")]
		.filter((e) => e.getBoundingClientRect().right > e.closest(".scroll").getBoundingClientRect().right)
		.map((e) => e.innerText)]]), name .. " hides a button")
	assert.same({}, self.b:run([[return [...document.querySelectorAll("main td")]
		.filter((e) => e.textContent && !e.closest("details:not([open])") && !e.checkVisibility())
		.map((e) => e.textContent)]]), name .. " hides a cell")
	if SHOTS then
		self.b:shot(("%s/%s-narrow.png"):format(SHOTS, name), { width = 390, dark = true })
		self.b:shot(("%s/%s.png"):format(SHOTS, name), { width = 1200 })
	end
	self.b:look { width = 1200 }
end

-- Runs `test` with a page that shows this server's dashboard. The page may log failed requests, but no other error.
function Page.with(c, node, test, credentials)
	browser.with(c, function(b)
		credentials = credentials or c.credentials
		b:open(("http://%s127.0.0.1:%d/"):format(credentials and credentials .. "@" or "", node.http_port))
		test(setmetatable({ b = b }, Page))
		for _, message in ipairs(b:complaints()) do assert.matches("/v1/.*Failed to load resource", message) end
	end)
end

return Page
