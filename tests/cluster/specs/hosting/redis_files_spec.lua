-- The script with which the Redis agent's unit gives its user the files that an earlier release's user could read.

local run = require("cluster.release").run

local SCRIPT = "contrib/systemd/grant-redis-files"

local function check_access()
	local dir = run("mktemp -d /var/tmp/veena-files.XXXXXX"):match("%S+")
	local _ <close> = setmetatable({}, { __close = function() run("rm -rf %s", dir) end })
	run([[cd %s && chmod 755 . && install -d -m 750 -g daemon etc && install -d -o nobody own && cd etc &&
		touch token password a.included n1.key && echo "Include $PWD/*.included" >redis.conf && chmod 640 * &&
		chgrp daemon * && install -m 644 /dev/null open.secret && ln -s $PWD/n1.key ../own/users]], dir)
	local function list_readable(user)
		return run("cd %s && for f in etc/*; do runuser -u %s -- test ! -r $f || echo ${f#*/}; done | xargs", dir, user)
	end
	local before = list_readable("daemon")
	local function grant()
		return run("d=%s; VEENA_TOKEN_FILE=$d/etc/token %s nobody --addr 127.0.0.1:1 --redis-users $d/own/users " ..
			"--redis-password-file=$d/etc/password --redis-config $d/etc/redis.conf", dir, SCRIPT)
	end
	for _ = 1, 2 do
		assert.equal("", grant())
		assert.equal("a.included password redis.conf token\n", list_readable("nobody"))
		assert.equal(before, list_readable("daemon"))
	end
	-- The manual's commands rotate a token, and install a server's files.
	run("cd %s/etc && cp -p token new && mv new token && chgrp daemon * && chmod 640 * && chmod 750 .", dir)
	assert.equal("a.included password redis.conf token\n", list_readable("nobody"))
end

describe("the Redis agent's user", function()
	local name = "gets the files that its configuration names, and none of a server's"
	if run("id -u") == "0\n" and os.execute("command -v systemd-tmpfiles >/dev/null") then
		it(name, check_access)
	else
		pending(name .. ": this needs root and systemd-tmpfiles")
	end
end)
