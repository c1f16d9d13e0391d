-- Keep the module names of earlier releases working: `require "veena.OLD"` returns `veena.NEW`.

---@type table<string, string>
local ALIASES = {
  verbs_author = "commands.policy_author",
  verbs_backup = "commands.backup",
  verbs_change = "commands.dry_run",
  verbs_cluster = "commands.cluster",
  verbs_dump = "commands.dump",
  verbs_fanout = "commands.children_and_schemas",
  verbs_members = "commands.members",
  verbs_offline = "commands.offline",
  verbs_policy = "commands.policy",
  verbs_remotes = "commands.remotes",
  verbs_seat = "commands.watch_and_settings",
  verbs_users = "commands.users",
}

for old, new in pairs(ALIASES) do
  package.preload["veena." .. old] = function() return (require("veena." .. new)) end
end

return ALIASES
