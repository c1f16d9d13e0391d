-- Prints the state and the URL of each server in $VEENA_URL. It needs no login, which an empty server could not verify.
--
--   ready      The server has a leader, and serves requests.
--   member     It belongs to a cluster, but is not ready.
--   empty      It belongs to no cluster.
--   untrusted  Its certificate is from another CA or for another name, so it may be serving other clients.
--   down       It does not respond, or its certificate has expired.

local http = require "veena.http"

---@param url string
---@return string state
---@return string? problem
local function probe(url)
  local response, _, problem = http.request{ method = "GET", url = url .. "/readyz", timeout_ms = 3000,
    cacert = os.getenv("VEENA_CACERT") }
  if not response then
    local is_untrusted = problem:find("certificate") and not problem:find("has expired")
    return is_untrusted and "untrusted" or "down", problem
  end
  local cluster_id = response.headers["x-veena-cluster"]
  if not cluster_id then
    return "down", "the response is not from veena"
  elseif cluster_id == "" then
    return "empty"
  end
  return response.status == 200 and "ready" or "member"
end

for url in assert(os.getenv("VEENA_URL")):gmatch("[^,]+") do
  local state, problem = probe(url)
  print(("%s %s %s"):format(state, url, problem or ""))
end
