-- `veena init`: write the CA, certificates, secrets and configuration of a secured cluster.
--
-- DIR/cluster.json lists the nodes, so that a later run can add nodes or Redis agents, or renew certificates. It is
-- written last.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local command_line = require "veena.text.command_line"
local files = require "veena.client.files"
local json = require "veena.json"
local json_errors = require "veena.text.json_errors"
local secrets = require "veena.secrets"

local CA_DAYS, NODE_DAYS = 3650, 365
local HTTP_PORT = 7942
local SERVERS_MAX = 16
local RESERVED = { "ca", "ca.pem", "ca.key", "secret", "admin", "cluster.json", "client.env" }

---@class init.Node: init.Host
---@field http_port integer
---@field cluster_port integer

---@class init.Host
---@field id string
---@field host string

---@class init.Cluster
---@field nodes init.Node[]
---@field redis init.Host[]? the Redis agents
---@field sans string[] further names in every server's certificate
---@field redis_sans string[]? the same for every agent
---@field config_dir string?
---@field in_place boolean?

local function usage(ok, format, ...)
  if not ok then
    client.fail(EXIT.USAGE, "init: " .. format:format(...))
  end
end

local function check(result, other)
  if not result then
    client.fail(EXIT.FAILED, "init: " .. tostring(other))
  end
  return result, other
end

local function is_host(host)
  if secrets.is_ip(host) then
    return host:find("[^0.:]") ~= nil
  end
  return #host <= 253 and not host:find("^[%d.]*$") and (host .. "."):gsub("%w[%w_-]*%.", "") == ""
end

local function is_loopback(host)
  return host == "localhost" or host == "::1" or secrets.is_ip(host) and host:find("^127%.") ~= nil
end

local function address(host, port)
  return (host:find(":") and "[%s]:%d" or "%s:%d"):format(host, port)
end

