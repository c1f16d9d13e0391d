# The manual as a site with search.

MKDOCS ?= mkdocs
# Where `make site` puts the site. MkDocs empties this directory first.
SITE ?= $(B)/site

.PHONY: site site-build
site: ## Build the manual as a site with search, in build/site
	$(call install_debs,$(SITE_DEBS))
	@$(MAKE) site-build
site-build:
	$(Q)$(MKDOCS) build --config-file contrib/site/mkdocs.yml --site-dir $(call quote,$(abspath $(SITE)))
	@echo "Open file://$(abspath $(SITE))/index.html in a browser."
