name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: debian:12
      # Some tests make network and mount namespaces, and some need an init process that reaps orphans.
      options: --privileged --init --shm-size 2g
    steps:
      - name: Install git and make
        run: |
          apt-get update -q
          apt-get install -q -y --no-install-recommends ca-certificates git make
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          # The upgrade tests build the last release from the history.
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: actions/setup-go@v5
        with:
          go-version-file: contrib/go/go.mod
          cache: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Install GCC and Python
        # This GCC has system headers of its own, which lack Debian's libraries.
        run: |
          apt-get install -q -y --no-install-recommends libc6-dev
          micromamba create -q -y -p /opt/gcc -c conda-forge gcc=16
          micromamba create -q -y -p /opt/python -c conda-forge python=3.15 pip
          for name in cc gcc; do
            printf '#!/bin/sh\nexec /opt/gcc/bin/gcc --sysroot=/ "$@"\n' >"/usr/local/bin/$name"
            chmod +x "/usr/local/bin/$name"
          done
          echo /opt/python/bin >>"$GITHUB_PATH"
      - name: Run make check and make check-extended
        run: .ci/run
      - name: Keep the logs
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs
          path: |
            build/check/log/*.log
            build/journeys/logs
