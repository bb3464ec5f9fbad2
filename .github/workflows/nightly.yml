name: Release check

on:
  schedule:
    - cron: "23 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  release-check:
    runs-on: ubuntu-24.04
    strategy:
      fail-fast: false
      # One job may take six hours, which is too little for all steps.
      matrix:
        steps:
          - docs check demo test macos
          - deploy boot dist
          - simulate fuzz
          - jepsen
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          # The tests of upgrades build the latest release.
          fetch-depth: 0
      - uses: ./.github/actions/setup
      # The dependencies that CI has built.
      - uses: actions/cache/restore@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        with:
          path: |
            ~/.cargo/registry
            ~/.cargo/strongroom-build
          key: build-${{ runner.arch }}-
          restore-keys: build-${{ runner.arch }}-
      - run: sudo --preserve-env env "PATH=$PATH" cargo xtask release-check --only ${{ matrix.steps }}
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        if: failure()
        with:
          name: logs-${{ strategy.job-index }}
          path: target/release-check
