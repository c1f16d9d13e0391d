-- What the annotation lint reports, and what it leaves alone.

local function lint(source)
	local path = os.tmpname()
	assert(assert(io.open(path, "w")):write(source)):close()
	local pipe = io.popen("lua5.4 tests/lint/annotations.lua " .. path .. " 2>&1")
	local out = pipe:read("a")
	local ok = pipe:close()
	os.remove(path)
	assert.equal(out == "", ok == true)
	return out:match(":(%d.*)\n") or out
end

describe("the annotation lint", function()
	it("reports each way to export a function", function()
		assert.equal("2: m.f lacks @param a, @return", lint("local m\nfunction m.f(a) return a end\n"))
		assert.equal("1: m:f lacks @param ...", lint("function m:f(...) end\n"))
		assert.equal("2: m.f lacks @param b", lint("---@param a any\nm.f = function(a,\n  b) end\n"))
		assert.equal("1: the module's function lacks @return", lint("return function() if x then return 1 end end\n"))
		for _, export in ipairs { "return f", "return { g = f }", "m.g = f" } do
			assert.equal("1: f lacks @param a", lint("local function f(a) end\n" .. export .. "\n"))
		end
		assert.equal("3: m.f lacks @param a", lint("---@param a any\n\nfunction m.f(a) end\n"))
	end)

	it("accepts annotated and private functions, and ignores strings and comments", function()
		assert.equal("", lint("---@param a? string\n---@return string?\nfunction m.f(a, _) return a end\n"))
		assert.equal("", lint("local function f(a) return a end\nreturn { g = f(1) }\n"))
		assert.equal("", lint("function m.f() g(function() return 1 end) if x then return end end\nreturn m\n"))
		assert.equal("", lint("function m.f() g('\\' return 1', [=[\nfunction m.g(a)]=]) -- return 2\nend\n"))
	end)
end)
