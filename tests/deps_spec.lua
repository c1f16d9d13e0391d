-- contrib/install-deps on a machine without dpkg, apt-get and sudo, and with stand-ins for them.

local function run(packages, cc)
	local pipe = assert(io.popen(([[
		dir=$(mktemp -d) && ln -s "$(command -v id)" "$(command -v lua5.4)" "$dir" &&
		PROBE_CC="$(command -v gcc) %s" PATH=$dir contrib/install-deps %s 2>&1; status=$?; rm -r "$dir"; exit $status
	]]):format(cc or "", packages)))
	local out = pipe:read("a")
	return out, select(3, pipe:close())
end

describe("install-deps without apt", function()
	it("accepts libraries that are present", function()
		assert.same({ "", 0 }, { run("gcc lua5.4 liblmdb-dev libev-dev") })
	end)

	it("names each missing library", function()
		local out, status = run("lua5.4 liblmdb-dev libev-dev", "-nostdinc")
		assert.equal(1, status)
		assert.matches("without:\n  lmdb.h (Debian package liblmdb-dev)\n  ev.h (Debian package libev-dev)\n", out, 1, true)
	end)

	it("only warns about a package that the build does not need", function()
		local out, status = run("curl liblmdb-dev")
		assert.equal(0, status)
		assert.matches("^warning: .*: curl\n$", out)
	end)
end)

-- Installs a package that enables and starts a service, as Debian's do. `prepare` changes the machine first.
local function install_service(prepare)
	local pipe <close> = assert(io.popen(([[
		script=$PWD/contrib/install-deps && export DPKG_ROOT="$(mktemp -d)" && cd "$DPKG_ROOT" || exit
		mkdir -p bin usr/sbin etc/rc2.d etc/systemd/system/a.wants run/systemd/system
		program() { printf '#!/bin/sh\n%%s\n' "$2" >"$1" && chmod +x "$1"; }
		program bin/sudo 'exec "$@"'
		program bin/systemctl 'echo systemctl "$@"'
		program bin/update-rc.d 'echo update-rc.d "$@"'
		program bin/apt-get '[ $1 = install ] || exit 0
			ln -s x etc/systemd/system/a.wants/new.service && ln -s x etc/rc2.d/S01new
			usr/sbin/policy-rc.d new start; [ $? = 101 ] || echo started'
		ln -s x etc/systemd/system/a.wants/old.service && ln -s x etc/rc2.d/S01old
		%s
		PATH=$PWD/bin:$PATH env --default-signal=INT "$script" some-service 2>&1 || echo "status $?"
		find etc/systemd usr ! -type d
		rm -r "$DPKG_ROOT"
	]]):format(prepare)))
	assert.matches("^Installing .*: some%-service$", pipe:read("l"))
	return pipe:read("a")
end

describe("install-deps with apt", function()
	local DISABLED = "systemctl stop new.service\nupdate-rc.d new disable\netc/systemd/system/a.wants/old.service\n"

	it("starts no service, and disables only the new ones", function()
		assert.equal(DISABLED, install_service(""))
	end)

	it("does the same after Ctrl-C, and then fails", function()
		local out = install_service([[echo 'kill -INT $PPID $$' >>bin/apt-get]])
		assert.equal(DISABLED:gsub("disable\n", "%0status 130\n"), out)
	end)

	it("keeps an administrator's policy, and stops what that has let start", function()
		assert.equal("started\n" .. DISABLED .. "usr/sbin/policy-rc.d\n", install_service("program usr/sbin/policy-rc.d :"))
	end)
end)

describe("the build", function()
	local function check_libraries(curl_version)
		local pipe <close> = assert(io.popen(([[
			dir=$(mktemp -d) && mkdir "$dir/curl" && echo '#define LIBCURL_VERSION_NUM %s' >"$dir/curl/curlver.h" &&
			MAKEFLAGS= make --no-print-directory B="$dir/build" CPPFLAGS="-I$dir" "$dir/build/release/obj/base/wake.o" 2>&1
			status=$?; rm -r "$dir"; exit $status
		]]):format(curl_version)))
		return pipe:read("a")
	end

	it("names a library that is too old before it compiles anything", function()
		local out = check_libraries("0x074f01")
		assert.matches("libcurl is too old: veena needs 7.80 or later", out, 1, true)
		assert.not_matches("CC release", out)
		assert.equal("CC release src/base/wake.c\n", check_libraries("0x075000"))
	end)

	it("names a compiler that is too old", function()
		local older = "#undef __GNUC__\n#define __GNUC__ 15\n#undef __clang_major__\n#define __clang_major__ 21"
		assert.matches("veena needs GCC 16", check_libraries("0x075000\n" .. older), 1, true)
	end)
end)
