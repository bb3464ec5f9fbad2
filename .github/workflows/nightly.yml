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
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
          # The tests of upgrades build the latest release.
          fetch-depth: 0
      - uses: ./.github/actions/setup
      # The dependencies that CI has built.
      - uses: actions/cache/restore@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
        with:
          path: |
            ~/.cargo/registry
            ~/.cargo/strongroom-build
          key: build-${{ runner.arch }}-
          restore-keys: build-${{ runner.arch }}-
      - run: sudo --preserve-env env "PATH=$PATH" cargo xtask release-check --only ${{ matrix.steps }}
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        if: failure()
        with:
          name: logs-${{ strategy.job-index }}
          path: target/release-check
