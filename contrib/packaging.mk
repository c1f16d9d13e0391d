# Manual pages, installation, the source tarball and the Debian package.

PREFIX ?= /usr/local
DESTDIR ?=

.PHONY: man
man: $(B)/veena.1 $(B)/veenad.8 ## Build the manual pages
$(B)/veena.1: src/cli/man.lua $(B)/veena
	$(Q)$(B)/veena run $< veena >$@
$(B)/veenad.8: src/cli/man.lua $(B)/veena $(B)/veenad
	$(Q)$(B)/veenad --help | $(B)/veena run $< veenad >$@

# What packages need beside the programs: units, users, completions. $(PREFIX)/lib is searched by systemd too.
POLICY_FILES = $(shell find policies contrib/policies -type f)
TO = $(call quote,$(DESTDIR)$(PREFIX))
# systemd needs quotes around a path with spaces.
unit_quote = $(if $(word 2,$(PREFIX)),")
.PHONY: install
install: all man ## Install into PREFIX (DESTDIR= for packages)
	install -d $(TO)/bin $(TO)/share/man/man1 $(TO)/share/man/man8 $(TO)/share/doc/veena \
		$(TO)/lib/systemd/system $(TO)/lib/sysusers.d $(TO)/lib/tmpfiles.d \
		$(TO)/share/bash-completion/completions $(TO)/share/zsh/site-functions
	install -m 755 $(B)/veenad $(B)/veena $(TO)/bin
	install -m 644 $(B)/veena.1 $(TO)/share/man/man1
	install -m 644 $(B)/veenad.8 $(TO)/share/man/man8
	install -D -m 644 $(B)/lib/veena/spec.so $(TO)/lib/lua/5.4/veena/spec.so
	set -e; for f in $(POLICY_FILES) contrib/redis/*.lua contrib/datanode/*.lua $(GO_FILES) contrib/go/cmd/*/*.lua \
		lua/spec/README.md contrib/redis/README.md contrib/go/README.md contrib/python/README.md \
		$(filter contrib/node/%,$(FILES)) \
		$(filter-out %.pyc,$(filter contrib/workers/% contrib/python/veena/% %/example.py %/pyproject.toml,$(FILES))); do \
		install -D -m 644 $$f $(TO)/share/veena/$$f; done
	install -m 644 README.md LICENSE $(addprefix contrib/,CHANGELOG.md alerts.yml grafana.json openapi.yaml) \
		$(TO)/share/doc/veena
	set -e; for f in $$(find docs -type f); do install -D -m 644 $$f $(TO)/share/doc/veena/$$f; done
	cp -RL --no-preserve=mode contrib/helm $(TO)/share/veena/contrib && chmod -R a+rX $(TO)/share/veena/contrib/helm
	install -m 755 contrib/three-nodes $(TO)/share/doc/veena
	chmod 755 $(TO)/share/veena/contrib/workers/*/*.py $(TO)/share/veena/contrib/workers/haproxy-config
	sed -i 's,(\.\./docs/,(docs/,g' $(TO)/share/doc/veena/CHANGELOG.md
	set -e; for unit in veenad@.service veena-redis@.service veena-worker@.service; do \
		sed $(call quote,s|@PREFIX@\([^ ]*\)|$(unit_quote)$(subst &,\&,$(PREFIX))\1$(unit_quote)|g) \
		contrib/systemd/$$unit >$(TO)/lib/systemd/system/$$unit; done
	install -D -m 755 -t $(TO)/share/veena/contrib/systemd contrib/systemd/grant-redis-files
	install -m 644 contrib/systemd/veena-servers.target $(TO)/lib/systemd/system
	$(LUA) contrib/install-manual.lua $(TO)/share/doc/veena README.md $$(find docs -name '*.md')
	sed -i 's,(\.\./docs/,(../../doc/veena/docs/,g' $(TO)/share/veena/policies/README.md
	sed -i 's,(\.\./\.\./docs/,(../../../doc/veena/docs/,g' $(TO)/share/veena/policies/engine/README.md \
		$(TO)/share/veena/contrib/go/README.md $(TO)/share/veena/contrib/python/README.md \
		$(TO)/share/veena/contrib/node/README.md $(TO)/share/veena/contrib/redis/README.md \
		$(TO)/share/veena/lua/spec/README.md
	install -m 644 contrib/systemd/veena.sysusers $(TO)/lib/sysusers.d/veena.conf
	install -m 644 contrib/systemd/veena.tmpfiles $(TO)/lib/tmpfiles.d/veena.conf
	$(B)/veena completion bash >$(TO)/share/bash-completion/completions/veena
	$(B)/veena completion zsh >$(TO)/share/zsh/site-functions/_veena
	chmod 644 $(TO)/lib/systemd/system/veena*@.service $(TO)/share/bash-completion/completions/veena \
		$(TO)/share/zsh/site-functions/_veena

# A commit that has the release's tag is the release; any other one says which it is.
DIST = $(if $(shell git tag --points-at HEAD 2>/dev/null | grep -x v$(RELEASE)),$(RELEASE),$(subst -dirty,,$(VERSION)))
.PHONY: dist deb deps-deb
dist: ## Pack the current commit as build/dist/veena-VERSION.tar.gz
	@rm -rf $(B)/dist && mkdir -p $(B)/dist
	$(Q)git archive --prefix=veena-$(DIST)/ --add-virtual-file=veena-$(DIST)/.version:$(DIST) \
		-o $(B)/dist/veena-$(DIST).tar.gz HEAD
	@ls $(B)/dist/*.tar.gz
deps-deb:
	$(call install_debs,$(BUILD_DEBS) $(PACK_DEBS))
# Build from the tarball, as a distribution would.
deb: deps-deb dist ## Build a Debian package in build/dist
	$(Q)cd $(B)/dist && tar xzf *.tar.gz && cd veena-*/ && cp -r contrib/debian debian && \
		debian/rules debian/changelog && dpkg-buildpackage -b -us -uc
	@ls $(B)/dist/*.deb

.PHONY: deb-trial
deb-trial: deb ## Test the package and the runbook under systemd, in containers (needs root)
	$(call install_debs,$(TRIAL_DEBS))
	contrib/debian/trial $(B)/dist/*.deb $(B)/debian
	tests/deploy/runbook-trial $(B)/dist/*.deb $(B)/debian

# ---- container images ----

BUILDER ?= $(firstword $(shell command -v podman || command -v docker || command -v buildah) podman)
IMAGE ?= localhost/veena:$(RELEASE)
BROKER_IMAGE ?= localhost/veena-example-broker:latest
JOBS_IMAGE ?= localhost/veena-example-jobs:latest
build_image = $(BUILDER) build $(IMAGE_FLAGS) -f contrib/Containerfile \
	$(foreach v,BASE C_BASE GO_BASE,$(if $($v),--build-arg $v=$($v))) --build-arg VERSION=$(VERSION) --target $1 -t $2 .

.PHONY: image image-example-broker image-example-jobs kube-trial rollout-trial
image: ## Build the container image (IMAGE=name BASE=debian image C_BASE=one with GCC BUILDER=podman, docker or buildah)
	$(call build_image,veena,$(IMAGE))
image-example-broker: ## Build the example broker's image (BROKER_IMAGE=name)
	$(call build_image,example-broker,$(BROKER_IMAGE))
image-example-jobs: image ## Build the example job runner's image (JOBS_IMAGE=name)
	$(BUILDER) build $(IMAGE_FLAGS) -f contrib/workers/jobs/Containerfile --build-arg VEENA_IMAGE=$(IMAGE) \
		-t $(JOBS_IMAGE) contrib/workers/jobs
kube-trial: ## Test the chart in a new namespace of the current kubeconfig's cluster, with both images (OLD_IMAGE=name to upgrade from)
	tests/deploy/kube-trial $(IMAGE) $(BROKER_IMAGE) $(FROM) $(or $(OLD_IMAGE),$(IMAGE))
rollout-trial: ## Test a good and a bad rollout of the job runner's Deployment in the current kubeconfig's cluster (PG* name its database)
	tests/deploy/rollout-trial $(IMAGE) $(JOBS_IMAGE)
