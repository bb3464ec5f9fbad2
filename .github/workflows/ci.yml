name: CI

on:
  push:
    branches: [main]
  pull_request:
  # A release runs the tests first.
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          # The tests of upgrades build the latest release.
          fetch-depth: 0
      - uses: ./.github/actions/setup
      - id: cache
        uses: actions/cache/restore@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        with:
          path: |
            ~/.cargo/registry
            ~/.cargo/strongroom-build
          key: build-${{ runner.arch }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'rust-toolchain.toml', '.cargo/config.toml', 'crates/server/storage/build.rs') }}
          restore-keys: build-${{ runner.arch }}-
      # Fault tests need network namespaces.
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run
      # Our own crates are compiled anew for each commit, and would fill the cache.
      - id: trim
        if: github.ref == 'refs/heads/main' && steps.cache.outputs.cache-hit != 'true'
        run: |
          sudo chown --recursive "$USER" ~/.cargo target
          cargo clean --workspace
          rm -rf ~/.cargo/strongroom-build/{arm64,earlier,tmp,tools/cross-gcc-aarch64}
      - if: steps.trim.outcome == 'success'
        uses: actions/cache/save@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        with:
          path: |
            ~/.cargo/registry
            ~/.cargo/strongroom-build
          key: ${{ steps.cache.outputs.cache-primary-key }}
