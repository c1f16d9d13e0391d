-- Builds the manual's site, checks its pages, and searches it in Chromium. SHOTS=DIRECTORY saves screenshots.

local assert = require "luassert"
local browser = require "cluster.browser"
local harness = require "cluster.harness"
local resolve = require("docs.page").resolve
local run = require("cluster.release").run

local SHOTS = os.getenv("SHOTS")

-- An operator's own words, and the section that must be among the first three results.
local QUERIES = {
	["broker down"] = "machine-failure.html#if-the-machine-is-gone-for-good",
	["replace failed broker"] = "routine.html#replace-a-failed-broker",
	["rolling restart"] = "routine.html#restart-the-servers",
	["add node"] = "routine.html#add-servers",
	["remove node"] = "routine.html#remove-a-server",
	["scale out"] = "routine.html#add-a-broker",
	["split brain"] = "concepts.html#members",
	ACL = "security.html#users-and-permissions",
	downgrade = "upgrading.html#roll-back",
	rollback = "upgrading.html#roll-back",
	throttle = "moves.html#throttling",
	uninstall = "install.html#what-the-package-does",
}

-- Returns the contents of each file by its path.
local function read_site(site)
	local files = {}
	for path in run("find %s -type f", site):gmatch("[^\n]+") do files[path] = harness.read(path) end
	return files
end

-- Lists the links that lead nowhere, and whatever a page would load from another host.
local function broken_links(files, page)
	local broken = {}
	for tag, url in files[page]:gmatch('<(%l+) [^<>]-%f[%l][hs]r[ec]f?="([^"]*)"') do
		local path, anchor = resolve(page, url)
		local target = files[path]
		local is_found = target and (anchor == "" or target:find((' id="%s"'):format(anchor), 1, true))
		if not is_found and not (tag == "a" and url:find("^https?://")) then table.insert(broken, url) end
	end
	return broken
end

-- Python-Markdown needs a blank line before a list or a table, and otherwise leaves it in the paragraph.
local function unrendered_markdown(html)
	local found = {}
	for paragraph in html:gmatch("<p>(.-)</p>") do
		table.insert(found, paragraph:match("\n *%- [^\n]*") or paragraph:match("\n *1%. [^\n]*")
			or paragraph:match("|%-%-%-[^\n]*") or paragraph:match("```[^\n]*"))
	end
	return found
end

-- Types a query, and returns the addresses of the results from the site's root.
local function search(b, site, query)
	b:type(browser.ESCAPE .. "/" .. query)
	b:wait(query, [[return document.querySelector("#query").value === arguments[0]
		&& !document.querySelector("#results").hidden]], query)
	assert.same({}, b:run([[return performance.getEntriesByType("resource").map((request) => request.name)
		.filter((url) => !url.startsWith("file:"))]]))
	return b:run([[return [...document.querySelectorAll("#results a")]
		.map((a) => a.pathname.slice(arguments[0].length + 1) + a.hash)]], site)
end

local function shot(b, name, options)
	if SHOTS then b:shot(("%s/site-%s.png"):format(SHOTS, name), options or { width = 1400, height = 900 }) end
end

describe("the manual's site", function()
	for _, name in ipairs { "mkdocs", "chromium", "chromedriver" } do
		if not browser.find_program(name) then return pending("needs " .. name) end
	end

	harness.case("builds strictly, and can be searched from the disk", { nodes = 1, start = false }, function(c)
		local dir = run("realpath %s", c.dir):gsub("\n", "")
		local site = dir .. "/site"
		-- MkDocs empties its directory, and SITE is a common name in a user's environment.
		run("mkdir %s/own && echo mine >%s/own/notes", dir, dir)
		run("MAKEFLAGS= SITE=%s/own make site-build B=%s", dir, dir)
		assert.equal("mine\n", harness.read(dir .. "/own/notes"))

		local files, faults = read_site(site), {}
		for path, text in pairs(files) do
			if path:find("%.html$") then
				for _, url in ipairs(broken_links(files, path)) do table.insert(faults, path .. " links to " .. url) end
				for _, line in ipairs(unrendered_markdown(text)) do table.insert(faults, path .. " shows " .. line) end
			elseif path:find("%.css$") or path:find("/search%.js$") then
				assert(not text:find("https?:") and not text:find("@import") and not text:find("url%("), path)
			end
		end
		assert.same({ "gone.html", "#gone", "https://example.org/a.js" }, broken_links({
			["a/b.html"] = '<a href="gone.html"><a id="c" href="#gone"><a href="../a/b.html#c">'
				.. '<a href="https://example.org"><script src="https://example.org/a.js">',
		}, "a/b.html"))
		assert(not faults[1], table.concat(faults, "\n"))

		browser.with(c, function(b)
			b:look { width = 1400 }
			b:open("file://" .. site .. "/index.html")
			assert.same(b:run([[return [...document.querySelectorAll("article li > a:first-child")]
				.filter((a) => !a.hash).map((a) => a.href)]]),
				b:run([[return [...document.querySelectorAll("#pages details a")].map((a) => a.href)]]))
			shot(b, "contents")

			assert.same({}, search(b, site, "xyzzy"))
			assert.matches("operations/replication.html", table.concat(search(b, site, "min_in_sync"), " ", 1, 3))
			for query, section in pairs(QUERIES) do
				local results = search(b, site, query)
				assert.matches(section, table.concat(results, " ", 1, math.min(#results, 3)), 1, true)
			end
			assert.matches("#restore%-from%-a%-backup", table.concat(search(b, site, "restore"), " ", 1, 5))
			shot(b, "search")
			assert.equal("operations/troubleshooting.html#no_quorum", search(b, site, "no_quorum")[1])
			b:type(browser.ENTER)
			b:wait("the entry", [[return document.querySelector(":target")?.id === "no_quorum"]])
			shot(b, "page")

			-- A result in a long table opens at its row. This search starts from a page in a folder.
			assert.matches("^reference/errors.html", search(b, site, "uri_too_long")[1])
			b:type(browser.ENTER)
			b:wait("the row", [[const top = document.querySelector("article mark")?.getBoundingClientRect().top;
				return top > 0 && top < innerHeight]])
			shot(b, "table")
			shot(b, "narrow", { width = 390, height = 800, dark = true })
			assert.same({}, b:complaints())
		end)
	end)
end)
