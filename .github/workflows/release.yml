name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

# Actions are pinned by hash, because they can see the signing key or change what it signs. For the same
# reason, packages are built without a cache.
jobs:
  test:
    uses: ./.github/workflows/ci.yml

  dist:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
      # Builds the packages, and runs a cluster from them.
      - run: sudo --preserve-env env "PATH=$PATH" cargo xtask deploy packages
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: ${{ matrix.runner }}
          path: target/dist

  publish:
    needs: [test, dist]
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          path: target/built
      - run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
        env:
          GH_TOKEN: ${{ github.token }}
      - run: cargo xtask publish target/built/*
        env:
          RELEASE_TAG: ${{ github.ref_name }}
          RELEASE_IMAGE: ghcr.io/${{ github.repository }}
          RELEASE_KEY: env://COSIGN_PRIVATE_KEY
          COSIGN_PRIVATE_KEY: ${{ secrets.COSIGN_PRIVATE_KEY }}
          COSIGN_PASSWORD: ${{ secrets.COSIGN_PASSWORD }}
      - run: gh release create "$GITHUB_REF_NAME" target/publish/* --verify-tag --notes "Read the upgrade notes in CHANGELOG.md."
        env:
          GH_TOKEN: ${{ github.token }}
