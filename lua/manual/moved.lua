-- Where the pages and sections of earlier manuals are now. Released messages and other people's links still name them.
--
-- A row for a section wins over the row for its page. A section of a moved page that kept its heading needs no row.
-- contrib/site/hooks.py reads the rows too, so keep each in the form ["OLD"] = "NEW". Keep them sorted.

---@type table<string, string>
return {
  ["docs/agent.md"] = "docs/brokers/driver.md",
}
