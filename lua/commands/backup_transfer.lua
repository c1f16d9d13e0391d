-- `veena ship`: copy a backup to another machine over TLS, as the Helm chart does for a restore.

local EXIT = require "veena.client.exit_codes"
local client = require "veena.client"
local http = require "veena.http"
local output = require "veena.text.output"

local TLS_DIR = { name = "tls-dir", kind = "text", value = "DIR", help = "Directory of ca.crt, tls.crt and tls.key" }

local function read_port(text)
  local port = text:find("^%d+$") and math.tointeger(text)
  if not port or port < 1 or port > 65535 then
    client.fail(EXIT.USAGE, ("%s is not a valid port"):format(output.clean(text)))
  end
  return port
end

-- Calls the function `name` of veena.file_transfer with the certificates, the file and the other arguments.
local function run(call, name, ...)
  local directory = call.options["tls-dir"]
  if not directory then
    client.fail(EXIT.USAGE, "--tls-dir is missing; specify the directory of ca.crt, tls.crt and tls.key")
  elseif not pcall(require, "luv") then
    client.fail(EXIT.FAILED, "ship needs the Lua module luv; install the package lua-luv")
  end
  local transfer = require "veena.client.file_transfer"
  local ok, result = pcall(transfer.load_certificates, directory)
  if ok then
    ok, result = pcall(transfer[name], result, call.args[1], ...)
  end
  if not ok then
    client.fail(EXIT.FAILED, "cannot transfer the backup: " .. output.clean(tostring(result)))
  end
end

local function report(problem)
  io.stderr:write("veena: a connection has failed, still waiting: ", output.clean(problem), "\n")
end

-- The first server of VEENA_URL is the one that the chart restores.
local function find_first_server()
  local url = http.parse_url((os.getenv("VEENA_URL") or ""):match("^[^,]*"))
  return url and url.host and (url.host:gsub("^%[(.*)%]$", "%1"))
end

---@param verb fun(definition: table)
return function(verb)
  verb{
    name = "ship send",
    is_local = true,
    args = { "FILE", "HOST", "PORT" },
    options = { TLS_DIR },
    about = "Send a backup to a waiting receiver",
    example = "veena ship send monday.backup veena-0 7944 --tls-dir tls",
    run = function(_, call)
      run(call, "send", call.args[2], read_port(call.args[3]))
    end,
  }

  verb{
    name = "ship receive",
    is_local = true,
    args = { "FILE", "PORT" },
    options = { TLS_DIR },
    about = "Wait for a backup from a sender with a certificate",
    example = "veena ship receive received.backup 7944 --tls-dir tls",
    run = function(_, call)
      run(call, "receive", read_port(call.args[2]), report)
    end,
  }

  verb{
    name = "ship check",
    is_local = true,
    args = { "FILE", "[HOST]" },
    options = { TLS_DIR },
    about = "Rehearse a transfer to HOST, or to the first server of VEENA_URL",
    example = "veena ship check monday.backup veena-0 --tls-dir tls",
    run = function(_, call)
      local host = call.args[2] or find_first_server()
      if not host then
        client.fail(EXIT.USAGE, "ship check: specify the receiver's HOST, or set VEENA_URL")
      end
      run(call, "rehearse", host)
      print(("%s can be transferred to %s with these certificates"):format(call.args[1], host))
    end,
  }
end
