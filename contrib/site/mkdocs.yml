# `make site` builds the manual with this. hooks.py takes the navigation from docs/README.md.
site_name: veena
docs_dir: ../../docs
site_dir: ../../build/site
strict: true
# Links name files, so that the site opens from the disk, without a web server.
use_directory_urls: false
# The stock themes load scripts from other hosts, and the stock search needs a web server.
theme:
  name: null
  custom_dir: theme
plugins: []
hooks:
  - hooks.py
  - diagrams.py
markdown_extensions:
  - toc:
      permalink: "#"
      permalink_title: Link to this section
