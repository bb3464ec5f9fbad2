name: CI

on:
  push:
    branches: [main]
  pull_request:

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
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # Tests of upgrades build earlier commits.
          fetch-depth: 0
      - uses: ./.github/actions/setup
      # Fault tests need network namespaces.
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run
