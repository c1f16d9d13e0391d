-- A program in tmux, which is the terminal: tests type keys, and read the screen as a person sees it.

local harness = require "cluster.harness"

local VEENA = os.getenv("VEENA") or "build/veena"

local Screen = {}
Screen.__index = Screen

local function quoted(text) return "'" .. text:gsub("'", "'\\''") .. "'" end

local function shell(command)
	local pipe = assert(io.popen(command .. " 2>&1"))
	local text = pipe:read("a")
	pipe:close()
	return text
end

local function open_screen(c, columns, lines, words, program)
	local self = setmetatable({ name = "veena-" .. harness.proc.free_ports(1)[1], c = c }, Screen)
	local urls = {}
	for i, node in ipairs(c.nodes) do urls[i] = "http://127.0.0.1:" .. node.http_port end
	shell(("env -u TMUX HOME=%s tmux -L %s -f /dev/null new-session -d -x %d -y %d 'NO_COLOR=1 %s %s'"):format(
		c.dir, self.name, columns, lines, program or VEENA .. " --url " .. table.concat(urls, ","), words or ""))
	return self
end

function Screen:tmux(words) return shell(("tmux -L %s %s"):format(self.name, words)) end
function Screen:close() self:tmux("kill-server") end
function Screen:text() return self:tmux("capture-pane -p") end
function Screen:keys(...)
	for _, key in ipairs { ... } do self:tmux("send-keys " .. quoted(key)) end
end
function Screen:type(text) self:tmux("send-keys -l -- " .. quoted(text)) end
function Screen:line(text)
	self:type(text)
	self:keys("Enter")
end

-- With `as_keys`, the terminal is one that does not mark pasted text.
function Screen:paste(text, as_keys)
	self:tmux(("set-buffer -- %s \\; paste-buffer %s"):format(quoted(text), as_keys and "" or "-p"))
end

function Screen:wait(what, ms)
	harness.eventually(ms or 8000, what, function()
		local text = self:text()
		return text:find(what, 1, true) ~= nil, text
	end)
end

-- What is typed before the prompt is there may be dropped, or belong to the line before.
function Screen:prompt(ms)
	harness.eventually(ms or 8000, "an empty prompt", function()
		local text = self:text()
		return text:match("([^\n]*)\n*$") == ">", text
	end)
end
function Screen:interrupt()
	self:keys("C-c")
	self:prompt()
end

-- Waits until the screen is empty except for the prompt.
function Screen:wait_for_only(prompt, ms)
	harness.eventually(ms or 8000, "an empty screen", function()
		local text = self:text()
		return text:match("^(.-)\n*$") == prompt, text
	end)
end

function Screen:clear()
	self:prompt()
	self:keys("C-l")
	self:wait_for_only(">")
end

-- Pastes `input` on an empty screen and runs it. Returns the lines between it and the next prompt.
function Screen:run(input, ms)
	self:clear()
	self:paste(input)
	-- The input is drawn line by line. The terminal wraps it and expands its tabs, so white space is ignored.
	local typed = harness.eventually(8000, "the whole input", function()
		local text = self:text():gsub("\n+$", "")
		return text:gsub("%s", "") == ">" .. input:gsub("%s", "") and text, text
	end)
	self:keys("Enter")
	self:prompt(ms)
	return self:text():sub(#typed + 1):match("^\n*(.-)\n?>\n*$")
end

-- Calls fn(screen) while `veena WORDS` runs, or `program`.
return function(c, columns, lines, fn, words, program)
	local screen = open_screen(c, columns, lines, words, program)
	local ok, err = xpcall(fn, function(e)
		return (type(e) == "table" and e.message or tostring(e)) .. "\n" .. screen:text()
	end, screen)
	screen:close()
	if not ok then error(err, 0) end
end
