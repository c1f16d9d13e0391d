# The Debian packages that each job needs.

BUILD_DEBS := curl gcc libc6-dev pkg-config lua5.4 liblua5.4-dev libev-dev liblmdb-dev libmsgpack-dev \
	libhttp-parser-dev libssl-dev libcrypt-dev libcurl4-openssl-dev libedit-dev libxxhash-dev libzstd-dev
TEST_DEBS := valgrind libcmocka-dev tmux apache2-utils lmdb-utils chromium chromium-driver fonts-dejavu-core lua-busted \
	lua-check lua-socket lua-dkjson clang-format clang-tidy cppcheck strace systemd
FUZZ_DEBS := clang libcmocka-dev
# dpkg-buildpackage, and what it takes for granted.
PACK_DEBS := build-essential
# A Debian to try the package on.
TRIAL_DEBS := debootstrap systemd-container
# What `make bench-peers` measures against.
PEER_DEBS := lua-socket lua-dkjson etcd-server redis-server nginx-light nghttp2-client
# Half a gigabyte of Go, for `make interop` alone.
INTEROP_DEBS := golang-go golang-github-coreos-bbolt-dev golang-golang-x-crypto-dev etcd-server curl

# Does nothing when all is there. Only root may install, so others go through sudo.
install_debs = @missing=; for p in $1; do \
		dpkg-query -W -f '$${db:Status-Status}\n' $$p 2>/dev/null | grep -qx installed || missing="$$missing $$p"; done; \
	test -n "$$missing" || exit 0; \
	echo "installing:$$missing"; sudo=; test "$$(id -u)" = 0 || sudo=sudo; \
	$$sudo apt-get update -q && $$sudo env DEBIAN_FRONTEND=noninteractive \
		apt-get install -q -y --no-install-recommends $$missing

.PHONY: deps deps-build deps-fuzz
deps: ## installs the Debian packages that are missing
	$(call install_debs,$(BUILD_DEBS) $(TEST_DEBS))
deps-build:
	$(call install_debs,$(BUILD_DEBS))
deps-fuzz:
	$(call install_debs,$(BUILD_DEBS) $(FUZZ_DEBS))
