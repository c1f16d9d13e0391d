-- The working directory of the commands, for a worker that was started under a symbolic link such as `current`.
--
-- The kernel resolves the link when the worker starts, so the commands would stay in that release for ever. A reload
-- resolves it again, and nothing else does: a command that crashes must not come back in a release that no reload has
-- tested. The worker itself never changes its directory, so its own relative paths keep their meaning.

local uv = require "luv"

local directory = {
  current = nil, ---@type string? where commands start; nil for the worker's own directory
}

local link ---@type string? the path by which the worker's directory was entered, if that has a symbolic link

-- Call it at the start. Only $PWD shows the link, and a parent that is not a shell may have left it outdated.
function directory.remember_link()
  local path = os.getenv("PWD")
  local own_path = uv.cwd()
  if own_path and path and path:find("^/") and path ~= own_path and uv.fs_realpath(path) == own_path then
    link = path
  end
end

-- Sets `current` to the directory that the link names now.
---@return string? problem
function directory.follow_link()
  if not link then
    return nil
  end
  local path, problem = uv.fs_realpath(link .. "/.")
  if not path then
    return ("cannot enter %s: %s"):format(link, problem:match("^%u+: ([^:]+)") or problem)
  end
  directory.current = path
end

return directory
