-- Writes an overlay for `go build` that adds the faults of faults.lua. The variable BROKEN_RULE then selects one.
-- It also lets `make limp` slow down the broker's disk and fail its resolver.
--
--   lua5.4 overlay.lua SOURCE_TREE OUTPUT_DIR

local SWITCH = [[
package %s
import ("fmt"; "os"; "sync")
var brokenRule = os.Getenv("BROKEN_RULE")
var cache sync.Map
// cached returns the first value that it was given for this key.
func cached[T any](value T, key ...any) T {
	first, _ := cache.LoadOrStore(fmt.Sprintf("%%T %%v", value, key), value)
	return first.(T)
}
]]

local tree, out = ...
local texts, packages, entries = {}, {}, {}

local function add(path, text)
	local copy = out .. "/" .. path:gsub("/", "_")
	assert(assert(io.open(copy, "wb")):write(text)):close()
	entries[#entries + 1] = ("%q: %q"):format(tree .. "/contrib/go/" .. path, copy)
end

local function edit(rule, path, old, new)
	local text = texts[path] or assert(io.open(tree .. "/contrib/go/" .. path)):read("a")
	local from, to = text:find(old, 1, true)
	assert(from and not text:find(old, to + 1, true), ("%s: %s must contain %q once"):format(rule, path, old))
	new = new:gsub("BROKEN", ("(brokenRule == %q)"):format(rule)):gsub("@", function() return old end)
	texts[path] = text:sub(1, from - 1) .. new .. text:sub(to + 1)
	packages[path:match("^(.*)/")] = text:match("\npackage (%w+)") or text:match("^package (%w+)")
end

for _, row in ipairs(dofile(tree .. "/tests/conformance/faults.lua")) do
	for i = 4, #row, 3 do edit(row[2], table.unpack(row, i, i + 2)) end
end
local hooks = assert(io.open(tree .. "/tests/limp/hooks.go.in")):read("a")
for path, change in pairs {
	["cmd/example-broker/log.go"] = { "([%w.]*file)%.Sync%(%)", "flushWithFaults(%1)" },
	["member/disk.go"] = { "([%w.]*file)%.Sync%(%)", "flushWithFaults(%1)" },
	["client/dialer.go"] = { "net%.LookupHost", "lookupWithFaults" },
} do
	local before = texts[path] or assert(io.open(tree .. "/contrib/go/" .. path)):read("a")
	local text, count = before:gsub(table.unpack(change))
	assert(count > 0, ("%s must contain %s"):format(path, change[1]))
	texts[path] = text
	add(path:match("^.*/") .. "hooks.go", ("package %s\n%s"):format(("\n" .. text):match("\npackage (%w+)"), hooks))
end
for path, text in pairs(texts) do add(path, text) end
for dir, name in pairs(packages) do
	add(dir .. "/broken.go", SWITCH:format(name))
end
local overlay <close> = assert(io.open(out .. "/overlay.json", "wb"))
assert(overlay:write('{"Replace": {', table.concat(entries, ", "), "}}\n"))
