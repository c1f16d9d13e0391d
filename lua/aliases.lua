-- Keep the module names of earlier releases working: `require "veena.OLD"` returns `veena.NEW`.

---@type table<string, string>
local ALIASES = {
  ["commands.logins"] = "commands.effects.lockout",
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
  verbs_users = "commands.users",
}

for old, new in pairs(ALIASES) do
  package.preload["veena." .. old] = function() return (require("veena." .. new)) end
end

package.preload["veena.verbs_seat"] = function()
  local settings, watch = require "veena.commands.settings", require "veena.commands.watch"
  return { DOMAINS = watch.DOMAINS, follow = watch.follow, watch = watch.command, settings_get = settings.get,
    settings_set = settings.set }
end

return ALIASES
