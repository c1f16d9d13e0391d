-- The command's client, or with the argument "library" the member library, under situations.py.

local client = require "veena.client"

local function describe(command)
	if command == "write" or command == "beat" or command == "register" then return "POST", "/v1/" .. command, {} end
	return "GET", "/v1/read"
end

local function respond(body, problem)
	print(body and body.node or "error " .. tostring(problem))
	io.stdout:flush()
end

if ... ~= "library" then
	for command in io.lines() do
		local body, failure = client.try(client.current.call, client.current, describe(command))
		respond(body, failure and failure.message)
	end
	return
end

local api = require "veena.member.api"
local loop = require "veena.member.loop"
local uv = require "luv"

local function watch()
	while true do
		api.request("watch", "GET", "/v1/watch", { on_body = function() return true end })
		loop.sleep(0.1)
	end
end

loop.run(function()
	local input = assert(uv.new_pipe())
	input:open(0)
	while true do
		local _, line = loop.await(function(done) input:read_start(done) end)
		input:read_stop()
		local command = line and line:match("%a+")
		if not command then
			return
		elseif command == "watch" then
			loop.spawn(watch)
			respond { node = "started" }
		elseif command == "call" then -- A member's own code can use the command's client too.
			local body, failure = client.try(client.current.call, client.current, describe("write"))
			respond(body, failure and failure.message)
		else
			local method, path, body = describe(command)
			api.session = command == "beat" and "1" or nil
			local result, _, message = api.request(command, method, path,
				{ body = body, timeout_s = 2, keeps_lease = command == "beat" or command == "register" })
			respond(result, message)
		end
	end
end)
