-- A real browser, driven over WebDriver: chromium-driver starts Debian's chromium.
--
--   browser.with(c, function(b)
--     b:open("http://127.0.0.1:7942/")
--     b:wait("the table", "return document.querySelector('table') !== null")
--     b:shot("build/dashboard/table.png", { width = 1200, dark = true })
--   end)
--
-- Scripts run in the page and return values of JSON. Everything the browser writes lies in the cluster's folder; it
-- ends with the function, however that ends.

local mime = require "mime"
local harness = require "cluster.harness"
local http = harness.http

local browser = {}

local Browser = {}
Browser.__index = Browser

local START_MS, WAIT_MS = 60000, 30000 -- a cold start reads 300 MB, and others work on this machine

-- What chromium would ask the outside for at each start is switched off: nobody answers there.
local FLAGS = {
	"--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
	"--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--no-proxy-server", "--hide-scrollbars",
	"--remote-debugging-pipe", -- it ends when the driver does
}

local function output(command)
	local pipe = assert(io.popen(command))
	local text = pipe:read("a")
	pipe:close()
	return (text:gsub("%s+$", ""))
end

-- The path of a program, or nil if it is not installed.
function browser.find_program(name)
	return output("PATH=$PATH:/usr/sbin command -v " .. name):match(".+")
end

local function ask(port, method, path, body)
	local r = assert(http.request(port, method, path, body, nil, START_MS / 1000))
	if r.status ~= 200 then error(("%s %s: %s"):format(method, path, r.body), 3) end
	return r.json.value
end

function Browser:ask(method, path, body)
	return ask(self.port, method, ("/session/%s%s"):format(self.session, path), body)
end

function Browser:open(url)
	self:ask("POST", "/url", { url = url })
end

function Browser:run(script, ...)
	return self:ask("POST", "/execute/sync", { script = script, args = { ... } })
end

-- Until the script returns something true; then that. At the end of patience the page says what is there instead.
function Browser:wait(what, script, ...)
	local args = { ... }
	-- Polling inside the page costs far less CPU than one WebDriver request per attempt.
	script = ([[const test = () => { %s }, end = performance.now() + 1000;
		return new Promise(function poll(resolve) {
			const value = test();
			value || performance.now() > end ? resolve(value) : setTimeout(poll, 25, resolve);
		})]]):format(script)
	return harness.eventually(WAIT_MS, what, function()
		local value = self:run(script, table.unpack(args))
		if value and value ~= http.null then return value end
		return nil, self:run("return document.body.innerText.slice(0, 2000)")
	end)
end

-- Keys as a keyboard gives them, to whatever has the focus.
function Browser:type(text)
	local actions = {}
	for _, code in utf8.codes(text) do
		actions[#actions + 1] = { type = "keyDown", value = utf8.char(code) }
		actions[#actions + 1] = { type = "keyUp", value = utf8.char(code) }
	end
	self:ask("POST", "/actions", { actions = { { type = "key", id = "keyboard", actions = actions } } })
end
browser.TAB, browser.ENTER, browser.ESCAPE = utf8.char(0xE004), utf8.char(0xE007), utf8.char(0xE00C)

function Browser:devtools(command, params)
	return self:ask("POST", "/goog/cdp/execute", { cmd = command, params = params })
end

-- The page as somebody sees it who has a screen of this width and, maybe, a dark one.
function Browser:look(options)
	self:devtools("Emulation.setDeviceMetricsOverride", {
		width = options.width or 1200, height = options.height or 900, deviceScaleFactor = 1, mobile = false,
	})
	self:devtools("Emulation.setEmulatedMedia", {
		features = { { name = "prefers-color-scheme", value = options.dark and "dark" or "light" } },
	})
end

-- The whole page, as long as it is, or so much of it as `height` says, into a file.
function Browser:shot(path, options)
	self:look { width = options.width, dark = options.dark, height = 300 }
	local height = options.height or self:run("return document.documentElement.scrollHeight")
	self:look { width = options.width, dark = options.dark, height = math.min(math.max(height, 300), 4000) }
	local file = assert(io.open(path, "wb"))
	file:write((mime.unb64(self:ask("GET", "/screenshot"))))
	file:close()
end

-- What the page complained about: errors of its scripts, refused sources, failed requests.
function Browser:complaints()
	local texts = {}
	for _, entry in ipairs(self:ask("POST", "/se/log", { type = "browser" })) do
		if entry.level == "SEVERE" or entry.level == "WARNING" then texts[#texts + 1] = entry.message end
	end
	return texts
end

function browser.with(c, fn)
	local port = harness.proc.free_ports(1)[1]
	local pid = c:spawn { browser.find_program("chromedriver"), "--port=" .. port, out = c.dir .. "/chromedriver.log" }
	harness.eventually(START_MS, "chromedriver is ready", function()
		return ask(port, "GET", "/status").ready
	end)
	local args = { "--user-data-dir=" .. c.dir .. "/chromium", table.unpack(FLAGS) }
	if output("id -u") == "0" then args[#args + 1] = "--no-sandbox" end -- chromium does not start as root with it
	local self = setmetatable({ port = port, pid = pid }, Browser)
	self.session = ask(port, "POST", "/session", { capabilities = { alwaysMatch = {
		["goog:chromeOptions"] = { binary = browser.find_program("chromium"), args = args },
		["goog:loggingPrefs"] = { browser = "ALL" },
	} } }).sessionId
	local ok, err = xpcall(fn, debug.traceback, self)
	pcall(self.ask, self, "DELETE", "")
	if not ok then error(err, 0) end
end

return browser
