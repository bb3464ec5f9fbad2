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
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
          # The tests of upgrades build the latest release.
          fetch-depth: 0
      - uses: ./.github/actions/setup
      - id: cache
        uses: actions/cache/restore@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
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
        uses: actions/cache/save@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
        with:
          path: |
            ~/.cargo/registry
            ~/.cargo/strongroom-build
          key: ${{ steps.cache.outputs.cache-primary-key }}
