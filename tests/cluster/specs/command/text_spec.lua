-- Encodings of users' files, the width of text, and the paths, dates and URLs that the command handles itself.

local Fleet = require "cluster.fleet"
local harness = require "cluster.harness"
local shell = require "cluster.shell"

local SERVER = { servers = { nodes = 1, alone = true }, timeouts = false }
local NO_SERVER = { nodes = 1, start = false }
local WIDE = "決済\u{1F600}"

local function save(sh, name, encoding, text)
	sh:write("plain", "\u{FEFF}" .. text:gsub("\n", "\r\n"))
	sh:ok(("iconv -f UTF-8 -t %s plain >%s"):format(encoding, name))
end

local function run(sh, script, variables)
	sh:write("script.lua", script)
	return sh:ok((variables or "") .. " veena run script.lua")
end

describe("a file with a byte order mark", function()
	Fleet.case("has the same text in every encoding, for every command", SERVER, function(fleet)
		local sh = fleet.sh
		sh:ok("mkdir -p p/lib .config/veena")
		for i, encoding in ipairs { "UTF-8", "UTF-16LE", "UTF-16BE", "UTF-32LE" } do
			local text = WIDE .. i
			save(sh, "dump", encoding, ('{"kind": "topic", "name": "t%d", "labels": {"team": "%s"}}\n'):format(i, text))
			sh:ok(("veena load dump && veena topics get t%d"):format(i), text)
			save(sh, "schema", encoding, ('{"title": "%s"}\n'):format(text))
			sh:ok(("veena topics create s%d --schema @schema && veena dump"):format(i), ('"title":"%s"'):format(text))
			save(sh, "script", encoding, ('print("%s")\n'):format(text))
			assert.equal(text .. "\n", sh:ok("veena run script"))
			save(sh, ".config/veena/contexts.json", encoding, ('{"contexts": {"c%d": {"url": "a:1"}}}\n'):format(i))
			sh:ok("veena contexts", "c" .. i)
			save(sh, "config", encoding, 'return { ["nosuch"] = 1 }\n')
			sh:ok("! veenad --config config --check-config", "config:1:12: unknown setting")
			save(sh, "p/lib/words.lua", encoding, ('--!veena 2\nreturn "%s"\n'):format(text))
			save(sh, "p/admission.lua", encoding, '--!veena 2\nlocal words = require "lib.words"\n'
				.. 'return { admit = function(_, r) return r.topic ~= "no", words end }\n')
			sh:ok("veena policy push p --no-check --yes")
			sh:exits(1, "veena topics create no", text)
		end
		save(sh, "p/admission.lua", "UTF-8", "--!veena 2\nreturn { admit = function() return true end }\n")
		sh:ok("veena policy push p --no-check --yes && veena policy pull copy && cmp p/admission.lua copy/admission.lua")
	end)

	Fleet.case("is refused by name if the rest is in another encoding", SERVER, function(fleet)
		fleet.sh:write("cut", "\xff\xfe{\0}")
		for _, line in ipairs { "veena load cut", "veena run cut", "veena topics create t --schema @cut",
			"veena policy push layout cut", "veena simulate --from cut", "veenad --config cut --check-config" } do
			fleet.sh:ok("! " .. line, "cut is not in the encoding that its byte order mark names; save it as UTF-8")
		end
	end)
end)

describe("the command", function()
	harness.case("aligns, cuts and wraps text by its columns on a terminal", NO_SERVER, function(c)
		local sh = shell(c)
		local out = run(sh, [[require("veena.text.output").table({ "班", "N" },
			{ { "決済チーム", 1 }, { "e\u{301}", 2 }, { "0123456789", 3 } })]])
		assert.equal("班          N\n決済チーム  1\ne\u{301}           2\n0123456789  3\n", out)
		out = run(sh, [[require("veena.term").width = function() return 13 end
			require("veena.text.output").table({ "T", "N" }, { { "決済チーム決済", 1 }, { "a", 2 } })]])
		assert.equal("T           N\n決済チー~   1\na           2\n", out)
		out = run(sh, [[require("veena.text.output").beside("", "決済チーム決済 ab cd", 9)]])
		assert.equal("\n    決済チー\n    ム決済\n    ab cd\n", out)
	end)

	harness.case("handles paths without any other program", NO_SERVER, function(c)
		local sh = shell(c)
		sh:ok("mkdir real kept && ln -s real link && touch kept/f key")
		sh:ok("cd link && v=$(command -v veena) && PATH= $v contexts set c --url a:1 --cacert ./ca.pem")
		sh:ok("grep -F \"$PWD/link/ca.pem\" .config/veena/contexts.json && stat -c %a .config/veena", "700")
		sh:ok("ln -s ../kept real/out")
		run(sh, [[local files, fs = require "veena.client.files", require "veena.fs"
			files.make_directory("real/x/y/")
			assert(fs.resolve("link/x/y"):find("/real/x/y$") and not fs.resolve("absent"))
			fs.remove_tree("real")
			local scratch <close> = files.temporary(".lua")
			assert(scratch.path:find("^%./veena%.%w+%.lua$") and files.read(scratch.path) == "")]], "TMPDIR=./")
		sh:ok("test ! -e real -a -e kept/f && ! ls veena.*.lua")
		assert.equal("kept/ key\n", run(sh, [[local candidates = require("veena.shell.completion").candidates
			print(table.concat(candidates("load ke", nil, true), " "))]]))
	end)

	harness.case("reads times in UTC and URLs as a request does", NO_SERVER, function(c)
		local sh = shell(c)
		run(sh, [[local read, http = require("veena.replay.period").read, require "veena.http"
			assert(read("x", { since = "2024-02-29T23:59Z" }).since_ms == 1709251140000)
			for _, text in ipairs { "2023-02-29T00:00Z", "2024-01-01T24:00:00Z", "24-1-1T00:00Z", "2024-01-01T00:00:00Zx" } do
				assert(not pcall(read, "x", { since = text }), text)
			end
			local url = http.parse_url("HTTPS://ann:pw@[::1]/a:1")
			assert(url.scheme == "https" and url.host == "[::1]" and url.port == "443")
			assert(not http.parse_url("http://a:99999") and not http.parse_url(""))
			assert(http.escape("a-._~/ \0\xff") == "a-._~%2F%20%00%FF" and http.escape("") == "")
			assert(require("veena.strings").crc32("123456789") == 0xcbf43926)]], "TZ=Asia/Tokyo")
	end)
end)
