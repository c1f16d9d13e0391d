# The Debian packages that each job needs. contrib/install-deps installs the missing ones.
# Go, Python, Node.js, Java and Maven come from PATH, because Debian's are too old.

BUILD_DEBS := curl gcc libc6-dev pkg-config lua5.4 liblua5.4-dev libev-dev liblmdb-dev libmsgpack-dev \
	libssl-dev libcrypt-dev libcurl4-openssl-dev libedit-dev libxxhash-dev libzstd-dev libisal-dev \
	libunistring-dev lua-luv libjs-codemirror
# `make run`, for the README's tour
RUN_DEBS := lua-busted
# `make test`
TEST_DEBS := libcmocka-dev libhttp-parser-dev apache2-utils openssl lua-busted lua-socket lua-dkjson \
	lua-lpeg lua-inspect python3-jsonschema
# contrib/redis and `make demo`
REDIS_DEBS := redis-server python3-redis
# `make bench-sentinel`
SENTINEL_DEBS := redis-sentinel
# The job runner in contrib/workers, and its test
JOBS_DEBS := postgresql python3-psycopg
# `make bench-workers`
DEPLOY_BENCH_DEBS := python3-celery python3-rq redis-server lua-socket
# `make site`
SITE_DEBS := mkdocs
# `make check`
CHECK_DEBS := git tmux lua-check strace systemd procps iproute2 zsh $(REDIS_DEBS) python3-pip \
	python3-setuptools python3-wheel lmdb-utils
# `make check-extended` and `make faults`, in addition
EXTENDED_DEBS = valgrind chromium chromium-driver fonts-dejavu-core clang-format clang-22 clang-tidy-22 shellcheck spin \
	python3-yaml nginx-light haproxy $(JOURNEY_DEBS) $(SITE_DEBS)
# `make lint` and `make faults`, in addition
ANALYZER_DEBS := cppcheck
FUZZ_DEBS := clang-22 libclang-rt-22-dev libcmocka-dev
PACK_DEBS := build-essential
# `make deb-trial` boots a Debian in a container.
TRIAL_DEBS := debootstrap systemd-container iproute2
# The systems that `make bench-peers` compares with.
PEER_DEBS := lua-socket lua-dkjson etcd-server redis-server nginx-light nghttp2-client
# `make bench-controllers`
CONTROLLER_DEBS := lua-socket lua-dkjson
# Half a gigabyte of Go, only for `make interop`.
INTEROP_DEBS := golang-github-coreos-bbolt-dev golang-golang-x-crypto-dev etcd-server curl

install_debs = @PROBE_CC=$(call quote,$(CC) $(CPPFLAGS) $(CFLAGS) $(PKG_INCLUDES)) LUA=$(call quote,$(LUA)) \
	CODEMIRROR=$(call quote,$(CODEMIRROR)) contrib/install-deps $1

.PHONY: deps deps-build deps-run deps-test deps-check deps-check-extended deps-fuzz
deps: ## Install the missing Debian packages for building and for all checks
	$(call install_debs,$(BUILD_DEBS) $(TEST_DEBS) $(CHECK_DEBS) $(EXTENDED_DEBS) $(ANALYZER_DEBS) $(JOBS_DEBS))
deps-check-extended:
	$(call install_debs,$(BUILD_DEBS) $(TEST_DEBS) $(CHECK_DEBS) $(EXTENDED_DEBS))
deps-check:
	$(call install_debs,$(BUILD_DEBS) $(TEST_DEBS) $(CHECK_DEBS))
deps-build:
	$(call install_debs,$(BUILD_DEBS))
deps-run:
	$(call install_debs,$(BUILD_DEBS) $(RUN_DEBS))
deps-test:
	$(call install_debs,$(BUILD_DEBS) $(TEST_DEBS))
deps-fuzz:
	$(call install_debs,$(BUILD_DEBS) $(FUZZ_DEBS))
