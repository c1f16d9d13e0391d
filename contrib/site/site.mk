# The manual as a site with search.

MKDOCS ?= mkdocs
# MkDocs deletes everything in this directory, so neither the environment nor the command line may choose it.
override SITE_DIR := $(abspath $(B)/site)

.PHONY: site site-build
site: ## Build the manual as a site with search, in build/site
	$(call install_debs,$(SITE_DEBS))
	@$(MAKE) site-build
site-build:
	$(Q)$(MKDOCS) build --config-file contrib/site/mkdocs.yml --site-dir $(call quote,$(SITE_DIR))
	@echo $(call quote,Open file://$(SITE_DIR)/index.html in a browser.)
