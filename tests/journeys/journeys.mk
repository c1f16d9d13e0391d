# `make journeys`: an ordinary week in one cluster that has everything. README.md in this folder describes it.

JOURNEY_DEBS := git openssl iproute2 procps strace lua-busted lua-socket lua-dkjson $(REDIS_DEBS)
JOURNEYS := $(B)/journeys
TOOL_SPECS += tests/journeys/ledger_spec.lua

journeys_run = $(call LUA_PATHS,release) LUA=$(LUA) tests/journeys/run $(JOURNEYS)
# $1 scale
journeys_line = counts $(if $(filter full,$1),2200,1800) journeys/week SCALE=$1 $(journeys_run)

.PHONY: journeys journeys-build journeys-old-release deps-journeys
deps-journeys:
	$(call install_debs,$(BUILD_DEBS) $(JOURNEY_DEBS))
journeys: deps-journeys ## Follow the manual through an ordinary week, under stock clients (STEPS='deploy backup', KEEP=1)
	@$(MAKE) $(parallel) journeys-build
	@$(journeys_run) $(if $(KEEP),--keep) $(STEPS)

check-extended-build: journeys-build
journeys-build: all man $(B)/release/lib/proc.so journeys-old-release
	$(Q)rm -rf $(JOURNEYS)/new
	$(Q)$(MAKE) -s install DESTDIR=$(JOURNEYS)/new PREFIX=/usr
	$(Q)cd contrib/go && $(GO_ENV) CGO_ENABLED=0 \
		go build -o $(call quote,$(abspath $(JOURNEYS))/new/usr/bin/example-broker) ./cmd/example-broker

# The last release's own `make install` would compile it a second time, so this copies the files that the week uses.
journeys-old-release: private usr = $(JOURNEYS)/old/usr
journeys-old-release: $(OLD_VEENAD)
	$(Q)rm -rf $(JOURNEYS)/old
ifneq ($(OLD_TREE),)
	$(Q)install -D -t $(usr)/bin $(OLD_TREE)/build/veena $(OLD_VEENAD)
	$(Q)install -D -t $(usr)/share/veena/contrib/redis $(OLD_TREE)/contrib/redis/*.lua
	$(Q)install -D -t $(usr)/share/veena/contrib/workers/cache $(OLD_TREE)/contrib/workers/cache/server.py
	$(Q)install -D -t $(usr)/lib/systemd/system $(OLD_TREE)/contrib/systemd/*.service
	$(Q)cd $(OLD_TREE)/contrib/go && $(GO_ENV) CGO_ENABLED=0 \
		go build -o $(call quote,$(abspath $(usr))/bin/example-broker) ./cmd/example-broker
endif

.PHONY: lint-journeys
lint-python: lint-journeys
lint-journeys:
	$(call in_venv,$(FLAKE8) tests/journeys/clients)