---@param word string
---@param default_id string
---@return init.Node
local function parse_node(word, default_id)
  local id, rest = word:match("^(.-)[=@](.*)$")
  id, rest = id or default_id, (rest or word):lower()
  local host, ports = rest:match("^%[(.*)%](.*)$")
  if not host then
    host, ports = rest:match(secrets.is_ip(rest) and "^(.*)(.*)$" or "^([^:]*)(.*)$")
  end
  usage(is_host(host) and ports:gsub(":%d+", "", 2) == "",
    "invalid host %q; expected [ID=]HOST[:HTTP_PORT[:CLUSTER_PORT]], with an address that other machines reach", word)
  usage(#id <= 63 and id:find("^%w[%w._-]*$"), "invalid id %q; use up to 63 letters, digits and . _ -", id)
  for _, name in ipairs(RESERVED) do
    usage(id ~= name, "the id %s is the name of a generated file; choose another", name)
  end
  local http_port = tonumber(ports:match("^:(%d+)")) or HTTP_PORT
  local cluster_port = tonumber(ports:match("^:%d+:(%d+)")) or http_port + 1
  usage(math.min(http_port, cluster_port) > 0 and math.max(http_port, cluster_port) < 65536,
    "the ports of %q must be 1 to 65535", word)
  return { id = id, host = host, http_port = http_port, cluster_port = cluster_port }
end

---@param cluster init.Cluster
local function validate(cluster)
  local seen = {}
  for _, agent in ipairs(cluster.redis or {}) do
    seen[agent.id:lower()] = agent.id
  end
  for _, node in ipairs(cluster.nodes) do
    local keys = { node.id:lower(), address(node.host, node.http_port), address(node.host, node.cluster_port) }
    for _, key in ipairs(keys) do
      usage(not seen[key], "%s is already used by node %s; list each node once, or use --renew for new certificates",
        key, seen[key])
      seen[key] = node.id
    end
    usage(is_loopback(node.host) == is_loopback(cluster.nodes[1].host),
      "%s and %s cannot reach each other; use loopback for all hosts or for none", cluster.nodes[1].host, node.host)
  end
  for _, names in ipairs{ cluster.sans, cluster.redis_sans } do
    for _, name in ipairs(names) do
      usage(is_host(name), "--san %q is not a host name or IP address", name)
    end
  end
  usage(not cluster.config_dir or cluster.config_dir:find("^/%C*$"), "--config-dir must be an absolute path")
  usage(not (cluster.config_dir and cluster.in_place), "use --config-dir or --in-place, not both")
end

-- Adds a Redis agent to the cluster, or replaces the one with the same id.
---@param cluster init.Cluster
---@param word string
---@return init.Host
local function add_agent(cluster, word)
  usage(word:find("[=@]"), "invalid Redis agent %q; expected ID=HOST", word)
  local node = parse_node(word, "")
  local agent = { id = node.id, host = node.host }
  cluster.redis = cluster.redis or {}
  local position = #cluster.redis + 1
  for i, other in ipairs(cluster.redis) do
    if other.id == agent.id then
      position = i
    end
  end
  cluster.redis[position] = agent
  return agent
end

-- Returns the cluster as it will be, the number of nodes that it had before, and the Redis agents that the call names.
---@return init.Cluster, integer, init.Host[]
local function plan(call)
  local o, path = call.options, call.args[1] .. "/cluster.json"
  local cluster = { nodes = {}, sans = json.array{} }
  if files.exists(path) then
    local text = files.read(path)
    local problem = json_errors.describe(text)
    check(not problem, ("%s is not a node list from veena init; %s"):format(path, problem))
    cluster = json.decode(text)
  end
  check(type(cluster) == "table" and cluster.nodes and cluster.sans, path .. " is not a node list from veena init")
  local known = #cluster.nodes
  usage(known > 0 or not o.renew, "--renew needs the directory of an earlier run, but %s does not exist", path)
  usage(known > 0 or not secrets.is_ip(call.args[1]) and not call.args[1]:find("^[^/]*[=@:][^/]*$"),
    "%s looks like a host; the first argument is the output directory", call.args[1])
  usage(known > 0 or not o.redis, "--redis needs the directory of an earlier run, but %s does not exist", path)
  local agents = {}
  for word in table.concat(call.args, ",", 2):gmatch("[^,%s]+") do
    if o.redis then
      table.insert(agents, add_agent(cluster, word))
    else
      table.insert(cluster.nodes, parse_node(word, "n" .. #cluster.nodes + 1))
    end
  end
  usage(#cluster.nodes > known or agents[1] or o.renew, "list the hosts after the directory, or use --renew")
  usage(#cluster.nodes - known <= SERVERS_MAX, "a cluster has at most %d servers", SERVERS_MAX)
  usage(not o.days or o.days >= 1 and o.days <= CA_DAYS, "--days must be 1 to %d", CA_DAYS)
  if o.redis then
    cluster.redis_sans = o.san or cluster.redis_sans
  else
    cluster.sans = o.san or cluster.sans
  end
  cluster.config_dir = o["config-dir"] or cluster.config_dir
  cluster.in_place = o["in-place"] or cluster.in_place
  validate(cluster)
  for i = known + 1, #cluster.nodes do
    local key = ("%s/%s/%s.key"):format(call.args[1], cluster.nodes[i].id, cluster.nodes[i].id)
    check(not files.exists(key), key .. " exists; move its folder away, or use another directory")
  end
  return cluster, known, agents
end

local function write(path, text)
  check(secrets.write(path, text))
end

-- Existing files are never replaced, so the operator can supply a CA, secret or password.
---@return table<string, string> contents by file name
local function load_shared(dir, is_new, renew)
  local shared = {}
  if (is_new or renew) and not files.exists(dir .. "/ca.pem") and not files.exists(dir .. "/ca.key") then
    local cert, key = check(secrets.issue("veena CA " .. secrets.random(4), CA_DAYS))
    write(dir .. "/ca.key", key)
    write(dir .. "/ca.pem", cert)
  end
  for name, bytes in pairs{ secret = 32, admin = 16 } do
    if is_new and not files.exists(dir .. "/" .. name) then
      write(dir .. "/" .. name, secrets.random(bytes) .. "\n")
    end
  end
  for _, name in ipairs{ "ca.pem", "ca.key", "secret", "admin" } do
    shared[name] = files.read_bytes(dir .. "/" .. name)
  end
  return shared
end

-- Both systemd and sh read this form.
local function quote(value)
  return value:find("^[%w/.,:@_%[%]-]+$") and value or '"' .. value:gsub('[\\"$`]', "\\%0") .. '"'
end

---@param cluster init.Cluster
---@param node init.Node
---@param folder string
---@param known integer
local function node_environment(cluster, node, folder, known)
  local lines, others = {}, {}
  local function set(name, value)
    lines[#lines + 1] = ("VEENA_%s=%s\n"):format(name, quote(value))
  end
  local function listen(name, port)
    -- On the machine itself, its name often resolves to a loopback address.
    if secrets.is_ip(node.host) or is_loopback(node.host) then
      set(name, address(node.host, port))
    else
      set(name, address("0.0.0.0", port))
      set("ADVERTISE_" .. name, address(node.host, port))
    end
  end
  for i = 1, known > 0 and known or #cluster.nodes do
    local other = cluster.nodes[i]
    others[i] = (known > 0 and "" or other.id .. "@") .. address(other.host, other.cluster_port)
  end
  local etc = (cluster.in_place and folder or cluster.config_dir or "/etc/veena"):gsub("/*$", "/", 1)
  set("ID", node.id)
  set("DATA", cluster.in_place and folder .. "/data" or "/var/lib/veena/" .. node.id)
  listen("HTTP", node.http_port)
  listen("CLUSTER", node.cluster_port)
  set(known > 0 and "JOIN" or "PEERS", table.concat(others, ","))
  set("OWN_PARTITIONS", "off")
  set("ADMIN_PASSWORD_FILE", etc .. "admin")
  set("CLUSTER_SECRET_FILE", etc .. "secret")
  for _, use in ipairs{ "TLS", "CLUSTER_TLS" } do
    set(use .. "_CERT", etc .. node.id .. ".pem")
    set(use .. "_KEY", etc .. node.id .. ".key")
  end
  set("CLUSTER_TLS_CA", etc .. "ca.pem")
  return table.concat(lines)
end

local function client_environment(cluster, dir)
  local urls = {}
  for i, node in ipairs(cluster.nodes) do
    urls[i] = "https://" .. address(node.host, node.http_port)
  end
  return ('export VEENA_URL=%s\nexport VEENA_CACERT=%s\nexport VEENA_USER=admin\nexport VEENA_PASSWORD="$(cat %s)"\n')
    :format(quote(table.concat(urls, ",")), quote(dir .. "/ca.pem"), quote(dir .. "/admin"))
end

local function write_certificate(node, names, folder, shared, days)
  local sans = { "DNS:" .. node.id }
  for _, name in ipairs{ node.host, table.unpack(names) } do
    sans[#sans + 1] = (secrets.is_ip(name) and "IP:" or "DNS:") .. name
  end
  local cert, key = check(secrets.issue(node.id, days, table.concat(sans, ","), shared["ca.pem"], shared["ca.key"]))
  check(secrets.mkdir(folder))
  write(("%s/%s.key"):format(folder, node.id), key)
  write(("%s/%s.pem"):format(folder, node.id), cert)
  write(folder .. "/ca.pem", shared["ca.pem"])
end

local function print_next_steps(cluster, dir, known, renew, had_ca)
  local etc = command_line.quote(cluster.config_dir or "/etc/veena")
  print(("wrote %s; keep it private, because it holds the CA key and the admin password"):format(dir))
  if renew and not had_ca then
    print("created a new CA; every node and client must trust ca.pem before you copy the certificates")
  end
  if renew then
    print("renewed the certificates; copy each node's ID.pem and ID.key to it, and it loads them")
  end
  for i = known + 1, #cluster.nodes do
    local node = cluster.nodes[i]
    local folder = command_line.quote(dir .. "/" .. node.id)
    print(("\nstart %s on %s:"):format(node.id, node.host))
    if not cluster.in_place then
      print(("  install -g veena -m 640 %s/* %s"):format(folder, etc))
    end
    print((cluster.in_place or cluster.config_dir)
      and ("  (set -a; . %s/%s.env; exec veenad) &"):format(cluster.in_place and folder or etc, node.id)
      or "  " .. command_line.format{ "systemctl", "enable", { "--now" }, "veenad@" .. node.id })
  end
  if known > 0 and #cluster.nodes > known then
    print("\ngive brokers and workers the new VEENA_URL of client.env, which they need when they restart")
    print("`veena health --without ID` names those that do not learn the new servers while they run")
  end
  print(("\nconnect:\n  . %s && veena health --wait"):format(command_line.quote(dir .. "/client.env")))
end

---@param call table
local function run(_, call)
  local cluster, known, agents = plan(call)
  local dir, renew = check(secrets.mkdir(call.args[1])), call.options.renew
  local had_ca = files.exists(dir .. "/ca.pem")
  local shared = load_shared(dir, known == 0, renew)
  for i, node in ipairs(cluster.nodes) do
    local folder = dir .. "/" .. node.id
    if i > known or renew then
      write_certificate(node, cluster.sans, folder, shared, call.options.days or NODE_DAYS)
    end
    if i > known then
      write(folder .. "/secret", shared.secret)
      write(folder .. "/admin", shared.admin)
      write(("%s/%s.env"):format(folder, node.id), node_environment(cluster, node, folder, known))
    end
  end
  -- An agent does not get the servers' further names, with which it could pass for a server.
  for _, agent in ipairs(renew and cluster.redis or agents) do
    write_certificate(agent, cluster.redis_sans or {}, dir .. "/" .. agent.id, shared, call.options.days or NODE_DAYS)
  end
  if #cluster.nodes > known then
    write(dir .. "/client.env", client_environment(cluster, dir))
  end
  write(dir .. "/cluster.json", json.encode(cluster) .. "\n")
  if call.global.json then
    print(json.encode{ dir = dir, nodes = cluster.nodes, redis = cluster.redis })
  elseif agents[1] and not renew then
    for _, agent in ipairs(agents) do
      print(("wrote the certificate of %s to %s/%s"):format(agent.host, call.args[1], agent.id))
    end
  else
    print_next_steps(cluster, call.args[1], known, renew, had_ca)
  end
end

return {
  name = "init",
  args = { "DIR", "[HOST...]" },
  options = {
    { name = "renew", kind = "flag", help = "Issue new certificates for the nodes that DIR already has" },
    { name = "redis", kind = "flag", help = "The hosts are Redis agents, as ID=HOST; issue only their certificates" },
    { name = "days", kind = "integer", unit = "days", help = "Lifetime of the node certificates; default 365" },
    { name = "san", kind = "list", help = "Another name for every server, or with --redis every agent; repeatable" },
    { name = "config-dir", kind = "text", help = "Where the servers will keep their files; default /etc/veena" },
    { name = "in-place", kind = "flag", help = "Run the nodes from DIR and keep their data there" },
  },
  about = "Write the certificates, secrets and configuration of a cluster",
  example = "veena init cluster 10.0.0.1 10.0.0.2 east=meta3.example.com:7942:7943",
  is_local = true,
  run = run,
}
