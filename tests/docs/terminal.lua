-- A reader's terminal, in which each command is a process of its own. In the terminal's directory, the file `session`
-- carries exported variables from one command to the next, and `functions` shell functions.

local terminal = {}

function terminal.quote(text) return "'" .. text:gsub("'", "'\\''") .. "'" end

-- `variables` are the arguments of `export`.
function terminal.open(dir, variables)
	assert(assert(io.open(dir .. "/session", "w")):write("export ", variables, "\n")):close()
	assert(io.open(dir .. "/functions", "w")):close()
end

-- Returns a script for `sh -c`. It checks the status itself, because `set -e` ignores a failure before `&&`.
function terminal.script(dir, command)
	return ("cd %s\n. ./session\n. ./functions\nset -e\n%s\n(exit $?)\nexport -p >session"):format(dir, command)
end

-- After this command, the terminal reaches the machines of tests/docs/hosts.
terminal.USE_HOSTS = ([[export CHECKOUT=%s HOSTS="$PWD/hosts" PATH="$PWD/bin:$PATH"
mkdir -p bin
for name in ssh scp systemctl dpkg runuser chgrp chown; do ln -s "$CHECKOUT/tests/docs/hosts" bin/$name; done
cp -R "$CHECKOUT/contrib/systemd" units]]):format(terminal.quote(os.getenv("PWD")))

return terminal
